"""Find the SOPS files that a push would publish in clear text. Every new commit counts, not only the tip."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.text import enumerated
from nyl.git.commit_details import unpublished_files
from nyl.git.objects import ObjectReader
from nyl.git.repository import Repository
from nyl.project.loading.discovery import Project
from nyl.project.sops_files import FileForm, parse_sops_file
from nyl.units.source_tree import SourceTree


def clear_text_errors(
    repository: Repository, objects: ObjectReader, project: Project, tip: SourceTree, published: Collection[str]
) -> Iterator[Diagnostic]:
    """Yield an error for each of a project's SOPS files that has clear text in a commit that no remote has.

    `project` is the one at `tip`, and `published` are commits that the remote has.
    """
    names = _sops_files(project, tip)
    exposed: dict[str, list[str]] = {}
    for file in unpublished_files(repository, tip.commit, published, names):
        form = parse_sops_file(objects.read(file.oid), names[file.path]).form
        if form in (FileForm.UNENCRYPTED, FileForm.PARTLY_ENCRYPTED):
            exposed.setdefault(file.path, []).append(file.commit[:12])
    return (_error(path, commits) for path, commits in exposed.items())


def _sops_files(project: Project, tree: SourceTree) -> dict[str, str]:
    """Return the files' paths in the repository, each with its name in nyl.toml, whose suffix selects the format."""
    scopes = list(project.environments)
    with suppress(NylError):  # An invalid template must not hide the other files.
        scopes += project.templates
    secrets = project.config.secrets
    names = [secrets.of(scope).file for scope in scopes] if secrets.has_placeholder else [secrets.file]
    relative = (name for name in names if name and not name.startswith("/"))
    return {path: name for name in relative if (path := tree.resolve(f"{project.folder}/{name}").path)}


def _error(path: str, commits: list[str]) -> Diagnostic:
    message = f"{path} has unencrypted secrets in these commits, which the push would publish: {enumerated(commits)}"
    fix = (
        "encrypt the file with `sops` in each of these commits, using `git commit --amend` or "
        "`git rebase --interactive`; encrypting it in a later commit still publishes the clear text"
    )
    return Diagnostic(Code.SECRET_UNENCRYPTED, message, fix)
