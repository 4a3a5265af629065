"""Search the commits before a deployment for the last one that changed a recorded unit.

A commit changes a unit if it changes one of its input files, a file that its script read, its own YAML document, or a
value of the Environment that this document mentions. Only first parents are searched, so a merged pull request counts
as one commit. A result never becomes outdated, and is cached.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, cached_property
from hashlib import sha256
from itertools import batched, takewhile

from msgspec import Struct
lazy from pathspec import PathSpec, Pattern

from nyl.core.cache import CacheTable
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.content import MAIN, rooted
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.commit_details import BlobChange
from nyl.git.origins import WINDOW, ChangeReader, DeployedHistory
from nyl.project.loading.discovery import Project
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.units import UnitDocument
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.former_names import environment_names, former_names
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.rules.commits.declaration_edits import (
    DeclarationEdit,
    Declared,
    Field,
    UnitSpec,
    declaration_edit,
    fields_read,
    unit_specs,
)

_BATCH = 100
"""How many commits' declarations are in memory at once."""


class ChangeSearch(Struct, frozen=True):
    """A recorded unit, and the commit at which the search starts."""

    commit: str
    environments: tuple[str, ...]
    """The environment's name, and then its former names."""
    document: DesiredUnit
    reads: Mapping[str, str]
    """The `reads` of the unit's receipt."""
    ignores_values: bool = False
    """Whether an edit of the Environment's values is no change."""
    later_paths: tuple[str, ...] = ()
    """Files that `document` cannot list, such as a later migration. Adding one is a change."""

    @property
    def key(self) -> str:
        """Identifies the search. The execution key stands for the input files."""
        names = [*self.reads, *(f"+{path}" for path in self.later_paths)]
        files = sha256(os.fsencode("\0".join(names))).hexdigest() if names else ""
        key = f"{self.commit} {self.environments[0]} {self.document.unit.name} {self.document.execution_key} {files}"
        return f"{key} without values" if self.ignores_values else key


class LastChange(Struct, frozen=True, array_like=True):
    """The commit at which a search ended. Without `is_found`, that is the oldest one searched, and changed nothing."""

    commit: str
    is_found: bool


def names_in_history(snapshot: StateSnapshot) -> tuple[str, ...]:
    """Return the `environments` of a search: the environment's name, and then its former names."""
    name = snapshot.environment
    return name, *sorted(environment_names(snapshot.record) - {name})


def last_changes(
    workspace: Workspace, history: DeployedHistory, searches: Mapping[str, ChangeSearch]
) -> dict[str, LastChange]:
    """Return the results of searches by their `key`. A search has none if the history that it needs is unavailable."""
    table = CacheTable[LastChange](workspace.cache, "last-changes", version=1, value_type=LastChange)
    results = table.get_many(searches)
    remaining = {key: search for key, search in searches.items() if key not in results and search.commit in history}
    if remaining:
        with suppress(NylError), history.changes({search.commit for search in remaining.values()}) as changes:
            found = _Searcher(workspace, history, changes).run(remaining)
            table.put_many(found)
            results |= found
    return results


