"""Units that publish the tree of a target: resolved, published, verified, and owned by their environment."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from nyl.core.canonical import digest_bytes
from tests.support.kubernetes.charts import below, chart_files
from tests.support.kubernetes.project import RELEASE
from tests.support.worlds.copies import copied
from tests.support.worlds.publications import IMAGE, INDEX, PublicationWorld, published
from tests.support.worlds.trees import SETTINGS, WEB

OTHER = "registry.example.com/web@sha256:aaaa"


@pytest.fixture
def world(tmp_path: Path) -> PublicationWorld:
    """A world whose publication was reconciled once."""
    copied(tmp_path / "world", published)
    return PublicationWorld(tmp_path / "world", laid=True)


def test_the_tree_contains_other_units_outputs_and_records_its_owner(world: PublicationWorld) -> None:
    index, document = json.loads(world.published(INDEX)), world.desired()
    assert f"region: {IMAGE}\n" in world.published() + "\n"
    assert index["inputs"]["@input/platform/web/image"] == digest_bytes(f'"{IMAGE}"'.encode()).removeprefix("sha256:")
    assert index["owner"] == {"environment": "dev", "uid": document["unit"]["uid"]}
    assert document["resolvedSpec"]["releases"] == {"platform/web": {"image": IMAGE}}
    assert document["provenance"]["/releases/platform~1web/image"]["unit"] == "image"
    tree = world.artifact()
    assert (tree["kind"], tree["branch"], tree["commit"]) == ("PublishedTree", "deploy", world.head())
    assert tree["indexDigest"].startswith("sha256:")
    [listed] = world.report("get", "artifacts").json["details"]["artifacts"]
    assert (listed["digest"], listed["reference"]) == (world.receipt()["receipt"]["artifacts"]["tree"], None)


def test_nothing_is_done_again_until_something_that_the_tree_is_made_of_changes(world: PublicationWorld) -> None:
    head, state = world.head(), world.state_refs()
    world.write("README.md", "unrelated").commit()
    assert world.reconcile().verdicts() == {"image": "current", "kubernetes": "current"}
    assert (world.head(), world.state_refs()) == (head, state)

    world.image(OTHER).commit()
    assert world.reconcile().verdicts() == {"image": "executed", "kubernetes": "executed"}
    assert f"region: {OTHER}" in world.published()
    assert world.artifact()["commit"] == world.head() != head


def test_a_move_to_another_host_is_reported_until_the_tree_is_published_again(world: PublicationWorld) -> None:
    world.git("remote", "set-url", "origin", "../origin.git/")
    assert "NYL-REPOSITORY-MOVED" not in world.reconcile().codes
    world.git("clone", "-q", "--mirror", world.origin, world.origin.with_name("new.git"))
    world.git("remote", "set-url", "origin", "../new.git")
    assert "NYL-REPOSITORY-MOVED" in world.report("plan", "-e", "dev").codes
    assert "NYL-REPOSITORY-MOVED" in world.report("status", "-e", "dev").codes
    fix = re.findall("`nyl (reconcile [^`]*)`", world.nyl("reconcile", "-e", "dev").stderr)
    assert "apply the catalog Application again" in world.nyl(*fix[0].split()).stderr
    assert "NYL-REPOSITORY-MOVED" not in world.reconcile().codes


def test_an_offline_publication_says_that_it_needs_its_repository(world: PublicationWorld) -> None:
    world.image(OTHER).commit()
    world.origin.rename(world.origin.with_name("unavailable"))
    world.reconcile("--local", "--approve", "image", exits=2)
    report = world.reconcile("--local", "--approve", "kubernetes", exits=3)
    (failure,) = (each for each in report.diagnostics if each["code"] == "NYL-UNIT-FAILED")
    assert "needs its Git repository, even with --local" in failure["message"]
    assert failure["fix"].startswith("wait until the publication's repository is available")
    assert "outage.md#kubernetes" in world.plan("--local", exits=None).stdout


def test_a_changed_values_file_publishes_again(world: PublicationWorld) -> None:
    chart = "{apiVersion: k8s.nyl/v1, kind: HelmChart, metadata: {name: settings}, "
    chart += "spec: {chart: {name: ./chart}, valueFiles: [values/web.yaml]}}\n"
    for path, text in below("chart", chart_files("web")).items():
        world.write(path, text)
    world.bind("").write(WEB, f"{RELEASE.partition('---')[0]}---\n{chart}")
    for text in ("first", "second"):
        world.write("values/web.yaml", f"text: {text}\n").commit()
        assert world.reconcile().verdicts()["kubernetes"] == "executed"
        assert f"text: {text}" in world.published()
    world.write("values/web.yaml", "text: third\n").commit()
    assert "the target's source files changed" in world.nyl("plan", "-e", "dev").stdout


def test_a_manual_edit_is_drift_that_the_next_reconcile_repairs(world: PublicationWorld) -> None:
    world.by_hand({f"prod/{SETTINGS}": "edited\n", "README.md": "not ours\n"})
    found = world.report("verify", "-e", "dev", exits=3)
    assert SETTINGS in found.unit("kubernetes")["detail"]
    assert "would refuse" not in world.plan().stderr
    world.reconcile()
    assert f"region: {IMAGE}" in world.published()
    assert world.git("show", "refs/heads/deploy:README.md", cwd=world.origin) == "not ours"
    world.report("verify", "-e", "dev")


@pytest.mark.long
def test_production_keeps_a_manual_edit_until_the_next_release(world: PublicationWorld) -> None:
    world.environment("dev", {"stage": "production"}).commit()
    world.by_hand({f"prod/{SETTINGS}": "edited\n"})
    world.report("verify", "-e", "dev", exits=3)
    assert "NYL-UNIT-DRIFTED" in world.reconcile().codes
    assert world.published() == "edited"
    world.image(OTHER).commit()
    assert "NYL-DRIFT-REVERTED" in world.plan().codes
    assert "NYL-DRIFT-REVERTED" in world.reconcile().codes
    assert f"region: {OTHER}" in world.published()


def test_without_that_finding_only_a_forced_run_writes_over_what_was_edited(world: PublicationWorld) -> None:
    world.by_hand({f"prod/{SETTINGS}": "edited\n"})
    world.image(OTHER).commit()
    assert SETTINGS in world.reconcile(exits=3).unit("kubernetes")["detail"]
    plan = world.plan()
    assert f"! {SETTINGS} (changed)" in plan.unit("kubernetes")["changes"]
    assert "Publishing would fail. Rendered files in prod" in plan.stderr
    assert world.published() == "edited"
    world.reconcile("--unit", "kubernetes", "--reapply", "--reason", "put back")
    assert f"region: {OTHER}" in world.published()


def test_a_deleted_branch_is_published_again(world: PublicationWorld) -> None:
    world.git("update-ref", "-d", "refs/heads/deploy", cwd=world.origin)
    assert "is gone" in world.report("verify", "-e", "dev", exits=3).unit("kubernetes")["detail"]
    world.reconcile()
    assert f"region: {IMAGE}" in world.published()


def test_no_command_publishes_over_the_unit_that_owns_a_tree(world: PublicationWorld) -> None:
    world.bind("").commit()
    rejected = world.nyl("publish-tree", exits=1)
    assert "NYL-TREE-OWNED" in rejected.stderr
    assert "owned by unit dev/kubernetes" in rejected.stderr


def test_a_snapshot_of_the_working_tree_cannot_be_published_whether_protected_or_not(world: PublicationWorld) -> None:
    for allowed in (False, True):
        world.environment("dev", allowUnprotectedSource=allowed).commit()
        rejected = world.nyl("reconcile", "-e", "dev", "--worktree", exits=1)
        assert "NYL-WORKTREE-REFUSED" in rejected.stderr
        assert "NYL-SOURCE-UNREACHABLE" not in rejected.stderr


def test_a_publication_keeps_its_receipt_while_its_producer_is_not_current(world: PublicationWorld) -> None:
    receipt, head = world.receipt(), world.head()
    world.image(OTHER, script="exit 1").commit()
    report = world.reconcile(exits=3)
    assert report.verdicts() == {"image": "failed", "kubernetes": "blocked"}
    assert (world.receipt(), world.head()) == (receipt, head)


def test_a_change_is_planned_with_its_files_and_published_with_the_approval_of_its_digest(
    world: PublicationWorld,
) -> None:
    world.bind("{platform/web: {image: {value: planned}}}")
    world.publication(approval={"mode": "manual", "bind": "plan", "requireDigest": True}).commit()
    planned = world.plan().unit("kubernetes")
    assert f"  ~ {SETTINGS}\n" in planned["changes"]
    assert world.reconcile(exits=2).verdicts()["kubernetes"] == "awaiting-approval"
    assert f"region: {IMAGE}" in world.published()
    world.reconcile("--approve", f"kubernetes={planned['changeDigest']}")
    assert "region: planned" in world.published()


def test_status_compares_the_source_files_instead_of_rendering(world: PublicationWorld) -> None:
    assert world.report("status", "-e", "dev").unit("kubernetes")["receipt"] == "current"
    world.unit("smoke", dependsOn=["kubernetes"]).commit()
    world.reconcile()
    assumed = world.report("status", "-e", "dev", cwd=world.clone("monitor", "--depth=1")).unit("kubernetes")
    assert (assumed["state"], assumed["detail"]) == ("current", "not evaluated")
    world.data("two").commit()
    status = world.report("status", "-e", "dev", exits=2)
    assert status.unit("kubernetes")["state"] == "ready"
    assert "not evaluated" in status.unit("kubernetes")["detail"]
    assert "rendering" not in status.stderr


@pytest.mark.long
def test_two_projects_cannot_have_one_target_before_it_is_handed_over(world: PublicationWorld, tmp_path: Path) -> None:
    shared, two = tmp_path / "deploy.git", PublicationWorld(tmp_path / "two")
    world.git("init", "-q", "--bare", shared, cwd=tmp_path)
    for each in (world, two):
        each.git("remote", "set-url", "origin", str(each.origin))
        target = (each.project / "target.yaml").read_text()
        each.write("target.yaml", target.replace("{revision: deploy}", _at(shared)))
    world.commit()
    world.reconcile()
    two.initialise()
    rejected = two.reconcile(exits=3).unit("kubernetes")["detail"]
    assert (
        f"its state is in refs/heads/nyl/dev/desired of {world.origin}, "
        "which is not the state of this project's Environment dev" in rejected
    )

    owner = published_index(world, shared)["owner"]
    hand_over(world, shared, tmp_path / "clone")
    two.reconcile()
    assert published_index(world, shared)["owner"]["state"]["repository"] == str(two.origin) != owner["state"]
    drift = world.report("verify", "-e", "dev", exits=3).unit("kubernetes")["detail"]
    assert f"owned by a unit of dev (state in refs/heads/nyl/dev/desired of {two.origin})" in drift


def _at(repository: Path) -> str:
    return f"{{repository: {{repoURL: '{repository}'}}, revision: deploy}}"


def published_index(world: PublicationWorld, repository: Path) -> Any:
    return json.loads(world.git("show", f"refs/heads/deploy:prod/{INDEX}", cwd=repository))


def hand_over(world: PublicationWorld, repository: Path, clone: Path) -> None:
    """The message for a rejected owner."""
    world.git("clone", "-q", "-b", "deploy", repository, clone, cwd=repository)
    index = published_index(world, repository)
    (clone / "prod" / INDEX).write_text(json.dumps({**index, "owner": None}))
    world.git("commit", "-q", "-a", "-m", "Hand over", cwd=clone)
    world.git("push", "-q", "origin", "deploy", cwd=clone)


@pytest.mark.long
def test_two_environments_cannot_share_a_target_before_the_first_releases_it(world: PublicationWorld) -> None:
    world.environment("live").reads({"environment": "dev", "unit": "image", "output": "reference"}).commit()
    world.nyl("state", "init", "-e", "live")
    rejected = world.reconcile("-e", "live", exits=3)
    assert "unit dev/kubernetes owns it" in rejected.unit("kubernetes", "live")["detail"]
    assert rejected.unit("image", "live")["result"] == "executed"

    def tried_again(exits: int) -> str:
        return str(world.reconcile("-e", "live", exits=exits).unit("kubernetes", "live")["result"])

    world.nyl("hold", "-e", "dev", "--unit", "kubernetes")
    assert tried_again(exits=3) == "failed"
    world.nyl("resume", "-e", "dev", "--unit", "kubernetes")

    world.environment("dev", unitSelector={"matchLabels": {"none": "of"}})
    world.reads({"unit": "image", "output": "reference"}).commit()
    assert world.reconcile(exits=2).unit("kubernetes")["result"] == "pending-teardown"
    assert tried_again(exits=3) == "failed"
    world.nyl("state", "forget", "-e", "dev", "--unit", "kubernetes")
    assert tried_again(exits=0) == "executed"
    assert json.loads(world.published(INDEX))["owner"]["environment"] == "live"


def test_validate_rejects_two_environments_that_publish_to_one_prefix(tmp_path: Path) -> None:
    result = PublicationWorld(tmp_path).environment("qa").nyl("validate", exits=1)
    assert "both claim the published tree in this repository at deploy:/prod/" in result.stdout + result.stderr


def test_every_command_warns_about_a_renamed_release(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path)
    world.bind("").data("one").commit()
    world.nyl("publish-tree")
    for name, command in (("api", "publish-tree"), ("site", "reconcile")):
        world.write(WEB, RELEASE.replace("name: web,", f"name: {name},")).commit()
        if command == "publish-tree":
            source = world.report("diff-tree", "--against", "source", "--source-ref", "HEAD~1")
            reports = [source, world.report("diff-tree"), world.report(command)]
        else:
            world.nyl("state", "init", "-e", "dev")
            reports = [world.plan(), world.reconcile()]
        for report in reports:
            (warning,) = (item for item in report.diagnostics if item["code"] == "NYL-OBJECT-MOVED")
            assert warning["message"].startswith(f"Application argocd/{name} takes over 2 objects from ")
            assert "Namespace web, ConfigMap web/settings" in warning["message"]


def test_no_command_publishes_a_rename_that_deletes_a_volume(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path)
    release = f"{RELEASE}---\napiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: data}}\n"
    world.bind("").write(WEB, release).commit()
    world.nyl("publish-tree")
    published = world.head()

    world.write(WEB, release.replace("name: web,", "name: site,")).initialise()
    source = world.report("diff-tree", "--against", "source", "--source-ref", "HEAD~1")
    for report in (source, world.report("diff-tree"), world.plan(), world.report("publish-tree", "--force", exits=1)):
        [fix] = (item["fix"] for item in report.diagnostics if item["code"] == "NYL-OBJECT-MOVED")
        assert "`applicationDeletionPolicy: Orphan`" in fix
    assert "`applicationDeletionPolicy: Orphan`" in world.job(exits=3).stdout
    assert world.job("--no-destroy", exits=3).verdicts()["kubernetes"] == "failed"
    assert world.head() == published


def test_an_attestation_that_cannot_pass_is_invalid_but_does_not_stop_a_publication(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path)
    world.publication(attestations=[{"name": "healthy", "from": "external"}]).initialise().nyl("validate")
    world.publication(attestations=[{"name": "healthy"}, {"name": "smoke"}]).commit()
    rejected = world.nyl("validate", exits=1).stderr
    assert "requires `spec.live.context` on Cluster" in rejected
    assert "cannot report attestation smoke" in rejected
    published = world.reconcile()
    assert (published.verdicts()["kubernetes"], "NYL-RESOURCE-INVALID" in published.codes) == ("executed", True)
