"""The generated workflows under act, with Gitea as the Git host and real OpenTofu."""

import json
import shlex
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from tests.support.actions.act import Act
from tests.support.actions.events import pull_request, push, workflow_dispatch
from tests.support.servers.gitea import Gitea, serve_gitea
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import serve_github
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

MODULE = """\
terraform {
  backend "local" {}
}
variable "value" {}
resource "terraform_data" "NAME" {
  input = "${var.value}SUFFIX"
}
output "value" {
  value = var.value
}
"""


def declare(world: World, name: str, value: object, suffix: str = "") -> None:
    world.write(f"{name}/main.tf", MODULE.replace("NAME", name).replace("SUFFIX", suffix))
    spec = {
        "source": {"path": name},
        "backend": {"path": str(world.tmp / f"{name}.tfstate")},
        "variables": {"value": value},
        "outputs": {"value": {"type": "string"}},
    }
    envelope = f"apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\nmetadata: {{name: {name}, labels: {{in: staging}}}}\n"
    world.write(f"units/{name}.yaml", f"{envelope}spec: {json.dumps(spec)}\n")


def deployed(world: World, name: str) -> str:
    state = json.loads((world.tmp / f"{name}.tfstate").read_text())
    return state["resources"][0]["instances"][0]["attributes"]["input"]["value"]


@pytest.fixture(scope="module")
def gitea() -> Iterator[Gitea]:
    with serve_gitea() as server:
        yield server


@pytest.fixture
def act(world: World, gitea: Gitea) -> Iterator[Act]:
    with serve_github() as api:
        yield Act(world, gitea, api)


def change_staging(act: Act) -> None:
    """Deploy a producer and a consumer to staging, then change both without committing. Production is empty."""
    world = act.world
    for name in ("staging", "production"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    reference = {"fromUnit": {"unit": "network", "output": "value"}}
    declare(world, "network", "old")
    declare(world, "database", reference)
    world.nyl("init", "--github")
    world.initialise("staging", "production").reconcile("-e", "staging")
    act.move_origin()
    declare(world, "network", "new")
    declare(world, "database", reference, "-large")


def test_a_merge_applies_the_plan_from_the_pull_request(act: Act) -> None:
    change_staging(act)
    world, api = act.world, act.api
    base, head = world.git("rev-parse", "HEAD"), world.commit(push=False)
    trial, merge = (
        world.git("commit-tree", "HEAD^{tree}", "-p", base, "-p", head, "-m", text) for text in ("Try", "Merge")
    )
    world.git("push", "origin", f"{trial}:refs/trial/7")
    api.pulls = [Pull(head_sha=head, merge_sha=trial)]
    act.run("plan", pull_request(trial, head=head, base=base))
    [plan] = api.comments
    assert all(text in plan.body for text in ("terraform_data.network", "terraform_data.database", "new-large"))

    world.git("push", "origin", f"{merge}:refs/heads/main")
    api.pulls = [Pull(head_sha=head, merge_sha=merge, state="closed")]
    log = act.run("reconcile", push(merge))
    assert (deployed(world, "network"), deployed(world, "database")) == ("new", "new-large")
    assert "No differences from the plan in #7" in log
    assert log.rindex("Reconcile staging") < log.index("Plan production")
    assert "Reconcile production" not in log
    [_, result] = api.comments
    assert "2 executed" in result.body


def test_a_change_between_plan_and_gate_applies_nothing_and_stops_later_stages(act: Act) -> None:
    change_staging(act)
    world, merge = act.world, act.world.commit()
    act.api.pulls = [Pull(merge_sha=merge, state="closed")]
    state = world.tmp / "network.tfstate"
    world.write("manual/main.tf", 'resource "terraform_data" "network" { input = "manual" }\n')
    change = f'"$TOFU" -chdir={world.root}/manual apply -auto-approve -state={state}'
    log = act.run("reconcile", push(merge), at_gate=change, exits=1)
    assert (deployed(world, "network"), deployed(world, "database")) == ("manual", "old")
    assert "Plan production" not in log
    comparison, result = act.api.comments
    assert "This plan differs from the plan in #7" in comparison.body
    assert "awaiting" in result.body


def test_the_gate_promotes_only_the_reviewed_state_and_checks_its_evidence_again(promoting: World, act: Act) -> None:
    world, attest = promoting, "attest -e dev --name qa --result"

    def as_developer(script: str) -> str:
        variables = (f"{name}={value}" for name, value in world.environ.items())
        return shlex.join(["env", "-i", *variables, "sh", "-ec", f"cd '{world.root}'; {script}"])

    def production(path: str) -> Any:
        world.git("fetch", "origin", "nyl/production/desired")
        return yaml.safe_load(world.git("show", f"FETCH_HEAD:desired/{path}.yaml"))

    world.nyl("init", "--github")
    reviewed = world.initialise("dev", "production").git("rev-parse", "HEAD")
    world.reconcile()
    world.nyl(*attest.split(), "pass")
    newer = world.unit("app", script="echo version two").commit()
    act.move_origin()
    act.api.review("mona", "production")
    event = workflow_dispatch(newer, path="release", reason='Ship "$(it)"\n--dry-run')

    act.run("promote", event, at_gate=as_developer(f"nyl reconcile -e dev; nyl {attest} pass"))
    record = production("promotions/release")
    assert (record["sourceCommit"], record["requested"]["by"]) == (reviewed, ["mona"])
    assert record["requested"]["reason"] == event.payload["inputs"]["reason"]
    assert production("environment")["appliedPromotionSequence"] == 1

    log = act.run("promote", event, at_gate=as_developer(f"nyl {attest} fail"), exits=1)
    assert log.index("Promote to production") < log.index("NYL-PROMOTE-NO-EVIDENCE")
    assert production("promotions/release") == record
