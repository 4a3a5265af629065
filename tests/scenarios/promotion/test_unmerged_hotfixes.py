"""A run stops before it removes a hotfix that its source has neither merged nor rewritten."""

import pytest

from tests.engine.rules.tables import table
from tests.support.faults import crashes
from tests.support.printed_commands import printed_reconcile
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import command

STOP = "NYL-HOTFIX-UNMERGED"
WARNING = "NYL-SOURCE-OVERRIDE-ENDED"
REFS = ["main", "hotfix"]
FILES = ["scripts/db.sh", "config/*"]
ALARM = "alarm = on\nlimit = 90\n"


def configure(world, memory=512, image="v1", extra=ALARM):
    return world.write("config/db.conf", f"memory = {memory}\nimage = {image}\nzone = a\n{extra}")


def declare_db(world, **spec):
    return world.unit("db", files=FILES, idempotent=True, **spec)


def deploy_hotfix(world, change, *options, start="main"):
    world.git("switch", "-qC", "hotfix", start)
    commit = change(world).commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("--source", "hotfix", *options)
    world.forget()
    return commit


def _released(world):
    declare_db(configure(world.environment(protectedRefs=REFS), extra="")).unit("web", idempotent=True)
    world.initialise().reconcile()
    return world


def _fixed(world):
    deploy_hotfix(_released(world), lambda world: configure(world, 2048).write("CHANGELOG.md", "Fix the memory\n"))
    return world


@pytest.fixture
def released(tmp_path):
    return copied(tmp_path, _released).forget()


@pytest.fixture
def fixed(tmp_path):
    """The deployed hotfix changes `memory`, appends an alarm, and adds a changelog."""
    return copied(tmp_path, _fixed)


def merge(world, *command):
    world.git(*command)
    world.commit()
    return configure(world, 2048, "v2")


def squash_and_revert(world):
    configure(world, 2048).commit()
    return configure(world, image="v2", extra="")


def test_an_edit_of_the_next_line_stops_and_prints_the_command_that_continues(fixed):
    configure(fixed, image="v2", extra="").unit("web", script=": v2").commit()
    hotfix = fixed.git("rev-parse", "hotfix")
    state = fixed.state_refs()
    assert fixed.plan().environment()["unmergedHotfixes"] == [hotfix]

    stopped = fixed.nyl("reconcile", "-e", "dev", "--yes", exits=2).stderr

    assert (STOP in stopped, "config/db.conf" in stopped, fixed.ran(), fixed.state_refs()) == (True, True, [], state)
    assert printed_reconcile(stopped) == ["reconcile", "-e", "dev", "--yes", "--drop-hotfix", hotfix[:12]]
    fixed.nyl(*printed_reconcile(stopped))
    assert (sorted(fixed.ran()), fixed.reconcile().codes) == (["db", "web"], set())


@table(
    "change, code",
    {
        "merged": (lambda world: merge(world, "merge", "hotfix"), None),
        "squashed": (lambda world: merge(world, "merge", "--squash", "hotfix"), None),
        "picked": (lambda world: merge(world, "cherry-pick", "-x", "hotfix"), None),
        "moved to another file": (lambda world: configure(world, 2048, extra="").write("config/alarm", ALARM), None),
        "without the changelog": (lambda world: configure(world, 2048, "v2"), None),
        "another value": (lambda world: configure(world, 1024), WARNING),
        "squashed and reverted": (squash_and_revert, WARNING),
        "only some edits": (lambda world: configure(world, 2048, extra=""), STOP),
        "something else is appended": (lambda world: configure(world, 2048, extra="backup = on\n"), STOP),
    },
)
@pytest.mark.parametrize("depth", [pytest.param([], id="full"), pytest.param(["--depth=1"], marks=pytest.mark.long)])
def test_a_job_compares_the_lines_as_its_plan_predicts(fixed, change, code, depth):
    change(fixed).commit()
    job = fixed.clone("job", *depth)
    plan = fixed.plan(cwd=job)
    assert (plan.codes, "unmergedHotfixes" in plan.environment()) == ({WARNING} if code else set(), code == STOP)
    run = fixed.reconcile(cwd=fixed.clone("next-job", *depth), exits=2 if code == STOP else 0)
    assert (run.codes, fixed.ran()) == ({code} if code else set(), [] if code == STOP else ["db"])


def prune_hotfix(world):
    world.git("push", "origin", ":hotfix")
    world.git("gc", "-q", "--prune=now", cwd=world.origin)


