"""Find each unit's status for `nyl status`, without running the project's commands or rendering its manifests.

The result is a *survey*: the decisions that a run would make, found without a lease and without writing.

The execution key of some units includes a *fingerprint*, a hash of further inputs. It has one of two origins:

* A command, such as `fingerprint: git describe --tags`. `_AssumedInputs` stands in for running it.
* A `Completion`: the result of a driver that completes its spec, as KubernetesPublication does by rendering manifests.
  `_RecordedUnits.complete` stands in for that.

Without a key, such a unit would be reported as ready and its consumers as blocked. Both stand-ins therefore assume that
the fingerprint in the unit's desired document is still valid, if its spec, references and files are as recorded. For
example, a unit with the command above is still reported as current after a new tag.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.core.pointers import get
from nyl.core.structs import replace
from nyl.engine.execution.drivers.fingerprints import KeyInputs
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.states.dead_runs import importable_runs
from nyl.engine.prepare.units.spec_hooks import CompletionOf
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.keys.execution_key import execution_key
from nyl.engine.rules.recovery.dead_run_entries import sort_runs
from nyl.engine.run.survey import Survey, finish_survey, start_survey
from nyl.state.model.documents import DesiredUnit, InputRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.completion import Completion


def survey_recorded(
    invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot
) -> tuple[Survey, frozenset[str]]:
    """Return the status of every unit, and the names of those whose recorded fingerprint was assumed."""
    # Without checkouts, no command runs, and drivers complete specs only from caches.
    start = start_survey(invocation, prepared, snapshot, checkouts=None, planning=False)
    documents = _latest_documents(snapshot, invocation.workspace.clock.now())
    recorded = _RecordedUnits(invocation, prepared, documents, cached_completion=start.unit_inputs.complete)
    inputs = _AssumedInputs(prepared.contents, prepared.inputs, fingerprints=None, recorded=recorded)
    # The survey evaluates the units' inputs with `start.unit_inputs`. Replace two of its functions with the stand-ins.
    stand_ins = replace(start.unit_inputs, inputs=inputs, complete=recorded.complete)
    survey = finish_survey(invocation, replace(start, unit_inputs=stand_ins), preceding=None, only=None)
    return survey, frozenset(recorded.assumed)


class _RecordedUnits(Struct):
    """Finds the desired documents whose fingerprints may be assumed."""

    invocation: Invocation
    prepared: PreparedEnvironment
    documents: Mapping[str, DesiredUnit]
    cached_completion: CompletionOf
    """Returns a completion without rendering, or None if the driver has not cached it."""
    assumed: set[str] = set()
    """The units for which `assume_unchanged` has returned a document. msgspec copies the default per instance."""

    def complete(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> Completion | None:
        """Return the cached completion, or else the recorded one. With None, the unit gets no execution key."""
        if completion := self.cached_completion(unit, resolved_spec):
            return completion
        document = self.assume_unchanged(unit, resolved_spec)
        if document is None:
            return None
        # `assume_unchanged` does not compare `dependsOn`, whose producers' keys may have changed. Use the present one.
        completed = {**document.resolved_spec, "dependsOn": resolved_spec.get("dependsOn", [])}
        teardown_obstacles = document.readiness
        return Completion(completed, document.inputs.fingerprint, teardown_obstacles)

    def assume_unchanged(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> DesiredUnit | None:
        """If a unit's known inputs equal those of its latest document, add it to `assumed` and return the document.

        This compares the spec after templating (`unit.rendered`), the declared files, the values of the references
        (from `resolved_spec`), and the files from which the driver would render manifests.
        """
        document = self._document_of(unit)
        if document is None or document.unit.kind != unit.rendered.kind:
            return None
        present_hash = _declaration_hash(unit, unit.rendered.spec, self.prepared.inputs[unit.name].record)
        if present_hash != _declaration_hash(unit, document.spec, document.inputs):
            return None
        if not _has_same_references(unit, resolved_spec, document):
            return None
        if not self._has_same_manifest_sources(unit, document):
            return None
        self.assumed.add(unit.name)
        return document

    def _document_of(self, unit: CheckedUnit) -> DesiredUnit | None:
        for name in (unit.name, *unit.rendered.former_names):
            if document := self.documents.get(name):
                return document
        return None

    def _has_same_manifest_sources(self, unit: CheckedUnit, document: DesiredUnit) -> bool:
        """Return whether the sources of a unit's manifests are the same as at its recorded commit, or it has none.

        A KubernetesPublication does not declare its files. Its driver lists them in `source_paths` instead.
        """
        recorded_commit = document.source_commit
        source_commit = self.prepared.source.commit
        if recorded_commit == source_commit or not hasattr(unit.driver, "source_paths"):
            return True
        try:
            if not SourceRemote(self.invocation.workspace).has_commit(recorded_commit):
                return False
            recorded = dict(self._manifest_sources(unit, recorded_commit))
            return recorded == dict(self._manifest_sources(unit, source_commit))
        except NylError:
            return False

    def _manifest_sources(self, unit: CheckedUnit, commit: str) -> Iterator[tuple[str, str]]:
        """Yield the path and Git object ID of each file from which a unit's manifests are rendered."""
        assert hasattr(unit.driver, "source_paths")
        workspace = self.invocation.workspace
        listing = workspace.listing(commit)
        for path in unit.driver.source_paths(unit.rendered.spec, workspace.project_at(commit)):
            entries = [(path, listing[path])] if path in listing else listing.under(path)
            yield from ((file, entry.oid) for file, entry in entries)


class _AssumedInputs(KeyInputs, frozen=True, kw_only=True):
    """Returns a unit's input record, with the recorded fingerprint in place of its command's result.

    With `fingerprints=None`, the base class skips the command and returns None. This class returns None only if no
    recorded fingerprint may be assumed, and the unit then gets no execution key.
    """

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


def _declaration_hash(unit: CheckedUnit, spec: Mapping[str, Any], inputs: InputRecord) -> str:
    """Hash an unresolved spec and its inputs, without the fingerprint and the producers' keys that `dependsOn` adds."""
    return execution_key(unit.driver, {**spec, "dependsOn": []}, replace(inputs, fingerprint=None))


def _has_same_references(unit: CheckedUnit, resolved_spec: Mapping[str, Any], document: DesiredUnit) -> bool:
    pointers = [each.pointer for each in unit.references] + [each.pointer for each in unit.promotions]
    try:
        return all(get(resolved_spec, pointer) == get(document.resolved_spec, pointer) for pointer in pointers)
    except KeyError:
        return False
