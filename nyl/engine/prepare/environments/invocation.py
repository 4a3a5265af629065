"""Select the environments of one command, render each at its source commit, and order them producers first.

Take `nyl reconcile -e prod -e shared`, where a unit of `prod` reads an output of `shared`. `open_invocation` renders
both and puts `shared` first. The command then calls `Invocation.prepare` to validate each environment.

The `Invocation` also has what the environments share while they run: the state stores, the policies, the worker threads
and the *slots*, which are working directories that serve one unit at a time.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Self

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.workers import Job, WorkerPool
from nyl.core.structs import replace
from nyl.engine.model.events import Step
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.model.selectors import order_environments
from nyl.engine.model.unit_graph import cycle_of
from nyl.engine.prepare.environments.declaration_checks import check_environment_readable
from nyl.engine.prepare.environments.environment import (
    PreparedEnvironment,
    RenderedEnvironment,
    environments_needed,
    prepare_environment,
    render_environment,
)
from nyl.engine.prepare.environments.promotions import (
    PromotionChangedError,
    recorded_source,
    source_path,
    upstream_environments,
)
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source, decide_source, promoted_source, watch_sources
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import selected_environments
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.trees.source_projects import SourceProjects
from nyl.engine.prepare.units.uncommitted_changes import check_snapshot_source
from nyl.git.config import Identity
from nyl.git.history import is_ancestor
from nyl.git.worktree.snapshots import WorktreeSnapshot, capture
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.units import RenderedUnit
from nyl.state.model.promotions import PromotionRecord
lazy from nyl.engine.prepare.environments.policies import PolicySet
lazy from nyl.engine.prepare.units.slot_pool import slot_pool

if TYPE_CHECKING:
    from nyl.engine.prepare.units.slot_pool import SlotPool

_MAX_PROMOTION_RETRIES = 4


class Invocation(Struct, dict=True):
    """The context that the environments of one command share. `order` lists them producers first."""

    workspace: Workspace
    order: tuple[str, ...]
    rendered: Mapping[str, RenderedEnvironment]
    sources: SourceProjects
    failures: dict[str, NylError] = {}
    """The errors of environments that could not be rendered."""
    author: Identity | None = None
    concurrency: int | None = None
    producers: Mapping[str, frozenset[str]] = {}
    """By environment, the other environments that its units reference."""
    snapshot_commit: str | None = None
    """The commit of the --worktree snapshot."""
    base_branch: str | None = None
    """The branch that a planned pull request targets."""
    _slots: SlotPool | None = None
    checks_policies: bool = True
    """False if no policy applies, as in the removal of a preview."""

    @classmethod
    def unrendered(cls, workspace: Workspace, author: Identity | None = None, concurrency: int | None = None) -> Self:
        """Return an invocation without environments, which suffices for a command that uses only recorded units."""
        sources = SourceProjects(workspace, author)
        return cls(workspace, order=(), rendered={}, sources=sources, author=author, concurrency=concurrency)

    @cached_property
    def states(self) -> States:
        """The state stores. They are checked for unpublished local work once per invocation."""
        return States(self.workspace)

    def load_policies(self) -> PolicySet | None:
        """Return any policies in force. The first call may fetch. Raises NylError if they are unreadable."""
        return self._policies if self.checks_policies else None

    @cached_property
    def _policies(self) -> PolicySet | None:
        """The policies of the checked-out commit, together with those of its *base* if it has one.

        A pull request's base is the branch that it targets. An outdated checkout's base is the newer tip of the default
        branch, so that the checkout does not escape the policies that were added since.
        """
        workspace = self.workspace
        # `updated_merge` replaces HEAD in a pull request whose base branch has moved.
        commit = self.snapshot_commit or workspace.updated_merge or workspace.head
        if commit is None:
            return None
        default_tip: str | None = None
        if not self.base_branch and not self.snapshot_commit:
            default_tip = self._newer_tip_with_policies(commit)
        has_base = bool(self.base_branch or default_tip)
        # If the project has an error, go on to `PolicySet`, which decides whether that error affects a policy.
        with suppress(NylError):
            if not has_base and not workspace.project_at(commit).policies:
                return None
        return PolicySet(workspace, commit, self.base_branch, default_tip)

    def _newer_tip_with_policies(self, commit: str) -> str | None:
        """Return the default branch's last known tip if it declares policies and `commit` does not contain it."""
        workspace = self.workspace
        remote = SourceRemote(self.workspace)
        with suppress(NylError):  # Without a default branch, or without a project on it, there are no such policies.
            for tip in _known_default_tips(remote):
                has_policies = tip != commit and workspace.partial_project_at(tip).policies
                if has_policies and not is_ancestor(workspace.repository, tip, [commit]):
                    return tip
        return None

    @property
    def slot_count(self) -> int:
        """The number of units that run in parallel: --concurrency, or the project's setting."""
        return self.concurrency or self.workspace.config.orchestration.concurrency

    @cached_property
    def workers(self) -> WorkerPool:
        """The threads on which the jobs of `interleave` call drivers, one per unit that runs in parallel."""
        return WorkerPool(self.slot_count)

    def interleave[ResultT](self, jobs: Mapping[str, Job[ResultT]]) -> tuple[ResultT, ...]:
        """Run one job per environment, each after those of its producers, and return their results in the given order.

        Only the drivers' work overlaps. An exception such as KeyboardInterrupt stops the running tools.
        """
        with self.open_slots():
            return tuple(self.workers.run(jobs, self.producers, self.workspace.cancellation).values())

    @contextmanager
    def open_slots(self) -> Iterator[SlotPool]:
        """Provide the directories in which units run. Nested blocks share them, and the outermost removes them."""
        if self._slots is not None:
            yield self._slots
            return
        try:
            with slot_pool(self.slot_count, self.workspace.environ) as self._slots:
                yield self._slots
        finally:
            self._slots = None

    def prepare(self, name: str) -> PreparedEnvironment:
        """Validate one environment. Raises its rendering error, or all errors of its units."""
        if name in self.failures:
            raise self.failures[name]
        return self._prepare(self.rendered[name])

    def prepare_at(self, name: str, commit: str) -> PreparedEnvironment:
        """Like `prepare`, at a commit that the state records. It is fetched, but not checked against protected refs."""
        workspace = self.workspace
        source = Source(SourceRemote(workspace).revision(commit))
        rendered = render_environment(workspace, workspace.worktree.environments[name], source, self.sources)
        return self._prepare(rendered)

    def with_latest_promotion[ResultT](self, name: str, attempt: Callable[[], ResultT]) -> ResultT:
        """Call `attempt`. If it finds a new promotion under the lease, render that commit and call it again.

        Each attempt takes a new lease, because a run records its source commit when it starts.
        """
        for _ in range(_MAX_PROMOTION_RETRIES):
            try:
                return attempt()
            except PromotionChangedError:
                self.workspace.progress(name, "another version was promoted; resolving again")
            self.states.invalidate()
            declared = self.workspace.worktree.environments[name]
            source = recorded_source(self.states, declared, required=True)
            self.rendered = {**self.rendered, name: render_environment(self.workspace, declared, source, self.sources)}
        return attempt()

    def _prepare(self, consumer: RenderedEnvironment) -> PreparedEnvironment:
        """Validate an environment's units, and their references to the other selected environments.

        A producer that runs a newer commit may have renamed or replaced a unit that the consumer still reads. If the
        validation fails in that case, it is repeated with the producers' units at the consumer's commit.
        """
        try:
            return prepare_environment(self.workspace, consumer, partial(self._units_of, consumer))
        except NylError:
            if not self._is_behind_producer(consumer):
                raise
        return prepare_environment(self.workspace, consumer, partial(_units_at_commit_of, consumer))

    def _is_behind_producer(self, consumer: RenderedEnvironment) -> bool:
        """Return whether a selected producer runs a commit that the consumer's does not contain."""
        producers = (self.rendered[name] for name in self.producers.get(consumer.name, ()) if name in self.rendered)
        repository = self.workspace.repository
        return not all(is_ancestor(repository, each.source.tip, [consumer.source.tip]) for each in producers)

    def _units_of(self, consumer: RenderedEnvironment, name: str) -> Mapping[str, RenderedUnit] | None:
        """Return another environment's enabled units, or None if it is unknown.

        An unselected environment or a preview is looked up among the Environments of the consumer's commit.
        """
        if name in self.rendered and not self.rendered[name].environment.is_preview:
            return self.rendered[name].rendering.units
        return _units_at_commit_of(consumer, name)


