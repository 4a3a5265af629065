"""Collect the files that a kustomization needs from its repository. Start with `KustomizationFiles.collect`.

Suppose that `overlays/prod/kustomization.yaml` contains:

    resources: [../../base]
    patches: [{path: ../shared/limits.yaml}]

The base is collected recursively, at its own path. The patch is a file outside the kustomization's directory, which
Kustomize's load restrictions reject. nyl keeps those restrictions, so that Kustomize cannot read the machine's files.
It copies the patch to `overlays/prod/nyl-parent/shared/limits.yaml` instead, and rewrites the reference.
"""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.expansion.kustomize_charts import PULLED_SCHEMES
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.kubernetes.model.yaml_reading import read_values, strings_in
from nyl.project.files.paths import local_path

FILE_NAMES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
_PLUGIN_FIELDS = ("generators", "transformers", "validators")
RESOURCE_FIELDS = ("resources", "bases", "components", *_PLUGIN_FIELDS)
REMOTE = re.compile(r"(git::)?([a-z]+://|[\w-]+@[\w.-]+:|github\.com[/:])")
_FILE_FIELDS = frozenset(
    {"crds", "configurations", "patchesstrategicmerge", "path", "paths", "targetfilepath", "env", "envs", "files"}
    | {"valuesfile", "additionalvaluesfiles", "values"}
)
"""The fields of kustomizations and built-in plugins that contain file paths. All field names are in lowercase."""
_SECTIONS = frozenset(
    {"patches", "patchesjson6902", "replacements", "openapi", "configmapgenerator", "secretgenerator"}
    | {"helmcharts", "helmglobals", "helmchartinflationgenerator"}
)
"""The fields that contain `_FILE_FIELDS`."""
_PARENT = "nyl-parent"
"""Replaces `..` in the path of a copy."""


class DeclaredChart(Struct, frozen=True):
    """A chart as a kustomization declares it. Kustomize may use another, if a patch edits the chart's generator."""

    repository: str
    name: str
    version: str
    has_local_copy: bool

    @property
    def is_pulled(self) -> bool:
        """Whether a build would download the chart."""
        return not self.has_local_copy and self.repository.startswith(PULLED_SCHEMES)


class KustomizationFiles:
    """The files of a kustomization and its local bases, by repository path."""

    def __init__(self, reader: TreeReader) -> None:
        self.reader = reader
        self.rewritten: dict[str, bytes] = {}
        """The new content of each kustomization or plugin configuration whose references were changed."""
        self.charts: list[DeclaredChart] = []
        self._visited: set[str] = set()

    def collect(self, directory: str) -> tuple[str, dict[str, bytes]]:
        """Return the directory's real path, and the files. Raises NYL-KUSTOMIZE-FAILED and NYL-PATH-REFUSED."""
        directory = directory if self.has_kustomization(directory) else self.reader.resolve(directory)
        return directory, self.files_of(directory) | self.rewritten

    def has_kustomization(self, directory: str) -> bool:
        """Check for a kustomization file, without following symlinks in `directory`."""
        listing = self.reader.listing(directory)
        return any(posixpath.join(directory, name) in listing for name in FILE_NAMES)

    def files_of(self, directory: str) -> dict[str, bytes]:
        """Return a kustomization's files, or {} if it was already visited. A cycle is left for Kustomize to report."""
        if directory in self._visited:
            return {}
        self._visited.add(directory)
        return _Kustomization(self, directory).read()


