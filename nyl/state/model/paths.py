"""Build and parse the paths of the files on an environment's refs.

For example, `desired/units/db.yaml` and `observed/units/db.yaml` are files on the state refs, which `refs.py` names.

Unit and artifact names are arbitrary text. A file name keeps letters, digits, `-`, `_` and `.`; every other character,
a leading dot, and the dot of a final `.yaml` are percent-encoded. The encoding is injective, cannot escape its
directory, and keeps the directory of unit `a.yaml` distinct from the file of unit `a`.
"""

import re
from enum import StrEnum
from functools import lru_cache
from urllib.parse import quote, unquote

from msgspec import Struct

_PLAIN = re.compile(r"[a-z0-9_-][a-z0-9_.-]*", re.IGNORECASE | re.ASCII)
_SUFFIX = ".yaml"

RUN_FILE = "run.yaml"
LEASE_FILE = "lease.yaml"


class FileRole(StrEnum):
    """The kinds of file on a state ref."""

    STATE = "state"
    ENVIRONMENT = "environment"
    DESIRED = "desired"
    OBSERVED = "observed"
    ARTIFACT = "artifact"
    OBSERVATION = "observation"
    ATTESTATIONS = "attestations"
    PROMOTION = "promotion"


DESIRED_ROLES = frozenset({FileRole.STATE, FileRole.ENVIRONMENT, FileRole.DESIRED, FileRole.PROMOTION})
"""The files on the desired ref. `OBSERVED_ROLES` are those on the observed ref."""

OBSERVED_ROLES = frozenset(
    {FileRole.STATE, FileRole.OBSERVED, FileRole.ARTIFACT, FileRole.OBSERVATION, FileRole.ATTESTATIONS}
)


class StateFile(Struct, frozen=True):
    """A parsed state path. `unit` and `name` (of an artifact, observation or promotion path) may be ''."""

    role: FileRole
    unit: str = ""
    name: str = ""


_RECORDS = {
    "state": StateFile(FileRole.STATE),
    "desired/environment": StateFile(FileRole.ENVIRONMENT),
    "observed/attestations": StateFile(FileRole.ATTESTATIONS),
}
_UNITS = {"desired": FileRole.DESIRED, "observed": FileRole.OBSERVED}
_UNIT_DIRECTORIES = {"artifacts": FileRole.ARTIFACT, "observations": FileRole.OBSERVATION}


class StatePaths(Struct, frozen=True):
    """The layout of a state under `path` ('' is the root of the ref)."""

    path: str = ""

    @property
    def _root(self) -> str:
        return f"{self.path}/" if self.path else ""

    @property
    def state(self) -> str:
        """The path of the state record."""
        return f"{self._root}state.yaml"

    @property
    def environment(self) -> str:
        """The path of the environment record."""
        return f"{self._root}desired/environment.yaml"

    def desired(self, unit: str) -> str:
        """Return the path of a unit's desired document."""
        return f"{self._root}desired/units/{file_stem(unit)}{_SUFFIX}"

    def observed(self, unit: str) -> str:
        """Return the path of a unit's observed document."""
        return f"{self._root}observed/units/{file_stem(unit)}{_SUFFIX}"

    def artifact(self, unit: str, name: str) -> str:
        """Return the path of an artifact."""
        return f"{self.artifacts(unit)}{file_stem(name)}{_SUFFIX}"

    def artifacts(self, unit: str) -> str:
        """Return a unit's artifact directory, with a trailing slash."""
        return f"{self._root}observed/units/{file_stem(unit)}/artifacts/"

    def observation(self, unit: str, kind: str) -> str:
        """Return the path of an observation."""
        return f"{self._root}observed/units/{file_stem(unit)}/observations/{file_stem(kind)}{_SUFFIX}"

    def attestations(self, unit: str) -> str:
        """Return the path of a unit's attestations, or of the environment's if `unit` is ''."""
        directory = self.beside(unit) if unit else f"{self._root}observed"
        return f"{directory}/attestations{_SUFFIX}"

    def promotion(self, path: str) -> str:
        """Return the path of a PromotionPath's record."""
        return f"{self._root}desired/promotions/{file_stem(path)}{_SUFFIX}"

    def beside(self, unit: str) -> str:
        """Return the directory of a unit's artifacts, observations and attestations."""
        return f"{self._root}observed/units/{file_stem(unit)}"

    @property
    def owned(self) -> tuple[str, ...]:
        """The state's top-level file and directories."""
        return (self.state, f"{self._root}desired", f"{self._root}observed")

    def owns(self, path: str) -> bool:
        """Check whether a file of the ref belongs to this environment's state."""
        return path == self.state or path.startswith((f"{self._root}desired/", f"{self._root}observed/"))

    def parse(self, path: str) -> StateFile | None:
        """Parse a path; None if it is not part of this state."""
        if not path.startswith(self._root) or not path.endswith(_SUFFIX):
            return None
        return _parse(path[len(self._root) : -len(_SUFFIX)])


def file_stem(name: str) -> str:
    """Encode a unit or artifact name as a file name without suffix."""
    if _PLAIN.fullmatch(name) and not name.lower().endswith(_SUFFIX):
        return name
    stem = quote(name, safe="").replace("~", "%7E")
    if stem.startswith("."):
        stem = "%2E" + stem[1:]
    if stem.lower().endswith(_SUFFIX):
        stem = stem[: -len(_SUFFIX)] + "%2E" + stem[-len(_SUFFIX) + 1 :]
    return stem


def name_of_stem(stem: str) -> str | None:
    """Decode a file stem; None if no name encodes to it."""
    if "%" not in stem and _PLAIN.fullmatch(stem) and not stem.lower().endswith(_SUFFIX):
        return stem
    name = unquote(stem, errors="replace")
    return name if file_stem(name) == stem else None


@lru_cache(maxsize=4096)
def run_desired(unit: str) -> str:
    """Return the path of a unit's start record (its desired document) on a run ref."""
    return f"desired/units/{file_stem(unit)}{_SUFFIX}"


def run_checkpoint(unit: str) -> str:
    """Return the path of a unit's checkpoint on a run ref."""
    return f"checkpoints/{file_stem(unit)}{_SUFFIX}"


def run_artifact(unit: str, name: str) -> str:
    """Return the path of a checkpoint's artifact on a run ref."""
    return f"checkpoints/{file_stem(unit)}/artifacts/{file_stem(name)}{_SUFFIX}"


def signal_hold(unit: str) -> str:
    """Return the path of a unit's hold on a signals ref."""
    return f"holds/{file_stem(unit)}{_SUFFIX}"


def _parse(stem: str) -> StateFile | None:
    match stem.split("/"):
        case [side, "units", unit] if side in _UNITS:
            return _decoded(_UNITS[side], unit)
        case ["observed", "units", unit, directory, name] if directory in _UNIT_DIRECTORIES:
            return _decoded(_UNIT_DIRECTORIES[directory], unit, name)
        case ["observed", "units", unit, "attestations"]:
            return _decoded(FileRole.ATTESTATIONS, unit)
        case ["desired", "promotions", name]:
            return _decoded(FileRole.PROMOTION, "", name)
    return _RECORDS.get(stem)


def _decoded(role: FileRole, unit_stem: str, name_stem: str = "") -> StateFile | None:
    unit = name_of_stem(unit_stem)
    name = name_of_stem(name_stem) if name_stem else ""
    return None if unit is None or name is None else StateFile(role, unit, name)
