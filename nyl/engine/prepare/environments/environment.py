"""Render and validate an environment's units and collect their inputs, before reading any state.

For `nyl reconcile -e dev`, three steps turn the source commit into units that are ready to be compared with the state:

1. `render_environment` renders the specs of dev's units, and adds the dependencies that their files imply.
2. `environments_needed` finds the other environments that those units refer to.
3. `prepare_environment` validates the units, resolves each `revision` to a commit, and hashes the input files.

In step 1, a driver may *expand* a spec. A KubernetesPublication, for example, adds its DeploymentTarget's references.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.references import find_references, unit_edges
from nyl.engine.model.results import LeavingReason
from nyl.engine.model.unit_graph import Edge, UnitGraph, dependency_order
from nyl.engine.prepare.environments.declaration_checks import check_environment_readable, unreadable_warnings
from nyl.engine.prepare.environments.promotion_paths import path_errors
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.source_projects import SourceProjects
from nyl.engine.prepare.units.checks import ReferenceScope, UnitLookup, check_units
from nyl.engine.prepare.units.input_warnings import submodule_warnings
from nyl.engine.prepare.units.inputs import InputReader, UnitCommits, UnitInputs
from nyl.engine.prepare.units.source_fields import UnitSources
from nyl.engine.prepare.units.spec_hooks import expand_units, expansion_errors
from nyl.engine.prepare.units.step_files import StepFileComparison
from nyl.engine.prepare.units.uncommitted_changes import snapshot_notice, uncommitted_notice
from nyl.engine.prepare.units.units import CheckedUnit, analyzes_sources, has_directory_dependencies
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.templating.units import Rendering
from nyl.units.completion import Expansion
from nyl.units.source_project import SourceProject
lazy from nyl.engine.prepare.derived.directories import DirectoryEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.prepare.repository.state_refs import StateBranches


class RenderedEnvironment(Struct, frozen=True):
    """An environment with its units rendered at the source commit but not yet validated."""

    environment: Environment
    source: Source
    project: Project
    rendering: Rendering
    """The rendered units, with their expanded specs."""
    expansions: Mapping[str, Expansion] = {}
    """What each unit's driver reported while expanding, such as the branches that the unit pushes to."""
    source_project: SourceProject | None = None
    """The callbacks through which a driver reads `project`, for example to render Kubernetes manifests."""
    revision_resolver: UnitSources | None = None
    """Set if rendering had to resolve a unit's `revision: main`. It keeps returning that commit, even if main moves."""
    outage: NylError | None = None
    """The error if rendering could not fetch a unit's files. `prepare_environment` raises it."""

    @property
    def name(self) -> str:
        """The environment's name."""
        return self.environment.name


