"""Choose the name, kind and file of each unit that `nyl discover` generates.

Suppose that a repository applies `envs/dev/app` in `dev` and `envs/prod/app` in `prod`. Each use of a Terraform module
is a *deployment* (`RootDeployment`). These two share the *pattern* `envs/*/app`, and so become one unit:

1. `nyl discover -e dev` *requests* only the first. `new_unit_drafts` returns a draft for each deployment, both with the
   file `units/app.yaml`. That file describes both environments, but enables only `dev`.
2. `nyl discover -e prod` later finds that unit. `extension_drafts` returns a draft that *extends* the unit, by adding
   `prod` to its `enabled` line.

A deployment's `environment` is None if neither the repository nor -e suggests one.
"""

import os
import posixpath
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.adoption.terraform.environments import DEFAULT, common_labels, directory_for, placement_in
from nyl.adoption.terraform.existing_units import ExistingUnit
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.adoption.terraform.layouts.inference import naming_paths_by_pattern
from nyl.adoption.terraform.templates import enabled_environments
from nyl.adoption.terraform.units import TargetEnvironments
from nyl.core.structs import replace
from nyl.core.text import is_name
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.editing.resources import Editable
from nyl.project.loading.discovery import Project
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import unit_names

_PLACEHOLDER_NAME = "_"
"""Stands in for the unit names in `directory_for`, because the names can be chosen only once the directory is known."""


class UnitDraft(Struct, frozen=True):
    """A deployment with the name, kind and file of its unit."""

    deployment: RootDeployment
    name: str
    kind: str
    file: str
    target_environments: TargetEnvironments
    """The unit's environments, and the labels that their selectors require, such as `team: web`."""
    is_requested: bool = True
    extends: ExistingUnit | None = None
    """The unit that already describes the deployment, but is not enabled in its environment."""


def new_unit_drafts(
    workspace: Workspace,
    project: Project,
    deployments: Sequence[RootDeployment],
    without_unit: Sequence[RootDeployment],
    requested: Sequence[RootDeployment],
    assumed_kind: str,
) -> Iterator[UnitDraft]:
    """Draft a new unit for each pattern that has a requested deployment without a unit.

    The drafts are for the deployments in `without_unit`. `requested` decides in which environments they are enabled.
    `deployments` is the full list, for choosing names. `assumed_kind` is used if no file identifies a module's tool.
    """
    folder = directory_for(workspace, project, Editable.UNIT, [_PLACEHOLDER_NAME])
    existing_names = {unit.name for unit in project.units}

    def is_taken(name: str) -> bool:
        return name in existing_names or os.path.lexists(workspace.root / _unit_file(folder, name))

    requested_by_pattern: dict[str, set[str | None]] = defaultdict(set)
    for deployment in requested:
        requested_by_pattern[deployment.pattern].add(deployment.environment)
    without_unit_by_pattern: dict[str, list[RootDeployment]] = defaultdict(list)
    for deployment in without_unit:
        without_unit_by_pattern[deployment.pattern].append(deployment)
    names = _names_by_pattern(deployments, without_unit_by_pattern, is_taken)
    for pattern, group in without_unit_by_pattern.items():
        environments = requested_by_pattern[pattern]
        if any(each.environment in environments for each in group):
            yield from _drafts_of_pattern(project, group, environments, folder, names[pattern], assumed_kind)


def extension_drafts(
    tree: SourceTree,
    project: Project,
    requested: Sequence[RootDeployment],
    existing: Sequence[ExistingUnit],
    new_or_named_environments: Collection[str | None],
) -> list[UnitDraft]:
    """Draft an extension for each requested deployment whose unit exists, but is disabled in its environment.

    A unit is extended only to `new_or_named_environments`, which this command creates or -e specifies.
    """
    drafts = []
    deployment_counts = Counter((each.directory, each.environment) for each in requested)
    for deployment in (each for each in requested if each.environment in new_or_named_environments):
        entries = [unit for unit in existing if unit.directory == deployment.directory]  # one per unit and environment
        # If nyl has only guessed the environment, and the module already runs in one, keep the user's choice.
        if _has_guessed_environment(deployment) and any(unit.enabled for unit in entries):
            continue
        # A unit `is_selected` if its labels match the environment's selector, even if its `enabled` line excludes it.
        candidates = [unit for unit in entries if unit.environment == deployment.environment and unit.is_selected]
        is_unambiguous = len(candidates) == 1 and deployment_counts[deployment.directory, deployment.environment] == 1
        if not is_unambiguous:  # nyl cannot tell which unit belongs to which deployment
            continue
        (unit,) = candidates
        # nyl can edit only an `enabled` line that it has generated, which lists the environments by name.
        if not unit.enabled and enabled_environments(read_text(tree, unit.file)):
            target = placement_in(project, deployment.environment)
            drafts.append(UnitDraft(deployment, unit.name, unit.kind, unit.file, target, extends=unit))
    return drafts


