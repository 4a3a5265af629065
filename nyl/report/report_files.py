"""Describe the files that `--report FORM:PATH` writes, and read a JSON report back.

The GitHub Action runs `nyl plan --report json:report.json`, and passes the parsed file to `written_report`. The result
says, for example, whether the plan has changes. A `section` is one entry of the file's `environments`.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.results import Action, ReportKind
lazy from nyl.report.documents import Document

_CODES = {code.value: code for code in Code}
_CHANGING_ACTIONS = frozenset({Action.EXECUTE, Action.TEARDOWN, Action.RETAIN, Action.RELEASE})


class TargetForm(StrEnum):
    """The format of a `--report` file."""

    JSON = "json"
    MARKDOWN = "markdown"
    """Sized for a pull request comment."""
    SUMMARY = "summary"
    """Markdown sized for a job summary."""
    HTML = "html"
    """The status page."""


class Target(Struct, frozen=True):
    """A file to write a report to, from `--report FORM:PATH`."""

    path: Path
    form: TargetForm = TargetForm.JSON


class WrittenReport(Struct, frozen=True):
    """The summary of a JSON report, from which the GitHub Action derives its outputs, annotations and approvals."""

    digests: Mapping[str, str] = {}
    """Change digests by `<environment>/<unit>`."""
    runs: tuple[str, ...] = ()
    would_change: bool = False
    """Whether a plan or a dry run has changes."""
    diagnostics: tuple[Diagnostic, ...] = ()
    environments: tuple[str, ...] = ()
    up_to_date: bool = False
    """Whether a plan succeeded and leaves no work for a reconcile."""
    unplanned: tuple[str, ...] = ()
    """The units that would run but could not be planned, or whose plan a policy could not check."""
    target: str = ""
    """The environment, such as `prod`, that `nyl promote` promoted to. Empty unless a promotion was accepted."""
    state_revision: str = ""
    """After a promotion, the commit of nyl's state that identifies the promoted version."""
    sequence: str = ""
    """After a promotion, its number."""
    has_plan: bool = False
    """Whether `nyl reconcile --plan` accepts the report for all of its environments."""
    has_news: bool = True
    """Whether the report deserves a new pull request comment."""
    revision: str = ""
    """The source commit of a promotion, or of the only environment."""


def section_file(report: Path, environment: str) -> Path:
    """Return the file for one environment's part of a report, such as `report-dev.json` for `report.json`.

    The Action uses such files when it prunes previews, and with its input `plan-stages`.
    """
    return report.with_name(f"{report.stem}-{environment}{report.suffix}")


def written_report(document: Mapping[str, Any]) -> WrittenReport:
    """Parse a `report.nyl/v1` document."""
    sections: Mapping[str, Any] = document["environments"]
    units = [
        (f"{name}/{unit}", section["units"][unit])
        for name, section in sections.items()
        for unit in section["unitOrder"]
    ]
    is_plan = document["kind"] == ReportKind.PLAN
    # A unit with `mayRun` only waits for its producers, and is not reported as unplanned.
    unplanned = tuple(
        address for address, unit in units if _lacks_plan_or_policy_result(unit) and not unit.get("mayRun")
    )
    report = WrittenReport(
        digests={address: unit["changeDigest"] for address, unit in units if "changeDigest" in unit},
        runs=tuple(section["run"] for section in sections.values() if "run" in section),
        would_change=any(unit.get("action") in _CHANGING_ACTIONS for _, unit in units),
        diagnostics=tuple(_read_diagnostics(document)),
        environments=tuple(document["environmentOrder"]),
        up_to_date=is_plan and _is_up_to_date(document),
        unplanned=unplanned,
        has_plan=is_plan and bool(sections) and all(map(_can_be_applied, sections.values())),
        has_news=_has_news(document),
    )
    if len(sections) == 1:
        report = replace(report, revision=next(iter(sections.values())).get("source", ""))
    if document.get("operation") == "promote":
        return _with_promotion(report, document["details"])
    return report


def _with_promotion(report: WrittenReport, details: Document) -> WrittenReport:
    record = details.get("record")
    if not record:  # the promotion was rejected
        return report
    return replace(
        report,
        would_change=details["outcome"] == "would-promote",
        target=report.environments[0],
        state_revision=record["from"]["desiredCommit"],
        sequence=str(record["sequence"]),
        revision=record["sourceCommit"],
    )


def _can_be_applied(section: Document) -> bool:
    # `reconcile --plan` requires `project`. A plan lacks it if it failed or used --teardown.
    return "project" in section


def _is_up_to_date(plan: Mapping[str, Any]) -> bool:
    return plan["exit"] == Exit.OK and not any(map(_has_work, plan["environments"].values()))


def _has_work(section: Document) -> bool:
    return _has_unit_work(section) or bool(section.get("stateChanges"))


def _has_unit_work(section: Document) -> bool:
    changes_units = any(unit["action"] != Action.NONE or "movedFrom" in unit for unit in section["units"].values())
    return changes_units or bool(section.get("unmetAttestations"))


def _has_news(document: Mapping[str, Any]) -> bool:
    """Return whether a report has anything specific to this pull request.

    These appear on every pull request, and are ignored:

    * A diagnostic with `onBase`, which also occurs on the base branch.
    * The units and diagnostics of a section with `sameAsBase`. That environment was never deployed, so its plan lists
      all units, although the pull request changes none of them.
    """
    is_successful_plan = document["kind"] == ReportKind.PLAN and document["exit"] in (Exit.OK, Exit.WAITING)
    if not is_successful_plan or "policyChanges" in document:
        return True
    sections = document["environments"].values()
    if any(section.get("specChanges") for section in sections):  # a unit was edited, but does not need to run
        return True
    same_as_base = [problem for section in sections if section.get("sameAsBase") for problem in section["diagnostics"]]
    not_on_base = (problem for problem in document["diagnostics"] if not problem.get("onBase"))
    if any(problem not in same_as_base for problem in not_on_base):
        return True
    # Ignore `stateChanges`. An environment that others promote from has them for every commit, so they are no news.
    return any(_has_unit_work(section) for section in sections if not section.get("sameAsBase"))


def _lacks_plan_or_policy_result(unit: Document) -> bool:
    return "planError" in unit or any(policy["result"] == "skipped" for policy in unit.get("policies", ()))


def _read_diagnostics(document: Mapping[str, Any]) -> Iterator[Diagnostic]:
    for diagnostic in document["diagnostics"]:
        yield Diagnostic(
            _CODES[diagnostic["code"]],
            diagnostic["message"],
            diagnostic["fix"],
            Severity(diagnostic["severity"]),
            diagnostic.get("environment"),
            diagnostic.get("unit"),
            Location(diagnostic["file"], diagnostic.get("line", 0)) if "file" in diagnostic else None,
        )