def test_a_reconciled_squash_needs_the_hotfix_no_more_and_can_be_restored(fixed):
    squashed = configure(fixed, 2048).commit()
    prune_hotfix(fixed)
    fixed.reconcile(cwd=fixed.clone("job", "--depth=1"))
    configure(fixed, 2048, "v2").commit()
    job = fixed.clone("next-job")
    assert (fixed.reconcile(cwd=job).codes, fixed.ran()) == (set(), ["db"])
    fixed.nyl("rollback", "-e", "dev", "--yes", cwd=job)
    assert fixed.stored("desired/environment.yaml", "desired")["sourceCommit"] == squashed


@pytest.mark.parametrize("memory", [2048, 4096], ids=["no changes", "a second fix"])
def test_a_reconcile_in_a_checkout_of_the_hotfix_keeps_the_protection(fixed, memory):
    fixed.git("switch", "-q", "hotfix")
    configure(fixed, memory).write("notes", "Checked\n").commit(branch="hotfix")
    fixed.reconcile()
    fixed.git("switch", "-q", "main")
    fixed.write("README.md", "An edit\n").commit()
    assert fixed.reconcile(exits=2).codes == {STOP}


def test_a_reconcile_in_a_checkout_of_the_hotfix_keeps_the_pause(released):
    released.unit("web", script=": broken", idempotent=True).commit()
    released.reconcile()
    released.nyl("rollback", "-e", "dev", "--yes")
    deploy_hotfix(released, lambda world: configure(world, 2048), start="main^")
    released.git("switch", "-q", "hotfix")
    released.reconcile()
    released.git("switch", "-q", "main")
    configure(released, 2048).commit()
    assert released.reconcile(exits=2).codes == {"NYL-ENVIRONMENT-PAUSED"}


def test_a_fix_on_a_release_branch_ends_the_pause(released):
    released.unit("web", script=": broken", idempotent=True).commit()
    released.reconcile()
    released.nyl("rollback", "-e", "dev", "--yes")
    released.git("switch", "-qC", "hotfix")
    released.unit("web", script=": fixed", idempotent=True).commit(branch="hotfix")
    released.reconcile("--end-rollback")
    assert "pause" not in released.plan().environment()


def test_a_failed_hotfix_is_reported_as_partly_deployed(released):
    released.git("switch", "-qC", "hotfix")
    declare_db(released, script="exit 1").commit(branch="hotfix")
    released.git("switch", "-q", "main")
    released.reconcile("--source", "hotfix", exits=3)
    stopped = released.nyl("reconcile", "-e", "dev", exits=2).stderr
    assert "did not succeed in db" in " ".join(stopped.split())
    released.nyl(*printed_reconcile(stopped))


@pytest.mark.parametrize("unit", ["db", "patch"])
def test_a_hotfix_that_never_started_stops_nothing(released, unit):
    released.git("switch", "-qC", "hotfix")
    released.unit(unit, idempotent=True, command=["no-such-program"]).commit(branch="hotfix")
    released.git("switch", "-q", "main")
    released.reconcile("--source", "hotfix", exits=3)
    configure(released, image="v2").commit()
    assert STOP not in released.reconcile().codes


def test_a_hotfix_whose_commit_is_gone_stops_only_a_change_of_its_unit(fixed):
    configure(fixed, 2048).commit()
    prune_hotfix(fixed)
    assert "unmergedHotfixes" not in fixed.plan(cwd=fixed.clone("plan")).environment()
    configure(fixed, 2048, "v2").commit()
    job = fixed.clone("job")
    stopped = fixed.nyl("reconcile", "-e", "dev", cwd=job, exits=2).stderr
    assert ("nyl cannot read that commit" in stopped, "merge it" in stopped) == (True, False)
    assert "merge it" not in fixed.nyl(*printed_reconcile(stopped), cwd=job).stderr


@table(
    "change",
    {
        "a field": lambda world: declare_db(world, values={"memory": 2048}),
        "a new unit": lambda world: world.unit("patch"),
        "a removed unit": lambda world: world.remove("units/web.yaml"),
    },
)
def test_a_hotfix_of_declarations_stops_until_it_is_squashed(released, change):
    deploy_hotfix(released, change)
    assert released.reconcile(exits=2).codes == {STOP}
    change(configure(released, image="v2")).commit()
    assert WARNING not in released.reconcile().codes


def test_a_unit_that_may_read_any_file_needs_all_but_the_changelog(released):
    released.unit("web", fingerprint=["cat", "page"], idempotent=True).write("page", "v1\n").commit()
    released.reconcile()
    deploy_hotfix(released, lambda world: world.write("page", "fixed\n").write("CHANGELOG.md", "Fix the page\n"))
    assert released.reconcile(exits=2).codes == {STOP}
    released.write("page", "fixed\nv2\n").commit()
    assert not released.reconcile().codes


