"""Collect the files, sources and environment variable names that are included in execution keys.

A *source* is a commit from which a unit reads files. The run's source commit has the key MAIN. A spec field such as
`source: {path: vpc, revision: v1}` adds another, whose key is the field's JSON pointer, `/source`. A unit's data passes
through three stages:

1. Declared (`UnitContents`): the driver's `Inputs` list globs such as `vpc/*.tf`, in groups called `InputFiles`. Each
   group applies to one source, whose commit and file listing are a `Content`.
2. Selected (`InputSelection`): `select_inputs` matches the globs, and lets the driver *discover* further files, such
   as a local module that `main.tf` calls. A discovered file is *required* if the unit reads it, and *possible* if the
   unit may read it.
3. Hashed (`UnitInputs`): `InputReader.read` calls `select_inputs`, and adds each file's digest.

Commands that analyze uncommitted files read them through `worktree_source_tree`.
"""

import hashlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from msgspec import Struct, field

from nyl.core.cache import Cache, CacheTable
from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.structs import replace
from nyl.engine.prepare.content import MAIN, Content, MatchedFile
from nyl.engine.prepare.units import CheckedUnit, call_driver_hook
from nyl.engine.prepare.workspace import Workspace
from nyl.git.attributes import ATTRIBUTES_FILE, FilteredFiles, attribute_files, may_filter
from nyl.git.objects import ObjectReader
from nyl.git.trees import TreeEntry, TreeListing, is_pointer
from nyl.git.worktree.status import worktree_changes
from nyl.state.model.documents import InputFile, InputRecord, SourceRecord
from nyl.units.ignoring import IgnoreFileInvalid, IgnoreRules, ignore_rules
from nyl.units.inputs import DeclaredSource, DiscoveredInputs, Exclusion, InputFiles, Inputs
from nyl.units.source_tree import SourceTree

_SYMLINK_MODE = "120000"
_REGULAR_FILE_MODE = "100644"


class InputSelection(Struct):
    """A unit's input files, before they are hashed."""

    by_source: dict[str, dict[str, MatchedFile]] = {}
    """The files by source, and then by path."""
    ignore_files: list[tuple[str, MatchedFile]] = []
    """Files such as .dockerignore, with their sources. They are checked out even if they are not in `by_source`."""
    possible: set[tuple[str, str]] = field(default_factory=set)
    """The sources and paths of the possible files. A problem with one of them is a warning, not an error."""
    is_private: bool = False
    """Whether the unit gets *private* checkouts, which contain only these files, instead of complete clones."""
    warnings: list[Diagnostic] = []
    unused: set[tuple[str, str]] = field(default_factory=set)
    """The sources and paths of matched files that cannot affect the unit. They are recorded, but are not in the key."""
    has_outside_inputs: bool = False
    exclusion: Exclusion | None = None

    @property
    def files(self) -> list[tuple[str, MatchedFile]]:
        """The files with their sources, in the order of the execution key."""
        return [(source, found[path]) for source, found in self.by_source.items() for path in sorted(found)]


class UnitContents(Struct, frozen=True):
    """A validated unit with its declared inputs. `contents` has the commit of each source."""

    unit: CheckedUnit
    inputs: Inputs
    contents: Mapping[str, Content]
    records: Mapping[str, SourceRecord]
    """The commit, path and repository of each source other than MAIN, as nyl's state stores them."""


class UnitInputs(Struct, frozen=True):
    """A unit's execution key inputs and the paths that it needs, by source."""

    record: InputRecord
    """The files' digests, the sources and the variable names, as nyl's state stores them."""
    paths: Mapping[str, tuple[str, ...]]
    is_private: bool = False
    """Whether the unit's checkouts have only `paths`."""
    warnings: tuple[Diagnostic, ...] = ()
    filtered: Mapping[str, FilteredFiles | None] = {}
    """For each source, the reader of the files that are stored through a Git filter such as git-crypt."""
    has_outside_inputs: bool = False
    """Whether the driver discovered inputs that are not in the commit."""
    exclusion: Exclusion | None = None
    """A setting in the unit's files that forbids executing it, such as Terragrunt's `exclude` block."""


