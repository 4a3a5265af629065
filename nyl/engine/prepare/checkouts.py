"""Give units their checkouts, and load recorded units for teardown, verification and inspection.

A checkout slot serves one unit at a time and is reset to a clean checkout for each. A recorded unit's templates are not
rendered: its spec comes from the desired document, and its files from the recorded commits. If a rewritten history
no longer has such a commit, one with the same inputs replaces it.
"""

import os
import posixpath
import queue
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.content import MAIN, Content
from nyl.engine.prepare.inputs import InputReader, UnitContents, UnitInputs
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.unit_versions import SEARCH_DEPTH, UnitVersions
from nyl.engine.prepare.units import CheckedUnit, declared_inputs
from nyl.engine.prepare.workspace import Workspace
from nyl.git.attributes import FilteredContents, FilteredFiles, UnavailableFile
from nyl.git.history import recent_commits
from nyl.git.objects import ObjectReader
from nyl.git.partial_clones import hand_over
from nyl.git.repository import Repository
from nyl.git.worktree.clones import UnavailableSubmodule
from nyl.project.config import FILE_NAME
from nyl.project.loading.discovery import Project
from nyl.project.templating.units import rendered_unit
from nyl.project.units import UnitDocument
from nyl.state.model.documents import DesiredUnit, InputRecord
from nyl.units.driver import Driver
from nyl.units.inputs import Inputs, SourceField
from nyl.units.source_tree import SourceTree

if TYPE_CHECKING:
    from nyl.git.worktree.checkouts import CheckoutSlot
    from nyl.git.worktree.scans import Clone


@contextmanager
def slot_pool(count: int, environ: Mapping[str, str]) -> Iterator["SlotPool"]:
    """Provide slots in a temporary directory that is created on first use."""
    with ExitStack() as stack:

        def folder() -> Path:
            from nyl.core.process.scratch import scratch_folder

            return stack.enter_context(scratch_folder("slots"))

        pool = SlotPool(folder, count, environ)
        stack.callback(pool.close)
        yield pool


class CheckoutRequest(Struct, frozen=True):
    """The paths to check out: None for the whole commit, or () for an empty directory."""

    content: Content
    paths: tuple[str, ...] | None
    as_clone: bool = False
    """Whether to add Git metadata and submodules."""
    input_submodules: tuple[str, ...] = ()
    filtered: FilteredFiles | None = None
    inputs: tuple[str, ...] = ()
    """The files and submodules that the unit reads."""

    def repositories(self, submodules: tuple[str, ...]) -> "tuple[Clone | UnavailableSubmodule, ...]":
        """Return the checkout's repository and the given submodules, fetching them if necessary."""
        content = self.content
        return (
            content.clones.find(content.commit, content.entries, submodules) if self.as_clone and content.clones else ()
        )

    def clones(self, all_submodules: bool) -> "tuple[Clone, ...]":
        """Return the available repositories. Raises NYL-SOURCE-MISSING if a submodule among the inputs is not."""
        found = self.repositories(self.input_submodules)
        for repository in found:
            if isinstance(repository, UnavailableSubmodule):
                raise repository.error
        if all_submodules:
            found = self.repositories(self.content.entries.submodules)
        return tuple(repository for repository in found if not isinstance(repository, UnavailableSubmodule))

    def filtered_contents(self, clones: "tuple[Clone, ...]") -> FilteredContents:
        """Return the contents of the checkout's filtered files, including those in submodules."""
        sources = [("", self.filtered), *((clone.path, clone.filtered) for clone in clones)]
        files = {
            posixpath.join(root, path): (source, path) for root, source in sources if source for path in source.filters
        }
        included = files if self.paths is None else _selected(files, self.paths)
        return {path: files[path][0].read(files[path][1]) for path in included}

    def check_inputs(self, contents: FilteredContents) -> None:
        """Raise NYL-SOURCE-INPUT if the filter of an input file is unavailable."""
        for path in _selected(contents, self.inputs):
            if isinstance(content := contents[path], UnavailableFile):
                raise content.error(path)


