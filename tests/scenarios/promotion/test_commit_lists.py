"""Which plans and promotions list commits, and where their list starts."""

import re

import pytest

from tests.support.worlds import pipeline
from tests.support.worlds.ci_clones import actions_checkout, serve_origin
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import PATH, release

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


def test_a_path_with_only_values_starts_at_its_previous_record(deployed):
    deployed.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}).commit("Follow main")
    assert listed(deployed, "promote", PATH, "--dry-run") == ["+ v2"]
    output = deployed.nyl("plan", *STAGING, "--promote", PATH).stdout
    assert re.findall(r"Adds \d|in the values of", output) == ["Adds 2", "Adds 1", "in the values of"]


def test_values_from_the_same_commits_as_the_source_are_listed_once(deployed):
    deployed.environment("staging", unitSelector={"matchLabels": {"in": "staging"}})
    release(deployed, "v3")
    assert listed(deployed, "plan", *STAGING, "--promote", PATH) == ["+ v3", "+ v2"]


def test_a_promotion_needs_no_network_operation_for_its_list(deployed):
    with serve_origin(deployed) as server:
        assert listed(deployed, "promote", PATH, "--dry-run", cwd=actions_checkout(deployed, server)) == ["+ v2"]
        assert server.round_trips() <= 3, "as with nyl 0.5.0"


def test_an_ordinary_plan_a_pull_request_and_a_plan_without_changes_list_nothing(reconciled):
    markdown = f"--report=markdown:{reconciled.tmp}/plan.md"
    reconciled.commit("Change nothing")
    assert listed(reconciled, "plan", "-e", "dev", "--source", "HEAD") == []
    reconciled.unit("web").commit("Add web")
    assert listed(reconciled, "plan", "-e", "dev", markdown) == ["+ Add web", "+ Change nothing"]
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
    assert "can differ from the list: db, dns, web, worker." in output
