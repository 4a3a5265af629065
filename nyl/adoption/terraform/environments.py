"""Assign the deployments that `nyl discover` infers to existing or new Environments.

A *deployment* is one way in which the repository applies a root module, such as `envs/prod/app` in `prod`. Its
environment is inferred from names in the repository. The command calls these functions in order:

1. `assign_environments` applies -e, and the project's own spelling, such as `production` for `prod`.
2. `new_environments` prepares a file for each Environment that the project lacks.
3. `placement_in` returns a *placement*: a generated unit's Environments, and the labels by which they select it.
4. `common_labels` merges the labels of several placements, for a unit that belongs to all of them.
"""

import posixpath
import shlex
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from nyl.adoption.terraform.layouts.deployments import RootDeployment, question
from nyl.adoption.terraform.layouts.inference import with_environment_names
from nyl.adoption.terraform.units import TargetEnvironments
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.yaml.io import dump
from nyl.engine.model.requests import Selection
from nyl.engine.model.selectors import select_environments
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.editing import resources
from nyl.project.editing.resources import Edit, Editable, EditedTree
from nyl.project.loading.discovery import Project
from nyl.project.resources import RESOURCES
from nyl.units.terraform.environment_names import PRODUCTION, is_same_environment, known_environments

DEFAULT = "default"
"""The environment of the modules for which none is inferred."""
_DISCOVERED_ONLY = {"discovered": "true"}
"""The selector of a new environment that must skip the existing units. Its generated units get it as their labels."""


def assign_environments(
    deployments: Sequence[RootDeployment],
    existing: Collection[str],
    chosen: str | None,
    is_searched: Callable[[str], bool],
) -> list[RootDeployment]:
    """Return the deployments with their final environments. `chosen` is the value of -e.

    `deployments` are those of the whole repository. `is_searched` returns whether a module is in the directory that was
    passed to `nyl discover`.

    A deployment that is left without an environment goes to `default` if other deployments have an inferred one.
    Otherwise, it gets `chosen`, which can be None.
    """
    known_names = [*existing, chosen] if chosen else list(existing)
    deployments = with_environment_names(deployments, known_names)
    inferred = {each.environment for each in deployments} - {None}
    if chosen:
        deployments = _with_chosen_environment(deployments, chosen, inferred, is_searched)
    if inferred:
        return [each if each.environment else _in_default(each) for each in deployments]
    return [replace(each, environment=chosen) for each in deployments]


def _with_chosen_environment(
    deployments: Sequence[RootDeployment],
    chosen: str,
    inferred: Collection[str | None],
    is_searched: Callable[[str], bool],
) -> Sequence[RootDeployment]:
    """Apply -e to the deployments in the searched directory, unless they belong to several environments."""
    inferred_in_search = {each.environment for each in deployments if is_searched(each.directory)} - {None}
    if len(inferred_in_search) > 1:
        return deployments
    # `-e main live/prod` renames `prod` to `main`, unless the repository has an inferred `main` too. `-e dev live/prod`
    # keeps `prod`, because `dev` and `prod` are both well-known names, and therefore two environments.
    are_both_well_known = known_environments(chosen) and any(
        known_environments(str(name)) for name in inferred_in_search
    )
    is_chosen_already_inferred = chosen in inferred
    keeps_inferred = is_chosen_already_inferred or are_both_well_known

    def with_chosen(deployment: RootDeployment) -> RootDeployment:
        if deployment.environment is not None and keeps_inferred:
            return deployment
        return replace(deployment, environment=chosen, inferred_from="")

    return [with_chosen(each) if is_searched(each.directory) else each for each in deployments]


def directory_for(workspace: Workspace, project: Project, what: Editable, names: Iterable[str]) -> str:
    """Return the usual directory for new resources, or another if their files cannot be created or committed there."""
    usual = resources.resource_directory(project, workspace.worktree_files, what)
    fallback = posixpath.join(project.folder, f"nyl-{what}s")
    paths = [posixpath.join(usual, f"{name}.yaml") for name in names]
    try:
        for path in paths:
            resources.check_creatable(workspace.root, path)
    except NylError:
        return fallback
    ignored = workspace.repository.git("check-ignore", "--", *paths, cwd=workspace.root).stdout
    return fallback if ignored else usual


