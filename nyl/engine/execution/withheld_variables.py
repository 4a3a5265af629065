"""Warn about the runner's environment variables that a unit does not receive, but may need.

Suppose that the runner sets `KUBECONFIG`, and the unit's `spec.env` does not pass it on. The variable is then
*withheld*, and the unit may use another cluster than the operator meant. The executor calls `check_before_start` for
such known variables, and `named_in_output` after a failure, for any variable that the tool has asked for.
"""

from collections.abc import Iterable

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.units import CheckedUnit
from nyl.units.context import UnitContext
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.withheld import Choices, Preflight, Start, withheld_in_output, withheld_targets


class WithheldVariables(Struct, frozen=True):
    """Checks the withheld variables of one call of a unit's driver."""

    invocation: Invocation
    environment: str
    unit: CheckedUnit
    context: UnitContext
    is_editable: bool
    """Whether the user can edit the unit's spec. That is not so for a unit from nyl's state, as in a teardown."""

    def check_before_start(self, about_to_start: Start) -> tuple[list[Diagnostic], Failed | None]:
        """Return the warnings, and the failure of a unit that must not start without a variable."""
        from_driver = Preflight()
        if ask_driver := getattr(self.unit.driver, "check_before_start", None):
            from_driver = ask_driver(about_to_start, self.context)
        advice = self._advice()
        errors = [f"{each.problem}: {advice.fix(each)}" for each in from_driver.withheld if each.stops]
        if errors:
            # Without `TF_WORKSPACE` or a `-target`, the unit would change other resources than the operator meant.
            return [], Failed(FailureCategory.VARIABLES, retryable=True, message=". ".join(errors), started=False)
        workspace = self.invocation.workspace
        # These variables select a cluster or an account, such as KUBECONFIG.
        selecting_target = withheld_targets(about_to_start.spec, workspace.environ, workspace.config.runner_variables)
        warnings = [advice.warning(each) for each in (*selecting_target, *from_driver.withheld)]
        if self.is_editable:
            # These are problems in the unit's declaration.
            warnings += from_driver.warnings
        # Fail if this job lacks a GitHub secret that the unit needs. The driver lists those that its tool ignores.
        return warnings, about_to_start.failure(from_driver.unused)

    def named_in_output(self, failed: Failed, earlier: Iterable[Diagnostic]) -> list[Diagnostic]:
        """Warn about the withheld variables that a failed tool's output names, unless an `earlier` warning does."""
        if failed.category is FailureCategory.POLICY:
            return []  # The output is the policy's, which `spec.env` does not affect.
        about_unit = [each for each in earlier if each.unit in (self.unit.name, None)]
        warned = {name for each in about_unit for name in each.variables}
        # The context adds variables of its own, such as TMPDIR.
        candidates = self.context.withheld.difference(self.context.variables, warned)
        named = withheld_in_output(failed.detail, candidates, self.context.runner_variables)
        warnings = (self._advice().warning(each) for each in named)
        return [replace(each, environment=self.environment, unit=self.unit.name) for each in warnings]

    def _advice(self) -> Choices:
        """Return the ways in which the user can pass a variable to the unit, which determine a warning's fix."""
        rendered = self.invocation.rendered.get(self.environment)
        if self.is_editable and rendered is not None:
            return Choices.of(self.unit.rendered, rendered.environment, rendered.project.config)
        environment = self.invocation.workspace.worktree.environments.get(self.environment)
        if environment is None:
            return Choices(self.is_editable)
        return Choices(self.is_editable, environment.admission.passthrough)
