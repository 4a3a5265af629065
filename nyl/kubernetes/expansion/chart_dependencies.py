"""Add a Helm chart's missing dependencies in memory, like `helm dependency build`.

Suppose that Chart.yaml declares `redis` with the range `^19.0.0`, and that `charts/` does not contain it.
`with_dependencies` takes the exact version from Chart.lock, loads that chart, and adds it to `charts/` as an archive.
"""

import gzip
import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from msgspec import Struct
lazy from pathspec import GitIgnoreSpec

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.kubernetes.expansion import chart_references
from nyl.kubernetes.expansion.chart_archives import CHART_FILE, ChartContent, packed, unpacked
from nyl.kubernetes.expansion.chart_references import ChartOrigin, ChartReference
from nyl.kubernetes.expansion.local_charts import ARCHIVES, FoundChart
from nyl.kubernetes.model.yaml_reading import read_values
from nyl.project.files.paths import local_path

_FILE_SCHEME = "file://"
_ALIAS_PREFIXES = ("@", "alias:")
_VERSION_CHECKS = "templates/nyl-dependency-versions.yaml"
"""A template that nyl adds to a chart, in which Helm checks the version of each added dependency."""
PACKAGED = (ChartOrigin.OCI, ChartOrigin.REPOSITORY)


class _Dependency(Struct, frozen=True):
    name: str
    repository: str
    version: str


def with_dependencies(
    reference: ChartReference, load: Callable[[ChartReference], FoundChart], parents: tuple[ChartReference, ...] = ()
) -> FoundChart:
    """Load a chart and the dependencies that are not in its charts/ directory. Packaged charts are complete."""
    if reference in parents:
        cycle = " → ".join(map(str, (*parents, reference)))
        raise NylError(Code.CHART_REFERENCE, f"chart dependencies form a cycle: {cycle}.", "remove one of them")
    chart = load(reference)
    # The chart's path in its repository. For a chart from a remote Git repository, that is the reference's name.
    directory = reference.name if reference.is_remote else chart.directory
    if reference.origin in PACKAGED or directory.endswith(ARCHIVES):
        return chart
    is_dependency = bool(parents)
    if is_dependency:  # `_with_subchart` packages it, so omit the files that `helm package` would omit
        chart = replace(chart, content=_without_ignored(chart.content))
    for declared, locked in _missing_dependencies(chart.content):
        dependency = _dependency_reference(declared, locked, reference, directory)
        chart = _with_subchart(chart, with_dependencies(dependency, load, (*parents, reference)), declared)
    return chart


def _without_ignored(content: ChartContent) -> ChartContent:
    """Remove the files that match .helmignore and the dotfiles in templates/, as `helm package` does."""
    lines = content.files.get(".helmignore", b"").decode("utf-8-sig", "replace").splitlines()
    try:
        ignored = GitIgnoreSpec.from_lines([*map(str.strip, lines), "templates/.?*"])
    except ValueError as error:
        raise NylError(
            Code.CHART_FAILED, f"invalid .helmignore in a dependency: {error}.", "remove that pattern"
        ) from None
    return ChartContent({path: data for path, data in content.files.items() if not ignored.match_file(path)})


def _missing_dependencies(content: ChartContent) -> Iterator[tuple[_Dependency, _Dependency]]:
    """Yield each missing dependency with its lock entry, or with itself if it has none."""
    declared = _dependencies(content, "requirements.yaml") or _dependencies(content, CHART_FILE)
    if not declared:
        return
    locks = _dependencies(content, "Chart.lock") or _dependencies(content, "requirements.lock")
    present = list(_subchart_names(content))
    for dependency in declared:
        # A chart that is used under several aliases has one lock entry for each, in the same order.
        index = next((index for index, lock in enumerate(locks) if lock.name == dependency.name), None)
        locked = dependency if index is None else locks.pop(index)
        if dependency.repository and dependency.name not in present:
            yield dependency, locked


