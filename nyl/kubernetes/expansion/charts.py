"""Load the Helm charts and the files of RemoteManifests that a Release needs for rendering.

For a chart such as `web` 1.2.3 of `https://charts.example.com`, `Charts.chart` asks `DownloadReader` for a cached or
vendored archive. If there is none, `Downloads` fetches it with Helm. `Charts.remote_file` loads a file likewise, over
HTTPS. A chart directory, local or from Git, gets its missing dependencies in memory, like `helm dependency build`.
"""

import gzip
import hashlib
import json
import shlex
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast
from urllib.parse import urljoin

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.http import certificate_fix, why_unanswered
from nyl.core.structs import replace
from nyl.core.yaml.scalars import WrittenFloat
from nyl.kubernetes.expansion.chart_references import (
    ChartOrigin,
    ChartReference,
    chart_reference,
    is_exact_version,
    is_single_version,
)
from nyl.kubernetes.expansion.helm import Helm
from nyl.kubernetes.expansion.local_charts import (
    ARCHIVES,
    CHART_FILE,
    ChartContent,
    FoundChart,
    git_chart,
    local_chart,
    packed,
    unpack_chart,
    unpacked,
)
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.expansion.repositories import ChartRepositories, download_error
from nyl.kubernetes.model.yaml_reading import read_values
from nyl.kubernetes.sources.downloads import CHART, DownloadReader, GitFiles, manifest_key
from nyl.project.files.paths import local_path

if TYPE_CHECKING:
    import requests

MOST_BYTES = 32 * 1024 * 1024  # the size limit of a RemoteManifest's file
_TIMEOUT = (10.0, 60.0)
_MAX_REDIRECTS = 5
_CHUNK = 1 << 16
_FILE_SCHEME = "file://"
_ALIAS_PREFIXES = ("@", "alias:")
_VERSION_CHECKS = "templates/nyl-dependency-versions.yaml"
"""A template that nyl adds to a chart, in which Helm checks the version of each added dependency."""
_PACKAGED = (ChartOrigin.OCI, ChartOrigin.REPOSITORY)
_Loaded = TypeVar("_Loaded")


class _Dependency(Struct, frozen=True):
    name: str
    repository: str
    version: str


class Downloads:
    """Downloads files without caching them. `title` is the file's name in error messages."""

    def __init__(self, helm: Helm, git: GitFiles, scratch: Path, repositories: ChartRepositories | None = None) -> None:
        self._git = git
        self.repositories = repositories or ChartRepositories(helm, scratch)

    def chart(self, reference: ChartReference, title: str) -> bytes:
        """Download a chart archive. Raises the errors of `ChartRepositories.pull` and `git_chart`."""
        if reference.origin is ChartOrigin.GIT:
            return packed(git_chart(self._git, reference, title))
        return self.repositories.pull(reference, title)

    def file(self, url: str, title: str) -> bytes:
        """Download up to 32 MiB, following only HTTPS redirects. Raises NYL-DOWNLOAD-FAILED."""
        import requests
        from urllib3.util import Retry

        from nyl.core.tls import SystemTrustAdapter

        retries = Retry(total=2, backoff_factor=0.5, status_forcelist=(502, 503, 504), raise_on_status=False)
        with requests.Session() as session:
            session.mount("https://", SystemTrustAdapter(retries))
            try:
                return self._follow_redirects(session, url, title)
            except requests.RequestException as error:
                fix = certificate_fix(error) or f"check the network and the URL: `curl -I {shlex.quote(url)}`"
                raise download_error(title, why_unanswered(error), fix) from None

    def _follow_redirects(self, session: "requests.Session", url: str, title: str) -> bytes:
        for _ in range(_MAX_REDIRECTS + 1):
            if not url.startswith("https://"):
                raise download_error(
                    title,
                    f"it is redirected to {url}, which is not https",
                    "set `spec.url` to the file's direct HTTPS URL",
                )
            with session.get(url, stream=True, timeout=_TIMEOUT, allow_redirects=False) as response:
                if response.is_redirect:
                    url = urljoin(url, response.headers["location"])
                    continue
                if response.status_code != 200:
                    reason = f"the server returned {response.status_code} {response.reason}"
                    raise download_error(title, reason, "check the URL")
                return _read_limited(response, title)
        raise download_error(
            title, f"it is redirected more than {_MAX_REDIRECTS} times", "set `spec.url` to the file's direct HTTPS URL"
        )


