"""Find the repositories from which to build a unit's temporary checkout: the top-level one and its submodules.

Suppose that a unit reads the submodule `vendor/lib`. `Clones.find(commit, entries, ["vendor/lib"])` returns two `Clone`
records, with the paths "" and `vendor/lib`. A `Clone` is only a description: it has the path in the checkout, the
commit, the refs, and a repository on this machine that has the commit. The caller creates the checkout from them.

A submodule's repository is the one that the user's `git submodule update` created, if that has the commit. Otherwise,
the commit is fetched into a *mirror*, a bare repository in nyl's cache. If that fails too, the result has an
`UnavailableSubmodule` in place of the `Clone`.
"""

import os
import posixpath
import threading
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.attributes import FilteredFiles
from nyl.git.config import parse_config
from nyl.git.deepening import fetch_commit
from nyl.git.objects import ObjectReader
from nyl.git.project_remote import project_url
from nyl.git.refs import is_local, without_credentials
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH
from nyl.git.trees import TreeListing
lazy from nyl.git.remote.mirrors import mirror, offline_mirror
lazy from nyl.git.worktree.dot_git import Clone, ref_snapshot


class UnavailableSubmodule(Struct, frozen=True):
    """A submodule that cannot be checked out."""

    path: str
    reason: str

    @property
    def error(self) -> NylError:
        """The problem as NYL-SOURCE-MISSING."""
        return NylError(
            Code.SOURCE_MISSING,
            f"Cannot check out submodule {self.path}: {self.reason}",
            "check its URL and your credentials, or run `git submodule update --init --recursive --checkout`",
        )


class Clones:
    """Finds the repositories of a commit, and remembers the results. Thread-safe.

    `project` is the user's repository, and `cache` is the directory for mirrors. With `offline`, nothing is fetched.

    Commits are normally those of `project`. If a unit's `spec.source` names another repository, pass `(mirror, url)` of
    that repository as `other`. It is then the top-level repository, and `project` still supplies Git's configuration.
    """

    def __init__(
        self, project: Repository, cache: Path, *, offline: bool, other: tuple[Repository, str] | None = None
    ) -> None:
        self._project = project
        self._other = other
        self._cache = cache
        self._offline = offline
        self._lock = threading.Lock()
        self._top_level_by_commit: dict[str, Clone] = {}
        self._submodules_by_commit_and_path: dict[tuple[str, str], tuple[Clone | UnavailableSubmodule, ...]] = {}

    def find(
        self, commit: str, entries: TreeListing, submodules: Iterable[str]
    ) -> tuple[Clone | UnavailableSubmodule, ...]:
        """Return the top-level repository, and then each of the `submodules` paths followed by its nested submodules.

        `entries` lists the tree of `commit`. In a Git tree, a submodule's object ID is the commit to check out.
        """
        with self._lock:
            if commit not in self._top_level_by_commit:
                repository, url = self._other or (self._project, project_url(self._project))
                self._top_level_by_commit[commit] = _describe_clone("", repository, commit, url)
            top_level = self._top_level_by_commit[commit]
            found: list[Clone | UnavailableSubmodule] = [top_level]
            for path in submodules:
                if (commit, path) not in self._submodules_by_commit_and_path:
                    with_nested = self._find_with_nested(top_level, path, entries[path].oid)
                    self._submodules_by_commit_and_path[commit, path] = tuple(with_nested)
                found += self._submodules_by_commit_and_path[commit, path]
            return tuple(found)

    def _find_with_nested(
        self, parent: Clone, path_in_parent: str, commit: str
    ) -> Iterator[Clone | UnavailableSubmodule]:
        """Yield one submodule of `parent` at `commit`, followed by its own submodules."""
        # Git's names are UTF-8. Under an ASCII locale, Python could not open `café` without this conversion.
        file_system_path = os.fsdecode(path_in_parent.encode(errors="surrogateescape"))
        path = posixpath.join(parent.path, file_system_path)
        try:
            name, settings = _gitmodules_entry(parent, path_in_parent)
            url = self._effective_url(parent, name, settings)
            repository = self._find_users_repository(parent, name, path, commit)
            if repository is None:
                repository = self._fetch_into_mirror(parent, url, settings, commit)
            with ObjectReader(repository) as objects:
                entries = objects.tree(commit)
                # A Git filter such as git-crypt must decode some files for the checkout. `FilteredFiles` runs the
                # filter later, in the user's working tree if the submodule is checked out there.
                filtered = FilteredFiles(repository, objects, entries, self._working_tree(path))
        except NylError as error:
            yield UnavailableSubmodule(path, error.diagnostic.message)
            return
        clone = _describe_clone(path, repository, commit, url, filtered)
        yield clone
        for nested in entries.submodules:
            yield from self._find_with_nested(clone, nested, entries[nested].oid)

    def _effective_url(self, parent: Clone, name: str, settings: Mapping[str, str]) -> str:
        """Return a submodule's URL, or "" if it has none. As in Git, the configuration overrides .gitmodules."""
        if configured_url := parent.repository.config(f"submodule.{name}.url"):
            return configured_url
        base = parent.url or str(self._project.root)  # Without a remote, `../lib` is relative to the working tree.
        return submodule_url(base, settings.get("url", ""))

    def _find_users_repository(self, parent: Clone, name: str, path: str, commit: str) -> Repository | None:
        """Return the submodule's repository that `git submodule update` created, if it has the commit."""
        project = self._project
        git_directories = (
            parent.repository.git_dir / "modules" / name,  # the usual place, `.git/modules/NAME`
            parent.repository.common_dir / "modules" / name,  # the main worktree's, after `git worktree add`
            (project.root or project.git_dir) / path / ".git",  # a submodule that has its own `.git` directory
        )
        for folder in dict.fromkeys(git_directories):
            if not (folder / "HEAD").is_file():
                continue
            found = Repository.open_bare(folder, project.object_format, project.gateway, project.clock, project.on_wait)
            if found.resolve(commit):
                return found
        return None

    def _fetch_into_mirror(self, parent: Clone, url: str, settings: Mapping[str, str], commit: str) -> Repository:
        """Return the mirror of `url`, after fetching `commit` if it is missing. Raises NylError with the reason."""
        if not url:
            raise _unavailable("It has no URL in .gitmodules.")
        if settings.get("update") == "none":
            raise _unavailable("It has `update = none` in .gitmodules.")
        # As in Git, a remote repository must not be able to read other repositories on this machine.
        is_parent_remote = parent.url and not is_local(parent.url)
        if is_parent_remote and is_local(url) and self._project.config("protocol.file.allow") != "always":
            raise _unavailable("Its URL is a local path, which requires Git's `protocol.file.allow=always`.")
        # A relative URL inherits any credentials in the parent's URL, which must stay off the command line.
        if url.startswith(("http://", "https://")):
            url = without_credentials(url)
        open_mirror = offline_mirror if self._offline else mirror
        remote = open_mirror(self._project, self._cache, url)
        if remote.repository.resolve(commit) is not None:
            return remote.repository
        if self._offline:
            raise _unavailable(f"Commit {commit} is not available with --local.")
        if not self._project.is_shallow:
            # The project has its whole history, so let `git describe` and `git log` work in the submodule too.
            remote.fetch_depth(FULL_DEPTH, "refs/heads/*", "refs/tags/*")
        if not fetch_commit(remote.repository, remote, commit):
            raise _unavailable(f"Commit {commit} was not found in {remote.description}.")
        return remote.repository

    def _working_tree(self, path: str) -> Path | None:
        """Return a submodule's directory in the user's working tree, if it is checked out there."""
        root = self._project.root
        if root is not None and (root / path / ".git").exists():
            return root / path
        return None


