"""Present an environment's recorded runs to the choice of a rollback, reading each one only when it is needed."""

from collections.abc import Iterator, Mapping, Sequence, Set

from nyl.engine.commands.incidents.deployment_history import DeploymentHistory, RecordedRun
from nyl.engine.rules.rollbacks.history import History, PastRun
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget
from nyl.state.model.promotions import PromotionRecord


class PastReleases(History):
    """The `History` of a stored state."""

    def __init__(self, history: DeploymentHistory) -> None:
        self._history = history
        self._runs: dict[str, PastRun] = {}

    def runs(self) -> Iterator[PastRun]:
        """Yield the runs, newest first. Each pass yields the same objects."""
        for run in self._history.runs():
            yield self._runs.setdefault(run.revision.commit, _Run(self._history, run))

    def last_run_had_unchanged_inputs(self) -> bool:
        """Return whether the last units to run had unchanged inputs."""
        return self._history.last_run_had_unchanged_inputs()


class _Run(PastRun):
    def __init__(self, history: DeploymentHistory, run: RecordedRun) -> None:
        self.commit = run.source_commit
        self.at = run.revision.at
        self.pause = run.pause
        self._history = history
        self._run = run

    def execution_keys(self) -> Mapping[str, str]:
        return self._history.execution_keys(self._run)

    def promotions(self) -> Mapping[str, PromotionRecord]:
        return self._history.promotions(self._run)

    def restored_units(self) -> Sequence[str]:
        return self._history.restored_units(self._run)

    def resumed_units(self) -> Sequence[str]:
        return self._history.resumed_units(self._run)

    def executed_without_failure(self) -> bool:
        return self._history.executed_without_failure(self._run)

    def has_deployed(self, units: Set[str]) -> bool:
        return self._history.is_complete(self._run, units)

    def target(self) -> RollbackTarget:
        return self._history.target(self._run, frozenset())
