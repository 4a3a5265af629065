"""Decide which teardowns delete the resources of a preview's Command, and only those.

No operator cleans up after a preview, so its failed executions are torn down too. Its branch is unreviewed, so a
Command may also turn out to manage the resources of a declared environment. Its `claims` settle that. Only a
Command without claims is judged by the text of its steps.
"""

import re
from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.rules.attempts import attempts_of, may_exist, teardown_inputs
from nyl.engine.rules.twins import both_steps_read, have_claims, teardown_reads, teardown_text
from nyl.project.units import SCRIPT_KIND, RenderedUnit, UnitAddress
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit
from nyl.units.commands.steps import arguments, teardown_step


class TeardownVersion(Struct, frozen=True):
    """A document whose teardown runs."""

    document: DesiredUnit
    must_succeed: bool = True


class DeployedScript(Struct, frozen=True):
    """A Command's documents, with the spec that it would be torn down with."""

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
    """One version of a preview's Command, with the unit's receipt."""

    unit: DeployedScript
    command_lines: tuple[str, ...] = ()
    """The lines of the command's files that may read a variable."""
    teardown_lines: tuple[str, ...] = ()

    def reads(self, variable: str) -> bool:
        """Return whether the teardown uses a variable, in its spec or in its files."""
        text = teardown_text(self._spec_with_files)
        return re.search(rf"\b{re.escape(variable)}\b", text) is not None

    def reads_in_both_steps(self, variable: str) -> bool:
        """Return whether both `command` and `teardown` use a variable, in the spec or in their files."""
        return both_steps_read(self._spec_with_files, variable)

    def selects_by(self, variable: str, other: Data) -> bool:
        """Return whether a name can select other resources than those of the spec `other`. Both steps must use it."""
        if self.unit.document.spec.get("command") != other.get("command"):
            return self.reads(variable)
        return self.reads_in_both_steps(variable)

    @property
    def _spec_with_files(self) -> Data:
        spec = self.unit.document.spec
        command = [spec.get("command"), *self.command_lines]
        teardown = [spec.get("teardown"), *self.teardown_lines]
        return {**spec, "command": command, "teardown": teardown}


def versions_to_tear_down(
    unit: DeployedScript, has_other_files: Callable[[DesiredUnit], bool]
) -> list[TeardownVersion]:
    """Return a Command's recorded document and its failed executions, in the order of their teardowns.

    The failed executions follow the recorded teardown, newest first. Their teardowns may fail, because their scripts
    may be broken, and because they often delete the same resources again.
    """
    recorded = unit.document
    versions = [TeardownVersion(recorded)] if "teardown" in recorded.spec else []
    failed_executions = attempts_of(recorded, unit.observed).versions
    for failed in reversed(failed_executions):
        if "teardown" not in failed.spec:
            continue
        if _may_declare_other_resources(failed, recorded) or has_other_files(failed):
            versions.append(TeardownVersion(failed, must_succeed=False))
    return versions


def replaced_teardown_warning(before: DeployedScript, unit: RenderedUnit) -> Diagnostic | None:
    """Warn if a Command has succeeded with other teardown inputs than those of its earlier executions."""
    document = before.document
    if not may_exist(document, before.observed):
        return None
    failed_executions = attempts_of(document, before.observed).versions
    for earlier in (document, *failed_executions):
        is_replaced = "teardown" in earlier.spec and teardown_inputs(earlier.spec) != teardown_inputs(unit.spec)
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


def may_have_owner(teardown: Teardown) -> bool:
    """Return whether `owner_of` is worth a fetch of the declared environments."""
    if teardown.unit.outputs:
        return True
    # A name that only the teardown reads does not show that the command created separate resources.
    if teardown.reads("NYL_ENVIRONMENT") and not teardown.reads_in_both_steps("NYL_ENVIRONMENT"):
        return True
    return lacks_own_name(teardown)


def owner_of(teardown: Teardown, declared: Iterable[DeployedScript]) -> UnitAddress | None:
    """Return the declared Command whose resources a preview's teardown would delete."""
    return next((other.address for other in declared if _would_delete_resources_of(teardown, other)), None)


