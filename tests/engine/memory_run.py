"""The real steps of a reconcile, without a repository, a lease or drivers."""

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from nyl.engine.commands.deploy.reconcile_run import ReconcileRun, _Work
from nyl.engine.execution.scheduling.agenda import RunOutcome
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.execution.scheduling.scheduler import Scheduler
from nyl.engine.model.requests import ReconcileRequest, Selection
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.removal.teardowns.agenda import TeardownAgenda
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.plans.limits import RunLimits
from nyl.engine.run.conclusion import Conclusion
from nyl.engine.run.run import Run
from nyl.project.config import ProjectConfig
from nyl.state.model.snapshot import Landed
from nyl.units.outcomes import Outcome


class MemoryRun(ReconcileRun):
    """Runs resolved units through `Run.report`. `session` receives the checkpoints; `options` go to the scheduler."""

    def __init__(
        self,
        prepared: PreparedEnvironment,
        resolver: Resolver,
        agenda: TeardownAgenda,
        only: frozenset[str] | None,
        session: Any,
        execute: Callable[..., Outcome],
        options: Mapping[str, Any],
    ) -> None:
        self._prepared, self._only = prepared, only
        self._work = _Work(
            resolver,
            agenda.coordinator.removals,
            RunLimits(only=only),
            own_inputs=None,
            rotations=None,
            warnings=(),
            teardown_agenda=agenda,
        )
        self._scheduling, self._fail_fast = options, options.get("fail_fast", False)
        self._request = ReconcileRequest(Selection((prepared.name,)))
        self._outcome, self._warnings = RunOutcome(), []
        self._logs = None
        self._invocation = SimpleNamespace(load_policies=lambda: None)
        session.snapshot = resolver.ledger.snapshot
        self._transaction = SimpleNamespace(lease=lambda: nullcontext(session))
        self._workspace = SimpleNamespace(cancelled=lambda: options["cancellation"].cancelled, config=ProjectConfig())
        self._recorded = SimpleNamespace(read=agenda.runner.read)
        self._executor = SimpleNamespace(
            execute=lambda _, *rest: execute(*rest),
            inspect=None,
            claims=None,
            warnings=(),
            policy_results={},
            destroyed={},
        )

    def conclusion(self) -> Conclusion:
        """Run the units and return the conclusion that a real run would commit."""
        with patch("nyl.engine.run.run.open_executor", return_value=nullcontext(self._executor)):
            Run.report(self)
        return self._conclusion

    def _resolve(self, snapshot: object, executor: object) -> RunFacts:
        return self._work.removals.facts

    def _scheduler(self, session: Any, facts: RunFacts) -> Scheduler:
        return Scheduler(session, facts, **self._scheduling)

    def _commit(self, session: object, facts: RunFacts, executor: object, conclusion: Any) -> Any:
        self._conclusion = conclusion
        return SimpleNamespace(conclusion=conclusion, landed=Landed(None, None), diagnostics=())
