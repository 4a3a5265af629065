"""Reject files that Git stores through a filter, such as git-crypt.

Rendered manifests are cached and committed, so the stored content would deploy ciphertext, and the filtered content
would publish a secret. If a filter is not set up and does not encrypt, the stored content is rendered with a warning.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
lazy from copy import copy

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.git.attributes import ATTRIBUTES_FILE, content_filters, filter_commands, is_required_or_encrypting, may_filter
from nyl.git.repository import Repository
from nyl.project.files.trees import CommitTree, WorktreeTree
from nyl.project.unreadable import Unreadable, UnreadableCause

_POINTER = re.compile(rb"#\$# git-fat |/annex/objects/")
"""The stubs of git-fat and git-annex. Rendering one as an empty file would remove manifests."""


def rejecting_filtered[Tree: CommitTree | WorktreeTree](
    tree: Tree, repository: Repository, unfiltered: list[Unreadable]
) -> Tree:
    """Return a copy of a tree that raises NYL-SOURCE-INPUT when a file that needs its filter is read.

    Other filtered files that are read are added to `unfiltered`.
    """
    checked = copy(tree)
    checked.before_read = _FilterCheck(tree, repository, unfiltered)
    return checked


def unfiltered_warnings(unfiltered: Iterable[Unreadable]) -> Iterator[Diagnostic]:
    """Warn once about each filter that is not set up."""
    for file in {file.problem: file for file in sorted(unfiltered, key=lambda file: file.location.file)}.values():
        message = f"Rendering uses the stored content of {file.location.file}, because {file.problem}."
        yield Diagnostic(Code.SOURCE_INPUT, message, file.fix, Severity.WARNING, location=file.location)


def _without_filter(path: str, name: str) -> Unreadable:
    """The stored content may be a pointer of an unknown tool, so the rules for Git LFS apply to removals."""
    fix = f"if the stored content is correct, run `git config filter.{name}.smudge cat`"
    return Unreadable(UnreadableCause.LFS, Location(path), f"the Git filter {name} is not set up", fix)


class _FilterCheck:
    """Lists the whole tree only if a file that is read may have a filter."""

    def __init__(self, tree: CommitTree | WorktreeTree, repository: Repository, unfiltered: list[Unreadable]) -> None:
        self._tree = tree
        self._repository = repository
        self._unfiltered = unfiltered
        self._directories: dict[str, bool] = {}
        self._needed: dict[str, bool] = {}

    def __call__(self, paths: Collection[str]) -> None:
        for path in paths:
            if not (self._may_filter(posixpath.dirname(path)) and path in self._filters):
                continue
            if self._needs_filter(self._filters[path]):
                raise NylError(
                    Code.SOURCE_INPUT,
                    f"{path} is stored through the Git filter {self._filters[path]}. Kubernetes rendering does not "
                    "apply filters, because the rendered manifests are committed unencrypted.",
                    "commit the file without the filter; if it is not deployed, move it out of the chart or add it to "
                    "the group's `spec.source.exclude`",
                    location=Location(path),
                )
            self._unfiltered.append(_without_filter(path, self._filters[path]))

    def _needs_filter(self, name: str) -> bool:
        if name not in self._needed:
            self._needed[name] = bool(filter_commands(self._repository, name)) or self._is_encoded(name)
        return self._needed[name]

    def _is_encoded(self, name: str) -> bool:
        stored = self._read(path for path, other in self._filters.items() if other == name).values()
        return is_required_or_encrypting(self._repository, name, lambda: stored) or any(map(_POINTER.match, stored))

    def _may_filter(self, directory: str) -> bool:
        if directory not in self._directories:
            inherited = bool(directory) and self._may_filter(posixpath.dirname(directory))
            files = self._read([posixpath.join(directory, ATTRIBUTES_FILE)])
            # The root also covers the clone's own attributes.
            is_relevant = bool(files) or not directory
            self._directories[directory] = inherited or (is_relevant and may_filter(self._repository, files))
        return self._directories[directory]

    @cached_property
    def _filters(self) -> Mapping[str, str]:
        paths = [path for path, _ in self._tree.under("")]
        files = self._read(path for path in paths if posixpath.basename(path) == ATTRIBUTES_FILE)
        return content_filters(self._repository, files, paths)

    def _read(self, paths: Iterable[str]) -> dict[str, bytes]:
        return self._tree.read_many([path for path in paths if (entry := self._tree.entry(path)) and entry.is_regular])
