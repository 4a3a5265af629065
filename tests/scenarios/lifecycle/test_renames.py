"""Renaming units and environments, and moving units between environments."""

import json
from pathlib import Path
from typing import Any

import pytest

from nyl.git.remote.remotes import FETCH_OPTIONS
from tests.scenarios.lifecycle.logged_units import declare, results
from tests.support import tools
from tests.support.faults.crashes import die_in
from tests.support.faults.flaky_git import BRIEF, FlakyGit
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.world import World


def rename(world: World, **spec: Any) -> World:
    declare(world, "assets", movedFrom="bucket", **spec).commit()
    return world


def observed(world: World, unit: str, environment: str = "dev") -> tuple[str, Any]:
    document = world.stored(f"observed/units/{unit}.yaml", environment=environment)
    return document["unit"]["uid"], document["receipt"]


@pytest.fixture
def deployed(tmp_path: Path) -> World:
    return copied(tmp_path, _deployed)


def _deployed(world: World) -> World:
    declare(world.environment(), "bucket").initialise().reconcile()
    return world.forget()


def test_rename_keeps_uid_and_receipt_and_is_reported_once(deployed: World) -> None:
    before = observed(deployed, "bucket")
    planned = rename(deployed).plan("--fail-on-leaving", exits=0).environment()["units"]
    assert [(name, each["action"], each["movedFrom"]) for name, each in planned.items()] == [
        ("assets", "none", "bucket")
    ]
    assert (
        "moved from bucket" in deployed.nyl("plan", "-e", "dev", "--report", f"markdown:{deployed.tmp}/plan.md").stdout
    )
    assert "1 moved" in (deployed.tmp / "plan.md").read_text()
    assert "moved from bucket" in deployed.nyl("status", "-e", "dev").stdout
    assert results(deployed, "--allow-teardown") == {"assets": "current"}
    assert 'moved: {"bucket":"assets"}' in deployed.message()
    assert (observed(deployed, "assets"), deployed.ran()) == (before, [])
    assert deployed.reconcile().environment()["written"] == []


def test_reverted_rename_moves_the_unit_back(deployed: World) -> None:
    uid, _ = observed(deployed, "bucket")
    results(rename(deployed, values={"size": 2}))
    declare(deployed, "assets", values={"size": 2}).commit()
    results(deployed)
    assert deployed.stored("desired/units/assets.yaml", "desired")["formerNames"] == ["bucket"]
    declare(deployed, "bucket").commit()
    assert results(deployed, "--allow-teardown") == {"bucket": "executed"}
    assert (observed(deployed, "bucket")[0], deployed.ran()) == (uid, ["+bucket", "+bucket"])
    assert deployed.reconcile().environment()["written"] == []


def test_reused_name_is_another_unit(deployed: World) -> None:
    results(rename(deployed))
    declare(declare(deployed, "assets"), "bucket", "other").commit()
    results(deployed)
    deployed.forget().remove("units/bucket.yaml").commit()
    assert results(deployed, "--allow-teardown") == {"bucket": "current", "assets": "removed"}


def test_environment_may_skip_the_renames_in_a_list(deployed: World) -> None:
    declare(rename(deployed), "media", movedFrom=["bucket", "assets"]).commit()
    assert results(deployed, "--allow-teardown") == {"media": "current"}
    assert (results(rename(deployed), "--allow-teardown"), deployed.ran()) == ({"assets": "current"}, [])


@pytest.mark.parametrize("spec", [{"movedFrom": "assets"}, {}])
def test_skipped_renames_are_read_from_the_history_of_a_shallow_clone(deployed: World, spec: dict[str, str]) -> None:
    declare(rename(deployed), "media", movedFrom="assets").commit()
    declare(deployed, "media", values={"size": 2}, **spec).commit()
    clone = deployed.clone("ci", "--depth=1", "--no-local")
    assert deployed.reconcile("--allow-teardown", cwd=clone).verdicts() == {"media": "executed"}
    assert deployed.ran() == ["+bucket"]


@pytest.mark.long
def test_a_new_unit_deploys_although_the_history_of_renames_cannot_be_fetched(deployed: World) -> None:
    declare(deployed.remove("units/bucket.yaml"), "queue", resource="queue")
    for _ in range(8):
        deployed.commit()
    clone, git = deployed.clone("ci", "--depth=1", "--no-local"), FlakyGit(deployed)
    # An earlier fetch of the same depth has `--filter` before these options, and is required.
    git.fail(BRIEF, f"fetch {' '.join(FETCH_OPTIONS)} --depth=32")
    report = deployed.reconcile(cwd=clone, environ=git.environ, exits=2, hurries=True)
    assert (report.verdicts()["queue"], git.has_recovered, deployed.ran()) == ("executed", True, ["+queue"])


