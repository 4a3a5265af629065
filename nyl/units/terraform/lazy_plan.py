"""Answer questions about a saved plan, and run `terraform show` only if needed, because it starts the providers.

For example, `LazyPlan(workdir, make_plan(workdir)).confirm()` reads the plan only if an approval or policy needs it.

Before an apply, `checked_declarations` compares the module's outputs and variables, and the tool's version, with the
unit's spec. It uses the first of these sources that works. Each raises TerraformError on a mismatch:

    parsed_declarations    reads the module's files, unless a shim or a wrapper script hides the tool's version
    cached_declarations    has the result of an earlier `show`
    show                   asks the tool
"""

import time
from dataclasses import dataclass
from typing import Any

from nyl.units.context import is_preview
from nyl.units.outcomes import AwaitingApproval, Failed, Planned, ResourceAction
from nyl.units.terraform.builds import without_built_values
from nyl.units.terraform.changes import ShownPlan
from nyl.units.terraform.module_declarations import (
    ModuleDeclarations,
    cache_declarations,
    cached_declarations,
    parsed_declarations,
)
from nyl.units.terraform.ownership import format_version
from nyl.units.terraform.plans import SavedPlan, empty_plan, make_plan, plan_text, show_plan, with_document
from nyl.units.terraform.replacements import keeps_resources
from nyl.units.terraform.withheld_inputs import check_withheld_inputs
from nyl.units.terraform.workdir import Workdir


@dataclass
class LazyPlan:
    """A saved plan, and what has been read from it so far. `uses_mocks` refers to Terragrunt's `mock_outputs`."""

    workdir: Workdir
    saved: SavedPlan
    uses_mocks: bool = False
    _shown: ShownPlan | None = None

    def show(self) -> ShownPlan:
        """Read the plan's changes and the module's declarations once.

        Raises TerraformError if the tool's version or, except in a teardown, the outputs do not match the unit's spec.
        """
        if self._shown is None:
            self._shown = empty_plan(self.workdir, self.saved)  # None unless the result is known without `show -json`
        if self._shown is None:
            self._shown = show_plan(self.workdir, self._saved_with_json())
        return self._shown

    @property
    def partial_reason(self) -> str:
        """The reason that the plan leaves out part of the configuration, or ''. It starts no process."""
        if self.saved.partial:
            return self.saved.partial
        if self.saved.document is None:
            return ""  # Only -allow-deferral defers changes, and with it `make_plan` always reads the JSON plan.
        return "" if self.show().complete else "deferred changes"

    @property
    def state_version(self) -> str:
        """The version of the state from which the plan was made, such as `lineage d0d3..., serial 2`, or ''."""
        state = self.saved.prior_state
        return format_version(state.lineage, state.serial) if state else ""

    @property
    def keeps_resources(self) -> bool:
        """Whether the apply would not delete, replace or recreate a resource."""
        state = self.saved.prior_state
        return keeps_resources(self.show().change.resources, state.addresses if state else ())

    def creates_in_empty_state(self) -> bool:
        """Return whether the plan creates resources in a state that has none, as it would with a wrong workspace."""
        state = self.saved.prior_state
        if state is None or state.addresses:
            return False
        # Imports in the same plan are no exception, because `import` blocks often remain after they were applied.
        return any(each.action is ResourceAction.CREATE for each in self.show().change.resources)

    def planned_without_text(self) -> Planned:
        """Describe the plan for approvals and policies. Its text is left empty, because it can take another `show`."""
        change = self.show().change
        readable = self.workdir.context.readable
        destructions = tuple(readable(line.encode()).strip() for line in change.destructions)
        document = b"" if self.saved.is_empty else self._saved_with_json().json
        planned = Planned(
            "",
            change.digest,
            destructions,
            change.resources,
            change.outputs,
            change.values,
            document=document,
            state_version=self.state_version,
            outline=change.outline,
            former_digest=change.former_digest,
            former_outline=change.former_outline,
        )
        unit = self.workdir.unit
        if "prepare" not in unit.spec:
            return planned
        # `prepare` rarely builds the same bytes twice, so an approval of the plan's values would not match a later
        # plan. The digest therefore covers only the plan's inputs and actions.
        return without_built_values(planned, self._saved_with_json().document, unit, self.workdir.context.execution_key)

    def text(self) -> str:
        """Return the human-readable plan."""
        return plan_text(self.workdir, self.saved)

    def failed_checks(self) -> dict[str, tuple[str, ...]]:
        """Return the messages of each failed check."""
        from nyl.units.terraform.checks import failed_checks, may_have_checks

        if not may_have_checks(self.workdir):
            return {}
        return failed_checks(self._saved_with_json().document, self.workdir.context.readable)

    def only_reruns_scripts(self) -> bool:
        """Return whether every plan would have these changes. This may plan again, which overwrites the plan file."""
        from nyl.units.terraform.reruns import only_reruns_scripts

        def plan_again() -> Any:
            time.sleep(1)  # Two plans in the same second would agree on a formatted time.
            return with_document(self.workdir, make_plan(self.workdir, lock=False)).document

        return only_reruns_scripts(self.show().change.resources, self._saved_with_json().document, plan_again)

    def check_module(self) -> None:
        """Raise TerraformError if the module's declarations do not match the unit. This does not use the cache."""
        if parsed_declarations(self.workdir) is None:  # Both this call and `show` raise on a mismatch.
            self.show()

    def check_preview_imports(self) -> None:
        """Raise TerraformError if a preview would import a resource, or destroy one that it has imported."""
        if is_preview(self.workdir.context) and not self.saved.is_empty and self.show().change.resources:
            from nyl.units.terraform.imports import refuse_imports

            refuse_imports(self.workdir, self._saved_with_json().document)

    def check_withheld_inputs(self) -> None:
        """Raise TerraformError if a resource may be harmed because the unit does not receive a `TF_VAR_` variable."""
        if not self.saved.is_empty:
            check_withheld_inputs(
                self.workdir, lambda: self.checked_declarations().variables, lambda: self._saved_with_json().json
            )

    def _saved_with_json(self) -> SavedPlan:
        """Return the saved plan with the output of `show -json`, as text in `json` and parsed in `document`."""
        self.saved = with_document(self.workdir, self.saved)
        return self.saved

    def confirm(self) -> Failed | AwaitingApproval | None:
        """Return None if approvals and policies allow the plan, or else the outcome that stops the unit."""
        return self.workdir.context.confirm(self.planned_without_text, self.text)

    def checked_declarations(self) -> ModuleDeclarations:
        """Return the module's declarations from its files, or else from the cache, or else from `show`.

        Raises TerraformError if the version or the outputs do not match the unit.
        """
        workdir = self.workdir
        if self._shown is None:
            declarations = parsed_declarations(workdir)
            # `is_empty` comes from the exit code of `plan`, which a wrapper script may rewrite. So skip the cache for
            # an empty plan, and let `show` confirm that it has no changes.
            if declarations is None and not self.saved.is_empty:
                declarations = cached_declarations(workdir)
            if declarations is not None:
                return declarations
        cache_declarations(workdir, self.show().module)
        return self.show().module
