"""Load charts from the Release's repository (`local_chart`), or from a tag or commit of another (`git_chart`).

A chart is a directory such as `./charts/web`, or an archive such as `./charts/web-1.2.3.tgz`. Files that Git ignores
are never read. Archives are packed and unpacked in memory, with size limits.

A parameter `title` names the chart in error messages, as in "the chart ./charts/web-1.2.3.tgz".
"""

import hashlib
import io
import json
import re
import tarfile
import zlib
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.trees import TreeEntry
from nyl.kubernetes.expansion.chart_references import ChartOrigin, ChartReference
from nyl.kubernetes.expansion.references import ExpansionProject
from nyl.kubernetes.expansion.tree_reader import TreeReader
from nyl.kubernetes.expansion.tree_reader import read_regular_files as read_regular_files
from nyl.kubernetes.sources.downloads import GitFiles
from nyl.project.files.paths import local_path
from nyl.project.files.trees import WholeTree

CHART_FILE = "Chart.yaml"
MOST_BYTES = 100 * 1024 * 1024
MOST_FILES = 20_000
ARCHIVES = (".tgz", ".tar.gz")
_TAR_MAGIC = b"ustar"
_TAR_MAGIC_OFFSET = 257
_GZIP_FORMAT = 31
"""The value of zlib's `wbits` that selects gzip."""
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class ChartContent(Struct, frozen=True, dict=True):
    """A chart's files, keyed by path relative to the chart directory."""

    files: Mapping[str, bytes]

    @cached_property
    def digest(self) -> str:
        """A digest of all paths and contents."""
        digests = {path: hashlib.sha256(data).hexdigest() for path, data in self.files.items()}
        return hashlib.sha256(json.dumps(digests, sort_keys=True).encode()).hexdigest()

    def write(self, folder: Path) -> None:
        """Write the files to a new directory. Raises OSError, or ValueError for an unsafe path."""
        folder.mkdir(mode=0o700, parents=True)
        for path, data in self.files.items():
            # A crafted Git tree can contain such names, although Git would not check them out.
            if any(part in ("", ".", "..") or "\\" in part for part in path.split("/")):
                raise ValueError(f"{path!r} is not a path inside the chart directory")
            destination = folder / path
            destination.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            destination.write_bytes(data)


class FoundChart(Struct, frozen=True):
    """A chart, and everything that was read to load it. A cached render is valid while these are unchanged."""

    content: ChartContent
    sources: Mapping[str, str] = {}
    """The hex SHA-256 of each file, by repository path."""
    folders: frozenset[str] = frozenset()
    """The directories that were listed."""
    artifacts: Mapping[str, str] = {}
    """The hex SHA-256 of each download, by a key such as `@chart/<reference>`."""
    directory: str = ""
    """A local chart's directory in its repository."""
    links: Mapping[str, str] = {}
    """The target of each symlink that was followed, and '' for each path that was not found."""


def local_chart(reference: ChartReference, project: ExpansionProject) -> FoundChart:
    """Load a chart directory or archive from the first search path that contains it.

    Raises NYL-CHART-MISSING, and NYL-PATH-REFUSED for a path or symlink that leaves the repository.
    """
    candidates = _candidates(reference, project)
    reader = TreeReader(project.files)
    found = _find_chart(reader, candidates)
    if found is None:
        raise _missing(reference, project, candidates)
    directory, content = found
    return FoundChart(content, reader.sources, frozenset(reader.folders), directory=directory, links=reader.links)


def git_chart(git: GitFiles, reference: ChartReference, title: str) -> ChartContent:
    """Load the chart in the directory `reference.name` of the repository `reference.base`, at a tag or commit.

    Raises NYL-CHART-UNPINNED, NYL-CHART-MISSING, NYL-SOURCE-MISSING and NYL-REMOTE-UNAVAILABLE.
    """
    commit = pinned_commit(git, reference, title)
    tree = git.tree(reference.base, commit, title)
    found = _find_chart(TreeReader(tree), [reference.name])
    if found is None:
        message = f"{title} was not found: commit {commit} has no {reference.name or '.'}/{CHART_FILE}."
        raise NylError(Code.CHART_MISSING, message, "set `name` to the chart's directory in the repository")
    _directory, content = found
    return content


def unpack_chart(data: bytes, title: str) -> ChartContent:
    """Like `unpacked`, but also require Chart.yaml, and raise NYL-CHART-MISSING instead of ValueError."""
    try:
        content = unpacked(data)
        if CHART_FILE not in content.files:
            raise ValueError(f"it does not contain {CHART_FILE}")
    except ValueError as error:
        fix = "check that the repository has a valid chart for this version"
        raise NylError(Code.CHART_MISSING, f"{title} cannot be unpacked: {error}.", fix) from None
    return content


def unpacked(archive: bytes) -> ChartContent:
    """Unpack a `.tgz` or `.tar` chart, removing the top-level directory.

    Raises ValueError for invalid archives, links, unsafe paths, and more than 100 MiB or 20,000 files.
    """
    files: dict[str, bytes] = {}
    size = 0
    try:
        with tarfile.open(fileobj=io.BytesIO(_decompress(archive))) as opened:
            for member in opened:
                if member.isdir():
                    continue
                _check_member(member)
                size += member.size
                if size > MOST_BYTES:
                    raise _too_large()
                data = opened.extractfile(member)
                assert data is not None
                files[_strip_top_directory(member.name)] = data.read()
                if len(files) > MOST_FILES:
                    raise ValueError(f"it contains more than {MOST_FILES:,} files")
    except (tarfile.TarError, EOFError) as error:
        raise ValueError(f"it is not a chart archive: {error}") from None
    return ChartContent(files)


