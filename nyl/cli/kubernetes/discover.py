"""The part of `nyl discover` that converts Argo CD Applications."""

from collections import Counter
from collections.abc import Callable

from nyl.adoption.argocd.discover import (
    ApplicationsRequest,
    DiscoveredApplications,
    discover_applications,
    write_applications,
)
from nyl.core.structs import replace
from nyl.core.text import counted
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.report.tables import table

_STATUSES = {
    "converted": "converted",
    "disabled": "disabled until reviewed",
    "skipped": "skipped",
    "covered": "covered",
}
_NO_UNITS = Report(
    ReportKind.OPERATION,
    operation="discover",
    details={"environments": [], "units": [], "skipped": [], "written": []} | {"newEnvironments": [], "terragrunt": []},
)


def with_applications(
    workspace: Workspace, request: ApplicationsRequest | None, discover_units: Callable[[], Report], *, write: bool
) -> Report:
    """Discover the requested Applications and, unless they come from `--applications`, units.

    Both are checked before any write.
    """
    discovered = discover_applications(workspace, request) if request else DiscoveredApplications()
    report = _NO_UNITS if request and request.export else discover_units()
    written = write_applications(workspace, discovered) if write else []
    details = {
        **report.details,
        "written": [*report.details["written"], *written],
        "applications": list(discovered.applications),
        "applicationFiles": {path: content.decode(errors="replace") for path, content in discovered.files.items()},
    }
    return replace(report, details=details, diagnostics=(*report.diagnostics, *discovered.warnings))


def discovery_text(report: Report, units_text: Callable[[Report], str]) -> str:
    """Describe the units and the Applications, omitting a part that found nothing."""
    applications = report.details["applications"]
    files = report.details["applicationFiles"]
    if not applications:
        return units_text(report)
    others = [path for path in report.details["written"] if path not in files]
    units = (
        units_text(replace(report, details={**report.details, "written": others}))
        if report.details["units"] or report.details["terragrunt"]
        else ""
    )
    counts = Counter(application["status"] for application in applications)
    parts = ", ".join(f"{counts[status]} {label}" for status, label in _STATUSES.items() if counts[status])
    summary = f"{counted(len(applications), 'Argo CD Application')}: {parts}."
    if not files:
        return f"{units}{'# ' if units else ''}{summary} Nothing to write.\n"
    if not report.details["written"]:
        documents = "".join(f"---\n# {path}\n{text.rstrip()}\n" for path, text in files.items())
        return f"{units}{documents}\n# {summary}\n# Run again with --write to create the files.\n"
    rows = [(item["name"], item["status"], item["file"] or "") for item in applications if item["status"] != "covered"]
    return (
        f"{units}{table(('APPLICATION', 'STATUS', 'FILE'), rows)}\n{summary} Wrote {counted(len(files), 'file')}.\n"
        'Next: run `nyl validate`. Before Argo CD syncs the tree, follow the guide "Move from Argo CD Applications".\n'
    )
