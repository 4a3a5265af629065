"""`nyl rollback --unit` restores one service and holds it, while the others keep deploying."""

import pytest

from tests.support import tools
from tests.support.printed_commands import commands, fix_of, paste
from tests.support.worlds import passwords, pipeline
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.publications import IMAGE, PublicationWorld
from tests.support.worlds.rollbacks import HELD, MAILER, SOURCES, WAITS, Services, broken, published
from tests.support.worlds.trees import WEB

long = pytest.mark.long


@pytest.mark.parametrize("source", ["branch", pytest.param("promotion", marks=long)])
def test_the_other_units_keep_deploying_until_the_fix_is_resumed(tmp_path, source):
    world = broken(tmp_path, source)

    restored = world.roll_back(*MAILER)
    assert (world.both(), world.ran()) == ("v1 v2", ["mailer"])
    assert "This holds mailer until `nyl resume`" in restored.stderr

    world.services(portal="v3").release(exits=WAITS)
    assert world.both() == "v1 v3"

    world.services(mailer="v4").release(exits=WAITS)
    paste(world, *commands(fix_of(restored, HELD)), "nyl reconcile -e prod")
    assert world.both() == "v4 v3"


@long
@pytest.mark.parametrize("source", ["branch", "promotion"])
def test_it_passes_a_freeze_and_keeps_it(tmp_path, source):
    world = broken(tmp_path, source)
    world.nyl("freeze", "-e", "prod", "--reason", "Audit", "--until", "2099-01-08T09:00+01:00")

    world.roll_back(*MAILER)

    assert world.both() == "v1 v2"
    assert "NYL-ENVIRONMENT-FROZEN" in world.status().codes
    assert "frozen until 2099-01-08T08:00:00Z; Audit" in world.nyl("history", "-e", "prod").stdout


@long
def test_its_plan_lists_only_the_commits_of_the_unit(tmp_path):
    world = Services(tmp_path).services(mailer="v1", portal="v1").declare()
    (world.project / "README").write_text("Unrelated")
    world.commit("Add a README")
    world.services(mailer="v2").release()

    plan = world.nyl("rollback", "-e", "prod", *MAILER, "--dry-run")

    assert "Removes 1 commit in mailer" in plan.stdout
    assert "Add a README" not in plan.stdout


@long
def test_the_status_its_page_and_a_plan_show_the_rollback(tmp_path):
    world = broken(tmp_path)
    world.roll_back(*MAILER, "--reason", "Mails are empty")

    status = world.nyl("status", "-e", "prod", "--report", f"html:{tmp_path}/page.html", exits=WAITS)
    world.nyl("plan", "-e", "prod", "--report", f"markdown:{tmp_path}/comment.md", exits=WAITS)

    for shown in (
        status.stdout + status.stderr,
        *((tmp_path / name).read_text() for name in ("page.html", "comment.md")),
    ):
        for text in ("rolled back to commit", "Mails are empty", "first merge the fix"):
            assert text in " ".join(shown.split())


@long
def test_a_printed_step_survives_other_releases_and_expires_with_the_fix(tmp_path):
    world = broken(tmp_path)
    step = world.roll_back(*MAILER, "--dry-run").stderr.splitlines()[-1]
    assert world.holds() == set()
    world.services(portal="v3").release()

    paste(world, step)
    paste(world, step)
    assert (world.both(), world.ran()) == ("v1 v3", ["portal", "mailer"])

    world.services(mailer="v4").commit()
    world.nyl("resume", "-e", "prod", *MAILER)
    world.release()
    assert "expired" in paste(world, step, exits=2).diagnostics[-1]["message"]


@long
def test_a_whole_rollback_still_undoes_the_last_release(tmp_path):
    world = broken(tmp_path)
    world.roll_back(*MAILER)

    world.roll_back(exits=WAITS)

    assert world.both() == "v1 v1"


@long
@pytest.mark.parametrize("fix", ["v3", "bad"])
def test_a_rollback_after_the_resume_does_not_return_to_the_bug(tmp_path, fix):
    world = broken(tmp_path)
    world.roll_back(*MAILER)
    world.services(mailer=fix).commit()
    world.nyl("resume", "-e", "prod", *MAILER)
    world.reconcile("-e", "prod", exits=(0, 3))
    if fix == "bad":
        assert "--unit mailer" in fix_of(world.status(), "NYL-ROLLBACK-REFUSED")

    paste(world, *commands(world.refusal()["fix"]))

    assert world.both() == "v1 v2"