class InputReader:
    """Hashes input files in batches and caches the digests by blob ID."""

    def __init__(self, cache: Cache, readers: Mapping[object, ObjectReader]) -> None:
        self._cache = cache
        self._cached_digests = CacheTable[str | None](cache, "blob-facts", version=2, value_type=str | None)
        self._readers = readers
        self._trees: dict[tuple[object, str], SourceTree] = {}

    def read(self, units: Iterable[UnitContents]) -> dict[str, UnitInputs]:
        """Return each unit's inputs.

        Raises NYL-SOURCE-INPUT for all unmatched globs, symlinks, submodules and LFS pointers together.
        """
        problems = Problems()
        selections: dict[str, InputSelection] = {}
        all_units = list(units)
        for declared in all_units:
            checked = declared.unit
            try:
                selections[checked.name] = select_inputs(checked, declared.inputs, declared.contents, self.tree)
            except NylError as error:
                problems.add(checked.located(error))
        problems.raise_any()
        digests = self._digests(all_units, selections)
        result = {}
        for declared in all_units:
            checked = declared.unit
            try:
                inputs = _unit_inputs(declared, selections[checked.name], digests)
                filtered = {source: self.tree(content).filtered for source, content in declared.contents.items()}
                result[checked.name] = replace(inputs, filtered=filtered)
            except NylError as error:
                problems.add(checked.located(error))
        problems.raise_any()
        return result

    def tree(self, content: Content) -> SourceTree:
        """Return a commit's files. Units share one tree per commit."""
        key = (content.repository, content.commit)
        if key not in self._trees:
            self._trees[key] = content.source_tree(self._readers[content.repository], self._cache)
        return self._trees[key]

    def _digests(
        self, units: Iterable[UnitContents], selections: Mapping[str, InputSelection]
    ) -> dict[str, str | None]:
        """Return SHA-256 digests by blob ID, with None for Git LFS pointers."""
        repository_by_oid = {
            file.oid: declared.contents[source].repository
            for declared in units
            for source, file in selections[declared.unit.name].files
            if not file.submodule
        }
        known = self._cached_digests.get_many(repository_by_oid)
        fresh: dict[str, str | None] = {}
        for repository, reader in list(self._readers.items()):
            unread = [oid for oid, owner in repository_by_oid.items() if owner is repository and oid not in known]
            for oid, facts in reader.sha256_many(unread).items():
                fresh[oid] = None if facts.lfs_pointer else f"sha256:{facts.sha256}"
        if fresh:
            self._cached_digests.put_many(fresh)
        return known | fresh


def select_inputs(
    unit: CheckedUnit, inputs: Inputs, contents: Mapping[str, Content], tree_of: Callable[[Content], SourceTree]
) -> InputSelection:
    """Select a unit's input files. Raises NYL-SOURCE-INPUT for an unmatched glob or an unusable file."""
    selection = InputSelection(is_private=inputs.private)
    paths_by_glob: dict[str, dict[str, tuple[str, ...]]] = {source: {} for source in contents}
    for files in inputs.files:
        content = contents[files.source]
        found = selection.by_source.setdefault(files.source, {})
        ignore_file = content.first_file(files.ignore)
        if ignore_file is not None:
            selection.ignore_files.append((files.source, ignore_file))
        for glob, matched in _match_globs(files, content, tree_of(content), ignore_file).items():
            paths_by_glob[files.source][glob] = tuple(file.path for file in matched)
            found.update((file.path, file) for file in matched)

    def matches_in(source: str) -> DeclaredSource:
        content = contents[source]
        excluded = _excluded_paths(content, globs=paths_by_glob[source])
        return DeclaredSource(tree_of(content), content.folder, paths_by_glob[source], excluded)

    def discover(files: InputFiles, hook: Callable[[DeclaredSource, DeclaredSource], DiscoveredInputs]) -> None:
        # The driver's hook receives the matches in the source that it searches, and those in the source commit.
        discovered = hook(matches_in(files.source), matches_in(MAIN))
        _add_discovered(selection, unit, files, contents, discovered)

    for files in inputs.files:
        if files.discover is not None:
            # `call_driver_hook` reports an exception in the driver's code as NYL-DRIVER-INVALID.
            call_driver_hook(unit.rendered, "the input files", partial(discover, files, files.discover))
    return selection


def check_lfs_inputs(unit: CheckedUnit, selection: InputSelection, tree: SourceTree) -> list[Diagnostic]:
    """Check for inputs that are stored in Git LFS, without reading the other files.

    Like `InputReader.read`, it raises NYL-SOURCE-INPUT for such a file, but only warns about a `possible` one.
    """
    candidates = set(tree.filtered.lfs_files if tree.filtered else ())
    paths = [(source, file.path) for source, file in selection.files if file.path in candidates]
    is_lfs_pointer = tree.parse("lfs-pointer/1", {path for _, path in paths}, is_pointer)
    return [
        _raise_or_warn_about_lfs(unit, selection, source, path) for source, path in paths if is_lfs_pointer.get(path)
    ]


def submodule_warnings(environment: str, units: Iterable[UnitContents]) -> Iterator[Diagnostic]:
    """Warn about globs that could match inside a submodule that is not an input."""
    for declared in units:
        for files in declared.inputs.files:
            fix = (
                "add the submodule's path to `spec.files`, or exclude it with a leading `!`"
                if files.submodules
                else "commit those files directly to this repository, or narrow the path to exclude the submodule"
            )
            for glob, missed in _skipped_submodules(files, declared.contents[files.source]):
                yield Diagnostic(
                    Code.SOURCE_INPUT,
                    f"The input path {glob} skips {', '.join(missed)}: changes in the submodule do not run the unit "
                    "again.",
                    fix,
                    Severity.WARNING,
                    environment,
                    declared.unit.name,
                    declared.unit.rendered.location,
                )


