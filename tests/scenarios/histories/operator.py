"""The steps with which a careful person clears a stop, after looking at the resources."""

from dataclasses import dataclass, field

from tests.scenarios.convergence.model import ViolationError
from tests.scenarios.histories.system import Outcome, System

REASON = ("--reason", "Checked the resources")
MAX_RUNS = 8


@dataclass
class Operator:
    """`approved` has the environment and name of each unit that the next run may approve."""

    system: System
    is_routine: bool
    approved: set[tuple[str, str]] = field(default_factory=set)

    def run(self, *words: str, approved: set[tuple[str, str]], fault: str = "", target: str = "") -> Outcome:
        options = [f"--approve={environment}/{name}" for environment, name in sorted(approved)]
        names = {name for _, name in approved}
        return self.system.nyl(*words, *options, fault=fault, target=target, approved=names)

    def recover_all(self, outcome: Outcome) -> bool:
        """A failure before the first effect must clear without `nyl recover`, and so must any failure of OpenTofu."""
        unfinished = {name for name, _ in self.system.model.unfinished}
        failed = [unit for unit in outcome.units("failed") if unit[1] in unfinished]
        interrupted = outcome.units("tearing-down")  # No teardown of these histories waits for another system.
        recovered = [self.recover(*unit) for unit in (*failed, *outcome.units("uncertain"), *interrupted)]
        return any(recovered)

    def recover(self, environment: str, name: str) -> bool:
        outcome = self.system.nyl("recover", "-e", environment, "--unit", name, "--retry", *REASON)
        if outcome.code == 0:
            self.system.model.recover(name)
        return outcome.code == 0

    def run_skipped(self, outcome: Outcome) -> bool:
        """Run the scripts that a rollback reports as skipped, except for one-off scripts."""
        skipped = [each for each in outcome.report["diagnostics"] if each["code"] == "NYL-UNIT-SKIPPED"]
        for each in skipped:
            environment, name = each["environment"], each["unit"]
            if not self.system.model.declarations[name].one_off:
                words = ("reconcile", "-e", environment, "--unit", name, "--reapply", *REASON)
                self.run(*words, approved={(environment, name)})
        return bool(skipped)

    def decide_teardown(self, outcome: Outcome) -> bool:
        """Look at the resource of a unit that nyl does not tear down unasked, and tear it down or forget it."""
        model = self.system.model
        waiting = outcome.units("pending-teardown")
        consumers_first = sorted(waiting, key=lambda unit: bool(model.users(model.declarations[unit[1]].resource)))
        for environment, name in consumers_first:
            if name not in model.started:
                raise ViolationError("blocked", f"{name} never started, but waits for an operator")
            remove_unit = self._tear_down if self._is_disposable(name) else self._forget
            if remove_unit(environment, name):
                self.approved.discard((environment, name))
                return True
        return False

    def _tear_down(self, environment: str, name: str) -> bool:
        if self.is_routine and name in self.system.model.succeeded:
            raise ViolationError("blocked", f"{name} needs `nyl teardown` after a routine change")
        approved = self.approved & {(environment, name)}
        return self.run("teardown", "-e", environment, "--unit", name, approved=approved).code == 0

    def _forget(self, environment: str, name: str) -> bool:
        if self.system.model.decommissioned:
            # Only a leaving unit can be forgotten, and no reconcile may have recorded that it left.
            self.system.nyl("reconcile", "-e", environment, "--leaving")
        outcome = self.system.nyl("state", "forget", "-e", environment, "--unit", name)
        if outcome.code == 0:
            self.system.model.forget(name)
        return outcome.code == 0

    def _is_disposable(self, name: str) -> bool:
        """Whether a unit's resource is its own, and is either unused and unwanted or due for a replacement."""
        model = self.system.model
        unit = model.declarations[name]
        if not model.owns(unit):
            return False
        if kinds := model.wanted_kinds(unit.resource):
            return model.resources[unit.resource].kind not in kinds
        return not model.users(unit.resource)
