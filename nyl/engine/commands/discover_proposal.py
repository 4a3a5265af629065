"""Generate the specs of the units that `nyl discover` proposes, and drop those that do not load.

A *deployment* applies a Terraform root module in one environment, as `envs/dev/app` does in `dev`. It is *requested*
if it is in the searched directory, and matches -e if that is given.

1. `build_proposal` gets a *draft* for each deployment, with the name, kind and file of its unit, and then generates
   the spec. If the unit exists but is disabled in that environment, the draft `extends` it.
2. `validate_proposal` loads the project with the new files in memory. A problem in a unit that loads becomes a
   *review*: a comment in the unit's file for a person to check. Some reviews disable the unit.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.discover_drafts import UnitDraft, extension_drafts, new_unit_drafts
from nyl.engine.commands.discover_modules import FoundModules, generation_failure, recording_failure
from nyl.engine.commands.validate import file_diagnostics
from nyl.engine.discovery.links import TerraformStateOwner, link_units, state_owners
from nyl.engine.discovery.terragrunt import terragrunt_kind
from nyl.engine.discovery.units import (
    ExistingUnit,
    ProposedUnit,
    Proposer,
    TargetEnvironments,
    existing_units,
    render_workspace,
    validation_reviews,
    with_reviews,
)
from nyl.engine.prepare.workspace import Workspace
from nyl.project.editing.resources import Edit, EditedTree
from nyl.project.loading.discovery import Project
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import Role, detect_kind, fallback_kind
from nyl.units.terraform.layouts.deployments import RootDeployment
from nyl.units.terraform.layouts.inference import prerequisites
from nyl.units.terraform.review import AdoptionProblem

_COMPARED_FIELDS = ("source", "backendFiles", "backend", "workspace", "varFiles", "variables")
"""The spec fields in which an existing unit must match the inferred one before it is extended."""


class DiscoverRequest(Struct, frozen=True):
    """The arguments of `nyl discover`. `directory` is the one to search, a resolved path inside the working tree."""

    directory: Path
    write: bool = False
    environment: str | None = None
    kind: str | None = None
    workspace: str | None = None


DraftWithUnit = tuple[UnitDraft, ProposedUnit]


class DiscoveryProposal(Struct, frozen=True, dict=True):
    """The units and environments that the command would write."""

    unlinked: Sequence[DraftWithUnit]
    """The units before their dependencies on each other are found."""
    environment_files: Mapping[str, Edit]
    """The file of each new environment, by name. It is written only if a generated unit needs it."""
    existing_states: Sequence[TerraformStateOwner]
    """The locations of the existing units' Terraform states, which a new unit may read."""
    covered: Collection[str]
    """The directories that already have a unit."""
    assumed_kind: str
    """The kind of a unit whose module does not identify the tool."""
    failures: Mapping[str, AdoptionProblem]
    """The directories for which no valid unit can be generated."""

    @cached_property
    def linked(self) -> list[DraftWithUnit]:
        """The units with their dependencies. Those that share a state or depend on a disabled unit are disabled."""
        units = link_units([unit for _, unit in self.unlinked], self.existing_states)
        return [(draft, unit) for (draft, _), unit in zip(self.unlinked, units, strict=True)]

    @property
    def requested(self) -> list[DraftWithUnit]:
        """The units of the requested deployments."""
        return [(draft, unit) for draft, unit in self.linked if draft.is_requested]

    @property
    def files(self) -> dict[str, list[DraftWithUnit]]:
        """The files that have a requested deployment. Each maps to its *group*: a draft and a unit per deployment."""
        files: dict[str, list[DraftWithUnit]] = defaultdict(list)
        for draft, unit in self.linked:
            # An existing unit is not extended to an environment in which a review would disable it.
            if draft.extends is None or unit.enabled:
                files[draft.file].append((draft, unit))
        return {file: group for file, group in files.items() if any(draft.is_requested for draft, _ in group)}

    @property
    def environments(self) -> list[str]:
        """The environments that the files enable, or would enable after a review."""
        # A generated unit `is_selected` if its deployment was requested. Its `instances` are keyed by environment.
        units = (unit for group in self.files.values() for _, unit in group if unit.is_selected)
        return sorted({name for unit in units for name in unit.instances})


