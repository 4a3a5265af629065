"""Describe the checkouts in which a unit runs, and report the files that they lack.

Suppose that a Terraform unit has `source: {path: vpc, revision: v1}`. It has two *sources*: the run's source commit,
whose key is MAIN, and the commit of `v1`, whose key is the field's JSON pointer `/source`. `plan_checkouts` returns a
`CheckoutRequest` for each commit. A checkout is normally *full*, with all files and `.git`. A unit with
`checkout: files` gets *partial* ones, with only the paths that it needs.

A *filtered* file is stored through a Git filter such as git-crypt. If the filter succeeds, the unit gets its output.
Otherwise the file is an `UnavailableFile`, of one of two kinds:

* It is *encrypted* if the filter failed, is marked as required or appears to encrypt. The unit must not read the file.
* It `uses_stored_content` if any other filter is not set up. The unit gets the file as Git stores it.
"""

import os
import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path, PurePosixPath

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.content import MAIN, CommitContent
from nyl.engine.prepare.units.inputs import UnitCommits, UnitInputs
from nyl.git.attributes import ATTRIBUTES_FILE, FilteredContents, FilteredFiles, UnavailableFile
from nyl.git.trees import paths_under
from nyl.git.worktree.clones import UnavailableSubmodule
from nyl.project.config import FILE_NAME
lazy from nyl.git.worktree.dot_git import Clone
lazy from nyl.units.driver import Driver


