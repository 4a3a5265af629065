"""Find the projects in the commits of a `git push`, and decide which of them it changes. No remote is contacted."""

from collections.abc import Iterator
from functools import cached_property
from pathlib import PurePath, PurePosixPath

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.objects import ObjectReader
from nyl.git.refs import PushedRef
from nyl.git.repository import Repository
from nyl.git.trees import TreeListing
from nyl.project.config import FILE_NAME
from nyl.project.files.trees import CommitTree

_BRANCHES = "refs/heads/"
_SYMBOLIC = "ref: "


class PushedTrees:
    """Reads the commits in a push to one remote."""

    def __init__(self, repository: Repository, remote: str) -> None:
        self.repository = repository
        self.objects = ObjectReader(repository)
        self._remote = remote
        self._listings: dict[str, TreeListing] = {}
        self._touched: dict[tuple[str, str | None, str], bool] = {}

    def commit(self, pushed: PushedRef) -> str | None:
        """Return the pushed commit, or None for a deletion or a tag of another object type.

        Raises NYL-PUSH-INPUT if the object is missing.
        """
        if pushed.new is None:
            return None
        commit = self.objects.resolve(pushed.new)
        if commit is None and not self.objects.exists(pushed.new):
            raise NylError(
                Code.PUSH_INPUT,
                f"Object {pushed.new}, pushed to {pushed.ref}, was not found in the repository at "
                f"{self.repository.root or self.repository.git_dir}.",
                "run the hook in the repository that you push from, or skip the check with `git push --no-verify`",
            )
        return commit

    def projects(self, commit: str) -> Iterator[CommitTree]:
        """Yield a tree for each directory that contains a nyl.toml."""
        listing = self._listing(commit)
        for folder in sorted(project_folders(listing)):
            yield CommitTree(self.objects, commit, folder, listing)

    def changes_project(self, pushed: PushedRef, project: CommitTree) -> bool:
        """Return whether pushing a ref changes the project.

        It does if the project's directory differs between the ref's old and new tips, or if a new commit touches it.
        """
        old_tip = self.objects.resolve(pushed.old) if pushed.old else None
        folder = project.project_folder
        if old_tip is not None and self._tree_id(old_tip, folder) != self._tree_id(project.commit, folder):
            return True
        key = (project.commit, old_tip, folder)
        if key not in self._touched:
            self._touched[key] = self._has_new_commit(project.commit, old_tip, folder)
        return self._touched[key]

    def _has_new_commit(self, commit: str, old_tip: str | None, folder: str) -> bool:
        """Return whether a commit that the remote lacks, in the history of `commit`, touches the directory."""
        on_remote = ([old_tip] if old_tip else []) + [f"--remotes={self._remote}"]
        arguments = ("rev-list", "-1", commit, "--not", *on_remote, "--", folder or ".")
        result = self.repository.git("--literal-pathspecs", *arguments)
        # If Git fails, the project counts as touched and is checked.
        return result.code != 0 or bool(result.stdout.strip())

    def known_remote_commits(self, pushed: PushedRef) -> Iterator[str]:
        """Yield the remote's last known commits of the pushed ref, the current branch and the default branch."""
        branches = [pushed.ref.removeprefix(_BRANCHES), *self._current_branch_if_any, "HEAD"]
        tracking_refs = [f"refs/remotes/{self._remote}/{branch}" for branch in branches]
        for revision in (pushed.old or "", *tracking_refs):
            if commit := self.objects.resolve(revision):
                yield commit

    @cached_property
    def head(self) -> CommitTree | None:
        """The tree at HEAD, or None in an empty repository."""
        commit = self.objects.resolve("HEAD")
        return CommitTree(self.objects, commit, "", self._listing(commit)) if commit else None

    @cached_property
    def _current_branch_if_any(self) -> tuple[str, ...]:
        """The current branch's name, as in `("main",)`, or `()` if HEAD is detached."""
        text = (self.repository.git_dir / "HEAD").read_text(errors="replace").strip()
        branch = text.removeprefix(_SYMBOLIC + _BRANCHES)
        return (branch,) if branch != text else ()

    def _tree_id(self, commit: str, folder: str) -> str | None:
        """Return the object ID of a directory in a commit, or None if it does not exist."""
        if folder:
            # By default, `resolve` appends ^{commit} to the revision.
            return self.objects.resolve(f"{commit}:{folder}", peel="")
        return self.objects.resolve(commit, peel="^{tree}")

    def _listing(self, commit: str) -> TreeListing:
        if commit not in self._listings:
            self._listings[commit] = self.objects.tree(commit)
        return self._listings[commit]


def project_folders(listing: TreeListing) -> set[str]:
    """Return the directories that contain a nyl.toml, with '' for the root."""
    files = (PurePosixPath(path) for path, _ in listing.ending_with((FILE_NAME,)))
    return {folder_name(file.parent) for file in files if file.name == FILE_NAME}


def folder_name(folder: PurePath) -> str:
    """Format a relative directory, with '' for the root."""
    return "" if str(folder) == "." else str(folder)
