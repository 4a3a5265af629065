"""Decide which rolled-back units a run or a plan executes despite their hold, and at which version.

Suppose that `mailer` is rolled back to v1, and the source still has the broken v2. Two kinds of run execute v1:

* `nyl rollback --unit mailer`, whose source has a `Restoration`.
* A reconcile that deploys a rotated secret of `mailer`, or reapplies it. The hold pins the unit's version, but not its
  password.

During a freeze, a rotation's commands repeat each unit with --reapply, and with its own commit as --source. That commit
may be old, but the run is no rollback. The unit's producers and the environment keep their versions.

The recorded versions come from the state that the run has read under its lease, so that they cannot be outdated.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from functools import partial

from nyl.core.structs import replace
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.rules.executions.rollback_holds import has_restored_version
from nyl.engine.run.resolving import read_rotations
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.prepare.environments.restored_units import with_recorded_versions


def with_restored_units(
    invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot, reapplied: Collection[str]
) -> PreparedEnvironment:
    """Return the environment with the versions that the run executes. `reapplied` has the units of --reapply."""
    if restoration := prepared.source.restoration:
        earlier = invocation.states.store(prepared.environment).read_at(restoration.state_commit).desired
        documents = {**snapshot.desired, **{name: earlier[name] for name in restoration.units}}
        selected = prepared.units.keys() & {*restoration.units, *restoration.readers}
        # Another rollback may hold a unit that shares a rotated secret.
        restored = {*restoration.units, *(name for name in selected if _is_restored(snapshot, name))}
        return _at_versions(invocation, replace(prepared, keeps_commit=True), documents, selected, restored)
    rotated = _rotated_units(invocation, prepared, snapshot, reapplied)
    if _repeats_earlier_commit(prepared, snapshot, reapplied):
        return _at_versions(invocation, replace(prepared, keeps_commit=True), snapshot.desired, reapplied, rotated)
    return _at_versions(invocation, prepared, snapshot.desired, (), rotated) if rotated else prepared


def _repeats_earlier_commit(prepared: PreparedEnvironment, snapshot: StateSnapshot, reapplied: Collection[str]) -> bool:
    """Return whether --source only selects the version that the `reapplied` units have, and so changes no version."""
    commit = prepared.source.commit
    record = snapshot.environment_record
    if not reapplied or prepared.source.override is None or record is None or record.source_commit == commit:
        return False
    deployed = {name for name, each in snapshot.desired.items() if each.execution_key and each.source_commit == commit}
    return deployed.intersection(prepared.units).issuperset(reapplied)


def _at_versions(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    recorded: Mapping[str, DesiredUnit],
    selected: Iterable[str],
    restored: Collection[str],
) -> PreparedEnvironment:
    """Give the `restored` units, and the `selected` ones with their producers, their `recorded` versions."""
    documents = {name: each for name, each in recorded.items() if each.execution_key}

    def producers(name: str) -> set[str]:
        origins = documents[name].provenance.values() if name in documents else ()
        read = {origin.unit for origin in origins if origin.environment is None}
        return (read & prepared.units.keys()) | prepared.units[name].needs

    # The remaining units neither run nor supply a value, so their commits are not needed.
    involved = {name for unit in selected for name in reachable(unit, producers)}
    others = sorted((involved & documents.keys()).difference(restored))
    prepare_at = partial(invocation.prepare_at, prepared.name)
    return with_recorded_versions(prepared, documents, prepare_at, restored=restored, others=others)


def _rotated_units(
    invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot, reapplied: Container[str]
) -> list[str]:
    restored = [name for name in prepared.units if _is_restored(snapshot, name)]
    rotations = read_rotations(invocation, prepared, snapshot) if restored else None
    # nyl detects only the rotations of SOPS secrets. Any other needs --reapply.
    return [name for name in restored if name in reapplied or (rotations and rotations.replaces_secret(name))]


def _is_restored(snapshot: StateSnapshot, unit: str) -> bool:
    return has_restored_version(snapshot.desired.get(unit), snapshot.observed.get(unit))
