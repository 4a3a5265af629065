"""The people in a history: they merge the change, follow up on the fault, and operate nyl until it exits 0."""

from functools import reduce

from tests.scenarios.convergence.model import ViolationError
from tests.scenarios.convergence.system import check_prediction
from tests.scenarios.histories.changes import BASE, CHANGES, Change, Source, edit, remove
from tests.scenarios.histories.enumeration import History
from tests.scenarios.histories.model import Model
from tests.scenarios.histories.operator import MAX_RUNS, REASON, Operator
from tests.scenarios.histories.system import Outcome, System

_RECONCILE = ("reconcile", "--allow-teardown", "--concurrency", "1")
_WITHOUT_EFFECT = ("unstarted", "held", "unapproved")


class Team:
    """Starts from a system in which `BASE` is deployed."""

    def __init__(self, system: System, history: History) -> None:
        self.system = system
        self.history = history
        self._operator = Operator(system, self._change.routine)
        self._is_rolling_back = False
        self._held: set[tuple[str, str]] = set()

    @property
    def _model(self) -> Model:
        return self.system.model

    @property
    def _change(self) -> Change:
        return CHANGES[self.history.change]

    # The change and the fault

    def deploy_change(self) -> None:
        """Merge the change, and reconcile once while the fault lasts."""
        fault, target = self.history.fault, self.history.target
        if fault == "unapproved" and target in BASE:
            self.system.push(self._guarded(BASE))
            self._reconcile()
        for source in self._change.commits:
            self.system.push(self._guarded(source))
        if fault == "held":
            self._hold(target)
        if fault == "none" and self._change.routine:
            codes = [self._apply_plan().code for _ in range(self._change.runs)]
            if codes[-1] != 0:
                raise ViolationError("blocked", "a routine change did not finish, although nothing failed")
        elif self._reconcile(fault=fault, target=target).code < 0:
            for environment in self._environments():
                self.system.nyl("lease", "break", "-e", environment, *REASON)

    def _guarded(self, source: Source) -> Source:
        """The source with `approval: manual` on the target, if the fault is a missing approval."""
        if self.history.fault == "unapproved" and self.history.target in source:
            return edit(source, self.history.target, manual=True)
        return source

    def _hold(self, name: str) -> None:
        environment = BASE.get(name, self._model.declarations[name]).environment
        if self.system.nyl("hold", "-e", environment, "--unit", name, *REASON).code == 0:
            self._held.add((environment, name))

    def _apply_plan(self) -> Outcome:
        plan = self.system.nyl("plan", "-e", "dev", "--preview")
        if plan.mentions("--allow-dependents"):
            raise ViolationError("blocked", "the plan of a routine change asks for --allow-dependents")
        outcome = self._reconcile("--plan", self.system.save(plan))
        if not self.system.release:  # A release's false plan must not make `--against` skip the history.
            check_prediction(plan.report, outcome.report)
        return outcome

    # The follow-up

    def follow_up(self, follow_up: str) -> None:
        """React to the fault, which has ended, and then finish the remaining work."""
        model, target = self._model, self.history.target
        match follow_up:
            case "revert":
                self.system.push(BASE)
            case "rollback":
                model.roll_back(BASE)
                self._is_rolling_back = True
            case "edit":
                self.system.push(edit(model.source, target, version=9))
            case "remove":
                self.system.push(remove(model.source, target))
            case "teardown-all":
                model.decommissioned = True
        if not (model.decommissioned or model.can_converge()):
            self._operate(runs=2)
        elif self._operate(MAX_RUNS):
            self._retry_skipped_units()
            model.check_orphans()
        elif model.decommissioned and model.retained:
            # The producers of a retained unit must stay, also in later runs.
            self._tear_down_all()
            self._reconcile()
        else:
            raise ViolationError("stuck", "no step of an operator leads to exit code 0")

    def _retry_skipped_units(self) -> None:
        """Allowing a failed migration to run again must not make the rollback run its older version."""
        if self.history.target in self._model.skipped and self._operator.recover("dev", self.history.target):
            self._reconcile()

    # The operator

    def _operate(self, runs: int) -> bool:
        """Run nyl and take the usual steps in between. Return whether it exited 0 without holds."""
        for _ in range(runs):
            outcome = self._tear_down_all() if self._model.decommissioned else self._reconcile()
            if outcome.code == 0 and not self._held:
                return True
            steps = [self._resume(outcome), self._operator.recover_all(outcome), self._approve(outcome)]
            has_progressed = outcome.has_run_scripts or outcome.units("removed")
            if not (any(steps) or has_progressed or self._operator.decide_teardown(outcome)):
                break
        return False

    def _resume(self, outcome: Outcome) -> bool:
        # `teardown --all` holds the units that it has torn down, and they are meant to stay held.
        reported = () if self._model.decommissioned else outcome.units("held")
        held, self._held = self._held.union(reported), set()
        for environment, name in sorted(held):
            self.system.nyl("resume", "-e", environment, "--unit", name)
        return bool(held)

    def _approve(self, outcome: Outcome) -> bool:
        waiting = set(outcome.units("awaiting-approval"))
        if self.history.fault == "unapproved":
            waiting |= {unit for unit in outcome.units("pending-teardown") if unit[1] == self.history.target}
        is_new = bool(waiting - self._operator.approved)
        self._operator.approved = waiting
        return is_new

    # Commands

    def _environments(self) -> list[str]:
        return sorted({"dev"} | {unit.environment for unit in self._change.commits[-1].values()})

    def _reconcile(self, *options: str, fault: str = "", target: str = "") -> Outcome:
        if self._is_rolling_back:
            outcome = reduce(Outcome.followed_by, map(self._roll_back, self._environments()))
        else:
            selection = [word for name in self._environments() for word in ("-e", name)]
            outcome = self._operator.run(
                *_RECONCILE, *selection, *options, approved=self._operator.approved, fault=fault, target=target
            )
        if self._change.routine and outcome.mentions("NYL-UNIT-MOVED"):
            raise ViolationError("blocked", "a routine change was treated as a move")
        if self._is_target_restored() and ("dev", self.history.target) in outcome.units("executed", "recovered"):
            raise ViolationError("needless", f"{self.history.target} ran, although its attempt changed nothing")
        if outcome.code == 0 and not (self._held or self._model.decommissioned):
            self._model.check_deployed()
        return outcome

    def _roll_back(self, environment: str) -> Outcome:
        """`--source` takes one environment at a time."""
        approved = {unit for unit in self._operator.approved if unit[0] == environment}
        return self._operator.run(
            *_RECONCILE, "-e", environment, "--source", self.system.first_commit, approved=approved
        )

    def _is_target_restored(self) -> bool:
        """Whether the target's original declaration is back after a fault that kept the unit from starting."""
        history = self.history
        return history.fault in _WITHOUT_EFFECT and history.target in BASE and self._model.source is BASE

    def _tear_down_all(self) -> Outcome:
        words = ("teardown", "-e", "dev", "--all", "--concurrency", "1", *REASON)
        return self._operator.run(*words, approved=self._operator.approved)
