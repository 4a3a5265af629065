"""Build and parse the names of an environment's refs.

The *state refs* hold the documents, whose paths are in `paths.py`. The lease and the per-run refs of `dev` are its
*coordination refs*, such as `PREFIX/dev/lease` and `PREFIX/dev/runs/RUN`.
"""

from enum import StrEnum

from msgspec import Struct

from nyl.project.resources import StateLocation


class RunRefKind(StrEnum):
    """The kinds of per-run ref."""

    RUNS = "runs"
    SIGNALS = "signals"
    EVIDENCE = "evidence"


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
