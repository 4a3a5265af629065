"""Decide what the results of a plan's policies mean for the unit.

Only an approval of the plan's digest waives an `approval` policy, and nothing waives a `deny` policy.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.project.resources import Enforcement
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.remedies import remedy


def with_waivers(results: Iterable[PolicyResult]) -> tuple[PolicyResult, ...]:
    """Return the results of a plan whose digest was approved."""
    return tuple(
        replace(each, result=PolicyOutcome.WAIVED) if each.fails(Enforcement.APPROVAL) else each for each in results
    )


def denial(results: Iterable[PolicyResult]) -> Failed | None:
    """Return the unit's failure if a `deny` policy failed. It is stored, so it has no output."""
    failed = _failed(results, Enforcement.DENY)
    return Failed(FailureCategory.POLICY, True, f"{failed} denied the plan", started=False) if failed else None


def waiver_reason(results: Iterable[PolicyResult]) -> str:
    """Return why the plan needs an approval of its digest, or ""."""
    failed = _failed(results, Enforcement.APPROVAL)
    return failed and f"it needs an approval of its plan's digest, because {failed} failed"


def plan_diagnostics(
    environment: str, unit: str, results: Sequence[PolicyResult], *, is_provisional: bool, is_teardown: bool = False
) -> Iterator[Diagnostic]:
    """Report a plan's denial and warnings. A provisional plan has only warnings, because the real one is checked."""
    if not is_provisional and (denied := denial(results)):
        fix: str = Sentence(
            remedy(denied.message, denied.category), ", then run ", command("plan", environment), " again"
        )
        if is_teardown:
            fix = "keep the unit in source; to tear it down, change the policy in a separate commit first"
        message = f"unit {unit} cannot be {'torn down' if is_teardown else 'applied'}: {denied.message}"
        yield Diagnostic(Code.POLICY_DENIED, message, fix, Severity.ERROR, environment, unit)
    if is_provisional and (failed := _failed(results, Enforcement.DENY, Enforcement.APPROVAL)):
        fix = "review the policy's output; nyl checks the final plan again after the unit's producers have run"
        yield _warning(environment, unit, f"{failed} failed on the preview of unit {unit}", fix)
    for each in results:
        if each.result is PolicyOutcome.SKIPPED:
            fix = Sentence(
                remedy(each.output, FailureCategory.CREDENTIALS), ", then run ", command("plan", environment), " again"
            )
            yield _warning(environment, unit, f"policy {each.name} was skipped for unit {unit}: {each.output}", fix)
    yield from policy_warnings(environment, unit, results)


def policy_warnings(environment: str, unit: str, results: Iterable[PolicyResult]) -> Iterator[Diagnostic]:
    """Warn if a `warn` policy failed."""
    if failed := _failed(results, Enforcement.WARN):
        fix = "review the policy's output; with `enforcement: warn` it does not stop the unit"
        yield _warning(environment, unit, f"{failed} failed on the plan of unit {unit}", fix)


def policy_summary(results: Mapping[str, Sequence[PolicyResult]]) -> dict[str, list[dict[str, str]]]:
    """Return the `policies` entry of a transition commit, which has no output."""
    return {
        unit: [{"name": each.name, "commit": each.commit, "result": each.result.value} for each in checks]
        for unit, checks in sorted(results.items())
        if checks
    }


def _failed(results: Iterable[PolicyResult], *enforcements: Enforcement) -> str:
    """Name the failed policies, as in `policies cost, security`, or return ""."""
    names = list(dict.fromkeys(each.name for each in results if any(map(each.fails, enforcements))))
    return f"{'policy' if len(names) == 1 else 'policies'} {', '.join(names)}" if names else ""


def _warning(environment: str, unit: str, message: str, fix: str) -> Diagnostic:
    return Diagnostic(Code.POLICY_WARNING, message, fix, Severity.WARNING, environment, unit)