@long
def test_the_pause_of_a_whole_rollback_remains(tmp_path):
    world = broken(tmp_path)
    world.services(portal="v3").release()
    world.roll_back()

    world.roll_back(*MAILER)

    assert world.both() == "v1 v2"
    assert "NYL-ENVIRONMENT-PAUSED" in world.report("reconcile", "-e", "prod", exits=2).codes
    assert world.both() == "v1 v2"


@long
def test_readers_follow_but_a_migration_is_held_and_a_possible_one_waits(tmp_path):
    world = Services(tmp_path).build("v1").reads_image("mailer", idempotent=True)
    world.reads_image("migrate", forwardOnly=True).reads_image("grant", forwardOnly=None).declare()
    world.build("v2").release()

    stopped = paste(world, *commands(world.refusal(*MAILER)["fix"]), exits=2)
    assert [world.images(name)[2:] for name in ("mailer", "migrate", "grant")] == [["v1"], [], []]
    assert world.holds() == {"build", "migrate"}

    paste(world, *commands(fix_of(stopped, "NYL-APPROVAL-MISSING")))
    assert (world.images("grant"), world.images("migrate")) == (["v1", "v2", "v1"], ["v1", "v2"])

    world.nyl("reconcile", "-e", "prod", "--unit", "migrate", "--reapply", "--reason", "Still held", exits=2)

    world.nyl("resume", "-e", "prod", "--unit", "build", "--end-rollback")
    assert world.holds() == set()


@long
def test_naming_a_script_approves_its_older_version(tmp_path):
    world = Services(tmp_path).script("mailer", "v1", forwardOnly=None).declare()
    world.script("mailer", "v2", forwardOnly=None).release()

    world.roll_back(*MAILER)

    assert world.live("mailer") == "v1"


@long
def test_a_reader_keeps_its_deployed_version(tmp_path):
    world = Services(tmp_path).build("v1").reads_image("mailer", idempotent=True).declare()
    world.build("v2").release()
    world.script("mailer", "unreleased", values={"image": from_unit("build", "image")}).services(portal="v1")
    world.release("--unit", "portal")

    world.roll_back("--unit", "build")

    assert world.images("mailer") == ["v1", "v2", "v1"]


@long
def test_a_promoted_value_is_restored_and_its_migration_held(tmp_path):
    world = Services(tmp_path)
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    world.environment("prod", unitSelector={"matchLabels": {"in": "prod"}})
    pipeline.declare_path(world, to={"environment": "prod"})
    script = f"grep -o 'image-v[0-9]' \"$NYL_INPUTS\" >> '{world.tmp}/'$1-prod"
    values = {"image": {"fromPromotion": {"value": "image"}}}
    for name, spec in {"mailer": {"idempotent": True}, "migrate": {"forwardOnly": True}}.items():
        world.unit(name, labels={"in": "prod"}, script=script, arguments=[name], values=values, **spec)
    world.unit("build", labels={"in": "dev"}, writes={"image": "image-v1"}).initialise("dev", "prod").release()
    world.unit("build", labels={"in": "dev"}, writes={"image": "image-v2"}).release()

    world.roll_back(*MAILER)
    world.unit("build", labels={"in": "dev"}, writes={"image": "image-v3"}).release(exits=WAITS)

    assert (world.images("mailer"), world.images("migrate")) == (["v1", "v2", "v1"], ["v1", "v2"])


@long
def test_a_version_that_the_source_stage_rolled_back_is_rejected(tmp_path):
    world = Services(tmp_path).services(mailer="v1").declare("promotion")
    good = world.services(mailer="v2").commit()
    world.reconcile()
    bad = world.services(mailer="v3").commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", *MAILER, "--yes")
    world.nyl("resume", "-e", "dev", *MAILER, "--end-rollback")

    pipeline.promote(world, "--revision", good, "--reason", "release")
    refused = pipeline.promote(world, "--revision", bad, "--reason", "release", exits=2)
    assert "dev has rolled back its version of mailer" in refused.diagnostics[-1]["message"]

    paste(world, commands(refused.diagnostics[-1]["fix"])[-1], "nyl reconcile -e prod")
    assert world.live("mailer") == "v3"


@long
def test_a_failed_rollback_stays_held_and_the_status_repeats_it(tmp_path):
    world = Services(tmp_path)
    outage = tmp_path / "outage"
    world.script("mailer", "v1", after=f"test ! -e '{outage}'", idempotent=True).declare()
    world.services(mailer="v2").release()
    outage.touch()
    world.roll_back(*MAILER, exits=3)
    outage.unlink()

    [repeat] = commands(fix_of(world.status(), HELD))
    assert paste(world, f"{repeat} --yes").verdicts("prod") == {"mailer": "executed"}
    assert "nyl resume" in fix_of(world.status(), HELD)


