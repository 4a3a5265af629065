"""Complete the names that a project declares, such as those of its environments, in the user's shell."""

from functools import partial

import click

lazy from nyl.core.diagnostics import NylError
lazy from nyl.core.system import surroundings
lazy from nyl.git.repository import Repository
lazy from nyl.project.loading.names import UNIT, declared_names
lazy from nyl.project.resources import UNITS
lazy from nyl.units.registry import DriverRegistry


def _complete(kind: str, _context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """Return the declared names of one kind that start with `incomplete`. An error would garble the shell's prompt."""
    try:
        process = surroundings()
        repository = Repository.discover(process.cwd, process.environ, process.clock)
        # Finding the driver packages is slow, and they declare only units.
        unit_groups = DriverRegistry().groups() if kind == UNIT else {UNITS}
        names = declared_names(repository, process.cwd, kind, unit_groups)
    except NylError:
        return []
    return [name for name in names if name.startswith(incomplete)]


environment_names = partial(_complete, "Environment")
group_names = partial(_complete, "EnvironmentGroup")
unit_names = partial(_complete, "Unit")
path_names = partial(_complete, "PromotionPath")
target_names = partial(_complete, "DeploymentTarget")
