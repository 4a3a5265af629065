"""Holds that are sent to live runs."""

from collections.abc import Callable
from datetime import timedelta

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.state.init import InitRequest
from nyl.state.leasing.session import Session
from nyl.state.model.coordination import Checkpoint, LeaseState, RunState
from nyl.state.model.documents import Hold
from nyl.state.model.lease import unrecorded_breaks
from nyl.state.model.snapshot import Batch
from tests.state.worlds import IDENTITY, LOCATION, START, Runner, World, desired, git, observed, transition

STATE = {LOCATION.desired_ref, LOCATION.observed_ref}
HOLD = Hold("bob", START, "incident")
START_DATABASE = Batch(starting={"database": desired("database")})


def send(runner: Runner, session: Session, unit: str = "database") -> bool:
    return runner.store.send_holds(session.run.run, {unit: HOLD}, IDENTITY, runner.store.access.fetch_tips())


@pytest.mark.slow
@pytest.mark.parametrize("before", [Batch(), Batch(starting={"other": desired("other")})])
def test_a_live_run_reads_the_hold_before_it_starts_the_unit(alice: Runner, bob: Runner, before: Batch) -> None:
    session = alice.take()
    session.checkpoint(before)
    assert send(bob, session)
    assert session.checkpoint(START_DATABASE) == {"database": HOLD}
    assert "database" not in session.run.executing