@long
def test_a_terraform_deletion_waits_for_the_printed_approval(tmp_path):
    tools.tofu()
    world = Services(tmp_path).services(portal="v1").environment("prod", source=SOURCES["branch"])
    backend = {"path": str(tmp_path / "mailer.tfstate")}
    spec = {"source": {"path": "mailer"}, "backend": backend}
    world.write("units/mailer.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "mailer", spec))
    module = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "queue" {}\n'
    world.write("mailer/main.tf", module).initialise("prod").release()
    world.write("mailer/main.tf", module + 'resource "terraform_data" "disk" {}\n').services(portal="v2").release()

    stopped = world.roll_back(*MAILER, exits=2)
    assert "disk" in (tmp_path / "mailer.tfstate").read_text()
    assert "unfinished" in str(world.status().diagnostics)

    [approval] = commands(fix_of(stopped, "NYL-APPROVAL-MISSING"))
    paste(world, approval)
    assert ("disk" in (tmp_path / "mailer.tfstate").read_text(), world.live("portal")) == (False, "v2")


@long
def test_a_tree_follows_its_restored_image_and_keeps_deploying(tmp_path):
    world = PublicationWorld(tmp_path).initialise()
    world.reconcile()
    world.image("registry.example.com/web:broken").commit()
    world.reconcile()
    rollback = ("rollback", "-e", "dev", "--yes", "--unit")
    assert "builds its image" in fix_of(world.report(*rollback, "web", exits=1), "NYL-UNIT-UNKNOWN")

    refused = world.report(*rollback, "kubernetes", exits=2)
    paste(world, commands(refused.diagnostics[-1]["fix"])[0])

    assert IMAGE in published(world)
    assert world.report("status", "-e", "dev", exits=WAITS).verdicts("dev") == {
        "image": "held",
        "kubernetes": "current",
    }


@long
def test_a_publication_is_rendered_from_its_own_commit(tmp_path):
    world = PublicationWorld(tmp_path).initialise()
    world.reconcile()
    extra = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: broken}\n"
    world.write(WEB, (world.project / WEB).read_text() + extra).commit()
    world.reconcile()
    assert "name: broken" in published(world)

    world.nyl("rollback", "-e", "dev", "--yes", "--unit", "kubernetes")

    assert "name: broken" not in published(world)


def rolled_back_login(tmp_path, redeploy):
    world = passwords.project(tmp_path)
    (world if redeploy else passwords.manual(world)).initialise().reconcile()
    passwords.web(world, 2).commit()
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--unit", "web", "--yes")
    passwords.rotate(world)
    return world


@long
def test_a_rotation_reruns_the_restored_version(tmp_path):
    world = rolled_back_login(tmp_path, redeploy=True)
    assert world.report("plan", "-e", "dev", exits=WAITS).verdicts("dev")["web"] != "held"

    assert HELD in world.reconcile().codes

    assert passwords.live(world) == ("new-password", 1)
    assert world.reconcile(exits=WAITS).verdicts("dev") == {"db": "current", "web": "held"}


@long
def test_the_printed_reapply_reruns_the_restored_version(tmp_path):
    world = rolled_back_login(tmp_path, redeploy=False)

    passwords.paste_fix(world, world.reconcile(exits=WAITS))

    assert (passwords.live(world), world.ran()) == (("new-password", 1), ["db", "web"])


def test_a_reapply_repeats_the_restored_version_and_keeps_the_hold(tmp_path):
    world = broken(tmp_path)
    world.roll_back(*MAILER)
    world.forget()

    world.nyl("reconcile", "-e", "prod", *MAILER, "--reapply", "--reason", "New password")

    assert (world.both(), world.ran(), world.holds()) == ("v1 v2", ["mailer"], {"mailer"})


@long
def test_after_a_resume_without_a_fix_the_whole_release_can_be_rolled_back(tmp_path):
    world = broken(tmp_path)
    world.roll_back(*MAILER)
    paste(world, "nyl resume -e prod --unit mailer --end-rollback", "nyl reconcile -e prod")

    world.roll_back()

    assert world.both() == "v1 v1"


@long
def test_an_outdated_shallow_clone_restores_the_unit(tmp_path):
    world = broken(tmp_path)
    clone = world.clone("laptop", "--depth=1")
    world.services(mailer="v3", portal="v3").release()

    world.roll_back(*MAILER, cwd=clone)

    assert world.both() == "v2 v3"
