"""A rollback restores the old image without losing the volume that the broken release added."""

import re
import shlex

import pytest

from tests.support.worlds.rollouts import claim, deployment


@pytest.mark.long
def test_the_printed_steps_make_the_old_image_live_and_keep_the_volume(world, argocd):
    web = world.of("web")
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}

    def live():
        argocd.refresh(web)
        argocd.wait_until_synced(web)
        (container,) = argocd.get("deployments", web, "web")["spec"]["template"]["spec"]["containers"]
        volume = argocd.get("persistentvolumeclaims", web, "uploads")["metadata"]
        assert "deletionTimestamp" not in volume
        return container["image"], volume["uid"]

    world.release("web", deployment()).deploy("web")
    world.release("web", deployment("web:2"), claim("uploads"), settings).commit()
    world.reconcile()
    _, uid = live()

    stopped = world.report("rollback", "-e", "dev", "--yes", exits=2)
    assert live() == ("web:2", uid)
    (fix,) = (each["fix"] for each in stopped.diagnostics if each["code"] == "NYL-APPROVAL-MISSING")
    annotate, approve = re.findall("`(.*?)`", fix)
    assert approve.startswith("nyl rollback ")
    world.shell(annotate)
    world.nyl(*shlex.split(approve)[1:])
    assert live() == ("web:1", uid)
    assert not argocd.get("configmaps", web, "settings")

    world.release("web", deployment("web:3"), claim("uploads")).commit()
    world.reconcile("--end-rollback")
    assert live() == ("web:3", uid)
