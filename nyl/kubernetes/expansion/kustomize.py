"""Build a kustomization without giving Kustomize access to the network or to the machine's files.

A Kustomize document with `spec.path: overlays/prod` is built in two steps:

1. `KustomizeInput.add` collects the overlay and its bases in memory. It downloads each remote resource, and replaces
   its URL with the path of the copy.
2. `Kustomize.build` writes them to a temporary directory and builds it. The output is cached unless it includes charts.
"""

import hashlib
import json
import posixpath
import re
import tempfile
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from urllib.parse import parse_qsl

from nyl.core.cache import Cache, CacheTable
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.git.refs import without_credentials
from nyl.kubernetes.expansion.chart_archives import ChartContent, packed, unpacked
from nyl.kubernetes.expansion.chart_references import ChartReference, chart_reference
from nyl.kubernetes.expansion.charts import Downloads
from nyl.kubernetes.expansion.helm import Program
from nyl.kubernetes.expansion.kustomize_charts import HELM_OPTIONS, KustomizeCharts
from nyl.kubernetes.expansion.kustomize_files import (
    FILE_NAMES,
    REMOTE,
    RESOURCE_FIELDS,
    DeclaredChart,
    KustomizationFiles,
    parse_kustomization,
    resource_entries,
)
from nyl.kubernetes.expansion.local_charts import pinned_commit
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.kubernetes.model.manifests import digest_of
from nyl.kubernetes.sources.downloads import KUSTOMIZATION, MANIFEST, DownloadReader
from nyl.kubernetes.sources.git_files import GitFiles
from nyl.project.files.paths import local_path
from nyl.project.files.trees import WholeTree

_CACHE_FORMAT = 1
_REMOTE_FILE = re.compile(r"https://[^?]+\.(ya?ml|json)(\?.*)?")
_HOST_AND_PATH = re.compile(r"([a-z]+://[^/]*/|[^:]*:|)(.*)", re.DOTALL)
"""Splits a Git URL after its host: `https://example.com/` or `git@example.com:`, and the path."""
_REPOSITORY_AND_DIRECTORY = re.compile(
    r"""
    ( .*_git/[^/]+      # org/_git/repo/deploy
    | .*?(?=//)         # org/team/repo//deploy
    | .*?\.git(?=/|$)   # org/team/repo.git/deploy
    | [^/]*/?[^/]*      # org/repo/deploy
    ) /* (.*)
    """,
    re.DOTALL | re.VERBOSE,
)
"""Splits a Git URL's path as Kustomize does. The directory in each example is `deploy`."""


class Kustomize(Program):
    """Runs Kustomize without plugins or network access."""

    name = "kustomize"
    purpose = "build kustomizations and apply patches"
    versions = "Kustomize 5"
    unavailable = Code.KUSTOMIZE_FAILED

    def __init__(
        self,
        environ: Mapping[str, str],
        scratch: Path,
        cancellation: CancellationToken,
        cache: Cache,
        known_versions: dict[str, str] | None = None,
    ) -> None:
        super().__init__(environ, scratch, cancellation, known_versions)
        self._outputs = CacheTable[bytes](cache, "kustomize-output", _CACHE_FORMAT, bytes)

    def build(self, files: Mapping[str, bytes], directory: str, charts: KustomizeCharts | None = None) -> bytes:
        """Return the YAML that `kustomize build` prints for one directory of `files`.

        nyl runs Helm itself, to pin and cache the charts. So Kustomize gets a stub for Helm, which records the request
        and fails. `charts.build` then renders the chart, and reruns Kustomize with a stub that prints the result.
        Raises ValueError with the reason if the build fails, and NylError if a chart fails.
        """
        content = ChartContent(files)  # It hashes and writes any set of files, not only a chart.
        key = digest_of([self.identity, content.digest, directory])
        if (cached := self._outputs.get(key)) is not None:
            return zlib.decompress(cached)
        try:
            with tempfile.TemporaryDirectory(dir=self._scratch) as temporary:
                working_directory = Path(temporary).resolve()
                root = working_directory / "files"
                content.write(root)
                arguments = ["build", str(root / directory)]
                if charts is None:
                    result = self.offline(arguments)
                else:
                    run_kustomize = partial(self.offline, [*arguments, *HELM_OPTIONS], working_directory)
                    result = charts.build(run_kustomize, working_directory, root)
        except OSError as error:
            message = f"Cannot write the input for kustomize to a temporary directory: {error.strerror}."
            raise NylError(Code.FILE_INACCESSIBLE, message, "free up space in TMPDIR") from None
        if result.failure:
            raise ValueError(result.failure.replace(f"{root}/", "").removeprefix("Error: "))
        has_rendered_charts = charts is not None and bool(charts.renders)
        if not has_rendered_charts:  # `key` covers neither the downloaded charts nor Helm's version.
            self._outputs.put(key, zlib.compress(result.stdout, level=1))
        return result.stdout


