"""Read a SOPS file and compare its versions, without decrypting it.

SOPS stores a value as `ENC[AES256_GCM,data:...,iv:...,tag:...]`. It draws a random initialization vector (IV) for each
new value, and keeps the IV of an unchanged one, even when `sops rotate` replaces the data key. The IV therefore
identifies a version of a secret, and reveals nothing about it.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from enum import Enum, auto

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.git.lfs import is_lfs_pointer
from nyl.project.secret_formats import secret_values
from nyl.project.secrets import MERGE_CONFLICT, SOPS_MARKER

_ENCRYPTED = re.compile(r"ENC\[\w+,data:[^,]*,iv:(?P<version>[^,]{6})")
"""A secret's version is the first six characters of its IV."""
_MAC = re.compile(rb"""(?:\b|_)mac["']?\s*[:=]\s*["']?ENC\[AES256_GCM,data:[\w+/=]+,iv:""")
"""Matches the encrypted checksum, which SOPS writes into a file of any format."""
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