def _drafts_of_pattern(
    project: Project,
    group: Sequence[RootDeployment],
    requested_environments: Collection[str | None],
    folder: str,
    name: str,
    assumed_kind: str,
) -> Iterator[UnitDraft]:
    """Draft the units for a pattern's deployments, `group`, in one file if a single unit can describe them all."""
    targets = [placement_in(project, each.environment) for each in group]
    shared_labels = common_labels(targets)  # None if the environments' selectors conflict
    kinds = {each.kind for each in group if each.kind} or {assumed_kind}
    if shared_labels is not None and len(kinds) == 1:
        # One file, such as `app.yaml`, which also describes the deployments that were not requested.
        (kind,) = kinds
        file = _unit_file(folder, name)
        for deployment, target in zip(group, targets, strict=True):
            is_requested = deployment.environment in requested_environments
            yield UnitDraft(deployment, name, kind, file, replace(target, labels=shared_labels), is_requested)
        return

    # One file per requested deployment, such as `app-prod.yaml`. Each unit is still named `app`, unless an environment
    # would select several of them.
    is_name_ambiguous = _is_more_than_one_selected(project, targets)
    for deployment, target in zip(group, targets, strict=True):
        if deployment.environment in requested_environments:
            # A name has at most 63 characters: two parts of 31, and a dash.
            long_name = f"{name[:31].rstrip('-')}-{str(deployment.environment)[:31].rstrip('-')}"
            unit_name = long_name if is_name_ambiguous else name
            kind = deployment.kind or assumed_kind
            yield UnitDraft(deployment, unit_name, kind, _unit_file(folder, long_name), target)


def _is_more_than_one_selected(project: Project, targets: Sequence[TargetEnvironments]) -> bool:
    """Return whether any environment would select several units, if each unit had the labels of one of `targets`."""
    environments = project.environments.values()
    return any(sum(environment.selects(each.labels) for each in targets) > 1 for environment in environments)


def _names_by_pattern(
    deployments: Sequence[RootDeployment],
    without_unit_by_pattern: Mapping[str, Sequence[RootDeployment]],
    is_taken: Callable[[str], bool],
) -> dict[str, str]:
    """Name each pattern's unit, such as `cache`. If that name is taken, use `cache-prod`, or else `cache-<hash>`."""
    path_by_pattern = naming_paths_by_pattern(deployments)  # such as {"envs/*/cache": "cache"}
    free_name_by_path = unit_names(path_by_pattern.values(), is_taken)  # `cache`, or else `cache-<hash>`
    name_by_pattern = {pattern: free_name_by_path[path] for pattern, path in path_by_pattern.items()}

    # Replace the hash if the name is taken and the pattern already has a unit. For example, if `envs/dev/cache` has the
    # unit `cache` and is copied to `envs/prod/cache`, name the copy after its environment.
    plain_name_by_path = unit_names(path_by_pattern.values(), lambda _: False)  # `cache`, even if that is taken
    deployment_counts = Counter(each.pattern for each in deployments)
    for pattern, group in without_unit_by_pattern.items():
        plain_name = plain_name_by_path[path_by_pattern[pattern]]
        pattern_has_unit = len(group) < deployment_counts[pattern]
        if pattern_has_unit and is_taken(plain_name):
            name = "-".join([plain_name, *sorted(each.environment for each in group if each.environment)])
            if is_name(name) and not is_taken(name) and name not in name_by_pattern.values():
                name_by_pattern[pattern] = name
    return name_by_pattern


def _has_guessed_environment(deployment: RootDeployment) -> bool:
    """Return whether nyl has only guessed a deployment's environment, because no name in the repository shows it."""
    # If `shop/app` is next to `shop-staging/app`, nyl guesses that `shop` is the `production_directory`.
    appears_to_be_production = deployment.production_directory is not None
    fell_back_to_default = deployment.environment == DEFAULT and not deployment.inferred_from
    return appears_to_be_production or fell_back_to_default


def read_text(tree: SourceTree, file: str) -> str:
    """Return a file's text, or an empty string if it is missing."""
    return (tree.read(file) or b"").decode()


def _unit_file(directory: str, unit: str) -> str:
    return posixpath.join(directory, f"{unit}.yaml")