def _dependencies(content: ChartContent, file: str) -> list[_Dependency]:
    entries = chart_metadata(content, file).get("dependencies")
    if not isinstance(entries, list):
        return []
    dependencies = []
    for entry in entries:
        if isinstance(entry, dict):
            name, repository, version = (str(entry.get(field) or "") for field in ("name", "repository", "version"))
            dependencies.append(_Dependency(name, repository, version))
    return dependencies


def chart_metadata(content: ChartContent, file: str) -> Mapping[str, Any]:
    """Parse a metadata file. Invalid files count as empty, so that Helm reports them."""
    try:
        documents = read_values(content.files.get(file, b""), file)
    except NylError:
        return {}
    return documents[0] if documents and isinstance(documents[0], dict) else {}


def _subchart_names(content: ChartContent) -> Iterator[object]:
    for path, data in content.files.items():
        match path.split("/"):
            case ["charts", _, "Chart.yaml"]:
                yield chart_metadata(content, path).get("name")
            case ["charts", archive] if archive.endswith(".tgz"):
                try:
                    yield chart_metadata(unpacked(data), CHART_FILE).get("name")
                except ValueError:
                    continue


def _dependency_reference(
    declared: _Dependency, locked: _Dependency, parent: ChartReference, directory: str
) -> ChartReference:
    subject = f"the dependency {declared.name} of the chart {parent}"
    if declared.repository.startswith(f"{_FILE_SCHEME}/"):
        raise NylError(Code.PATH_REFUSED, f"{subject} has an absolute path.", "use a path such as `file://../common`")
    if declared.repository.startswith(_FILE_SCHEME):
        path = local_path(declared.repository.removeprefix(_FILE_SCHEME), directory)
        # In a local reference, a leading `/` means the repository's root.
        return replace(parent, name=path) if parent.is_remote else ChartReference(ChartOrigin.LOCAL, f"/{path}")
    repository = locked.repository if declared.repository.startswith(_ALIAS_PREFIXES) else declared.repository
    version = declared.version if chart_references.is_exact_version(declared.version) else locked.version
    remote_fix = "use the packaged chart from its chart repository"
    if not chart_references.is_single_version(version) or repository.startswith(_ALIAS_PREFIXES):
        fix = remote_fix if parent.is_remote else "run `helm dependency update` and commit Chart.lock"
        raise NylError(Code.CHART_UNPINNED, f"{subject} (version {version!r}) is not locked in Chart.lock.", fix)
    if not repository.startswith(("https://", "http://", "oci://")):
        fix = remote_fix if parent.is_remote else "run `helm dependency build` and commit the charts/ directory"
        raise NylError(Code.CHART_REFERENCE, f"{subject} is not in an https://, oci:// or file:// repository.", fix)
    return chart_references.chart_reference(repository, declared.name, version)


def _with_subchart(chart: FoundChart, subchart: FoundChart, declared: _Dependency) -> FoundChart:
    # An archive keeps the parent's .helmignore from applying to the subchart's files.
    archive = gzip.compress(packed(subchart.content), 1, mtime=0)
    checks = chart.content.files.get(_VERSION_CHECKS, b"") + _version_check(declared, subchart.content).encode()
    files = {**chart.content.files, f"charts/{subchart.content.digest}.tgz": archive, _VERSION_CHECKS: checks}
    return replace(
        chart,
        content=ChartContent(files),
        sources={**chart.sources, **subchart.sources},
        folders=chart.folders | subchart.folders,
        artifacts={**chart.artifacts, **subchart.artifacts},
        links={**chart.links, **subchart.links},
    )


def _version_check(declared: _Dependency, subchart: ChartContent) -> str:
    """Return a template that fails if the subchart's version is outside the range that Chart.yaml declares.

    Helm matches a subchart to its declaration by name and version. Without a match, it silently ignores the `alias`.
    """
    if not declared.version:
        return ""
    actual = str(chart_metadata(subchart, CHART_FILE).get("version"))
    problem = f"dependency {declared.name} {actual} does not satisfy {declared.version}; run `helm dependency update`"
    comparison = f"semverCompare {json.dumps(declared.version)} {json.dumps(actual)}"
    return "{{ if not (" + comparison + ") }}{{ fail " + json.dumps(problem) + " }}{{ end }}"