class CheckoutRequest(Struct, frozen=True):
    """Describes one checkout of one commit."""

    content: CommitContent
    """The commit and its file listing."""
    paths: tuple[str, ...] | None
    """The paths of a partial checkout. `()` gives an empty directory, and None a full checkout."""
    filtered: FilteredFiles | None = None
    """Runs the filters for the commit's files. Each submodule's `Clone` has its own `filtered`."""
    inputs: tuple[str, ...] = ()
    """The files and submodules without which the unit must not start."""
    adds_gitattributes: bool = True
    """Whether a partial checkout also gets the .gitattributes files above `paths`."""

    @property
    def is_full(self) -> bool:
        """Whether the checkout has the whole commit and a `.git` directory."""
        return self.paths is None

    @property
    def paths_with_attributes(self) -> tuple[str, ...] | None:
        """`paths` and the .gitattributes files above them. Git ignores a .gitattributes that is not checked out."""
        if self.paths is None or not self.adds_gitattributes:
            return self.paths
        directories = map(PurePosixPath, {posixpath.dirname(path) for path in self.paths})
        ancestors = {ancestor for directory in directories for ancestor in (directory, *directory.parents)}
        candidates = sorted(str(ancestor / ATTRIBUTES_FILE) for ancestor in ancestors)
        attribute_files = [path for path in candidates if path in self.content.entries]
        return (*self.paths, *attribute_files)

    def repositories_or_errors(self, *, all_submodules: bool) -> tuple[Clone | UnavailableSubmodule, ...]:
        """Return a `Clone` for the top-level repository and each submodule, or an error for an unavailable submodule.

        The result always covers the submodules among `inputs`. For a full checkout, `all_submodules` adds all
        others. Missing commits are fetched.
        """
        content = self.content
        includes_all = self.is_full and all_submodules
        to_check_out = [path for path in content.entries.submodules if includes_all or path in self.inputs]
        needs_repositories = self.is_full or bool(to_check_out)
        finder = content.clones  # None if `content` lists uncommitted files instead of a commit.
        if finder is None or not needs_repositories:
            return ()
        return finder.find(content.commit, content.entries, to_check_out)

    def available_repositories(self, all_submodules: bool) -> tuple[Clone, ...]:
        """Return the repositories to check out. Raises NYL-SOURCE-MISSING if a submodule in `inputs` is unavailable."""
        required = self.repositories_or_errors(all_submodules=False)
        for repository in required:
            if isinstance(repository, UnavailableSubmodule):
                raise repository.error
        # The unit can start without any other submodule, so an unavailable one is only left out.
        with_optional = self.repositories_or_errors(all_submodules=all_submodules)
        return tuple(repository for repository in with_optional if not isinstance(repository, UnavailableSubmodule))

    def with_filter_settings(self, clones: tuple[Clone, ...]) -> tuple[Clone, ...]:
        """Add the filter settings for the Git commands that a unit runs. Only a full checkout has `.git` for them."""
        by_root = self._filtered_files_by_root(clones) if self.is_full else ()
        settings = {root: files.checkout_settings for root, files in by_root}
        return tuple(replace(clone, filter_settings=settings.get(clone.path, ())) for clone in clones)

    def _run_filters(self, clones: tuple[Clone, ...]) -> FilteredContents:
        """Return the bytes or an `UnavailableFile` for each filtered file in the checkout."""
        reader_and_path = {
            posixpath.join(root, path): (files, path)
            for root, files in self._filtered_files_by_root(clones)
            for path in files.filters
        }
        results: dict[str, bytes | UnavailableFile] = {}
        for path in _files_under(reader_and_path, self.paths):
            files, path_in_repository = reader_and_path[path]
            results[path] = files.read(path_in_repository)
        return results

    def replaced_files(self, clones: tuple[Clone, ...]) -> FilteredContents:
        """Return the files that the unit does not get as Git stores them: filter outputs and encrypted files."""
        return {
            path: result
            for path, result in self._run_filters(clones).items()
            if not (isinstance(result, UnavailableFile) and result.uses_stored_content)
        }

    def check_inputs(self, contents: FilteredContents) -> None:
        """Raise NYL-SOURCE-INPUT if an input file is encrypted. `contents` is the result of `replaced_files`."""
        for path in _files_under(contents, self.inputs):
            if isinstance(result := contents[path], UnavailableFile):
                raise result.error(path)

    def missing_content(self, driver: Driver | None) -> Iterator[Diagnostic]:
        """Report unavailable submodules. With a `driver`, also report unavailable files and Git LFS pointers."""
        for repository in self.repositories_or_errors(all_submodules=True):
            if isinstance(repository, UnavailableSubmodule):
                yield repository.error.diagnostic
        if driver is None:
            return
        clones = self.available_repositories(all_submodules=True)
        yield from _report_unavailable(self._run_filters(clones), driver, is_full=self.is_full)
        by_root = self._filtered_files_by_root(clones)
        lfs_files = [posixpath.join(root, path) for root, files in by_root for path in files.lfs_files]
        if pointers := _files_under(lfs_files, self.paths):
            message = f"The unit's checkout has Git LFS pointers instead of {enumerated(pointers, 3)}."
            yield Diagnostic(Code.SOURCE_INPUT, message, "if the unit reads these files, commit them without Git LFS")

    def _filtered_files_by_root(self, clones: tuple[Clone, ...]) -> list[tuple[str, FilteredFiles]]:
        """Return each repository's path in the checkout with its filtered files. The top-level path is empty."""
        by_root = [("", self.filtered), *((clone.path, clone.filtered) for clone in clones)]
        return [(root, files) for root, files in by_root if files is not None]


class SlotLayout(Struct, frozen=True):
    """The checkouts in the directory in which a unit runs, its *slot*. Sources at the same commit share a checkout."""

    requests: tuple[CheckoutRequest, ...]
    places: Mapping[str, int]
    """For each source, the index of its checkout in `requests`, such as `{MAIN: 0, "/source": 1}`."""


