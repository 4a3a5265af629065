"""Warn about a failed or pending attestation, and say how to get a new result.

If the test `qa` of `smoke` has failed, `failed_attestations` advises repeating it. `retest_step` chooses the command
for that: `nyl attest` if no driver reports the result (`external`), `nyl reconcile` if the next run repeats the test
anyway (`is_due`), `nyl reconcile --unit smoke` if that suffices (`is_retriable`), and otherwise `nyl verify` or
--reapply. A driver may run its tests only during an execution, and then `nyl verify` reports no result.

A pass of `smoke` is *outdated* once its dependency `web` runs again. A reconcile can repeat the test by executing
`smoke`, if that is safe (`idempotent`), needs no `approval`, and `smoke` depends on `web` with `rerun: true`.
"""

from collections.abc import Collection, Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import CommandLine, Phrase, Sentence, command, preview_command
from nyl.core.structs import replace
from nyl.engine.model.results import AttestationReport, AttestationStatus, UnitReport
from nyl.project.units import UnitAddress


def failed_attestations(
    environment: str,
    attestations: Iterable[AttestationReport],
    units: Iterable[UnitReport],
    verified: Collection[tuple[str, str]] = (),
    *,
    in_preview: bool = False,
) -> Iterator[Diagnostic]:
    """Yield a warning for each failed attestation of an environment (`attestations`) and of its `units`.

    The `(unit, name)` pairs in `verified`, such as those that `nyl verify` just tested, are reported as errors instead.
    """
    reports_by_unit: list[tuple[str | None, Iterable[AttestationReport]]] = [(None, attestations)]
    reports_by_unit += [(each.unit, each.attestations) for each in units]
    for unit, reports in reports_by_unit:
        for report in reports:
            if report.status is not AttestationStatus.FAIL:
                continue
            subject = f"unit {unit}" if unit else f"environment {environment}"
            yield Diagnostic(
                Code.ATTESTATION_FAILED,
                f"attestation {report.name} of {subject} failed" + (f": {report.reason}" if report.reason else ""),
                _failed_attestation_fix(environment, unit, report, in_preview=in_preview),
                Severity.ERROR if (unit, report.name) in verified else Severity.WARNING,
                environment,
                unit,
            )


def _failed_attestation_fix(environment: str, unit: str | None, report: AttestationReport, *, in_preview: bool) -> str:
    """Return the fix for a unit's attestation, or for the environment's if `unit` is None."""
    retest = retest_step(environment, unit, report)
    if unit is None or report.external:
        return Sentence("deploy a corrected version, or fix the cause and run ", retest)
    if report.is_due:
        return Sentence("run ", retest, ", which repeats the test")
    if in_preview:
        return preview_retest(environment, report.status)
    if report.is_retriable:
        return Sentence("to repeat the test, run ", retest)
    return Sentence("deploy a corrected version; to repeat the test without a change, run ", retest)


def outdated_attestations(environment: str, unit: UnitReport, *, in_preview: bool) -> Iterator[Diagnostic]:
    """Yield a warning for each of a unit's passes that stopped counting because a dependency ran after it."""
    for report in unit.attestations:
        if report.status is AttestationStatus.PENDING and report.outdated_by:
            message = f"attestation {report.name} of unit {unit.unit} is pending because {report.reason}"
            fix = _outdated_attestation_fix(environment, unit.unit, report, in_preview=in_preview)
            yield Diagnostic(Code.ATTESTATION_PENDING, message, fix, Severity.WARNING, environment, unit.unit)


def _outdated_attestation_fix(environment: str, unit: str, report: AttestationReport, *, in_preview: bool) -> str:
    if in_preview and not (report.external or report.is_due):
        return preview_retest(environment, report.status)
    action = "test the unit again, then run " if report.external else "to repeat the test, run "
    advice = rerun_advice(report)
    return Sentence(action, retest_step(environment, unit, report), f"; {advice}" if advice else "")


def retest_step(environment: str, unit: str | None, report: AttestationReport) -> str:
    """Name the command that records a new result for an attestation of a unit, or of the environment."""
    if unit is None or report.external:
        option = f" --unit {unit}" if unit else ""
        return f"`nyl attest -e {environment}{option} --name {report.name} --result pass`"
    if report.is_due:
        return Sentence(command("reconcile", environment))
    if report.is_retriable:
        return Sentence(retry_command(environment, unit))
    return driver_retest_commands(environment, unit, verifiable=report.verifiable, needs_approval=report.needs_approval)


def retry_command(environment: str, unit: str) -> CommandLine:
    """Return the command that repeats the failed test of an idempotent script."""
    return replace(command("reconcile", environment, unit=unit), retries_test=True)


def driver_retest_commands(environment: str, unit: str, *, verifiable: bool, needs_approval: bool = False) -> str:
    """Name the commands that make a unit's driver report its attestations again."""
    reapply = command("reconcile", environment, unit=unit, reapply=True, reason="TEXT")
    if needs_approval:
        reapply = reapply.with_options(approve=unit)
    if not verifiable:
        return Sentence(reapply)
    return Sentence(command("verify", environment), ", or ", reapply, " if only an execution reports it")


def preview_retest(preview: str, status: AttestationStatus) -> str:
    """Return the advice for a preview whose driver's test is pending or has failed.

    Rerunning the preview's job does not repeat the test. A pending test needs the settings that repeat it
    automatically, and a failed one needs a corrected version.
    """
    if status is not AttestationStatus.FAIL:
        return (
            "to repeat the test whenever a dependency runs, give its unit `idempotent: true`, a `rerun: true` "
            "dependency and no `approval`"
        )
    on_terminal = Sentence("commit a corrected version, then run ", preview_command("up", preview))
    return Sentence(Phrase(on_terminal, in_workflow="push a corrected version"))


def pending_clause(report: AttestationReport) -> str:
    """Return the end of a sentence about a pending attestation."""
    return f"is pending because {report.reason}" if report.outdated_by else "is pending"


def rerun_advice(report: AttestationReport) -> str:
    """Explain how to have an outdated test repeated automatically, or return "" if that advice does not apply."""
    if not report.outdated_by or report.external or report.is_due:
        return ""
    return "a reconcile repeats the test of an `idempotent` unit that has a `rerun: true` dependency and no `approval`"


def describe_unmet(report: AttestationReport, producer: UnitAddress) -> str:
    """Describe a producer's attestation that a consumer requires and that has not passed."""
    status = "failed" if report.status is AttestationStatus.FAIL else pending_clause(report)
    return f"attestation {report.name} of {producer} {status}"


def unmet_remedy(report: AttestationReport, producer: UnitAddress, environment: str) -> str:
    """Return how to record a pass that a consumer in `environment` requires."""
    repair = f"fix {producer} and " if report.status is AttestationStatus.FAIL else ""
    retest = retest_step(producer.environment or environment, producer.unit, report)
    return Sentence(f"{repair}record a pass with ", retest)
