"""Generate the specs of the units that `nyl discover` proposes, and drop those that do not load.

Suppose that a repository applies `envs/dev/app` in `dev` and `envs/prod/app` in `prod`. Each use of a Terraform module
is a *deployment*. These two share the *pattern* `envs/*/app`, so both are later merged into `units/app.yaml`.

1. `build_proposal` creates a pair for each deployment. The `UnitDraft` has the unit's name, kind and file, and the
   `ProposedUnit` has the spec for that one deployment.
2. `validate_proposal` loads the project with the new files in memory. If a file does not load, its problem becomes a
   *failure*, and the file is dropped. Any other problem becomes a *review*, a comment in the file for a person.

With `-e prod`, only the second deployment is *requested*. The file still describes both, so that a later command can
*extend* the unit to `dev` just by enabling it there.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path

from msgspec import Struct

from nyl.adoption.terraform.drafts import UnitDraft, extension_drafts, new_unit_drafts
from nyl.adoption.terraform.existing_units import ExistingUnit, existing_units
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.adoption.terraform.layouts.inference import prerequisites
from nyl.adoption.terraform.links import TerraformStateOwner, link_units, state_owners
from nyl.adoption.terraform.modules import FoundModules, generation_failure, recording_failure
from nyl.adoption.terraform.review import AdoptionProblem
from nyl.adoption.terraform.terragrunt import terragrunt_kind
from nyl.adoption.terraform.units import ProposedUnit, Proposer, render_workspace, validation_reviews, with_reviews
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.project.validate import file_diagnostics
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.editing.resources import Edit, EditedTree
from nyl.project.loading.discovery import Project
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_tools import workflow_tools
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import PROGRAMS, Role, detect_kind, fallback_kind

_COMPARED_FIELDS = ("source", "backendFiles", "backend", "workspace", "varFiles", "variables")
"""The spec fields in which an existing unit must match the inferred one before it is extended."""


class DiscoverRequest(Struct, frozen=True):
    """The arguments of `nyl discover`. `directory` is the one to search, a resolved path inside the working tree."""

    directory: Path
    write: bool = False
    environment: str | None = None
    kind: str | None = None
    workspace: str | None = None  # the Terraform workspace, from --workspace


DraftWithUnit = tuple[UnitDraft, ProposedUnit]


class DiscoveryProposal(Struct, frozen=True, dict=True):
    """The units and environments that the command would write."""

    unlinked: Sequence[DraftWithUnit]
    """The pair of each deployment, without the dependencies between units, which the property `units` adds."""
    environment_files: Mapping[str, Edit]
    """The file of each new environment, by name. It is written only if a generated unit needs it."""
    existing_states: Sequence[TerraformStateOwner]
    """The locations of the existing units' Terraform states, which a new unit may read."""
    directories_with_unit: Collection[str]
    """The modules that already have a unit in the project."""
    assumed_kind: str
    """The kind of a unit whose module does not identify the tool."""
    is_kind_in_workflows: bool
    """Whether the repository's workflows install that tool, and not the other."""
    failures: Mapping[str, AdoptionProblem]
    """The directories for which no valid unit can be generated."""

    @cached_property
    def units(self) -> list[DraftWithUnit]:
        """The pairs with their dependencies. A spec that shares a state or depends on a disabled unit is disabled."""
        units = link_units([unit for _, unit in self.unlinked], self.existing_states)
        return [(draft, unit) for (draft, _), unit in zip(self.unlinked, units, strict=True)]

    @property
    def requested_units(self) -> list[DraftWithUnit]:
        """The pairs in `units` whose deployment is requested."""
        return [(draft, unit) for draft, unit in self.units if draft.is_requested]

    @property
    def files(self) -> dict[str, list[DraftWithUnit]]:
        """The pairs in `units`, by the file to write. A file is omitted if none of its deployments is requested."""
        files: dict[str, list[DraftWithUnit]] = defaultdict(list)
        for draft, unit in self.units:
            # Some reviews disable a unit. An existing unit is not extended to an environment with such a review.
            if draft.extends is None or unit.enabled:
                files[draft.file].append((draft, unit))
        return {file: group for file, group in files.items() if any(draft.is_requested for draft, _ in group)}

    @property
    def environments(self) -> list[str]:
        """The environments of the requested deployments in `files`, even if a review disables their units."""
        units = (unit for group in self.files.values() for draft, unit in group if draft.is_requested)
        return sorted({environment for unit in units for environment in unit.instances})  # a dict by environment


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
    kinds = _module_kinds(workspace, request, modules, existing_kinds)
    # Terragrunt prefers OpenTofu if both tools are installed.
    default_kind = "OpenTofu" if modules.terragrunt else "Terraform"
    in_workflows = PROGRAMS.keys() & workflow_tools(github_files(workspace.root)).keys()
    assumed_kind = fallback_kind(kinds.values(), in_workflows, workspace.environ, default_kind)

    requested = _requested_deployments(request, modules, deployments)
    new_or_named_environments: set[str | None] = set(environment_files)
    new_or_named_environments.add(request.environment)  # Without -e, None matches deployments with no environment.
    extensions = extension_drafts(modules.tree, project, requested, existing, new_or_named_environments)
    # Prefer --kind, then the kind that was inferred with the deployment, then the kind in the module's files.
    without_unit = [
        replace(each, kind=request.kind or each.kind or kinds[each.directory])
        for each in deployments
        if each.directory not in existing_kinds
    ]
    drafts = [*new_unit_drafts(workspace, project, deployments, without_unit, requested, assumed_kind), *extensions]

    names = _UnitNames(drafts, existing)
    pairs: list[DraftWithUnit] = []
    failures = dict(modules.failures)
    for draft in drafts:
        proposer = Proposer(workspace.root, modules.tree, project, draft.target_environments, request.workspace)
        with recording_failure(draft.deployment.directory, failures):
            pairs.append((draft, _generate_unit(proposer, modules.roles, draft, deployments, names)))

    existing_states = _existing_states(modules.tree, project, existing, drafts)
    is_kind_in_workflows = in_workflows == {assumed_kind}
    return DiscoveryProposal(
        pairs, environment_files, existing_states, set(existing_kinds), assumed_kind, is_kind_in_workflows, failures
    )


