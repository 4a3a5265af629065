"""The Terraform and OpenTofu drivers. Each unit is a root module whose state is stored in its backend."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

from nyl.core.strict_json import finite, no_constant
from nyl.core.structs import replace
from nyl.project.records import UNITS
from nyl.units.claims import ClaimSource
from nyl.units.driver import (
    Capability,
    ExecutionContext,
    ReceiptFacts,
    RecoveryPolicy,
    ResolvedUnit,
    TeardownOrder,
)
from nyl.units.inputs import Inputs
from nyl.units.outcomes import (
    AwaitingApproval,
    FailureCategory,
    NativeOutcome,
    Outcome,
    Planned,
    PlanOutcome,
    Removed,
    Succeeded,
    TeardownOutcome,
    Verified,
    VerifyOutcome,
)
from nyl.units.terraform.declarations import (
    cache_declarations,
    cached_declarations,
    check_sensitive,
    parsed_declarations,
)
from nyl.units.terraform.errors import TerraformError
from nyl.units.terraform.inputs import unit_inputs, unit_schema
from nyl.units.terraform.ownership import claim_state, declared_state, recording_new_state
from nyl.units.terraform.plans import apply_plan, make_plan, plan_text, show_plan
from nyl.units.terraform.unsaved_states import kept_states
from nyl.units.terraform.workdir import Workdir, open_workdir, prepared, with_workspace

_MAX_LISTED = 3


class TerraformDriver:
    """Kind Terraform of units.gitops.nyl/v1."""

    api_version = UNITS
    kind = "Terraform"
    program = "terraform"
    behavior_version = 1
    default_timeout = timedelta(hours=1)
    reference_fields: tuple[str, ...] = ("/variables", "/backend")
    neutral_fields: tuple[str, ...] = ("lockfile",)

    def schema(self) -> Mapping[str, Any]:
        """Return the JSON Schema of the kind-specific spec fields."""
        return unit_schema(self.program)

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        """Support plans with digests, verification and teardown."""
        return frozenset({Capability.PLAN, Capability.DIGEST, Capability.VERIFY, Capability.TEARDOWN})

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Recover by applying again, because the Terraform state records the existing resources."""
        return RecoveryPolicy.CONVERGE

    def teardown_recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Recover by destroying again, because the Terraform state records the remaining resources."""
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        """Return the module's files and the variable files."""
        return unit_inputs(spec, self.program)

    def claims(self, spec: Mapping[str, Any], source: ClaimSource) -> tuple[str] | None:
        """Return the unit's Terraform state, if its location is static."""
        return declared_state(self.program, spec, source)

    def plan(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Create a plan without locking the state."""
        return self._plan(unit, context, destroy=False)

    def plan_teardown(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        """Create a destroy plan without locking the state."""
        return self._plan(unit, context, destroy=True)

    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        """Create a plan, check the approval, apply the plan and read the outputs."""
        try:
            with open_workdir(self.program, unit, context) as workdir:
                return _apply(workdir)
        except TerraformError as error:
            return error.with_effect

    def teardown(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, order: TeardownOrder
    ) -> TeardownOutcome:
        """Create a destroy plan, check the approval and apply the plan. Never returns Waiting."""
        try:
            with open_workdir(self.program, unit, context) as workdir:
                claim_state(workdir)
                plan = make_plan(workdir, destroy=True)
                shown = show_plan(workdir, plan)
                if context.approved_digest not in (None, shown.change.digest):
                    return AwaitingApproval(shown.change.digest)
                apply_plan(workdir, plan, shown.module.version)
                return Removed()
        except TerraformError as error:
            return error.with_effect

    def verify(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
        """Report drift if the plan has changes."""
        try:
            with open_workdir(self.program, unit, context) as workdir:
                plan = make_plan(workdir)
                if plan.is_empty and parsed_declarations(workdir):
                    return Verified(False)
                shown = show_plan(workdir, plan)
        except TerraformError as error:
            return error.without_effect
        drifted = not plan.is_empty and not shown.change.only_reads
        return Verified(drifted, _summarize(shown.change.steps) if drifted else "")

    def native(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, arguments: Sequence[str]
    ) -> NativeOutcome:
        """Initialize the module and return a command that uses the unit's state and variables."""
        try:
            workdir = with_workspace(prepared(self.program, unit, context))
            return replace(workdir.native(arguments), keeps=kept_states(workdir))
        except TerraformError as error:
            return error.without_effect

    def _plan(self, unit: ResolvedUnit, context: ExecutionContext, *, destroy: bool) -> PlanOutcome:
        try:
            with open_workdir(self.program, unit, context) as workdir:
                claim_state(workdir)
                plan = make_plan(workdir, destroy=destroy, lock=False)
                shown = show_plan(workdir, plan)
                destructions = tuple(context.readable(line.encode()).strip() for line in shown.change.destructions)
                change = shown.change
                return Planned(plan_text(workdir, plan), change.digest, destructions, change.resources, change.outputs)
        except TerraformError as error:
            return error.without_effect


class OpenTofuDriver(TerraformDriver):
    """Kind OpenTofu of units.gitops.nyl/v1."""

    kind = "OpenTofu"
    program = "tofu"


def _apply(workdir: Workdir) -> Succeeded | AwaitingApproval:
    instance = claim_state(workdir)
    approved = workdir.context.approved_digest
    if approved is not None and not workdir.workspace_exists:  # an outdated approval must not create the workspace
        digest = show_plan(workdir, make_plan(workdir)).change.digest
        if digest != approved:
            return AwaitingApproval(digest)
    workdir = with_workspace(workdir)
    plan = make_plan(workdir)
    module = None
    if approved is None:
        # A wrapper's empty plan is always read, because it could be hiding changes by rewriting the exit code.
        module = parsed_declarations(workdir) or (None if plan.is_empty else cached_declarations(workdir))
    if module is None:
        shown = show_plan(workdir, plan)
        if approved not in (None, shown.change.digest):
            return AwaitingApproval(shown.change.digest)
        module = shown.module
        cache_declarations(workdir, module)
    with recording_new_state(workdir, instance):
        outputs = apply_plan(workdir, plan, module.version)
    return Succeeded(_outputs(workdir, outputs), versions={workdir.binary.program: module.version})


def _outputs(workdir: Workdir, outputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the declared outputs, running `output -json` unless the apply reported all of them."""
    declared = workdir.unit.outputs
    if not outputs.keys() >= declared.keys():
        outputs = _query_outputs(workdir)
    # The module declares all of them (see check_declarations), and the state omits outputs that are null.
    return {name: outputs.get(name) for name in declared}


def _query_outputs(workdir: Workdir) -> Mapping[str, Any]:
    outputs = workdir.read_json("output", "-json", "-no-color", parse_float=finite, parse_constant=no_constant)
    try:
        check_sensitive({name: bool(output.get("sensitive")) for name, output in outputs.items()}, workdir)
        return {name: output["value"] for name, output in outputs.items()}
    except (AttributeError, KeyError, TypeError):
        message = f"`{workdir.binary.program} output -json` returned an unexpected format"
        raise TerraformError(message, FailureCategory.OUTPUTS) from None


def _summarize(steps: tuple[str, ...]) -> str:
    more = len(steps) - _MAX_LISTED
    return ", ".join([*steps[:_MAX_LISTED], *([f"and {more} more"] if more > 0 else [])]) or "its plan is not empty"
