"""Approving the units of a --local run, which could undo a newer deployment. See docs/operations/outage.md."""

import shlex
from typing import Any

import pytest

from tests.support.process.terminals import in_terminal
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

APPROVALS = ("--approve", "a", "--approve", "b", "--approve", "c")


def chain(world: World, version: str, **last: Any) -> World:
    """Declare a -> b -> c. Only the output of `b` changes `c`."""
    world.unit("a", script=f"echo {version}", idempotent=True)
    world.unit("b", writes={"version": version}, dependsOn=["a"], idempotent=True)
    return world.unit("c", values={"version": from_unit("b", "version")}, **{"idempotent": True} | last)


@pytest.fixture
def changed(world: World) -> World:
    chain(world.environment(), "v1").initialise().reconcile()
    chain(world, "v2").commit()
    return world.forget()


@pytest.mark.parametrize("selection", [(), ("--unit", "a", "--unit", "b", "--unit", "c")])
def test_the_printed_command_runs_the_whole_chain(changed: World, selection: tuple[str, ...]) -> None:
    stopped = changed.reconcile("--local", *selection, exits=2)
    (fix,) = (each["fix"] for each in stopped.diagnostics if each["code"] == "NYL-APPROVAL-MISSING")
    approved = changed.report(*shlex.split(fix.split("`")[1])[1:])
    assert changed.ran() == ["a", "b", "c"]
    assert "NYL-APPROVAL-INVALID" not in approved.codes


def test_a_plan_advises_approving_the_whole_chain(changed: World) -> None:
    plan = in_terminal(changed, "plan -e dev --local", exits=2).text
    assert " ".join(APPROVALS) in " ".join(plan.replace("\\", "").split())


@pytest.mark.parametrize(
    ("spec", "cause"), [({"approval": "manual"}, "approval"), ({"idempotent": False}, "local-run")]
)
def test_an_early_approval_lifts_no_other_stop(changed: World, spec: dict[str, Any], cause: str) -> None:
    chain(changed, "v2", **spec).commit()
    report = changed.reconcile("--local", *APPROVALS, exits=2)
    assert (changed.ran(), report.unit("c")["cause"]) == (["a", "b"], cause)
    assert "NYL-APPROVAL-INVALID" in report.codes


def test_a_new_local_state_does_not_hide_a_deployment_from_another_clone(world: World) -> None:
    world.environment().unit("a", idempotent=True).commit()
    laptop = world.clone("laptop")
    world.nyl("state", "init", "-e", "dev")
    world.reconcile()
    world.nyl("state", "init", "-e", "dev", "--local", cwd=laptop)
    assert world.reconcile("--local", cwd=laptop, exits=2).unit("a")["cause"] == "local-run"
