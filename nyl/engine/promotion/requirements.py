"""Compare a version's attestations and soak time (its "evidence") with the requirements of a PromotionPath.

If the path requires a pass for `qa`, `missing_evidence` reports that it is pending, and `retest_fix` advises the
`nyl attest` command. `describe_rejection` words the other obstacles, such as a rollback.

`state` is the version. An attestation is identified by a *scope* and a name. The scope has two spellings:

                              in `state`                 in rejections, records and messages (`scope_label`)
    for the unit `web`        "web"                      "web"
    for the environment       "" (`ENVIRONMENT_SCOPE`)   "environment"
"""

from collections.abc import Iterator, Sequence
from datetime import timedelta

from msgspec import Struct

from nyl.core.clock import Instant, format_duration
from nyl.core.sentences import Sentence, listed
from nyl.engine.model.traits import traits_of
from nyl.engine.promotion.states import Drift, SettledVersion, scope_label
from nyl.engine.rules.advice.attestations import driver_retest_commands, pending_clause, rerun_advice, retry_command
from nyl.engine.rules.executions.retests import retriable_tests
from nyl.engine.rules.promotions.attestation_status import document_reports, may_verify
from nyl.engine.rules.promotions.versions import FailedAttestation, Rejection, RolledBack, soak_periods
from nyl.project.resources import EvidenceLevel
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, AttestationResult, declared_names
from nyl.state.model.promotions import AttestationEvidence, IgnoredAttestation


class Requirements(Struct, frozen=True):
    """A path's requirements, after command-line overrides."""

    level: EvidenceLevel
    """ATTESTED requires a pass for every declared attestation, and PUBLISHED only that none has failed."""
    soak_time: timedelta | None = None
    ignored: tuple[IgnoredAttestation, ...] = ()


def missing_evidence(
    state: SettledVersion, requirements: Requirements, now: Instant, drifts: Sequence[Drift] = ()
) -> tuple[str, ...]:
    """Return one clause per unmet requirement. A state qualifies if there are none."""
    ignored = {(entry.scope, entry.name) for entry in requirements.ignored}
    missing = [f"attestation {scope}/{name} failed" for scope, name in sorted(failures(state) - ignored)]
    soak_start = state.settled.since
    if requirements.level is EvidenceLevel.ATTESTED:
        if not state.declared:
            missing.append("no attestations are declared")
        for scope, name in _declared(state):
            if recorded := state.results.get(scope, {}).get(name):
                soak_start = max(soak_start, recorded.at)  # the soak time follows the last required result
            else:  # The attestation has no result, or a dependency has run since its pass. The clause says which.
                (pending,) = document_reports([name], state.unit_attestations.get(scope))
                missing.append(f"attestation {scope_label(scope)}/{name} {pending_clause(pending)}")
    if missing or not requirements.soak_time:
        return tuple(missing)
    return tuple(_missing_soak_time(state, soak_start, requirements.soak_time, now, drifts))


def failures(state: SettledVersion) -> set[tuple[str, str]]:
    """Return the scope label and name of each failed attestation that the state declares."""
    failed = set[tuple[str, str]]()
    for scope, name in _declared(state):
        recorded = state.results.get(scope, {}).get(name)
        if recorded is not None and recorded.result is AttestationResult.FAIL:
            failed.add((scope_label(scope), name))
    return failed


def recorded_evidence(state: SettledVersion) -> tuple[AttestationEvidence, ...]:
    """Return a state's attestation results as a PromotionRecord stores them."""
    return tuple(
        AttestationEvidence(scope_label(scope), name, attestation.result, attestation.at)
        for scope, results in sorted(state.results.items())
        for name, attestation in sorted(results.items())
    )


def describe_rejection(rejection: Rejection, source: str, commit: str) -> str:
    """Describe the failed attestation, rollback or unreadable environment that stops a promotion from `source`."""
    if isinstance(rejection, FailedAttestation):
        where = "" if rejection.environment == source else f" in {rejection.environment}"
        when = "" if rejection.commit == commit else f" at commit {rejection.commit[:12]} and has not passed since"
        return f"attestation {rejection.scope}/{rejection.name} failed{where}{when}"
    if isinstance(rejection, RolledBack):
        if rejection.unit:
            return f"{rejection.environment} has rolled back its version of {rejection.unit}"
        details = f"from commit {rejection.commit[:12]} by promotion {rejection.sequence}"
        return f"{rejection.environment} was rolled back {details}"
    return f"the rejections of {rejection.environment} cannot be read ({rejection.problem})"


