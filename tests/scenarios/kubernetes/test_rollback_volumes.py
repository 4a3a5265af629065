"""The ways back from a release that changed the image and added a volume."""

import re
import shlex

import pytest

from tests.support.worlds.copies import copied
from tests.support.worlds.publications import IMAGE, PublicationWorld, published
from tests.support.worlds.trees import WEB

CLAIM = "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: uploads}}\n"
CLAIM_FILE = "platform/web/persistentvolumeclaim/web/uploads.yaml"


@pytest.fixture
def world(tmp_path):
    copied(tmp_path / "world", published)
    return PublicationWorld(tmp_path / "world", laid=True)


def release(world, **spec):
    world.image("broken", **spec).write(WEB, (world.project / WEB).read_text() + CLAIM).commit()
    world.reconcile("--approve-all")


def warning(report, code):
    (found,) = (each for each in report.diagnostics if each["code"] == code)
    return found


def test_a_rollback_waits_whereas_no_destroy_lists_the_volume(world):
    release(world)
    stopped = world.report("rollback", "-e", "dev", "--yes", exits=2)
    assert "kubectl -n web annotate pvc uploads " in warning(stopped, "NYL-APPROVAL-MISSING")["fix"]
    assert world.published(CLAIM_FILE)
    removed = world.reconcile("--source", "HEAD^", "--no-destroy")
    assert "removed PersistentVolumeClaim web/uploads" in warning(removed, "NYL-OBJECTS-REMOVED")["message"]


@pytest.mark.long
def test_the_approval_of_another_unit_keeps_the_volume(world):
    world.image(approval="manual").commit()
    release(world, approval="manual")
    stopped = world.report("rollback", "-e", "dev", "--yes", "--revision", "HEAD^", exits=2)
    (approve,) = re.findall("`nyl (.*?)`", warning(stopped, "NYL-APPROVAL-MISSING")["fix"])
    assert world.report(*shlex.split(approve), exits=2).unit("kubernetes")["cause"] == "no-destroy"
    assert world.published(CLAIM_FILE)


@pytest.mark.long
def test_the_plan_offers_a_revert_that_keeps_the_volume(world):
    release(world)
    shown = " ".join(world.nyl("rollback", "-e", "dev", "--dry-run").stderr.split())
    assert shown.index("annotate pvc uploads") < shown.index("merge a revert")
    world.nyl("rollback", "-e", "dev", "--yes", exits=2)
    world.image().commit()
    assert "NYL-OBJECTS-REMOVED" not in world.reconcile().codes
    assert IMAGE in world.published()
    assert world.published(CLAIM_FILE)
