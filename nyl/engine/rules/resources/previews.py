"""Decide which teardowns delete the resources of a preview's Command, and only those.

A Command, or "script", has two steps: `command` creates resources, and `teardown` deletes them. A preview's branch is
unreviewed, so its Command may manage the resources of a declared environment, such as `dev`. If both `pr-7` and `dev`
run `createdb shop`, removing the preview must not run `dropdb shop`. With `shop-$NYL_ENVIRONMENT` in both steps, it
must. Claims settle this elsewhere. For a Command without claims, this module guesses from the steps' text.
If `dev` has the same Command, the rule of `preview_separation.py` applies. For any other, the teardowns must be equal.

A "document" is a stored unit. Its `spec` may refer to other units' outputs, and its `resolved_spec` has their values.
Its "teardown inputs" are the fields `teardown`, `values` and `env`. A Command's "recorded" document is normally that of
its last success. Each execution that has failed since then has a document too.

To remove `pr-7`, `removal/teardowns/previews.py` asks these questions. The last three apply only without claims:

1. Which documents may have created resources? See `teardown_candidates`.
2. Would a document's teardown delete the resources of `dev`? If `declared_owner_of` says so, it is skipped.
   `may_have_declared_owner` is a cheaper test that comes first.
3. Did a failed execution change the teardown without mentioning `pr-7`? If so (`may_be_foreign`), it is skipped too.
4. Could a skipped teardown be needed after all? If so (`may_be_own`), nyl keeps the preview and asks the user.
"""

import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.model.traits import traits_of
from nyl.engine.rules.resources.attempts import attempts_of, may_exist, teardown_inputs
from nyl.engine.rules.resources.preview_separation import (
    Steps,
    deletes_nothing,
    has_name,
    selects_by_name,
    selects_by_output,
    selects_by_receipt,
    selects_by_variable,
)
from nyl.engine.rules.resources.selecting_text import selecting_text
from nyl.engine.rules.resources.twins import have_claims, strings
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit
from nyl.state.model.former_names import former_names
from nyl.units.commands.steps import arguments, teardown_step


class TeardownCandidate(Struct, frozen=True):
    """One teardown to run. If `must_succeed` is false, its failure is only reported as possible leftovers."""

    document: DesiredUnit
    must_succeed: bool = True


class DeployedScript(Struct, frozen=True):
    """A Command in one environment: the document that it would be torn down with, and the results of its runs."""

    document: DesiredUnit
    observed: ObservedUnit | None

    @property
    def address(self) -> UnitAddress:
        """The unit and its environment."""
        return UnitAddress(self.document.unit.name, self.document.unit.environment)

    @property
    def outputs(self) -> Data:
        """The outputs of its last success."""
        if self.observed is None or self.observed.receipt is None:
            return {}
        return self.observed.receipt.outputs


class Teardown(Struct, frozen=True):
    """The text that shows which resources a preview's Command would delete: its spec, and its steps' files."""

    unit: DeployedScript
    """The preview's Command, with the document whose teardown is in question."""
    command_lines: tuple[str, ...] = ()
    """The lines that may read a variable, from the files that `command` uses, such as `./up.sh`."""
    teardown_lines: tuple[str, ...] = ()
    """The same for `teardown`."""

    @property
    def steps(self) -> Steps:
        """The spec with its references unresolved, and the lines of its files."""
        return Steps(self.unit.document.spec, self.command_lines, self.teardown_lines)

    def differs_from(self, other: DeployedScript) -> bool:
        """Return whether the teardown of `other`, given the same files, receives other arguments."""
        own = replace(self.steps, spec=self.unit.document.resolved_spec)
        theirs = replace(self.steps, spec=other.document.resolved_spec)
        return own.teardown_arguments != theirs.teardown_arguments

    def selects_by(self, variable: str, other: Data) -> bool:
        """Return whether a variable separates this Command's resources from those of the spec `other`.

        NYL_UNIT does so if both Commands run `createdb $NYL_UNIT`, and tear down with `dropdb $NYL_UNIT`.
        """
        # The commands can differ because a template wrote the value into them, as in `createdb pr-7`. It is then
        # enough that the teardown reads the variable.
        if self.unit.document.spec.get("command") != other.get("command"):
            return self.steps.teardown_reads(variable)
        return self.steps.both_read(variable)


