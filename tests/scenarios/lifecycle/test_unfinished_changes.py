"""What runs after a failure, and what is torn down. A resource is a file that contains its version."""

import pytest

from tests.scenarios.lifecycle.file_cloud import cloud, declare, deploy, remove
from tests.support.faults.crashes import die_in
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit

pytestmark = pytest.mark.long

TEARDOWN = ("teardown", "-e", "dev", "--all", "--reason", "Unused")


def revert(world):
    world.git("revert", "--no-commit", "HEAD")
    world.forget().commit("Revert")


def recover(world, unit, option, **options):
    return world.nyl("recover", "-e", "dev", "--unit", unit, option, "--reason", "Checked", **options)


@pytest.fixture
def shop(tmp_path):
    """A deployed `app` that uses `db`."""
    return copied(tmp_path, _shop)


def _shop(world):
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    declare(declare(world, "db"), "app", uses=["db"]).initialise().reconcile()
    return world.forget()


@pytest.mark.parametrize("killed", [False, True])
def test_a_failure_before_the_first_effect_needs_no_recovery_and_no_run_after_a_revert(shop, killed):
    declare(
        declare(shop, "db", version=2, plan="true", env={"passthrough": ["TOKEN"]}),
        "new",
        env={"passthrough": ["TOKEN"]},
    )
    shop.commit()
    if killed:
        die_in(shop, "before push of results", "reconcile", "-e", "dev")
    else:
        shop.reconcile(exits=3)
    revert(shop)
    assert shop.reconcile().verdicts() == {"app": "current", "db": "current", "new": "removed"}
    assert (shop.ran(), "condition" in shop.stored("observed/units/db.yaml")) == ([], False)


def test_the_teardown_of_an_imported_success_is_not_called_unproven(shop):
    declare(shop, "cdn").commit()
    die_in(shop, "after push of results", "reconcile", "-e", "dev")
    run = shop.report("teardown", "-e", "dev", "--unit", "cdn")
    assert (run.verdicts()["cdn"], "NYL-TEARDOWN-UNPROVEN" in run.codes) == ("removed", False)


def test_an_explicit_teardown_names_the_consumers_and_the_retain_before_it_starts(shop):
    deploy(declare(shop, "db", deletionPolicy="Retain", teardown="echo dropping"))
    assert "NYL-TEARDOWN-FORCED" in shop.plan("--teardown", "--unit", "db").codes
    assert "NYL-TEARDOWN-FORCED" not in shop.plan("--teardown", "--unit", "app").codes
    log = shop.nyl("teardown", "-e", "dev", "--unit", "db", "--hold", "--progress", "plain").stderr
    assert log.index("is still used by app and has `deletionPolicy: Retain`") < log.index("| dropping")
    assert "`nyl resume -e dev --unit db` and `nyl reconcile -e dev`" in log


def test_a_refused_teardown_is_not_said_to_destroy_the_unit(shop):
    deploy(declare(declare(shop, "db", deletionPolicy="Retain"), "app", uses=["db"], deletionPolicy="Retain"))
    deploy(remove(shop, "app"))
    assert shop.plan("--teardown", "--unit", "db").codes == {"NYL-TEARDOWN-HAS-DEPENDENTS"}
    assert shop.report("teardown", "-e", "dev", "--unit", "db", exits=2).codes == {"NYL-TEARDOWN-HAS-DEPENDENTS"}


def test_a_failure_before_the_first_effect_erases_no_earlier_attempt(shop):
    deploy(declare(shop, "db", version=2, fails=True, idempotent=True), exits=3)
    deploy(declare(shop, "db", version=3, env={"passthrough": ["TOKEN"]}), exits=3)
    deploy(declare(shop, "db"))
    assert cloud(shop) == {"app": 1, "db": 1}


def test_a_retry_after_a_revert_runs_the_old_version_again(shop):
    assert "--unchanged" not in str(deploy(declare(shop, "db", version=2, fails=True), exits=3).diagnostics)
    revert(shop)
    (failure,) = (each["fix"] for each in shop.reconcile(exits=3).diagnostics if each["code"] == "NYL-UNIT-FAILED")
    assert "reverted or never pushed" in failure
    assert "--unchanged" in failure
    assert "--retry --reason <text>`, and the next reconcile runs the old version again" in failure
    retried = recover(shop, "db", "--retry").stderr
    assert "NYL-UNIT-REVERTED" in retried
    assert "--unchanged" in retried
    shop.nyl("status", "-e", "dev", exits=2)
    shop.reconcile()
    assert (shop.ran(), cloud(shop)["db"]) == (["db"], 1)
    assert "attempts" not in shop.stored("desired/units/db.yaml", "desired")