class Charts:
    """Loads charts and remote files. Thread-safe; concurrent requests for a chart share one download."""

    def __init__(self, store: DownloadReader, downloads: Downloads) -> None:
        self._store = store
        self._downloads = downloads
        self._loaded: dict[object, object] = {}
        self._locks: dict[object, threading.Lock] = {}
        self._lock = threading.Lock()

    def chart(self, reference: ChartReference, project: ExpansionProject, location: Location) -> FoundChart:
        """Load a chart with its dependencies. Errors point to `location`."""

        def load(chart: ChartReference) -> FoundChart:
            return self._once(chart, lambda: self._pull(chart)) if chart.is_remote else local_chart(chart, project)

        with locate_errors(location):
            return self._once((reference, project.folder, project.files), lambda: _with_dependencies(reference, load))

    def inputs(self, reference: ChartReference, project: ExpansionProject, location: Location) -> FoundChart:
        """Like `chart`, but omit the content of a packaged chart. Its archive is its only input."""
        if reference.origin not in _PACKAGED:
            return self.chart(reference, project, location)
        with locate_errors(location):
            return self._pull(reference, unpack=False)

    def remote_file(self, url: str, sha256: str, location: Location) -> bytes:
        """Load a RemoteManifest's file. Raises NYL-DOWNLOAD-CHANGED on a digest mismatch."""
        title = f"the file {url}"

        def fetch() -> bytes:
            data = self._downloads.file(url, title)
            _check_digest(data, sha256, title)  # before the download is cached
            return data

        with locate_errors(location):
            data = self._store.read(manifest_key(url, sha256), fetch)
            _check_digest(data, sha256, title)  # a stored copy has not passed through `fetch`
            return data

    def _pull(self, reference: ChartReference, *, unpack: bool = True) -> FoundChart:
        key = f"{CHART}{reference}"
        title = f"the chart {reference}"
        self._downloads.repositories.check(reference)  # refuses http://, unless nyl.toml allows it

        def fetch() -> bytes:
            data = self._downloads.chart(reference, title)
            _check_pin(reference, data, title)
            return data

        data = self._once(key, lambda: self._store.read(key, fetch))
        content = unpack_chart(data, title) if unpack else ChartContent({})
        return FoundChart(content, artifacts={key: hashlib.sha256(data).hexdigest()})

    def _once(self, key: object, find: Callable[[], _Loaded]) -> _Loaded:
        with self._lock:
            lock = self._locks.setdefault(key, threading.Lock())
        with lock:
            if key not in self._loaded:
                self._loaded[key] = find()
            return cast(_Loaded, self._loaded[key])


@contextmanager
def locate_errors(location: Location) -> Iterator[None]:
    """Add the location to errors that have none."""
    try:
        yield
    except NylError as error:
        if error.diagnostic.location is not None:
            raise
        raise error.at(location) from None


def _check_pin(reference: ChartReference, archive: bytes, title: str) -> None:
    """Check that a download is the requested chart. Helm verifies the digests of OCI charts itself."""
    actual = f"sha256:{hashlib.sha256(archive).hexdigest()}"
    if reference.origin is ChartOrigin.REPOSITORY and reference.digest not in ("", actual):
        fix = f"review the changes to the chart, then set `version: {reference.tag}@{actual}`"
        raise NylError(Code.DOWNLOAD_CHANGED, f"{title} has the digest {actual}.", fix)
    version = _metadata(unpack_chart(archive, title), CHART_FILE).get("version")
    version = version.text if isinstance(version, WrittenFloat) else str(version)
    if reference.origin is ChartOrigin.GIT or version.removeprefix("v") == reference.tag.removeprefix("v"):
        return
    # The chart's version differs from the requested tag. That is an error only in these two cases.
    if reference.origin is ChartOrigin.OCI and reference.digest and reference.tag:
        message = f"the digest of {title} belongs to version {version}."
        raise NylError(Code.DOWNLOAD_CHANGED, message, f"use the digest that `helm pull` prints for {reference.tag}")
    if reference.tag and not is_exact_version(reference.tag):
        message = f"{title} does not exist, so Helm treats {reference.tag} as a range and selects {version}."
        raise NylError(Code.CHART_UNPINNED, message, f"specify the exact version {version}")


