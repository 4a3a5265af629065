"""0.12.0 hashed a nested root's files into the outer root's execution key. Its results and approvals stay valid."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, proxied_states, restore_states
from tests.compatibility.record_nested_roots import deploy_to_staging, write_cluster
from tests.compatibility.recording import deploy_merge
from tests.compatibility.snapshot import FIXTURE, approval, restore, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools

RECORDED = FIXTURE / "0.12.0/nested-roots"
UNCHANGED = {"vpc": "current", "eks": "current", "routes": "current"}
ONLY_CLUSTER = UNCHANGED | {"eks": "executed"}


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = restore(tmp_path, "0.12.0/nested-roots")
    use_fixed_url(world)
    world.environ["TF_VAR_session"] = "upgraded"
    return world


@pytest.fixture(autouse=True)
def states(world: World) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, RECORDED)
        yield server


def test_a_nested_root_is_promoted_with_an_earlier_attestation_and_runs_alone(world: World) -> None:
    assert world.reconcile("-e", "production").verdicts("production") == UNCHANGED

    world.nyl("promote", "release")

    assert world.reconcile("-e", "production").verdicts("production") == ONLY_CLUSTER


@pytest.mark.long
def test_a_hold_and_an_attestation_remain_and_the_next_version_runs_alone(world: World, states: StateServer) -> None:
    held = world.reconcile("-e", "staging", exits=2)
    assert held.verdicts("staging") == UNCHANGED | {"vpc": "held"}
    assert "no changes are pending" in str(held.diagnostics)
    assert "qa: pass" in world.nyl("status", "-e", "staging", exits=None).stdout
    world.nyl("resume", "-e", "staging", "--unit", "vpc")

    write_cluster(write_cluster(world, "v3"), "v1", "vpc/added").commit()
    assert deploy_to_staging(world) == ONLY_CLUSTER
    world.nyl("promote", "release")

    assert world.reconcile("-e", "production").verdicts("production") == ONLY_CLUSTER
    assert b'"v3"' in states.states[f"{SERVER}/production-eks"]


@pytest.mark.long
def test_a_plan_file_lapses_but_its_digests_approve(world: World) -> None:
    plan = RECORDED / "planned.json"
    approvals = [f"--approve={approval(plan, 'planned', unit)}" for unit in ("public", "sensitive")]

    with_plan = world.reconcile("-e", "planned", "--plan", plan, *approvals, exits=2)
    assert set(with_plan.verdicts("planned").values()) == {"awaiting-approval"}

    assert set(world.reconcile("-e", "planned", *approvals).verdicts("planned").values()) == {"executed"}


@pytest.mark.long
def test_a_digest_approves_no_other_sensitive_value(world: World) -> None:
    module = world.project / "sensitive/main.tf"
    module.write_text(module.read_text().replace("v2", "v3"))
    world.commit()
    digest = approval(RECORDED / "planned.json", "planned", "sensitive")

    ended = world.reconcile("-e", "planned", "--unit", "sensitive", "--approve", digest, exits=2)

    assert "differs from the approved one" in str(ended.diagnostics)


@pytest.mark.long
def test_an_outline_approves(world: World) -> None:
    outline = (RECORDED / "outline.txt").read_text().strip()

    ended = world.reconcile("-e", "waiting", f"--approve=varying={outline}")

    assert ended.verdicts("waiting") == {"varying": "executed"}


def test_a_comment_approves_its_destructions_except_a_replacement_with_a_sensitive_value(
    world: World, states: StateServer
) -> None:
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan("-e", "merged").stdout)

    log = deploy_merge(world, "merged", RECORDED / "comment.md", plan)

    assert not json.loads(states.states[f"{SERVER}/deleted"])["resources"]
    assert b'"v2"' in states.states[f"{SERVER}/replaced"]
    assert b"password-v1" in states.states[f"{SERVER}/replaced-sensitive"]
    [digest] = set(re.findall(r"replaced-sensitive=sha256:\w+", log))
    world.reconcile("-e", "merged", "--approve", digest)
    assert b"password-v2" in states.states[f"{SERVER}/replaced-sensitive"]
