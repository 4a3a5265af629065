"""The facts that the step `select-pipelines` reads from the commits, the states and GitHub."""

import json
import os
from itertools import chain
from pathlib import Path
from tempfile import mkdtemp

import pytest

from tests.support import tools
from tests.support.actions.events import REPOSITORY, merge_group, pull_request, push, workflow_dispatch
from tests.support.actions.files import RunnerFiles
from tests.support.kubernetes.charts import below, chart_files
from tests.support.servers.github_faults import read_only
from tests.support.servers.github_server import TOKEN, serve_github
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.remote_states import declare_root, write_root
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.teams import (
    PIPELINES,
    TEAMS,
    deployed_teams,
    promoted_production,
    release,
    team_environment,
)
from tests.support.worlds.trees import WEB, TreeWorld

ALL = set(TEAMS)


class Step:
    def __init__(self, world, api):
        self.world, self.api = world, api

    def run(self, event, exits=0, **inputs):
        """Run the step in the working tree, and return the teams of the environments that it lists."""
        directory = Path(mkdtemp(dir=self.world.tmp))
        (directory / "event.json").write_text(json.dumps(event.payload))
        files = RunnerFiles.create(directory / "files")
        run = {"ACTIONS": "true", "EVENT_NAME": event.name, "EVENT_PATH": str(directory / "event.json")}
        run |= {"REF": event.ref, "SHA": event.sha, "REPOSITORY": REPOSITORY, "API_URL": self.api.address}
        inputs = {"command": "select-pipelines", "comment": "never", "github_token": TOKEN} | inputs
        variables = {f"GITHUB_{name}": value for name, value in run.items()} | {"GITHUB_RUN_ID": "1"}
        variables |= {f"NYL_ACTION_{name.upper()}": value for name, value in inputs.items()}
        variables |= files.variables() | {"RUNNER_TEMP": str(directory)}
        self.log = self.world.nyl("action", "run", environ=variables, exits=exits).stdout
        self.outputs = files.outputs()
        return {name.split("-")[0] for name in chain(*json.loads(self.outputs.get("stages") or "[]"))}

    def merge(self):
        before = self.world.refs()["refs/heads/main"]
        return self.run(push(self.world.write("README.md", before).commit(), before=before))

    def propose(self):
        base = self.world.refs()["refs/heads/main"]
        head = self.world.write("README.md", base).commit(push=False)
        return self.run(pull_request(head, head=head, base=base))

    def dispatch(self, **inputs):
        return self.run(workflow_dispatch(self.world.git("rev-parse", "HEAD")), **inputs)


@pytest.fixture
def world(tmp_path):
    return copied(tmp_path, deployed_teams)


@pytest.fixture
def step(world):
    with serve_github() as api:
        yield Step(world, api)


def fail_in_staging(world, **spec):
    release(world, "a", "v2", "exit 1", **spec).commit()
    world.reconcile("-e", "a-staging", exits=3)


def test_only_a_merge_that_changes_a_failed_pipeline_retries_it(world, step):
    fail_in_staging(world)
    assert step.propose() == step.merge() == set()
    assert "`a-staging` had a failed unit" in step.outputs["omitted-pipelines"]
    release(world, "a", "v3").commit(push=False)  # not the last commit of the push
    assert (step.merge(), step.outputs["omitted-pipelines"]) == ({"a"}, "")


@pytest.mark.parametrize("state", ["waiting", "in_progress", "failure", "success"])
def test_a_merge_deploys_earlier_work_unless_its_job_is_unfinished(world, step, state):
    release(world, "a", "v2").commit()
    step.api.deployment("a-staging", state)
    assert step.merge() == ({"a"} if state == "success" else set())


def test_a_waiting_drift_repair_does_not_select_its_pipeline(world, step):
    team_environment(world, "a", "staging", driftRepair="manual")
    release(world, "a", "v1", verify=["sh", "-c", "exit 2"]).commit()
    world.reconcile("-e", "a-staging", "-e", "a-prod")
    world.nyl("verify", "-e", "a-staging", exits=3)
    assert (step.merge(), step.outputs["omitted-pipelines"]) == (set(), "")
    world.unit("banner", labels={"team": "a"}).commit()
    world.reconcile("-e", "a-prod")
    assert step.merge() == {"a"}


def test_without_an_answer_from_github_a_pipeline_is_included(world, step):
    release(world, "a", "v2").commit()
    step.api.deployment("a-staging", "waiting")
    step.api.fail(read_only(), f"GET /repos/{REPOSITORY}/deployments")
    assert step.merge() == {"a"}


@pytest.mark.long
def test_a_late_or_repeated_run_leaves_out_a_pipeline_that_has_a_newer_commit(world, step):
    before = world.git("rev-parse", "HEAD")
    late = release(world, "b", "v2").commit()
    release(world, "a", "v2").commit()
    world.reconcile("-e", "a-staging")
    world.git("reset", "--hard", late)
    assert step.run(push(late, before=before)) == {"b"}


def test_a_pull_request_plans_the_pipeline_that_it_changes_and_its_readers(world, step):
    release(world, "a", "v2")
    assert step.propose() == {"a"}
    release(world, "platform", "v2")
    assert step.propose() == ALL


@pytest.mark.parametrize("before", ["0" * 40, "f" * 40])
def test_a_push_without_a_known_base_affects_every_pipeline(world, step, before):
    assert step.run(push(world.git("rev-parse", "HEAD"), before=before)) == ALL


