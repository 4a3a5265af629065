import json

import pytest

from tests.support.worlds.world import World


def test_init_starts_both_refs_at_one_commit(world: World) -> None:
    world.pair().commit()
    ended = world.nyl("state", "init", "-e", "dev", "-o", "json")
    assert ended.json["operation"] == "state-init"
    assert (
        ended.json["details"]["desired"] == ended.json["details"]["observed"] == world.state() == world.state("desired")
    )


def test_init_prints_what_it_made(world: World) -> None:
    world.pair().commit()
    lines = world.nyl("state", "init", "-e", "dev").stdout.splitlines()
    assert lines[:2] == ["state-init dev: done", f"  desired: {world.state('desired')}"]


@pytest.mark.slow
def test_init_rejects_a_second_time(known: World) -> None:
    rejected = known.nyl("state", "init", "-e", "dev", exits=1).stderr
    assert "error NYL-STATE-EXISTS" in rejected
    assert "if the state belongs to another project" in rejected


@pytest.mark.slow
def test_init_of_several_environments_skips_initialized_ones_and_continues_after_errors(world: World) -> None:
    for name in ("dev", "gone", "prod", "qa"):
        world.environment(name, {"tier": name})
    world.initialise("dev", "gone").nyl("state", "delete", "-e", "gone")
    before = world.state_refs()
    for selection in (["--all"], ["-l", "tier=gone"], ["-e", "gone", "-e", "prod"]):
        assert "exactly one environment" in world.nyl("state", "init", "--fresh", *selection, exits=1).stderr
    world.nyl("state", "init", "-e", "prod", "-e", "unknown", exits=1)
    assert world.state_refs() == before

    details = world.report("state", "init", "-e", "dev", "-l", "tier=qa").json["details"]
    assert details == {"initialized": ["qa"], "alreadyInitialized": ["dev"]}
    ended = world.nyl("state", "init", "--all", exits=1)
    results = [line.removesuffix(str(world.origin)).split(maxsplit=1)[1].strip() for line in ended.stdout.splitlines()]
    assert results[1:] == ["already initialized", "error", "initialized", "already initialized"]
    assert "run `nyl state init -e gone --fresh`" in ended.stderr
    assert before.items() <= world.state_refs().items()


@pytest.mark.slow
def test_status_calls_only_new_environments_not_initialized(world: World) -> None:
    for name in ("gone", "shared"):
        world.environment(name, state={"desiredRef": "state", "observedRef": "state", "path": name})
    world.environment("lost").environment("new").initialise("gone", "lost").nyl("state", "delete", "-e", "gone")
    world.nyl("status", "-e", "lost")
    world.git("branch", "-D", "nyl/lost/desired", "nyl/lost/observed", cwd=world.origin)
    ended = world.nyl("status", exits=1)
    assert [line.split()[0] for line in ended.stdout.splitlines() if "not initialized" in line] == ["new", "shared"]
    assert "fix: run `nyl state init -e new`" in ended.stderr
    assert "fix: if nyl has deployed gone before, restore" in ended.stderr


@pytest.mark.long
def test_init_takes_an_author(world: World) -> None:
    world.pair().commit()
    no_identity = {"GIT_CONFIG_GLOBAL": "/dev/null"}
    assert "NYL-COMMIT-IDENTITY-MISSING" in world.nyl("state", "init", "-e", "dev", exits=1, environ=no_identity).stderr
    world.nyl("state", "init", "-e", "dev", "--author", "Carol <carol@example.com>", environ=no_identity)
    assert world.git("log", "-1", "--format=%an <%ae>", world.state(), cwd=world.origin) == "Carol <carol@example.com>"


def test_show_prints_the_documents_by_path(known: World) -> None:
    shown = json.loads(known.nyl("state", "show", "-e", "dev", "-o", "json").stdout)
    assert shown["observed/units/database.yaml"] == known.stored("observed/units/database.yaml")
    assert "state.yaml" in shown


def test_check_counts_what_it_read(known: World) -> None:
    assert known.nyl("state", "check", "-e", "dev").stdout.startswith("state-check dev: done\n  documents: ")


def test_history_reports_each_transition_newest_first(known: World) -> None:
    reported = known.nyl("history", "-e", "dev", "-o", "json").json["details"]["transitions"]
    assert [each["operation"] for each in reported] == ["reconcile", "state-init"]
    assert reported[0]["results"] == {"database": "executed", "migrate": "executed"}
    assert reported[0]["commit"] == known.state()
    assert reported[0]["author"] == "Alice Example <alice@example.com>"


def test_history_can_be_about_one_unit_and_short(known: World) -> None:
    table = known.nyl("history", "-e", "dev", "--unit", "migrate").stdout.splitlines()
    assert table[0].split() == ["WHEN", "OPERATION", "WHO", "SOURCE", "COMMIT", "RESULTS"]
    assert table[1].endswith("  executed; first deployment")
    assert len(known.nyl("history", "-e", "dev", "--limit", "1").stdout.splitlines()) == 2


def test_reset_needs_a_reason(known: World) -> None:
    assert "--reason" in known.nyl("state", "reset", "-e", "dev", exits=1).stderr


def test_publish_and_reset_of_nothing_do_nothing(known: World) -> None:
    before = known.refs()
    assert known.nyl("state", "publish", "-e", "dev").stdout == "state-publish dev: done\n  commits: 0\n"
    reset = known.nyl("state", "reset", "-e", "dev", "--reason", "nothing there").stdout
    assert reset == "state-reset dev: done\n  commits: 0\n  runs: none\n  units: none\n"
    assert known.refs() == before
    assert known.git("for-each-ref", "refs/nyl-dropped") == ""


def test_history_has_the_approver_and_reason_of_a_reapplied_unit_that_changed_anyway(world: World) -> None:
    world.pair().initialise().reconcile()
    world.environment(values={"size": "large"}).commit()
    world.reconcile("--unit", "database", "--reapply", "--reason", "Resize", "--approved-by", "eve")
    assert "; approved by eve (not verified); Resize\n" in world.nyl("history", "-e", "dev").stdout
    latest = world.report("history", "-e", "dev").json["details"]["transitions"][0]
    assert [(each["by"], each["identity"]) for each in latest["approvers"]] == [(["eve"], "asserted")]
    assert latest["reason"] == "Resize"
    assert f"Nyl-Runner: {latest['runner']}" in world.message()