class PreparedEnvironment(Struct, frozen=True, dict=True):
    """An environment with validated units and their input files."""

    rendered: RenderedEnvironment
    units: Mapping[str, CheckedUnit]
    order: tuple[str, ...]
    """The units' names in dependency order. Ties are broken by name."""
    contents: Mapping[str, UnitCommits]
    """The commits that each unit reads."""
    inputs: Mapping[str, UnitInputs]
    uncommitted: tuple[Diagnostic, ...] = ()
    """The notice about uncommitted changes, if any."""
    step_files: StepFileComparison | None = None
    """Compares the files of a Command's `verify` and `teardown` steps with those of its recorded commit."""
    restoring: frozenset[str] = frozenset()
    """The units that run their restored version despite the hold of their rollback. See `run/restoring.py`."""
    keeps_commit: bool = False
    """Whether the run executes only recorded versions, so that the environment keeps its commit, pause and hotfix."""

    @property
    def name(self) -> str:
        """The environment's name."""
        return self.rendered.name

    @property
    def environment(self) -> Environment:
        """The environment."""
        return self.rendered.environment

    @property
    def source(self) -> Source:
        """The source commit and how it was selected."""
        return self.rendered.source

    @property
    def declared_source(self) -> EnvironmentSource | None:
        """The Environment's `spec.source`, or None if --source or --worktree overrides it."""
        return None if self.source.override or self.source.snapshot else self.environment.source

    @cached_property
    def kinds(self) -> Mapping[str, tuple[str, str]]:
        """Each unit's declared apiVersion and kind."""
        return {name: (unit.rendered.api_version, unit.rendered.kind) for name, unit in self.units.items()}

    @property
    def can_settle(self) -> bool:
        """Whether a run may record the environment as settled on this commit, which creates a version.

        Only an environment that declares attestations, or that a PromotionPath promotes from, records versions. A run
        with --worktree records none.
        """
        uses_versions = self.environment.attestations or self.rendered.project.paths_from(self.name)
        is_worktree = self.source.snapshot is not None
        return bool(uses_versions) and not is_worktree

    @property
    def graph(self) -> UnitGraph:
        """The dependency graph, including producers in other environments."""
        edges = tuple(edge for name in self.order for edge in self._edges(name))
        in_other_environments = {edge.producer for edge in edges} - self.units.keys()
        return UnitGraph(self.name, (*sorted(in_other_environments), *self.order), edges)

    def _edges(self, name: str) -> Iterable[Edge]:
        unit = self.units[name]
        if not (unit.needs or unit.foreign):  # These are its producers in this environment and in the others.
            return ()
        return unit_edges(self.name, name, unit.references, unit.rendered.depends_on)

    @property
    def notices(self) -> tuple[Diagnostic, ...]:
        """Notices about expanded specs, --worktree, uncommitted changes, skipped declarations and untracked inputs."""
        # A spec that cannot be expanded has already failed. These mistakes, such as an attestation that can never pass,
        # do not prevent a run.
        mistakes = expansion_errors(self.name, self.rendered.rendering, self.rendered.expansions)
        return (
            *(replace(mistake.diagnostic, severity=Severity.WARNING) for mistake in mistakes),
            *snapshot_notice(self.name, self.source),
            *self.uncommitted,
            *self.rendered.rendering.warnings,
            *unreadable_warnings(self.rendered.project, self.environment),
            *submodule_warnings(self.name, self.contents.values()),
            *(replace(warning, environment=self.name) for unit in self.inputs.values() for warning in unit.warnings),
        )

    def has_fingerprint(self, name: str) -> bool:
        """Return whether some of a unit's inputs are known only after its references are resolved.

        Those inputs are its *fingerprint*, which is added to the execution key. They come from the unit's `fingerprint`
        command, or from its driver's `complete` hook, which renders a Helm chart, for example.
        """
        has_fingerprint_command = bool(self.contents[name].inputs.fingerprint)
        return has_fingerprint_command or hasattr(self.units[name].driver, "complete")

    def named_by_person(self, selected: frozenset[str] | None) -> frozenset[str]:
        """Return the `selected` units, unless `nyl rollback --unit` has chosen them, as it does a unit's consumers."""
        if selected is None or self.source.restoration is not None:
            return frozenset()
        return selected

    def why_leaving(self, unit: str) -> LeavingReason:
        """Return why a recorded unit is not in the ownership set."""
        rendering = self.rendered.rendering
        if unit in rendering.disabled:
            return LeavingReason.DISABLED
        declared = {declaration.name for declaration in self.rendered.project.units}
        has_empty_spec = unit in rendering.empty  # Its template renders nothing for this environment.
        return LeavingReason.DESELECTED if unit in declared and not has_empty_spec else LeavingReason.REMOVED


def render_environment(
    workspace: Workspace, declared: Environment, source: Source, projects: SourceProjects
) -> RenderedEnvironment:
    """Render an environment's units at the source commit.

    `declared` is the Environment in the working tree, and `projects` caches what is loaded from each commit. Raises an
    error for each unit that cannot be rendered or expanded, and NYL-ENVIRONMENT-UNKNOWN if the commit lacks `declared`.
    """
    project = workspace.project_at(source.commit)
    at_commit = project.environments.get(declared.name)
    if at_commit is None:
        check_environment_readable(workspace, source.commit, declared.name)
        raise NylError(
            Code.ENVIRONMENT_UNKNOWN,
            f"The source commit {source.commit} does not declare Environment {declared.name}.",
            Sentence("promote a commit that declares it with ", command("promote", path=source.promotion.path))
            if source.promotion
            else f"commit {declared.location.file}, or choose a source commit that has it",
            environment=declared.name,
        )
    rendering = project.render(at_commit)
    # The source commit decides what is deployed. The working tree selects that commit, the state and the safety checks.
    environment = replace(
        at_commit,
        source=declared.source,
        state=declared.state,
        protected_refs=declared.protected_refs,
        allow_unprotected_source=declared.allow_unprotected_source,
        admission=declared.admission,
    )
    revision_resolver = None
    # If a unit refers to another unit's directory, as in a Terragrunt `dependency` block, add that dependency.
    if has_directory_dependencies(rendering, workspace.driver_of):
        analysis = AnalyzedSources.at(workspace, project, source.commit)
        directory_edges = DirectoryEdges(analysis)
        rendering = directory_edges.add(environment, rendering)
        directory_edges.problems.raise_any()
        revision_resolver = analysis.unit_sources.get(environment.name)
    # If a unit reads another unit's resource, as with `terraform_remote_state`, add that dependency.
    fetch_error = None
    if analyzes_sources(rendering.units.values(), workspace.driver_of):
        resource_edges = projects.resource_edges(project, source.commit)
        rendering = resource_edges.add(environment, rendering)
        # Do not raise this error yet. An environment that only refers to this one must not fail because of it.
        fetch_error = resource_edges.outage(environment.name)
    problems = Problems()
    rendering, expansions = expand_units(environment.name, rendering, workspace.driver_of, project, problems)
    problems.raise_any()
    project_for_drivers = projects.at(source.commit, environment.name)
    return RenderedEnvironment(
        environment, source, project, rendering, expansions, project_for_drivers, revision_resolver, fetch_error
    )