class UnitCheckouts(Struct, frozen=True):
    """Everything that is needed to check out a unit: the commit of each source, and the `SlotLayout`."""

    contents: Mapping[str, CommitContent]
    """The commit of each source."""
    layout: SlotLayout

    def roots(self, directories: Mapping[str, Path]) -> dict[str, Path]:
        """Return each source's repository root, given the project's directory in its checkout."""
        roots: dict[str, Path] = {}
        for source, directory in directories.items():
            depth = len(PurePosixPath(self.contents[source].folder).parts)
            roots[source] = directory.parents[depth - 1] if depth else directory
        return roots

    def warnings(self, environment: str, driver: Driver | None = None) -> Iterator[Diagnostic]:
        """Return the `missing_content` of all checkouts as warnings."""
        for request in self.layout.requests:
            for problem in request.missing_content(driver):
                yield replace(problem, severity=Severity.WARNING, environment=environment)

    def encrypted_files(self, roots: Mapping[str, Path]) -> dict[Path, NylError]:
        """Return the files in the checkouts that the unit must not read, each with the error for reading it."""
        requests = {roots[source]: self.layout.requests[index] for source, index in self.layout.places.items()}
        errors: dict[Path, NylError] = {}
        for root, request in requests.items():
            for path, result in request.replaced_files(request.available_repositories(all_submodules=True)).items():
                if isinstance(result, UnavailableFile):
                    errors[root / path] = result.error(path)
        return errors


def plan_checkouts(unit: UnitCommits, inputs: UnitInputs) -> UnitCheckouts:
    """Decide which commits and paths to check out for a unit."""
    return UnitCheckouts(unit.contents, slot_layout(unit, inputs))


def slot_layout(unit: UnitCommits, inputs: UnitInputs) -> SlotLayout:
    """Plan one checkout per commit. `unit` has each source's commit, and `inputs` has each source's input files."""
    requests: dict[tuple[Path, str], CheckoutRequest] = {}
    index_by_source: dict[str, int] = {}
    for source, content in unit.contents.items():
        key = (content.repository.common_dir, content.commit)
        if key not in requests:
            requests[key] = CheckoutRequest(content, paths=None, filtered=inputs.filtered.get(source))
        input_paths = (*requests[key].inputs, *inputs.paths[source])  # Sources at one commit share a request.
        requests[key] = replace(requests[key], inputs=input_paths)
        index_by_source[source] = list(requests).index(key)
    if inputs.has_partial_checkouts:
        # Check out only the input files. A unit that reads files also gets `project_configuration` from MAIN.
        reads_files = unit.inputs.needs_checkout
        for index, (key, request) in enumerate(requests.items()):
            gets_project_files = reads_files and index == index_by_source.get(MAIN)
            project_files = project_configuration(request.content) if gets_project_files else ()
            requests[key] = replace(request, paths=(*project_files, *request.inputs))
    return SlotLayout(tuple(requests.values()), index_by_source)


def removes_encrypted_files(driver: Driver) -> bool:
    """Return whether nyl deletes a checkout's encrypted files. By default, it only makes them unreadable."""
    # Root can read any file. nyl still keeps the files for Terraform, because deleting one would change `fileexists`.
    return traits_of(driver).runs_scripts and os.geteuid() == 0


def _files_under(files: Collection[str], paths: Iterable[str] | None) -> list[str]:
    """Return the files that are among `paths` or under one of them. None selects all files."""
    return list(files) if paths is None else paths_under(files, paths)


def _report_unavailable(results: FilteredContents, driver: Driver, *, is_full: bool) -> Iterator[Diagnostic]:
    paths_by_cause: dict[UnavailableFile, list[str]] = {}
    for path, result in results.items():
        if isinstance(result, UnavailableFile):
            paths_by_cause.setdefault(result, []).append(path)
    for cause, paths in paths_by_cause.items():
        fix = f"if the unit reads these files, {cause.fix}"
        if cause.uses_stored_content:
            effect = "has the stored content of"
            fix = f"if the unit needs the filtered content, {cause.fix}"
        elif removes_encrypted_files(driver):
            effect = "does not contain"
        else:
            effect = "does not allow reading"
            if is_full and "checkout" in driver.schema().get("properties", ()):
                fix += "; if it copies or searches the whole checkout, set `checkout: files`"
        message = f"The unit's checkout {effect} {enumerated(paths, 3)}, because the Git filter {cause.problem}."
        yield Diagnostic(Code.SOURCE_INPUT, message, fix)


def project_configuration(content: CommitContent) -> tuple[str, ...]:
    """Return the project's directory. At the repository's root, that would be every file, so return only nyl.toml."""
    return (content.folder or FILE_NAME,)
