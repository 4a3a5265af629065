"""Find the repositories of a checkout: the top-level one and, recursively, those of its submodules.

Suppose that a unit reads the submodule `vendor/lib`. nyl runs the unit in a temporary checkout, which needs the files
and a `.git` directory of both repositories. `Clones.find` returns a `Clone` for each: its path in the checkout, its
commit and refs, and a local repository that has its objects.

A submodule's objects come from the user's own copy if that has the commit, and otherwise from a *mirror*, a repository
in nyl's cache. If both fail, the result has an `UnavailableSubmodule` in its place.
"""

import os
import posixpath
import threading
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.attributes import FilteredFiles
from nyl.git.config import parse_config
from nyl.git.history import fetch_commit
from nyl.git.objects import ObjectReader
from nyl.git.refs import is_local, without_credentials
from nyl.git.repository import Repository, project_url
from nyl.git.shallow import FULL_DEPTH
from nyl.git.trees import TreeListing

if TYPE_CHECKING:
    from nyl.git.worktree.scans import Clone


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
    """Looks up each commit's repositories once. Submodules that are not available locally are fetched into `cache`.

    The top-level repository is normally `project`. To check out another one, such as that of a unit's `spec.source`,
    pass its mirror and its URL as `other`.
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
        self._submodules: dict[tuple[str, str], tuple[Clone | UnavailableSubmodule, ...]] = {}

    def find(
        self, commit: str, entries: TreeListing, submodules: Iterable[str]
    ) -> "tuple[Clone | UnavailableSubmodule, ...]":
        """Return the top-level repository and the given submodules with their nested ones, parents first."""
        with self._lock:
            if commit not in self._top_level_by_commit:
                repository, url = self._other or (self._project, project_url(self._project))
                self._top_level_by_commit[commit] = _clone("", repository, commit, url)
            root = self._top_level_by_commit[commit]
            found: list[Clone | UnavailableSubmodule] = [root]
            for path in submodules:
                if (commit, path) not in self._submodules:
                    self._submodules[commit, path] = tuple(self._find_with_nested(root, path, entries[path].oid))
                found += self._submodules[commit, path]
            return tuple(found)

    def _find_with_nested(
        self, parent: "Clone", relative: str, commit: str
    ) -> "Iterator[Clone | UnavailableSubmodule]":
        """Yield the submodule at `relative` in `parent`, followed by its own submodules."""
        # Convert Git's UTF-8 name to the file system's encoding.
        path = posixpath.join(parent.path, os.fsdecode(relative.encode(errors="surrogateescape")))
        try:
            name, settings = _declaration(parent, relative)
            url = parent.repository.config(f"submodule.{name}.url") or self._absolute_url(
                parent, settings.get("url", "")
            )
            repository = self._local_repository(parent, name, path, commit) or self._fetch(
                parent, url, settings, commit
            )
            with ObjectReader(repository) as objects:
                entries = objects.tree(commit)
                # These files need a Git filter, such as git-crypt. It runs in the user's copy, if there is one.
                filtered = FilteredFiles(repository, objects, entries, self._working_tree(path))
        except NylError as error:
            yield UnavailableSubmodule(path, error.diagnostic.message)
            return
        clone = _clone(path, repository, commit, url, filtered)
        yield clone
        for nested in entries.submodules:
            yield from self._find_with_nested(clone, nested, entries[nested].oid)

    def _working_tree(self, path: str) -> Path | None:
        """Return a submodule's directory in the user's working tree, if it is checked out there."""
        root = self._project.root
        if root is not None and (root / path / ".git").exists():
            return root / path
        return None

    def _absolute_url(self, parent: "Clone", url: str) -> str:
        return submodule_url(parent.url or str(self._project.root), url)

    def _local_repository(self, parent: "Clone", name: str, path: str, commit: str) -> Repository | None:
        """Return the repository that `git submodule update` created, if it has the commit."""
        project = self._project
        # The repository is usually `.git/modules/NAME`. In a linked worktree, `git_dir` and `common_dir` differ.
        in_parent = [base / "modules" / name for base in (parent.repository.git_dir, parent.repository.common_dir)]
        in_working_tree = (project.root or project.git_dir) / path / ".git"
        for folder in dict.fromkeys((*in_parent, in_working_tree)):
            if (folder / "HEAD").is_file():
                found = Repository.open_bare(
                    folder, project.object_format, project.gateway, project.clock, project.on_wait
                )
                if found.resolve(commit):
                    return found
        return None

    def _fetch(self, parent: "Clone", url: str, settings: Mapping[str, str], commit: str) -> Repository:
        from nyl.git.remote.mirrors import mirror, offline_mirror

        if not url:
            raise _unavailable("It has no URL in .gitmodules.")
        if settings.get("update") == "none":
            raise _unavailable("It has `update = none` in .gitmodules.")
        # As in Git, a remote repository must not be able to read other repositories on this machine.
        is_remote = parent.url and not is_local(parent.url)
        if is_remote and is_local(url) and self._project.config("protocol.file.allow") != "always":
            raise _unavailable("Its URL is a local path, which requires Git's `protocol.file.allow=always`.")
        # A relative URL inherits any credentials in the parent's URL, which must stay off the command line.
        url = without_credentials(url) if url.startswith(("http://", "https://")) else url
        remote = (offline_mirror if self._offline else mirror)(self._project, self._cache, url)
        if remote.repository.resolve(commit) is None:
            if self._offline:
                raise _unavailable(f"Commit {commit} is not available with --local.")
            if not self._project.is_shallow:
                remote.fetch_depth(FULL_DEPTH, "refs/heads/*", "refs/tags/*")  # for `git describe` and `git log`
            if not fetch_commit(remote.repository, remote, commit):
                raise _unavailable(f"Commit {commit} was not found in {remote.description}.")
        return remote.repository


def submodule_url(base: str, url: str) -> str:
    """Resolve a URL that starts with `./` or `../` against the parent repository's URL, as Git does."""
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


def _clone(
    path: str, repository: Repository, commit: str, url: str | None, filtered: FilteredFiles | None = None
) -> "Clone":
    from nyl.git.worktree.scans import Clone, ref_snapshot

    return Clone(path, repository, commit, url, ref_snapshot(repository, commit), filtered)


def _declaration(parent: "Clone", path: str) -> tuple[str, dict[str, str]]:
    """Return a submodule's name and its settings in .gitmodules, or its path and no settings if it is not listed."""
    options = ("--list", "-z", "--show-scope", "--no-includes", f"--blob={parent.commit}:.gitmodules")
    modules: dict[str, dict[str, str]] = {}
    for setting in parse_config(parent.repository.git("config", *options).stdout).settings:
        name, _, key = setting.name.removeprefix("submodule.").rpartition(".")
        if {"", ".."}.isdisjoint(name.split("/")):  # Git ignores names that would leave .git/modules.
            modules.setdefault(name, {})[key] = setting.value
    for name, settings in modules.items():
        if settings.get("path") == path:
            return name, settings
    return path, {}


def _unavailable(reason: str) -> NylError:
    return NylError(Code.SOURCE_MISSING, reason, "initialize the submodule")
