"""Prepare units as nyl's state records them, each from its own commit.

Suppose that prod has deployed v2, and `mailer` is rolled back. `with_recorded_versions` gives `mailer` the declaration,
files and promoted values of its document from v1. Its reader `smoke` gets those of its present document, so that the
rollback does not deploy a change to `smoke` that still waits for approval. So do the producers of both.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import cache

from nyl.core import pointers
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.unit_graph import cycle_of, dependency_order
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.units.units import CheckedUnit, RecordedVersion
from nyl.state.model.documents import DesiredUnit

PrepareAt = Callable[[str], PreparedEnvironment]
"""Prepares the same environment at another commit."""


def with_recorded_versions(
    prepared: PreparedEnvironment,
    documents: Mapping[str, DesiredUnit],
    prepare_at: PrepareAt,
    *,
    restored: Iterable[str],
    others: Iterable[str],
) -> PreparedEnvironment:
    """Give the `restored` units and the `others` their versions in `documents`. Raises NYL-ROLLBACK-REFUSED."""
    prepare_at = cache(prepare_at)
    restoring = frozenset(restored)
    units, contents, inputs = dict(prepared.units), dict(prepared.contents), dict(prepared.inputs)
    for name in (*restoring, *others):
        document = documents[name]
        origin = prepared
        if name in restoring or not _declares_version(prepared, name, document):
            origin = prepare_at(document.source_commit)
        if name not in origin.units:
            raise _refusal(prepared, f"{name} had another name in commit {document.source_commit[:12]}")
        unit = origin.units[name]
        version = RecordedVersion(origin.source.commit, origin.rendered.source_project, _promoted(unit, document))
        units[name] = replace(unit, recorded=version)
        contents[name] = origin.contents[name]
        inputs[name] = origin.inputs[name]
    _check_references(prepared, units)
    return replace(
        prepared,
        units=units,
        order=dependency_order({name: unit.needs for name, unit in units.items()}),
        contents=contents,
        inputs=inputs,
        step_files=prepared.step_files and replace(prepared.step_files, contents=contents),
        restoring=restoring,
    )


def _declares_version(prepared: PreparedEnvironment, name: str, document: DesiredUnit) -> bool:
    if prepared.has_fingerprint(name):  # Its other inputs are not known yet.
        return document.source_commit == prepared.source.commit
    has_same_files = document.inputs.files == prepared.inputs[name].record.files
    return has_same_files and document.spec == prepared.units[name].rendered.spec


def _promoted(unit: CheckedUnit, document: DesiredUnit) -> dict[str, object]:
    return {each.pointer: pointers.get(document.resolved_spec, each.pointer) for each in unit.promotions}


def _check_references(prepared: PreparedEnvironment, units: Mapping[str, CheckedUnit]) -> None:
    """Refuse versions from different commits that do not fit together."""
    for name, unit in units.items():
        if missing := sorted(unit.needs - units.keys()):
            raise _refusal(prepared, f"that version of {name} needs {missing[0]}, which no longer exists")
        for reference in unit.references if unit.recorded else ():
            producer = reference.producer.seen_from(prepared.name)
            if producer.environment is not None or reference.output is None:
                continue
            if reference.output not in units[producer.unit].rendered.outputs:
                raise _refusal(prepared, f"{name} would read {reference}, which that unit would not have")
    if cycle := cycle_of({name: unit.needs for name, unit in units.items()}):
        raise _refusal(prepared, f"the units would depend on each other ({' -> '.join(cycle)})")


def _refusal(prepared: PreparedEnvironment, why: str) -> NylError:
    message = f"The restored version cannot run in {prepared.name}: {why}."
    fix = "roll back the units that changed together, each with --unit, or merge a fix and resume the unit"
    return NylError(Code.ROLLBACK_REFUSED, message, fix, environment=prepared.name)
