"""`nyl resume` keeps a rolled-back unit held until its source has changed it."""

import pytest

from tests.support import tools
from tests.support.printed_commands import commands, fix_of, paste
from tests.support.worlds.declarations import resource
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.rollbacks import HELD, MAILER, SOURCES, WAITS, Services, broken, published
from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.trees import WEB

long = pytest.mark.long
SECRET_HELD = "NYL-SECRET-HELD"
SECRETS = "mailer/secrets.yaml"
MODULE = 'terraform {{\n  backend "local" {{}}\n}}\nresource "terraform_data" "queue" {{ input = "{}" }}\n'


def resume(world, *options, **settings):
    return world.report("resume", "-e", "prod", *MAILER, *options, **settings)


def refusal(world, *options, **settings):
    before = world.state("desired", "prod")
    report = resume(world, *options, exits=2, **settings)
    assert "still has the version that was rolled back" in report.diagnostics[-1]["message"]
    assert world.state("desired", "prod") == before
    return fix_of(report, HELD)


def rolled_back(tmp_path, source="branch"):
    world = broken(tmp_path, source)
    world.roll_back(*MAILER)
    return world


def following_checkout(world):
    """Declare `prod` without a source, so that it deploys the checked-out commit."""
    world.environment("prod").initialise("prod").release()
    return world


def test_another_teams_merge_cannot_deploy_the_bug_before_the_fix(tmp_path):
    world = rolled_back(tmp_path)
    world.services(portal="v3").commit()

    refusal(world)
    world.release(exits=WAITS)
    assert world.both() == "v1 v3"

    world.services(mailer="v4").commit()
    resume(world)
    world.release()
    assert world.both() == "v4 v3"


@long
def test_the_printed_command_ends_a_false_alarm(tmp_path):
    world = rolled_back(tmp_path)

    paste(world, *commands(refusal(world)), "nyl reconcile -e prod")

    assert world.both() == "v2 v2"


@long
def test_a_promoted_environment_waits_for_the_promotion_of_the_fix(tmp_path):
    world = rolled_back(tmp_path, "promotion")
    world.services(mailer="v3").commit()
    assert refusal(world).startswith("promote a fix")

    world.release()
    resume(world)


@long
def test_one_fix_resumes_all_units_of_a_rollback(tmp_path):
    world = broken(tmp_path)
    world.roll_back(*MAILER, "--unit", "portal")
    refusal(world)

    world.services(portal="v3").commit()
    resume(world)

    assert world.holds() == set()


@long
def test_the_fix_of_one_rollback_does_not_end_another(tmp_path):
    world = rolled_back(tmp_path)
    world.roll_back("--unit", "portal")
    world.services(portal="v3").commit()

    refusal(world, "--unit", "portal")


@long
@pytest.mark.parametrize("finishes", [True, False])
def test_a_second_rollback_still_keeps_out_the_version_that_the_first_undid(tmp_path, finishes):
    world = Services(tmp_path).script("mailer", "v1", after=f"test ! -e '{tmp_path}/outage'", idempotent=True).declare()
    oldest = world.git("rev-parse", "HEAD")
    for version in ("v2", "v3"):
        world.services(mailer=version).release()
    world.roll_back(*MAILER)
    if not finishes:
        (tmp_path / "outage").touch()
    world.roll_back(*MAILER, "--revision", oldest, exits=0 if finishes else 3)

    refusal(world)


@long
def test_a_fix_that_is_rolled_back_too_needs_another_fix(tmp_path):
    world = rolled_back(tmp_path)
    world.services(mailer="v3").commit()
    resume(world)
    world.release()
    world.roll_back(*MAILER)

    refusal(world)
    world.services(mailer="v4").commit()
    resume(world)


@long
def test_a_failed_release_stays_out_until_it_is_reverted(tmp_path):
    world = Services(tmp_path).services(mailer="v1").declare()
    world.services(mailer="bad").release(exits=3)
    world.roll_back(*MAILER)

    refusal(world)
    world.services(mailer="v1").commit()
    resume(world)


@long
def test_an_unfinished_rollback_can_be_withdrawn(tmp_path):
    world = Services(tmp_path).script("mailer", "v1", approval="manual").environment("prod", source=SOURCES["branch"])
    world.initialise("prod").release("--approve-all")
    world.script("mailer", "v2", approval="manual").release("--approve-all")
    world.roll_back(*MAILER, exits=2)

    resume(world)

    assert (world.live("mailer"), world.holds()) == ("v2", set())


@long
@pytest.mark.parametrize("removal", ["commit", "command"])
def test_a_unit_that_awaits_its_teardown_needs_no_fix(tmp_path, removal):
    world = Services(tmp_path).script("mailer", "v1", teardown={"command": "true"}).declare()
    world.script("mailer", "v2", teardown={"command": "true"}).release()
    world.roll_back(*MAILER)
    if removal == "commit":
        world.remove("units/mailer.yaml").commit()
    else:
        world.nyl("teardown", "-e", "prod", *MAILER, "--yes")

    resume(world)