def _unit_inputs(declared: UnitContents, selection: InputSelection, digests: Mapping[str, str | None]) -> UnitInputs:
    """Combine the selected files with their digests. Raises NYL-SOURCE-INPUT for a required Git LFS pointer."""
    hashed_files = []
    warnings = list(selection.warnings)
    paths: dict[str, list[str]] = {source: [] for source in declared.contents}
    for source, file in selection.ignore_files:
        paths[source].append(file.path)
    for source, file in selection.files:
        digest = digest_bytes(f"submodule {file.oid}".encode()) if file.submodule else digests[file.oid]
        if digest is None:
            warnings.append(_raise_or_warn_about_lfs(declared.unit, selection, source, file.path))
            continue
        if file.symlink:
            # Distinguish a symlink from a regular file that contains the same bytes.
            digest = digest_bytes(f"symlink {digest}".encode())
        is_unused = (source, file.path) in selection.unused
        hashed_files.append(InputFile(file.name, digest, file.executable, source, unused=is_unused))
        # A clone has the unused files anyway, whereas a private checkout must list them.
        if selection.is_private or not is_unused:
            paths[source].append(file.path)
    rendered = declared.unit.rendered
    variable_names = tuple(sorted({*rendered.passthrough, *rendered.secrets}))
    record = InputRecord(tuple(hashed_files), declared.records, variables=variable_names)
    return UnitInputs(
        record,
        paths={source: tuple(selected) for source, selected in paths.items()},
        is_private=selection.is_private,
        warnings=tuple(warnings),
        has_outside_inputs=selection.has_outside_inputs,
        exclusion=selection.exclusion,
    )


def _raise_or_warn_about_lfs(unit: CheckedUnit, selection: InputSelection, source: str, path: str) -> Diagnostic:
    """Raise NYL-SOURCE-INPUT for a Git LFS pointer, or return a warning if the unit does not necessarily read it."""
    message = f"The input file {path} is a Git LFS pointer, which is not supported as an input."
    error = NylError(Code.SOURCE_INPUT, message, "commit the file without Git LFS")
    if (source, path) not in selection.possible:
        raise error
    return _as_warning(unit, error)


def _as_warning(unit: CheckedUnit, error: NylError) -> Diagnostic:
    """Report an unusable input without stopping the unit."""
    return replace(unit.located(error).diagnostic, code=Code.INPUT_UNTRACKED, severity=Severity.WARNING)


def _lists_directories(files: InputFiles) -> bool:
    """Return whether the globs are literal directories, such as an image's build context.

    That is the case if `files.ignore` names ignore files, such as .dockerignore. The first one that exists applies.
    """
    return bool(files.ignore)


def _excluded_paths(content: Content, globs: Iterable[str]) -> frozenset[str]:
    """Return the paths that the `!` globs exclude."""
    excluded: set[str] = set()
    for glob in globs:
        excluded.update(content.excluded_by(glob) or ())
    return frozenset(excluded)


def _match_globs(
    files: InputFiles, content: Content, tree: SourceTree, ignore_file: MatchedFile | None
) -> dict[str, tuple[MatchedFile, ...]]:
    """Return each glob's files, without those that a later `!` glob excludes."""
    matches: dict[str, tuple[MatchedFile, ...]] = {}
    for glob in files.globs:
        excluded = None if _lists_directories(files) else content.excluded_by(glob)
        if excluded is None:  # not a `!` glob
            matches[glob] = _match_glob(glob, files, content, tree, ignore_file)
            continue
        if not matches:
            raise NylError(
                Code.SOURCE_INPUT,
                f"The input path {glob} has no earlier glob to exclude files from.",
                "list it after the globs that select files, such as '**'",
            )
        for earlier, matched in matches.items():
            matches[earlier] = tuple(file for file in matched if file.path not in excluded)
        matches[glob] = ()
    return matches


def _match_glob(
    glob: str, files: InputFiles, content: Content, tree: SourceTree, ignore_file: MatchedFile | None
) -> tuple[MatchedFile, ...]:
    if _lists_directories(files):
        rules = _ignore_rules(tree, ignore_file)
        return content.below(glob, rules.ignores, files.submodules, rules.prunes)
    if files.follow_symlinks:
        return content.match_through_symlinks(glob, tree, files.submodules)
    return content.match(glob, submodules=files.submodules)


