"""A release that an earlier stage has rolled back stays out of the later stages."""

import re
import shlex

import pytest

from tests.support.faults.gates import wait_until
from tests.support.worlds import passwords, previews
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

CODE = "NYL-STAGE-ROLLED-BACK"


def release(world: World, version: str, unit: str = "cart", **spec) -> str:
    return world.unit(unit, script=f": {version}", idempotent=True, **spec).commit()


def deployed(world: World, *stages: str) -> World:
    """Deploy v1 of `cart` and `mail` to every stage."""
    for stage in stages:
        world.environment(stage)
    world.unit("cart", script=": v1", idempotent=True).unit("mail", idempotent=True).initialise(*stages)
    world.reconcile(*(word for stage in stages for word in ("-e", stage)))
    return world.forget()


def roll_back_staging(world: World, *options: str, stage: str = "staging") -> str:
    """Release a bug in `cart` to staging, roll it back there, and return its commit."""
    bug = release(world, "bug")
    world.reconcile("-e", stage)
    world.nyl("rollback", "-e", stage, "--yes", *options)
    world.forget()
    return bug


def stop_of(result) -> dict:
    [stop] = [each for each in result.diagnostics if each["code"] == CODE]
    return stop


def commands_in(diagnostic: dict) -> list[list[str]]:
    return [shlex.split(line) for line in re.findall(r"`nyl ([^`]*)`", diagnostic["fix"])]


@pytest.fixture
def staged(world: World) -> World:
    return deployed(world, "staging", "prod")


def test_production_waits_until_staging_has_the_fix(staged: World) -> None:
    roll_back_staging(staged)
    assert stop_of(staged.plan("-e", "prod"))["severity"] == "warning"
    stop = stop_of(staged.reconcile("-e", "prod", exits=2))
    assert staged.ran() == []

    release(staged, "fix")
    staged.nyl(*commands_in(stop)[0])
    staged.reconcile("-e", "prod")
    assert staged.ran() == ["cart", "cart"]


