"""Resolve units' source fields to repositories and commits."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.engine.context.content import MAIN, Content
from nyl.engine.context.remotes import SourceRemote
from nyl.engine.context.workspace import Workspace
from nyl.engine.prepare.driver_calls import declared_inputs
from nyl.engine.prepare.inputs import UnitContents
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.prepare.source_commit import Source, check_unit_pin, needs_commit
from nyl.git.trees import TreeListing
from nyl.project.repositories import named_repository
from nyl.project.resources import Environment, GitRepository
from nyl.state.model.documents import SourceRecord
from nyl.units.inputs import SourceField


@dataclass
class UnitSources:
    """Resolves one environment's source fields, fetching each repository and revision once."""

    workspace: Workspace
    environment: Environment
    source: Source
    repositories: Mapping[str, GitRepository]
    remotes: dict[str | None, SourceRemote] = field(default_factory=dict)
    _commits: dict[tuple[str | None, str, str | None], str] = field(default_factory=dict)
    _listings: dict[tuple[str | None, str], TreeListing] = field(default_factory=dict)

    def contents(self, unit: CheckedUnit) -> UnitContents:
        """Resolve a unit's sources. Raises NYL-WORKTREE-REFUSED if it needs a commit but the source is a snapshot."""
        inputs = declared_inputs(unit)
        if self.source.snapshot is not None:
            if inputs.requires_commit:
                raise needs_commit(unit.rendered)
            # A snapshot does not contain the files of submodules.
            inputs = replace(inputs, files=tuple(replace(files, submodules=False) for files in inputs.files))
        contents = {MAIN: self._main}
        records: dict[str, SourceRecord] = {}
        for source in inputs.sources:
            url = repository_url(source, self.repositories, unit.rendered.location)
            content = self._content(url, source)
            contents[source.pointer] = content
            records[source.pointer] = SourceRecord(content.commit, content.rooted(source.path), url)
        return UnitContents(unit, inputs, contents, records)

    @cached_property
    def _main(self) -> Content:
        return self.workspace.content(self.source.commit)

    def _content(self, url: str | None, source: SourceField) -> Content:
        if url is None and source.revision is None:
            return self._main
        commit = self._commit(url, source)
        if url is None:
            return self.workspace.content(commit)
        remote = self._remote(url)
        if (url, commit) not in self._listings:
            self._listings[url, commit] = remote.objects.tree(commit)
        return Content(remote.repository, commit, "", self._listings[url, commit])

    def _commit(self, url: str | None, source: SourceField) -> str:
        if source.revision is None:
            raise NylError(
                Code.SOURCE_MISSING,
                f"`{field_path(source.pointer, 'spec')}` refers to the repository {url} without a revision.",
                "add `revision`, and optionally `commit` to pin it",
            )
        key = (url, source.revision, source.commit)
        if key not in self._commits:
            remote = self._remote(url)
            if source.commit is None:
                self._commits[key] = remote.revision(source.revision)
            else:
                self._commits[key] = remote.pinned(source.commit, source.revision)
                check_unit_pin(self.environment, remote, source.commit, source.revision)
        return self._commits[key]

    def _remote(self, url: str | None) -> SourceRemote:
        if url not in self.remotes:
            self.remotes[url] = SourceRemote(self.workspace, url)
        return self.remotes[url]


def repository_url(
    source: SourceField, repositories: Mapping[str, GitRepository], location: Location | None
) -> str | None:
    """Return a source field's repository URL, or None for the project's. Raises NYL-REPOSITORY-UNKNOWN."""
    if source.repository_ref is None:
        return source.repository
    return named_repository(source.repository_ref, repositories, location).url
