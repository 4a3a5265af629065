"""Hash a unit's input files, and record them with the sources and variable names that its execution key includes.

A *source* is a commit from which a unit reads files. The run's source commit has the key MAIN. A spec field such as
`source: {path: vpc, revision: v1}` adds another, whose key is the field's JSON pointer, `/source`.

`InputReader.read` starts from a unit's globs and commits (`UnitCommits`). It selects the matching files, such as
`vpc/main.tf`, and returns their digests (`UnitInputs`).
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from nyl.core.cache import Cache, CacheTable
from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.repository.content import CommitContent
from nyl.engine.prepare.units.selected_inputs import InputSelection, select_inputs, untracked_warning
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.git.attributes import FilteredFiles
from nyl.git.objects import ObjectReader
from nyl.git.repository import Repository
from nyl.state.model.documents import InputFile, InputRecord, SourceRecord
from nyl.units.inputs import Exclusion, Inputs
from nyl.units.source_tree import SourceTree


class UnitCommits(Struct, frozen=True):
    """A unit before hashing: the globs that its driver declares (`inputs`), and each source's commit (`contents`)."""

    unit: CheckedUnit
    inputs: Inputs
    contents: Mapping[str, CommitContent]
    records: Mapping[str, SourceRecord]
    """The commit, path and repository of each source other than MAIN, as nyl's state stores them."""


class UnitInputs(Struct, frozen=True):
    """A unit after hashing: the inputs of its execution key, and the `paths` that it needs from each source."""

    record: InputRecord
    """The files' digests, the sources and the variable names, as nyl's state stores them."""
    paths: Mapping[str, tuple[str, ...]]
    has_partial_checkouts: bool = False
    """Whether the unit's checkouts have only `paths`, as with `checkout: files`, instead of the whole commit."""
    warnings: tuple[Diagnostic, ...] = ()
    filtered: Mapping[str, FilteredFiles | None] = {}
    """For each source, the reader of the files that are stored through a Git filter such as git-crypt."""
    has_outside_inputs: bool = False
    """Whether the driver discovered inputs that are not in the commit."""
    exclusion: Exclusion | None = None
    """A setting in the unit's files that forbids executing it, such as Terragrunt's `exclude` block."""


class InputReader:
    """Hashes input files in batches and caches the digests by blob ID."""

    def __init__(self, cache: Cache, readers: Mapping[Repository, ObjectReader]) -> None:
        self._cache = cache
        self._cached_digests = CacheTable[str | None](cache, "blob-facts", version=2, value_type=str | None)
        self._readers = readers
        self._trees: dict[tuple[Repository, str], SourceTree] = {}

    def read(self, units: Iterable[UnitCommits]) -> dict[str, UnitInputs]:
        """Return each unit's inputs. Raises NYL-SOURCE-INPUT for all unmatched globs and unusable files together."""
        problems = Problems()
        selections: dict[str, InputSelection] = {}
        all_units = list(units)
        for commits in all_units:
            try:
                selections[commits.unit.name] = select_inputs(commits.unit, commits.inputs, commits.contents, self.tree)
            except NylError as error:
                problems.add(commits.unit.located(error))
        problems.raise_any()
        digests = self._digests(all_units, selections)
        result = {}
        for commits in all_units:
            try:
                inputs = _unit_inputs(commits, selections[commits.unit.name], digests)
                filtered = {source: self.tree(content).filtered for source, content in commits.contents.items()}
                result[commits.unit.name] = replace(inputs, filtered=filtered)
            except NylError as error:
                problems.add(commits.unit.located(error))
        problems.raise_any()
        return result

    def tree(self, content: CommitContent) -> SourceTree:
        """Return a commit's files. Units share one tree per commit."""
        key = (content.repository, content.commit)
        if key not in self._trees:
            self._trees[key] = content.source_tree(self._readers[content.repository], self._cache)
        return self._trees[key]

    def _digests(self, units: Iterable[UnitCommits], selections: Mapping[str, InputSelection]) -> dict[str, str | None]:
        """Return SHA-256 digests by blob ID, with None for Git LFS pointers."""
        repository_by_oid = {
            file.oid: commits.contents[source].repository
            for commits in units
            for source, file in selections[commits.unit.name].files
            if not file.submodule
        }
        cached = self._cached_digests.get_many(repository_by_oid)
        computed: dict[str, str | None] = {}
        for repository, reader in list(self._readers.items()):
            unread = [oid for oid, owner in repository_by_oid.items() if owner is repository and oid not in cached]
            for oid, facts in reader.sha256_many(unread).items():
                computed[oid] = None if facts.lfs_pointer else f"sha256:{facts.sha256}"
        if computed:
            self._cached_digests.put_many(computed)
        return cached | computed


def _unit_inputs(commits: UnitCommits, selection: InputSelection, digests: Mapping[str, str | None]) -> UnitInputs:
    """Combine the selected files with their digests. Raises NYL-SOURCE-INPUT for a required Git LFS pointer."""
    hashed_files = []
    warnings = list(selection.warnings)
    paths: dict[str, list[str]] = {source: [] for source in commits.contents}
    for source, file in selection.ignore_files:  # The checkout needs .dockerignore, even if it is not hashed.
        paths[source].append(file.path)
    for source, file in selection.files:
        digest = digest_bytes(f"submodule {file.oid}".encode()) if file.submodule else digests[file.oid]
        if digest is None:  # a Git LFS pointer
            warnings.append(raise_or_warn_about_lfs(commits.unit, selection, source, file.path))
            continue
        if file.symlink:
            # Distinguish a symlink from a regular file that contains the same bytes.
            digest = digest_bytes(f"symlink {digest}".encode())
        # A file that matches a Terraform unit's globs is *unused* if the module never reads it. It is recorded with a
        # mark that keeps it out of the execution key. Only a private checkout needs it in `paths`, as others have it.
        is_unused = (source, file.path) in selection.unused
        hashed_files.append(InputFile(file.name, digest, file.executable, source, unused=is_unused))
        if selection.is_private or not is_unused:
            paths[source].append(file.path)
    rendered = commits.unit.rendered
    variable_names = tuple(sorted({*rendered.passthrough, *rendered.secrets}))
    record = InputRecord(tuple(hashed_files), commits.records, variables=variable_names)
    return UnitInputs(
        record,
        paths={source: tuple(selected) for source, selected in paths.items()},
        has_partial_checkouts=selection.is_private,
        warnings=tuple(warnings),
        has_outside_inputs=selection.has_outside_inputs,
        exclusion=selection.exclusion,
    )


def raise_or_warn_about_lfs(unit: CheckedUnit, selection: InputSelection, source: str, path: str) -> Diagnostic:
    """Raise NYL-SOURCE-INPUT for a Git LFS pointer, or return a warning if the unit does not necessarily read it."""
    message = f"The input file {path} is a Git LFS pointer, which is not supported as an input."
    error = NylError(Code.SOURCE_INPUT, message, "commit the file without Git LFS")
    if (source, path) not in selection.possible:
        raise error
    return untracked_warning(unit, error)
