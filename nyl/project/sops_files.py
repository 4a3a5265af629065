"""Compare the versions of a SOPS file without decrypting it.

SOPS stores a value as `ENC[AES256_GCM,data:...,iv:...,tag:...]`. It draws a random initialization vector (IV) for each
new value, and keeps the IV of an unchanged one, even when `sops rotate` replaces the data key. The IV therefore
identifies a version of a secret, and reveals nothing about it.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.project.secrets import secret_values

_ENCRYPTED = re.compile(r"ENC\[\w+,data:[^,]*,iv:(?P<version>[^,]{6})")
_UNENCRYPTED = "unencrypted"


class SopsFile(Struct, frozen=True):
    """The entries of a file as they are stored, with the keys that units use."""

    entries: Mapping[str, str] = {}
    modified: Instant | None = None

    def versions(self, keys: Collection[str]) -> dict[str, str]:
        """Return the versions of the keys that exist. They are safe to store, so all unencrypted values share one."""
        return {key: _version(self.entries[key]) or _UNENCRYPTED for key in sorted(keys) if key in self.entries}

    def changed_keys(self, other: "SopsFile") -> set[str]:
        """Return the keys that only one of the files has, or whose values differ."""
        keys = self.entries.keys() | other.entries.keys()
        return {key for key in keys if self._comparable(key) != other._comparable(key)}

    def _comparable(self, key: str) -> str | None:
        value = self.entries.get(key)
        return _version(value or "") or value


def parse_sops_file(data: bytes, name: str) -> SopsFile:
    """Read a file in the format that SOPS chooses for its name. An invalid one is empty; decrypting it reports that."""
    values: dict[str, str] = {}
    if name.endswith(".env"):
        values = dict(_assignments(data, ""))
    elif name.endswith(".ini"):
        values = dict(_assignments(data, "DEFAULT."))
    else:
        with suppress(NylError):
            values = secret_values(data, name)
    metadata = "sops_" if name.endswith(".env") else "sops."
    modified = None
    with suppress(KeyError, ValueError):
        modified = Instant.parse(values[f"{metadata}lastmodified"])
    return SopsFile({key: value for key, value in values.items() if not key.startswith(metadata)}, modified)


def missing_changes(base: SopsFile, ours: SopsFile, theirs: SopsFile) -> set[str]:
    """Return the keys that `theirs` has changed since the merge base, and whose change `ours` lacks.

    If both sides changed a key, as when a hotfix has cherry-picked an earlier rotation, the later edit wins.
    """
    missing = theirs.changed_keys(base) & theirs.changed_keys(ours)
    if ours.modified and theirs.modified and ours.modified > theirs.modified:
        return missing - ours.changed_keys(base)
    return missing


def _version(value: str) -> str | None:
    encrypted = _ENCRYPTED.match(value)
    return encrypted["version"] if encrypted else None


def _assignments(data: bytes, prefix: str) -> Iterator[tuple[str, str]]:
    """Yield the `key=value` lines. An INI section replaces the prefix of the keys that follow it."""
    for line in data.decode(errors="replace").splitlines():
        key, is_assignment, value = line.partition("=")
        if line.startswith("["):
            prefix = f"{line.strip('[] ')}."
        elif is_assignment and not line.startswith(("#", ";")):
            yield prefix + key.strip(), value.strip()