class SlotLayout(Struct, frozen=True):
    """A unit's checkouts and the source that each provides."""

    requests: tuple[CheckoutRequest, ...]
    places: Mapping[str, int]
    """MAIN or a source field's pointer -> index in `requests`."""


class UnitCheckouts(Struct, frozen=True):
    """A unit's sources and their checkout layout."""

    contents: Mapping[str, Content]
    layout: SlotLayout

    def warnings(self, environment: str) -> Iterator[Diagnostic]:
        """Warn about the submodules that stay empty and the unlisted files that cannot be read."""
        for request in self.layout.requests:
            for repository in request.repositories(request.content.entries.submodules):
                if isinstance(repository, UnavailableSubmodule):
                    yield replace(repository.error.diagnostic, severity=Severity.WARNING, environment=environment)
            if request.paths is None:
                yield from _filter_warnings(request.filtered_contents(request.clones(True)), environment)


class Slot(Struct):
    """A working directory whose checkouts are reused by all environments of an invocation."""

    folder: Path
    environ: Mapping[str, str]
    checkouts: "dict[tuple[int, Path, bool, bool], CheckoutSlot]" = {}

    def prepare(
        self, place: UnitCheckouts, *, all_submodules: bool = True, check_filters: bool = True
    ) -> dict[str, Path]:
        """Reset a unit's checkouts and return their directories by source.

        Without `all_submodules`, only the submodules among the unit's inputs are checked out. With `check_filters`,
        raises NYL-SOURCE-INPUT if the filter of an input file is unavailable.
        """
        requests = enumerate(place.layout.requests)
        roots = [self._checkout(index, request, all_submodules, check_filters) for index, request in requests]
        return {source: roots[index] / place.contents[source].folder for source, index in place.layout.places.items()}

    def _checkout(self, index: int, request: CheckoutRequest, all_submodules: bool, check_filters: bool) -> Path:
        if request.paths == ():
            return self._empty(request.content.folder)
        repository = request.content.repository
        # Each form has its own directory, so that a partial checkout does not discard the copy of the whole commit.
        key = (index, repository.common_dir, request.paths is None, request.as_clone)
        if key not in self.checkouts:
            from nyl.git.worktree.checkouts import CheckoutSlot

            self.checkouts[key] = CheckoutSlot(self.folder / str(len(self.checkouts)), repository, self.environ)
        clones = request.clones(all_submodules)
        filtered = request.filtered_contents(clones)
        if check_filters:
            request.check_inputs(filtered)
        return self.checkouts[key].reset(request.content.commit, request.paths, clones, filtered)

    def _empty(self, project_folder: str) -> Path:
        """Create an empty project directory without running Git."""
        from nyl.git.worktree.scans import remove

        root = self.folder / "empty"
        if os.path.lexists(root):
            remove(root)
        (root / project_folder).mkdir(parents=True)
        return root


class SlotPool:
    """An invocation's slots. Their number limits how many units run in parallel."""

    def __init__(self, folder: Callable[[], Path], count: int, environ: Mapping[str, str]) -> None:
        self._make_folder = folder
        self._folder: Path | None = None
        self._lock = threading.Lock()
        self._environ = environ
        self._slots: dict[int, Slot] = {}
        self._free: queue.LifoQueue[int] = queue.LifoQueue()
        self._count = count
        self._secondary: SlotPool | None = None
        for index in reversed(range(count)):
            self._free.put(index)

    def close(self) -> None:
        """Remove the checkouts of all slots."""
        if self._secondary is not None:
            self._secondary.close()
        for slot in self._slots.values():
            for checkout in slot.checkouts.values():
                checkout.close()

    @contextmanager
    def slot(self) -> Iterator[Slot]:
        """Acquire a free slot, preferring one that was used before."""
        index = self._free.get()
        try:
            yield self._slot(index)
        finally:
            self._free.put(index)

    def secondary(self) -> "SlotPool":
        """Return as many further slots, for programs that run while a unit occupies its own."""
        with self._lock:
            self._secondary = self._secondary or SlotPool(self._make_folder, self._count, self._environ)
            return self._secondary

    def _slot(self, index: int) -> Slot:
        with self._lock:
            if self._folder is None:
                self._folder = self._make_folder()
            return self._slots.setdefault(index, Slot(self._folder / f"slot-{index}", self._environ))


