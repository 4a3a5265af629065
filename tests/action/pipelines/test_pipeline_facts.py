"""The reasons to include a pipeline: a commit may have changed it, or it has work and no stall."""

import json

import pytest

from nyl.action.pipelines.pipeline_facts import changed_environments, read_progress
from nyl.action.pipelines.pipeline_rules import PipelineProgress, Stall, StallCause
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.requests import SourceChoice
from nyl.engine.rules.promotions.stages import unrecorded_commit_fix
from nyl.github.deployments import JobStatus
from tests.engine.projects import initialised, reconciled, workspace
from tests.support.actions.events import merge_group
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.policies import policy
from tests.support.worlds.remote_states import write_root

BOTH = {"a", "b"}
UP_TO_DATE = PipelineProgress(is_up_to_date=True)
BEHIND = PipelineProgress()


def environment(world, name, **spec):
    return world.environment(name, {"tier": "teams"}, unitSelector={"matchLabels": {"team": name}}, **spec)


def shared_values(world, **values):
    spec = {"environmentSelector": {"matchLabels": {"tier": "teams"}}}
    spec["defaults"] = {"values": {"shards": "1", "limit": "1m"} | values}
    return world.write("group.yaml", resource("gitops.nyl/v1", "EnvironmentGroup", "teams", spec))


def api(world, **spec):
    return world.unit("api", labels={"team": "a"}, arguments=["{{ values.shards }}"], **spec)


def promote_from(world, source):
    path = {"from": {"environment": source}, "to": {"environment": "c"}}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    environment(world, "c", source={"fromPromotion": {"path": "release"}})


def two_teams(world):
    """Only `a` has a state."""
    for name in BOTH:
        environment(world, name)
    api(shared_values(world)).unit("web", labels={"team": "b"}, timeout="{{ values.limit }}")
    reconciled(initialised(world, "a"), "a")
    return world


@pytest.fixture
def world(tmp_path):
    return copied(tmp_path, two_teams)


def changed(world, *, is_proposal=False):
    base = world.git("rev-parse", "HEAD")
    head = world.write("README.md", base).commit(push=False)
    if is_proposal:
        event = world.tmp / "event.json"
        event.write_text(json.dumps(merge_group(head).payload))
        world.environ |= {"GITHUB_ACTIONS": "true", "GITHUB_EVENT_NAME": "merge_group"}
        world.environ |= {"GITHUB_EVENT_PATH": str(event), "GITHUB_SHA": head}
    return changed_environments(workspace(world), base)


def progress(world, name="a", job=None):
    return read_progress(workspace(world), [name], lambda _name: job)


CHANGES = {
    "unit": (lambda world: api(world, script="true"), {"a"}),
    "removed unit": (lambda world: world.remove("units/api.yaml"), {"a"}),
    "setting": (lambda world: environment(world, "a", driftRepair="manual"), {"a"}),
    "attestation": (lambda world: environment(world, "a", attestations=["qa"]), {"a"}),
    "added environment": (lambda world: environment(world, "c"), {"c"}),
    "moved environment": (lambda world: world.git("mv", "environments/a.yaml", "a.yaml"), set()),
    "removed environment": (lambda world: world.remove("environments/a.yaml"), {"b"}),
    "unused value": (lambda world: shared_values(world, size=2), set()),
    "value in a command": (lambda world: shared_values(world, shards="2"), {"a"}),
    "value in a timeout": (lambda world: shared_values(world, limit="2m"), {"b"}),
    "policy": (lambda world: policy(world, command="true"), BOTH),
    "nyl.toml": (lambda world: world.write("nyl.toml", "# Edited\n"), BOTH),
}


@pytest.mark.parametrize(("change", "affected"), CHANGES.values(), ids=CHANGES)
def test_a_commit_affects_the_environments_that_it_changes(world, change, affected):
    change(world)
    assert changed(world) == affected


@pytest.mark.parametrize(("base", "reason"), [(None, "no commit to compare"), ("f" * 40, "may have changed")])
def test_an_unknown_base_affects_every_environment(world, capfd, base, reason):
    assert changed_environments(workspace(world), base) == BOTH
    assert reason in capfd.readouterr().out