def _known_default_tips(remote: SourceRemote) -> list[str]:
    """Return the default branch's tips without fetching: from this command's fetches, or else from the clone."""
    ref = remote.default_pattern
    if remote.reads_only_local_refs:
        local_tip = remote.objects.resolve(ref)
        return [local_tip] if local_tip else []
    return remote.fetched_tips([ref]) or remote.known_tips([ref])


def _units_at_commit_of(consumer: RenderedEnvironment, name: str) -> Mapping[str, RenderedUnit] | None:
    environment = consumer.project.declared.get(name)
    return consumer.project.render(environment).units if environment else None


def open_invocation(
    workspace: Workspace,
    selection: Selection,
    choice: SourceChoice,
    author: Identity | None = None,
    concurrency: int | None = None,
    *,
    requires_promotion: bool = True,
    promotions: Mapping[str, PromotionRecord] | None = None,
    is_plan: bool = False,
) -> Invocation:
    """Select, render and order environments. `author` is used for commits and defaults to Git's identity.

    Raises errors that concern the whole selection, such as an unknown name or a cycle. Others are kept in `failures`.

    A command that executes no units can pass `requires_promotion=False`. An environment that still awaits its first
    promotion is then rendered at its last reconciled commit, or at HEAD. `nyl plan --promote` passes `promotions`: by
    promotion path, the records to use instead of the stored ones.

    --worktree requires `allowUnprotectedSource`, except with `is_plan`, because a plan deploys and pushes nothing.
    """
    project = workspace.worktree
    for name in selection.names:
        if name not in project.environments:
            check_environment_readable(workspace, workspace.head, name)
    selected = selected_environments(workspace, selection)
    if choice.override is not None and len(selected) > 1:
        names = ", ".join(environment.name for environment in selected)
        raise NylError(
            Code.USAGE,
            f"--source takes exactly one environment, but {names} are selected.",
            "select one environment with -e",
        )
    watch_sources(workspace, selected)
    snapshot = _capture(workspace, selected, is_plan=is_plan) if choice.worktree else None
    invocation = Invocation.unrendered(workspace, author, concurrency)
    invocation.snapshot_commit = snapshot.commit if snapshot else None
    rendered: dict[str, RenderedEnvironment] = {}
    # During this loop, the first read of a promotion record fetches the states of all selected environments together.
    invocation.states.set_batch(environment.name for environment in selected)
    for declared in selected:
        try:
            source = _choose_source(invocation, declared, choice, snapshot, requires_promotion, promotions or {})
            rendered[declared.name] = render_environment(workspace, declared, source, invocation.sources)
        except NylError as error:
            invocation.failures[declared.name] = error.about(environment=declared.name)
    invocation.states.set_batch(())  # Stop fetching them together.
    invocation.rendered = rendered
    invocation.producers = _producers(invocation, [environment.name for environment in selected])
    invocation.order = order_environments(invocation.producers)
    return invocation


