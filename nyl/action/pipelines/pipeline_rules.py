"""Decide which pipelines a workflow run includes. `pipeline_facts` reads the facts for these rules.

A *pipeline* is a group of environments in `github.pipelines`, such as one team's staging and production. If it depends
on another pipeline, it is a *reader* of that *producer*. `pipeline_reads` finds these pairs for the other functions.

Suppose that `payments` has failed in staging, and `search` merges a change. `select_pipelines` includes `search`, and
leaves out `payments` as *stalled*. It also includes any other pipeline that has work and no stall, even if the commit
does not change it. The next merge thus makes up for a run that was skipped or superseded.

Suppose that both teams read from `platform`, which has work too. All three are then deployed together, because the
platform's change must pass both teams' staging, and both teams' production waits for the platform.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from enum import Enum, auto

from msgspec import Struct

from nyl.engine.model.unit_graph import reachable
from nyl.engine.rules.promotions.stages import environment_pipelines, listed_stage, unlisted_stage
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.state.model.lease import LeaseAssessment, LeaseAvailability
from nyl.state.model.snapshot import StateSnapshot

Reads = Mapping[str, Set[str]]
"""Pipeline -> the other pipelines that it reads from. Two pipelines can read from each other."""


class WorkflowTrigger(Enum):
    """What started a run. A merge queue counts as a pull request."""

    PULL_REQUEST = auto()
    MERGE = auto()
    FORM = auto()
    """A manual run, for which a person listed pipelines in GitHub's "Run workflow" form."""


class StallCause(Enum):
    """Why an environment is stalled. In a message, the value follows the environment's name."""

    NO_STATE = "had no state"
    DEPLOYING = "was still deploying"
    SUPERSEDED = "belonged to a newer commit's run"
    PAUSED = "was paused after a rollback"
    HELD = "had a held unit"
    FAILED = "had a failed unit"
    IN_REVIEW = "was waiting for a review"
    STOPPED = "had a job that failed, stopped for an approval, or was rejected or cancelled"


class Stall(Struct, frozen=True):
    """An environment that another team's merge must not retry or wait for."""

    environment: str
    cause: StallCause


class PipelineProgress(Struct, frozen=True):
    """How far a pipeline has deployed the branch. One that has a stall is never up to date."""

    is_up_to_date: bool = False
    stall: Stall | None = None


_ProgressOf = Callable[[str], PipelineProgress]


class PipelineSelection(Struct, frozen=True):
    """The pipelines of a run, and those that a merge leaves out because of a stall."""

    included: Set[str]
    stalled: Mapping[str, Stall] = {}


class Bypass(Struct, frozen=True):
    """What to enter in the workflow's form, to continue without a pipeline whose failure has stopped a run."""

    continuing: Set[str]
    """The pipelines for the input `pipelines`."""
    skipped: Set[str]
    """The pipelines whose environments go in the input `skip`: the stopped one and its readers, or none.

    If the stopped `payments` reads from the continuing `platform`, the new run would otherwise include `payments` too.
    """
    producers: Set[str]
    """The continuing pipelines that the stopped one reads from. Their change may have caused its failure."""


def stall_cause(
    snapshot: StateSnapshot, lease: LeaseAssessment, *, is_behind: bool, is_superseded: bool
) -> StallCause | None:
    """Return the stall that an environment's state shows, if any.

    `is_behind` is whether the environment has work, and `is_superseded` whether a newer commit has reached it.
    """
    is_leased = lease.status is LeaseAvailability.HELD
    is_drift_check = lease.holder is not None and lease.holder.operation == "verify"
    # A run records its results when it ends, so until then the environment may only appear to be up to date.
    # A drift check's lease counts only below, for an environment that has work.
    if is_leased and not is_drift_check:
        return StallCause.DEPLOYING
    if not is_behind:
        return None
    if is_leased:
        return StallCause.DEPLOYING
    if is_superseded:
        return StallCause.SUPERSEDED
    if snapshot.pause:
        return StallCause.PAUSED
    if any(unit.hold for unit in snapshot.desired.values()):
        return StallCause.HELD
    if any(unit.condition for unit in snapshot.observed.values()):
        return StallCause.FAILED
    return None


def select_pipelines(
    trigger: WorkflowTrigger, subjects: Set[str], reads: Reads, progress_of: _ProgressOf
) -> PipelineSelection:
    """Select a run's pipelines. `subjects` are those that its commit changes, or that its form lists."""
    if trigger is WorkflowTrigger.PULL_REQUEST:
        return _select_for_pull_request(subjects, reads, progress_of)
    if trigger is WorkflowTrigger.FORM:
        return _select_for_form(subjects, reads, progress_of)
    return _select_for_merge(subjects, reads, progress_of)


