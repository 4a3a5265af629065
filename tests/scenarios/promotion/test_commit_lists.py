"""Which plans and promotions list commits, and where their list starts."""

import re

import pytest

from tests.support.worlds import pipeline
from tests.support.worlds.ci_clones import actions_checkout, serve_origin
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import PATH, release
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

STAGING = ("-e", "staging")


def _deployed(world):
    """v1 runs in staging, and v2 is settled in dev."""
    pipeline.pending(world).reconcile(*STAGING)
    return world


@pytest.fixture
def deployed(tmp_path):
    return copied(tmp_path, _deployed)


def listed(world, *arguments, **options):
    """Return the sign and the title of each commit in a command's output."""
    output = world.nyl(*arguments, exits=(0, 2), **options).stdout
    return [" ".join(line) for line in re.findall(r"^  ([-+]) [0-9a-f]{8} (.*)", output, re.MULTILINE)]


def test_the_list_starts_at_the_last_run_and_not_at_the_last_promotion(deployed):
    assert listed(deployed, "promote", PATH) == ["+ v2"]
    release(deployed, "v3")
    assert listed(deployed, "plan", *STAGING, "--promote", PATH) == ["+ v3", "+ v2"]


def test_leaving_a_hotfix_adds_and_removes_commits(deployed):
    deployed.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}, allowUnprotectedSource=True)
    staging = (deployed.project / "environments/staging.yaml").read_text()
    deployed.git("checkout", "-q", "-f", "-b", "hotfix", "HEAD^")
    deployed.write("environments/staging.yaml", staging).unit("deploy", labels={"in": "staging"})
    deployed.commit("Hotfix", branch="hotfix")
    deployed.reconcile(*STAGING, "--source", "hotfix")
    deployed.git("checkout", "-q", "main")
    assert listed(deployed, "promote", PATH, "--dry-run") == ["- Hotfix", "+ v2"]


def test_a_path_with_only_values_has_a_list_of_its_own(deployed):
    deployed.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}).commit("Follow main")
    assert listed(deployed, "promote", PATH, "--dry-run") == ["+ v2"]
    output = deployed.nyl("plan", *STAGING, "--promote", PATH).stdout
    assert re.findall(r"Adds \d|in the values of", output) == ["Adds 2", "Adds 1", "in the values of"]


def test_values_from_the_same_commits_as_the_source_are_listed_once(deployed):
    deployed.environment("staging", unitSelector={"matchLabels": {"in": "staging"}})
    release(deployed, "v3")
    assert listed(deployed, "plan", *STAGING, "--promote", PATH) == ["+ v3", "+ v2"]


def test_a_shallow_clone_filters_a_list_with_one_more_fetch(deployed):
    deployed.write("README.md", "Shop").commit("Describe the shop")
    release(deployed, "v3")
    with serve_origin(deployed) as server:
        assert listed(deployed, "promote", PATH, "--dry-run", cwd=actions_checkout(deployed, server)) == [
            "+ v3",
            "+ v2",
        ]
        assert server.round_trips() <= 4


def test_an_ordinary_plan_a_pull_request_and_a_plan_without_changes_list_nothing(reconciled):
    markdown = f"--report=markdown:{reconciled.tmp}/plan.md"
    reconciled.commit("Change nothing")
    assert listed(reconciled, "plan", "-e", "dev", "--source", "HEAD") == []
    reconciled.unit("web").commit("Add web")
    assert listed(reconciled, "plan", "-e", "dev", markdown) == ["+ Add web"]
    for options in ((), ("--base", "main", markdown)):
        assert listed(reconciled, "plan", "-e", "dev", *options) == []


def test_a_unit_that_a_promotion_left_behind_is_named_after_the_next_promotion(deployed):
    deployed.unit("deploy", labels={"in": "staging"}, approval="manual").commit("Require an approval")
    deployed.reconcile()
    pipeline.promote(deployed)
    deployed.reconcile(*STAGING, exits=2)
    for version in ("v3", "v4"):
        release(deployed, version)
        assert "can differ from the list: deploy." in deployed.nyl("promote", PATH).stdout


def test_a_run_from_the_working_tree_counts_as_its_base(world):
    world.environment(allowUnprotectedSource=True).unit("web").initialise().reconcile()
    world.unit("web", script="true")
    assert listed(world, "plan", "-e", "dev", "--worktree", f"--report=markdown:{world.tmp}/plan.md") == []
    world.reconcile("--worktree")
    world.unit("db").commit("Add db")
    clone = world.clone("ci", "--depth=1")
    assert listed(world, "plan", "-e", "dev", "--source", "HEAD", cwd=clone) == ["+ Add db"]