def submodule_url(base: str, url: str) -> str:
    """Resolve a URL that starts with `./` or `../` against the parent repository's URL, as Git does.

    With the base `https://example.com/team/app.git`, `../lib.git` becomes `https://example.com/team/lib.git`.
    """
    if not url.startswith(("./", "../")):
        return url
    base = base.rstrip("/") + "/"
    while url.startswith(("./", "../")):
        step, _, url = url.partition("/")
        if step == "..":
            # Remove the last segment. In `git@host:app/`, it follows a colon instead of a slash.
            previous_slash = base.rfind("/", 0, -1)
            separator = previous_slash if previous_slash >= 0 else base.rfind(":")
            base = base[: separator + 1]
    return base + url


def _gitmodules_entry(parent: Clone, path: str) -> tuple[str, dict[str, str]]:
    """Look up a path in the .gitmodules of the parent's commit, and return the submodule's name and settings.

    For example, `vendor/lib` gives `("lib", {"path": "vendor/lib", "url": "../lib.git"})`.
    """
    options = ("--list", "-z", "--show-scope", "--no-includes", f"--blob={parent.commit}:.gitmodules")
    settings_by_name: dict[str, dict[str, str]] = {}
    for setting in parse_config(parent.repository.git("config", *options).stdout).settings:
        name, _, key = setting.name.removeprefix("submodule.").rpartition(".")  # such as `submodule.lib.url`
        if {"", ".."}.isdisjoint(name.split("/")):  # Git ignores names that would leave .git/modules.
            settings_by_name.setdefault(name, {})[key] = setting.value
    for name, settings in settings_by_name.items():
        if settings.get("path") == path:
            return name, settings
    return path, {}  # The user may still have an unlisted submodule. By default, Git names it after its path.


def _describe_clone(
    path: str, repository: Repository, commit: str, url: str | None, filtered: FilteredFiles | None = None
) -> Clone:
    ref_files = ref_snapshot(repository, commit)  # `HEAD`, `packed-refs` and so on, for the checkout's `.git`
    return Clone(path, repository, commit, url, ref_files, filtered)


def _unavailable(reason: str) -> NylError:
    return NylError(Code.SOURCE_MISSING, reason, "initialize the submodule")
