"""The ways back from a release that changed the image and added a volume."""

import re
import shlex

import pytest

from tests.support.kubernetes.project import RELEASE
from tests.support.worlds.copies import copied
from tests.support.worlds.publications import IMAGE, PublicationWorld, published
from tests.support.worlds.trees import WEB

CLAIM = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}\n"
GUARDED = ("--source", "HEAD^", "--no-destroy")
CLAIM_FILE = "platform/web/persistentvolumeclaim/web/uploads.yaml"


@pytest.fixture
def world(tmp_path):
    copied(tmp_path / "world", published)
    return PublicationWorld(tmp_path / "world", laid=True)


def release(world, added=CLAIM, **spec):
    world.image("broken", **spec).write(WEB, (world.project / WEB).read_text() + added).commit()
    world.reconcile("--approve-all")


def warning(report, code):
    (found,) = (each for each in report.diagnostics if each["code"] == code)
    return found


def approve(world, stopped, exits=0):
    (line,) = re.findall("`nyl (.*?)`", warning(stopped, "NYL-APPROVAL-MISSING")["fix"])
    return world.report(*shlex.split(line), exits=exits)


def test_a_rollback_and_its_reconcile_wait_for_the_digest(world):
    release(world)
    for line in (("rollback", "--yes"), ("reconcile", *GUARDED)):
        stopped = world.report(*line, "-e", "dev", exits=2)
        assert "kubectl -n web annotate pvc uploads " in warning(stopped, "NYL-APPROVAL-MISSING")["fix"]
        assert world.published(CLAIM_FILE)
    removed = approve(world, stopped)
    assert "removed PersistentVolumeClaim web/uploads" in warning(removed, "NYL-OBJECTS-REMOVED")["message"]


@pytest.mark.long
def test_only_a_rollbacks_approval_publishes_a_rename_that_moves_a_volume(world):
    release(world.bind(""))
    renamed = (world.project / WEB).read_text().replace("name: web,", "name: site,")
    group = (world.project / "group.yaml").read_text()
    world.write("group.yaml", group.replace("{}", "{applicationDeletionPolicy: Orphan}")).commit()
    world.reconcile()
    world.write(WEB, renamed).write("group.yaml", group).commit()
    world.reconcile()

    world.write(WEB, renamed.replace("name: site,", "name: shop,")).commit()
    digest = re.search(r"--approve (kubernetes=sha256:\w+)", world.nyl("plan", "-e", "dev", exits=(0, 2)).stdout)[1]
    assert "NYL-OBJECT-MOVED" in world.reconcile("--approve", digest, exits=3).stdout

    world.git("revert", "--no-edit", "HEAD")
    world.commit()
    world.reconcile()
    stopped = world.report("rollback", "--yes", "-e", "dev", "--revision", "HEAD~4", exits=2)
    assert "kubectl -n web annotate pvc uploads " in warning(stopped, "NYL-APPROVAL-MISSING")["fix"]
    approve(world, stopped)
    assert world.published(CLAIM_FILE)


@pytest.mark.long
@pytest.mark.parametrize("options", ["--unit image --unit kubernetes", "--local --approve image --approve kubernetes"])
def test_a_partial_or_offline_rollback_waits(world, options):
    release(world)
    assert world.reconcile(*GUARDED, *options.split(), exits=2).unit("kubernetes")["cause"] == "no-destroy"


@pytest.mark.long
def test_undoing_a_hotfix_waits(world):
    world.environment("dev", protectedRefs=["refs/heads/main", "refs/heads/hotfix"]).commit()
    world.git("switch", "-c", "hotfix")
    world.write(WEB, (world.project / WEB).read_text() + CLAIM).commit(push=False)
    world.git("push", "origin", "hotfix")
    world.git("switch", "main")
    world.reconcile("--source", "hotfix")
    assert world.reconcile("--source", "main", "--no-destroy", exits=2).unit("kubernetes")["cause"] == "no-destroy"


@pytest.mark.long
@pytest.mark.parametrize("options", ["--no-destroy", "--source HEAD~2"])
def test_either_option_alone_publishes_only_with_yes(world, options):
    release(world)
    world.git("revert", "--no-commit", "HEAD")
    world.commit()
    world.job(*options.split(), exits=2)
    assert world.published(CLAIM_FILE)
    world.reconcile(*options.split())
    assert IMAGE in world.published()


@pytest.mark.long
def test_a_claim_that_argo_cd_keeps_does_not_stop_the_reconcile(world):
    release(world, CLAIM.replace("uploads", "uploads, annotations: {argocd.argoproj.io/sync-options: Prune=false}"))
    world.reconcile(*GUARDED)
    assert IMAGE in world.published()


@pytest.mark.long
def test_an_operators_database_waits_for_the_digest(world):
    release(world, "---\n{apiVersion: postgresql.cnpg.io/v1, kind: Cluster, metadata: {name: db}}\n")
    for line in (("reconcile", *GUARDED), ("rollback", "--yes")):
        stopped = world.report(*line, "-e", "dev", exits=2)
        problem = warning(stopped, "NYL-APPROVAL-MISSING")
        assert "nyl does not know" in problem["message"]
        assert "kubectl -n web annotate cluster.postgresql.cnpg.io db " in problem["fix"]
    approve(world, stopped)
    assert IMAGE in world.published()


@pytest.mark.long
def test_one_command_undoes_a_new_stateless_service_an_image_and_a_script(world):
    kinds = {"Deployment": "apps/v1", "Service": "v1", "ServiceMonitor": "monitoring.coreos.com/v1"}
    objects = (f"---\n{{apiVersion: {api}, kind: {kind}, metadata: {{name: api}}}}\n" for kind, api in kinds.items())
    world.write("applications/platform/api.yaml", RELEASE.replace("web", "api") + "".join(objects)).unit("notify")
    release(world, "")
    result = world.report("rollback", "-e", "dev", "--yes")
    assert "Namespace api" in warning(result, "NYL-OBJECTS-REMOVED")["message"]
    assert IMAGE in world.published()


@pytest.mark.long
def test_the_approval_of_another_unit_keeps_the_volume(world):
    world.image(approval="manual").commit()
    release(world, approval="manual")
    stopped = world.report("rollback", "-e", "dev", "--yes", "--revision", "HEAD^", exits=2)
    assert approve(world, stopped, exits=2).unit("kubernetes")["cause"] == "no-destroy"
    assert world.published(CLAIM_FILE)


@pytest.mark.long
def test_the_plan_offers_a_revert_that_keeps_the_volume(world):
    release(world)
    shown = " ".join(world.nyl("rollback", "-e", "dev", "--dry-run").stderr.split())
    assert shown.index("annotate pvc uploads") < shown.index("merge a revert")
    world.nyl("rollback", "-e", "dev", "--yes", exits=2)
    world.image().commit()
    assert "NYL-OBJECTS-REMOVED" not in world.reconcile("--end-rollback").codes
    assert IMAGE in world.published()
    assert world.published(CLAIM_FILE)
