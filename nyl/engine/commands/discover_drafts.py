"""Choose the name, kind and file of each unit that `nyl discover` generates.

Suppose that a repository has the Terraform modules `envs/dev/app` and `envs/prod/app`. Each is a *deployment*, which
applies a module in one environment. They share the *pattern* `envs/*/app`, and so become one unit:

1. `nyl discover -e dev` *requests* only the first. `new_unit_drafts` returns a draft for each deployment, both with the
   file `units/app.yaml`. That file describes both environments, but enables only `dev`.
2. `nyl discover -e prod` later finds that unit. `extension_drafts` returns a draft that *extends* it, by adding `prod`
   to its `enabled` line.
"""

import os
import posixpath
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.structs import replace
from nyl.core.text import is_name
from nyl.engine.discovery.environments import DEFAULT, common_labels, directory_for, placement_in
from nyl.engine.discovery.templates import enabled_environments
from nyl.engine.discovery.units import ExistingUnit, TargetEnvironments
from nyl.engine.prepare.workspace import Workspace
from nyl.project.editing.resources import Editable
from nyl.project.loading.discovery import Project
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import unit_names
from nyl.units.terraform.layouts.deployments import RootDeployment
from nyl.units.terraform.layouts.inference import naming_paths_by_pattern

_PLACEHOLDER_NAME = "_"
"""Stands in for the unit names in `directory_for`, because they are chosen only once the directory is known."""


class UnitDraft(Struct, frozen=True):
    """A deployment with the name, kind and file of its unit."""

    deployment: RootDeployment
    name: str
    kind: str
    file: str
    target_environments: TargetEnvironments
    """The unit's environments, and the labels that it needs for them to select it."""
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

    `deployments` are all those in the repository. Of these, `without_unit` have no unit yet, and `requested` are those
    that the command's arguments select. `assumed_kind` is used if no file identifies a module's tool.
    """
    folder = directory_for(workspace, project, Editable.UNIT, [_PLACEHOLDER_NAME])
    existing_names = {unit.name for unit in project.units}

    def is_taken(name: str) -> bool:
        return name in existing_names or os.path.lexists(workspace.root / _unit_file(folder, name))

    requested_environments: dict[str, set[str | None]] = defaultdict(set)
    for deployment in requested:
        requested_environments[deployment.pattern].add(deployment.environment)
    by_pattern: dict[str, list[RootDeployment]] = defaultdict(list)
    for deployment in without_unit:
        by_pattern[deployment.pattern].append(deployment)
    names = _names_by_pattern(deployments, by_pattern, is_taken)
    for pattern, group in by_pattern.items():
        environments = requested_environments[pattern]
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

    Only an environment that this command creates, or that -e names, is added to a unit. `existing` has one entry per
    unit and environment.
    """
    drafts = []
    deployment_counts = Counter((each.directory, each.environment) for each in requested)
    for deployment in (each for each in requested if each.environment in new_or_named_environments):
        units = [unit for unit in existing if unit.directory == deployment.directory]
        if _has_assumed_environment(deployment) and any(unit.enabled for unit in units):
            continue  # the user has already chosen its environment
        candidates = [unit for unit in units if unit.environment == deployment.environment and unit.is_selected]
        is_unambiguous = len(candidates) == 1 and deployment_counts[deployment.directory, deployment.environment] == 1
        if not is_unambiguous:  # nyl cannot tell which unit belongs to which deployment
            continue
        (unit,) = candidates
        # Only an `enabled` line in the form that this command writes can be extended.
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

    # A file per requested deployment, such as `app-prod.yaml`. Its unit is still named `app`, if that is unambiguous.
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
    """Name the unit of each pattern, after the end of its path. A name that is taken gets a suffix."""
    path_of = naming_paths_by_pattern(deployments)  # such as {"envs/*/cache": "cache"}
    name_of_path = unit_names(path_of.values(), is_taken)  # adds a hash to a taken name
    names = {pattern: name_of_path[path] for pattern, path in path_of.items()}

    # Suppose that `envs/dev/cache` already has the unit `cache`, and is then copied to `envs/prod/cache`. Name the copy
    # after its environments, as `cache-prod`, instead of with a hash.
    preferred_names = unit_names(path_of.values(), lambda _: False)  # by path, as if no name were taken
    deployment_counts = Counter(each.pattern for each in deployments)
    for pattern, group in without_unit_by_pattern.items():
        preferred = preferred_names[path_of[pattern]]
        some_have_unit = len(group) < deployment_counts[pattern]
        if some_have_unit and is_taken(preferred):
            name = "-".join([preferred, *sorted(each.environment for each in group if each.environment)])
            if is_name(name) and not is_taken(name) and name not in names.values():
                names[pattern] = name
    return names


def _has_assumed_environment(deployment: RootDeployment) -> bool:
    """Return whether nyl has only assumed a deployment's environment, because no name in the repository shows it."""
    # `shop/app` appears to be production if it is next to `shop-staging/app`.
    appears_to_be_production = deployment.production_directory is not None
    # `evidence` is what an environment was inferred from, such as file names.
    fell_back_to_default = deployment.environment == DEFAULT and not deployment.evidence
    return appears_to_be_production or fell_back_to_default


def read_text(tree: SourceTree, file: str) -> str:
    """Return a file's text, or an empty string if it is missing."""
    return (tree.read(file) or b"").decode()


def _unit_file(directory: str, unit: str) -> str:
    return posixpath.join(directory, f"{unit}.yaml")