def test_the_log_names_only_the_affected_units(world, capfd):
    changed(api(world, script="true"))
    assert capfd.readouterr().out == "Affected units in a: api.\n"


def test_the_repair_of_an_invalid_unit_affects_its_environment(world):
    api(world, dependsOn=["missing"]).commit(push=False)
    assert changed(api(world)) == {"a"}


def test_the_repair_of_an_invalid_project_affects_every_environment(world):
    environment(world, "a", driftRepair="sometimes").commit(push=False)
    assert changed(environment(world, "a")) == BOTH


@pytest.mark.parametrize(
    ("roots", "is_proposal", "affected"),
    [("vpc", True, BOTH), ("vpc", False, set()), ("vpc db", True, {"a"}), ("", True, set())],
)
def test_a_root_without_a_unit_is_planned_if_no_other_plan_would_warn(world, roots, is_proposal, affected):
    spec = {"source": {"path": "roots/db"}}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec, {"team": "a"}))
    write_root(world, "roots/db").commit(push=False)
    for root in roots.split():
        write_root(world, f"roots/{root}", value="v2")
    assert changed(world, is_proposal=is_proposal) == affected


def test_a_pipeline_whose_environments_are_all_skipped_is_up_to_date(world):
    assert read_progress(workspace(world), [], lambda _name: None) == UP_TO_DATE


def test_a_failed_job_does_not_stall_an_environment_without_work(world):
    assert progress(world, job=JobStatus.FAILED) == UP_TO_DATE


@pytest.mark.parametrize(
    ("job", "stall"),
    [
        (None, None),
        (JobStatus.WAITING, Stall("a", StallCause.IN_REVIEW)),
        (JobStatus.RUNNING, Stall("a", StallCause.DEPLOYING)),
        (JobStatus.FAILED, Stall("a", StallCause.STOPPED)),
    ],
)
def test_work_is_stalled_if_its_job_is_unfinished(world, job, stall):
    api(world, script="true").commit()
    assert progress(world, job=job) == PipelineProgress(stall=stall)


def test_work_is_not_stalled_if_github_does_not_respond(world):
    def unavailable(_name):
        raise NylError(Code.GITHUB_CONTEXT, "No token is set.", "set GITHUB_TOKEN")

    api(world, script="true").commit()
    assert read_progress(workspace(world), ["a"], unavailable) == BEHIND


def test_an_unreadable_state_is_not_a_stall(world):
    world.origin.rename(world.tmp / "moved")
    assert progress(world) == BEHIND


def test_an_environment_without_a_state_is_stalled(world):
    assert progress(world, "b").stall == Stall("b", StallCause.NO_STATE)


def test_a_newer_commits_deployment_is_a_stall(world):
    api(world, script="true").commit()
    reconciled(world, "a")
    world.git("reset", "--hard", "HEAD^")
    assert progress(world).stall == Stall("a", StallCause.SUPERSEDED)


@pytest.mark.parametrize(
    ("source", "edit", "expected"),
    [("a", {}, UP_TO_DATE), ("a", {"script": "true"}, BEHIND), ("b", {"deletionPolicy": "Retain"}, BEHIND)],
)
def test_a_change_to_only_the_state_is_work_except_in_a_promotions_source(world, source, edit, expected):
    promote_from(world, source)
    api(world, **edit).commit()
    assert progress(world) == expected


@pytest.mark.parametrize(
    ("pipelines", "environment", "has_fix"), [('all = "*"', "a", True), ('all = "*"', "b", False), ("", "a", False)]
)
def test_only_a_promotions_source_in_a_pipeline_gets_the_step_that_records_a_commit(
    world, pipelines, environment, has_fix
):
    promote_from(world, "a")
    world.write("nyl.toml", f"[github.pipelines]\n{pipelines}\n")
    assert bool(unrecorded_commit_fix(workspace(world).worktree, environment)) is has_fix


def test_a_rollback_is_a_stall_only_until_its_release_is_reverted(world):
    old = world.git("rev-parse", "HEAD")
    promote_from(world, "a")
    api(world, script="true").commit()
    reconciled(world, "a")
    reconciled(world, "a", source=SourceChoice(old))
    assert progress(world).stall == Stall("a", StallCause.PAUSED)
    api(world).commit()
    assert progress(world) == UP_TO_DATE