@pytest.mark.parametrize("retried", [False, True])
def test_an_operator_can_discard_the_attempts_since_a_receipt(shop, retried):
    before = shop.stored("desired/units/db.yaml", "desired")
    deploy(declare(shop, "db", version=2, fails=True), exits=3)
    if retried:
        assert "reverted" not in recover(shop, "db", "--retry").stderr
    recover(shop, "db", "--unchanged")
    revert(shop)
    shop.reconcile()
    assert (shop.ran(), shop.stored("desired/units/db.yaml", "desired")) == ([], before)


def test_attempts_can_only_be_discarded_after_a_success(shop):
    deploy(declare(shop, "new", fails=True), exits=3)
    assert "never succeeded" in recover(shop, "new", "--unchanged", exits=1).stderr
    assert "no attempt" in recover(shop, "db", "--unchanged", exits=1).stderr


def test_a_failed_attempt_protects_its_producer_until_the_consumer_succeeds(shop):
    deploy(declare(declare(shop, "cache"), "app", uses=["db", "cache"], fails=True), exits=3)
    revert(shop)
    assert shop.reconcile("--allow-teardown", exits=3).verdicts()["cache"] == "pending-teardown"
    recover(shop, "app", "--retry")
    assert shop.reconcile("--allow-teardown").verdicts()["cache"] == "removed"


def test_removing_a_dependency_needs_no_execution(shop):
    deploy(declare(declare(shop, "queue"), "worker", dependsOn=["queue"]))
    deploy(declare(remove(shop.forget(), "queue"), "worker"))
    assert (shop.ran(), "queue" in cloud(shop)) == ([], False)


def test_tearing_down_everything_spares_the_producers_of_a_retained_unit_each_time(shop):
    deploy(declare(declare(shop, "app", uses=["db"], deletionPolicy="Retain"), "cdn"))
    for _ in range(2):
        report = shop.report(*TEARDOWN, exits=2)
        assert (report.verdicts()["app"], cloud(shop).keys()) == ("retained", {"app", "db"})
    assert shop.report(*TEARDOWN, "--allow-dependents").verdicts()["app"] == "released"
    assert cloud(shop).keys() == {"app"}


def test_a_script_is_torn_down_with_its_last_success(shop):
    deploy(declare(shop, "app", "billing", uses=["db"], fails=True), exits=3)
    report = deploy(remove(shop, "app"))
    assert cloud(shop).keys() == {"billing", "db"}
    assert "NYL-TEARDOWN-INCOMPLETE" in report.codes


def test_a_script_that_never_succeeded_is_torn_down_only_on_request(shop):
    deploy(declare(shop, "new", fails=True), exits=3)
    assert deploy(remove(shop, "new"), exits=2).verdicts()["new"] == "pending-teardown"
    assert shop.report(*TEARDOWN, exits=2).unit("new")["cause"] == "never-succeeded"
    assert "NYL-TEARDOWN-UNPROVEN" in shop.report("teardown", "-e", "dev", "--unit", "new").codes
    assert cloud(shop) == {}


@pytest.mark.parametrize("first_fails", [False, True])
def test_a_unit_that_takes_over_the_resource_of_a_leaving_one_keeps_it(shop, first_fails):
    deploy(declare(declare(shop, "cdn", "blue", idempotent=True), "next", "green"))
    if first_fails:
        deploy(declare(shop, "cdn", "green", fails=True, idempotent=True), exits=3)
    report = deploy(declare(remove(shop, "next"), "cdn", "green", version=2, idempotent=True), exits=2)
    assert (report.verdicts()["next"], cloud(shop)["green"]) == ("pending-teardown", 2)