def _read_limited(response: "requests.Response", title: str) -> bytes:
    data = bytearray()
    for chunk in response.iter_content(_CHUNK):
        data += chunk
        if len(data) > MOST_BYTES:
            reason = f"it is larger than {MOST_BYTES // 1024**2} MiB"
            raise download_error(title, reason, "commit the file to the repository instead")
    return bytes(data)


def _with_dependencies(
    reference: ChartReference, load: Callable[[ChartReference], FoundChart], parents: tuple[ChartReference, ...] = ()
) -> FoundChart:
    """Load a chart and the dependencies that are not in its charts/ directory. Packaged charts are complete."""
    if reference in parents:
        cycle = " → ".join(map(str, (*parents, reference)))
        raise NylError(Code.CHART_REFERENCE, f"chart dependencies form a cycle: {cycle}.", "remove one of them")
    chart = load(reference)
    directory = reference.name if reference.is_remote else chart.directory
    if reference.origin in _PACKAGED or directory.endswith(ARCHIVES):
        return chart
    is_dependency = bool(parents)
    if is_dependency:  # `_with_subchart` packages it, so omit the files that `helm package` would omit
        chart = replace(chart, content=_without_ignored(chart.content))
    for declared, locked in _missing_dependencies(chart.content):
        dependency = _dependency_reference(declared, locked, reference, directory)
        chart = _with_subchart(chart, _with_dependencies(dependency, load, (*parents, reference)), declared)
    return chart


def _without_ignored(content: ChartContent) -> ChartContent:
    """Remove the files that match .helmignore and the dotfiles in templates/, as `helm package` does."""
    from pathspec import GitIgnoreSpec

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
    entries = _metadata(content, file).get("dependencies")
    if not isinstance(entries, list):
        return []
    dependencies = []
    for entry in entries:
        if isinstance(entry, dict):
            name, repository, version = (str(entry.get(field) or "") for field in ("name", "repository", "version"))
            dependencies.append(_Dependency(name, repository, version))
    return dependencies


def _metadata(content: ChartContent, file: str) -> Mapping[str, Any]:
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
                yield _metadata(content, path).get("name")
            case ["charts", archive] if archive.endswith(".tgz"):
                try:
                    yield _metadata(unpacked(data), CHART_FILE).get("name")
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
        return replace(parent, name=path) if parent.is_remote else ChartReference(ChartOrigin.LOCAL, f"/{path}")
    repository = locked.repository if declared.repository.startswith(_ALIAS_PREFIXES) else declared.repository
    version = declared.version if is_exact_version(declared.version) else locked.version
    packaged = "use the packaged chart from its chart repository"
    if not is_single_version(version) or repository.startswith(_ALIAS_PREFIXES):
        fix = packaged if parent.is_remote else "run `helm dependency update` and commit Chart.lock"
        raise NylError(Code.CHART_UNPINNED, f"{subject} (version {version!r}) is not locked in Chart.lock.", fix)
    if not repository.startswith(("https://", "http://", "oci://")):
        fix = packaged if parent.is_remote else "run `helm dependency build` and commit the charts/ directory"
        raise NylError(Code.CHART_REFERENCE, f"{subject} is not in an https://, oci:// or file:// repository.", fix)
    return chart_reference(repository, declared.name, version)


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
    """Return a template that fails on a version mismatch, where Helm would silently ignore the dependency's alias."""
    if not declared.version:
        return ""
    actual = str(_metadata(subchart, CHART_FILE).get("version"))
    problem = f"dependency {declared.name} {actual} does not satisfy {declared.version}; run `helm dependency update`"
    comparison = f"semverCompare {json.dumps(declared.version)} {json.dumps(actual)}"
    return "{{ if not (" + comparison + ") }}{{ fail " + json.dumps(problem) + " }}{{ end }}"


def _check_digest(data: bytes, sha256: str, title: str) -> None:
    actual = hashlib.sha256(data).hexdigest()
    if actual != sha256:
        message = f"{title} has digest sha256:{actual}, but sha256:{sha256} was expected."
        raise NylError(
            Code.DOWNLOAD_CHANGED, message, f"review the changes to the file, then set `digest: sha256:{actual}`"
        )