def packed(content: ChartContent) -> bytes:
    """Pack a chart as a `.tar`. It is uncompressed because compression is not reproducible."""
    return _tar(sorted(content.files.items()))


def packed_subchart(content: ChartContent) -> bytes:
    """Pack a chart as a `.tgz`, keeping the order of its files, which determines the order of its CRDs."""
    return zlib.compress(_tar(content.files.items()), level=0, wbits=_GZIP_FORMAT)


def chart_below(
    files: WholeTree, folder: str, entries: Mapping[str, TreeEntry], reader: TreeReader | None = None
) -> tuple[ChartContent, dict[str, str]]:
    """Read the chart in `folder`, whose listing is `entries`. Also return each file's SHA-256 by repository path."""
    reader = reader or TreeReader(files)
    return ChartContent(reader.directory(folder, entries, f"the chart in {folder or 'the root'}")), reader.sources


def pinned_commit(git: GitFiles, reference: ChartReference, title: str) -> str:
    """Resolve a Git reference's tag or commit ID. Raises NYL-CHART-UNPINNED for a branch."""
    if _COMMIT.fullmatch(reference.version):
        return reference.version
    commit = git.tagged(reference.base, reference.version)
    if commit is None:
        message = f"{title} refers to {reference.version!r}, which is not a tag in the repository."
        fix = "use a tag or a full commit ID; branches are not reproducible"
        raise NylError(Code.CHART_UNPINNED, message, fix)
    return commit


def _candidates(reference: ChartReference, project: ExpansionProject) -> list[str]:
    if reference.origin is ChartOrigin.LOCAL:
        return [local_path(reference.base, project.folder)]
    is_component = reference.origin is ChartOrigin.COMPONENT
    searched = project.components_search_paths if is_component else project.helm_chart_search_paths
    return [local_path(f"{path}/{reference.base}", project.folder) for path in searched]


def _find_chart(reader: TreeReader, candidates: list[str]) -> tuple[str, ChartContent] | None:
    """Return the first candidate path that is a chart, and its files. Plain directories take precedence."""
    for path in candidates:
        if (content := _chart_directory(reader, path)) is not None:
            return path, content
    # Only then try directories behind symlinks, and archives.
    for path in candidates:
        real = reader.resolve(path)
        if (content := _chart_directory(reader, real)) is not None:
            return path, content
        title = f"the chart {path}"
        if path.endswith(ARCHIVES) and (archive := reader.file(real, title)) is not None:
            return path, unpack_chart(archive, title)
    return None


def _chart_directory(reader: TreeReader, folder: str) -> ChartContent | None:
    entries = reader.listing(folder)
    if f"{folder}/{CHART_FILE}".lstrip("/") not in entries:
        return None
    content, _digests = chart_below(reader.tree, folder, entries, reader)
    return content


def _missing(reference: ChartReference, project: ExpansionProject, candidates: list[str]) -> NylError:
    files = (path if path.endswith(ARCHIVES) else f"{path or '.'}/{CHART_FILE}" for path in candidates)
    searched = " and ".join(files) or "no search path"
    message = f"the chart {reference} was not found in {project.files.name}: looked for {searched}."
    fix = "correct the reference or add the chart; check `git status --ignored`, as ignored files are not read"
    return NylError(Code.CHART_MISSING, message, fix)


def _decompress(archive: bytes) -> bytes:
    if archive.startswith(_TAR_MAGIC, _TAR_MAGIC_OFFSET):
        return archive
    engine = zlib.decompressobj(wbits=_GZIP_FORMAT)
    try:
        data = engine.decompress(archive, MOST_BYTES + 1)
    except zlib.error as error:
        raise ValueError(f"it is not a gzip or tar archive: {error}") from None
    if len(data) > MOST_BYTES:
        raise _too_large()
    if not engine.eof:
        raise ValueError("it is truncated")
    return data


def _too_large() -> ValueError:
    return ValueError(f"it is larger than {MOST_BYTES // 1024**2} MiB when unpacked")


def _check_member(member: tarfile.TarInfo) -> None:
    if not member.isreg() or member.issparse():
        raise ValueError(f"it contains {member.name}, which is not a regular file")
    parts = member.name.split("/")
    if member.name.startswith("/") or ".." in parts or "\0" in member.name or "\\" in member.name:
        raise ValueError(f"it contains the unsafe path {member.name!r}")
    if len(parts) < 2:
        raise ValueError(f"it contains {member.name!r} outside the chart directory")


def _strip_top_directory(name: str) -> str:
    parts = [part for part in name.split("/") if part not in ("", ".")]
    return "/".join(parts[1:])


def _tar(files: Iterable[tuple[str, bytes]]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, data in files:
            member = tarfile.TarInfo(f"chart/{path}")
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return buffer.getvalue()
