"""Decide which of the `github.pipelines` a workflow run includes. `pipeline_facts` reads the facts for these rules.

Suppose that `payments` has failed in staging, and `search` merges a change. That run deploys `search`, and any other
pipeline that has work, but leaves out `payments`. A commit's changes therefore never decide whether a healthy pipeline
is deployed, so the next merge makes up for a run that was skipped or superseded.

If `platform`, which both read, has work too, the three can only be deployed together: its change must pass both teams'
staging, and their production waits for it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from enum import Enum, auto

from msgspec import Struct

from nyl.engine.rules.stages import environment_pipelines, listed_stage, unlisted_stage
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.state.model.lease import LeaseAssessment, LeaseAvailability
from nyl.state.model.snapshot import StateSnapshot

Reads = Mapping[str, Set[str]]
"""Pipeline -> the other pipelines that it reads from. Two pipelines can read from each other."""


class Trigger(Enum):
    """What started a run. A merge queue counts as a pull request."""

    PULL_REQUEST = auto()
    MERGE = auto()
    FORM = auto()


class StallCause(Enum):
    """Why an environment needs its own team. The value continues a sentence that starts with its name."""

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
    """How a new run continues the later stages without a pipeline that has stopped them."""

    continuing: Set[str]
    skipped: Set[str]
    """The pipelines whose environments that run must skip, because it would include them with their producers."""
    producers: Set[str]
    """The continuing pipelines that the stopped one reads from. Their change may have caused its failure."""


def stall_cause(
    snapshot: StateSnapshot, lease: LeaseAssessment, *, is_behind: bool, is_superseded: bool
) -> StallCause | None:
    """Return the stall that an environment's state shows, if any. `is_behind` is whether it has work."""
    is_leased = lease.status is LeaseAvailability.HELD
    is_drift_check = lease.holder is not None and lease.holder.operation == "verify"
    # A run records its results when it ends, so until then the environment only appears to be up to date.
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


def select_pipelines(trigger: Trigger, subjects: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    """Select the pipelines of a run whose commit changes the `subjects`, or whose form names them."""
    if trigger is Trigger.PULL_REQUEST:
        return _select_for_pull_request(subjects, reads, progress_of)
    if trigger is Trigger.FORM:
        return _select_for_form(subjects, reads, progress_of)
    return _select_for_merge(subjects, reads, progress_of)


def _select_for_pull_request(changed: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    affected = _with_readers(changed, reads)
    related = _with_producers(affected, reads)
    may_have_work = affected | _behind_with_readers(related - affected, reads, progress_of)
    return PipelineSelection(included=related & may_have_work)


def _select_for_form(requested: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    may_have_work = _behind_with_readers(reads.keys(), reads, progress_of)
    return PipelineSelection(included=_closure(requested, _links(may_have_work, reads)))


def _select_for_merge(changed: Set[str], reads: Reads, progress_of: _ProgressOf) -> PipelineSelection:
    affected = _with_readers(changed, reads)
    may_have_work = affected | _behind_with_readers(reads.keys() - affected, reads, progress_of)
    links = _links(may_have_work, reads)
    required = _closure(changed, links)
    stalled = dict[str, Stall]()
    for pipeline in sorted(may_have_work - required):
        deployed_together = (pipeline, *sorted(_closure({pipeline}, links)))
        stalls = (progress_of(member).stall for member in deployed_together)
        if first_stall := next(filter(None, stalls), None):
            stalled[pipeline] = first_stall
    return PipelineSelection(included=may_have_work - stalled.keys(), stalled=stalled)


def _behind_with_readers(pipelines: Set[str], reads: Reads, progress_of: _ProgressOf) -> set[str]:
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
    """Derive the pipelines' producers from those of the environments."""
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
    """Yield the other pipelines' environments that are a unit's only one in an earlier stage, such as staging."""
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


def _links(may_have_work: Set[str], reads: Reads) -> Reads:
    """Link each pipeline that may deploy something with its readers, in both directions."""
    links = {name: set[str]() for name in reads}
    for reader, producers in reads.items():
        for producer in producers & may_have_work:
            links[reader].add(producer)
            links[producer].add(reader)
    return links


def _with_readers(pipelines: Iterable[str], reads: Reads) -> set[str]:
    readers = {name: {reader for reader in reads if name in reads[reader]} for name in reads}
    return _closure(pipelines, readers)


def _with_producers(pipelines: Iterable[str], reads: Reads) -> set[str]:
    return _closure(pipelines, reads)


def _closure(start: Iterable[str], edges: Reads) -> set[str]:
    found = set(start)
    while added := {neighbor for name in found for neighbor in edges[name]} - found:
        found |= added
    return found
