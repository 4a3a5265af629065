"""Keep a preview from executing a Command that needs `claims` and has none.

`nyl preview up` rejects such a commit before it starts, but `nyl reconcile -e pr-7 --source HEAD` also executes units.
Only the Command itself fails, so a run can still repair the other units of a preview that an older release created.
"""

from collections.abc import Mapping

from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.preview_templates import lacks_claims, missing_claims_errors
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.plans.permissions import Permission
from nyl.state.model.documents import DesiredUnit
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import Failed, FailureCategory, Outcome


class PreviewExecutor:
    """Executes a preview's units. It reads the other environments when it is created, so no unit may be running."""

    def __init__(self, executor: UnitExecutor, prepared: PreparedEnvironment) -> None:
        self._executor = executor
        self._prepared = prepared
        self._refusals = _refusals(executor.invocation.states, prepared)

    def __call__(self, unit: CheckedUnit, document: DesiredUnit, receipt: ReceiptFacts, allowed: Permission) -> Outcome:
        """Execute a unit, or fail without effects if it needs claims."""
        refusal = self._refusals.get(unit.name)
        if refusal is None:
            return self._executor.execute(self._prepared, unit, document, receipt, allowed)
        warning = replace(refusal, severity=Severity.WARNING, environment=self._prepared.name, unit=unit.name)
        self._executor.warnings.append(warning)
        return Failed(FailureCategory.OWNERSHIP, retryable=True, message=refusal.message.rstrip("."), started=False)


def _refusals(states: States, prepared: PreparedEnvironment) -> Mapping[str, Diagnostic]:
    unclaimed = [unit for unit in prepared.units.values() if lacks_claims(unit)]
    project = prepared.rendered.project
    try:
        template = project.templates.get(prepared.environment.template or "")
        return missing_claims_errors(project, template, unclaimed, states)
    except NylError as error:
        # A check that cannot be made stops these Commands, but not the other units.
        return {unit.name: error.diagnostic for unit in unclaimed}
