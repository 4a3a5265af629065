"""Decide whether a settled state has the evidence that a PromotionPath requires."""

from collections.abc import Iterator
from datetime import timedelta

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.durations import format_duration
from nyl.engine.promotion.states import SettledState
from nyl.project.resources import EvidenceLevel
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, AttestationResult
from nyl.state.model.promotions import AttestationEvidence, IgnoredAttestation


class Requirements(Struct, frozen=True):
    """A path's requirements, after command-line overrides."""

    level: EvidenceLevel
    soak_time: timedelta | None = None
    ignored: tuple[IgnoredAttestation, ...] = ()


def missing_evidence(state: SettledState, requirements: Requirements, now: Instant) -> tuple[str, ...]:
    """Return one clause per unmet requirement. A state qualifies if there are none."""
    ignored = {(entry.scope, entry.name) for entry in requirements.ignored}
    missing = [f"attestation {scope}/{name} failed" for scope, name in sorted(failures(state) - ignored)]
    start = state.settled.since
    if requirements.level is EvidenceLevel.ATTESTED:
        if not state.declared:
            missing.append("no attestations are declared")
        for scope, name in sorted((scope, name) for scope, names in state.declared.items() for name in names):
            if recorded := state.results.get(scope, {}).get(name):
                start = max(start, recorded.at)
            else:
                missing.append(f"attestation {_scope_name(scope)}/{name} is pending")
    if missing or not requirements.soak_time:
        return tuple(missing)
    return tuple(_missing_soak_time(state, start, requirements.soak_time, now))


def _missing_soak_time(state: SettledState, start: Instant, required: timedelta, now: Instant) -> Iterator[str]:
    end, until, subject = start + required, state.soaked_until(now), f"soak time of {format_duration(required)}"
    if end <= until:
        return
    if state.ended_at is not None:
        yield f"the state ended at {until.iso_seconds()}, before its {subject} had passed"
    else:
        paused = f", but a live or unimported run stopped it at {until.iso_seconds()}" if until < now else ""
        yield f"the {subject} ends at {end.iso_seconds()}{paused}"


def recorded_evidence(state: SettledState) -> tuple[AttestationEvidence, ...]:
    """Return a state's attestation results as a PromotionRecord stores them."""
    return tuple(
        AttestationEvidence(_scope_name(scope), name, attestation.result, attestation.at)
        for scope, results in sorted(state.results.items())
        for name, attestation in sorted(results.items())
    )


def failures(state: SettledState) -> set[tuple[str, str]]:
    """Return the scope and name of each failed attestation."""
    return {(entry.scope, entry.name) for entry in recorded_evidence(state) if entry.result is AttestationResult.FAIL}


def _scope_name(scope: str) -> str:
    return "environment" if scope == ENVIRONMENT_SCOPE else scope
