"""Compare a plan with its run, unit by unit.

    plan = world.report(*plan_arguments(arguments), exits=None).json
    run = world.report(*arguments, exits=None).json
    assert disagreements(plan, run) == []

Both commands must start from the same commit and state. A plan cannot know that a script will fail, or which options
of its own the run will get, so neither is a disagreement.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

Json = Mapping[str, Any]
Prediction = Literal["unchanged", "work", "maybe", "stopped"]
Kind = Literal[
    "unannounced-work",  # the unit ran or was torn down, although the plan omitted it or called it unchanged
    "lifted-stop",  # the unit ran, although the plan said that it would stop
    "missing-work",  # the unit stayed current or was omitted, although the plan announced unconditional work
    "unannounced-stop",  # the unit stopped for a reason that the plan did not give
    "different-error",  # only the plan was refused, or it did not warn of the run's refusal
]

PLANS = {"reconcile": ("plan", "--preview"), "teardown": ("plan", "--teardown")}
SHARED_FLAGS = {"--all", "--worktree", "--local", "--reapply"}
SHARED_OPTIONS = {"-e", "--environment", "-l", "--selector", "-g", "--group", "--unit", "--source", "--concurrency"}
CAUSED_BY_OPTIONS = {
    "outside-plan",
    "unseen",
    "no-destroy",
    "unconfirmed",
    "teardown-not-allowed",
    "inputs-differ",
    "plan-differs",
}
ERRORS_OF_OPTIONS = {"NYL-APPROVAL-INVALID"}
CAUSED_BY_POLICIES = {"policy-denied", "policy-waiver"}
CAUSED_BY_OTHERS = {"producer", "leaving-consumer", "run-stopped", "teardown-wait"}


class Disagreement(NamedTuple):
    """A unit, such as `dev/app`, with its rows in the plan and in the run. An error has no unit."""

    kind: Kind
    unit: str
    planned: Json
    result: Json

    @property
    def is_known_limit(self) -> bool:
        """Whether the unit stopped at a check that plans leave to the run."""
        if self.kind != "unannounced-stop":
            return False
        cause = self.result["cause"]
        if self.planned.get("mayRun"):
            return cause in ("newer-commit", "attestation")
        # A teardown that has started is not planned again, so policies have nothing to check.
        is_unplanned_teardown = self.planned.get("action") == "teardown" and "resources" not in self.planned
        return is_unplanned_teardown and cause in CAUSED_BY_POLICIES


def plan_arguments(run: Sequence[str]) -> list[str]:
    """Return the arguments of the plan for a `reconcile` or `teardown`."""
    words = list(PLANS[run[0]])
    for index, word in enumerate(run):
        if word in SHARED_FLAGS:
            words.append(word)
        elif word in SHARED_OPTIONS:
            words += run[index : index + 2]
    return words


def rows(report: Json) -> dict[str, Json]:
    """Return a report's rows by environment and unit."""
    sections = report.get("environments", {}).items()
    return {f"{name}/{unit}": row for name, section in sections for unit, row in section.get("units", {}).items()}


def disagreements(plan: Json, run: Json) -> list[Disagreement]:
    """Return the units for which the run did not do what the plan said."""
    expected, errors = _refusal(plan), _refusal(run)
    announced = {each["code"] for each in plan["diagnostics"]}
    if any(section.get("unmergedHotfixes") for section in plan.get("environments", {}).values()):
        announced.add("NYL-HOTFIX-UNMERGED")
    if errors and set(errors) <= announced | ERRORS_OF_OPTIONS:
        return []
    if errors or expected:
        return [Disagreement("different-error", "", {"errors": expected}, {"errors": errors})]

    planned, results = rows(plan), rows(run)
    has_stopped = any(row["result"] in ("failed", "uncertain", "awaiting-approval") for row in results.values())
    claimed = {
        f"{each.get('environment')}/{each.get('unit')}"
        for each in plan["diagnostics"]
        if each["code"] == "NYL-RESOURCE-CLAIMED"
    }
    found = []
    for unit in planned | results:
        row, result = planned.get(unit, {}), results.get(unit, {})
        if kind := _compare(row, result, is_claimed=unit in claimed, has_stopped=has_stopped):
            found.append(Disagreement(kind, unit, row, result))
    return found


def _refusal(report: Json) -> list[str]:
    """Return the error codes of a command that did not get as far as its units."""
    if rows(report):
        return []
    return sorted({each["code"] for each in report["diagnostics"] if each["severity"] == "error"})


def _compare(row: Json, result: Json, *, is_claimed: bool, has_stopped: bool) -> Kind | None:
    prediction, cause = _prediction(row), result.get("cause")
    has_started = "durationMs" in result and result["result"] != "awaiting-approval"
    if has_started and prediction == "unchanged":
        return "unannounced-work"
    if has_started and prediction == "stopped":
        return "lifted-stop"
    if result.get("result") in ("current", None) and prediction == "work":
        return "missing-work"
    if has_started and cause in ("failed", "uncertain"):
        is_announced = is_claimed or "planError" in row
        return "unannounced-stop" if result.get("category") == "ownership" and not is_announced else None
    if cause in CAUSED_BY_OPTIONS:
        # An option such as `--plan` stops only units that have work, so the plan must have shown some.
        return "unannounced-stop" if prediction == "unchanged" else None
    is_excused = cause in CAUSED_BY_OTHERS or (cause == "in-use" and has_stopped)
    return "unannounced-stop" if cause and not (is_excused or _announces(row, cause)) else None


def _prediction(row: Json) -> Prediction:
    if row.get("mayRun"):
        forecast = row.get("preview")
        if forecast is None or forecast["assumed"] or forecast["unknown"]:
            return "maybe"
        if forecast["unchanged"]:
            return "unchanged"
        return "maybe" if "outputsRuns" in forecast else "work"
    if row.get("action") in ("execute", "await-approval", "teardown"):
        return "work"
    return "stopped" if row.get("action") in ("blocked", "held") else "unchanged"


def _announces(row: Json, cause: str) -> bool:
    """Return whether a plan's row prepares its reader for a stop with this cause."""
    if cause in (row.get("cause"), row.get("preview", {}).get("cause")):
        return True
    if _prediction(row) == "stopped" or "planError" in row:
        return True
    if cause == "held":
        return not row  # a teardown also lists the units that it removed earlier
    if cause in CAUSED_BY_POLICIES:
        return any(each["result"] != "pass" for each in row.get("policies", ()))
    if cause in ("approval", "digest-required", "destructive", "repaired"):
        needs_approval = row.get("needsApproval") or row.get("action") == "await-approval"
        return bool(needs_approval) or "--approve" in row.get("detail", "")
    return cause == "in-use" and "used by" in row.get("detail", "")