@pytest.mark.long
class TestPause:
    def test_another_teams_merge_stops_too(self, staged: World) -> None:
        roll_back_staging(staged)
        release(staged, "v2", "mail")
        stop_of(staged.reconcile("-e", "prod", "--unit", "mail", exits=2))
        assert staged.ran() == []

    def test_the_printed_command_deploys_production_first(self, staged: World) -> None:
        roll_back_staging(staged)
        release(staged, "fix")
        staged.nyl(*commands_in(stop_of(staged.reconcile("-e", "prod", exits=2)))[-1])
        assert staged.ran() == ["cart"]

    def test_a_stage_that_has_run_the_release_keeps_deploying(self, staged: World) -> None:
        release(staged, "v2")
        staged.reconcile("-e", "staging", "-e", "prod")
        staged.nyl("rollback", "-e", "staging", "--yes")
        release(staged.forget(), "v3")
        staged.reconcile("-e", "prod")
        assert staged.ran() == ["cart"]

    def test_a_part_of_the_release_does_not_let_the_bug_follow(self, staged: World) -> None:
        release(staged.unit("mail", script=": v2", idempotent=True), "bug")
        staged.reconcile("-e", "staging")
        staged.reconcile("-e", "prod", "--unit", "mail")
        staged.nyl("rollback", "-e", "staging", "--yes")
        stop_of(staged.reconcile("-e", "prod", exits=2))

    def test_a_rollback_in_progress_counts(self, staged: World) -> None:
        wait = 'touch "$HOME/started"; while [ -e "$HOME/slow" ]; do sleep 0.05; done'
        staged.unit("cart", script=wait, idempotent=True).commit()
        staged.reconcile("-e", "staging", "-e", "prod")
        release(staged, "bug")
        staged.reconcile("-e", "staging")
        home = staged.tmp / "home"
        (home / "started").rename(home / "slow")
        rollback = staged.start("rollback", "-e", "staging", "--yes")
        wait_until((home / "started").exists)
        stopped = staged.reconcile("-e", "prod", exits=None, cwd=staged.clone("runner", "--depth=1"))
        (home / "slow").unlink()
        rollback.communicate()
        stop_of(stopped)

    def test_a_reapply_and_a_chosen_commit_pass(self, staged: World) -> None:
        bug = roll_back_staging(staged)
        staged.reconcile("-e", "prod", "--unit", "mail", "--reapply", "--reason", "Restart")
        staged.reconcile("-e", "prod", "--source", bug)
        assert staged.ran() == ["mail", "cart"]

    def test_a_drift_repair_and_a_preview_pass(self, staged: World) -> None:
        staged.environment("prod", driftRepair="converge")
        previews.service(previews.template(staged)).unit(
            "mail", idempotent=True, verify=["sh", "-c", "exit 2"]
        ).commit()
        staged.reconcile("-e", "staging", "-e", "prod")
        staged.nyl("verify", "-e", "prod", exits=3)
        roll_back_staging(staged)
        staged.reconcile("-e", "prod", "--unit", "mail")
        previews.up(staged)
        assert staged.ran() == ["mail", "web"]

    @pytest.mark.tools
    def test_a_rotation_passes(self, tmp_path) -> None:
        world = deployed(passwords.project(tmp_path), "dev", "prod")
        roll_back_staging(world, stage="dev")
        passwords.rotate(world)
        passwords.paste_fix(world, world.reconcile("-e", "prod", exits=2))
        assert world.ran() == ["db", "web"]

    def test_a_pinned_commit_passes(self, staged: World) -> None:
        bug = roll_back_staging(staged)
        staged.environment("prod", source={"revision": "main", "commit": bug}).commit()
        staged.reconcile("-e", "prod")
        assert staged.ran() == ["cart"]

    def test_a_later_stage_does_not_stop_an_earlier_one(self, staged: World) -> None:
        roll_back_staging(staged, stage="prod")
        staged.reconcile("-e", "staging")
        assert staged.ran() == ["cart"]

    def test_another_pipeline_keeps_deploying(self, staged: World) -> None:
        staged.write("nyl.toml", '[github.pipelines]\nshop = "staging"\nbank = "prod"\n')
        roll_back_staging(staged)
        staged.reconcile("-e", "prod")
        assert staged.ran() == ["cart"]

    @pytest.mark.parametrize("production", ["prd", "live"])
    def test_any_name_for_production_comes_last(self, world: World, production: str) -> None:
        roll_back_staging(deployed(world, "stg", production), stage="stg")
        stop_of(world.reconcile("-e", production, exits=2))

    def test_an_unreadable_stage_only_warns(self, staged: World) -> None:
        release(staged.environment("staging", state={"repository": {"repoURL": f"file://{staged.tmp}/gone.git"}}), "v2")
        result = staged.reconcile("-e", "prod", hurries=True)
        assert "Cannot check whether staging has rolled" in result.stdout
        assert staged.ran() == ["cart"]

    def test_a_stage_in_another_repository_counts(self, world: World) -> None:
        world.git("init", "-q", "--bare", world.tmp / "state.git")
        world.environment("staging", state={"repository": {"repoURL": f"file://{world.tmp}/state.git"}})
        world.environment("prod").unit("cart", idempotent=True).initialise("prod").nyl("state", "init", "-e", "staging")
        world.reconcile("-e", "staging", "-e", "prod")
        roll_back_staging(world)
        stop_of(world.reconcile("-e", "prod", exits=2))


@pytest.mark.long
class TestRolledBackUnit:
    def test_only_a_change_to_that_unit_stops(self, staged: World) -> None:
        roll_back_staging(staged, "--unit", "cart")
        release(staged, "v2", "mail")
        stop = stop_of(staged.reconcile("-e", "prod", exits=2))
        staged.reconcile("-e", "prod", "--unit", "mail")
        assert staged.ran() == ["mail"]

        release(staged.forget(), "fix")
        staged.nyl(*commands_in(stop)[0])
        staged.reconcile("-e", "staging", "-e", "prod")
        assert sorted(staged.ran()) == ["cart", "cart", "mail"]

    def test_a_hold_in_production_lets_the_other_changes_pass(self, staged: World) -> None:
        roll_back_staging(staged, "--unit", "cart")
        staged.nyl(*commands_in(stop_of(staged.reconcile("-e", "prod", exits=2)))[1])
        release(staged, "v2", "mail")
        staged.reconcile("-e", "staging", "-e", "prod", exits=2)
        assert staged.ran() == ["mail", "mail"]

    def test_the_end_of_a_pause_does_not_pass_another_teams_rollback(self, staged: World) -> None:
        release(staged, "bug")
        staged.reconcile("-e", "staging", "-e", "prod")
        staged.nyl("rollback", "-e", "prod", "--yes")
        release(staged, "bug", "mail")
        staged.reconcile("-e", "staging")
        staged.nyl("rollback", "-e", "staging", "--unit", "mail", "--yes")
        fix = release(staged.forget(), "fix")

        stop = stop_of(staged.reconcile("-e", "prod", "--end-rollback", exits=2))
        assert staged.ran() == []
        assert commands_in(stop)[-1] == ["reconcile", "-e", "prod", "--source", fix[:12]]
        assert "prod was rolled back" in stop_of(staged.reconcile("-e", "prod", exits=2))["message"]


