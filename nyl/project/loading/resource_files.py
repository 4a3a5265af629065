"""Read, parse and cache the YAML and JSON files of one commit or working tree.

    files = ResourceFiles(tree, config, cache)  # lists the files
    records = files.records(kinds, problems)    # a `FileRecord` per file, with the resources that it declares
    files.unreadable(foreign=False)             # what `records` had to skip, such as a mistyped `kind`

A record is cached on disk under the hash of its file, so `records` reads only new and changed files. It has no unit
specs and only the first line number of each resource. The other methods read the file when those are needed.

A document is *foreign* if its `apiVersion` is not built into nyl. It may be a Kubernetes manifest, or a driver's unit.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.core.diagnostics import Location, Problems
from nyl.project.config import ProjectConfig
from nyl.project.file_records import FileRecord
from nyl.project.files.paths import excluded_directories
from nyl.project.files.trees import CommitTree, ProjectTree, WorktreeTree
from nyl.project.resources import BUILT_IN_API_VERSIONS, FORMAT, LFS_POINTER
from nyl.project.units import UnitDocument, UnitKinds
lazy from nyl.project.parsing.documents import ParsedFile, parse_file
lazy from nyl.project.parsing.envelope_scan import skipped_documents
lazy from nyl.project.parsing.envelopes import RawDocument, decode, split_documents
lazy from nyl.project.parsing.release_texts import literal_part
lazy from nyl.project.parsing.values import DocumentLines, parse_text
lazy from nyl.project.unreadable import Unreadable, UnreadableCause

SUFFIXES = (".yaml", ".yml", ".json")

ParsedFiles = dict[tuple[str, str, frozenset[str]], "ParsedFile"]
"""An in-memory cache. Its key is a file's path, its content hash, and the API versions that were parsed."""