def teardown_candidates(
    unit: DeployedScript, has_other_files: Callable[[DesiredUnit], bool]
) -> list[TeardownCandidate]:
    """Return the teardowns to run: the recorded one, then those of failed executions, newest first.

    A failed execution is included if it may have created other resources, because no operator cleans up after a
    preview. `has_other_files` returns whether its teardown's files differ from those in the recorded commit.
    """
    recorded = unit.document
    candidates = [TeardownCandidate(recorded)] if "teardown" in recorded.spec else []
    failed_executions = attempts_of(recorded, unit.observed).versions
    for failed in reversed(failed_executions):
        if "teardown" not in failed.spec:
            continue
        if _may_declare_other_resources(failed, recorded) or has_other_files(failed):
            # This teardown may fail: its script may be broken, and often deletes the same resources again.
            candidates.append(TeardownCandidate(failed, must_succeed=False))
    return candidates


def replaced_teardown_warning(before: DeployedScript, unit: RenderedUnit) -> Diagnostic | None:
    """Warn if a deployment has changed a Command's teardown inputs. `unit` has just succeeded, and replaces `before`.

    A success makes nyl forget the earlier executions, so their teardowns never run.
    """
    document = before.document
    if not may_exist(document, before.observed):
        return None
    failed_executions = attempts_of(document, before.observed).versions
    for earlier in (document, *failed_executions):
        is_replaced = "teardown" in earlier.spec and teardown_inputs(earlier.spec) != teardown_inputs(unit.spec)
        # Claims need no warning: if one is dropped, the preview runs the old teardown before it deploys.
        if not is_replaced or have_claims(earlier.spec, unit.spec):
            continue
        commit = earlier.source_commit[:12]
        preview = document.unit.environment
        return Diagnostic(
            Code.TEARDOWN_INCOMPLETE,
            f"unit {unit.name} of {preview} has another `teardown`, `values` or `env` than in commit {commit}, so its "
            "removal may leave that commit's resources behind",
            "if a resource was renamed or dropped, delete it manually; if the unit lists its resources in "
            "`spec.claims`, nyl does that for you",
            Severity.WARNING,
            preview,
            unit.name,
            unit.location,
        )
    return None


def may_have_declared_owner(teardown: Teardown) -> bool:
    """Return whether to call `declared_owner_of`, which needs every declared environment's state."""
    # Equal outputs would reveal an owner, and only the declared environments' states can rule that out.
    if teardown.unit.outputs:
        return True
    # If only the teardown reads NYL_ENVIRONMENT, `command` may have created the same resources as in `dev`.
    if teardown.steps.teardown_reads("NYL_ENVIRONMENT") and not teardown.steps.both_read("NYL_ENVIRONMENT"):
        return True
    return lacks_own_name(teardown)


def declared_owner_of(teardown: Teardown, declared: Iterable[DeployedScript]) -> DeployedScript | None:
    """Return the Command of a declared environment whose resources a preview's teardown would delete, if any."""
    return next((other for other in declared if _would_delete_resources_of(teardown, other)), None)


def may_be_own(teardown: Teardown, owner: DeployedScript) -> bool:
    """Return whether a teardown that would be skipped for `owner` may delete the preview's own resources after all.

    That is so if it has other arguments, or a variable whose value can differ in the preview, such as NYL_ENVIRONMENT.
    The difference may be only a size or a tag, so this is a reason to ask the user, and never a reason to delete.
    """
    spec = teardown.unit.document.resolved_spec
    if "teardown" not in spec:
        return False
    env = spec.get("env") or {}
    # A tool may read a variable that no step mentions, such as HELM_NAMESPACE.
    is_named_in_env = has_name(str(env.get("values")), teardown.unit.document.unit.environment)
    if is_named_in_env or teardown.differs_from(owner):
        return True
    # `passthrough` and `optional` list variables, or patterns such as `CI_*`, whose values come from the runner.
    varying_variables = ("NYL_ENVIRONMENT", *env.get("passthrough", ()), *env.get("optional", ()))
    command_arguments = arguments(spec["command"])
    teardown_arguments, _is_idempotent = teardown_step(spec)
    lines = (*command_arguments, *teardown_arguments, *teardown.command_lines, *teardown.teardown_lines)
    words = {word for line in lines for word in re.findall(r"\w+", line)}
    return any(fnmatchcase(word, pattern) for word in words for pattern in varying_variables)


def adds_own_claim(corrected: DesiredUnit, recorded: DesiredUnit) -> bool:
    """Return whether a Command gets its first claims, and one of them contains the preview's name, as `db/pr-7` does.

    `corrected` is the document that `nyl preview down --source` uses in place of the recorded one.
    """
    if not traits_of(recorded.unit).declares_claims or "claims" in recorded.spec:
        return False
    return any(has_name(claim, recorded.unit.environment) for claim in corrected.spec.get("claims", ()))


def may_be_foreign(failed: Teardown, recorded: DesiredUnit) -> bool:
    """Return whether a failed execution's teardown may delete resources that are not the preview's.

    That is so if its teardown inputs are new and do not mention the preview's name. Such an execution often fails
    because it names resources that already exist.
    """
    document = failed.unit.document
    is_changed = teardown_inputs(document.resolved_spec) != teardown_inputs(recorded.resolved_spec)
    return is_changed and lacks_own_name(failed)


