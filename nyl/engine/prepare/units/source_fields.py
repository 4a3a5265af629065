"""Find the commits from which a unit reads its files.

A *source field* of a spec names a path, and optionally a repository and a revision. For a unit with
`source: {path: vpc, revision: v1}`, `UnitSources.contents` returns two commits: the run's source commit under the key
`MAIN`, and that of `v1` under the field's JSON pointer, `/source`. A field without a revision uses the source commit.
"""

from collections.abc import Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.engine.prepare.repository.content import MAIN, CommitContent
from nyl.engine.prepare.repository.protected_refs import require_reachable
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.inputs import UnitCommits
from nyl.engine.prepare.units.uncommitted_changes import commit_required_error
from nyl.engine.prepare.units.units import CheckedUnit, declared_inputs
from nyl.project.repositories import GitRepository, named_repository
from nyl.project.resources import Environment
from nyl.state.model.documents import SourceRecord
from nyl.units.inputs import SourceField


class UnitSources(Struct, dict=True):
    """Finds the files of one environment's units, fetching each repository and revision once."""

    workspace: Workspace
    environment: Environment
    source: Source
    """The run's source commit."""
    repositories: Mapping[str, GitRepository]
    remotes: dict[str | None, SourceRemote] = {}
    """By URL, which is None for the project's repository."""
    _commits: dict[tuple[str | None, str, str | None], str] = {}

    def contents(self, unit: CheckedUnit) -> UnitCommits:
        """Return the files of the source commit, and those of each of a unit's source fields.

        Raises NYL-WORKTREE-REFUSED if the unit needs a commit, but the run has --worktree.
        """
        inputs = declared_inputs(unit)
        if self.source.snapshot is not None:
            if inputs.requires_commit:
                raise commit_required_error(unit.rendered)
            # A snapshot does not contain the files of submodules.
            inputs = replace(inputs, files=tuple(replace(files, submodules=False) for files in inputs.files))
        contents = {MAIN: self._source_commit_files}
        records: dict[str, SourceRecord] = {}
        for field in inputs.sources:
            url = repository_url(field, self.repositories, unit.rendered.location)
            content = self.content(url, field)
            contents[field.pointer] = content
            records[field.pointer] = SourceRecord(content.commit, content.rooted(field.path), url)
        return UnitCommits(unit, inputs, contents, records)

    @cached_property
    def _source_commit_files(self) -> CommitContent:
        return self.workspace.content(self.source.commit)

    def content(self, url: str | None, source: SourceField) -> CommitContent:
        """Return the files of the field `source` in the repository `url`. Raises NylError if they are unavailable."""
        if url is None and source.revision is None:
            return self._source_commit_files
        commit = self._commit(url, source)
        return self._remote(url).content(commit)

    def _commit(self, url: str | None, field: SourceField) -> str:
        if field.revision is None:
            raise NylError(
                Code.SOURCE_MISSING,
                f"`{field_path(field.pointer, 'spec')}` refers to the repository {url} without a revision.",
                "add `revision`, and optionally `commit` to pin it",
            )
        key = (url, field.revision, field.commit)
        if key not in self._commits:
            remote = self._remote(url)
            if field.commit is None:
                self._commits[key] = remote.revision(field.revision)
            else:
                self._commits[key] = remote.pinned(field.commit, field.revision)  # This only fetches the commit.
                _require_on_revision(self.environment, remote, field.commit, field.revision)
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


def _require_on_revision(environment: Environment, remote: SourceRemote, commit: str, revision: str) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless `revision`, or a protected ref of the project, contains a pinned commit."""
    require_reachable(remote, environment, commit, [revision])
