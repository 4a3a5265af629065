"""Current code continues from the state, published trees and vendor snapshot that each release wrote.

If a test fails, fix the code. Do not record the fixture again.
"""

import json
from pathlib import Path

import pytest

from tests.compatibility.record_rollout import GIT_PORT
from tests.compatibility.record_terragrunt_adoption import without_entries
from tests.compatibility.snapshot import FIXTURE, restore, since
from tests.support.kubernetes.tools import helm
from tests.support.worlds.world import World

UNITS = ("image", "network", "database", "seed", "manifests")
since_fc6d777 = pytest.mark.parametrize("release", since("0.1.0+fc6d777"))
since_0_2 = pytest.mark.parametrize("release", since("0.2.0"))
since_0_3 = pytest.mark.parametrize("release", since("0.3.0"))


@pytest.fixture
def world(world: World, tmp_path: Path) -> World:
    """The recorded project. Starting a deployment tool fails and shows in `world.ran()`."""
    (tmp_path / "bin").mkdir()
    for name in ("terraform", "tofu", "terragrunt", "buildah"):
        program = tmp_path / "bin" / name
        program.write_text(f"#!/bin/sh\necho {name} >> '{world.log}'\nexit 1\n")
        program.chmod(0o755)
    world.environ["PATH"] = f"{tmp_path / 'bin'}:{world.environ['PATH']}"
    world.environ |= dict.fromkeys(("STORAGE_DRIVER", "BUILDAH_ISOLATION", "CONTAINERS_STORAGE_CONF"), "unused")
    return world


@pytest.mark.every_release
def test_all_state_is_readable(world: World) -> None:
    for environment in (file.stem for file in (world.project / "environments").iterdir()):
        world.nyl("state", "check", "-e", environment)
        world.nyl("history", "-e", environment)
    assert "net-1-2" in world.nyl("get", "outputs", "-e", "dev").stdout


@pytest.mark.tools
def test_the_project_is_valid_and_every_kind_is_current(world: World) -> None:
    helm()
    world.nyl("validate")
    units = world.report("status", "-e", "dev", exits=(0, 2)).environment()["units"]
    assert {name: each["receipt"] for name, each in units.items()} == dict.fromkeys(UNITS, "current")


@pytest.mark.tools
@pytest.mark.every_release
def test_every_kind_keeps_its_execution_key(world: World, release: str) -> None:
    helm()
    keys = json.loads((FIXTURE / release / "execution-keys.json").read_text())

    units = world.plan().environment()["units"]

    assert {name: each["executionKey"] for name, each in units.items()} == keys


@pytest.mark.tools
@pytest.mark.every_release
def test_no_unit_executes_again(world: World) -> None:
    helm()
    published = world.refs()["refs/heads/deploy"]
    world.commit("Upgrade nyl")

    assert world.reconcile("--allow-teardown").verdicts() == dict.fromkeys(UNITS, "current")
    assert world.ran() == []
    assert world.refs()["refs/heads/deploy"] == published


@pytest.mark.every_release
def test_units_keep_their_lifecycle_state(world: World) -> None:
    world.reconcile("-e", "lifecycle", exits=3)

    states = world.report("status", "-e", "lifecycle", exits=3).verdicts("lifecycle")
    assert states == {"held": "held", "failed": "failed", "retained": "retained", "pending": "pending-teardown"}
    assert world.ran() == []

    world.reconcile("-e", "lifecycle", "--allow-teardown", exits=3)
    assert world.ran() == ["pending"]


def test_a_killed_run_is_imported(world: World) -> None:
    world.nyl("lease", "break", "-e", "killed", "--reason", "The runner was killed")

    results = world.reconcile("-e", "killed", exits=4).verdicts("killed")

    assert results == {"finished": "imported", "interrupted": "uncertain", "signalled": "held"}
    assert world.stored("observed/units/finished.yaml", environment="killed")["receipt"]["outputs"] == {
        "result": "kept"
    }
    assert world.ran() == []


@pytest.mark.tools
@pytest.mark.every_release
def test_a_tree_renders_from_the_vendor_snapshot_and_only_its_catalog_changes(world: World) -> None:
    helm()

    details = world.report("publish-tree", "--target", "static").json["details"]

    assert (details["added"], details["removed"]) == ([], [])
    assert all(path.startswith("_nyl/catalog/") for path in details["changed"])


