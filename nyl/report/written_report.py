"""Read a report written by `--report json:PATH`."""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.structs import replace
from nyl.engine.model.results import Action, ReportKind

_CODES = {code.value: code for code in Code}
_CHANGING = frozenset({Action.EXECUTE, Action.TEARDOWN, Action.RETAIN, Action.RELEASE})


class WrittenReport(Struct, frozen=True):
    """The report fields used for outputs, annotations and approvals."""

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
    """The units that would run but could not be planned."""
    target: str = ""
    """promote: the target environment. This and the next two fields are empty if the promotion was rejected."""
    state_revision: str = ""
    sequence: str = ""


def written_report(document: Mapping[str, Any]) -> WrittenReport:
    """Parse a `report.nyl/v1` document."""
    sections: Mapping[str, Any] = document["environments"]
    units = [
        (f"{name}/{unit}", section["units"][unit])
        for name, section in sections.items()
        for unit in section["unitOrder"]
    ]
    report = WrittenReport(
        {address: unit["changeDigest"] for address, unit in units if "changeDigest" in unit},
        tuple(section["run"] for section in sections.values() if "run" in section),
        any(unit.get("action") in _CHANGING for _, unit in units),
        tuple(_diagnostics(document)),
        tuple(document["environmentOrder"]),
        (document["kind"], document["exit"]) == (ReportKind.PLAN, 0)
        and all(unit["action"] == Action.NONE for _, unit in units)
        and not any(section.get("stateChanges") for section in sections.values()),
        tuple(address for address, unit in units if "planError" in unit and not unit.get("mayRun")),
    )
    if document.get("operation") != "promote" or not (record := document["details"].get("record")):
        return report
    return replace(
        report,
        would_change=document["details"]["outcome"] == "would-promote",
        target=report.environments[0],
        state_revision=record["from"]["desiredCommit"],
        sequence=str(record["sequence"]),
    )


def _diagnostics(document: Mapping[str, Any]) -> Iterator[Diagnostic]:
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