def build_proposal(
    workspace: Workspace,
    request: DiscoverRequest,
    project: Project,
    modules: FoundModules,
    deployments: Sequence[RootDeployment],
    environment_files: Mapping[str, Edit],
) -> DiscoveryProposal:
    """Draft the new units and the extensions of existing ones, and generate their specs."""
    existing = list(existing_units(project, modules.tree))  # one entry per unit and environment
    existing_kinds = {unit.directory: unit.kind for unit in existing}
    covered = set(existing_kinds)
    kinds = _module_kinds(workspace, request, modules, existing_kinds)
    # Terragrunt prefers OpenTofu if both tools are installed.
    assumed_kind = fallback_kind(kinds.values(), workspace.environ, "OpenTofu" if modules.terragrunt else "Terraform")

    # Draft a new unit for each deployment that has none, and an extension where the unit exists but is disabled.
    searched = set(modules.searched)
    requested = [
        each for each in deployments if each.directory in searched and request.environment in (None, each.environment)
    ]
    without_unit = [each for each in deployments if each.directory not in covered]
    without_unit = [replace(each, kind=request.kind or each.kind or kinds[each.directory]) for each in without_unit]
    new_or_named_environments = {*environment_files, request.environment}
    extensions = extension_drafts(modules.tree, project, requested, existing, new_or_named_environments)
    new_drafts = new_unit_drafts(workspace, project, deployments, without_unit, requested, assumed_kind)
    drafts = [*new_drafts, *extensions]

    # `Proposer` generates specs. Its target environments are empty here, because `_generate_unit` sets each draft's.
    proposer = Proposer(workspace.root, modules.tree, project, TargetEnvironments((), {}), request.workspace)
    units, failures = _generate_units(proposer, modules, drafts, deployments, existing)
    # A new unit may read the state of any unit that an environment selects. The extended ones are already in `units`.
    extended_units = [draft.extends for draft in drafts if draft.extends]
    unextended = [unit for unit in existing if unit.is_selected and unit not in extended_units]
    existing_states = state_owners(proposer, unextended) if drafts else []
    return DiscoveryProposal(units, environment_files, existing_states, covered, assumed_kind, failures)


def validate_proposal(
    workspace: Workspace, proposal: DiscoveryProposal, edits_of: Callable[[DiscoveryProposal], list[Edit]]
) -> DiscoveryProposal:
    """Drop the files that do not load, and add the results of `nyl validate` to the reviews of the others.

    Raises NylError for an existing unit that does not render, because it could cover any module.
    """
    # Load the project with the new files. After an error, drop the files that it points to, and try again.
    while True:
        try:
            project = workspace.project_of(EditedTree(workspace.worktree_files, *edits_of(proposal)))
            for environment in project.environments.values():
                project.render(environment)
            break
        except NylError as error:
            messages_by_file = {each.location.file: each.message for each in error.diagnostics if each.location}
            if not any(draft.file in messages_by_file for draft, _ in proposal.unlinked):
                raise
            proposal = _without_files(proposal, messages_by_file)
    diagnostics = list(file_diagnostics(workspace, project, proposal.files)) if proposal.files else []
    reviewed = [(draft, with_reviews(unit, validation_reviews(unit, diagnostics))) for draft, unit in proposal.unlinked]
    # Reuse an unchanged proposal, because a copy would have to compute `linked` again.
    return proposal if reviewed == proposal.unlinked else replace(proposal, unlinked=reviewed)


def _module_kinds(
    workspace: Workspace, request: DiscoverRequest, modules: FoundModules, existing_kinds: Mapping[str, str]
) -> dict[str, str | None]:
    """Return each root module's kind, from --kind, its existing unit or its files. None means that it is unknown."""
    detect_terragrunt: Callable[[SourceTree, str], str | None] = partial(terragrunt_kind, environ=workspace.environ)
    kinds: dict[str, str | None] = {}
    for root in modules.roots:
        detect = detect_terragrunt if root.is_terragrunt else detect_kind
        path = root.directory
        kinds[path] = request.kind or existing_kinds.get(path) or detect(modules.tree, path)
    return kinds


