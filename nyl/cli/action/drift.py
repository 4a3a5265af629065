"""Report a verification's findings in the environment's drift issue."""

from pathlib import PurePosixPath

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs
from nyl.action.session import api_client
from nyl.cli.shared.diagnosis import diagnose
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Severity
from nyl.core.exits import Exit
from nyl.core.streams import write_out
from nyl.core.system import Surroundings
from nyl.engine.model.results import AttestationStatus
from nyl.github.actions import workflow_command
from nyl.github.comment_targets import checked_repository
from nyl.github.context import ActionsContext
from nyl.github.issues import IssueReport, sync_issue
from nyl.report.documents import Document
from nyl.report.markdown.escape import code
from nyl.report.report_files import written_report
from nyl.report.terminal import one_line

_INCONCLUSIVE = frozenset({Code.LEASE_HELD, Code.LEASE_LOST, Code.LEASE_BROKEN, Code.RUN_CANCELLED})
_FAILED = "The verification could not be completed"


def report_drift(
    inputs: ActionInputs, document: Document | None, exit: Exit, markdown: str, process: Surroundings
) -> None:
    """Create, update or close the issue. Log errors without failing the step."""
    try:
        found = drift_findings(document, exit)
        context = ActionsContext.from_environ(process.environ)
        if found is None or context is None:
            return
        environment = inputs.environments[0]
        folder = _project_directory(inputs, process)
        title = f"Drift in {environment}" + ("" if folder == "." else f" ({folder})")
        report = IssueReport(f"drift {environment} {folder}", title, found, markdown, context.run_url)
        github = api_client(inputs.token, context, process)
        if url := sync_issue(github, checked_repository(context.repository), report):
            write_out(f"The findings are in {one_line(url)}\n")
    except Exception as error:
        problem = diagnose(error)[0]
        refused = problem.code is Code.GITHUB_REFUSED
        fix = "add `issues: write` to the job's permissions, and enable issues in the repository"
        message = f"Could not update the drift issue. {problem.message}\nfix: {fix if refused else problem.fix}"
        write_out(f"{workflow_command('warning', message, title=problem.code.value)}\n")


def drift_findings(document: Document | None, exit: Exit) -> frozenset[str] | None:
    """Describe each finding by its unit and type. Return None if the run was cancelled or did not get the lease."""
    if document is None:
        return None if exit is Exit.OK else frozenset({_FAILED})
    diagnostics = written_report(document).diagnostics
    if any(each.code in _INCONCLUSIVE and each.severity is Severity.ERROR for each in diagnostics):
        return None
    found = set[str]()
    for each in diagnostics:
        if each.code is Code.VERIFY_DRIFT:  # includes the recorded drift of a unit whose repair failed
            found.add(f"{code(each.unit or '')} drifted")
        elif each.severity is Severity.ERROR and each.code is not Code.ATTESTATION_FAILED:
            found.add(f"{code(each.unit)} could not be checked" if each.unit else _FAILED)
    for section in document["environments"].values():
        subjects = [("the environment", section), *((code(name), unit) for name, unit in section["units"].items())]
        found.update(
            f"{code(check)} of {code(name)} failed"
            for name, unit in section["units"].items()
            for check in unit.get("failedChecks", ())
        )
        found.update(
            f"Attestation {code(name)} of {subject} failed"
            for subject, entry in subjects
            for name, attestation in entry.get("attestations", {}).items()
            if attestation["result"] == AttestationStatus.FAIL
        )
    return frozenset(found if found or exit is Exit.OK else {_FAILED})


def _project_directory(inputs: ActionInputs, process: Surroundings) -> str:
    """Return the project's directory in its repository, or the `working-directory` input if it has no project."""
    try:
        return PurePosixPath(open_workspace(process).project_folder).as_posix()
    except NylError:
        return PurePosixPath(inputs.working_directory).as_posix()
