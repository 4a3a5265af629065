"""Correct a preview's broken teardowns with the specs of another commit, for `nyl preview down --source`.

A removal normally uses each unit's recorded spec. If that has a typo, such as `teardown: mr db`, it fails every time.
The user commits a fix and passes `--source HEAD`. `corrections_at` then renders the preview at that commit, resolves
the units' references, and returns the documents to tear them down with.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.pointers import get
from nyl.core.sentences import Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.references import Reference, substitute
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.states.environment_lookup import preview_environment
from nyl.engine.prepare.units.spec_hooks import completer
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.foreign_producers import ForeignProducers
from nyl.engine.resolution.producers import ProducerReceipt
from nyl.engine.rules.resources.attempts import for_teardown
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import UnitAddress
from nyl.state.model.documents import DesiredUnit
lazy from nyl.units.publication.copies import check_same_place


class Corrections(Struct, frozen=True):
    """The corrected documents by unit, and a warning for each error that prevented a correction."""

    documents: Mapping[str, DesiredUnit] = {}
    warnings: tuple[Diagnostic, ...] = ()


def corrections_at(invocation: Invocation, ledger: Ledger, commit: str) -> Corrections:
    """Return the recorded units as a commit declares them.

    A unit that is omitted is torn down with its recorded spec and the commit's files. That happens silently if the
    commit has no replacement for it, and with a warning if the replacement has an error.
    """
    preview = ledger.snapshot.environment
    try:
        prepared = _prepare(invocation, ledger, commit)
    except NylError as error:
        return Corrections(warnings=(_warning(preview, None, error),))
    other_environments = ForeignProducers(invocation.states, invocation.workspace.worktree.declared, preceding={})
    # A unit that the commit renames with `movedFrom` is still recorded under its old name.
    by_former_name = {name: unit for unit in prepared.units.values() for name in unit.rendered.former_names}
    declared = {**by_former_name, **prepared.units}
    documents = dict[str, DesiredUnit]()
    warnings = list[Diagnostic]()
    for name, newest in ledger.documents.items():
        # This is the newest document, except that a Command gets the spec of its last success.
        recorded = for_teardown(newest, ledger.observed_of(name))
        unit = declared.get(name)
        if unit is None or not _can_replace(unit, recorded):
            continue
        try:
            resolver = _ReferenceResolver(ledger, other_environments, unit, recorded)
            documents[name] = _corrected(prepared, unit, recorded, resolver)
        except NylError as error:
            warnings.append(_warning(preview, name, error))
    return Corrections(documents, tuple(warnings))


class _ReferenceResolver(Struct, frozen=True):
    """Reads the references of one corrected unit."""

    ledger: Ledger
    other_environments: ForeignProducers
    unit: CheckedUnit
    recorded: DesiredUnit

    def resolve(self, reference: Reference) -> Any:
        """Return the producer's current value, or else the recorded one. Raises NYL-VALUE-UNRESOLVED."""
        try:
            return self._producer(reference.producer.seen_from(self.ledger.snapshot.environment)).value(reference)
        except NylError:
            if self._has_recorded_value(reference):
                return get(self.recorded.resolved_spec, reference.pointer)
            raise

    def _producer(self, address: UnitAddress) -> ProducerReceipt:
        if address.environment is None:
            observed = self.ledger.observed_of(address.unit)
            provenance = self.ledger.provenance_of(address.unit)
            if observed and observed.receipt and provenance:
                return ProducerReceipt(observed.receipt, provenance, self.ledger.artifact)
        elif isinstance(found := self.other_environments(address), ProducerReceipt):
            return found
        raise NylError(Code.VALUE_UNRESOLVED, f"{address} is not up to date.", "remove the reference")

    def _has_recorded_value(self, reference: Reference) -> bool:
        """Return whether the recorded spec resolved the very same reference in this field."""
        if reference.pointer not in self.recorded.provenance:
            return False
        return bool(get(self.recorded.spec, reference.pointer) == get(self.unit.rendered.spec, reference.pointer))


def _prepare(invocation: Invocation, ledger: Ledger, commit: str) -> PreparedEnvironment:
    """Render the preview with the commit's version of its template. Raises NylError."""
    workspace = invocation.workspace
    name = ledger.snapshot.environment
    preview = ledger.snapshot.record.preview
    assert preview is not None
    recorded_environment = workspace.worktree.environments[name]
    if template := workspace.project_at(commit).templates.get(preview.template):
        preview = replace(preview, labels=template.labels, spec=template.spec)
    # Rendering takes the environment from the workspace, so replace it there until the commit is rendered.
    workspace.use_previews({name: preview_environment(name, preview)})
    try:
        return invocation.prepare_at(name, commit)
    finally:
        workspace.use_previews({name: recorded_environment})


def _can_replace(unit: CheckedUnit, recorded: DesiredUnit) -> bool:
    """Return whether a declared unit has a teardown to offer: it has the same kind and, if a Command, a `teardown`."""
    rendered = unit.rendered
    if (rendered.api_version, rendered.kind) != (recorded.unit.api_version, recorded.unit.kind):
        return False
    return not unit.traits.runs_scripts or "teardown" in rendered.spec


def _corrected(
    prepared: PreparedEnvironment, unit: CheckedUnit, recorded: DesiredUnit, resolver: _ReferenceResolver
) -> DesiredUnit:
    """Return the recorded document with the declared unit's spec and files.

    Raises NylError if a reference cannot be resolved, or if the new teardown would miss recorded resources, because a
    Command drops a claim or Kubernetes manifests are published in another location.
    """
    spec = unit.rendered.spec
    if unit.traits.declares_claims:
        dropped = sorted({*recorded.spec.get("claims", ())} - {*spec.get("claims", ())})
        if dropped:
            raise NylError(Code.RESOURCE_CHANGED, f"It does not claim {enumerated(dropped)}.", "restore `spec.claims`")
    if unit.traits.publishes_manifests and prepared.rendered.source_project:
        check_same_place(recorded.spec, prepared.rendered.source_project.project)
    resolved = substitute(spec, {reference.pointer: resolver.resolve(reference) for reference in unit.references})
    # A driver may add further inputs to the spec. `completer` always computes them, so it does not return None.
    complete = completer(prepared.name, prepared.rendered.source_project)
    completion = complete(unit, resolved)
    assert completion is not None
    return replace(
        recorded,
        source_commit=prepared.source.commit,
        spec=spec,
        resolved_spec=completion.spec,
        inputs=prepared.inputs[unit.name].record,
    )


def _warning(preview: str, unit: str | None, error: NylError) -> Diagnostic:
    subject = f"unit {unit} of {preview}" if unit else preview
    problem = f"The teardown of {subject} uses only the files of --source, because its spec there cannot be used. "
    cause = error.diagnostic
    return Diagnostic(
        Code.PREVIEW_INVALID, Sentence(problem, cause.message), cause.fix, Severity.WARNING, preview, unit
    )
