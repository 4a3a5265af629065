"""`nyl get output`, `artifact` and `unit`: read one unit's results from nyl's state, now or at `state_commit`.

An output or artifact has the value that another unit would receive from a *reference* to it, such as `fromUnit`.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.text import did_you_mean
from nyl.engine.commands.state.state import recorded_state
from nyl.engine.model.references import Reference
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import artifact_reader
from nyl.engine.resolution.producers import ArtifactReader, ProducerReceipt, Unavailable, recorded_producer_receipt
from nyl.engine.rules.executions.drift import health_of
from nyl.engine.rules.promotions.attestation_status import attestations_data, unit_attestation_reports
from nyl.engine.run.survey import survey_environment
from nyl.project.units import UnitAddress
from nyl.state.model.documents import ObservedUnit, Provenance
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec


def output_value(
    workspace: Workspace, environment: str, unit: str, output: str, state_commit: str | None, *, allow_stale: bool
) -> Any:
    """Resolve an output as a reference would. Raises NYL-VALUE-UNRESOLVED if the unit has no current receipt.

    With `allow_stale`, an outdated receipt is read anyway, with a warning. A missing value is still an error.
    """
    # `pointer` is a reference's location in a unit's spec. It is empty for a reference from the command line.
    reference = Reference(pointer="", producer=UnitAddress(unit, environment), output=output)
    return _resolve_reference(workspace, environment, reference, state_commit, allow_stale=allow_stale)


def artifact_value(
    workspace: Workspace,
    environment: str,
    unit: str,
    artifact: str,
    pointer: str,
    state_commit: str | None,
    *,
    allow_stale: bool,
) -> Any:
    """Resolve an artifact, or a JSON pointer into it, like `output_value`."""
    reference = Reference(
        pointer="", producer=UnitAddress(unit, environment), artifact=artifact, artifact_pointer=pointer
    )
    return _resolve_reference(workspace, environment, reference, state_commit, allow_stale=allow_stale)


def unit_documents(
    workspace: Workspace, environment: str, unit: str, part: str | None, state_commit: str | None
) -> Mapping[str, Any]:
    """Return the `part` of a unit's state: its `desired` or `observed` document.

    Without `part`, return both documents with the unit's attestations and health. Raises NYL-UNIT-UNKNOWN.
    """
    _, snapshot = recorded_state(workspace, environment, state_commit)
    desired = snapshot.desired.get(unit)
    observed = snapshot.observed.get(unit)
    stored: dict[str, Mapping[str, Any]] = {}
    if desired is not None and part in (None, "desired"):
        stored["desired"] = codec.plain(codec.DESIRED_UNIT, desired)
    if observed is not None and part in (None, "observed"):
        stored["observed"] = codec.plain(codec.OBSERVED_UNIT, observed)
    if not stored:
        raise _unrecorded_unit(environment, unit, {*snapshot.desired, *snapshot.observed}, part)
    if part:
        return stored[part]
    derived = {
        "attestations": attestations_data(unit_attestation_reports(snapshot, unit)),
        "health": health_of(observed, snapshot),
    }
    return {**stored, **{key: value for key, value in derived.items() if value}}


def _resolve_reference(
    workspace: Workspace, environment: str, reference: Reference, state_commit: str | None, *, allow_stale: bool
) -> Any:
    """Read a value from the producer's receipt.

    The receipt must be usable according to nyl's state. Without `state_commit`, it must also be current at the
    source commit. If either check fails, `allow_stale` reads the last receipt anyway, with a warning.
    """
    store, snapshot = recorded_state(workspace, environment, state_commit)
    unit = reference.producer.unit
    desired = snapshot.desired.get(unit)
    observed = snapshot.observed.get(unit)
    if desired is None and observed is None:
        raise _unrecorded_unit(environment, unit, {*snapshot.desired, *snapshot.observed})
    read_artifact = partial(artifact_reader(store), snapshot)
    receipt = recorded_producer_receipt(reference.producer, desired, observed, snapshot.observed_commit, read_artifact)
    if isinstance(receipt, Unavailable):
        unavailable = receipt
    elif state_commit is None and (outdated := _why_outdated(workspace, reference.producer, snapshot)):
        unavailable = outdated
    else:
        return receipt.value(reference)

    stale_receipt = _last_receipt(unit, observed, read_artifact) if allow_stale else None
    fix = Sentence("run ", command("reconcile", environment))
    if stale_receipt is None:
        raise _unresolved(environment, reference, unavailable, fix)
    message = Sentence(f"Using the last recorded value of {reference}: ", unavailable.reason, ".")
    workspace.listener(Diagnostic(Code.VALUE_UNRESOLVED, message, fix, Severity.WARNING, environment, unit))
    return stale_receipt.value(reference)


def _unrecorded_unit(environment: str, unit: str, known: Iterable[str], part: str | None = None) -> NylError:
    return NylError(
        Code.UNIT_UNKNOWN,
        f"The state of {environment} has no {part + ' document' if part else 'record'} of unit {unit}.",
        did_you_mean(unit, {*known} - {unit}, Sentence("list the units with ", command("get units", environment))),
        environment=environment,
    )


def _why_outdated(workspace: Workspace, producer: UnitAddress, snapshot: StateSnapshot) -> Unavailable | None:
    """Return why a unit's receipt is outdated at the source commit, or None if it is current."""
    name = producer.environment or ""
    invocation = open_invocation(workspace, Selection((name,)), SourceChoice(), requires_promotion=False)
    # A survey finds each unit's status without writing, as `nyl status` does.
    survey = survey_environment(invocation, invocation.prepare(name), snapshot, evaluates_fingerprints=True)
    resolution = survey.resolutions.get(producer.unit)
    if resolution is None:
        return Unavailable(f"{producer} is no longer part of its environment")
    if resolution.decision.readable:  # its consumers may read the receipt
        return None
    return Unavailable(Sentence(f"{producer} is not current: ", resolution.decision.reason))


def _last_receipt(unit: str, observed: ObservedUnit | None, read: ArtifactReader) -> ProducerReceipt | None:
    if observed is None or observed.receipt is None:
        return None
    provenance = Provenance(unit, observed.unit.uid or "", observed.receipt.execution_key)
    return ProducerReceipt(observed.receipt, provenance, read)


def _unresolved(environment: str, reference: Reference, unavailable: Unavailable, fix: str) -> NylError:
    return NylError(
        Code.VALUE_UNRESOLVED,
        Sentence(f"Cannot resolve {reference}: ", unavailable.reason, "."),
        Sentence(fix, "; --allow-stale prints the last recorded value"),
        environment=environment,
        unit=reference.producer.unit,
    )
