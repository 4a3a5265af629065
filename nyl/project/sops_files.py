"""Read a SOPS file and compare its versions, without decrypting it.

SOPS stores a value as `ENC[AES256_GCM,data:...,iv:...,tag:...]`. It draws a random initialization vector (IV) for each
new value, and keeps the IV of an unchanged one, even when `sops rotate` replaces the data key. The IV therefore
identifies a version of a secret, and reveals nothing about it.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Any

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.git.lfs import is_lfs_pointer
lazy from nyl.core.yaml.io import load_documents
lazy from nyl.project.secret_formats import secret_values
lazy from nyl.project.secrets import MERGE_CONFLICT, SOPS_MARKER

WHOLE_FILE = ""
"""The key of all values in a file whose keys cannot be read."""

_ENCRYPTED = re.compile(r"ENC\[\w+,data:[^,]*,iv:(?P<version>[^,]{6})")
"""A secret's version is the first six characters of its IV."""
_MAC = re.compile(rb"""(?:\b|_)mac["']?\s*[:=]\s*["']?ENC\[AES256_GCM,data:[\w+/=]+,iv:""")
"""Matches the encrypted checksum, which SOPS writes into a file of any format."""
_LAST_MODIFIED = re.compile(r"""lastmodified["']?\s*[:=]\s*["']?(?P<time>[\d-]+T[\d:]+Z)""")
_UNENCRYPTED = "unencrypted"
_CONTENT = re.compile(r"^(?![ \t]*[#;]).*\w", re.MULTILINE)
"""Matches a line that is neither a comment nor only punctuation."""
_INI_BLOCK = re.compile(r'""".*?"""', re.DOTALL)


class FileForm(Enum):
    """How a file stores its secrets."""

    ABSENT = auto()
    BLANK = auto()
    """It has neither metadata nor a value."""
    ENCRYPTED = auto()
    UNENCRYPTED = auto()
    PARTLY_ENCRYPTED = auto()
    """A value was written into an encrypted file without SOPS."""
    CONFLICTED = auto()
    """It has Git's conflict markers. Any two edits conflict, because each one changes the MAC."""
    OPAQUE = auto()
    """Its keys are unknown, because it is a Git LFS pointer or has YAML that only SOPS reads, such as a merge key."""


class SopsFile(Struct, frozen=True):
    """The entries of a file as they are stored, with the keys that units use."""

    entries: Mapping[str, str] = {}
    modified: Instant | None = None
    form: FileForm = FileForm.ABSENT

    def versions(self, keys: Collection[str]) -> dict[str, str]:
        """Return the versions of the keys that exist. They are safe to store, so all unencrypted values share one."""
        return {key: _version(self.entries[key]) or _UNENCRYPTED for key in sorted(keys) if key in self.entries}

    def changed_keys(self, other: SopsFile) -> set[str]:
        """Return the keys that only one of the files has, or whose values differ."""
        keys = self.entries.keys() | other.entries.keys()
        return {key for key in keys if self._comparable(key) != other._comparable(key)}

    def _comparable(self, key: str) -> str | None:
        value = self.entries.get(key)
        return _version(value or "") or value


class EncryptedValues(Struct, frozen=True):
    """The versions of a file's secrets. Unlike `SopsFile`, this has those that only another tool reads, as in a list.

    The items of a list share a key, such as `users.password`, because adding one changes the others' positions.
    """

    versions: Mapping[str, frozenset[str]] = {}
    modified: Instant | None = None

    def replaced_keys(self, other: EncryptedValues) -> set[str]:
        """Return the keys for which each file has a version that the other lacks. An added secret replaces none."""
        pairs = ((key, self.versions[key], other.versions[key]) for key in self.versions.keys() & other.versions.keys())
        return {key for key, ours, theirs in pairs if ours - theirs and theirs - ours}

    def without_keys(self) -> EncryptedValues:
        """Return all versions under the key `WHOLE_FILE`."""
        return EncryptedValues({WHOLE_FILE: frozenset[str]().union(*self.versions.values())}, self.modified)


def is_sops_file(data: bytes) -> bool:
    """Return whether SOPS has encrypted a file, whatever its name and format."""
    return SOPS_MARKER.encode() in data and _MAC.search(data) is not None