class _Kustomization:
    """Reads the kustomization in one directory, and its bases through `collector`."""

    def __init__(self, collector: KustomizationFiles, directory: str) -> None:
        self._collector = collector
        self._reader = collector.reader
        self._directory = directory
        self._listing = collector.reader.listing(directory)
        self._link_prefixes = tuple(f"{path}/" for path, entry in self._listing.items() if entry.is_symlink)
        self._title = f"the kustomization in /{directory}"
        self._files: dict[str, bytes] = {}

    def read(self) -> dict[str, bytes]:
        """Read the kustomization, the files that it mentions, and its local bases and charts."""
        self._add_mentioned(FILE_NAMES)
        if not self._files:
            tree = self._reader.tree.name
            message = f"/{self._directory} is not a directory with a kustomization.yaml, or a file, in {tree}."
            raise NylError(Code.KUSTOMIZE_FAILED, message, "correct the path; files that Git ignores are not read")
        file = min(self._files)  # So far, there are only the files of `FILE_NAMES`.
        document = parse_kustomization(self._files[file], file)
        self._add_mentioned(document)
        for chart, home in _charts(document):
            self._add_chart(chart, home)
        rewritten = self._relocate(document)
        for name in RESOURCE_FIELDS:
            entries = resource_entries(document, name)
            new_entries = [self._add_resource(entry, is_plugin=name in _PLUGIN_FIELDS) for entry in entries]
            if new_entries != entries:
                rewritten[name] = new_entries
        if rewritten != document:
            self._collector.rewritten[file] = _encode([rewritten]).encode()
        return self._files

    def _add_mentioned(self, value: Any) -> None:
        """Try every string in `value` as `path` and as `key=path`, and add the files that exist, whatever the field."""
        names = {name for text in strings_in(value) for name in (text, text.partition("=")[2]) if name}
        paths = sorted({posixpath.normpath(posixpath.join(self._directory, name)) for name in names})
        linked = [path for path in paths if f"{path}/".startswith(self._link_prefixes)]
        direct = {path: self._listing[path] for path in paths if path in self._listing and path not in linked}
        self._files |= self._reader.files(direct, self._title)
        self._files |= {path: data for path in linked if (data := self._reader.file(path, self._title)) is not None}

    def _add_resource(self, entry: str, is_plugin: bool) -> str:
        """Add a file, directory or inline configuration, and return the entry that refers to it in the build."""
        if REMOTE.match(entry):
            return entry
        is_inline = "\n" in entry or entry.startswith("{")
        if is_inline:
            new_text = self._add_plugin_files(entry.encode()) if is_plugin else None
            return new_text or entry
        entry, files = self._read_resource(entry)
        self._files |= files
        if is_plugin:
            for file, data in files.items():
                if (text := self._add_plugin_files(data)) is not None:
                    self._collector.rewritten[file] = text.encode()
        return entry

    def _read_resource(self, entry: str) -> tuple[str, dict[str, bytes]]:
        """Return the entry to use in the build for a local file or base, and its files."""
        path = local_path(entry, self._directory)
        if path in self._files and not self._is_outside(entry):
            return entry, {path: self._files[path]}
        if self._collector.has_kustomization(path):
            return entry, self._collector.files_of(path)
        # What remains is a file outside this directory, which is copied into it, or a base behind a symlink.
        entry = self._copy_outside_file(entry)
        path = local_path(entry, self._directory)
        is_copied_file = path in self._files
        if is_copied_file:
            return entry, {path: self._files[path]}
        # Kustomize resolves a base's own references from its real directory.
        real = self._reader.resolve(path)
        return posixpath.relpath(f"/{real}", f"/{self._directory}"), self._collector.files_of(real)

    def _add_plugin_files(self, data: bytes) -> str | None:
        """Add the files that plugin configurations use. Return the new text if a reference had to change."""
        documents: list[Any] = []
        with suppress(NylError):  # A file that is not YAML is passed to Kustomize unchanged.
            documents = read_values(data, self._title)
        self._add_mentioned(documents)
        rewritten = list(documents)
        for index, document in enumerate(documents):
            if isinstance(document, dict) and document.get("apiVersion") == "builtin":
                if document.get("kind") == "HelmChartInflationGenerator":
                    chart = _lowercase_keys(document)
                    self._add_chart(chart, chart.get("charthome"))
                rewritten[index] = self._relocate(document)
        return _encode(rewritten) if rewritten != documents else None

    def _add_chart(self, chart: Mapping[str, Any], home: Any) -> None:
        """Record a chart, and add its files if they are in `home`, the `chartHome` in which Kustomize looks first."""
        home = str(home or "charts")
        name = chart.get("name")
        if home.startswith("/") or not name:
            return
        repository = str(chart.get("repo") or "")
        version = str(chart.get("version") or "")
        path_in_home = f"{name}-{version}/{name}" if version and repository else str(name)
        folder = self._reader.resolve(local_path(f"{home}/{path_in_home}", self._directory))
        contents = self._reader.directory(folder, self._reader.listing(folder), f"the chart in {folder}")
        self._collector.charts.append(DeclaredChart(repository, str(name), version, has_local_copy=bool(contents)))
        copy = local_path(f"{self._path_of_copy(home)}/{path_in_home}", self._directory)
        self._files |= {posixpath.join(copy, path): data for path, data in contents.items()}

    def _relocate(self, value: Any, field: str = "") -> Any:
        """Copy the outside files that a configuration names, and return it with the paths of the copies."""
        if isinstance(value, list):
            return [self._relocate(item, field) for item in value]
        if isinstance(value, dict) and (not field or field in _SECTIONS):
            return {name: self._relocate(item, name.casefold()) for name, item in value.items()}
        if isinstance(value, str) and field == "charthome":
            return self._path_of_copy(value)
        if isinstance(value, str) and field in _FILE_FIELDS:
            key, separator, name = value.rpartition("=") if field == "files" else ("", "", value)
            return f"{key}{separator}{self._copy_outside_file(name)}"
        return value

    def _copy_outside_file(self, name: str) -> str:
        """If `name` is a file outside this directory, copy it and return the copy's path. Otherwise return `name`."""
        if name.startswith("/") or "\n" in name or not self._is_outside(name):
            return name
        data = self._reader.file(local_path(name, self._directory), self._title)
        if data is None:
            return name
        self._files[posixpath.join(self._directory, self._path_of_copy(name))] = data
        return self._path_of_copy(name)

    def _is_outside(self, name: str) -> bool:
        # The made-up parent `root` gives the comparison a prefix even if the directory is '', the repository root.
        path = posixpath.normpath(posixpath.join("root", self._directory, name))
        return not f"{path}/".startswith(posixpath.join("root", self._directory, ""))

    def _path_of_copy(self, name: str) -> str:
        """Turn `../a.env` into `nyl-parent/a.env`. The file name is kept, because generators use it as a key."""
        if not self._is_outside(name):
            return name
        return "/".join(_PARENT if part in ("..", "") else part for part in posixpath.normpath(name).split("/"))


