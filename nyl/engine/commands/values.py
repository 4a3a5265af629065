"""`nyl get output`, `artifact` and `unit`: read single values from the state, as a reference would."""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.wording import did_you_mean
from nyl.engine.admin.init import recorded_state
from nyl.engine.context.states import stored_artifact
from nyl.engine.context.workspace import Workspace
from nyl.engine.model.references import Reference
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.invocation import open_invocation
from nyl.engine.resolve.producers import ArtifactReader, ProducerReceipt, Unavailable, recorded_producer_receipt
from nyl.engine.rules.attestations import attestations_data, unit_attestation_reports
from nyl.engine.rules.drift import health_of
from nyl.engine.run.survey import survey_environment
from nyl.project.units import UnitAddress
from nyl.state.encoding import codec
from nyl.state.model.documents import ObservedUnit, Provenance
from nyl.state.model.snapshot import StateSnapshot


def output_value(
    workspace: Workspace, environment: str, unit: str, output: str, revision: str | None, *, allow_stale: bool
) -> Any:
    """Resolve an output, now or at a `revision` of the state.

    Raises NYL-VALUE-UNRESOLVED if a reference would not resolve, or with `allow_stale` if no value is recorded.
    """
    reference = Reference("", UnitAddress(unit, environment), output=output)
    return _value(workspace, environment, reference, revision, allow_stale=allow_stale)


def artifact_value(
    workspace: Workspace,
    environment: str,
    unit: str,
    artifact: str,
    pointer: str,
    revision: str | None,
    *,
    allow_stale: bool,
) -> Any:
    """Resolve an artifact, or a JSON pointer into it, like `output_value`."""
    reference = Reference("", UnitAddress(unit, environment), artifact=artifact, artifact_pointer=pointer)
    return _value(workspace, environment, reference, revision, allow_stale=allow_stale)


def unit_documents(
    workspace: Workspace, environment: str, unit: str, part: str | None, revision: str | None
) -> Mapping[str, Any]:
    """Return a unit's `desired` or `observed` document, or without `part` both, its attestations and health.

    Raises NYL-UNIT-UNKNOWN.
    """
    _, snapshot = recorded_state(workspace, environment, revision)
    desired, observed = snapshot.desired.get(unit), snapshot.observed.get(unit)
    stored: dict[str, Mapping[str, Any]] = {}
    if desired is not None and part in (None, "desired"):
        stored["desired"] = codec.plain(codec.DESIRED_UNIT, desired)
    if observed is not None and part in (None, "observed"):
        stored["observed"] = codec.plain(codec.OBSERVED_UNIT, observed)
    if not stored:
        raise _unrecorded_unit(environment, unit, {*snapshot.desired, *snapshot.observed}, part)
    if part:
        return stored[part]
    checks = {
        "attestations": attestations_data(unit_attestation_reports(snapshot, unit)),
        "health": health_of(observed, snapshot),
    }
    return {**stored, **{key: value for key, value in checks.items() if value}}


def _unrecorded_unit(environment: str, unit: str, known: Iterable[str], part: str | None = None) -> NylError:
    return NylError(
        Code.UNIT_UNKNOWN,
        f"The state of {environment} has no {part + ' document' if part else 'record'} of unit {unit}.",
        did_you_mean(unit, {*known} - {unit}, f"list the units with `nyl get units -e {environment}`"),
        environment=environment,
    )


def _value(
    workspace: Workspace, environment: str, reference: Reference, revision: str | None, *, allow_stale: bool
) -> Any:
    store, snapshot = recorded_state(workspace, environment, revision)
    unit = reference.producer.unit
    desired, observed = snapshot.desired.get(unit), snapshot.observed.get(unit)
    if desired is None and observed is None:
        raise _unrecorded_unit(environment, unit, {*snapshot.desired, *snapshot.observed})
    read = partial(stored_artifact(store), snapshot)
    production = recorded_producer_receipt(reference.producer, desired, observed, snapshot.observed_commit, read)
    if revision is None and isinstance(production, ProducerReceipt):
        production = _obstacle(workspace, reference.producer, snapshot) or production
    if isinstance(production, ProducerReceipt):
        return production.value(reference)
    stale = _last_production(unit, observed, read) if allow_stale else None
    if stale is None:
        raise _unresolved(environment, reference, production)
    workspace.listener(
        Diagnostic(
            Code.VALUE_UNRESOLVED,
            f"Using the last recorded value of {reference}: {production.reason}.",
            f"run `nyl reconcile -e {environment}` to bring it up to date",
            Severity.WARNING,
            environment,
            unit,
        )
    )
    return stale.value(reference)


def _obstacle(workspace: Workspace, producer: UnitAddress, snapshot: StateSnapshot) -> Unavailable | None:
    """Return why a unit's receipt is outdated at the source commit, or None if it is current."""
    name = producer.environment or ""
    invocation = open_invocation(workspace, Selection((name,)), SourceChoice(), requires_promotion=False)
    survey = survey_environment(invocation, invocation.prepare(name), snapshot, evaluates_fingerprints=True)
    resolution = survey.resolutions.get(producer.unit)
    if resolution is None:
        return Unavailable(f"{producer} left the ownership set of its environment")
    if resolution.decision.readable:
        return None
    return Unavailable(f"the receipt of {producer} is not current: {resolution.decision.reason}")


def _last_production(unit: str, observed: ObservedUnit | None, read: ArtifactReader) -> ProducerReceipt | None:
    if observed is None or observed.receipt is None:
        return None
    provenance = Provenance(unit, observed.unit.uid or "", observed.receipt.execution_key)
    return ProducerReceipt(observed.receipt, provenance, read)


def _unresolved(environment: str, reference: Reference, production: Unavailable) -> NylError:
    return NylError(
        Code.VALUE_UNRESOLVED,
        f"Cannot resolve {reference}: {production.reason}.",
        f"run `nyl reconcile -e {environment}`; --allow-stale prints the last recorded value",
        environment=environment,
        unit=reference.producer.unit,
    )