def test_a_renamed_unit_keeps_its_protection(fixed):
    declaration = fixed.project / "units/db.yaml"
    declaration.write_text(command("database", ["./scripts/db.sh"], files=FILES, idempotent=True, movedFrom="db"))
    fixed.commit()
    assert fixed.reconcile(exits=2).codes == {STOP}
    configure(fixed, 2048, "v2").commit()
    assert not fixed.reconcile().codes


def test_removing_the_unit_is_no_loss_of_its_hotfix(fixed):
    fixed.remove("units/db.yaml").commit()
    assert STOP not in fixed.reconcile().codes


@pytest.mark.parametrize("is_held", [False, True], ids=["--unit", "hold"])
def test_a_unit_that_a_run_leaves_out_keeps_its_protection(fixed, is_held):
    fixed.unit("web", script=": v2").commit()
    if is_held:
        fixed.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "Hotfix")
        fixed.reconcile(exits=2)
        fixed.nyl("resume", "-e", "dev", "--unit", "db")
    else:
        fixed.reconcile("--unit", "web")
    assert (fixed.reconcile(exits=2).codes, fixed.ran()) == ({STOP}, ["web"])
    fixed.git("merge", "--no-edit", "hotfix")
    configure(fixed, 2048, "v2").commit()
    fixed.reconcile()
    assert "hotfixUnits" not in fixed.stored("desired/environment.yaml", "desired")


def test_a_killed_run_of_another_unit_keeps_the_protection(fixed):
    fixed.unit("web", script=crashes.waits(fixed), idempotent=True).commit()
    crashes.kill(crashes.start_until(fixed, ("web",), "--unit", "web"))
    fixed.nyl("lease", "break", "-e", "dev", "--reason", "The runner was killed")
    assert fixed.plan().environment()["unmergedHotfixes"]
    fixed.nyl("recover", "-e", "dev", exits=None)
    assert fixed.plan().environment()["unmergedHotfixes"]


def test_an_approval_repeats_the_dropped_hotfix(fixed):
    declare_db(fixed, approval="manual").commit()
    waiting = fixed.reconcile("--drop-hotfix", fixed.git("rev-parse", "hotfix"), exits=2)
    [fix] = [each["fix"] for each in waiting.diagnostics if each["code"] == "NYL-APPROVAL-MISSING"]
    fixed.nyl(*printed_reconcile(fix))
    assert fixed.ran() == ["db"]


@pytest.mark.parametrize("typed", [[], ["--end-rollback"], ["--drop-hotfix", "0" * 7]])
def test_a_hotfix_during_a_pause_prints_every_missing_option(released, typed):
    released.unit("web", script=": broken", idempotent=True).commit()
    released.reconcile()
    released.nyl("rollback", "-e", "dev", "--yes")
    deploy_hotfix(released, lambda world: configure(world, 2048), start="main^")
    released.unit("web", script=": v3", idempotent=True).commit()
    released.nyl(*printed_reconcile(released.nyl("reconcile", "-e", "dev", *typed, exits=2).stderr))
    assert sorted(released.ran()) == ["db", "web"]


@pytest.mark.parametrize("command", ["rollback --yes", "reconcile --source main"])
def test_a_rollback_or_a_chosen_commit_may_remove_a_hotfix(fixed, command):
    fixed.nyl(*command.split(), "-e", "dev")
    assert fixed.ran() == ["db"]


def test_a_branch_is_no_value_for_the_option(fixed):
    assert "is not a commit ID" in fixed.nyl("reconcile", "-e", "dev", "--drop-hotfix", "hotfix/oom", exits=1).stderr


def promote(world):
    world.commit()
    world.reconcile()
    pipeline.promote(world)
    return world.forget()


@pytest.mark.long
@pytest.mark.parametrize("step", ["promote the fix", "roll back"])
def test_a_promotion_stops_until_it_has_the_hotfix(released, step):
    staging = ("-e", "staging")
    released.environment("staging", source={"fromPromotion": {"path": pipeline.PATH}}, protectedRefs=REFS)
    promote(pipeline.declare_path(released, values={}).initialise("staging")).reconcile(*staging)
    deploy_hotfix(released, lambda world: configure(world, 2048), *staging)
    if step == "roll back":
        released.nyl("rollback", *staging, "--yes")
    else:
        assert promote(configure(released, image="v2")).reconcile(*staging, exits=2).codes == {STOP}
        promote(configure(released, 2048, "v2")).reconcile(*staging)
    assert released.ran() == ["db"]
