"""Read the Action's input `plan-file`, the JSON report of an earlier plan step.

Suppose that `dev/db` waits for an approval in that plan. `planned_units` returns its JSON as `{"dev": {"db": {...}}}`,
and `plan_approvals` returns `dev/db=sha256:...`, with which the reconcile approves exactly that change.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from nyl.action.inputs import ActionInputs
from nyl.action.report_directories import is_own_report
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.causes import cause_traits
from nyl.engine.model.results import Action
from nyl.engine.prepare.environments.plan_files import read_report_file


class PlannedPause(Struct, frozen=True):
    """The pause that a plan showed, identified by its rollback's run."""

    run: str


class PlannedSection(Struct, frozen=True):
    """One environment's entry in the plan file. The reconcile can stop if the commit or pause has changed since."""

    deployed_commit: str | None = msgspec.field(default=None, name="replaces")
    """The commit that was deployed at plan time. Only a plan that deploys or replaces a --source commit records it."""
    pause: PlannedPause | None = None
    unmerged_hotfixes: tuple[str, ...] = msgspec.field(default=(), name="unmergedHotfixes")
    """The commits of the hotfixes that the plan would remove."""


def planned_units(inputs: ActionInputs, *, with_plan_texts: bool = False) -> dict[str, dict[str, Any]]:
    """Return the JSON of the plan file's units that have an action, by environment and name. Raises NYL-ACTION-INPUT.

    Plan texts, such as Terraform's output, can be very large, so they are empty unless `with_plan_texts` is set.
    """
    file = Path(inputs.plan_file)
    with reading_plan_file(inputs):
        content = file.read_bytes() if with_plan_texts else read_without_plan_texts(file)
        sections = json.loads(content)["environments"]
        return {
            environment: {name: unit for name, unit in section["units"].items() if unit["action"] != Action.NONE}
            for environment, section in sections.items()
            if not inputs.environments or environment in inputs.environments
        }


def planned_section(inputs: ActionInputs, environment: str) -> PlannedSection:
    """Return the plan file's section for an environment. Raises NYL-ACTION-INPUT."""
    with reading_plan_file(inputs):
        sections = json.loads(read_without_plan_texts(Path(inputs.plan_file)))["environments"]
        return msgspec.convert(sections[environment], PlannedSection)


def has_earlier_plan(inputs: ActionInputs, environ: Mapping[str, str]) -> bool:
    """Return whether there is a plan file that this job's reviewers could have seen. Raises NYL-ACTION-INPUT."""
    if not inputs.plan_file:
        return False
    with reading_plan_file(inputs):
        return not is_own_report(Path(inputs.plan_file), environ)


def read_without_plan_texts(report_file: Path) -> bytes:
    """Return a JSON report in which the plan texts, such as Terraform's output, are empty."""
    content, _file_digest = read_report_file(report_file)
    return content


@contextmanager
def reading_plan_file(inputs: ActionInputs) -> Iterator[None]:
    """Raise NYL-ACTION-INPUT if the block finds the plan file missing or malformed."""
    try:
        yield
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not a plan report"
        message = f"Cannot read the input plan-file {inputs.plan_file!r}: {reason}."
        raise NylError(Code.ACTION_INPUT, message, "set it to the `report` output of a plan step") from error


def plan_approvals(inputs: ActionInputs) -> tuple[str, ...]:
    """Return values for --approve, such as `dev/db=sha256:...`, from the plan file. Raises NYL-ACTION-INPUT.

    They cover the units that wait because of their `approval` setting. With `approve-plan`, they also cover the other
    units that await approval, and the allowed teardowns. A unit is omitted if the input `approve` has a digest for it.
    """
    units_with_given_digest = {approval.partition("=")[0] for approval in inputs.approve if "=" in approval}
    approvals = list[str]()
    for environment, units in planned_units(inputs).items():
        for name, unit in units.items():
            address = f"{environment}/{name}"
            if name in units_with_given_digest or address in units_with_given_digest:
                continue
            if _may_approve(inputs, environment, name, unit):
                approvals.append(f"{address}={unit['changeDigest']}" if "changeDigest" in unit else address)
    return tuple(approvals)


def _may_approve(inputs: ActionInputs, environment: str, name: str, unit: Mapping[str, Any]) -> bool:
    if unit["action"] == Action.TEARDOWN:
        return inputs.approve_plan and allows_teardown(inputs, environment, name)
    # Approving the plan must not repeat a one-off script, or restore a revoked secret.
    if unit.get("awaitsEdit") or cause_traits(unit.get("cause")).keeps_newer_version:
        return False
    return is_manual(unit) or (inputs.approve_plan and unit["action"] == Action.AWAIT_APPROVAL)


def is_manual(planned: Mapping[str, Any]) -> bool:
    """Return whether a plan file's unit waits for its `approval` setting, now or once its producers have run."""
    traits = cause_traits(planned.get("cause"))
    is_stopped = planned["action"] == Action.AWAIT_APPROVAL and traits.from_approval_setting
    return is_stopped or planned.get("needsApproval", False)


def allows_teardown(inputs: ActionInputs, environment: str, unit: str) -> bool:
    """Return whether the inputs allow a unit's teardown."""
    return inputs.allow_teardown or not {unit, f"{environment}/{unit}"}.isdisjoint(inputs.allow_teardown_of)