def _selects_by_environment(spec: Data, other: Data) -> bool:
    """Return whether equal teardowns in two environments delete separate resources, because they read NYL_ENVIRONMENT.

    This is the rule of `Teardown.selects_by` for two specs without their files.
    """
    if spec.get("command") != other.get("command"):
        return Steps(spec).teardown_reads("NYL_ENVIRONMENT")
    return Steps(spec).both_read("NYL_ENVIRONMENT")


def lacks_own_name(teardown: Teardown) -> bool:
    """Return whether the preview's name occurs neither in the `teardown` step nor in anything that the step reads."""
    if teardown.steps.teardown_reads("NYL_ENVIRONMENT"):
        return False
    document = teardown.unit.document
    spec = document.resolved_spec
    env = spec.get("env") or {}
    variables = env.get("values") or {}
    # NYL_INPUTS and NYL_RECEIPT point to the files in which the step receives the unit's `values` and its outputs.
    content_by_variable = {**variables, "NYL_INPUTS": spec.get("values"), "NYL_RECEIPT": teardown.unit.outputs}
    read_content = [
        content for variable, content in content_by_variable.items() if teardown.steps.teardown_reads(variable)
    ]
    # Search only the step and what it reads. An unused variable with the preview's name selects no resource.
    step_text = selecting_text(strings(spec.get("teardown")))
    return not has_name(f"{step_text} {read_content}", document.unit.environment)


def _would_delete_resources_of(teardown: Teardown, other: DeployedScript) -> bool:
    in_preview = teardown.unit.document
    if _is_same_command(in_preview, other.document) and not _is_separate_from(teardown, other):
        return True
    # Otherwise, only an equal teardown is known to name the same resources.
    if teardown_inputs(in_preview.resolved_spec) != teardown_inputs(other.document.resolved_spec):
        return False
    if _selects_by_environment(in_preview.spec, other.document.spec):
        return False
    outputs = teardown.unit.outputs
    # Equal outputs identify the same resources, whatever else the teardown reads.
    if outputs and outputs == other.outputs:
        return True
    return not _can_tell_apart(teardown, other.document)


def _is_same_command(one: DesiredUnit, other: DesiredUnit) -> bool:
    return not {one.unit.name, *former_names(one)}.isdisjoint({other.unit.name, *former_names(other)})


def _is_separate_from(teardown: Teardown, other: DeployedScript) -> bool:
    """Apply the rule of `is_separate`, and check that the name or the output really differs from that of `other`."""
    steps = teardown.steps
    preview = teardown.unit.document.unit.environment
    if deletes_nothing(steps) or selects_by_variable(steps, preview):
        return True
    has_equal_outputs = teardown.unit.outputs == other.outputs
    if selects_by_receipt(steps) and not has_equal_outputs:
        return True
    has_own_argument = selects_by_name(steps, preview) or selects_by_output(steps, preview)
    return has_own_argument and teardown.differs_from(other)


def _can_tell_apart(teardown: Teardown, declared: DesiredUnit) -> bool:
    """Return whether a teardown that equals that of `declared` may still delete other resources."""
    in_preview = teardown.unit.document
    if in_preview.resolved_spec.get("workingDir") != declared.resolved_spec.get("workingDir"):
        return True
    # The caller's `_selects_by_environment` searched only the specs. `selects_by` also searches the steps' files.
    if teardown.selects_by("NYL_ENVIRONMENT", declared.spec):
        return True
    if in_preview.unit.name != declared.unit.name and teardown.selects_by("NYL_UNIT", declared.spec):
        return True
    # The caller has ruled out equal outputs, so a teardown that reads them gets other values.
    return bool(teardown.unit.outputs) and teardown.steps.teardown_reads("NYL_RECEIPT")


def _may_declare_other_resources(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    """Return whether a failed execution's spec may cover resources that the recorded teardown would leave behind."""
    if failed.spec["teardown"] != recorded.spec.get("teardown") or _adds_claims(failed, recorded):
        return True
    has_other_inputs = teardown_inputs(failed.resolved_spec) != teardown_inputs(recorded.resolved_spec)
    return has_other_inputs and not _has_same_claims(failed, recorded)


def _adds_claims(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    if not have_claims(failed.spec, recorded.spec):
        return False
    added = set(failed.spec["claims"]) - set(recorded.spec["claims"])
    return bool(added)


def _has_same_claims(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
    return "claims" in failed.spec and set(failed.spec["claims"]) == set(recorded.spec.get("claims", ()))