def parse_sops_file(data: bytes, name: str) -> SopsFile:
    """Read a file in the format that SOPS chooses for its name. An invalid one has no entries."""
    if is_lfs_pointer(data):
        return SopsFile(form=FileForm.OPAQUE)
    text = data.decode("utf-8-sig", errors="replace")
    values: dict[str, str] = {}
    if name.endswith(".env"):
        values = dict(_assignments(text, ""))
    elif name.endswith(".ini"):
        # The lines of a multi-line value may look like entries or sections.
        unfolded = _INI_BLOCK.sub(lambda block: " ".join(block[0].splitlines()), text)
        values = dict(_assignments(unfolded, "DEFAULT."))
    else:
        with suppress(NylError):
            values = secret_values(data, name)
    metadata = "sops_" if name.endswith(".env") else "sops."
    modified = None
    with suppress(KeyError, ValueError):
        modified = Instant.parse(values[f"{metadata}lastmodified"])
    entries = {key: value for key, value in values.items() if not key.startswith(metadata)}
    if SOPS_MARKER not in text:
        form = FileForm.UNENCRYPTED if _has_any_value(values, text) else FileForm.BLANK
    elif MERGE_CONFLICT.search(text):
        form = FileForm.CONFLICTED
    elif not values:
        form = FileForm.OPAQUE
    elif _has_clear_value(entries, values.get(f"{metadata}unencrypted_suffix")):
        form = FileForm.PARTLY_ENCRYPTED
    else:
        form = FileForm.ENCRYPTED
    return SopsFile(entries, modified, form)


def encrypted_values(data: bytes, name: str) -> EncryptedValues:
    """Read the versions of a file's secrets. The result is empty unless it is a SOPS file."""
    if not is_sops_file(data):
        return EncryptedValues()
    versions: dict[str, frozenset[str]] = {}
    for key, value in _stored_values(data, name):
        # A comment in a list is stored as an item.
        if (version := _version(value)) and not value.endswith("type:comment]"):
            versions[key] = versions.get(key, frozenset()) | {version}
    modified = None
    if found := _LAST_MODIFIED.search(data.decode(errors="replace")):
        with suppress(ValueError):
            modified = Instant.parse(found["time"])
    return EncryptedValues(versions, modified)


def _stored_values(data: bytes, name: str) -> Iterable[tuple[str, str]]:
    """Return the keys and values of a SOPS file, without its metadata."""
    if name.endswith((".env", ".ini")):
        return parse_sops_file(data, name).entries.items()
    with suppress(NylError):
        documents = [document.value for document in load_documents(data, name, keep_spelling=True)]
        if all(isinstance(document, dict) for document in documents):
            return [(key, value) for key, value in _leaves(documents, ()) if not key.startswith("sops.")]
    # The checksum is left out, because it changes with every edit.
    without_mac = _MAC.sub(b"", data).decode(errors="replace")
    return [(WHOLE_FILE, found[0]) for found in _ENCRYPTED.finditer(without_mac)]


def _leaves(value: Any, path: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _leaves(item, (*path, key))
    elif isinstance(value, list):
        for item in value:
            yield from _leaves(item, path)
    elif isinstance(value, str):
        yield ".".join(path), value


def missing_changes(base: SopsFile, ours: SopsFile, theirs: SopsFile) -> set[str]:
    """Return the keys that `theirs` has changed since the merge base, and whose change `ours` lacks.

    If both sides changed a key, as when a hotfix has cherry-picked an earlier rotation, the later edit wins.
    """
    missing = theirs.changed_keys(base) & theirs.changed_keys(ours)
    if ours.modified and theirs.modified and ours.modified > theirs.modified:
        return missing - ours.changed_keys(base)
    return missing


def _has_any_value(values: Mapping[str, str], text: str) -> bool:
    """Return whether a file has a non-empty value. If no key could be parsed, any line of content counts."""
    if values:
        return any(values.values())
    return _CONTENT.search(text) is not None


def _has_clear_value(entries: Mapping[str, str], unencrypted_suffix: str | None) -> bool:
    """Return whether a value is unencrypted although its key lacks the suffix that exempts it, such as `_unencrypted`.

    If the metadata has no suffix, the file uses another rule, such as `encrypted_regex`, which is not checked.
    """
    if not unencrypted_suffix:
        return False
    return any(value and SOPS_MARKER not in value and unencrypted_suffix not in key for key, value in entries.items())


def _version(value: str) -> str | None:
    encrypted = _ENCRYPTED.match(value)
    return encrypted["version"] if encrypted else None


def _assignments(text: str, prefix: str) -> Iterator[tuple[str, str]]:
    """Yield the `key=value` lines. An INI section replaces the prefix of the keys that follow it."""
    for line in text.split("\n"):
        key, is_assignment, value = line.partition("=")
        if line.startswith("["):
            prefix = f"{line.strip().strip('[] ')}."
        elif is_assignment and not line.startswith(("#", ";")):
            yield prefix + key.strip(), value.strip()