@pytest.mark.slow
@since_0_3
def test_republishing_changes_no_workload_claim_or_hook(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/rollout")
    world.git("config", "--global", f"url.{tmp_path}/.insteadOf", f"http://127.0.0.1:{GIT_PORT}/")
    published = world.refs()["refs/heads/deploy"]

    world.nyl("publish-tree")

    changed = world.git("diff", "--name-only", published, "deploy", cwd=world.origin).splitlines()
    assert [path for path in changed if not path.startswith("old/_nyl/")] == []


@pytest.mark.tools
def test_the_vendor_snapshot_is_complete(world: World) -> None:
    helm()
    world.remove("kubernetes/dev.yaml").nyl("vendor", "--check")


@pytest.mark.tools
@pytest.mark.every_release
def test_published_trees_still_belong_to_the_project(world: World) -> None:
    helm()
    path = "applications/shop/web.yaml"
    world.write(path, (world.project / path).read_text().replace("{{ inputs.image }}", "changed"))
    world.commit()

    world.nyl("publish-tree", "--target", "static")
    assert world.reconcile().verdicts()["manifests"] == "executed"

    files = world.git("grep", "-l", "changed", "deploy", cwd=world.origin).splitlines()
    assert {each.partition("/")[0] for each in files} == {"deploy:dev", "deploy:static"}


@since_fc6d777
def test_a_renamed_unit_keeps_its_uid_and_receipt(world: World) -> None:
    recorded = world.stored("observed/units/build.yaml", environment="staging")
    assert world.reconcile("-e", "staging", "--allow-teardown").verdicts("staging") == {"build": "current"}

    world.write("units/build.yaml", (world.project / "units/build.yaml").read_text().replace("movedFrom", "# was"))
    world.commit()
    assert world.reconcile("-e", "staging", "--allow-teardown").verdicts("staging") == {"build": "current"}

    observed = world.stored("observed/units/build.yaml", environment="staging")
    assert (observed["unit"], observed["receipt"]) == (recorded["unit"], recorded["receipt"])
    assert world.ran() == []


@since_fc6d777
def test_a_promotion_stays_deployed_and_attestations_allow_the_next_one(world: World) -> None:
    assert world.reconcile("-e", "production").verdicts("production") == {"rollout": "current"}
    first = world.stored("desired/promotions/release.yaml", "desired", "production")

    commit = world.commit("Upgrade nyl")
    world.reconcile("-e", "staging")
    world.nyl("promote", "release")

    record = world.stored("desired/promotions/release.yaml", "desired", "production")
    assert (record["sequence"], record["sourceCommit"], record["values"]["version"]["value"]) == (2, commit, "1.0")
    assert {each["name"]: each["result"] for each in record["evidence"]["attestations"]} == {
        "qa": "pass",
        "smoke": "pass",
    }

    rollback = world.report("promote", "release", "--revision", first["sourceCommit"], "--reason", "Slow")
    restored = rollback.json["details"]["record"]
    assert (restored["rollback"], restored["from"], restored["values"]) == (True, first["from"], first["values"])
    assert world.ran() == []


@since_fc6d777
def test_a_started_teardown_continues_and_a_pending_one_waits(world: World) -> None:
    verdicts = world.reconcile("-e", "leaving", exits=2).verdicts("leaving")

    assert (verdicts["waiting"], verdicts["remaining"]) == ("pending-teardown", "current")
    assert world.ran() == ["started"]

    world.reconcile("-e", "leaving", "--allow-teardown")
    assert world.ran() == ["started", "waiting"]


@since_0_2
def test_a_former_name_still_identifies_its_unit(world: World) -> None:
    uid = world.stored("observed/units/build.yaml", environment="staging")["unit"]["uid"]
    declaration = (world.project / "units/build.yaml").read_text().replace("movedFrom", "# was")
    world.remove("units/build.yaml").write("units/compile.yaml", declaration.replace("name: build", "name: compile"))
    world.write("release.yaml", (world.project / "release.yaml").read_text().replace("build", "compile")).commit()

    world.reconcile("-e", "staging", "--allow-teardown")

    assert world.stored("observed/units/compile.yaml", environment="staging")["unit"]["uid"] == uid
    assert world.ran() == []


@since_0_2
@pytest.mark.every_release
def test_an_upgrade_adds_no_rerun_to_an_earlier_reapply_or_attestation(world: World, release: str) -> None:
    """Since 0.3.0, a reapply reruns the consumers. The recording stopped before the one in `downstream`."""
    owed = ["follower"] if release in since("0.3.0") else []
    world.commit("Upgrade nyl")

    for _ in range(2):  # the second run reads the state that the first one wrote
        ended = world.reconcile("-e", "reapplied", "-e", "downstream", exits=2)
        current = dict.fromkeys(("schema", "consumer", "tested", "gated"), "current")
        assert ended.verdicts("reapplied") == current | {"removed": "pending-teardown"}
        assert world.ran() == owed
    assert ended.verdicts("downstream") == {"follower": "current"}


@since_0_2
def test_a_changed_producer_still_reruns_its_consumers(world: World) -> None:
    world.unit("schema", labels={"in": "reapplied"}, idempotent=True, script="true").commit()

    world.reconcile("-e", "reapplied", "-e", "downstream", exits=2)

    assert sorted(world.ran()) == ["consumer", "follower", "schema"]


@since_0_2
def test_recorded_passes_let_a_changed_consumer_run(world: World) -> None:
    world.write("scripts/gated.sh", (world.project / "scripts/gated.sh").read_text() + "true\n").commit()

    world.reconcile("-e", "reapplied", exits=2)

    assert world.ran() == ["gated"]


@since_0_2
def test_a_command_that_had_succeeded_is_torn_down(world: World) -> None:
    assert world.reconcile("-e", "reapplied", "--allow-teardown").verdicts("reapplied")["removed"] == "removed"
    assert world.ran() == ["removed"]


@since_0_2
def test_an_uncertain_unit_waits_for_a_recovery(world: World) -> None:
    assert world.reconcile("-e", "doubtful", exits=4).verdicts("doubtful") == {"uncertain": "uncertain"}
    assert world.ran() == []

    world.nyl("recover", "-e", "doubtful", "--unit", "uncertain", "--retry", "--reason", "Checked")
    world.reconcile("-e", "doubtful")
    assert world.ran() == ["uncertain"]


@since_0_2
@pytest.mark.every_release
def test_a_saved_run_is_imported(world: World, release: str) -> None:
    world.nyl("recover", "-e", "offline", "--from-file", FIXTURE / release / "saved-run.json")

    assert world.reconcile("-e", "offline").verdicts("offline") == {"account": "current"}
    assert "acct-4711" in world.nyl("get", "outputs", "-e", "offline").stdout
    assert world.ran() == []


@since_0_2
@pytest.mark.parametrize("tag", ["rolled-back", "failed", "failed-later"])
def test_a_rejected_commit_needs_an_override(world: World, tag: str) -> None:
    promotion = ("promote", "launch", "--revision", world.git("rev-parse", tag, cwd=world.origin), "--reason", "Needed")

    assert "--allow-rejected" in world.nyl(*promotion, exits=2).stderr
    world.nyl(*promotion, "--allow-rejected")


@since_0_2
@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_after_a_rollback(world: World) -> None:
    assert world.reconcile("-e", "live").verdicts("live") == {"site": "current"}
    assert world.ran() == []


@since_0_3
@pytest.mark.every_release
def test_a_terragrunt_unit_is_current(world: World) -> None:
    world.environ["TF_VAR_server"] = "unused"
    world.commit("Upgrade nyl")

    assert world.reconcile("-e", "wrapped").verdicts("wrapped") == {"wrapped": "current"}
    assert world.ran() == []


@pytest.fixture
def adopted(world: World, tmp_path: Path, release: str) -> World:
    """The project of `record_terragrunt_adoption`, with the failing tools of `world`."""
    adopted = restore(tmp_path / "adopted", f"{release}/terragrunt")
    adopted.environ["PATH"] = world.environ["PATH"]
    return adopted


@since_0_3
@pytest.mark.every_release
def test_an_adopted_terragrunt_repository_is_current_with_or_without_its_entries(world: World, adopted: World) -> None:
    current = dict.fromkeys(("app", "late", "looped", "net", "ordered", "other", "repointed"), "current")
    for _ in range(2):
        assert adopted.reconcile("-e", "staging", "-e", "dev").verdicts() == current

    for file in ("units/app.yaml", "units/ordered.yaml"):
        adopted.write(file, without_entries((adopted.project / file).read_text())).commit()

    assert adopted.reconcile().verdicts() == current
    assert world.ran() == []


@since_0_3
def test_a_terragrunt_unit_that_missed_a_change_of_its_dependency_runs_again(adopted: World, release: str) -> None:
    """Only 0.3.0 missed a dependency that was added after the discovery."""
    action = "execute" if release == "0.3.0" else "none"

    assert adopted.plan("-e", "prod", exits=None).verdicts("prod") == {"base": "none", "stale": action}


@since_0_2
def test_policy_results_stay_in_the_history(world: World) -> None:
    latest = world.report("history", "-e", "checked").json["details"]["transitions"][0]

    assert latest["results"] == {"allowed": "executed", "denied": "failed", "waived": "executed"}
    assert latest["waived"] == {"waived": ["approval"]}