def environments_needed(
    workspace: Workspace, rendered: RenderedEnvironment, *, inferred: bool = True
) -> frozenset[str]:
    """Return the other environments that the units reference, ignoring invalid references.

    Without `inferred`, omit the dependencies that nyl has only inferred, such as from a remote state.
    """
    needed: set[str] = set()
    for unit in rendered.rendering.units.values():
        driver = workspace.driver_of(unit)
        try:
            producers = [reference.producer for reference in find_references(unit, driver.reference_fields)]
        except NylError:
            producers = []  # `prepare_environment` reports the invalid reference.
        producers += [address for address in unit.depends_on if inferred or address not in unit.inferred]
        needed |= {address.environment for address in producers if address.environment is not None}
    return frozenset(needed - {rendered.name})


def prepare_environment(workspace: Workspace, rendered: RenderedEnvironment, others: UnitLookup) -> PreparedEnvironment:
    """Validate a rendered environment and read its units' inputs. Each step raises all its errors together.

    `others` returns the units of another environment, to check the references to them.
    """
    units = _validated_units(workspace, rendered, others)
    if rendered.revision_resolver is None:
        revision_resolver = UnitSources(workspace, rendered.environment, rendered.source, rendered.project.repositories)
    else:  # The resolver has only the source commit's ID. Add how that commit was selected, such as with --worktree.
        revision_resolver = replace(rendered.revision_resolver, source=rendered.source)
    problems = Problems()
    commits: dict[str, UnitCommits] = {}
    for name, unit in units.items():
        try:
            commits[name] = revision_resolver.contents(unit)
        except NylError as error:
            problems.add(unit.located(error).about(environment=rendered.name))
    problems.raise_any()
    if rendered.outage is not None:
        # The loop above has fetched the files that rendering could not fetch, but nyl has not analyzed them. So nyl
        # does not know which sensitive outputs they read, and a plan would print those outputs unmasked.
        raise rendered.outage
    objects_by_repository = {workspace.repository: workspace.objects}
    objects_by_repository |= {remote.repository: remote.objects for remote in revision_resolver.remotes.values()}
    reader = InputReader(workspace.cache, objects_by_repository)
    inputs = reader.read(commits.values())
    order = dependency_order({name: unit.needs for name, unit in units.items()})
    uncommitted = uncommitted_notice(
        workspace, rendered.environment, rendered.source, ((commits[name], inputs[name]) for name in units)
    )
    step_files = StepFileComparison(workspace, reader, commits)
    return PreparedEnvironment(rendered, units, order, commits, inputs, uncommitted, step_files)


def _validated_units(
    workspace: Workspace, rendered: RenderedEnvironment, others: UnitLookup
) -> Mapping[str, CheckedUnit]:
    project = rendered.project
    scope = ReferenceScope(
        others, environments=project.declared, unreadable=project.unreadable_named, paths=project.promotion_paths
    )
    problems = Problems()
    units = check_units(
        rendered.environment, rendered.rendering.units, workspace.driver_of, scope, problems, rendered.expansions
    )
    for problem in _state_branch_errors(workspace, rendered):
        problems.add(problem)
    units_by_environment = {rendered.name: rendered.rendering.units}
    for problem in path_errors(project, environments={rendered.name}, units_of=units_by_environment.get):
        problems.add(problem)
    problems.raise_any()
    return units


def _state_branch_errors(workspace: Workspace, rendered: RenderedEnvironment) -> Iterator[NylError]:
    """Yield an error for each unit that would push to a branch that conflicts with nyl's state branches."""
    pushed = [(unit, push) for unit, expansion in rendered.expansions.items() for push in expansion.pushes]
    if not pushed:
        return
    branches = StateBranches.of(workspace.worktree.environments.values(), workspace.repository)
    for unit, push in pushed:
        refusal = branches.refusal(push.repository, push.branch)
        if refusal is not None:
            yield refusal.at(push.location, push.field).about(environment=rendered.name, unit=unit)