def _producers(invocation: Invocation, selected: list[str]) -> dict[str, frozenset[str]]:
    """Return the environments that each selected one needs. If only one is selected, its set is left empty."""
    producers = dict.fromkeys(selected, frozenset[str]())
    if len(selected) < 2:
        return producers
    for name, rendered in invocation.rendered.items():
        producers[name] = environments_needed(invocation.workspace, rendered)
    # nyl infers some dependencies from the units' files, such as a read of another Terraform state. Those of one commit
    # have no cycle, but environments can run different commits. Only the declared dependencies count then.
    if cycle_of(producers):
        for name, rendered in invocation.rendered.items():
            producers[name] = environments_needed(invocation.workspace, rendered, inferred=False)
    return producers


def _choose_source(
    invocation: Invocation,
    environment: Environment,
    choice: SourceChoice,
    snapshot: WorktreeSnapshot | None,
    requires_promotion: bool,
    promotions: Mapping[str, PromotionRecord],
) -> Source:
    """Return an environment's source commit, from the first of these that applies:

    1. The proposal: the commit of a pull request or push, which is planned as if it were merged.
    2. The snapshot of --worktree.
    3. --source.
    4. The environment's `spec.source`, which may name a promotion path.
    """
    if (proposal := choice.proposal) is not None:
        project = invocation.workspace.worktree
        is_planned_before_promotion = first_deployed_environment(project, environment, proposal.branch) is not None
        if is_planned_before_promotion or _follows(environment.source, proposal.branch):
            return Source(proposal.commit, is_proposal=True, proposal=proposal)
    if snapshot is not None:
        return Source(snapshot.commit, snapshot=snapshot)
    if choice.override is None and (path := environment.source.promotion_path) is not None:
        if path in promotions:
            return promoted_source(invocation.workspace, environment, promotions[path])
        return recorded_source(invocation.states, environment, required=requires_promotion)
    return replace(decide_source(invocation.workspace, environment, choice.override), restoration=choice.restoration)