class _Searcher:
    """Narrows all searches by files, then by documents, and then by values, so that each step fetches once."""

    def __init__(self, workspace: Workspace, history: DeployedHistory, changes: ChangeReader) -> None:
        self._workspace = workspace
        self._project = workspace.worktree
        self._history = history
        self._changes = changes
        self._window = cache(history.window)
        self._files: dict[str, dict[str, BlobChange]] = {}
        self._deleted: dict[str, list[str]] = {}
        self._edits: dict[str, DeclarationEdit] = {}

    def run(self, searches: Mapping[str, ChangeSearch]) -> dict[str, LastChange]:
        paths = {key: input_paths(each.document, each.reads, self._project.folder) for key, each in searches.items()}
        # Usually the deployed commit itself has changed the unit, and the commits before it need not be compared.
        self._read_files({search.commit for search in searches.values()})
        starts = {
            each.commit for key, each in searches.items() if paths[key].isdisjoint(self._files.get(each.commit, ()))
        }
        self._read_files({commit for start in starts for commit in self._window(start)})
        # For each search, the commits that are not known to change the unit, newest first.
        unchanged = {key: self._without_file_changes(search, paths[key]) for key, search in searches.items()}

        self._read_edits({commit for commits in unchanged.values() for commit in commits})
        declared = {key: self._declared(search) for key, search in searches.items() if unchanged[key]}
        for key, unit in declared.items():
            unchanged[key] = self._without_own_edits(unchanged[key], unit)

        suspects = {
            key: unit
            for key, unit in declared.items()
            if not searches[key].ignores_values and self._edits_environment(unchanged[key], unit)
        }
        for key, fields in self._fields_read(searches, suspects).items():
            unchanged[key] = self._without_value_edits(unchanged[key], suspects[key], fields)

        results = {key: self._result(search.commit, len(unchanged[key])) for key, search in searches.items()}
        return {key: result for key, result in results.items() if result}

    def _result(self, start: str, unchanged_count: int) -> LastChange | None:
        window = self._window(start)
        if unchanged_count == len(window):
            return LastChange(window[-1], is_found=False) if unchanged_count > WINDOW else None
        commit = window[unchanged_count]
        return LastChange(commit, is_found=True) if commit in self._files or self._history.is_root(commit) else None

    # Input files

    def _read_files(self, commits: set[str]) -> None:
        for commit, files in self._changes.files(commits - self._files.keys()).items():
            self._files[commit] = files
            if deleted := [path for path, change in files.items() if change.new is None]:
                self._deleted[commit] = deleted

    def _without_file_changes(self, search: ChangeSearch, paths: set[str]) -> list[str]:
        """Return the start of the window. It also ends at a root commit, and at one whose changes are unknown."""
        commits = []
        for commit in self._window(search.commit):
            if commit not in self._files or not self._files[commit].keys().isdisjoint(paths):
                break
            if self._adds_later_path(commit, search):
                break
            commits.append(commit)
        if self._deleted.keys().isdisjoint(commits):
            return commits
        # The state does not list a deleted file, so the unit's globs decide whether it was an input.
        globs = _compiled(tuple(self._globs(search)))
        return list(takewhile(lambda commit: not any(map(globs.match_file, self._deleted.get(commit, ()))), commits))

    def _adds_later_path(self, commit: str, search: ChangeSearch) -> bool:
        files = self._files[commit]
        return any(files[path].old is None for path in search.later_paths if path in files)

    def _globs(self, search: ChangeSearch) -> Iterator[str]:
        yield from (f"/{pattern}" for pattern, blob in search.reads.items() if not blob)
        document = search.document
        driver = self._workspace.recorded_driver(document.unit)
        sources = _own_sources(document)
        with suppress(NylError):
            for group in driver.inputs(document.spec).files if driver else ():
                for glob in group.globs if group.source in sources else ():
                    negation = "!" if glob.startswith("!") else ""
                    yield f"{negation}/{rooted(self._project.folder, glob.removeprefix('!')) or '**'}"

    # Declarations

    def _read_edits(self, commits: Collection[str]) -> None:
        edited = {commit: files for commit in commits if (files := self._declaring_files(commit))}
        self._changes.fetch_blobs(_blob_ids(edited.values()))
        for batch in batched(edited, _BATCH, strict=False):
            blobs = self._changes.read_blobs(_blob_ids(edited[commit] for commit in batch))
            for commit in batch:
                contents = {
                    path: (blobs.get(change.old or "", b""), blobs.get(change.new or "", b""))
                    for path, change in edited[commit].items()
                }
                config = contents.pop(self._project.config.file, (b"", b""))
                self._edits[commit] = declaration_edit(contents.values(), config)

    def _declaring_files(self, commit: str) -> dict[str, BlobChange]:
        """Return the changed files that have declarations today, or that no longer exist and may have had some."""
        return {
            path: change
            for path, change in self._files[commit].items()
            if change.is_file
            and (path in self._resource_files or (path.endswith(SUFFIXES) and not self._project.reads(path)))
        }

    @cached_property
    def _resource_files(self) -> set[str]:
        project = self._project
        return {
            project.config.file,
            *(unit.location.file for unit in project.units),
            *(environment.location.file for environment in project.declared.values()),
            *(group.location.file for group in project.groups.values()),
        }

    @cached_property
    def _documents(self) -> Mapping[str, list[UnitDocument]]:
        documents: dict[str, list[UnitDocument]] = {}
        for document in self._project.units:
            documents.setdefault(document.name, []).append(document)
        return documents

    def _declared(self, search: ChangeSearch) -> Declared:
        unit = search.document.unit
        environment = self._project.environments.get(search.environments[0])
        has_namesakes = len(self._documents.get(unit.name, ())) > 1
        return Declared(
            unit.kind,
            (unit.name, *former_names(search.document)),
            search.environments,
            _groups_of(self._project, environment.labels if environment else {}),
            environment.match_labels if environment and has_namesakes else {},
        )

    def _without_own_edits(self, commits: Sequence[str], unit: Declared) -> list[str]:
        edits = self._edits
        return list(takewhile(lambda commit: commit not in edits or not edits[commit].changes_unit(unit), commits))

    # The Environment's values

    def _edits_environment(self, commits: Sequence[str], unit: Declared) -> bool:
        return any(self._edits[commit].edits_environment(unit) for commit in commits if commit in self._edits)

    def _fields_read(
        self, searches: Mapping[str, ChangeSearch], units: Mapping[str, Declared]
    ) -> dict[str, set[Field]]:
        """Return the fields that each unit's deployed document mentions, or all values if it was in another file."""
        files = {
            key: [
                (searches[key].commit, each.location.file)
                for name in unit.names
                for each in self._documents.get(name, ())
            ]
            for key, unit in units.items()
        }
        oids = self._changes.blob_ids({file for listed in files.values() for file in listed})
        self._changes.fetch_blobs(set(oids.values()))
        wanted = defaultdict[str, set[str]](set)
        for key, unit in units.items():
            for file in oids.keys() & files[key]:
                wanted[oids[file]].update(unit.names)
        parsed: dict[str, Mapping[str, list[UnitSpec]]] = {}
        for batch in batched(wanted, _BATCH, strict=False):
            parsed |= {oid: unit_specs(data, wanted[oid]) for oid, data in self._changes.read_blobs(batch).items()}
        fields: dict[str, set[Field]] = {}
        for key, unit in units.items():
            texts = [text for file in files[key] if file in oids for text in unit.specs_in(parsed[oids[file]])]
            fields[key] = set[Field]().union(*map(fields_read, texts)) if texts else {("spec", "values")}
        return fields

    def _without_value_edits(self, commits: Sequence[str], unit: Declared, fields: Collection[Field]) -> list[str]:
        edits = self._edits
        return list(takewhile(lambda each: each not in edits or not edits[each].changes_fields(unit, fields), commits))


def _own_sources(document: DesiredUnit) -> set[str]:
    """Return the sources that are the unit's own commit. Its document pins the others, such as a module's tag."""
    sources = document.inputs.sources.items()
    return {MAIN, *(field for field, source in sources if source.commit == document.source_commit)}


def input_paths(document: DesiredUnit, reads: Iterable[str], folder: str) -> set[str]:
    """Return the paths, from the repository root, of the unit's input files and of the files that it read."""
    sources = _own_sources(document)
    names = (file.path for file in document.inputs.files if file.source in sources and not file.unused)
    prefix = f"{folder}/" if folder else ""
    return {*reads, *(name[1:] if name.startswith("/") else prefix + name for name in names)}


@cache
def _compiled(globs: tuple[str, ...]) -> PathSpec[Pattern]:
    return PathSpec.from_lines("gitignore", globs)


def _blob_ids(changes: Iterable[Mapping[str, BlobChange]]) -> set[str]:
    return {oid for files in changes for change in files.values() for oid in (change.old, change.new) if oid}


def _groups_of(project: Project, labels: Mapping[str, str]) -> list[str]:
    return [name for name, group in project.groups.items() if group.match_labels.items() <= labels.items()]