def parse_kustomization(data: bytes, file: str) -> dict[str, Any]:
    """Parse a kustomization. Its top-level field names are returned in lowercase, because Kustomize ignores case."""
    return _lowercase_keys(next(iter(read_values(data, file)), None))


def resource_entries(document: Mapping[str, Any], name: str) -> list[str]:
    """Return the entries of one of `RESOURCE_FIELDS`. Raises NYL-PATH-REFUSED for an absolute path."""
    entries = document.get(name)
    paths = [str(entry) for entry in entries] if isinstance(entries, list) else []
    for path in paths:
        if path.startswith("/"):
            raise NylError(Code.PATH_REFUSED, f"`{name}` contains the absolute path {path}.", "use a relative path")
    return paths


def _charts(document: Mapping[str, Any]) -> Iterator[tuple[Mapping[str, Any], Any]]:
    """Yield each chart of a kustomization with its `chartHome`, including those of the deprecated field."""
    charts = _mappings_in(document.get("helmcharts"))
    deprecated = _mappings_in(document.get("helmchartinflationgenerator"))
    home = _lowercase_keys(document.get("helmglobals")).get("charthome")
    for old in deprecated:
        charts.append(
            {"name": old.get("chartname"), "version": old.get("chartversion"), "repo": old.get("chartrepourl")}
        )
        if "helmglobals" not in document:
            home = old.get("charthome") or home
    yield from ((chart, home) for chart in charts)


def _mappings_in(entries: Any) -> list[dict[str, Any]]:
    return [_lowercase_keys(entry) for entry in entries] if isinstance(entries, list) else []


def _lowercase_keys(value: Any) -> dict[str, Any]:
    return {name.casefold(): item for name, item in value.items()} if isinstance(value, dict) else {}


def _encode(documents: list[Any]) -> str:
    return "\n---\n".join(json.dumps(document, ensure_ascii=False) for document in documents)
