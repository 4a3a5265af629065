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
    is_drift_check = lease.holder is not None and lease.holder.operation == "verify"
    # A run records its results when it ends, so until then the environment only appears to be up to date.
    if lease.status is LeaseAvailability.HELD and (is_behind or not is_drift_check):
        return StallCause.DEPLOYING
    if not is_behind:
        return None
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
    trigger: Trigger, subjects: Set[str], reads: Reads, progress_of: Callable[[str], PipelineProgress]
) -> PipelineSelection:
    """Select the pipelines of a run whose commit changes the `subjects`, or whose form names them."""
    affected = set[str]() if trigger is Trigger.FORM else _with_readers(subjects, reads)
    candidates = _closure(affected, reads) if trigger is Trigger.PULL_REQUEST else set(reads)
    behind = {name for name in sorted(candidates - affected) if not progress_of(name).is_up_to_date}
    # A reader that is up to date gets work when its producer's outputs change.
    working = affected | _with_readers(behind, reads)
    if trigger is Trigger.PULL_REQUEST:
        return PipelineSelection(candidates & working)

    links = _links(working, reads)
    included = _closure(subjects, links)
    if trigger is Trigger.FORM:
        return PipelineSelection(included)

    stalled = {}
    for name in sorted(working - included):
        together = (name, *sorted(_closure({name}, links)))
        stalls = (progress_of(each).stall for each in together)
        if stall := next(filter(None, stalls), None):
            stalled[name] = stall
    return PipelineSelection(working - stalled.keys(), stalled)


def bypass_of(stopped: str, waiting: Set[str], reads: Reads) -> Bypass:
    """Decide which of the `waiting` pipelines can continue without a stopped one. Its readers cannot."""
    blocked = _with_readers({stopped}, reads)
    continuing = waiting - blocked
    is_linked = not blocked.isdisjoint(_with_readers(continuing, reads))
    return Bypass(continuing, blocked if is_linked else set(), producers=continuing & _closure({stopped}, reads))


def pipeline_reads(project: Project, producers: Mapping[str, Set[str]]) -> Reads:
    """Derive the pipelines' producers from those of the environments."""
    pipelines = environment_pipelines(project)
    reads = {name: set[str]() for name in project.config.github.pipelines}
    for name, pipeline in pipelines.items():
        needed = {*producers[name], *_shared_stages(project, pipelines, project.environments[name])}
        reads[pipeline] |= {pipelines[each] for each in needed if each in pipelines} - {pipeline}
    return reads


def unrelated_environments(project: Project, producers: Mapping[str, Set[str]], environment: str) -> set[str]:
    """Return the environments that a change to an environment's pipeline neither passes through nor waits for."""
    pipelines = environment_pipelines(project)
    if environment not in pipelines:
        return set()
    reads = pipeline_reads(project, producers)
    related = _closure(_with_readers({pipelines[environment]}, reads), reads)
    return {name for name, pipeline in pipelines.items() if pipeline not in related}


def _shared_stages(project: Project, pipelines: Mapping[str, str], environment: Environment) -> Iterator[str]:
    """Yield the other pipelines' environments that are a unit's only one in an earlier stage, such as staging."""
    lines = project.config.github.stages

    def position(each: Environment) -> int:
        listed = listed_stage(lines, each.name, each.labels)
        return unlisted_stage(lines) if listed is None else listed

    for earlier in range(position(environment)):
        stage = [each for each in project.environments.values() if position(each) == earlier]
        for unit in project.selected(environment):
            deploying = [each.name for each in stage if each.selects(unit.labels)]
            if pipelines[environment.name] not in map(pipelines.get, deploying):
                yield from deploying


def _links(working: Set[str], reads: Reads) -> Reads:
    """Link each pipeline that may deploy something with its readers, in both directions."""
    links = {name: set[str]() for name in reads}
    for reader, producers in reads.items():
        for producer in producers & working:
            links[reader].add(producer)
            links[producer].add(reader)
    return links


def _with_readers(pipelines: Iterable[str], reads: Reads) -> set[str]:
    readers = {name: {reader for reader in reads if name in reads[reader]} for name in reads}
    return _closure(pipelines, readers)


def _closure(start: Iterable[str], edges: Reads) -> set[str]:
    found = set(start)
    while added := {neighbor for name in found for neighbor in edges[name]} - found:
        found |= added
    return found