def test_the_units_that_the_last_run_left_behind_are_named(world):
    world.environment().unit("api").unit("db").unit("dns").unit("web").initialise().reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "dns", "--reason", "Outage")
    world.unit("api", script="true").unit("db", script="true", approval="manual").unit("dns", script="true")
    world.unit("web", script="false").unit("worker", dependsOn=["web"]).commit()
    world.reconcile(exits=3)
    world.unit("web").commit()
    world.nyl("resume", "-e", "dev", "--unit", "dns")
    world.nyl("hold", "-e", "dev", "--unit", "api")
    output = world.nyl("plan", "-e", "dev", "--source", "HEAD", exits=2, cwd=world.clone("ci", "--depth=1")).stdout
    assert "can differ from the list: db, web, worker." in output
    assert "Adds 1 commit in dns" in output


def services(world, **staging):
    """Deploy `portal` and `billing` to staging, each with an image from dev."""
    names = ("portal", "billing")
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    world.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}, **staging)
    pipeline.declare_path(
        world, values={name: {"select": {"unit": f"{name}-image", "output": "tag"}} for name in names}
    )
    for name in names:
        build(world, name, "1").unit(name, labels={"in": "staging"}, values={"tag": {"fromPromotion": {"value": name}}})
    world.initialise("dev", "staging").reconcile()
    pipeline.promote(world)
    world.reconcile(*STAGING)
    return world


def build(world, name, tag):
    return world.unit(f"{name}-image", labels={"in": "dev"}, writes={"tag": tag})


def change_everything_while_billing_is_held(world):
    world.nyl("hold", *STAGING, "--unit", "billing")
    build(world, "portal", "2").commit("Portal")
    build(world, "billing", "2").commit("Billing")
    world.write("README.md", "Shop").commit("Readme")
    world.reconcile()


@pytest.mark.parametrize("staging", [{"source": {"fromPromotion": {"path": PATH}}}, {}], ids=["source", "values"])
def test_only_the_commits_of_changing_units_are_listed(world, staging):
    change_everything_while_billing_is_held(services(world, **staging))
    assert listed(world, "plan", *STAGING, "--promote", PATH) == ["+ Portal"]
    promotion = world.nyl("promote", PATH)
    assert "Held back until `nyl resume`: 1 commit in billing." in promotion.stdout
    assert "Not listed: 1 commit without changes to these units." in promotion.stdout
    assert "are held, and keep their versions: billing." in promotion.stdout + promotion.stderr
    (resume,) = re.findall("`nyl (resume .*?)`", promotion.stdout + promotion.stderr)
    world.nyl(*resume.split())
    assert world.reconcile(*STAGING).verdicts("staging") == {"portal": "executed", "billing": "executed"}


def test_a_resumed_unit_has_a_list_of_its_own(world):
    change_everything_while_billing_is_held(services(world, source={"fromPromotion": {"path": PATH}}))
    pipeline.promote(world)
    world.reconcile(*STAGING, exits=2)
    world.nyl("resume", *STAGING, "--unit", "billing")
    markdown = f"--report=markdown:{world.tmp}/plan.md"
    assert listed(world, "plan", *STAGING, markdown) == ["+ Billing"]
    build(world, "portal", "3").commit("Search")
    world.reconcile()
    assert listed(world, "promote", PATH) == ["+ Search", "+ Billing"]
    assert listed(world, "plan", *STAGING, markdown) == ["+ Search", "+ Billing"]


def test_a_path_with_only_values_starts_at_the_deployed_record(world):
    services(world)
    for tag, expected in (("2", ["+ Portal 2"]), ("3", ["+ Portal 3", "+ Portal 2"])):
        build(world, "portal", tag).commit(f"Portal {tag}")
        world.reconcile()
        assert listed(world, "promote", PATH) == expected


def test_a_fingerprint_lists_every_commit(world):
    world.environment().unit("web", fingerprint=["cat", "VERSION"]).write("VERSION", "1").initialise().reconcile()
    world.write("VERSION", "2").commit("Version")
    world.unit("web", fingerprint=["cat", "VERSION"], script="true").commit("Script")
    assert listed(world, "plan", "-e", "dev", "--source", "HEAD") == ["+ Script", "+ Version"]


def test_a_deleted_file_and_the_environment_count_in_a_project_directory(tmp_path):
    world = World(tmp_path, folder="deploy").environment()
    world.unit("web", files=["scripts/web.sh", "site/*"]).write("site/a", "").write("site/b", "")
    world.initialise().reconcile()
    world.remove("site/b").commit("Delete a page")
    world.write("site/a", "Shop").commit("Edit a page")
    world.write("README.md", "Shop").commit("Readme")
    world.environment(values={"size": "large"}).commit("Environment")
    world.write("nyl.toml", "# Settings\n").commit("Settings")
    expected = ["+ Settings", "+ Environment", "+ Edit a page", "+ Delete a page"]
    assert listed(world, "plan", "-e", "dev", "--source", "HEAD") == expected