def validate_proposal(
    workspace: Workspace, proposal: DiscoveryProposal, edits_of: Callable[[DiscoveryProposal], list[Edit]]
) -> DiscoveryProposal:
    """Drop the files that do not load, and add the results of `nyl validate` to the reviews of the others.

    `edits_of` returns the files that the command would write for a proposal. Raises NylError if an existing unit does
    not render, because that unit's module is then unknown and could get a second unit.
    """
    while True:  # If some of the new files are invalid, drop those and load the project again.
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
    # Reuse an unchanged proposal, because a copy would have to compute `units` again.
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


def _requested_deployments(
    request: DiscoverRequest, modules: FoundModules, deployments: Sequence[RootDeployment]
) -> list[RootDeployment]:
    searched = set(modules.searched)
    in_directory = [each for each in deployments if each.directory in searched]
    return [each for each in in_directory if request.environment in (None, each.environment)]


class _UnitNames:
    """Finds the unit that applies a deployment: a new one by its pattern, or an existing one by its directory."""

    def __init__(self, drafts: Sequence[UnitDraft], existing: Sequence[ExistingUnit]) -> None:
        self._drafted = {(draft.deployment.pattern, draft.deployment.environment): draft.name for draft in drafts}
        self._existing = {(unit.directory, unit.environment): unit.name for unit in existing if unit.enabled}

    def of(self, producer: RootDeployment, consumer: ProposedUnit) -> str:
        """Return the name of the producer's unit. If it has none, derive one, such as `envs-dev-db`."""
        if name := self._drafted.get((producer.pattern, producer.environment)):
            return name
        environment = producer.environment or next(iter(consumer.instances))  # the consumer's first environment
        return self._existing.get((producer.directory, environment)) or producer.directory.replace("/", "-")


def _generate_unit(
    proposer: Proposer,
    roles: Mapping[str, Role],
    draft: UnitDraft,
    deployments: Sequence[RootDeployment],
    names: _UnitNames,
) -> ProposedUnit:
    deployment = draft.deployment
    # A module's role is how the repository uses it, for example as a root module or through Terragrunt.
    unit = proposer.propose(deployment.directory, roles[deployment.directory], draft.name, draft.kind, deployment)
    # `atlantis.yaml` can require other modules to run first.
    after = []
    for producer in prerequisites(deployment, deployments):
        environment_prefix = "" if producer.environment == deployment.environment else f"{producer.environment}/"
        after.append(environment_prefix + names.of(producer, consumer=unit))
    unit = replace(unit, after=tuple(dict.fromkeys(after)), is_requested=draft.is_requested)
    return with_reviews(unit, _review_extension(draft, unit, proposer.project))


def _review_extension(draft: UnitDraft, unit: ProposedUnit, project: Project) -> Iterator[AdoptionProblem]:
    """Yield a review if the unit to extend differs from the inferred spec in one of `_COMPARED_FIELDS`."""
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


def _existing_states(
    tree: SourceTree, project: Project, existing: Sequence[ExistingUnit], drafts: Sequence[UnitDraft]
) -> list[TerraformStateOwner]:
    """Locate the Terraform states of the units that an environment selects, except those that a draft describes."""
    if not drafts:
        return []
    extended = [draft.extends for draft in drafts if draft.extends]
    return state_owners(tree, project.folder, [unit for unit in existing if unit.is_selected and unit not in extended])


def _without_files(proposal: DiscoveryProposal, errors: Mapping[str, str]) -> DiscoveryProposal:
    """Drop the pairs of the invalid files, and record them as failures. `errors` has a message for each file."""
    dropped = [draft for draft, _ in proposal.unlinked if draft.file in errors]
    failures = {draft.deployment.directory: generation_failure(errors[draft.file]) for draft in dropped}
    kept = [(draft, unit) for draft, unit in proposal.unlinked if draft.file not in errors]
    return replace(proposal, unlinked=kept, failures={**proposal.failures, **failures})
