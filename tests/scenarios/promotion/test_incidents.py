"""After a failed deployment, the printed commands restore the last complete one."""

import shlex

import pytest

from tests.support.faults import crashes
from tests.support.manual import run_script
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds import pipeline
from tests.support.worlds.world import World


def commit_version(world: World, version: str, *, fails: bool = False, **spec) -> str:
    """`app` succeeds before `migrate` fails, so that a failed run writes a receipt."""
    live = shlex.quote(str(world.tmp))
    world.unit("app", script=f"echo {version} > {live}/app-$NYL_ENVIRONMENT")
    failure = 'test "$NYL_ENVIRONMENT" != prod || exit 1' if fails else ""
    script = f"{failure}\necho {version} > {live}/migrate-$NYL_ENVIRONMENT"
    world.unit("migrate", script=script, dependsOn=["app"], **spec)
    return world.commit(version)


def deploy(world: World, version: str, *options: str, fails: bool = False, **spec) -> str:
    commit = commit_version(world, version, fails=fails, **spec)
    if (world.project / "path.yaml").exists():
        world.reconcile("-e", "dev")
        pipeline.promote(world)
    world.reconcile("-e", "prod", *options, exits=3 if fails else 0)
    return commit


def live(world: World) -> list[str]:
    return [(world.tmp / f"{unit}-prod").read_text().strip() for unit in ("app", "migrate")]


def incident(world: World, **options):
    return world.report("status", "-e", "prod", exits=None, **options).environment("prod").get("incident")


def roll_back(world: World, *, exits: int = 0, **options) -> None:
    *preparations, reconcile = incident(world, **options)["rollback"]
    for line in preparations:
        world.nyl(*shlex.split(line)[1:], **options)
    world.nyl(*shlex.split(reconcile)[1:], exits=exits, **options)


@pytest.fixture
def following(world: World) -> World:
    world.environment("prod", source={"revision": "main"})
    commit_version(world, "v0")
    return world.initialise("prod")


@pytest.fixture
def promoted(world: World) -> World:
    world.environment("dev").environment("prod", source={"fromPromotion": {"path": pipeline.PATH}})
    pipeline.declare_path(world, to={"environment": "prod"}, values={})
    commit_version(world, "v0")
    return world.initialise("dev", "prod")


@pytest.mark.long
@pytest.mark.parametrize("project", ["following", "promoted"])
def test_the_rollback_skips_every_failed_version_in_a_shallow_clone(request, project: str) -> None:
    world = request.getfixturevalue(project)
    good = deploy(world, "v1")
    deploy(world, "v2", fails=True)
    attempted = deploy(world, "v3", fails=True)
    clone = world.clone("laptop", "--depth=1")
    found = incident(world, cwd=clone)
    assert (found["attempted"], found["lastComplete"]["sourceCommit"], live(world)) == (attempted, good, ["v3", "v1"])
    roll_back(world, cwd=clone)
    assert (live(world), incident(world)) == (["v1", "v1"], None)


@pytest.mark.long
def test_the_failed_run_names_the_promotion_to_restore_once(promoted: World) -> None:
    good = deploy(promoted, "v1", idempotent=True)
    deploy(promoted, "v2", fails=True, idempotent=True)
    failed = promoted.reconcile("-e", "prod", exits=3)
    promote = f"nyl promote {pipeline.PATH} --revision {good[:12]} --reason rollback"
    assert failed.environment("prod")["incident"]["rollback"] == [promote, "nyl reconcile -e prod --no-destroy"]
    assert "--revision" not in failed.diagnostics[-1]["fix"]


@pytest.mark.long
def test_a_terminal_says_version_where_a_pipe_says_state(promoted: World) -> None:
    promoted.reconcile("-e", "dev")
    promote = f"promote {pipeline.PATH} --dry-run"
    assert "  state: " in promoted.nyl(*promote.split()).stdout
    shown = run_script(f"nyl get states -e dev\nnyl {promote}", promoted.project, promoted.environ)
    assert "VERSION" in shown
    assert "  version: " in shown


def retry_on_terminal(world: World) -> str:
    shown = run_script("nyl recover -e prod --unit migrate --retry --reason rollback", world.project, world.environ)
    return " ".join(shown.split())


@pytest.mark.long
def test_a_retry_continues_the_rollback_of_a_promotion(promoted: World) -> None:
    good = deploy(promoted, "v1")
    deploy(promoted, "v2", fails=True)
    promoted.nyl("promote", pipeline.PATH, "--revision", good, "--reason", "rollback")
    step = f"rollback -e prod --revision ..{promoted.git('rev-parse', 'HEAD')[:12]}"
    assert retry_on_terminal(promoted).endswith(f"Run `nyl {step}` to continue the rollback.")
    promoted.nyl(*step.split(), "--yes")
    assert live(promoted) == ["v1", "v1"]