@pytest.mark.slow
def test_holds_of_several_units_and_names_arrive(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    names = ["database", "a/b", "..", "é.yaml"]
    assert all(send(bob, session, name) for name in names)
    assert session.checkpoint(Batch()).keys() == set(names)


def test_sending_takes_three_round_trips(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    since = len(bob.calls.commands)
    send(bob, session)
    calls = [argument for call in bob.calls.commands[since:] for argument in call if argument in ("push", "fetch")]
    assert calls == ["fetch", "push", "fetch"]


@pytest.mark.slow
def test_a_run_that_changes_nothing_still_hears_a_hold_before_it_ends(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.take()
    assert send(bob, session)
    assert session.release().late_holds == {"database": HOLD}
    session.commit(transition(session, "database"))
    assert session.release().ended
    assert world.names() == STATE


def expire(runner: Runner, session: Session) -> None:
    runner.clock.instant += timedelta(hours=2)


def land(runner: Runner, session: Session) -> None:
    session.commit(transition(session, "database"))


@pytest.mark.slow
@pytest.mark.parametrize(
    "end", [lambda _, session: session.release(), lambda _, session: session.cancel(), expire, land]
)
def test_a_run_that_is_over_gets_no_hold(
    world: World, alice: Runner, bob: Runner, end: Callable[[Runner, Session], object]
) -> None:
    session = alice.take()
    session.checkpoint(START_DATABASE)
    end(bob, session)
    before = world.refs()
    assert not send(bob, session)
    assert world.refs() == before


def test_an_operation_without_a_run_ref_gets_no_hold(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.store.take(alice.request(keeps_run_ref=False))
    assert not send(bob, session)


@pytest.mark.slow
def test_a_broken_run_gets_no_hold(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    bob.store.break_lease(IDENTITY, "gone")
    assert not send(bob, session)


# Breaking a lease.


LEASE = "refs/nyl/dev/lease"


def broken(runner: Runner, reason: str = "runner was killed") -> str:
    """The run whose lease was broken."""
    lease = runner.store.break_lease(IDENTITY, reason)
    assert lease is not None
    assert lease.broken is not None
    return lease.broken.run


def refused(runner: Runner) -> NylError:
    with pytest.raises(NylError) as caught:
        runner.store.break_lease(IDENTITY, "no reason")
    assert caught.value.diagnostic.code is Code.LEASE_UNBREAKABLE
    return caught.value


def test_a_live_lease_is_broken_with_who_did_it_and_why(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    lease = bob.store.break_lease(IDENTITY, "runner was killed")
    assert lease is not None
    assert lease.broken is not None
    assert (lease.run, lease.state, lease.runner) == (session.run.run, LeaseState.BROKEN, "alice@host")
    assert (lease.broken.by, lease.broken.reason) == (str(IDENTITY), "runner was killed")
    assert bob.store.read().lease == lease


@pytest.mark.slow
def test_the_holder_of_a_broken_lease_can_write_nothing_more(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    broken(bob)
    with pytest.raises(NylError) as caught:
        session.checkpoint(Batch(starting={"database": desired("database")}))
    assert caught.value.diagnostic.code is Code.LEASE_LOST


@pytest.mark.slow
def test_a_lease_past_its_deadline_can_be_broken_too(alice: Runner, bob: Runner) -> None:
    session = alice.take()
    bob.clock.instant += timedelta(hours=2)
    assert broken(bob) == session.run.run


@pytest.mark.slow
def test_a_live_run_whose_lease_is_deleted_gets_a_broken_one(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.take()
    world.edit(LEASE, "unused", None)
    bob.git("push", "-q", str(world.origin), f":{LEASE}")
    assert broken(bob) == session.run.run
    assert LEASE in world.names()


@pytest.mark.slow
def test_a_free_lease_cannot_be_broken(alice: Runner, world: World) -> None:
    before = world.refs()
    assert alice.store.break_lease(IDENTITY, "habit") is None
    alice.reconcile("database")
    assert alice.store.break_lease(IDENTITY, "habit") is None
    assert world.refs().keys() == before.keys()


@pytest.mark.slow
def test_a_lease_that_was_broken_before_is_not_broken_again(alice: Runner, bob: Runner) -> None:
    alice.take()
    broken(bob)
    assert "already broken" in refused(bob).diagnostic.message
    assert "nyl recover -e dev" in refused(bob).diagnostic.fix


def test_breaking_takes_two_round_trips(alice: Runner, bob: Runner) -> None:
    alice.take()
    since = len(bob.calls.commands)
    broken(bob)
    calls = [" ".join(call) for call in bob.calls.commands[since:]]
    assert len([call for call in calls if " fetch " in f" {call} " or " push " in f" {call} "]) == 2, calls


def released(runner: Runner) -> tuple[str, ...]:
    """The runs whose refs stay when a broken lease goes without an import."""
    return runner.store.release_broken(runner.request(imports=True, keeps_run_ref=False))


@pytest.mark.slow
def test_a_broken_lease_is_removed_when_its_runs_state_is_deleted(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.take()
    session.checkpoint(Batch(starting={"database": desired("database")}))
    broken(bob)
    for ref in (LOCATION.desired_ref, LOCATION.observed_ref):
        git(world.origin, "update-ref", "-d", ref)
    with pytest.raises(NylError) as caught:
        bob.init()
    assert caught.value.diagnostic.code is Code.LEASE_BROKEN
    assert released(bob) == (session.run.run,)
    assert LEASE not in world.names()
    with pytest.raises(NylError, match="was deleted"):
        bob.init()
    bob.store.initialize_anew(InitRequest(IDENTITY, "bob@host", "0.1.0"))
    assert bob.store.take(bob.request(imports=True)).snapshot.runs.keys() == {session.run.run}


@pytest.mark.slow
def test_the_break_of_a_run_that_left_nothing_outlives_its_lease(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.store.take(alice.request(operation="hold", keeps_run_ref=False))
    broken(bob, "hangs")
    assert released(bob) == (session.run.run,)
    (left,) = bob.store.read().runs.values()
    assert (left.record.operation, left.record.state) == ("hold", RunState.FINISHED)
    with pytest.raises(NylError) as caught:
        bob.take()
    assert caught.value.diagnostic.code is Code.RUN_UNIMPORTED
    imported = bob.store.take(bob.request(imports=True)).snapshot
    assert [break_.reason for break_ in unrecorded_breaks(imported.lease, imported.runs)] == ["hangs"]


@pytest.mark.slow
@pytest.mark.parametrize("started", [True, False])
def test_a_holder_that_is_alive_after_all_saves_its_results_next_to_the_break(
    alice: Runner, bob: Runner, started: bool
) -> None:
    session = alice.take()
    if started:
        session.checkpoint(Batch(starting={"database": desired("database")}))
    broken(bob, "hangs")
    released(bob)
    with pytest.raises(NylError) as caught:
        session.checkpoint(Batch({"database": Checkpoint(observed("database"))}))
    assert caught.value.diagnostic.code is Code.LEASE_LOST
    left = bob.store.read().runs[session.run.run]
    assert (left.checkpoints.keys(), [break_.reason for break_ in left.record.breaks]) == ({"database"}, ["hangs"])


def test_a_state_is_not_reinitialised_under_a_held_lease(world: World, alice: Runner, bob: Runner) -> None:
    alice.take()
    for ref in (LOCATION.desired_ref, LOCATION.observed_ref):
        git(world.origin, "update-ref", "-d", ref)
    before = world.refs()
    with pytest.raises(NylError, match="dev is held by"):
        bob.init()
    assert world.refs() == before


@pytest.mark.slow
def test_only_a_broken_lease_is_released(world: World, alice: Runner, bob: Runner) -> None:
    assert released(bob) == ()
    alice.take()
    before = world.refs()
    with pytest.raises(NylError, match="dev is held by"):
        released(bob)
    assert world.refs() == before


@pytest.mark.slow
def test_a_lease_that_the_remote_keeps_is_not_called_released(world: World, alice: Runner, bob: Runner) -> None:
    alice.take()
    broken(bob)
    world.hook("update", f'[ "$1" != {LEASE} ] || [ "$3" != {"0" * 40} ]')
    with pytest.raises(NylError) as caught:
        released(bob)
    assert caught.value.diagnostic.code is Code.PUSH_REFUSED
    lease = bob.store.read().lease
    assert lease is not None
    assert lease.state is LeaseState.BROKEN
    (world.origin / "hooks/update").unlink()
    assert released(bob)
    assert LEASE not in world.names()


@pytest.mark.slow
def test_a_lease_that_moves_at_every_try_is_contended(world: World, alice: Runner, bob: Runner) -> None:
    alice.take()
    moves = f"git -c user.name=x -c user.email=x@y commit-tree {LEASE}^{{tree}} -p {LEASE} -m again"
    world.hook(
        "pre-receive",
        f"unset $(env | sed -n 's/^\\(GIT_[A-Z_]*\\)=.*/\\1/p')\ngit update-ref {LEASE} $({moves})\nexit 1",
    )
    with pytest.raises(NylError, match="other writers updated") as caught:
        broken(bob)
    assert caught.value.diagnostic.code is Code.STATE_CONTENDED


@pytest.mark.slow
def test_a_broken_lease_is_removed_although_its_run_ref_moves(world: World, alice: Runner, bob: Runner) -> None:
    session = alice.take()
    session.checkpoint(Batch(starting={"database": desired("database")}))
    broken(bob)
    world.hook("pre-receive", f'all=$(cat); case "$all" in *{"0" * 40}\\ {LEASE}*/runs/*) exit 1;; esac')
    assert released(bob) == (session.run.run,)
    assert LEASE not in world.names()


@pytest.mark.slow
def test_the_break_of_a_killed_importer_is_removed_once_its_lease_expired(
    world: World, alice: Runner, bob: Runner
) -> None:
    alice.take()
    broken(bob)
    bob.store.take(bob.request(imports=True))
    with pytest.raises(NylError, match="dev is held by"):
        released(bob)
    bob.clock.instant += timedelta(hours=2)
    assert released(bob)
    assert LEASE not in world.names()