def _select_for_pull_request(changed: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    """Include the changed pipelines and their readers, and those of their producers that may have work."""
    affected = _with_readers(changed, reads)
    related = _with_producers(affected, reads)
    may_have_work = affected | _behind_and_their_readers(related - affected, reads, progress_of)
    return PipelineSelection(included=related & may_have_work)


def _select_for_form(requested: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    """Include the requested pipelines and those that must be deployed with them, even if they are stalled."""
    may_have_work = _behind_and_their_readers(reads.keys(), reads, progress_of)
    return PipelineSelection(included=_reachable(requested, _deployment_partners(may_have_work, reads)))


def _select_for_merge(changed: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    """Include every pipeline that may have work, unless it or one that must be deployed with it is stalled.

    The changed pipelines, and those that must be deployed with them, are included despite a stall.
    """
    affected = _with_readers(changed, reads)
    may_have_work = affected | _behind_and_their_readers(reads.keys() - affected, reads, progress_of)
    partners = _deployment_partners(may_have_work, reads)
    required = _reachable(changed, partners)
    stalled = dict[str, Stall]()
    for pipeline in sorted(may_have_work - required):
        deployed_together = (pipeline, *sorted(_reachable({pipeline}, partners)))
        stalls = (progress_of(member).stall for member in deployed_together)
        if first_stall := next(filter(None, stalls), None):
            stalled[pipeline] = first_stall
    return PipelineSelection(included=may_have_work - stalled.keys(), stalled=stalled)


def _behind_and_their_readers(pipelines: Set[str], reads: Reads, progress_of: _ProgressOf) -> set[str]:
    """Return those of `pipelines` that are not up to date, and their direct and indirect readers."""
    behind = {pipeline for pipeline in sorted(pipelines) if not progress_of(pipeline).is_up_to_date}
    # A reader that is up to date gets work when its producer's outputs change.
    return _with_readers(behind, reads)


def bypass_of(stopped: str, waiting: Set[str], reads: Reads) -> Bypass:
    """Decide which of the `waiting` pipelines can continue without a stopped one. Its readers cannot."""
    blocked = _with_readers({stopped}, reads)
    continuing = waiting - blocked
    blocked_reads_continuing = bool(blocked & _with_readers(continuing, reads))
    return Bypass(
        continuing,
        skipped=blocked if blocked_reads_continuing else set(),
        producers=continuing & _with_producers({stopped}, reads),
    )


def pipeline_reads(project: Project, producers: Mapping[str, Set[str]]) -> Reads:
    """Return each pipeline's producers. `producers` maps each environment to the environments that it reads from."""
    pipeline_of = environment_pipelines(project)
    reads = {pipeline: set[str]() for pipeline in project.config.github.pipelines}
    for environment, pipeline in pipeline_of.items():
        needed = set(producers[environment])
        needed.update(_staging_in_other_pipelines(project, pipeline_of, project.environments[environment]))
        reads[pipeline] |= {pipeline_of[each] for each in needed if each in pipeline_of} - {pipeline}
    return reads


def unrelated_environments(project: Project, producers: Mapping[str, Set[str]], environment: str) -> set[str]:
    """Return the environments that a change to an environment's pipeline neither passes through nor waits for."""
    pipeline_of = environment_pipelines(project)
    if environment not in pipeline_of:
        return set()
    reads = pipeline_reads(project, producers)
    related = _with_producers(_with_readers({pipeline_of[environment]}, reads), reads)
    return {name for name, pipeline in pipeline_of.items() if pipeline not in related}


def _staging_in_other_pipelines(
    project: Project, pipeline_of: Mapping[str, str], environment: Environment
) -> Iterator[str]:
    """Yield the environments of other pipelines through which this environment's units must pass first.

    If a unit of `a-prod` is also in an earlier stage, but only in another pipeline's `shared-staging`, then `a-prod`
    depends on `shared-staging`.
    """
    stages = project.config.github.stages

    def stage_index(each: Environment) -> int:
        listed = listed_stage(stages, each.name, each.labels)
        return unlisted_stage(stages) if listed is None else listed

    for earlier_index in range(stage_index(environment)):
        earlier_stage = [each for each in project.environments.values() if stage_index(each) == earlier_index]
        for unit in project.selected(environment):
            environments_with_unit = [each.name for each in earlier_stage if each.selects(unit.labels)]
            pipelines_with_unit = {pipeline_of.get(name) for name in environments_with_unit}
            if pipeline_of[environment.name] not in pipelines_with_unit:
                yield from environments_with_unit


def _deployment_partners(may_have_work: Set[str], reads: Reads) -> Reads:
    """Return the pairs that must be deployed together, in both directions: a producer with work, and each reader."""
    partners = {name: set[str]() for name in reads}
    for reader, producers in reads.items():
        for producer in producers & may_have_work:
            partners[reader].add(producer)
            partners[producer].add(reader)
    return partners


def _with_readers(pipelines: Iterable[str], reads: Reads) -> set[str]:
    readers = {name: {reader for reader in reads if name in reads[reader]} for name in reads}
    return _reachable(pipelines, readers)


def _with_producers(pipelines: Iterable[str], reads: Reads) -> set[str]:
    return _reachable(pipelines, reads)


def _reachable(start: Iterable[str], edges: Reads) -> set[str]:
    """Return `start` and every pipeline that a chain of `edges` leads to from there."""
    return {found for name in start for found in reachable(name, edges.__getitem__)}