def new_environments(
    workspace: Workspace, setup: Sequence[Edit], inferred: Iterable[str], chosen: str | None
) -> dict[str, Edit]:
    """Return the file of each environment that the project lacks, by name.

    `setup` has the pending edits that create nyl.toml, if the project has none yet.

    If the project has environments, a name that comes only from -e (`chosen`) is created only if it is well known, such
    as `staging`. Any other name may be a typo, which `placement_in` rejects later.
    """
    project = workspace.worktree
    names = set(inferred)
    if chosen and (not project.environments or _is_well_known_and_new(chosen, project.environments)):
        names.add(chosen)
    elif not project.environments and not names:
        names.add(DEFAULT)
    missing = sorted(names - project.environments.keys())
    if not missing:
        return {}
    directory = directory_for(workspace, project, Editable.ENVIRONMENT, missing)
    edits = {name: _environment_edit(directory, name, {}) for name in missing}
    if not project.environments:
        return edits
    # A new environment must not start to deploy the units that were written for the existing ones.
    extended = workspace.project_of(EditedTree(workspace.worktree_files, *setup, *edits.values()))
    renderings = {name: extended.render_adding(extended.environments[name], Problems()) for name in edits}
    for name, rendering in renderings.items():
        selects_existing_units = bool(rendering.units or rendering.broken)  # valid or invalid ones
        if selects_existing_units:
            edits[name] = _environment_edit(directory, name, _DISCOVERED_ONLY)
    return edits


def placement_in(project: Project, name: str | None) -> TargetEnvironments:
    """Return the environments that a generated unit belongs to, and the labels that it needs there.

    With a `name`, the unit is limited to that environment. Otherwise, it belongs to the project's only environment, or
    to all that have no unit selector. Raises NYL-ENVIRONMENT-UNKNOWN if there is no such environment.
    """
    environments = [project.environments[key] for key in sorted(project.environments)]
    if name is None and len(environments) > 1:
        if without_selector := [env for env in environments if env.selects({})]:
            return TargetEnvironments(without_selector, labels={})
        message = "Every environment has a unitSelector, so none would select the generated units."
        raise NylError(
            Code.ENVIRONMENT_UNKNOWN, message, f"choose one with -e: {', '.join(sorted(project.environments))}"
        )
    selection = Selection(names=(name or environments[0].name,))
    (environment,) = select_environments(project.environments, project.groups, selection)
    return TargetEnvironments([environment], labels=environment.match_labels, restricted_to=name)


def common_labels(placements: Sequence[TargetEnvironments]) -> Mapping[str, str] | None:
    """Return labels with which one unit is selected in every placement, or None if their selectors conflict."""
    labels = {key: value for placement in placements for key, value in placement.labels.items()}
    return labels if all(placement.labels.items() <= labels.items() for placement in placements) else None


def _in_default(deployment: RootDeployment) -> RootDeployment:
    """Place a deployment in `default`, and disable its unit if the module appears to be production.

    Workflows deploy `default` along with staging, so production must not run there.
    """
    placed = replace(deployment, environment=DEFAULT)
    if deployment.production_directory is None:  # nothing suggests production
        return placed
    directory = deployment.production_directory or "."  # "" is the repository's root
    discover_as_production = replace(command("discover", PRODUCTION, write=True), argument=shlex.quote(directory))
    discover_the_rest = command("discover", write=True)
    disabling_problem = question(
        f"Is {directory} production? Its path names no environment, so its units are in {DEFAULT}.",
        Sentence("if it is, delete the generated files, then run ", discover_as_production, " and ", discover_the_rest),
    )
    return replace(placed, problems=(*placed.problems, disabling_problem))


def _is_well_known_and_new(name: str, existing: Iterable[str]) -> bool:
    return bool(known_environments(name)) and not any(is_same_environment(name, other) for other in existing)


def _environment_edit(directory: str, name: str, selector: Mapping[str, str]) -> Edit:
    """Return an Environment's file. Unlike `nyl create`, copy no other's values, which could be production's."""
    resources.check_resource_name(name)
    spec = {"unitSelector": {"matchLabels": dict(selector)} if selector else {}, "values": {}}
    document = {"apiVersion": RESOURCES, "kind": "Environment", "metadata": {"name": name}, "spec": spec}
    return Edit(posixpath.join(directory, f"{name}.yaml"), dump(document).encode())
