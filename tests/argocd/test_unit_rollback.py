"""One of two applications in a shared tree is rolled back through its image."""

import pytest

from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.rollouts import deployment, resource

SERVICES = ("mailer", "portal")


def declare_services(world):
    world.environ |= buildah_environment()
    for name in SERVICES:
        spec = {
            "context": {"path": name},
            "repository": f"{image_registry().address}/{world.of(name)}",
            "builder": {"tool": "buildah"},
            "env": {"passthrough": list(buildah_environment())},
        }
        world.declare(f"units/{name}.yaml", resource("OciImage", name, spec, "units.gitops.nyl/v1"))
        world.write(f"{name}/Dockerfile", "FROM scratch\nCOPY version /\n").write(f"{name}/version", "1")
        world.release(name, deployment("{{ inputs.image }}", name), inputs={"image": {"type": "string"}})
    images = {name: {"fromUnit": {"unit": name, "artifact": "image", "pointer": "/reference"}} for name in SERVICES}
    return world.target(releaseInputs={f"shop/{name}": {"image": image} for name, image in images.items()})


@pytest.mark.long
def test_the_tree_follows_the_restored_image_and_keeps_deploying(world, argocd):
    def live(name):
        argocd.refresh(world.of(name))
        argocd.wait_until_synced(world.of(name))
        (container,) = argocd.get("deployments", world.of(name), name)["spec"]["template"]["spec"]["containers"]
        return container["image"]

    declare_services(world).deploy(*SERVICES)
    good_mailer = live("mailer")
    world.write("mailer/version", "2").write("portal/version", "2").commit()
    world.reconcile()
    second_portal = live("portal")
    assert live("mailer") != good_mailer

    world.nyl("rollback", "-e", "dev", "--unit", "mailer", "--yes")
    assert (live("mailer"), live("portal")) == (good_mailer, second_portal)

    world.write("portal/version", "3").commit()
    world.reconcile(exits=(0, 2))
    assert live("mailer") == good_mailer
    assert live("portal") != second_portal