def _without_files(proposal: DiscoveryProposal, errors: Mapping[str, str]) -> DiscoveryProposal:
    """Turn the drafts of the invalid files into failures. `errors` has a message for each such file."""
    dropped = [draft for draft, _ in proposal.unlinked if draft.file in errors]
    failures = {draft.deployment.directory: generation_failure(errors[draft.file]) for draft in dropped}
    kept = [(draft, unit) for draft, unit in proposal.unlinked if draft.file not in errors]
    return replace(proposal, unlinked=kept, failures={**proposal.failures, **failures})


def _generate_units(
    proposer: Proposer,
    modules: FoundModules,
    drafts: Sequence[UnitDraft],
    deployments: Sequence[RootDeployment],
    existing: Sequence[ExistingUnit],
) -> tuple[list[DraftWithUnit], dict[str, AdoptionProblem]]:
    """Return each draft with its unit, and `modules.failures` plus the directories whose unit cannot be generated."""
    existing_names = {(unit.directory, unit.environment): unit.name for unit in existing if unit.enabled}
    new_names = {(draft.deployment.pattern, draft.deployment.environment): draft.name for draft in drafts}
    failures = dict(modules.failures)
    units: list[DraftWithUnit] = []
    for draft in drafts:
        with recording_failure(draft.deployment.directory, failures):
            unit = _generate_unit(proposer, modules.roles, draft, deployments, existing_names, new_names)
            units.append((draft, unit))
    return units, failures


def _generate_unit(
    proposer: Proposer,
    roles: Mapping[str, Role],
    draft: UnitDraft,
    deployments: Sequence[RootDeployment],
    existing_names: Mapping[tuple[str, str], str],
    new_names: Mapping[tuple[str, str | None], str],
) -> ProposedUnit:
    """Generate a draft's unit. Per environment, `existing_names` is keyed by directory, and `new_names` by pattern."""
    deployment = draft.deployment
    proposer = replace(proposer, placement=draft.target_environments)
    unit = proposer.propose(deployment.directory, roles[deployment.directory], draft.name, draft.kind, deployment)
    # `atlantis.yaml` can require other modules to run first. Look up each one's unit among the new units, then among
    # the existing ones. If it has no unit, derive a name from its directory, such as `envs-dev-db`.
    after = []
    for other in prerequisites(deployment, deployments):
        name = new_names.get((other.pattern, other.environment))
        if not name:
            environment = other.environment or next(iter(unit.instances))
            name = existing_names.get((other.directory, environment))
        prefix = "" if other.environment == deployment.environment else f"{other.environment}/"
        fallback_name = other.directory.replace("/", "-")
        after.append(prefix + (name or fallback_name))
    unit = replace(unit, after=tuple(dict.fromkeys(after)), is_selected=draft.is_requested)
    return with_reviews(unit, _review_extension(draft, unit, proposer.project))


def _review_extension(draft: UnitDraft, unit: ProposedUnit, project: Project) -> Iterator[AdoptionProblem]:
    """Yield a review if the unit to extend has another source, backend, workspace or variables than nyl infers."""
    if draft.extends is None:
        return
    environment = draft.extends.environment
    defaults = project.config.unit_defaults.get(unit.kind, {})
    inferred = {**defaults, **render_workspace(unit.spec, project.environments[environment])}
    declared = draft.extends.spec
    if fields := [f"spec.{field}" for field in _COMPARED_FIELDS if inferred.get(field) != declared.get(field)]:
        problem = (
            f"Does {draft.file} have the right {' and '.join(fields)} for {environment}? nyl inferred other values."
        )
        fix = f"check the unit, create the Environment and add {environment} to spec.enabled"
        yield AdoptionProblem(problem, fix, disables=True)
