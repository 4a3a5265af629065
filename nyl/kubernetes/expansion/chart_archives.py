"""Unpack and pack Helm chart archives in memory, with size limits.

For example, `unpacked` returns the member `web/Chart.yaml` of `web-1.2.3.tgz` as the file `Chart.yaml`.
"""

import hashlib
import io
import json
import tarfile
import zlib
from collections.abc import Iterable, Mapping
from functools import cached_property
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError

CHART_FILE = "Chart.yaml"
MAX_BYTES = 100 * 1024 * 1024
MAX_FILES = 20_000
_TAR_MAGIC = b"ustar"
_TAR_MAGIC_OFFSET = 257
_GZIP_FORMAT = 31
"""The value of zlib's `wbits` that selects gzip."""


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


def unpack_chart(data: bytes, title: str) -> ChartContent:
    """Like `unpacked`, but also require Chart.yaml, and raise NYL-CHART-MISSING. `title` names the chart in errors."""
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
                if size > MAX_BYTES:
                    raise _too_large()
                data = opened.extractfile(member)
                assert data is not None
                files[_strip_top_directory(member.name)] = data.read()
                if len(files) > MAX_FILES:
                    raise ValueError(f"it contains more than {MAX_FILES:,} files")
    except (tarfile.TarError, EOFError) as error:
        raise ValueError(f"it is not a chart archive: {error}") from None
    return ChartContent(files)


def _decompress(archive: bytes) -> bytes:
    if archive.startswith(_TAR_MAGIC, _TAR_MAGIC_OFFSET):
        return archive
    decompressor = zlib.decompressobj(wbits=_GZIP_FORMAT)
    try:
        data = decompressor.decompress(archive, MAX_BYTES + 1)
    except zlib.error as error:
        raise ValueError(f"it is not a gzip or tar archive: {error}") from None
    if len(data) > MAX_BYTES:
        raise _too_large()
    if not decompressor.eof:
        raise ValueError("it is truncated")
    return data


def _too_large() -> ValueError:
    return ValueError(f"it is larger than {MAX_BYTES // 1024**2} MiB when unpacked")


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


def packed(content: ChartContent) -> bytes:
    """Pack a chart as a reproducible `.tar`, sorted and uncompressed, so that the same files have the same digest."""
    return _tar(sorted(content.files.items()))


def packed_subchart(content: ChartContent) -> bytes:
    """Pack a rewritten subchart to replace its `.tgz`. The order of its files is kept, as it orders the CRDs."""
    return zlib.compress(_tar(content.files.items()), level=0, wbits=_GZIP_FORMAT)


def _tar(files: Iterable[tuple[str, bytes]]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, data in files:
            member = tarfile.TarInfo(f"chart/{path}")
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return buffer.getvalue()