class ResourceFiles:
    """A tree's YAML and JSON files. Trees that share `parsed_files` read and parse an unchanged file once."""

    def __init__(
        self, tree: ProjectTree, config: ProjectConfig, cache: Cache, parsed_files: ParsedFiles | None = None
    ) -> None:
        self.cache = cache
        self.folder = tree.project_folder
        """The project directory, relative to the repository root; '' is the root."""
        self._tree = tree
        self._parsed_files = {} if parsed_files is None else parsed_files
        self._api_versions = BUILT_IN_API_VERSIONS
        files = tree.files(SUFFIXES)
        excluded = excluded_directories(files, tree.project_folder, config)
        self.identities = {path: files[path] for path in sorted(files) if not path.startswith(excluded)}
        """Each file's content hash, by path. For a committed file, this is its blob ID."""
        links = tree.links() if isinstance(tree, CommitTree | WorktreeTree) else {}
        prefix = f"{self.folder}/" if self.folder else ""
        self.links = {path: links[path] for path in links if path.startswith(prefix) and not path.startswith(excluded)}
        """The project's submodules and symlinks, by path."""
        self.template_problems = Problems()
        """The errors in EnvironmentTemplates. They are kept apart so that the other environments still deploy."""
        self._loaded_records: Mapping[str, FileRecord] = {}
        self._unreadable: dict[bool, tuple[Unreadable, ...]] = {}  # the results of `unreadable`, by its argument

    def records(self, kinds: UnitKinds, problems: Problems) -> dict[str, FileRecord]:
        """Return each file's record, by path, and add the files' errors to `problems`.

        The files are first parsed for the built-in API versions. If an installed driver provides a file's foreign API
        version, the file is parsed again to find the driver's units.
        """
        records, invalid = self._load_records(self.identities)
        unknown_versions = {version for record in records.values() for version in record.foreign}
        driver_versions = (kinds.groups() & unknown_versions) if unknown_versions else frozenset()
        if driver_versions:
            self._api_versions = BUILT_IN_API_VERSIONS | driver_versions
            paths = {path for path, record in records.items() if not driver_versions.isdisjoint(record.foreign)}
            driver_records, driver_invalid = self._load_records({path: self.identities[path] for path in paths})
            records |= driver_records
            invalid |= driver_invalid
        for parsed in invalid.values():
            for problem in parsed.problems:
                problems.add(problem)
            for problem in parsed.template_problems:
                self.template_problems.add(problem)
        self._loaded_records = records
        return records

    def unreadable(self, foreign: bool) -> tuple[Unreadable, ...]:
        """Return the documents and paths that may declare resources but were skipped. Call `records` first.

        These are documents with a mistake in nyl's `apiVersion` or `kind`, Git LFS pointers, submodules and symlinks.
        With `foreign=True`, the foreign documents are included too, because they may be units whose driver is missing.
        """
        if foreign not in self._unreadable:
            self._unreadable[foreign] = (*self._unreadable_documents(foreign), *self._unreadable_paths())
        return self._unreadable[foreign]

    def _unreadable_documents(self, foreign: bool) -> Iterable[Unreadable]:
        if foreign:
            return self._skipped_documents(sorted(self._loaded_records))
        files = sorted(path for path, record in self._loaded_records.items() if record.has_mistyped)
        return (document for document in self._skipped_documents(files) if document.cause is UnreadableCause.ENVELOPE)

    def _unreadable_paths(self) -> list[Unreadable]:
        # For a Git LFS pointer, the record's list of foreign API versions holds a marker instead.
        in_lfs = {
            path: UnreadableCause.LFS for path, record in self._loaded_records.items() if LFS_POINTER in record.foreign
        }
        return [Unreadable.at_path(cause, path) for path, cause in sorted((in_lfs | self.links).items())]

    def _skipped_documents(self, files: Sequence[str]) -> Iterator[Unreadable]:
        if not files:
            return
        for path, data in self._tree.read_many(files).items():
            # Avoid scanning files that are only data. A resource has a `kind`, unless that key is mistyped.
            may_declare_resource = self._loaded_records[path].has_mistyped or b"kind" in data.lower()
            if may_declare_resource:
                yield from skipped_documents(data, path, self._api_versions)

    def spec_texts(self, documents: Sequence[UnitDocument]) -> list[str]:
        """Return each document's spec text, in order."""
        parsed = self._parse({document.location.file for document in documents})
        return [parsed[document.location.file].specs[document.index] for document in documents]

    def resource_line(self, location: Location, pointer: str) -> int:
        """Return the line of a JSON pointer into the resource at `location`."""
        document = self._document_at(location)
        return DocumentLines(document.text, document.line).line_of(pointer)

    def release_line(self, location: Location, pointer: str) -> int:
        """Return the line of a JSON pointer into the Release at `location`, ignoring its templated fields."""
        document = self._document_at(location)
        return DocumentLines(literal_part(document, location.file), document.line).line_of(pointer)

    def resource_value(self, location: Location) -> Mapping[str, Any]:
        """Parse the resource at `location`."""
        document = self._document_at(location)
        return parse_text(document.text, location.file, document.line)

    def text(self, file: str) -> str:
        """Read and decode a file."""
        return decode(self._tree.read_many([file])[file], file)

    def _document_at(self, location: Location) -> RawDocument:
        return next(
            document for document in split_documents(self.text(location.file)) if document.first_line() == location.line
        )

    def _load_records(self, identities: Mapping[str, str]) -> tuple[dict[str, FileRecord], dict[str, ParsedFile]]:
        """Return all records and the invalid files, both by path. Only files that the disk cache lacks are parsed."""
        version = f"{__version__}/{FORMAT}/{_digest(self._api_versions)}"
        table = CacheTable[FileRecord](self.cache, "documents", version, FileRecord)
        cached = table.get_many(identities.values())
        records = {path: cached[identity] for path, identity in identities.items() if identity in cached}
        missing = [path for path in identities if path not in records]
        to_cache: dict[str, FileRecord] = {}
        invalid: dict[str, ParsedFile] = {}
        for path, parsed in self._parse(missing).items():
            records[path] = parsed.record
            # A record contains no errors, so an invalid file must be parsed every time to report them.
            if parsed.problems or parsed.template_problems:
                invalid[path] = parsed
            else:
                to_cache[identities[path]] = parsed.record
        table.put_many(to_cache)
        return records, invalid

    def _parse(self, paths: Iterable[str]) -> dict[str, ParsedFile]:
        keys = {path: (path, self.identities[path], self._api_versions) for path in paths}
        if missing := [path for path, key in keys.items() if key not in self._parsed_files]:
            for path, data in self._tree.read_many(missing).items():
                self._parsed_files[keys[path]] = parse_file(data, path, self._api_versions)
        return {path: self._parsed_files[key] for path, key in keys.items()}


def _digest(api_versions: frozenset[str]) -> str:
    return hashlib.sha256("\n".join(sorted(api_versions)).encode()).hexdigest()[:16]