@pytest.mark.long
@pytest.mark.parametrize("idempotent", [True, False])
def test_a_failed_run_offers_a_rollback_that_succeeds(following: World, idempotent: bool) -> None:
    good = deploy(following, "v1", idempotent=idempotent)
    bad = commit_version(following, "v2", fails=True, idempotent=idempotent)
    shown = run_script("nyl reconcile -e prod # exits 3", following.project, following.environ)
    steps = shown.split("run:\n")[1].split("That pauses")[0].strip()
    assert steps.endswith(f"nyl rollback -e prod --revision {good[:12]}..{bad[:12]}")
    assert incident(following)["rollback"][-1].startswith("nyl reconcile")
    for step in f"{steps} --yes".split("&&"):
        following.nyl(*step.split()[1:])
    assert live(following) == ["v1", "v1"]


@pytest.mark.long
def test_a_promotion_warns_about_a_pause_unless_it_rolls_back(promoted: World) -> None:
    good = deploy(promoted, "v1")
    deploy(promoted, "v2")
    promoted.reconcile("-e", "prod", "--source", good)
    assert "NYL-ENVIRONMENT-PAUSED" in promoted.report("promote", pipeline.PATH).codes
    promoted.write("README.md", "Unrelated").commit()
    promoted.reconcile()
    assert "NYL-ENVIRONMENT-PAUSED" in promoted.report("promote", pipeline.PATH).codes
    rollback = promoted.report("promote", pipeline.PATH, "--revision", good, "--reason", "rollback")
    assert "NYL-ENVIRONMENT-PAUSED" not in rollback.codes


@pytest.mark.long
def test_a_routine_retry_does_not_mention_rollbacks(following: World) -> None:
    deploy(following, "v1", fails=True)
    retried = following.nyl("recover", "-e", "prod", "--unit", "migrate", "--retry", "--reason", "timeout")
    assert "No unit was run. Run `nyl reconcile -e prod` to continue." in " ".join(retried.stderr.split())


@pytest.mark.long
def test_a_retry_continues_a_rollback_with_source(following: World) -> None:
    older = commit_version(following, "v1", fails=True)
    deploy(following, "v2", fails=True)
    assert "If you are rolling back" in retry_on_terminal(following)
    following.reconcile("-e", "prod", "--source", older, exits=3)
    assert f"`nyl rollback -e prod --revision {older}..{older[:12]}`" in retry_on_terminal(following)


@pytest.mark.long
def test_a_failed_hotfix_is_rolled_back_to_the_promoted_version(promoted: World) -> None:
    deploy(promoted, "v1")
    hotfix = commit_version(promoted, "v2", fails=True)
    promoted.reconcile("-e", "prod", "--source", hotfix, exits=3)
    roll_back(promoted)
    assert live(promoted) == ["v1", "v1"]


@pytest.mark.long
def test_the_rollback_of_a_killed_run_imports_it_first(world: World) -> None:
    world.environment().unit("app").unit("migrate", dependsOn=["app"]).initialise().reconcile()
    world.unit("app", script=": v2").unit("migrate", script=crashes.waits(world), dependsOn=["app"]).commit("v2")
    crashes.die_at(world.forget(), "app", "migrate")
    for line in world.report("status", "-e", "dev", exits=4).environment()["incident"]["rollback"]:
        world.nyl(*shlex.split(line)[1:], exits=(0, 4))
    assert world.ran() == ["app", "migrate"]


def test_a_first_deployment_has_nothing_to_roll_back_to(following: World) -> None:
    attempted = deploy(following, "v1", fails=True)
    assert incident(following) == {"attempted": attempted, "rollback": []}


def test_the_rollback_tears_down_no_newer_unit(following: World) -> None:
    deploy(following, "v1")
    deploy(following.unit("cache", teardown=["./scripts/cache.sh"]), "v2", fails=True)
    roll_back(following.forget(), exits=2)
    assert following.ran() == ["app", "migrate"]


@pytest.mark.long
def test_a_version_counts_once_its_last_unit_is_approved(following: World) -> None:
    first = deploy(following, "v1")
    second = commit_version(following, "v2", approval="manual")
    following.reconcile("-e", "prod", exits=2)
    deploy(following, "v3", fails=True, idempotent=True)
    assert incident(following)["lastComplete"]["sourceCommit"] == first
    following.reconcile("-e", "prod", "--source", second, exits=(2, 3))
    following.reconcile("-e", "prod", "--source", second, "--unit", "migrate", "--approve", "migrate")
    deploy(following, "v4", "--end-rollback", fails=True)
    assert incident(following)["lastComplete"]["sourceCommit"] == second