class RecordedUnit(Struct, frozen=True):
    """A recorded unit whose driver and files are available."""

    document: DesiredUnit
    unit: CheckedUnit
    place: UnitCheckouts
    is_partly_removed: bool = False
    """Whether an earlier teardown is known to have started its destructive step."""


class RecordedUnits(Struct, dict=True):
    """Loads one environment's recorded units. `source` overrides their recorded source commits.

    `state_repository` contains the fetched state, whose history includes worktree snapshots.
    """

    workspace: Workspace
    environment: str
    state_repository: Repository
    source: str | None = None
    _remotes: dict[str | None, SourceRemote] = {}
    _contents: dict[tuple[str | None, str], Content] = {}
    _substitutes: dict[tuple[str, str, str], Content] = {}
    _source_commit: str | None = None
    _readers: dict[object, ObjectReader] = {}

    def read(self, documents: Iterable[DesiredUnit]) -> Mapping[str, RecordedUnit | NylError]:
        """Return each unit, or the error that prevents loading it.

        The errors are NYL-KIND-UNKNOWN, NYL-SOURCE-MISSING and NYL-PROJECT-MISSING for a missing driver, commit and
        project.
        """
        found: dict[str, RecordedUnit | NylError] = {}
        for document in documents:
            name = document.unit.name
            try:
                found[name] = self._read(document)
            except NylError as error:
                found[name] = error.about(environment=self.environment, unit=name)
        return found

    @property
    def source_commit(self) -> str | None:
        """The commit of `source`, if set. Raises NYL-SOURCE-MISSING."""
        if self.source is not None and self._source_commit is None:
            self._source_commit = self._remote(None).revision(self.source)
        return self._source_commit

    def source_paths(self, document: DesiredUnit, unit: CheckedUnit) -> dict[str, tuple[SourceTree, str]]:
        """Return the tree and path of each of a unit's source fields, by pointer. Raises NYL-SOURCE-MISSING."""
        inputs = declared_inputs(unit)
        contents, paths = self._unit_contents(document, inputs), {}
        for source in inputs.sources:
            content = contents[source.pointer]
            paths[source.pointer] = (self._inputs.tree(content), content.rooted(source.path))
        return paths

    def project(self, document: DesiredUnit) -> Project:
        """Return the project at a unit's source commit. Raises NYL-SOURCE-MISSING."""
        return self.workspace.project_at(self._main(document).commit)

    def project_directory(self, document: DesiredUnit) -> tuple[SourceTree, str]:
        """Return the tree and the project directory of a unit's source commit. Raises NYL-SOURCE-MISSING."""
        content = self._main(document)
        return self._inputs.tree(content), content.folder

    @cached_property
    def _inputs(self) -> InputReader:
        return InputReader(self.workspace.cache, self._readers)

    @cached_property
    def _versions(self) -> UnitVersions:
        return UnitVersions(self.workspace, self.environment)

    def _read(self, document: DesiredUnit) -> RecordedUnit:
        unit = self._checked(document)
        inputs = declared_inputs(unit).afterwards
        contents = UnitContents(unit, inputs, self._unit_contents(document, inputs), document.inputs.sources)
        read = self._inputs.read([contents])
        return RecordedUnit(document, unit, plan_checkouts(contents, read[unit.name]))

    def _unit_contents(self, document: DesiredUnit, inputs: Inputs) -> dict[str, Content]:
        main = self._main(document)
        if inputs.needs_checkout:
            self.workspace.check_project_at(main.commit)
        contents = {MAIN: main}
        for source in inputs.sources:
            contents[source.pointer] = main if _follows_main(document, source) else self._field(document, source, main)
        return contents

    def _main(self, document: DesiredUnit) -> Content:
        override = self.source_commit
        if override is not None:
            return self._content(None, override)
        commit, state = document.source_commit, self.state_repository
        if self.workspace.objects.resolve(commit) is None and state.resolve(commit) is not None:
            hand_over(commit, state, self.workspace.repository)
        return self._recorded_content(document, MAIN, None, commit, partial(self._main_substitutes, document))

    def _field(self, document: DesiredUnit, source: SourceField, main: Content) -> Content:
        record = document.inputs.sources[source.pointer]
        substitutes = partial(self._field_substitutes, document, source, main)
        return self._recorded_content(document, source.pointer, record.repository, record.commit, substitutes)

    def _recorded_content(
        self, document: DesiredUnit, source: str, url: str | None, commit: str, search: Callable[[], Iterator[Content]]
    ) -> Content:
        """Return a recorded commit's files, or else the first result of `search`. Raises NYL-SOURCE-MISSING."""
        key = (document.unit.name, source, commit)
        if key in self._substitutes:
            return self._substitutes[key]
        try:
            return self._content(url, commit)
        except NylError as error:
            substitute = next(search(), None) if error.diagnostic.code is Code.SOURCE_MISSING else None
            if substitute is None:
                raise
        return self._substitutes.setdefault(key, substitute)

    def _main_substitutes(self, document: DesiredUnit) -> Iterator[Content]:
        for commit in self._versions.commits_with_spec(document):
            content, unit = self._content(None, commit), self._checked(document)
            fields = (source.pointer for source in declared_inputs(unit).sources if _follows_main(document, source))
            contents = dict.fromkeys((MAIN, *fields), content)
            if self._has_recorded_files(document, contents, contents.keys()):
                yield content

    def _field_substitutes(self, document: DesiredUnit, source: SourceField, main: Content) -> Iterator[Content]:
        if source.revision is None:
            return
        url = document.inputs.sources[source.pointer].repository
        remote = self._remote(url)
        for commit in recent_commits(remote.refs, remote.revision(source.revision), SEARCH_DEPTH):
            content = self._content(url, commit)
            if self._has_recorded_files(document, {MAIN: main, source.pointer: content}, {source.pointer}):
                yield content

    def _has_recorded_files(
        self, document: DesiredUnit, contents: Mapping[str, Content], sources: Collection[str]
    ) -> bool:
        """Return whether a unit's globs select its recorded files in these of its sources."""
        unit = self._checked(document)
        declared = declared_inputs(unit)
        inputs = replace(declared, files=tuple(files for files in declared.files if files.source in sources))
        with suppress(NylError):  # a glob without matches
            found = self._inputs.read([UnitContents(unit, inputs, contents, {})])[unit.name].record
            return _has_same_files(document.inputs, found, sources)
        return False

    def _checked(self, document: DesiredUnit) -> CheckedUnit:
        driver = self.workspace.kinds.driver(document.unit.api_version, document.unit.kind)
        return as_checked(document, driver, self.workspace)

    def _content(self, url: str | None, commit: str) -> Content:
        if (url, commit) not in self._contents:
            remote = self._remote(url)
            remote.revision(commit)
            self._readers[self.workspace.repository] = self.workspace.objects
            self._readers[remote.repository] = remote.objects
            self._contents[url, commit] = (
                self.workspace.content(commit)
                if url is None
                else Content(remote.repository, commit, "", remote.objects.tree(commit))
            )
        return self._contents[url, commit]

    def _remote(self, url: str | None) -> SourceRemote:
        if url not in self._remotes:
            self._remotes[url] = SourceRemote(self.workspace, url)
        return self._remotes[url]


