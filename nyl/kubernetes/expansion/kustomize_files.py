"""Collect the files that a kustomization needs from its repository.

Kustomize keeps its load restrictions, so that it cannot read the machine's files. A file outside the kustomization's
directory is copied into it instead, and the reference is rewritten.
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
"""The fields of kustomizations and built-in plugins that name files."""
_SECTIONS = frozenset(
    {"patches", "patchesjson6902", "replacements", "openapi", "configmapgenerator", "secretgenerator"}
    | {"helmcharts", "helmglobals", "helmchartinflationgenerator"}
)
"""The fields that contain `_FILE_FIELDS`."""
_PARENT = "nyl-parent"
"""Replaces `..` in the path of a copy."""


class DeclaredChart(Struct, frozen=True):
    """A chart as a kustomization declares it. A patch of its generator can make Kustomize use another one."""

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
        self.charts: list[DeclaredChart] = []
        self._visited: set[str] = set()

    def collect(self, directory: str) -> tuple[str, dict[str, bytes]]:
        """Return the directory without symlinks, and the files. Raises NYL-KUSTOMIZE-FAILED and NYL-PATH-REFUSED."""
        directory = directory if self.has_kustomization(directory) else self.reader.resolve(directory)
        return directory, self.files_of(directory) | self.rewritten

    def has_kustomization(self, directory: str) -> bool:
        """Check for a kustomization file, without following symlinks in `directory`."""
        return (
            not self.reader.listing(directory).keys().isdisjoint(posixpath.join(directory, name) for name in FILE_NAMES)
        )

    def files_of(self, directory: str) -> dict[str, bytes]:
        """Read a kustomization that has not been read yet. Kustomize reports cycles."""
        if directory in self._visited:
            return {}
        self._visited.add(directory)
        return _Kustomization(self, directory).read()


class _Kustomization:
    def __init__(self, build: KustomizationFiles, directory: str) -> None:
        self._build = build
        self._reader = build.reader
        self._directory = directory
        self._listing = build.reader.listing(directory)
        self._links = tuple(f"{path}/" for path, entry in self._listing.items() if entry.is_symlink)
        self._title = f"the kustomization in /{directory}"
        self._files: dict[str, bytes] = {}

    def read(self) -> dict[str, bytes]:
        """Read the kustomization, the files that it mentions, and its local bases and charts."""
        self._add_mentioned(FILE_NAMES)
        if not self._files:
            tree = self._reader.tree.name
            message = f"/{self._directory} is not a directory with a kustomization.yaml, or a file, in {tree}."
            raise NylError(Code.KUSTOMIZE_FAILED, message, "correct the path; files that Git ignores are not read")
        file = min(self._files)
        document = parse_kustomization(self._files[file], file)
        self._add_mentioned(document)
        for chart, home in _charts(document):
            self._add_chart(chart, home)
        rewritten = self._relocate(document)
        for name in RESOURCE_FIELDS:
            entries = resource_entries(document, name)
            if (added := [self._add_resource(entry, name in _PLUGIN_FIELDS) for entry in entries]) != entries:
                rewritten[name] = added
        if rewritten != document:
            self._build.rewritten[file] = _encode([rewritten]).encode()
        return self._files

    def _add_mentioned(self, value: Any) -> None:
        """Add the files that any string names as `path` or `key=path`. This covers every field that takes a file."""
        names = {name for text in strings_in(value) for name in (text, text.partition("=")[2]) if name}
        paths = sorted({posixpath.normpath(posixpath.join(self._directory, name)) for name in names})
        linked = [path for path in paths if f"{path}/".startswith(self._links)]
        direct = {path: self._listing[path] for path in paths if path in self._listing and path not in linked}
        self._files |= self._reader.files(direct, self._title)
        self._files |= {path: data for path in linked if (data := self._reader.file(path, self._title)) is not None}

    def _add_resource(self, entry: str, is_plugin: bool) -> str:
        """Add a file, directory or inline configuration, and return the entry that refers to it in the build."""
        if REMOTE.match(entry):
            return entry
        if "\n" in entry or entry.startswith("{"):
            return (self._add_plugin_files(entry.encode()) if is_plugin else None) or entry
        path = local_path(entry, self._directory)
        is_file = path in self._files and not self._is_outside(entry)
        if not is_file and not self._build.has_kustomization(path):
            entry = self._copy_outside_file(entry)
            path = local_path(entry, self._directory)
            is_file = path in self._files
            if not is_file:
                # Kustomize resolves a base's own references from its real directory.
                path = self._reader.resolve(path)
                entry = posixpath.relpath(f"/{path}", f"/{self._directory}")
        added = {path: self._files[path]} if is_file else self._build.files_of(path)
        self._files |= added
        for file, data in added.items() if is_plugin else ():
            if (text := self._add_plugin_files(data)) is not None:
                self._build.rewritten[file] = text.encode()
        return entry

    def _add_plugin_files(self, data: bytes) -> str | None:
        """Add the files that plugin configurations use. Return the new text if a reference had to change."""
        documents: list[Any] = []
        with suppress(NylError):
            documents = read_values(data, self._title)
        self._add_mentioned(documents)
        rewritten = list(documents)
        for index, document in enumerate(documents):
            if isinstance(document, dict) and document.get("apiVersion") == "builtin":
                if document.get("kind") == "HelmChartInflationGenerator":
                    chart = _folded(document)
                    self._add_chart(chart, chart.get("charthome"))
                rewritten[index] = self._relocate(document)
        return _encode(rewritten) if rewritten != documents else None

    def _add_chart(self, chart: Mapping[str, Any], home: Any) -> None:
        """Record a chart, and add its files if the repository has them where Kustomize looks before it pulls."""
        home = str(home or "charts")
        name = chart.get("name")
        if home.startswith("/") or not name:
            return
        repository = str(chart.get("repo") or "")
        version = str(chart.get("version") or "")
        inner = f"{name}-{version}/{name}" if version and repository else str(name)
        folder = self._reader.resolve(local_path(f"{home}/{inner}", self._directory))
        contents = self._reader.directory(folder, self._reader.listing(folder), f"the chart in {folder}")
        self._build.charts.append(DeclaredChart(repository, str(name), version, has_local_copy=bool(contents)))
        copy = local_path(f"{self._inside(home)}/{inner}", self._directory)
        self._files |= {posixpath.join(copy, path): data for path, data in contents.items()}

    def _relocate(self, value: Any, field: str = "") -> Any:
        """Copy the outside files that a configuration names, and return it with the paths of the copies."""
        if isinstance(value, list):
            return [self._relocate(item, field) for item in value]
        if isinstance(value, dict) and (not field or field in _SECTIONS):
            return {name: self._relocate(item, name.casefold()) for name, item in value.items()}
        if isinstance(value, str) and field == "charthome":
            return self._inside(value)
        if isinstance(value, str) and field in _FILE_FIELDS:
            key, separator, name = value.rpartition("=") if field == "files" else ("", "", value)
            return f"{key}{separator}{self._copy_outside_file(name)}"
        return value

    def _copy_outside_file(self, name: str) -> str:
        if name.startswith("/") or "\n" in name or not self._is_outside(name):
            return name
        data = self._reader.file(local_path(name, self._directory), self._title)
        if data is None:
            return name
        self._files[posixpath.join(self._directory, self._inside(name))] = data
        return self._inside(name)

    def _is_outside(self, name: str) -> bool:
        path = posixpath.normpath(posixpath.join("root", self._directory, name))
        return not f"{path}/".startswith(posixpath.join("root", self._directory, ""))

    def _inside(self, name: str) -> str:
        """Return the path of a copy. It keeps the file name, which generators use as a key."""
        if not self._is_outside(name):
            return name
        return "/".join(_PARENT if part in ("..", "") else part for part in posixpath.normpath(name).split("/"))


def parse_kustomization(data: bytes, file: str) -> dict[str, Any]:
    """Parse a kustomization. Its field names are case-insensitive."""
    return _folded(next(iter(read_values(data, file)), None))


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
    charts, deprecated = (
        list(map(_folded, entries)) if isinstance(entries := document.get(name), list) else []
        for name in ("helmcharts", "helmchartinflationgenerator")
    )
    home = _folded(document.get("helmglobals")).get("charthome")
    for old in deprecated:
        charts.append(
            {"name": old.get("chartname"), "version": old.get("chartversion"), "repo": old.get("chartrepourl")}
        )
        home = home if "helmglobals" in document else old.get("charthome") or home
    yield from ((chart, home) for chart in charts)


def _folded(value: Any) -> dict[str, Any]:
    return {name.casefold(): item for name, item in value.items()} if isinstance(value, dict) else {}


def _encode(documents: list[Any]) -> str:
    return "\n---\n".join(json.dumps(document, ensure_ascii=False) for document in documents)
