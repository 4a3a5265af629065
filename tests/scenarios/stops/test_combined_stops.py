"""Short cases of two stops that meet. `test_pairs.py` has the whole table."""

import pytest

from tests.scenarios.stops.pairs import FROZEN, HELD, PAUSED, printed, run
from tests.support.worlds import passwords
from tests.support.worlds.copies import copied

ROLL_BACK_WEB = "nyl rollback -e dev --unit web --yes"
RESUME = "nyl resume -e dev --unit web"
END_ROLLBACK = "nyl reconcile -e dev --end-rollback"
UNFREEZE = "nyl unfreeze -e dev"
FREEZE = "nyl freeze -e dev --reason Audit"
ROLL_BACK = "nyl rollback -e dev --yes"
REFUSED = "NYL-ROLLBACK-REFUSED"


def three_releases(world):
    """The second release breaks `web`, and the third breaks `api`."""
    world.environment().unit("web").unit("api").initialise().reconcile()
    for name in ("web", "api"):
        world.unit(name, script=": broken").commit()
        world.reconcile()
    return world


@pytest.fixture
def released(tmp_path):
    return copied(tmp_path, three_releases)


@pytest.fixture
def login(tmp_path):
    """`web` runs version 2, and a rotation is merged but not deployed."""
    world = passwords.project(tmp_path).initialise()
    world.reconcile()
    passwords.web(world, 2).commit()
    world.reconcile()
    passwords.rotate(world)
    return world


@pytest.mark.parametrize(
    ("stop", "code", "right", "wrong"),
    [
        (ROLL_BACK_WEB, HELD, RESUME, [UNFREEZE, END_ROLLBACK, "nyl reconcile -e dev --ignore-freeze --reason Urgent"]),
        (FREEZE, FROZEN, UNFREEZE, [RESUME, END_ROLLBACK]),
        (
            ROLL_BACK,
            PAUSED,
            "--end-rollback",
            [RESUME, UNFREEZE, "nyl reconcile -e dev --ignore-freeze --reason Urgent"],
        ),
    ],
    ids=["hold", "freeze", "pause"],
)
def test_the_wrong_command_names_the_right_one_and_ends_nothing(released, stop, code, right, wrong):
    run(released, stop)
    released.unit("web", script=": fixed").forget().commit()

    for line in wrong:
        advised = printed(run(released, line), code)[0]
        assert advised.endswith(right)

    assert released.ran() == []
    assert code in run(released, "nyl status -e dev").codes


@pytest.mark.parametrize(
    ("line", "advised"),
    [
        ("unfreeze -e dev --unit web", "nyl resume -e dev --unit <unit>"),
        ("freeze -e dev --unit web", "nyl hold -e dev --unit <unit> --reason <text>"),
        ("resume -e dev --end-rollback", "nyl reconcile --end-rollback"),
        ("unfreeze -e dev --end-rollback", END_ROLLBACK),
    ],
)
def test_the_option_of_another_stop_names_its_command(world, line, advised):
    assert f"`{advised}`" in " ".join(world.nyl(*line.split(), exits=1).stderr.split())


def test_resuming_an_unknown_unit_names_the_freeze(released):
    run(released, FREEZE)

    assert printed(released.report("resume", "-e", "dev", "--unit", "dev", exits=1), FROZEN) == [UNFREEZE]


def test_unfreezing_advises_the_fix_before_the_resume(released):
    run(released, ROLL_BACK_WEB)

    assert "first merge the fix" in run(released, UNFREEZE).stdout


def test_no_printed_rollback_returns_to_a_resumed_units_bug(released):
    run(released, ROLL_BACK_WEB)
    assert printed(run(released, ROLL_BACK), PAUSED) == [END_ROLLBACK]
    released.unit("web", script=": fixed").unit("api", script=": fixed").commit()
    run(released, RESUME)

    assert printed(run(released, END_ROLLBACK), "NYL-ENVIRONMENT-RESUMED") == []
    assert "--unit <unit>" in printed(run(released, ROLL_BACK), REFUSED)[0]


@pytest.fixture
def resumed(world):
    """`web` was rolled back and has been resumed. Its fix is not merged yet."""
    world.environment().unit("web").unit("api").initialise().reconcile()
    world.unit("web", script=": broken").commit()
    world.reconcile()
    run(world, ROLL_BACK_WEB)
    run(world, f"{RESUME} --end-rollback")
    return world


def test_a_refused_rollback_names_the_only_unit_that_changed(resumed):
    resumed.unit("web").unit("api", script=": broken").commit()
    resumed.reconcile()

    (advised,) = printed(run(resumed, ROLL_BACK), REFUSED)

    assert advised == "nyl rollback -e dev --unit api --yes"
    assert run(resumed.forget(), advised).code == 0
    assert resumed.ran() == ["api"]


@pytest.mark.parametrize("script", [": broken", "false"], ids=["deployed", "failed"])
def test_no_printed_rollback_undoes_a_resumed_units_fix(resumed, script):
    resumed.unit("web", script=": fixed").unit("api", script=script, idempotent=True).commit()
    deployment = resumed.reconcile(exits=None)

    advised = printed(deployment, REFUSED) + printed(run(resumed, ROLL_BACK), REFUSED)

    assert "--unit <unit>" in advised[0]
    assert "--unit web" not in " ".join(advised)


def test_a_revision_with_a_resumed_units_bug_is_restored_without_that_unit(released):
    run(released, ROLL_BACK_WEB)
    good_api = released.unit("api", script=": fixed").commit()
    released.reconcile(exits=None)
    released.unit("web", script=": fixed").unit("api", script=": broken again").commit()
    run(released, RESUME)
    released.reconcile()

    (advised,) = printed(run(released.forget(), f"{ROLL_BACK} --revision {good_api}"), REFUSED)

    assert released.ran() == []
    assert run(released, advised.replace("<unit>", "api")).code == 0
    assert released.ran() == ["api"]