@pytest.mark.long
def test_the_end_of_a_pause_passes_the_rollback_of_the_same_release(staged: World) -> None:
    release(staged, "bug")
    staged.reconcile("-e", "staging", "-e", "prod")
    for stage in ("prod", "staging"):
        staged.nyl("rollback", "-e", stage, "--yes")
    release(staged.forget(), "fix")
    staged.reconcile("-e", "prod", "--end-rollback")
    assert staged.ran() == ["cart"]


def test_a_commit_from_before_the_fix_passes_a_rolled_back_stage_only_with_source(staged: World) -> None:
    roll_back_staging(staged)
    with_bug = staged.clone("with-bug", "--depth=1")
    bug = staged.git("rev-parse", "HEAD")
    release(staged.forget(), "fix")
    stop = stop_of(staged.reconcile("-e", "prod", "--end-rollback", exits=2, cwd=with_bug))
    assert (staged.ran(), commands_in(stop)[-1]) == ([], ["reconcile", "-e", "prod", "--source", bug[:12]])


@pytest.mark.linux
def test_a_late_job_stops_if_the_bug_is_in_a_file_that_the_script_only_read(world: World) -> None:
    world.write("page.html", "good").write("publish.sh", "cat page.html")
    deployed(world.unit("site", script="sh publish.sh", files=["publish.sh"], idempotent=True), "staging", "prod")
    world.write("page.html", "bug").commit()
    with_bug = world.clone("with-bug", "--depth=1")
    world.reconcile("-e", "staging")
    world.nyl("rollback", "-e", "staging", "--unit", "site", "--yes")
    world.write("page.html", "fix").commit()
    with_fix = world.clone("with-fix", "--depth=1")
    world.nyl("resume", "-e", "staging", "--unit", "site")
    world.write("page.html", "later edit").commit()

    stop_of(world.reconcile("-e", "staging", exits=2, cwd=with_bug))
    world.reconcile("-e", "staging", cwd=with_fix)
    stop_of(world.reconcile("-e", "prod", exits=2, cwd=with_bug))
    world.forget().reconcile("-e", "prod", cwd=with_fix)
    assert world.ran() == ["site"]


@pytest.mark.long
def test_a_freeze_names_the_rollback_and_its_command_passes_both(staged: World) -> None:
    roll_back_staging(staged)
    staged.nyl("freeze", "-e", "prod", "--reason", "Audit")
    [frozen] = staged.reconcile("-e", "prod", exits=2).diagnostics
    assert "staging was rolled back" in frozen["message"]
    staged.nyl(*commands_in(frozen)[-1])
    assert staged.ran() == ["cart"]


@pytest.mark.long
def test_an_approval_repeats_the_option_while_the_stage_is_rolled_back(staged: World) -> None:
    roll_back_staging(staged)
    release(staged, "fix", approval="manual")
    waiting = staged.reconcile("-e", "prod", "--end-rollback", exits=2)
    [approval] = [each for each in waiting.diagnostics if each["code"] == "NYL-APPROVAL-MISSING"]
    staged.nyl(*commands_in(approval)[-1])
    assert staged.ran() == ["cart"]


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("--unit", "cart")])
def test_a_late_job_stops_even_after_the_fix_but_the_fix_passes(staged: World, options) -> None:
    roll_back_staging(staged, *options)
    staged.write("README.md", "An edit\n").commit()
    with_bug = staged.clone("with-bug", "--depth=1")
    release(staged, "fix")
    with_fix = staged.clone("with-fix", "--depth=1")
    if options:
        staged.nyl("resume", "-e", "staging", *options)
    staged.reconcile("-e", "staging", "--end-rollback")
    release(staged, "v2", "mail")
    staged.reconcile("-e", "staging")

    staged.forget()
    assert "That rollback has ended" in stop_of(staged.reconcile("-e", "prod", exits=2, cwd=with_bug))["message"]
    staged.reconcile("-e", "prod", cwd=with_fix)
    assert staged.ran() == ["cart"]


