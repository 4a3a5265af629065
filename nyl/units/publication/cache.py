"""Cache completed publication specs for as long as their rendering inputs are unchanged.

The inputs are the Kubernetes declarations, other source files read while rendering, reference values, and the published
and carry files that bindings read.
"""

import hashlib
import json
import posixpath
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl import __version__
from nyl.core.cache import CacheTable
from nyl.core.canonical import digest
from nyl.core.diagnostics import NylError
from nyl.kubernetes.declared.declarations import declared_target, target_document, written_bindings
from nyl.project.config import FILE_NAME
from nyl.project.files.trees import TreeReads
from nyl.units.completion import Completion
from nyl.units.publication.expansion import RELEASES
from nyl.units.source_project import SourceProject

if TYPE_CHECKING:  # most targets have no `fromPublication` inputs
    from nyl.kubernetes.publication.branch import PublishedFolder


class _Entry(Struct, frozen=True):
    releases: str
    """JSON, because inputs may be integers that msgpack cannot represent."""
    fingerprint: str
    readiness: tuple[str, ...]
    reads: TreeReads


class CompletionCache(Struct, frozen=True, dict=True):
    """The cached completion of one spec. Raises NylError if its target no longer exists."""

    spec: Mapping[str, Any]
    source: SourceProject

    @cached_property
    def published(self) -> "PublishedFolder":
        """The target's currently published tree."""
        target = declared_target(self.source.project, self.spec["target"])
        return self.source.open_publication(target.publication)

    def recall(self) -> Completion | None:
        """Return the cached completion if it is still valid."""
        entry = self._table.get(self._key)
        if entry is None:
            return None
        are_files_unchanged = entry.reads.hold_in(self.source.tree)
        return self._completion(entry) if are_files_unchanged else None

    def keep(
        self, releases: Mapping[str, Any], fingerprint: str, readiness: tuple[str, ...], reads: TreeReads
    ) -> Completion:
        """Cache a completion together with the source files that it read."""
        entry = _Entry(json.dumps(releases), fingerprint, readiness, reads)
        self._table.put(self._key, entry)
        return self._completion(entry)

    def _completion(self, entry: _Entry) -> Completion:
        return Completion({**self.spec, RELEASES: json.loads(entry.releases)}, entry.fingerprint, entry.readiness)

    @property
    def _table(self) -> CacheTable[_Entry]:
        return CacheTable(self.source.cache, "publications", f"{__version__}/6", _Entry)

    @cached_property
    def _key(self) -> str:
        source = self.source
        spec = self.spec
        target, _ = target_document(source.project, spec["target"])
        file_inputs = [fields for _, _, fields in written_bindings(target, "fromPublication")]
        worktree_paths = sorted(
            {fields["carryFileFromWorktree"] for fields in file_inputs if "carryFileFromWorktree" in fields}
        )
        published_paths = sorted({fields["path"] for fields in file_inputs})
        return digest(
            [
                [self._declarations, source.project.folder, source.own_url],
                [spec["target"], spec.get(RELEASES, {}), spec.get("teardownWait"), target["spec"].get("copyOf")],
                {path: _file_digest(self._read_from_worktree, path) for path in worktree_paths},
                {path: _file_digest(self._read_published, path) for path in published_paths},
            ]
        )

    def _read_from_worktree(self, path: str) -> bytes | None:
        return self.source.session.carry_files.read(path)

    def _read_published(self, path: str) -> bytes | None:
        return self.published.read(path)

    @property
    def _declarations(self) -> list[Any]:
        """The declaring files and repositories. Adding a declaration changes this value."""
        project = self.source.project
        tree = self.source.tree
        files = {*project.kubernetes.files, posixpath.join(project.folder, FILE_NAME)}
        entries = ((path, tree.entry(path)) for path in sorted(files))
        repositories = ((name, resource.repository) for name, resource in sorted(project.repositories.items()))
        return [
            {path: entry.oid if entry else None for path, entry in entries},
            [[name, repository.url, repository.publish_url] for name, repository in repositories],
        ]


def _file_digest(read: Callable[[str], bytes | None], path: str) -> str | None:
    try:
        content = read(path)
    except NylError as error:
        return f"refused: {error.diagnostic.message}"
    return None if content is None else hashlib.sha256(content).hexdigest()