def as_checked(document: DesiredUnit, driver: Driver, workspace: Workspace) -> CheckedUnit:
    """Build a `CheckedUnit` from a desired document's resolved spec."""
    recorded = document.unit
    kind = workspace.kinds.find(recorded.api_version, recorded.kind)
    assert kind is not None
    envelope = UnitDocument(
        recorded.api_version,
        recorded.kind,
        recorded.name,
        labels={},
        location=Location(f"desired/units/{recorded.name}.yaml"),
        blob="",
        index=0,
        spec_line=0,
        spec_digest="",
    )
    rendered = rendered_unit(envelope, document.resolved_spec, kind)
    return CheckedUnit(rendered, driver, (), frozenset(), frozenset())


def plan_checkouts(unit: UnitContents, inputs: UnitInputs) -> UnitCheckouts:
    """Return the workplace of a unit."""
    return UnitCheckouts(unit.contents, slot_layout(unit, inputs))


def slot_layout(unit: UnitContents, inputs: UnitInputs) -> SlotLayout:
    """Plan one checkout per commit that a unit reads.

    The source commit is checked out in full unless the driver declares all inputs. Such a private checkout contains
    the declared files and the project directory, or is empty if the unit has no inputs.
    """
    declared = unit.inputs
    requests: dict[tuple[Path, str], CheckoutRequest] = {}
    places: dict[str, int] = {}
    for source, content in unit.contents.items():
        key = (content.repository.common_dir, content.commit)
        whole = (source == MAIN and not declared.private) or source in inputs.full_checkouts
        configuration = _configuration(content) if source == MAIN and declared.needs_checkout else ()
        paths = None if whole else (*inputs.paths[source], *configuration)
        known = requests.get(key)
        if known is not None:
            paths = None if known.paths is None or paths is None else (*known.paths, *paths)
        requests[key] = CheckoutRequest(content, paths) if known is None else replace(known, paths=paths)
        if source == MAIN and not declared.private:
            submodules = tuple(path for path in content.entries.submodules if path in inputs.paths[MAIN])
            requests[key] = CheckoutRequest(content, None, True, submodules)
        read = (*known.inputs, *inputs.paths[source]) if known else inputs.paths[source]
        requests[key] = replace(requests[key], filtered=inputs.filtered.get(source), inputs=read)
        places[source] = list(requests).index(key)
    return SlotLayout(tuple(requests.values()), places)