@dataclass
class KustomizeInput:
    """The files of one build, and a record of what was read, with which a cached render is checked for changes."""

    store: DownloadReader
    """Keeps downloads, in the cache or vendored in the repository."""
    git: GitFiles
    downloads: Downloads
    """Fetches a file over HTTPS if `store` lacks it."""
    files: dict[str, bytes] = field(default_factory=dict)
    """The project's files are under `repository/`, and those of each remote repository under `remote-<hash>/`."""
    sources: dict[str, str] = field(default_factory=dict)
    """The hex SHA-256 of each file that was read from the project's repository, by path."""
    folders: set[str] = field(default_factory=set)
    """The directories of that repository that were listed, including missing ones."""
    artifacts: dict[str, str] = field(default_factory=dict)
    """The hex SHA-256 of each download, by its key in `store`."""
    unpinned_urls: set[str] = field(default_factory=set)
    """The URLs of remote files, whose content can change because no digest pins it."""
    links: dict[str, str] = field(default_factory=dict)
    """The target of each symlink that was followed. A missing path has '', so that its creation counts as a change."""
    charts: list[DeclaredChart] = field(default_factory=list)
    """The charts of the repository's own kustomizations, without those of remote bases."""

    def add(self, path: str, tree: WholeTree, project_directory: str) -> str:
        """Add a local directory or Git URL, and return its directory in `files`."""
        if REMOTE.match(path):
            return self._add_repository(path)
        reader = TreeReader(tree, self.sources, self.folders, self.links)
        collector = KustomizationFiles(reader)
        directory, files = collector.collect(local_path(path, project_directory))
        self.charts += collector.charts
        return self._add_files(files, "repository", directory)

    def _add_repository(self, url: str) -> str:
        """Download the kustomization at a Git URL unless it was already added, and return its directory in `files`."""
        reference = git_reference(url)
        repository_url, directory = reference.base, reference.name  # A Git URL has the same parts as a chart in Git.
        key = f"{KUSTOMIZATION}{reference}"
        title = f"the kustomization {reference}"
        root = _local_name(key)
        if key in self.artifacts:
            return posixpath.join(root, directory)

        def fetch() -> bytes:
            tree = self.git.tree(repository_url, pinned_commit(self.git, reference, title), title)
            return packed(ChartContent(_collect_remote(tree, directory)))

        try:
            content = unpacked(self._download(key, fetch))
        except ValueError as error:
            fix = "copy the directory into the repository"
            raise NylError(Code.KUSTOMIZE_FAILED, f"{title} cannot be unpacked: {error}.", fix) from None
        return self._add_files(content.files, root, directory)

    def _add_files(self, files: Mapping[str, bytes], root: str, directory: str) -> str:
        """Add files under `root`, replacing the URLs in kustomizations with local paths. Return `root/directory`."""
        for file, data in files.items():
            path = f"{root}/{file}"
            self.files[path] = data
            if posixpath.basename(file) not in FILE_NAMES:
                continue
            document = parse_kustomization(data, file)
            for name in RESOURCE_FIELDS:
                entries = resource_entries(document, name)
                if any(map(REMOTE.match, entries)):
                    document[name] = [self._localize(entry, posixpath.dirname(path)) for entry in entries]
                    self.files[path] = json.dumps(document, ensure_ascii=False).encode()
        return posixpath.join(root, directory)

    def _localize(self, entry: str, directory: str) -> str:
        """Download a resource if `entry` is a URL, and return its path relative to the kustomization's `directory`."""
        if not REMOTE.match(entry):
            return entry
        if not _REMOTE_FILE.fullmatch(entry):
            return posixpath.relpath(f"/{self._add_repository(entry)}", f"/{directory}")
        if without_credentials(entry) != entry:
            message = f"the URL of the resource {without_credentials(entry)} contains credentials."
            raise NylError(Code.URL_REFUSED, message, "remove the credentials, or commit the file to the repository")
        self.unpinned_urls.add(entry)
        data = self._download(f"{MANIFEST}{entry}", lambda: self.downloads.file(entry, f"the file {entry}"))
        self.files[f"{directory}/{_local_name(entry)}"] = data
        return _local_name(entry)

    def _download(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        data = self.store.read(key, fetch)
        self.artifacts[key] = hashlib.sha256(data).hexdigest()
        return data


def git_reference(url: str) -> ChartReference:
    """Parse a Kustomize Git URL such as `https://host/org/repo//directory?ref=v1`. It must have a ref.

    As for a chart in Git, the result's `base` is the repository, `name` the directory and `version` the ref.
    """
    address, _, query = url.removeprefix("git::").partition("?")
    parameters = dict(parse_qsl(query))
    ref = parameters.get("ref") or parameters.get("version")
    if not ref:
        message = f"the remote kustomization {without_credentials(address)} is not pinned."
        raise NylError(Code.KUSTOMIZE_FAILED, message, "append `?ref=` and a tag or full commit ID")
    host, path = _HOST_AND_PATH.findall(re.sub(r"^github\.com[/:]", "https://github.com/", address))[0]
    repository, directory = _REPOSITORY_AND_DIRECTORY.findall(path)[0]
    return chart_reference(f"git+{host}{repository}", directory, ref)


def _collect_remote(tree: WholeTree, directory: str) -> dict[str, bytes]:
    real, files = KustomizationFiles(TreeReader(tree)).collect(directory)
    if real != directory:
        # The URL's directory is behind a symlink. A kustomization that includes the real directory replaces the link.
        base = posixpath.relpath(f"/{real}", f"/{directory}")
        files[posixpath.join(directory, FILE_NAMES[0])] = json.dumps({"resources": [base]}).encode()
    return files


def _local_name(source: str) -> str:
    return f"remote-{hashlib.sha256(source.encode()).hexdigest()[:16]}"
