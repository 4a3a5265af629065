"""Read and write the vendor snapshot: committed copies of the downloads that rendering needs.

After `nyl vendor`, a project that uses one Helm chart has these files in its vendor directory:

    index.json      {"version": 1, "files": {"@chart/https://charts.example.com#web@1.2.3": "9f86..."}}
    files/9f86...   the chart's archive, named after its SHA-256

Each *entry* of the index maps a download's key to the digest of its content.

Rendering opens the snapshot with `Snapshot.read`, and reads a download with `Snapshot.get`. `nyl vendor` computes the
new entries with `planned_entries`, stores them with `write_snapshot`, and reports the `vendor_changes`.
"""

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.faults import point
from nyl.core.system import write_atomically
from nyl.kubernetes.sources.downloads import title_of
from nyl.project.files.trees import WholeTree

INDEX = "index.json"
_FILES = "files"
VERSION = 1
_ATTRIBUTES = "* -text -diff -filter\n"
"""The snapshot's `.gitattributes`. Newline conversion and LFS filters would invalidate the digests."""
_IGNORE = "!*\n"
"""The snapshot's `.gitignore`, which overrides the project's ignore patterns."""


class Snapshot(Struct, frozen=True):
    """A vendor directory. `folder` is its path in `tree`, the project's files."""

    tree: WholeTree
    folder: str
    entries: Mapping[str, str] = {}
    """The hex SHA-256 of each download, by key."""

    @classmethod
    def read(cls, tree: WholeTree, folder: str) -> Snapshot:
        """Read the snapshot, which is empty if it has no index. Raises NYL-VENDOR-CORRUPT for an invalid index."""
        path = f"{folder}/{INDEX}"
        entry = tree.entry(path)
        if entry is None or not entry.is_regular:
            return cls(tree, folder)
        return cls(tree, folder, decode_index(tree.read_many([path])[path], path))

    def get(self, key: str) -> bytes | None:
        """Return a download, or None if it is not indexed. Raises NYL-VENDOR-CORRUPT if missing or modified."""
        digest = self.entries.get(key)
        if digest is None:
            return None
        path = f"{self.folder}/{_FILES}/{digest}"
        entry = self.tree.entry(path)
        if entry is None or not entry.is_regular:
            raise _corrupt(path, f"the vendored copy of {title_of(key)} is missing")
        data = self.tree.read_many([path])[path]
        if hashlib.sha256(data).hexdigest() != digest:
            raise _corrupt(path, f"the vendored copy of {title_of(key)} does not match its digest")
        return data


class VendorChanges(Struct, frozen=True):
    """The keys that differ between two snapshots."""

    added: tuple[str, ...]
    changed: tuple[str, ...]
    removed: tuple[str, ...]


def planned_entries(old: Mapping[str, str], found: Mapping[str, str], *, prune: bool) -> dict[str, str]:
    """Return the new snapshot's entries. Unused entries are kept unless `prune` is set."""
    return dict(found) if prune else {**old, **found}


def vendor_changes(old: Mapping[str, str], new: Mapping[str, str]) -> VendorChanges:
    """Compare the entries of two snapshots."""
    return VendorChanges(
        added=tuple(sorted(new.keys() - old.keys())),
        changed=tuple(sorted(key for key in new.keys() & old.keys() if new[key] != old[key])),
        removed=tuple(sorted(old.keys() - new.keys())),
    )


def write_snapshot(root: Path, folder: str, entries: Mapping[str, str], contents: Mapping[str, bytes]) -> list[str]:
    """Write the snapshot in `root / folder`, and return the changed paths.

    `contents` has the bytes of each download by key, and may omit those that are already on disk.
    New files are written before the index and obsolete ones are removed after it, so a crash leaves a valid snapshot.
    Raises NYL-FILE-INACCESSIBLE, and NYL-PATH-REFUSED for a symlink in the path.
    """
    directory = root / folder
    _reject_symlinks(root, folder)
    downloads = {f"{_FILES}/{digest}": contents.get(key) for key, digest in entries.items()}  # None: already on disk
    git_settings = {".gitattributes": _ATTRIBUTES.encode(), ".gitignore": _IGNORE.encode()}
    changed: list[str] = []
    try:
        for name, data in sorted({**git_settings, **downloads}.items()):
            if data is not None and _differs(directory / name, data):
                _write(directory / name, data)
                changed.append(f"{folder}/{name}")
        point("vendored files written")  # Tests simulate a crash at each `point`.
        index = encode_index(entries)
        if _differs(directory / INDEX, index):
            _write(directory / INDEX, index)
            changed.append(f"{folder}/{INDEX}")
        point("vendor index written")
        changed += _remove_unused(directory / _FILES, set(entries.values()), f"{folder}/{_FILES}")
    except OSError as error:
        message = f"{error.filename or directory} cannot be written: {error.strerror}."
        raise NylError(
            Code.FILE_INACCESSIBLE, message, "make the vendor directory writable", location=Location(folder)
        ) from None
    return changed


def encode_index(entries: Mapping[str, str]) -> bytes:
    """Return the content of `index.json`, sorted by key."""
    document = {"version": VERSION, "files": dict(sorted(entries.items()))}
    return (json.dumps(document, indent=2, ensure_ascii=False) + "\n").encode()


def decode_index(data: bytes, path: str) -> dict[str, str]:
    """Parse `index.json` into digests by key. Raises NYL-VENDOR-CORRUPT."""
    try:
        document: Any = json.loads(data)
        version = document["version"]
        files = document["files"]
    except ValueError, KeyError, TypeError:
        raise _corrupt(path, "it is not a valid vendor index") from None
    if version != VERSION:
        raise _corrupt(path, f"index version {version!r} is not supported")
    if not isinstance(files, dict) or not all(_is_digest(digest) for digest in files.values()):
        raise _corrupt(path, "it is not a valid vendor index")
    return files


def _corrupt(path: str, reason: str) -> NylError:
    return NylError(
        Code.VENDOR_CORRUPT,
        f"{path} cannot be used: {reason}.",
        "run `nyl vendor --refresh`, or restore the file from Git",
        location=Location(path),
    )


def _is_digest(value: object) -> bool:
    return isinstance(value, str) and len(value) == 64 and all(char in "0123456789abcdef" for char in value)


def _reject_symlinks(root: Path, folder: str) -> None:
    directory = root
    for part in (*folder.split("/"), _FILES):
        directory = directory / part
        if directory.is_symlink():
            message = f"Cannot write vendored files through the symlink {directory.relative_to(root)}."
            fix = "set `vendor.path` in nyl.toml to a directory without symlinks"
            raise NylError(Code.PATH_REFUSED, message, fix, location=Location(folder))


def _differs(path: Path, data: bytes) -> bool:
    try:
        return path.stat().st_size != len(data) or path.read_bytes() != data
    except FileNotFoundError:
        return True


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, data)


def _remove_unused(folder: Path, used: set[str], relative_folder: str) -> list[str]:
    """Remove unused files, and return their paths. Only files named after a digest belong to nyl."""
    unused = [path for path in sorted(folder.glob("*")) if path.name not in used and _is_digest(path.name)]
    for path in unused:
        path.unlink()
    return [f"{relative_folder}/{path.name}" for path in unused]
