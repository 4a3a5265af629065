"""Explain why a preview waits for a unit that a declared environment does not have."""

from collections.abc import Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.engine.model.results import EnvironmentReport, Result
from nyl.engine.prepare.states.states import States
from nyl.state.model.documents import LifecycleState
from nyl.state.model.former_names import former_names
from nyl.state.model.snapshot import StateSnapshot


def with_missing_producers(states: States, section: EnvironmentReport) -> tuple[Diagnostic, ...]:
    """Return a run's diagnostics with one warning per missing producer, whose fix is meant for a branch."""
    warnings = tuple(_warnings(states, section))
    explained = {(Code.DEPENDENCY_UNAVAILABLE, each.unit, each.related) for each in warnings}
    others = (each for each in section.diagnostics if (each.code, each.unit, each.related) not in explained)
    return (*others, *warnings)


def _warnings(states: States, section: EnvironmentReport) -> Iterator[Diagnostic]:
    """Warn about each blocked unit whose producer is not part of its environment's last deployment."""
    blocked = {row.unit for row in section.units if row.verdict is Result.BLOCKED}
    for edge in section.graph.edges if section.graph else ():
        name, _, unit = edge.producer.rpartition("/")
        environment = states.workspace.worktree.declared.get(name)
        if environment is None or edge.consumer not in blocked:
            continue
        try:
            _, snapshot = states.read(environment)
        except NylError:
            continue  # the blocked unit's reason has the error
        if _lacks(snapshot, unit):
            yield Diagnostic(
                Code.DEPENDENCY_UNKNOWN,
                f"Unit {edge.consumer} depends on {edge.producer}, but {name} has no unit {unit}.",
                f"if {unit} was renamed or removed, update this branch: merge its base branch into it, or rebase it; "
                f"if {unit} is new, deploy it to {name} first",
                Severity.WARNING,
                section.environment,
                edge.consumer,
                related=edge.producer,
            )


def _lacks(snapshot: StateSnapshot, unit: str) -> bool:
    record = snapshot.environment_record
    if record is None or unit in record.ownership:
        return False
    kept = (each for each in snapshot.desired.values() if each.lifecycle is not LifecycleState.DELETING)
    return not any(unit in former_names(document) for document in kept)