def retest_fix(source: str, state: SettledVersion, rejections: Sequence[Rejection]) -> str:
    """Return the commands that record the missing passes in the environment `source`.

    They cover the failed attestations in `rejections`. If there are none, they cover each one that lacks a pass.
    """
    rejected = {(each.scope, each.name) for each in rejections if isinstance(each, FailedAttestation)}
    passed = {(each.scope, each.name) for each in recorded_evidence(state) if each.result is AttestationResult.PASS}
    pass_options = f"--result pass --expect-revision {state.settled.source_commit[:12]}"
    commands = []
    rerun_hints: list[str] = []
    for scope, name in _declared(state):
        label_and_name = (scope_label(scope), name)
        lacks_pass = label_and_name not in passed
        needs_test = (label_and_name in rejected) if rejected else lacks_pass
        if not needs_test:
            continue

        # The command depends on who reports the result: `nyl attest` in the first two cases, and otherwise the driver.
        if scope == ENVIRONMENT_SCOPE:
            commands.append(f"`nyl attest -e {source} --name {name} {pass_options}`")
        elif (unit := state.desired(scope)) and name in declared_names(unit.spec, external=True):
            commands.append(f"`nyl attest -e {source} --unit {scope} --name {name} {pass_options}`")
        elif name in _retriable_tests(state, scope):
            commands.append(Sentence(retry_command(source, scope)))
        else:
            may_have_verify_step = unit is None or may_verify(traits_of(unit.unit), unit.spec)
            # A rejected attestation can have a pass already: commit B fails, a rollback to commit A passes, and the
            # revert of B keeps A's pass. `nyl verify` does not record a pass again, so advise only a new execution.
            verifiable = may_have_verify_step and lacks_pass
            commands.append(driver_retest_commands(source, scope, verifiable=verifiable))
            if unit is not None and traits_of(unit.unit).runs_scripts:
                # If a dependency has outdated the pass, explain how to have reconciles repeat the test.
                rerun_hints += map(rerun_advice, document_reports([name], state.unit_attestations.get(scope)))
    notes = "".join(f" ({note})" for note in dict.fromkeys(rerun_hints) if note)
    return Sentence("once the tests pass, run ", listed(dict.fromkeys(commands)), notes)


def _retriable_tests(state: SettledVersion, unit: str) -> tuple[str, ...]:
    desired = state.desired(unit)
    observed = state.observed(unit)
    if desired is None or observed is None:
        return ()
    return retriable_tests(traits_of(desired.unit), desired.spec, state.unit_attestations.get(unit), observed.receipt)


def _declared(state: SettledVersion) -> list[tuple[str, str]]:
    return sorted((scope, name) for scope, names in state.declared.items() for name in names)


def _missing_soak_time(
    state: SettledVersion, start: Instant, required: timedelta, now: Instant, drifts: Sequence[Drift]
) -> Iterator[str]:
    """Yield a clause unless one period without drift was long enough. Drift restarts the soak time."""
    unchanged_until = state.soaked_until(now)
    subject = f"soak time of {format_duration(required)}"
    periods = list(soak_periods(start, drifts))
    for begin, end in periods:
        period_end = unchanged_until if end is None else min(end, unchanged_until)
        if begin + required <= period_end:
            return
    if drifts and drifts[-1].cleared is None:
        yield f"drift was recorded at {drifts[-1].found.iso_seconds()}, before the {subject} had passed"
    elif state.ended_at is not None:
        yield f"the version's deployment ended at {unchanged_until.iso_seconds()}, before its {subject} had passed"
    else:
        last_begin, _end = periods[-1]
        interruption = (
            f", but a live or unimported run stopped it at {unchanged_until.iso_seconds()}"
            if unchanged_until < now
            else ""
        )
        yield f"the {subject} ends at {(last_begin + required).iso_seconds()}{interruption}"
