"""Warn about the runner's environment variables that a unit does not receive, but may need.

Suppose that the runner sets `TF_WORKSPACE`, and the unit's `spec.env` does not pass it on. The variable is then
*withheld*, and the unit may use another workspace than the operator meant. The executor calls `check_before_start` for
such known variables. After a failure, `replaced_credentials` and `named_in_output` report those that may be the cause.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.resources import Admission
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.targets import TargetVariables, target_variables
from nyl.units.withheld import Advisor, Preflight, Start, Withheld, withheld_in_output

if TYPE_CHECKING:
    from nyl.units.context import UnitContext


def targets_of(workspace: Workspace, environment: str, spec: Mapping[str, Any]) -> TargetVariables:
    """Apply the working tree's settings, because the commit of a teardown or a rollback may predate them."""
    declared = workspace.worktree.environments.get(environment)
    admission = declared.admission if declared else Admission()
    return target_variables(spec, workspace.environ, workspace.config.runner_variables, admission.passthrough)


class WithheldVariables(Struct, frozen=True):
    """Checks the withheld variables of one call of a unit's driver."""

    invocation: Invocation
    environment: str
    unit: CheckedUnit
    context: UnitContext
    is_editable: bool
    """Whether the user can edit the unit's spec. That is not so for a unit from nyl's state, as in a teardown."""
    targets: TargetVariables

    def check_before_start(self, about_to_start: Start) -> tuple[list[Diagnostic], Failed | None]:
        """Return warnings, and a failure if the unit must not start. `about_to_start` has its spec and operation."""
        # 1. Ask the driver which withheld variables matter to its tool. Without this optional method, none does.
        findings = Preflight()
        if ask_driver := getattr(self.unit.driver, "check_before_start", None):
            findings = ask_driver(about_to_start, self.context)
        advice = self._advice()
        # 2. Fail if the unit would change other resources than the operator meant, as without `TF_WORKSPACE`.
        errors = [f"{variable.problem}: {advice.fix(variable)}" for variable in findings.withheld if variable.stops]
        if errors:
            return [], Failed(FailureCategory.VARIABLES, retryable=True, message=". ".join(errors), started=False)
        # 3. Warn about the driver's other variables, and those such as KUBECONFIG that `admission` does not allow.
        warnings = [advice.warning(variable) for variable in (*self.targets.denied, *findings.withheld)]
        if self.is_editable:
            warnings += findings.warnings  # problems in the unit's declaration, which only an edit can fix
        # 4. Fail if this job lacks a GitHub secret that the unit requests, unless the tool would ignore that secret.
        missing_secret_failure = about_to_start.failure(unused=findings.unused)
        return warnings, missing_secret_failure

    def replaced_credentials(self) -> list[Diagnostic]:
        """Warn about the credentials for which a failed tool received invalid values."""
        return self._warnings(self.targets.replaced)

    def named_in_output(self, failed: Failed, earlier: Iterable[Diagnostic]) -> list[Diagnostic]:
        """Warn about the withheld variables that a failed tool's output names, unless an `earlier` warning does."""
        if failed.category is FailureCategory.POLICY:
            return []  # The output is the policy's, which `spec.env` does not affect.
        about_unit = [each for each in earlier if each.unit in (self.unit.name, None)]
        warned = {name for each in about_unit for name in each.variables}
        # Skip the variables that nyl sets for the unit itself, such as TMPDIR.
        candidates = self.context.withheld.difference(self.context.variables, warned)
        return self._warnings(withheld_in_output(failed.detail, candidates, self.context.runner_variables))

    def _warnings(self, variables: Iterable[Withheld]) -> list[Diagnostic]:
        warnings = (self._advice().warning(each) for each in variables)
        return [replace(each, environment=self.environment, unit=self.unit.name) for each in warnings]

    def _advice(self) -> Advisor:
        """Return the object that words a warning's fix, from the ways in which this unit can receive a variable."""
        rendered = self.invocation.rendered.get(self.environment)
        if self.is_editable and rendered is not None:
            return Advisor.of(self.unit.rendered, rendered.environment, rendered.project.config)
        environment = self.invocation.workspace.worktree.environments.get(self.environment)
        if environment is None:
            return Advisor(self.is_editable)
        return Advisor(self.is_editable, environment.admission.passthrough)