@pytest.mark.long
def test_a_pull_request_is_compared_with_the_parent_of_its_merge_commit(world, step):
    base = world.git("rev-parse", "HEAD")
    tip = release(world, "a", "v2").commit()
    world.git("checkout", "--detach", base)
    head = release(world, "b", "v2").commit(push=False)
    merge = world.git("commit-tree", f"{head}^{{tree}}", "-p", base, "-p", head, "-m", "Merge")
    world.git("checkout", merge)
    assert step.run(pull_request(merge, head=head, base=tip)) == {"b"}


@pytest.mark.long
def test_a_merge_queue_plans_the_changes_of_all_its_entries(world, step):
    assert step.run(merge_group(release(world, "b", "v2").commit(push=False))) == {"b"}
    assert step.run(merge_group(release(world, "a", "v2").commit(push=False))) == {"a", "b"}


@pytest.mark.long
def test_a_form_covers_the_named_pipelines_or_else_all(world, step):
    fail_in_staging(world)
    assert step.dispatch() == ALL
    assert step.dispatch(pipelines="a") == {"a"}
    assert step.dispatch(require_environment="b-prod") == {"b"}


def test_the_selection_cannot_be_limited_to_an_environment(step):
    step.dispatch(environment="a-prod", exits=1)
    assert "considers the whole project" in step.log


def test_an_unknown_pipeline_is_rejected(step):
    step.dispatch(pipelines="platfrom", exits=1)
    assert "did you mean platform?" in step.log


@pytest.mark.long
def test_an_operation_checks_only_the_stages_that_its_changes_go_through(world, step):
    release(world, "b", "v2")
    fail_in_staging(world)
    check = {"command": "wait", "wait_for_runs": "1s", "environment": "b-prod", "require_stages_for": "b"}
    step.dispatch(**check, exits=1)
    assert "although b-staging has not" in step.log
    assert "`pipelines: b`" in step.log
    world.reconcile("-e", "b-staging")
    step.dispatch(**check)


@pytest.mark.long
def test_a_stalled_fingerprint_is_included_only_if_it_changes_or_fails(world, step):
    fail_in_staging(world.write("VERSION", "1"), fingerprint=["cat", "VERSION"])
    assert step.merge() == set()
    world.write("VERSION", "2")
    assert step.merge() == {"a"}
    world.remove("VERSION").commit()
    assert step.merge() == {"a"}


@pytest.mark.long
def test_a_stalled_publication_is_included_only_if_its_chart_changes_or_helm_is_missing(world, step):
    tools.tool("helm")
    TreeWorld(world.tmp)
    for path, text in below("charts/shared", chart_files("shared")).items():
        world.write(path, text)
    chart = resource("k8s.nyl/v1", "HelmChart", "web", {"chart": {"name": "./charts/shared"}})
    world.write(WEB, f"{(world.root / WEB).read_text()}---\n{chart}")
    spec = {"target": "prod", "enabled": '{{ (values.stage == "prod") | native }}'}
    world.write(
        "units/tree.yaml", resource("units.gitops.nyl/v1", "KubernetesPublication", "tree", spec, {"team": "a"})
    )
    fail_in_staging(world)
    assert step.merge() == set(), step.log
    world.write("charts/shared/values.yaml", "text: other\n")
    assert step.merge() == {"a"}
    world.environ["PATH"] = os.defpath
    world.git("clean", "-xdff")  # the cache
    assert step.merge() == {"a"}, step.log


@pytest.mark.long
def test_a_rotation_affects_the_pipeline_that_uses_the_secret(world, step):
    encrypt(world, "secrets.yaml", "token: old-token\n")
    world.write("nyl.toml", PIPELINES + '[secrets]\nprovider = "sops"\nfile = "secrets.yaml"\n')
    fail_in_staging(world, env={"secrets": {"TOKEN": "token"}})
    set_secret(world, "secrets.yaml", "token", "new-token")
    assert step.propose() == step.merge() == {"a"}


@pytest.mark.long
def test_a_promoted_production_is_planned_with_its_pipeline_and_does_not_stall_it(world, step):
    promoted_production(world, "a").commit()
    step.api.deployment("a-prod", "waiting")
    for team in ("a", "b"):
        release(world, team, "v2")
        step.propose()
        assert sorted(json.loads(step.outputs["merge-environments"])) == [f"{team}-prod", f"{team}-staging"]
        world.git("push", "origin", "HEAD:main")
    assert step.merge() == {"a", "b"}


@pytest.mark.long
def test_every_merge_includes_an_environment_that_follows_its_branch(world, step):
    fail_in_staging(team_environment(world, "a", "prod", source={"revision": "main"}))
    assert step.merge() == {"a"}


@pytest.mark.long
def test_production_waits_for_a_staging_in_another_pipeline(world, step):
    fail_in_staging(world.write("nyl.toml", '[github.pipelines]\nshared = "a-staging"\nother = "*"\n'))
    step.dispatch(pipelines="other")
    assert "a-staging" in step.outputs["stages"]


@pytest.mark.long
def test_a_change_passes_through_the_readers_of_its_remote_state(world, step):
    world.write("nyl.toml", PIPELINES + 'network = "network"\ndns = "dns"\n')
    for name in ("network", "dns"):
        world.environment(name, unitSelector={"matchLabels": {"environment": name}})
    declare_root(declare_root(world, "network/vpc"), "dns/zone", "network/vpc").initialise("network", "dns")
    step.api.deployment("dns", "failure")
    write_root(world, "network/vpc", value="v2")
    assert step.merge() == {"network", "dns"}
    assert step.merge() == set()


@pytest.mark.long
def test_a_change_to_a_promoted_environment_includes_its_source_in_another_pipeline(world, step):
    world.write("nyl.toml", '[github.pipelines]\nreleases = "a-prod"\nother = "*"\n')
    promoted_production(world, "a").commit()
    assert step.merge() == set()
    promoted_production(world, "a", driftRepair="manual")
    assert "a" in step.merge()
