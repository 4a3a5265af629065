"""The selection of pipelines."""

from types import SimpleNamespace

import pytest

from nyl.action.pipelines.pipeline_rules import (
    Bypass,
    PipelineProgress,
    Stall,
    StallCause,
    WorkflowTrigger,
    bypass_of,
    pipeline_reads,
    select_pipelines,
    stall_cause,
    unrelated_environments,
)
from nyl.state.model.documents import Hold
from nyl.state.model.lease import Holder, LeaseAssessment, LeaseAvailability
from tests.engine.builders import NOW, RUN, desired, failed, observed, snapshot
from tests.engine.projects import workspace
from tests.support.worlds.teams import PIPELINES, declare_teams
from tests.support.worlds.world import World

READS = {"platform": set(), "a": {"platform"}, "b": {"platform"}, "edge": {"b"}, "alone": set()}
PULL_REQUEST, MERGE, FORM = WorkflowTrigger


def select(trigger, subjects, behind="", stalled="", reads=READS):
    def progress_of(name):
        if name in stalled.split():
            return PipelineProgress(stall=Stall(name, StallCause.FAILED))
        return PipelineProgress(is_up_to_date=name not in behind.split())

    return select_pipelines(trigger, set(subjects.split()), reads, progress_of)


@pytest.mark.parametrize(
    ("trigger", "subjects", "behind", "stalled", "included", "omitted"),
    [
        (PULL_REQUEST, "", "a", "b", "", {}),
        (PULL_REQUEST, "a", "alone", "b", "a", {}),
        (PULL_REQUEST, "platform", "", "a", "platform a b edge", {}),
        (PULL_REQUEST, "a", "", "platform b", "platform a", {}),
        (PULL_REQUEST, "edge", "platform", "", "platform b edge", {}),
        (MERGE, "", "", "", "", {}),
        (MERGE, "", "alone", "a", "alone", {"a": "a"}),
        (MERGE, "a", "", "a", "a", {}),
        (MERGE, "a", "b", "", "a b edge", {}),
        (MERGE, "a", "", "b", "a", {"b": "b", "edge": "b"}),
        (MERGE, "a", "", "b edge", "a", {"b": "b", "edge": "edge"}),
        (MERGE, "platform", "", "a alone", "platform a b edge", {"alone": "alone"}),
        (MERGE, "edge", "platform", "a", "platform a b edge", {}),
        (MERGE, "a", "", "platform", "platform a b edge", {}),
        (MERGE, "alone", "platform", "a", "alone", dict.fromkeys(["platform", "a", "b", "edge"], "a")),
        (FORM, "a", "b", "a alone", "a", {}),
        (FORM, "platform", "", "a", "platform", {}),
        (FORM, "platform", "platform", "a", "platform a b edge", {}),
        (FORM, "a", "platform", "", "platform a b edge", {}),
    ],
)
def test_selection(trigger, subjects, behind, stalled, included, omitted):
    selection = select(trigger, subjects, behind, stalled)

    assert selection.included == set(included.split())
    assert {name: stall.environment for name, stall in selection.stalled.items()} == omitted


@pytest.mark.parametrize("trigger", WorkflowTrigger)
def test_pipelines_that_read_from_each_other_stay_together(trigger):
    assert select(trigger, "a", behind="a", stalled="b", reads={"a": {"b"}, "b": {"a"}}).included == {"a", "b"}


@pytest.mark.parametrize(
    ("operation", "is_behind", "cause"),
    [("reconcile", False, StallCause.DEPLOYING), ("verify", True, StallCause.DEPLOYING), ("verify", False, None)],
)
def test_the_lease_of_a_drift_check_stalls_only_an_environment_with_work(operation, is_behind, cause):
    lease = LeaseAssessment(LeaseAvailability.HELD, Holder(RUN, operation, "ci", NOW))
    assert stall_cause(snapshot(), lease, is_behind=is_behind, is_superseded=False) is cause


STATES = {
    None: snapshot((desired(), observed())),
    StallCause.PAUSED: SimpleNamespace(pause=True),
    StallCause.HELD: snapshot((desired(hold=Hold("operator", NOW, "Repair")), None)),
    StallCause.FAILED: snapshot((desired(), observed(condition=failed()))),
}


@pytest.mark.parametrize("cause", STATES)
def test_a_state_stalls_only_an_environment_with_work(cause):
    lease = LeaseAssessment(LeaseAvailability.FREE)
    assert stall_cause(STATES[cause], lease, is_behind=True, is_superseded=False) is cause
    assert stall_cause(STATES[cause], lease, is_behind=False, is_superseded=False) is None


@pytest.mark.parametrize(
    ("stopped", "waiting", "continuing", "skipped", "producers"),
    [
        ("a", "a b edge", "b edge", "", ""),
        ("b", "a b edge", "a", "", ""),
        ("b", "platform a", "platform a", "b edge", "platform"),
        ("edge", "platform b", "platform b", "edge", "platform b"),
        ("platform", "platform a b edge", "", "", ""),
        ("platform", "a alone", "alone", "", ""),
    ],
)
def test_a_run_continues_without_a_stopped_pipeline_and_its_readers(stopped, waiting, continuing, skipped, producers):
    expected = Bypass(*(set(names.split()) for names in (continuing, skipped, producers)))
    assert bypass_of(stopped, set(waiting.split()), READS) == expected


def test_a_reader_of_two_teams_does_not_bring_the_stopped_one_back():
    assert bypass_of("a", {"b", "edge"}, READS | {"edge": {"a", "b"}}) == Bypass({"b"}, {"a", "edge"}, set())


def teams_project(tmp_path, pipelines):
    """Return the project, and producers in which only `b-prod` reads from other environments."""
    stages = '[github]\nstages = ["*-staging", "*"]\n'
    world = declare_teams(World(tmp_path)).write("nyl.toml", stages + pipelines)
    project = workspace(world).worktree
    return project, dict.fromkeys(project.environments, frozenset()) | {"b-prod": {"platform-prod", "removed"}}


def test_a_pipeline_reads_from_the_one_with_its_units_staging(tmp_path):
    project, producers = teams_project(tmp_path, '[github.pipelines]\nshared = "a-staging"\nrest = "*"\n')
    assert pipeline_reads(project, producers) == {"shared": set(), "rest": {"shared"}}


def test_pipelines_that_each_stage_a_shared_unit_stay_separate(tmp_path):
    World(tmp_path).environment("c-staging").environment("c-prod")
    project, producers = teams_project(tmp_path, PIPELINES + 'c = "c-*"\n')
    assert pipeline_reads(project, producers) == {"platform": set(), "a": set(), "b": {"platform"}, "c": set()}


def test_only_producers_and_readers_are_related(tmp_path):
    project, producers = teams_project(tmp_path, PIPELINES)
    assert unrelated_environments(project, producers, "b-staging") == {"a-staging", "a-prod"}
    assert unrelated_environments(project, producers, "removed") == set()
