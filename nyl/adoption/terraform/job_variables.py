"""Find the variables that a repository's own workflows, actions, Makefiles and `atlantis.yaml` set.

For `TF_VAR_user: ${{ secrets.USER }}` in a workflow, `job_variables` returns a `JobVariable` with the name `user` and
the source `secrets.USER`. It also finds `-var user=`. `other_job_variables` finds the variables that are not
Terraform's inputs, such as a provider's token. Both call `find_job_variables` for each file.

This is a text search. It does not determine which job runs which module, and it never keeps a literal value, which
could be a secret.
"""

import posixpath
import re
from collections.abc import Iterator, Sequence
from functools import cache, partial
from operator import attrgetter
from pathlib import PurePosixPath

from msgspec import Struct

from nyl.adoption.terraform.layouts import atlantis
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.core.diagnostics import Location
from nyl.project.scaffold.generated_files import WORKFLOWS
from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import SUFFIXES
from nyl.units.terraform.discovery import source_files

_GITHUB_FILE = re.compile(r"(\.github/workflows/[^/]+|(.+/)?action)\.ya?ml")  # a workflow, or any `action.yml`
_MAKEFILE = re.compile(r"(GNUm|[Mm])akefile|.+\.mk")
_GENERATED_BY_NYL = (*WORKFLOWS, f"{posixpath.normpath(LOCAL_ACTION)}/")
_COMMENT_LINE = re.compile(r"^[ \t]*#.*", re.MULTILINE)

# The search first matches a name: `TF_VAR_user`, `CLOUDFLARE_API_TOKEN` or `-var user=`, in the order of these
# patterns. The group `quote` has the quotation mark that opens before the name, if any.
_TF_VAR = re.compile(r"""(?P<quote>["']?)(?<![\w.])TF_VAR_(?P<name>\w+(?:-\w+)*)""")
_OTHER_VARIABLE = re.compile(r"""(?P<quote>["']?)(?<![\w.-])(?!TF_VAR_)(?P<name>[A-Z]\w*)""", re.ASCII)
_OPTION = re.compile(
    r"""(?<![\w-]) --?var
        (?: = | ["']? [\s,\\]+ (?:-\s+)? )  # `-var=a`, or `-var a`, also on the next line or as the next YAML item
        \\? (?P<quote>["']?) (?P<name>\w[\w-]*) (?==)""",
    re.VERBOSE,
)

# It then matches the rest of the line with these patterns, to learn whether a value follows and where it comes from.
_ASSIGNMENT = re.compile(r"""["']?[ \t]*(?:[?+:]*=|:[ \t]+[^\s#])""")
"""`=`, make's `?=`, `+=` or `:=`, or YAML's `: value`."""
_REFERENCE = r"\$\{\{\s*(?P<source>(?:secrets|vars)\.[A-Za-z_][A-Za-z0-9_-]*)\s*\}\}"
"""`${{ secrets.A }}` or `${{ vars.A }}`."""
_YAML_VALUE = re.compile(
    rf"""["']? [ \t]* : \s+ (?P<quote>["'])? {_REFERENCE}
        (?(quote) (?P=quote)                # the closing quote of `: "REFERENCE"`
        | (?: [ \t]+\#.* | [ \t]* ) $ )     # or the end of `: REFERENCE`, after at most a comment""",
    re.VERBOSE,
)
_SHELL_VALUE = re.compile(rf"""=(?P<quote>["']?){_REFERENCE}(?P=quote)(?:[\s;]|["']?$)""")
"""`=${{ secrets.A }}` or `="${{ secrets.A }}"`, up to the end of a shell word."""
_QUOTED_SHELL_VALUE = re.compile(rf"""={_REFERENCE}["'](?:[\s;,\]]|["']?$)""")
"""The rest of an argument whose quote opens before the name, as in `-var "user=${{ secrets.A }}"`."""
_STEP_OUTPUT = re.compile(r"""["']?[ \t]*[:=]\s*["']?\$\{\{\s*steps\.""")
"""A value that starts with `${{ steps.`."""