@pytest.mark.parametrize("decommission", [False, True])
def test_a_resource_stays_while_a_retained_unit_uses_a_leaving_copy_of_its_unit(shop, decommission):
    deploy(declare(declare(shop, "copy", "db"), "backup", uses=["copy"], deletionPolicy="Retain"))
    if decommission:
        shop.report(*TEARDOWN, exits=2)
    else:
        deploy(remove(shop, "app", "db", "copy", "backup"), exits=2)
    assert cloud(shop).keys() == {"backup", "db"}


def test_a_rollback_to_before_a_name_was_reused_keeps_the_original_resource(shop):
    deploy(declare(shop, "cdn"))
    older = shop.git("rev-parse", "HEAD")
    deploy(declare(remove(shop, "cdn"), "old", "cdn", movedFrom="cdn"))
    deploy(declare(declare(shop, "old", "cdn"), "cdn", "cdn2"))
    assert shop.reconcile("--source", older, "--allow-teardown", exits=2).verdicts()["old"] == "pending-teardown"
    assert "cdn" in cloud(shop)


def test_services_with_one_teardown_text_are_told_apart_by_their_directories(shop):
    def service(name, teardown="rm -f nothing"):
        return declare(shop.write(f"{name}/README", ""), name, workingDir=name, teardown=teardown)

    service("blog")
    deploy(service("shop", "true"))
    service("shop")
    assert deploy(remove(shop, "blog")).verdicts()["blog"] == "removed"
    service("docs")
    report = deploy(remove(shop, "shop"), exits=2)
    (fix,) = [each["fix"] for each in report.diagnostics if "state forget" in each["fix"]]
    assert "nyl teardown -e dev --unit shop" in fix
    assert "`spec.claims`" in fix


@pytest.mark.parametrize("first", ["held", "decommission"])
def test_moving_a_unit_to_another_environment_keeps_the_resource(shop, first):
    deploy(declare(shop, "zone"))
    if first == "held":
        shop.nyl("hold", "-e", "dev", "--unit", "zone", "--reason", "Moving")
    declare(shop.environment("core", unitSelector={"matchLabels": {"in": "core"}}), "zone", environment="core")
    shop.initialise("core")
    if first == "held":
        shop.reconcile("-e", "core", "-e", "dev", exits=2)
        shop.nyl("resume", "-e", "dev", "--unit", "zone")
    report = shop.report(*TEARDOWN, exits=2) if first == "decommission" else deploy(shop, exits=2)
    assert "nyl state move -e core --from-environment dev --unit zone" in report.stdout
    shop.nyl("state", "forget", "-e", "dev", "--unit", "zone")
    assert "zone" in cloud(shop)


def test_a_failure_under_a_new_name_still_counts_once_the_rename_is_announced(shop):
    deploy(declare(remove(shop, "app"), "web", "app", version=2, uses=["db"], fails=True), exits=3)
    shop.git("checkout", "HEAD^", "--", "units/app.yaml")
    text = (shop.project / "units/app.yaml").read_text().replace("name: app", "name: web")
    deploy(remove(shop, "app").write("units/web.yaml", f"{text}  movedFrom: app\n"), exits=3)
    recover(shop, "web", "--retry")
    shop.reconcile()
    assert cloud(shop) == {"app": 1, "db": 1}


def test_a_failure_in_another_environment_still_counts_once_the_unit_is_moved(shop):
    deploy(declare(shop, "zone", idempotent=True))
    shop.environment("core", unitSelector={"matchLabels": {"in": "core"}})
    declare(shop, "zone", version=2, fails=True, idempotent=True, environment="core").initialise("core")
    shop.reconcile("-e", "core", exits=3)
    shop.nyl("state", "move", "-e", "core", "--from-environment", "dev", "--unit", "zone")
    deploy(declare(shop, "zone", idempotent=True, environment="core"), "-e", "core")
    assert cloud(shop)["zone"] == 1


def test_the_preview_of_tearing_down_everything_shows_the_spared_units(shop):
    deploy(declare(declare(shop, "backup", uses=["app"], deletionPolicy="Retain"), "web", uses=["app"]))
    preview = shop.plan("--teardown", "--all")
    assert {each["unit"] for each in preview.diagnostics if each["code"] == "NYL-TEARDOWN-HAS-DEPENDENTS"} == {
        "app",
        "db",
    }


