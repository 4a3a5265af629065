"""Build and parse the names of an environment's refs, and the file paths on them.

For example, `desired/units/db.yaml` and `observed/units/db.yaml` are files on the *state refs*. The lease and the
per-run refs of `dev` are its *coordination refs*, such as `PREFIX/dev/lease` and `PREFIX/dev/runs/RUN`.

Unit and artifact names are arbitrary text. A file name keeps letters, digits, `-`, `_` and `.`; every other character,
a leading dot, and the dot of a final `.yaml` are percent-encoded. The encoding is injective, cannot escape its
directory, and keeps the directory of unit `a.yaml` distinct from the file of unit `a`.
"""

import re
from enum import StrEnum
from functools import lru_cache
from urllib.parse import quote, unquote

from msgspec import Struct

from nyl.project.resources import StateLocation

_PLAIN = re.compile(r"[a-z0-9_-][a-z0-9_.-]*", re.IGNORECASE | re.ASCII)
_SUFFIX = ".yaml"

RUN_FILE = "run.yaml"
LEASE_FILE = "lease.yaml"


class RunRefKind(StrEnum):
    """The kinds of per-run ref."""

    RUNS = "runs"
    SIGNALS = "signals"
    EVIDENCE = "evidence"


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


class StateRefs(Struct, frozen=True):
    """Names of the refs of one environment's state at one location."""

    environment: str
    location: StateLocation

    @property
    def desired(self) -> str:
        """The state ref with desired documents."""
        return self.location.desired_ref

    @property
    def observed(self) -> str:
        """The state ref with observed documents; may be the desired ref."""
        return self.location.observed_ref

    @property
    def state(self) -> tuple[str, ...]:
        """The state refs, each once."""
        return tuple(dict.fromkeys((self.desired, self.observed)))

    @property
    def shared(self) -> bool:
        """Whether desired and observed documents live on one ref."""
        return self.desired == self.observed

    @property
    def lease(self) -> str:
        """The ref that holds the lease."""
        return f"{self._coordination}lease"

    def run(self, run: str) -> str:
        """Return the ref that a run keeps its record and checkpoints on."""
        return self._of_run(RunRefKind.RUNS, run)

    def signals(self, run: str) -> str:
        """Return the ref that carries holds to a live run."""
        return self._of_run(RunRefKind.SIGNALS, run)

    def evidence(self, run: str) -> str:
        """Return the ref that keeps a dead run's checkpoints while an uncertain unit may need them."""
        return self._of_run(RunRefKind.EVIDENCE, run)

    @property
    def patterns(self) -> tuple[str, ...]:
        """The patterns to fetch: state refs, the lease and per-run refs."""
        return (*self.state, self.lease, *(f"{self._coordination}{kind.value}/*" for kind in RunRefKind))

    @property
    def patterns_shown(self) -> str:
        """The coordination refs as one pattern, for messages."""
        return f"{self._coordination}*"

    def parse_run(self, ref: str) -> tuple[RunRefKind, str] | None:
        """Return a per-run ref's kind and run; None for any other ref."""
        directory, _, run = ref.removeprefix(self._coordination).partition("/")
        known = ref.startswith(self._coordination) and directory in set(RunRefKind) and run and "/" not in run
        return (RunRefKind(directory), run) if known else None

    def is_coordination(self, ref: str) -> bool:
        """Check whether a ref is under the coordination prefix."""
        return ref.startswith(self._coordination)

    def colliding(self, ref: str) -> str | None:
        """Return the state or lease ref that has a directory/file conflict with `ref`, if any."""
        own = (*self.state, self.lease)
        return next((name for name in own if ref.startswith(f"{name}/") or name.startswith(f"{ref}/")), None)

    @property
    def coordination_folder(self) -> str:
        """The common prefix of the lease and per-run refs."""
        return self._coordination.removesuffix("/")

    def is_own(self, ref: str) -> bool:
        """Check whether a ref is one of the environment's."""
        return ref in self.state or ref == self.lease or self.parse_run(ref) is not None

    @property
    def _coordination(self) -> str:
        return f"{self.location.coordination_prefix}/{self.environment}/"

    def _of_run(self, kind: RunRefKind, run: str) -> str:
        return f"{self._coordination}{kind.value}/{run}"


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