def first_deployed_environment(project: Project, environment: Environment, branch: str | None) -> str | None:
    """Return the environment that first deploys a pull request into `branch`, if that request also plans `environment`.

    Suppose that versions are promoted from dev to staging to prod. Pull requests plan prod if dev deploys `branch`, and
    the path to prod sets `planPullRequests`. The result for prod is then `dev`, and otherwise None.
    """
    path = source_path(project, environment)
    if branch is None or path is None or not path.plan_pull_requests:
        return None
    upstream = upstream_environments(project, environment)
    if upstream and _follows(upstream[0].source, branch):
        return upstream[0].name
    return None


def _follows(source: EnvironmentSource, branch: str | None) -> bool:
    """Return whether an environment deploys the commits that reach `branch`. None stands for any branch."""
    if source.commit is not None or source.promotion_path is not None:
        return False
    return branch is None or source.revision in (None, branch, f"refs/heads/{branch}")


def _capture(workspace: Workspace, selected: Sequence[Environment], *, is_plan: bool) -> WorktreeSnapshot:
    if not is_plan:
        (environment,) = selected  # Only a plan accepts several.
        check_snapshot_source(workspace, environment)
    name = selected[0].name if len(selected) == 1 else None
    base = workspace.head
    workspace.listener(
        Step(
            name,
            f"capturing the working tree over {base or 'no commit'}: tracked and untracked files that are not ignored",
            is_lasting=True,
        )
    )
    snapshot = capture(workspace.repository, base, workspace.cache_folder)
    kept_at = snapshot.ref
    if not is_plan:
        kept_at += f", and in the history of {environment.state.observed_ref} when the run records state"
    workspace.listener(
        Step(
            name,
            f"snapshot {'created' if snapshot.created else 'reused'}: {snapshot.commit} with {snapshot.files} files "
            f"in {snapshot.seconds:.1f} s, kept at {kept_at}",
            is_lasting=True,
        )
    )
    return snapshot