def test_a_killed_run_of_another_environment_protects_the_producers_that_it_started_to_use(shop):
    deploy(declare(shop, "zone"))
    shop.environment("edge", unitSelector={"matchLabels": {"in": "edge"}})
    declare(shop, "cdn", environment="edge", values={"zone": from_unit("zone", "id", "dev")}).initialise("edge")
    die_in(shop, "after work on cdn", "reconcile", "-e", "edge")
    assert "NYL-TEARDOWN-HAS-DEPENDENTS" in deploy(remove(shop, "zone", "cdn"), exits=2).codes


def test_a_retained_unit_protects_its_producer_in_another_environment_after_its_own_is_torn_down(shop):
    shop.environment("edge", unitSelector={"matchLabels": {"in": "edge"}})
    declare(shop, "cdn", environment="edge", values={"db": from_unit("db", "id", "dev")}, deletionPolicy="Retain")
    declare(shop, "dns", environment="edge").initialise("edge").reconcile("-e", "edge")
    assert "--all --allow-dependents`" in shop.nyl("state", "delete", "-e", "edge", "--teardown", exits=1).stderr
    edge = ("teardown", "-e", "edge", "--all")
    assert shop.report(*edge).verdicts("edge") == {"cdn": "retained", "dns": "removed"}
    assert "--allow-dependents" in shop.report(*TEARDOWN, exits=2).stdout
    assert "db" in cloud(shop)
    assert shop.report(*edge, "--allow-dependents").verdicts("edge")["cdn"] == "released"


def test_a_removed_migration_without_a_teardown_does_not_protect_its_database(shop):
    deploy(shop.unit("migrate", labels={"in": "dev"}, forwardOnly=True, dependsOn=["db"]))
    assert deploy(remove(shop, "migrate", "app", "db")).verdicts()["db"] == "removed"


def test_a_rollback_skips_a_forward_only_unit_after_its_failure_was_retried(shop):
    deploy(declare(shop, "migrate", forwardOnly=True))
    older = shop.git("rev-parse", "HEAD")
    deploy(declare(shop, "migrate", version=2, fails=True, forwardOnly=True), exits=3)
    recover(shop, "migrate", "--retry")
    assert "NYL-UNIT-FORWARD-ONLY" in shop.forget().reconcile("--source", older).codes
    assert shop.ran() == []


def test_an_abandoned_teardown_is_an_attempt_that_an_operator_can_discard(shop):
    deploy(declare(shop, "cdn", teardown="false"))
    deploy(remove(shop, "cdn"), exits=3)
    assert "--abandon-teardown" in recover(shop, "cdn", "--unchanged", exits=1).stderr
    recover(shop, "cdn", "--abandon-teardown")
    recover(shop, "cdn", "--unchanged")
    revert(shop)
    assert (shop.reconcile().verdicts()["cdn"], shop.ran()) == ("current", [])


@pytest.mark.parametrize("destination", ["edge", "core"])
@pytest.mark.parametrize(
    "uses",
    [{"values": {"zone": from_unit("zone", "id", "dev")}}, {"dependsOn": [{"unit": "zone", "environment": "dev"}]}],
    ids=["reference", "dependsOn"],
)
def test_a_tombstone_protects_its_producer_wherever_that_moves(shop, uses, destination):
    for name in ("edge", "core"):
        shop.environment(name, unitSelector={"matchLabels": {"in": name}}).initialise(name)
    declare(declare(shop, "zone"), "cdn", environment="edge", deletionPolicy="Retain", **uses)
    deploy(shop, "-e", "dev", "-e", "edge")
    deploy(remove(shop, "cdn"), "-e", "edge")
    declare(shop, "zone", environment=destination).commit()
    shop.nyl("state", "move", "-e", destination, "--from-environment", "dev", "--unit", "zone")
    shop.reconcile("-e", destination)

    deletion = shop.nyl("state", "delete", "-e", destination, "--teardown", exits=2)
    assert deletion.stdout.startswith(f"state-delete {destination}: incomplete\n")
    refused = deploy(remove(shop, "zone"), "-e", destination, exits=2)
    assert "zone" in cloud(shop)
    assert "nyl state forget -e edge --unit cdn" in refused.stdout

    shop.nyl("state", "forget", "-e", "edge", "--unit", "cdn")
    shop.reconcile("-e", destination, "--allow-teardown")
    assert "zone" not in cloud(shop)
