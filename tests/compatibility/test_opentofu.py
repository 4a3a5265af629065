"""The plan files, claims and policy results of each release still apply to its OpenTofu states."""

import json

import pytest

from tests.compatibility.snapshot import FIXTURE, since
from tests.support.servers.state_server import StateServer
from tests.support.tools import tool
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools


@pytest.mark.parametrize("release", since("0.13.0"))
@pytest.mark.every_release
def test_a_plan_file_applies_its_changes(world: World, states: StateServer, release: str) -> None:
    assumed = states.states["/reviewed/assumed"]

    ended = world.reconcile("-e", "reviewed", "--plan", FIXTURE / release / "plan.json")

    assert ended.verdicts("reviewed") == {"producer": "executed", "previewed": "executed", "assumed": "executed"}
    assert b"password-2" in states.states["/reviewed/producer"]
    assert b"password-producer-2" in states.states["/reviewed/previewed"]
    assert states.states["/reviewed/assumed"] != assumed


@pytest.mark.parametrize(
    ("release", "change"),
    [
        *(pytest.param(each, {"lineage": "other"}, id=f"{each}-lineage") for each in since("0.1.0+fc6d777")),
        *(pytest.param(each, {"serial": 0}, id=f"{each}-serial") for each in since("0.2.0")),
    ],
)
def test_a_claim_rejects_another_or_older_state(world: World, states: StateServer, change: dict[str, object]) -> None:
    other = json.dumps(json.loads(states.states["/reviewed/producer"]) | change).encode()
    states.states["/reviewed/producer"] = other

    assert "NYL-RESOURCE-CHANGED" in world.reconcile("-e", "reviewed", exits=3).stdout
    assert states.states["/reviewed/producer"] == other


@pytest.mark.parametrize("release", since("0.2.0"))
def test_a_denied_unit_runs_once_its_policy_is_removed(world: World, states: StateServer) -> None:
    assert "NYL-POLICY-DENIED" in world.reconcile("-e", "checked", exits=3).codes

    world.remove("policies/deny.yaml").commit()

    verdicts = world.reconcile("-e", "checked").verdicts("checked")
    assert verdicts == {"allowed": "current", "denied": "executed", "waived": "current"}


@pytest.mark.parametrize("release", since("0.3.0"))
def test_a_terragrunt_unit_follows_an_included_file_and_keeps_its_state(world: World, states: StateServer) -> None:
    tool("terragrunt")
    recorded = json.loads(states.states["/reviewed/wrapped"])
    world.write("live/root.hcl", 'inputs = { value = "2" }\n').commit()

    assert world.reconcile("-e", "wrapped").verdicts("wrapped") == {"wrapped": "executed"}

    state = json.loads(states.states["/reviewed/wrapped"])
    assert (state["lineage"], state["outputs"]["known"]["value"]) == (recorded["lineage"], "wrapped-2")