def may_be_own(teardown: Teardown) -> bool:
    """Return whether a Command that looks shared mentions a variable that may differ in a preview.

    The variable may be only a tag or a credential, so this is a reason to ask, and never a reason to delete.
    """
    spec = teardown.unit.document.resolved_spec
    if "teardown" not in spec:
        return False
    env = spec.get("env") or {}
    patterns = ("NYL_ENVIRONMENT", *env.get("passthrough", ()), *env.get("optional", ()))
    command_arguments = arguments(spec["command"])
    teardown_arguments, _is_idempotent = teardown_step(spec)
    lines = (*command_arguments, *teardown_arguments, *teardown.command_lines, *teardown.teardown_lines)
    words = {word for line in lines for word in re.findall(r"\w+", line)}
    return any(fnmatchcase(word, pattern) for word in words for pattern in patterns)


def adds_own_claim(corrected: DesiredUnit, recorded: DesiredUnit) -> bool:
    """Return whether --source gives a Command its first claims, and one of them contains the preview's name."""
    if recorded.unit.kind != SCRIPT_KIND or "claims" in recorded.spec:
        return False
    return any(_has_name(claim, recorded.unit.environment) for claim in corrected.spec.get("claims", ()))


def may_be_foreign(failed: Teardown, recorded: DesiredUnit) -> bool:
    """Return whether a failed push changed the teardown to one that nothing ties to the preview.

    Such a push often fails because it names resources that already exist.
    """
    document = failed.unit.document
    is_changed = teardown_inputs(document.resolved_spec) != teardown_inputs(recorded.resolved_spec)
    return is_changed and lacks_own_name(failed)


def selects_by_environment(spec: Data, other: Data) -> bool:
    """Return whether equal teardowns in two environments delete separate resources, because they read its name.

    The command must depend on the environment too, through the variable or through a template.
    """
    if spec.get("command") != other.get("command"):
        return teardown_reads(spec, "NYL_ENVIRONMENT")
    return both_steps_read(spec, "NYL_ENVIRONMENT")


def lacks_own_name(teardown: Teardown) -> bool:
    """Return whether the preview's name occurs neither in a teardown's step nor in anything that the step reads."""
    document = teardown.unit.document
    spec = document.resolved_spec
    env = spec.get("env") or {}
    variables = env.get("values") or {}
    content_by_variable = {**variables, "NYL_INPUTS": spec.get("values"), "NYL_RECEIPT": teardown.unit.outputs}
    read_content = [content for variable, content in content_by_variable.items() if teardown.reads(variable)]
    step_text = teardown_text({"teardown": spec.get("teardown")})
    has_name = _has_name(f"{step_text} {read_content}", document.unit.environment)
    return not has_name and not teardown.reads("NYL_ENVIRONMENT")


def _has_name(text: str, preview: str) -> bool:
    # Databases and storage accounts forbid hyphens, so `pr-7` also appears as `pr_7` or `pr7`.
    name = r"[\W_]?".join(map(re.escape, preview.split("-")))
    return re.search(rf"(?<![a-z0-9]){name}(?![a-z0-9])", text, re.IGNORECASE) is not None


def _would_delete_resources_of(teardown: Teardown, other: DeployedScript) -> bool:
    own = teardown.unit.document
    # Only an equal teardown is known to name the same resources.
    if teardown_inputs(own.resolved_spec) != teardown_inputs(other.document.resolved_spec):
        return False
    if selects_by_environment(own.spec, other.document.spec):
        return False
    outputs = teardown.unit.outputs
    # Equal outputs identify the same resources, whatever else the teardown reads.
    if outputs and outputs == other.outputs:
        return True
    return not _can_tell_apart(teardown, other.document)


def _can_tell_apart(teardown: Teardown, declared: DesiredUnit) -> bool:
    """Return whether a teardown reads anything that differs from a declared Command's equal one."""
    own = teardown.unit.document
    if own.resolved_spec.get("workingDir") != declared.resolved_spec.get("workingDir"):
        return True
    if teardown.selects_by("NYL_ENVIRONMENT", declared.spec):
        return True
    if own.unit.name != declared.unit.name and teardown.selects_by("NYL_UNIT", declared.spec):
        return True
    return bool(teardown.unit.outputs) and teardown.reads("NYL_RECEIPT")


def _may_declare_other_resources(failed: DesiredUnit, recorded: DesiredUnit) -> bool:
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