def test_environment_without_the_old_name_creates_the_unit(world: World) -> None:
    assert results(rename(world.environment()).initialise()) == {"assets": "executed"}


@pytest.mark.parametrize("policy", ["Teardown", "Retain"])
def test_unit_that_already_left_returns_under_the_new_name(world: World, policy: str) -> None:
    declare(world.environment(), "bucket", deletionPolicy=policy).initialise().reconcile()
    world.remove("units/bucket.yaml").commit()
    world.reconcile(exits=(0, 2))
    assert results(rename(world), "--allow-teardown") == {"assets": "current"}
    assert world.reconcile().environment()["written"] == []


@pytest.mark.parametrize("options", [["--leaving", "--allow-teardown"], ["--unit", "other"]])
def test_partial_run_records_the_rename_of_a_blocked_unit(deployed: World, options: list[str]) -> None:
    before = observed(deployed, "bucket")
    results(rename(deployed.unit("other").unit("gate"), dependsOn=["gate"]), *options)
    assert observed(deployed, "assets") == before


@pytest.mark.parametrize("name", ["bucket", "assets"])
def test_hold_on_either_name_carries_over(deployed: World, name: str) -> None:
    rename(deployed, values={"size": 2}).nyl("hold", "-e", "dev", "--unit", name, "--reason", "incident")
    assert results(deployed, exits=2) == {"assets": "held"}
    deployed.nyl("resume", "-e", "dev", "--unit", "assets")
    assert results(deployed) == {"assets": "executed"}


def test_drift_observation_carries_over(world: World) -> None:
    declare(world.environment(driftRepair="manual"), "bucket", verify=["sh", "-c", "exit 2"]).initialise().reconcile()
    world.nyl("verify", "-e", "dev", exits=3)
    rename(world).reconcile(exits=2)
    assert results(world, exits=2) == {"assets": "drifted"}


def test_failure_carries_over(world: World) -> None:
    (world.tmp / "home/fail").touch()
    declare(world.environment(), "bucket").initialise().reconcile(exits=3)
    assert results(rename(world.forget()), exits=3) == {"assets": "failed"}
    assert world.ran() == []


def test_consumers_stay_current_and_are_torn_down_first(deployed: World) -> None:
    declare(deployed, "cdn", "cdn", dependsOn=["bucket"])
    declare(deployed, "web", "web", values={"id": from_unit("bucket", "id")}).commit()
    deployed.reconcile()
    declare(deployed.remove("units/cdn.yaml"), "web", "web", values={"id": from_unit("assets", "id")})
    assert results(rename(deployed), exits=2) == {"assets": "current", "web": "current", "cdn": "pending-teardown"}
    deployed.forget().remove("units").commit()
    deployed.reconcile("--allow-teardown", "--concurrency", "1")
    assert deployed.ran() == ["-cdn", "-web", "-bucket"]