def _follows_main(document: DesiredUnit, source: SourceField) -> bool:
    record = document.inputs.sources.get(source.pointer)
    return record is None or (record.repository is None and record.commit == document.source_commit)


def _has_same_files(recorded: InputRecord, found: InputRecord, sources: Collection[str]) -> bool:
    """Compare the files of some sources. Earlier releases did not mark the unused ones."""
    unused = {(file.source, file.path) for file in (*recorded.files, *found.files) if file.unused}
    before, after = (
        {
            (file.source, file.path, file.digest, file.executable)
            for file in inputs.files
            if file.source in sources and (file.source, file.path) not in unused
        }
        for inputs in (recorded, found)
    )
    return before == after


def _selected(files: Collection[str], paths: Iterable[str]) -> list[str]:
    """Return the files that are among the paths or under one of them."""
    wanted = set(paths) if files else set()
    return [file for file in files if file in wanted or not wanted.isdisjoint(map(str, PurePosixPath(file).parents))]


def _filter_warnings(contents: FilteredContents, environment: str) -> Iterator[Diagnostic]:
    unavailable: dict[UnavailableFile, list[str]] = {}
    for path, content in contents.items():
        if isinstance(content, UnavailableFile):
            unavailable.setdefault(content, []).append(path)
    for cause, paths in unavailable.items():
        message = f"The unit's checkout lacks {enumerated(paths, 3)}, because the Git filter {cause.problem}."
        fix = f"if the unit reads these files, {cause.fix}"
        yield Diagnostic(Code.SOURCE_INPUT, message, fix, Severity.WARNING, environment)


def _configuration(content: Content) -> tuple[str, ...]:
    return (content.folder or FILE_NAME,)