def test_a_revision_from_before_a_units_bug_was_noticed_is_refused(released):
    run(released, ROLL_BACK_WEB)
    released.unit("web", script=": fixed").commit()
    run(released, RESUME)
    released.reconcile()

    assert REFUSED in run(released.forget(), f"{ROLL_BACK} --revision HEAD~2").codes
    assert released.ran() == []


def test_a_revision_whose_run_left_out_a_units_bug_is_refused(world):
    world.environment().unit("web").unit("api").initialise().reconcile()
    partly_deployed = world.unit("web", script=": broken").unit("api", script=": changed").commit()
    world.reconcile("--unit", "api")
    world.unit("api", script=": changed again").commit()
    world.reconcile()
    run(world, ROLL_BACK_WEB)
    world.unit("web", script=": fixed").commit()
    run(world, RESUME)
    world.reconcile()

    refused = run(world.forget(), f"{ROLL_BACK} --revision {partly_deployed}")

    assert "version of web that was rolled back" in refused.stderr
    assert world.ran() == []


def test_a_rollback_does_not_bring_back_the_bug_of_a_removed_unit(released):
    run(released, ROLL_BACK_WEB)
    released.git("rm", "units/web.yaml")
    released.commit()
    run(released, RESUME)
    released.reconcile()

    assert "version of web that was rolled back" in run(released.forget(), ROLL_BACK).stderr
    assert released.ran() == []


def test_a_fix_that_was_merged_during_the_hold_can_be_restored(released):
    run(released, ROLL_BACK_WEB)
    fix = released.unit("web", script=": fixed").commit()
    released.reconcile(exits=None)
    released.unit("api", script=": broken again").commit()
    run(released, RESUME)
    released.reconcile()

    assert run(released.forget(), f"{ROLL_BACK} --revision {fix}").code == 0
    assert released.ran() == ["api"]


def test_the_end_of_a_pause_prints_no_command_that_outlives_a_units_hold(released):
    run(released, ROLL_BACK_WEB)
    run(released, ROLL_BACK)
    released.unit("api", script=": fixed").commit()

    ended = run(released, END_ROLLBACK)

    assert "NYL-ENVIRONMENT-RESUMED" in ended.codes
    assert "--source" not in ended.stdout + ended.stderr


def test_a_units_rollback_deploys_a_merged_rotation(login):
    assert run(login, ROLL_BACK_WEB).code == 0

    assert passwords.live(login) == ("new-password", 1)


def test_a_rollback_that_a_held_dependency_blocks_advises_only_the_resume(login):
    run(login, "nyl hold -e dev --unit db --reason Backup")

    planned = run(login, "nyl rollback -e dev --unit web --dry-run")
    blocked = run(login, ROLL_BACK_WEB)

    assert [line.split()[1] for line in printed(planned, passwords.ROTATED)] == ["resume", "rollback"]
    assert "--reapply" not in blocked.stdout
    passwords.paste_fix(login, blocked)
    assert passwords.live(login) == ("new-password", 1)


def test_a_reconcile_advises_the_resume_that_a_blocked_rollback_needs(login):
    login.unit("worker", dependsOn=["db"], **passwords.USES_PASSWORD).commit()
    login.reconcile()
    passwords.reencrypt(login)
    run(login, "nyl hold -e dev --unit db --reason Backup")
    run(login, ROLL_BACK_WEB)

    resume, rollback = printed(login.reconcile(exits=2), passwords.ROTATED)

    assert resume == "nyl resume -e dev --unit db"
    run(login, resume)
    assert run(login, f"{rollback} --yes").code == 0
    assert passwords.live(login) == ("old-password", 1)


def test_a_rotation_during_a_freeze_starts_no_pause(login):
    run(login, FREEZE)

    passwords.paste_fix(login, login.reconcile(exits=2))

    assert passwords.live(login) == ("new-password", 2)
    assert run(login, "nyl status -e dev").codes == {FROZEN}


def test_a_freeze_stops_the_rotation_of_a_rolled_back_unit(login):
    run(login, ROLL_BACK_WEB)
    run(login, FREEZE)
    passwords.reencrypt(login)

    stopped = login.reconcile("--unit", "web", "--reapply", "--reason", "rotation", exits=2)

    assert (stopped.diagnostics[0]["code"], login.ran()) == (FROZEN, [])


def test_a_refused_promotion_advises_the_teardown_of_a_held_unit(world):
    world.environment().environment("prod", source={"fromPromotion": {"path": "to-prod"}})
    path = "{from: {environment: dev}, to: {environment: prod}}"
    world.write(
        "path.yaml", f"apiVersion: gitops.nyl/v1\nkind: PromotionPath\nmetadata: {{name: to-prod}}\nspec: {path}\n"
    )
    world.unit("web", teardown={"command": "true"}).unit("api").initialise("dev", "prod").reconcile()
    promote, teardown = "nyl promote to-prod", "nyl reconcile -e dev --allow-teardown"
    run(world, promote)
    run(world, "nyl reconcile -e prod")
    run(world, "nyl hold -e dev --unit web --reason Backup")
    world.remove("units/web.yaml").unit("api", script=": changed").commit()
    run(world, teardown)

    assert printed(run(world, promote), "NYL-PROMOTE-NO-EVIDENCE")[1:] == [RESUME, teardown]
    run(world, RESUME)
    world.reconcile(exits=2)
    assert printed(run(world, promote), "NYL-PROMOTE-NO-EVIDENCE")[1:] == [teardown]
    run(world, teardown)
    assert run(world, promote).code == 0
