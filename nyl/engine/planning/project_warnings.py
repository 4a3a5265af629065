"""Collect a plan's warnings about the whole project, which follow those about its environments."""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.model.requests import PlanRequest
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import analyzes_sources
from nyl.project.resources import StateLocation
lazy from nyl.engine.discovery.missing_units import missing_unit_warnings
lazy from nyl.engine.prepare.states.undeclared_states import undeclared_locations, undeclared_warnings


def removed_environment_warnings(states: States, deployed: Iterable[str]) -> Iterator[Diagnostic]:
    """Warn about environments that are no longer declared, but whose state still records units.

    `deployed` has the source commits of the declared environments' last runs.
    """
    locations = _known_state_locations(states, deployed)
    declared = states.workspace.worktree.environments
    yield from undeclared_warnings(states, {name: each for name, each in locations.items() if name not in declared})


def undeclared_root_warnings(invocation: Invocation, request: PlanRequest) -> Iterator[Diagnostic]:
    """Warn about Terraform root modules that have no unit.

    This searches the commit under review or HEAD, even if the environments deploy other commits.
    """
    workspace = invocation.workspace
    proposal = request.source.proposal
    units = [unit for each in invocation.rendered.values() for unit in each.rendering.units.values()]
    # Only a driver that analyzes its source, such as Terraform's, finds root modules. Other projects skip the import.
    if not analyzes_sources(units, workspace.driver_of):
        return
    proposed_or_head = proposal.commit if proposal else workspace.head
    commit = invocation.snapshot_commit or proposed_or_head  # With --worktree, a commit of the working tree is planned.
    if commit:
        tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
        yield from missing_unit_warnings(workspace, workspace.partial_project_at(commit), tree, units)


def _known_state_locations(states: States, deployed_commits: Iterable[str]) -> dict[str, StateLocation]:
    """Return where environments may have a state, by name.

    The remote lists those on the default refs, such as `nyl/ENV/desired`. A custom location is found only in an earlier
    declaration, so this also reads the `deployed_commits` and HEAD's parent, if the clone has them.
    """
    workspace = states.workspace
    locations = {}
    with suppress(NylError):  # the environments' own plans report an unavailable remote
        locations = undeclared_locations(states)
    for revision in (*sorted(deployed_commits), "HEAD^"):
        commit = workspace.objects.resolve(revision)
        if commit is None:
            continue
        with suppress(NylError):  # an earlier commit may have no valid project
            environments = workspace.project_at(commit).environments
            locations |= {name: environment.state for name, environment in environments.items()}
    return locations