@pytest.mark.long
@pytest.mark.parametrize("fails_first", [False, True])
def test_a_hold_does_not_make_the_failing_version_complete(following: World, fails_first: bool) -> None:
    deploy(following, "v1", idempotent=True)
    commit_version(following, "v2", fails=True, idempotent=True)
    if fails_first:
        following.reconcile("-e", "prod", exits=3)
    following.nyl("hold", "-e", "prod", "--unit", "migrate", "--reason", "backup")
    following.reconcile("-e", "prod", exits=2)
    following.nyl("resume", "-e", "prod", "--unit", "migrate")
    following.reconcile("-e", "prod", exits=3)
    roll_back(following)
    assert live(following) == ["v1", "v1"]


@pytest.mark.long
def test_a_hold_does_not_hide_a_change_that_breaks_a_consumer(following: World) -> None:
    tested = f"grep -q v1 {shlex.quote(str(following.tmp))}/app-prod"
    check = {"script": tested, "dependsOn": [{"unit": "app", "rerun": True}], "idempotent": True}
    following.unit("smoke", **check)
    good = deploy(following, "v1")
    following.nyl("hold", "-e", "prod", "--unit", "app", "--reason", "backup")
    following.unit("app", script=f"echo v2 > {shlex.quote(str(following.tmp))}/app-prod").commit("v2")
    following.reconcile("-e", "prod", exits=2)
    following.nyl("resume", "-e", "prod", "--unit", "app")
    following.reconcile("-e", "prod", exits=3)
    assert incident(following)["rollback"] == [f"nyl reconcile -e prod --source {good} --no-destroy"]


@pytest.mark.long
def test_a_version_is_complete_if_its_held_unit_was_current(following: World) -> None:
    deploy(following, "v1")
    following.nyl("hold", "-e", "prod", "--unit", "migrate", "--reason", "backup")
    good = following.unit("cache").commit("v2")
    following.reconcile("-e", "prod", exits=(0, 2))
    following.nyl("resume", "-e", "prod", "--unit", "migrate")
    deploy(following, "v3", fails=True)
    piped = following.nyl("status", "-e", "prod", exits=3)
    assert f"nyl reconcile -e prod --source {good} --no-destroy\n" in piped.stderr
    assert good not in piped.stdout


def test_progress_counts_current_units_and_a_traceback_keeps_its_indentation(world: World) -> None:
    world.environment().unit("app").unit("migrate").initialise().reconcile()
    world.unit("migrate", script="printf 'Traceback:\\n  File a.py\\n'; exit 1").commit()
    failed = world.reconcile(exits=3)
    assert "1 unit starts, 1 of 2 done" in failed.stderr
    assert failed.unit("migrate")["toolError"] == "Traceback:\n  File a.py"


def test_only_a_failed_environment_fetches_history(following: World) -> None:
    git = GitRecorder.install(following.tmp / "recorder")
    trips = []
    for version, fails in (("v1", False), ("v2", True)):
        deploy(following, version, fails=fails)
        clone = following.clone(version, "--depth=1")
        git.forget()
        incident(following, cwd=clone, environ=git.environ(following.environ["PATH"]))
        trips.append(len(git.round_trips()))
    assert trips[1] == trips[0] + 1


def test_a_held_failure_has_no_rollback_until_it_is_resumed(following: World) -> None:
    deploy(following, "v1")
    deploy(following, "v2", fails=True)
    following.nyl("hold", "-e", "prod", "--unit", "migrate", "--reason", "investigation")
    assert incident(following) is None
    following.nyl("resume", "-e", "prod", "--unit", "migrate")
    assert incident(following)["rollback"]


def test_the_advised_revert_keeps_the_applied_migration_and_drops_the_failed_one(world: World) -> None:
    applied = shlex.quote(str(world.tmp / "applied"))
    script = f"""
        touch {applied}
        for file in $(cat {applied}); do test -e $file || exit 1; done
        for file in sql/*; do grep -qx $file {applied} && continue; sh $file || exit 1; echo $file >> {applied}; done
    """
    world.environment().unit("migrate", script=script, files=["scripts/*", "sql/*"], forwardOnly=True, idempotent=True)
    world.write("sql/1", "true").initialise().reconcile()
    world.write("sql/2", "true").write("sql/3", "false").commit()
    world.reconcile(exits=3)
    advice = " ".join(world.nyl("status", "-e", "dev", exits=3).stderr.split())
    assert "Keep the files that `migrate` already applied" in advice
    world.git("revert", "--no-commit", "HEAD")
    world.git("checkout", "HEAD", "--", "sql/2")
    world.commit()
    assert world.reconcile().verdicts() == {"migrate": "executed"}