@pytest.mark.long
def test_a_producer_deploys_the_fix_that_its_rolled_back_consumer_needs(world: World) -> None:
    shared, app = {"labels": {"for": "shared"}}, {"labels": {"for": "dev"}, "idempotent": True}
    world.environment("shared", unitSelector={"matchLabels": {"for": "shared"}})
    world.environment("dev", unitSelector={"matchLabels": {"for": "dev"}})
    app["values"] = {"id": from_unit("net", "id", environment="shared")}
    world.unit("net", writes={"id": "1"}, **shared).unit("app", **app).initialise("shared", "dev")
    world.reconcile("-e", "shared", "-e", "dev")
    world.unit("app", script=": bug", **app).commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--yes")
    world.forget().unit("net", writes={"id": "2"}, **shared).commit()
    world.reconcile("-e", "shared")
    assert world.ran() == ["net"]


@pytest.mark.long
@pytest.mark.parametrize("environment", ["staging", "prod"])
def test_a_late_job_stops_between_the_resume_and_the_deployment_of_the_fix(staged: World, environment: str) -> None:
    roll_back_staging(staged, "--unit", "cart")
    with_bug = staged.clone("with-bug", "--depth=1")
    release(staged, "fix")
    with_fix = staged.clone("with-fix", "--depth=1")
    staged.nyl("resume", "-e", "staging", "--unit", "cart")
    release(staged, "later edit")

    stop_of(staged.plan("-e", environment, cwd=with_bug))
    stop_of(staged.reconcile("-e", environment, exits=2, cwd=with_bug))
    staged.reconcile("-e", environment, cwd=with_fix)
    assert staged.ran() == ["cart"]


@pytest.mark.long
def test_the_command_that_ends_one_pause_keeps_that_of_another_stage(staged: World) -> None:
    release(staged, "bug")
    staged.reconcile("-e", "staging", "-e", "prod")
    staged.nyl("rollback", "-e", "prod", "--yes")
    release(staged, "bug", "mail")
    staged.reconcile("-e", "staging")
    staged.nyl("rollback", "-e", "staging", "--yes")
    release(staged, "fix", "mail")

    stopped = staged.job("-e", "staging", "-e", "prod", "--approve", "prod/mail", exits=2)

    assert commands_in(stopped.diagnostics[0]) == [["reconcile", "-e", "staging", "--output", "json", "--end-rollback"]]
    assert "prod was rolled back" in stop_of(stopped)["message"]


@pytest.mark.long
def test_a_late_job_from_before_the_bug_passes(staged: World) -> None:
    release(staged, "v2")
    staged.reconcile("-e", "staging")
    before_bug = staged.clone("before-bug", "--depth=1")
    roll_back_staging(staged, "--unit", "cart")
    release(staged, "fix")
    staged.nyl("resume", "-e", "staging", "--unit", "cart")
    staged.reconcile("-e", "staging")

    staged.forget().reconcile("-e", "prod", cwd=before_bug)
    assert staged.ran() == ["cart"]


@pytest.mark.long
def test_a_late_job_stops_after_a_units_rollback_across_two_releases(staged: World) -> None:
    good = release(staged, "v2")
    staged.reconcile("-e", "staging")
    release(staged, "first bug")
    first_bug = staged.clone("first-bug", "--depth=1")
    staged.reconcile("-e", "staging")
    roll_back_staging(staged, "--unit", "cart", "--revision", good)
    release(staged, "fix")
    staged.nyl("resume", "-e", "staging", "--unit", "cart")
    staged.reconcile("-e", "staging")

    assert stop_of(staged.forget().reconcile("-e", "prod", cwd=first_bug, exits=2))
    assert staged.ran() == []