def test_consumer_in_another_environment_stays_current_and_protects_its_producer(world: World) -> None:
    for name in ("dev", "apps"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    declare(world, "web", "web", labels={"in": "apps"}, values={"id": from_unit("bucket", "id", "dev")})
    declare(world, "bucket", labels={"in": "dev"}).initialise("dev", "apps").reconcile("-e", "dev", "-e", "apps")
    declare(world, "web", "web", labels={"in": "apps"}, values={"id": from_unit("assets", "id", "dev")})
    rename(world.forget(), labels={"in": "dev"}).nyl("status", "-e", "apps")
    world.reconcile()
    assert "apps/web" in world.nyl("teardown", "-e", "dev", "--unit", "assets", exits=2).stderr
    world.reconcile("-e", "apps")
    assert world.ran() == []


def test_result_of_a_run_killed_before_the_rename_is_imported(world: World) -> None:
    declare(world.environment(), "bucket").initialise()
    die_in(world, "before push of results", "reconcile", "-e", "dev")
    assert results(rename(world), "--allow-teardown") == {"assets": "imported"}


@pytest.mark.parametrize(("name", "spec"), [("assets", {"movedFrom": "bucket"}), ("assets", {}), ("bucket", {})])
def test_result_of_a_run_killed_during_the_rename_is_imported(deployed: World, name: str, spec: dict[str, str]) -> None:
    uid, _ = observed(deployed, "bucket")
    die_in(rename(deployed, values={"size": 2}), "before push of results", "reconcile", "-e", "dev")
    declare(deployed, name, values={"size": 2}, **spec).commit()
    assert results(deployed, "--allow-teardown") == {name: "imported"}
    assert (observed(deployed, name)[0], deployed.ran()) == (uid, ["+bucket"])


def test_evidence_from_before_the_rename_can_be_accepted(world: World) -> None:
    declare(world.environment(), "bucket").initialise()
    die_in(world, "before push of results", "reconcile", "-e", "dev")
    assert results(rename(world, values={"size": 2}), exits=4) == {"assets": "uncertain"}
    run = world.stored("observed/units/assets.yaml")["condition"]["run"]
    world.nyl("recover", "-e", "dev", "--unit", "assets", "--accept", run, "--reason", "checked")
    assert results(rename(world)) == {"assets": "current"}


@pytest.mark.parametrize(
    ("name", "spec", "problem"),
    [("bucket", {}, "bucket is still declared"), ("media", {"movedFrom": "bucket"}, "is also moved from bucket")],
)
def test_ambiguous_rename_fails_validation(world: World, name: str, spec: dict[str, str], problem: str) -> None:
    rename(declare(world.environment(), name, "other", **spec))
    message = world.nyl("validate", exits=1).stderr
    assert problem in message
    assert "NYL-MOVE-INVALID" in message


def test_rename_replaces_a_failed_attempt_under_the_new_name(deployed: World) -> None:
    before = observed(deployed, "bucket")
    (deployed.tmp / "home/fail").touch()
    declare(deployed, "assets").commit()
    deployed.reconcile(exits=3)
    assert results(rename(deployed)) == {"assets": "current"}
    assert observed(deployed, "assets") == before


@pytest.mark.parametrize("first", [["--allow-teardown"], ["--unit", "assets"]])
def test_undeclared_rename_needs_an_explicit_teardown(deployed: World, first: list[str]) -> None:
    declare(deployed, "assets").commit()
    warning = deployed.plan().environment()["diagnostics"][0]
    assert warning["code"] == "NYL-UNIT-MOVED"
    assert "add `movedFrom: bucket`" in warning["fix"]
    deployed.reconcile(*first, exits=(0, 2))
    assert results(deployed, "--allow-teardown", exits=2) == {"assets": "current", "bucket": "pending-teardown"}
    assert "records both" in rename(deployed).nyl("reconcile", "-e", "dev", "--allow-teardown", exits=1).stderr
    assert deployed.ran() == ["+bucket"]
    deployed.nyl("teardown", "-e", "dev", "--unit", "bucket")
    assert deployed.ran() == ["+bucket", "-bucket"]


RENAME_DEV = ("state", "move", "-e", "live", "--from-environment", "dev")
MOVE_BUCKET = (*RENAME_DEV, "--unit", "bucket")


def assert_current_in_live(world: World) -> None:
    units = world.reconcile("-e", "live", "--allow-teardown").environment("live")["units"]
    assert {each["result"] for each in units.values()} == {"current"}
    world.nyl("state", "check", "-e", "live")


@pytest.mark.parametrize("state", [{}, {"desiredRef": "state", "observedRef": "state", "path": "main"}])
def test_renamed_environment_keeps_receipts_and_history(world: World, state: dict[str, str]) -> None:
    declare(world.environment(state=state), "bucket").initialise().reconcile()
    stale = world.clone("stale")
    assert "dev is still declared" in world.environment("live").nyl(*RENAME_DEV, exits=1).stderr
    world.remove("environments/dev.yaml").environment("live", state=state).commit()
    assert "nyl state move -e live --from-environment" in world.nyl("reconcile", "-e", "live", exits=1).stderr
    world.nyl(*RENAME_DEV)
    assert_current_in_live(world)
    assert "1 executed" in world.nyl("history", "-e", "live").stdout
    assert "environment live" in world.nyl("reconcile", "-e", "dev", cwd=stale, exits=1).stderr


def test_environment_rename_replaces_an_empty_state_resumes_and_can_be_reverted(deployed: World) -> None:
    previous = deployed.clone("previous")
    deployed.remove("environments/dev.yaml").environment("live").initialise("live")
    die_in(deployed, "after push of moved state", *RENAME_DEV)
    assert "a revision that declares dev" in deployed.nyl(*RENAME_DEV, exits=2).stderr
    deployed.nyl("recover", "-e", "dev", cwd=previous)
    deployed.nyl(*RENAME_DEV)
    assert_current_in_live(deployed)
    deployed.remove("environments/live.yaml").environment().commit()
    deployed.nyl("state", "move", "-e", "dev", "--from-environment", "live")
    assert results(deployed) == {"bucket": "current"}


def test_moves_never_overwrite_a_receipt(deployed: World) -> None:
    deployed.environment(unitSelector={"matchLabels": {"in": "dev"}}).environment("live").initialise("live")
    deployed.reconcile("-e", "live")
    before = deployed.state_refs()
    assert "has already run in live" in deployed.nyl(*MOVE_BUCKET, exits=1).stderr
    assert "NYL-STATE-EXISTS" in deployed.remove("environments/dev.yaml").nyl(*RENAME_DEV, exits=1).stderr
    assert deployed.state_refs() == before


def test_interrupted_unit_move_tears_nothing_down_and_resumes(deployed: World) -> None:
    before = observed(deployed, "bucket")
    assert "dev still selects it" in deployed.environment("live").initialise("live").nyl(*MOVE_BUCKET, exits=1).stderr
    deployed.environment(unitSelector={"matchLabels": {"in": "dev"}}).commit()
    die_in(deployed, "after push of conclusion", *MOVE_BUCKET)
    assert results(deployed, "--allow-teardown") == {"bucket": "retained"}
    deployed.nyl(*MOVE_BUCKET)
    assert results(deployed, "--allow-teardown") == {}
    assert_current_in_live(deployed)
    assert (observed(deployed, "bucket", "live"), deployed.ran()) == (before, [])


@pytest.mark.long
@pytest.mark.parametrize("units", [[], ["--unit", "image", "--unit", "deploy"]])
def test_publication_keeps_its_artifact_and_tree_through_renames(tmp_path: Path, units: list[str]) -> None:
    world = PublicationWorld(tmp_path)
    world.initialise().reconcile()
    tree = world.artifact()
    world.publication("deploy", movedFrom="kubernetes").remove("units/kubernetes.yaml").commit()
    assert results(world, "--allow-teardown") == {"image": "current", "deploy": "current"}
    world.remove("environments/dev.yaml").environment("live")
    if units:
        world.environment(unitSelector={"matchLabels": {"in": "dev"}})
    world.initialise("live").nyl(*RENAME_DEV, *units)
    assert_current_in_live(world)
    assert world.artifact("deploy", "live") == tree
    world.nyl("verify", "-e", "live")
    world.image("registry.example.com/web:2").commit()
    world.reconcile("-e", "live")
    assert world.artifact("deploy", "live")["commit"] != tree["commit"]


@pytest.mark.long
def test_terraform_resources_survive_renames_and_a_switch_to_opentofu(world: World) -> None:
    tools.terraform()
    tools.tofu()
    tfstate = world.tmp / "db.tfstate"

    def stack(kind: str, name: str, **spec: str) -> World:
        fields = {"source": {"path": "db"}, "backend": {"path": str(tfstate)}, **spec}
        world.write("units/db.yaml", resource("units.gitops.nyl/v1", kind, name, fields)).commit()
        return world

    def resource_id() -> Any:
        return json.loads(tfstate.read_text())["resources"][0]["instances"][0]["attributes"]["id"]

    world.environment().write("db/main.tf", 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "db" {}\n')
    stack("Terraform", "db").initialise().reconcile()
    before = resource_id()
    assert "add `movedFrom: db`" in stack("Terraform", "database").reconcile("--allow-teardown", exits=(1, 3)).stderr
    assert "db has kind Terraform" in stack("OpenTofu", "database", movedFrom="db").reconcile(exits=1).stderr
    stack("Terraform", "database", movedFrom="db").write("db/extra.tf", "# edited\n").commit()
    assert results(world, "--allow-teardown") == {"database": "executed"}
    assert "fix: run `nyl state forget" in stack("OpenTofu", "database").reconcile(exits=2).stderr
    world.reconcile("--allow-teardown", exits=(1, 2, 3))
    world.nyl("state", "forget", "-e", "dev", "--unit", "database")
    assert results(world) == {"database": "executed"}
    world.remove("environments/dev.yaml").environment("live").remove("db/extra.tf").commit()
    world.nyl(*RENAME_DEV)
    world.reconcile("-e", "live")
    assert resource_id() == before
