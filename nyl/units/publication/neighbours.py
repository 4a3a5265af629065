"""Find the other targets in a publication's cluster, and take turns with their units."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from nyl.core.diagnostics import NylError, Problems
from nyl.kubernetes.declared.cluster_routes import ClusterRoute, routed_targets
from nyl.kubernetes.declared.declarations import collect_declarations
from nyl.kubernetes.model.resources import DeploymentTarget
from nyl.kubernetes.publication.neighbours import Neighbour, find_neighbours
from nyl.units.source_project import SourceProject


def neighbours_of(source: SourceProject, target: str) -> list[Neighbour]:
    """Return a target's neighbours, including those that were declared after the unit's source commit."""
    declarations = collect_declarations(source.project, Problems())
    route = next((route for each, route in routed_targets(declarations) if each.name == target), None)
    if route is None:
        return []
    neighbours = _declared_in(source, target, route)
    checked_out = source.checked_out()
    if checked_out is not None and checked_out is not source:
        with suppress(NylError):  # An invalid checkout does not stop a unit with another source.
            neighbours = _declared_in(checked_out, target, route) | neighbours
    return list(neighbours.values())


@contextmanager
def taking_turns(source: SourceProject, target: DeploymentTarget, neighbours: Sequence[Neighbour]) -> Iterator[None]:
    """Lock the branches of a target and its neighbours, so that two units of a run cannot add the same object."""
    targets = (target, *(neighbour.declared.target.target for neighbour in neighbours))
    locks = {source.exclusively(each.publication) for each in targets}
    with ExitStack() as stack:
        for lock in sorted(locks, key=id):  # All units use the same order, which prevents a deadlock.
            stack.enter_context(lock)
        yield


def _declared_in(source: SourceProject, target: str, route: ClusterRoute) -> dict[str, Neighbour]:
    declarations = collect_declarations(source.project, Problems())
    found = find_neighbours(target, route, declarations, lambda: source.session, source.open_publication)
    return {neighbour.name: neighbour for neighbour in found}
