"""Resolve units for `nyl status`, which runs no fingerprint and renders no publication.

If a unit's spec, references and files equal the recorded ones, its recorded fingerprint is assumed to be valid too.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.core.pointers import get
from nyl.core.structs import replace
from nyl.engine.execution.fingerprints import KeyInputs
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.units import CheckedUnit, CompletionOf
from nyl.engine.resolution.dead_runs import importable_runs
from nyl.engine.rules.execution_key import execution_key
from nyl.engine.rules.takeover import sort_runs
from nyl.engine.run.survey import Survey, finish_survey, start_survey
from nyl.state.model.documents import DesiredUnit, InputRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.completion import Completion


def survey_recorded(
    invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot
) -> tuple[Survey, frozenset[str]]:
    """Return the survey of an environment, and the units whose recorded fingerprint it assumed."""
    start = start_survey(invocation, prepared, snapshot, slots=None, planning=False)
    documents = _latest_documents(snapshot, invocation.workspace.clock.now())
    recorded = _RecordedUnits(invocation, prepared, documents, cached_completion=start.own.complete)
    inputs = _AssumedInputs(prepared.contents, prepared.inputs, fingerprints=None, recorded=recorded)
    own = replace(start.own, inputs=inputs, complete=recorded.complete)
    survey = finish_survey(invocation, replace(start, own=own), preceding=None, only=None)
    return survey, frozenset(recorded.assumed)


class _RecordedUnits(Struct):
    """Finds the desired documents that stand in for fingerprints and for completions that are not cached."""

    invocation: Invocation
    prepared: PreparedEnvironment
    documents: Mapping[str, DesiredUnit]
    cached_completion: CompletionOf
    assumed: set[str] = set()

    def complete(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> Completion | None:
        if completion := self.cached_completion(unit, resolved_spec):
            return completion
        document = self.assume_unchanged(unit, resolved_spec)
        if document is None:
            return None
        completed = {**document.resolved_spec, "dependsOn": resolved_spec.get("dependsOn", [])}
        return Completion(completed, document.inputs.fingerprint, document.readiness)

    def assume_unchanged(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> DesiredUnit | None:
        """Return a unit's latest document, if it has the same inputs as far as they are known."""
        document = self._document_of(unit)
        if document is None or document.unit.kind != unit.rendered.kind:
            return None
        declared = _declaration_key(unit, unit.rendered.spec, self.prepared.inputs[unit.name].record)
        if declared != _declaration_key(unit, document.spec, document.inputs):
            return None
        if not _has_same_references(unit, resolved_spec, document):
            return None
        if not self._has_same_sources(unit, document):
            return None
        self.assumed.add(unit.name)
        return document

    def _document_of(self, unit: CheckedUnit) -> DesiredUnit | None:
        for name in (unit.name, *unit.rendered.former_names):
            if document := self.documents.get(name):
                return document
        return None

    def _has_same_sources(self, unit: CheckedUnit, document: DesiredUnit) -> bool:
        """Compare the files of a kind that renders the project's resources, and so has no `files` of its own."""
        before = document.source_commit
        commit = self.prepared.source.commit
        if before == commit or not hasattr(unit.driver, "source_paths"):
            return True
        try:
            is_available = SourceRemote(self.invocation.workspace).has_commit(before)
            return is_available and dict(self._sources(unit, before)) == dict(self._sources(unit, commit))
        except NylError:
            return False

    def _sources(self, unit: CheckedUnit, commit: str) -> Iterator[tuple[str, str]]:
        assert hasattr(unit.driver, "source_paths")
        workspace = self.invocation.workspace
        listing = workspace.listing(commit)
        for path in unit.driver.source_paths(unit.rendered.spec, workspace.project_at(commit)):
            entries = [(path, listing[path])] if path in listing else listing.under(path)
            yield from ((file, entry.oid) for file, entry in entries)


class _AssumedInputs(KeyInputs, frozen=True, kw_only=True):
    recorded: _RecordedUnits

    def __call__(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> InputRecord | None:
        if inputs := super().__call__(unit, resolved_spec):
            return inputs
        document = self.recorded.assume_unchanged(unit, resolved_spec)
        if document is None:
            return None
        return replace(self.inputs[unit.name].record, fingerprint=document.inputs.fingerprint)


def _latest_documents(snapshot: StateSnapshot, now: Instant) -> dict[str, DesiredUnit]:
    """Return the latest desired documents, including those of dead runs.

    Units with a condition are left out. They may have failed with another fingerprint than their document has.
    """
    desired = dict(snapshot.desired)
    observed = dict(snapshot.observed)
    dead = importable_runs(snapshot, now)
    for run in sort_runs(dead):
        desired |= dead[run].desired
        observed |= {unit: checkpoint.observed for unit, checkpoint in dead[run].checkpoints.items()}
    with_condition = {unit for unit, document in observed.items() if document.condition}
    return {unit: document for unit, document in desired.items() if unit not in with_condition}


def _declaration_key(unit: CheckedUnit, spec: Mapping[str, Any], inputs: InputRecord) -> str:
    """Hash an unresolved spec and its inputs, without the fingerprint."""
    return execution_key(unit.driver, {**spec, "dependsOn": []}, replace(inputs, fingerprint=None))


def _has_same_references(unit: CheckedUnit, resolved_spec: Mapping[str, Any], document: DesiredUnit) -> bool:
    pointers = [each.pointer for each in unit.references] + [each.pointer for each in unit.promotions]
    try:
        return all(get(resolved_spec, pointer) == get(document.resolved_spec, pointer) for pointer in pointers)
    except KeyError:
        return False