def _ignore_rules(tree: SourceTree, ignore_file: MatchedFile | None) -> IgnoreRules:
    if ignore_file is None:
        return IgnoreRules()
    try:
        return ignore_rules(tree.read(ignore_file.path) or b"")
    except IgnoreFileInvalid as problem:
        raise NylError(
            Code.SOURCE_INPUT,
            f"The ignore file {ignore_file.path} is invalid: {problem}.",
            "correct that line using .dockerignore syntax",
        ) from None


def _add_discovered(
    selection: InputSelection,
    unit: CheckedUnit,
    files: InputFiles,
    contents: Mapping[str, Content],
    found: DiscoveredInputs,
) -> None:
    """Add the files that the driver has discovered to `selection`.

    A path that cannot be an input raises an error if it is `required`, and is a warning if it is only `possible`.
    """
    selection.has_outside_inputs |= found.has_outside_inputs
    selection.exclusion = selection.exclusion or found.exclusion
    source = files.source
    content = contents[source]
    # Sources at the same commit share a checkout, so the unit already gets a file that one of them has selected.
    # Listing it under this source too would only change the execution key.
    already_selected: set[str] = set()
    for other, selected in selection.by_source.items():
        if contents[other].repository is content.repository and contents[other].commit == content.commit:
            already_selected.update(selected)
    for path in sorted((found.required | found.possible) - already_selected):
        if path in found.required:
            selection.by_source[source][path] = content.file(path, files.submodules)
        elif files.submodules and path in content.entries.submodules:
            # Earlier nyl versions left such a submodule out of the key, so adding it would run the unit again.
            selection.warnings.append(_as_warning(unit, _untracked_submodule(path)))
        else:
            selection.possible.add((source, path))
            try:
                selection.by_source[source][path] = content.file(path)
            except NylError as error:
                selection.warnings.append(_as_warning(unit, error))
    selection.unused.update((source, path) for path in found.unused)
    if found.full_checkout:
        selection.is_private = False
    selection.warnings.extend(
        replace(warning, unit=unit.name, location=warning.location or unit.rendered.location)
        for warning in found.warnings
    )


def _untracked_submodule(path: str) -> NylError:
    return NylError(
        Code.SOURCE_INPUT,
        f"The unit may read the submodule {path}, but changes in it do not run the unit again.",
        "add the submodule's path to `spec.files`",
    )


def _skipped_submodules(files: InputFiles, content: Content) -> Iterator[tuple[str, list[str]]]:
    if _lists_directories(files) or not content.entries.submodules:
        return
    selected_or_excluded = content.selected_paths(files.globs) | _excluded_paths(content, files.globs)
    for glob in files.globs:
        if missed := [path for path in content.reached_submodules(glob) if path not in selected_or_excluded]:
            yield glob, missed


def worktree_source_tree(workspace: Workspace) -> SourceTree:
    """Return the tracked and untracked files of the whole repository, without ignored ones. Writes no Git objects."""
    entries = dict(workspace.listing(workspace.head).items()) if workspace.head else {}
    on_disk: dict[str, Path] = {}
    for path in worktree_changes(workspace.repository):
        entries.pop(path, None)
        file = workspace.root / path
        with suppress(OSError):  # deleted, unreadable, or a nested repository
            # The file may have no blob, so a digest stands in for its ID. A listing requires IDs of equal length.
            oid = hashlib.sha256(_read_as_blob(file)).hexdigest()[: len(workspace.repository.null_oid)]
            entries[path] = TreeEntry(_SYMLINK_MODE if file.is_symlink() else _REGULAR_FILE_MODE, oid)
            on_disk[oid] = file

    def read_blobs(oids: Iterable[str]) -> dict[str, bytes]:
        wanted = set(oids)
        committed = workspace.objects.read_many(wanted - on_disk.keys())
        return committed | {oid: _read_as_blob(on_disk[oid]) for oid in wanted & on_disk.keys()}

    head = workspace.head
    filtered = FilteredFiles(workspace.repository, workspace.objects, workspace.listing(head)) if head else None
    listing = TreeListing.of(entries)
    # Uncommitted files may be decrypted, so the results of analyzing them must not be cached on disk.
    uncacheable = on_disk.keys() if on_disk and _may_be_decrypted(workspace, on_disk.values()) else ()
    return SourceTree(listing, read_blobs, workspace.cache, filtered=filtered, private_blobs=uncacheable)


def _may_be_decrypted(workspace: Workspace, uncommitted: Iterable[Path]) -> bool:
    """Return whether the committed or uncommitted attributes assign a Git filter to any file."""
    attributes = attribute_files(workspace.objects, workspace.listing(workspace.head)) if workspace.head else {}
    attributes |= {str(file): _read_as_blob(file) for file in uncommitted if file.name == ATTRIBUTES_FILE}
    return may_filter(workspace.repository, attributes)


def _read_as_blob(file: Path) -> bytes:
    return os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes()