class JobVariable(Struct, frozen=True):
    """One occurrence of `TF_VAR_name`, `-var name=` or another environment variable."""

    name: str
    location: Location
    is_option: bool
    """Whether it is `-var name=`."""
    is_assignment: bool
    """False if the line only mentions the variable, as `export TF_VAR_name` does."""
    source: str | None
    """`secrets.NAME` or `vars.NAME`, if that is the whole value."""
    is_step_output: bool
    """Whether the value comes from a step, as in `${{ steps.build.outputs.tag }}`."""
    is_input: bool
    """Whether it sets a Terraform input variable. False for an environment variable such as a provider's token."""

    @property
    def exported_name(self) -> str:
        """The environment variable that passes the value."""
        return f"TF_VAR_{self.name}" if self.is_input else self.name

    @property
    def is_listable(self) -> bool:
        """Whether the section [github] of nyl.toml can list the variable, so that nyl's jobs export it too.

        Its value must be a GitHub secret or variable, and its name must be valid.
        """
        return self.source is not None and self.name.isidentifier() and self.name.isascii()


def job_variables(tree: SourceTree, deployment: RootDeployment) -> list[JobVariable]:
    """Return the Terraform variables of the jobs that may apply the module in `deployment.directory`."""
    by_directory = tree.remember(key=_read_jobs, compute=_read_jobs)  # computed once per tree
    directory = PurePosixPath(deployment.directory)
    found = [each for parent in (directory, *directory.parents) for each in by_directory.get(parent, ())]
    is_atlantis_project = deployment.project is not None
    if is_atlantis_project and not deployment.problems:
        # The import from `atlantis.yaml` had no problem, so the unit already has every argument that Atlantis passes.
        found = [each for each in found if each.location.file not in atlantis.FILE_NAMES]
    return sorted(found, key=attrgetter("location.file"))


def other_job_variables(tree: SourceTree) -> Iterator[JobVariable]:
    """Yield the environment variables that workflows and actions set, except those for input variables."""
    for path in filter(_defines_jobs, source_files(tree)):
        if _GITHUB_FILE.fullmatch(path):
            found = find_job_variables(path, tree.read(path) or b"", [_OTHER_VARIABLE])
            yield from (each for each in found if each.is_assignment)


def unsearchable_job_files(tree: SourceTree) -> list[str]:
    """Return the files whose variables the search cannot find, because they contain NUL characters, as UTF-16 does."""
    return [path for path in filter(_defines_jobs, source_files(tree)) if b"\0" in (tree.read(path) or b"")]


def find_job_variables(
    path: str, content: bytes, patterns: Sequence[re.Pattern[str]] = (_TF_VAR, _OPTION)
) -> list[JobVariable]:
    """Return the variables in a workflow, an action, a Makefile or `atlantis.yaml`, in the order of their lines."""
    text = re.sub(r"\r\n?", "\n", content.decode("utf-8-sig", errors="replace"))
    text = _COMMENT_LINE.sub("", text)
    matches = [match for pattern in patterns for match in pattern.finditer(text)]
    found = []
    for match in sorted(matches, key=re.Match.start):
        rest_of_line = text[match.end() :].partition("\n")[0]
        shell_pattern = _QUOTED_SHELL_VALUE if match["quote"] else _SHELL_VALUE
        reference = _YAML_VALUE.match(rest_of_line) or shell_pattern.match(rest_of_line)
        variable = JobVariable(
            match["name"],
            Location(path, text.count("\n", 0, match.end()) + 1),
            is_option=match.re is _OPTION,
            is_assignment=_ASSIGNMENT.match(rest_of_line) is not None,
            source=reference["source"] if reference else None,
            is_step_output=_STEP_OUTPUT.match(rest_of_line) is not None,
            is_input=match.re is not _OTHER_VARIABLE,
        )
        found.append(variable)
    return found


def _read_jobs(tree: SourceTree) -> dict[PurePosixPath, list[JobVariable]]:
    """Group the variables by the directory whose modules their jobs may run."""
    job_directory_of = cache(partial(_job_directory, tree))
    by_directory: dict[PurePosixPath, list[JobVariable]] = {}
    for path in filter(_defines_jobs, source_files(tree)):
        if found := find_job_variables(path, tree.read(path) or b""):
            by_directory.setdefault(job_directory_of(posixpath.dirname(path)), []).extend(found)
    return by_directory


def _defines_jobs(path: str) -> bool:
    if _GITHUB_FILE.fullmatch(path):
        return not path.startswith(_GENERATED_BY_NYL)
    return path in atlantis.FILE_NAMES or _MAKEFILE.fullmatch(posixpath.basename(path)) is not None


def _job_directory(tree: SourceTree, directory: str) -> PurePosixPath:
    """A job in a module's directory runs only the modules under it. Any other job may run the whole repository."""
    is_module = any(file.endswith(SUFFIXES) for file in tree.files(directory, recursive=False))
    return PurePosixPath(directory if is_module else "")
