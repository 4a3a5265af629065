"""Find out whether a run would replace a script that may be a migration with an older version.

Suppose that `grant` ran at commit B. `--source A` has an older version of it. So does a revert of B, but that is an
ordinary release, which runs the script. `engine/rules/executions/older_scripts.py` has the rules.
"""

from contextlib import suppress

from msgspec import Struct

from nyl.core import pointers
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.executions.older_scripts import may_change, protected_version
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.forks import Forks
from nyl.state.model.documents import DesiredUnit


class OlderScripts(Struct, frozen=True):
    """Compares the scripts of a run's source with their deployed versions."""

    prepared: PreparedEnvironment
    promotions: Promotions
    forks: Forks

    def newer_version(self, unit: CheckedUnit, ledger: Ledger) -> DesiredUnit | None:
        """Return a script's deployed document if the run goes behind it, and that needs a person's approval."""
        # A preview's data is disposable, and its branch is routinely rewritten.
        if not unit.traits.runs_scripts or self.prepared.environment.is_preview:
            return None
        deployed = protected_version(unit.rendered.spec, ledger.desired_of(unit.name), ledger.observed_of(unit.name))
        if deployed is None:
            return None
        # Naming a script with --unit approves its older version. A reader would run with older values, and so waits.
        if unit.recorded is not None:
            return None if unit.name in self.prepared.restoring else deployed
        if self._has_rolled_back_value(unit, deployed):
            return deployed
        # Without the deployed commit's history, the answer is None, and running the script would be a guess.
        if self._is_chosen(ledger) and self.forks.lacks_changes(unit.name, deployed.source_commit) is not False:
            return deployed
        return None

    def is_rollback(self, unit: CheckedUnit, ledger: Ledger) -> bool:
        """Return whether the run restores a commit that is known to be older than a script's deployed one."""
        if unit.recorded is not None:
            return unit.name in self.prepared.restoring
        recorded = ledger.desired_of(unit.name)
        if recorded is None or not self._is_chosen(ledger):
            return False
        return self.forks.is_older(unit.name, recorded.source_commit) is True

    def may_go_back(self, unit: CheckedUnit, ledger: Ledger) -> bool:
        """Return whether a script may need that approval once its producers have run."""
        deployed = self.newer_version(unit, ledger)
        if deployed is None:
            return False
        return may_change(unit.driver, self.promotions.spec(unit), self.prepared.inputs[unit.name].record, deployed)

    def _is_chosen(self, ledger: Ledger) -> bool:
        """Return whether --source, a pin or a rollback has selected the source commit."""
        return bool(self.prepared.environment.source.commit) or self.prepared.source.is_chosen(ledger.snapshot.pause)

    def _has_rolled_back_value(self, unit: CheckedUnit, deployed: DesiredUnit) -> bool:
        """Return whether the rollback of a promotion replaces one of a script's values, such as its image."""
        values = self.promotions.values(unit)
        for reference in unit.promotions:
            if reference.pointer not in values or not self.promotions.records[reference.path].rollback:
                continue
            with suppress(KeyError):  # The deployed version did not read the value.
                if pointers.get(deployed.resolved_spec, reference.pointer) != values[reference.pointer]:
                    return True
        return False