@long
def test_the_command_that_deleting_the_state_prints_needs_no_fix(tmp_path):
    world = rolled_back(tmp_path)
    refused = world.report("state", "delete", "-e", "prod", "--teardown", "--yes", exits=None)

    paste(world, *commands(fix_of(refused, "NYL-STATE-IN-USE")))

    assert world.holds() == set()


@long
def test_the_branch_counts_and_not_an_outdated_shallow_clone(tmp_path):
    world = following_checkout(Services(tmp_path).services(mailer="v1"))
    before_bug = world.clone("before", "--depth=1")
    world.services(mailer="v2").release()
    before_fix = world.clone("laptop", "--depth=1")
    world.roll_back(*MAILER)

    refusal(world, cwd=before_bug)
    world.services(mailer="v3").commit()
    resume(world, cwd=before_fix)


@long
def test_a_fix_on_another_branch_counts_once_it_is_merged(tmp_path):
    world = following_checkout(Services(tmp_path).services(mailer="v1"))
    world.services(mailer="v2").release()
    world.roll_back(*MAILER)
    world.git("checkout", "-b", "fix")
    world.services(mailer="v3").commit(branch="fix")

    refusal(world)
    world.git("push", "origin", "fix:main")
    world.services(portal="unmerged").commit(branch="fix")
    resume(world)


@long
def test_the_default_branch_has_the_pin_that_counts(tmp_path):
    def pin(version):
        commit = world.services(mailer=version).commit()
        world.environment("prod", source={"revision": "main", "commit": commit}).commit()

    world = following_checkout(Services(tmp_path).services(mailer="v1"))
    pin("v2")
    world.release()
    world.roll_back(*MAILER)
    outdated = world.clone("laptop")
    world.services(mailer="v3").commit()

    assert refusal(world).startswith("pin a fix")
    pin("v3")
    resume(world, cwd=outdated)


@long
@pytest.mark.parametrize("fix", ["v1", "v3"], ids=["revert", "edit"])
def test_a_file_that_the_script_reads_without_listing_it_can_have_the_fix(tmp_path, fix):
    world = Services(tmp_path).write("page.txt", "v1")
    following_checkout(world.unit("mailer", script=f"cat page.txt > '{tmp_path}/mailer-prod'", idempotent=True))
    world.write("page.txt", "v2").release()
    world.roll_back(*MAILER)
    assert world.live("mailer") == "v1"

    refusal(world)
    world.write("page.txt", fix).commit()
    resume(world)


@long
def test_the_fix_can_be_in_a_file_that_only_the_broken_script_reads(tmp_path):
    world = following_checkout(Services(tmp_path).services(mailer="v1"))
    world.write("page.txt", "v2").script("mailer", "v2", after="cat page.txt", idempotent=True).release()
    world.roll_back(*MAILER)

    world.write("page.txt", "v3").commit()
    resume(world)


@long
def test_a_publication_is_resumed_because_any_file_may_have_its_fix(tmp_path):
    world = PublicationWorld(tmp_path).initialise()
    world.reconcile()
    extra = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: broken}\n"
    good = (world.project / WEB).read_text()
    world.write(WEB, good + extra).commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--yes", "--unit", "kubernetes")
    world.write(WEB, good + extra.replace("broken", "fixed")).commit()

    world.nyl("resume", "-e", "dev", "--unit", "kubernetes")
    world.reconcile()

    assert "name: fixed" in published(world)


def terraform(world, version):
    tools.tofu()
    spec = {"source": {"path": "mailer"}, "backend": {"path": str(world.tmp / "mailer.tfstate")}}
    world.write("units/mailer.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "mailer", spec))
    secrets = 'output "secrets" { value = filemd5("${path.module}/secrets.yaml") }\n'
    return world.write("mailer/main.tf", MODULE.format(version) + secrets)


def listing_script(world, version):
    return world.script("mailer", version, idempotent=True, files=[SECRETS])


def reading_script(world, version):
    return world.script("mailer", version, after=f"cat {SECRETS}", idempotent=True)


@long
@pytest.mark.parametrize("declare", [terraform, listing_script, reading_script])
def test_a_rotation_in_the_units_own_file_waits_for_the_fix(tmp_path, declare):
    world = Services(tmp_path)
    encrypt(world, SECRETS, "password: old\n")
    following_checkout(declare(world, "v1"))
    declare(world, "v2").release()
    world.roll_back(*MAILER)
    refusal(world)
    set_secret(world, SECRETS, "token", "added")
    world.commit()
    assert SECRET_HELD not in world.status().codes

    set_secret(world, SECRETS, "password", "new")
    world.commit()
    for report in (world.plan("-e", "prod"), world.reconcile("-e", "prod", exits=WAITS), world.status()):
        [warning] = (each for each in report.diagnostics if each["code"] == SECRET_HELD)
        assert f"password in {SECRETS}" in warning["message"]
    refusal(world)

    declare(world, "v1").commit()
    paste(world, *commands(warning["fix"]))
    assert world.reconcile("-e", "prod").verdicts("prod") == {"mailer": "executed"}
