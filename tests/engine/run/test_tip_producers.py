"""A late job leaves a unit's replacements to the tip's run if the tip changes the unit or one of its producers."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.run.newer_tip import NewerTip
from nyl.engine.run.own_inputs import own_inputs
from nyl.state.model.documents import DesiredUnit
from tests.engine.builders import Estate, desired
from tests.git.building import PatientClock
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World


@pytest.fixture
def newer_tip(world: World) -> Iterator[Callable[..., NewerTip]]:
    """Return a function that prepares the job of `source` behind `commit`, with the `recorded` units in its state."""

    def prepare(source: str, commit: str, *recorded: DesiredUnit) -> NewerTip:
        world.git("checkout", "-q", source)
        workspace = Workspace.open(world.root, world.environ, PatientClock(), lambda event: None)
        invocation = open_invocation(workspace, Selection(names=("dev",)), SourceChoice(override=source))
        slots = cleanup.enter_context(invocation.open_slots())
        own = own_inputs(invocation, invocation.prepare("dev"), slots, Promotions())
        return NewerTip(invocation, own, Estate().record(*recorded).ledger(), slots, commit)

    with ExitStack() as cleanup:
        yield prepare


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changed", "waiting"), [("net", ["net", "disk", "vm"]), ("disk", ["disk", "vm"]), ("other", ["other"])]
)
def test_a_change_at_the_tip_limits_direct_and_indirect_consumers(
    world: World, newer_tip, changed: str, waiting: list[str]
) -> None:
    world.environment().unit("other").unit("net", writes={"zone": "a"})
    world.unit("disk", writes={"id": "d"}, values={"zone": from_unit("net", "zone")})
    source = world.unit("vm", values={"disk": from_unit("disk", "id")}).commit()
    commit = world.write(f"scripts/{changed}.sh", "true").commit()
    tip = newer_tip(source, commit)
    assert [name for name in ("net", "disk", "vm", "other") if tip.resource_deletion_refusal(name)] == waiting


@pytest.mark.parametrize(
    ("edit", "waits"),
    [
        (lambda world: world.write("README", "new"), False),
        (lambda world: world.write("scripts/net.sh", "true"), True),
        (lambda world: world.remove("environments/shared.yaml"), True),
    ],
    ids=["unchanged", "changed", "removed"],
)
def test_a_producer_in_another_environment_is_compared_too(world: World, newer_tip, edit, waits: bool) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    world.unit("net", writes={"zone": "a"}, labels={"in": "shared"})
    source = world.unit("vm", values={"zone": from_unit("net", "zone", "shared")}, labels={"in": "dev"}).commit()
    tip = newer_tip(source, edit(world).commit())
    assert bool(tip.resource_deletion_refusal("vm")) is waits


def test_a_fingerprint_in_another_environment_does_not_run_with_the_values_of_a_namesake(
    world: World, newer_tip
) -> None:
    for name in ("dev", "shared"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    values = {"zone": from_unit("dns", "zone")}
    world.unit("dns", writes={"zone": "a"}, labels={"in": "shared"})
    world.unit("net", writes={"id": "n"}, values=values, fingerprint=["echo", "same"], labels={"in": "shared"})
    source = world.unit("vm", values={"net": from_unit("net", "id", "shared")}, labels={"in": "dev"}).commit()
    namesake = desired("net", spec={"values": values}, resolved_spec={"values": {"zone": "b"}})
    tip = newer_tip(source, world.write("data", "new").commit(), namesake)
    assert tip.resource_deletion_refusal("vm").endswith("in this unit or its producers")
