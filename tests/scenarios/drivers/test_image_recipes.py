"""Promoted images, and their recipes, with real registries."""

import pytest

from tests.support.manual import ROOT
from tests.support.servers.image_registry import image_registry, started
from tests.support.servers.registry_front import registry_front
from tests.support.tools import docker_programs, skopeo
from tests.support.worlds.declarations import from_unit, resource

pytestmark = pytest.mark.long

PROD = ("-e", "prod")
IN_PROD = {"in": "prod"}


def recipe(name):
    text = (ROOT / f"examples/recipes/{name}.yaml").read_text("utf-8")
    return text.replace(f"{{name: {name}}}", f"{{name: {name}, labels: {{in: prod}}}}")


def declare_stages(world, path):
    values = {"image": {"select": {"unit": "build", "output": "image"}}}
    spec = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "values": values}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", path, spec))
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    world.environment("prod", unitSelector={"matchLabels": IN_PROD}, source={"fromPromotion": {"path": path}})
    return world.unit("build", labels={"in": "dev"}, writes={"image": ""}).initialise("dev", "prod")


def promote(world, path, repository, version, host=None):
    """Push an image, promote it to prod, and return its digest."""
    digest = image_registry().put(repository, version)
    host = host or image_registry().address
    world.unit("build", labels={"in": "dev"}, writes={"image": f"{host}/{repository}@{digest}"})
    world.commit()
    world.reconcile()
    world.nyl("promote", path)
    return digest


def test_a_tag_marks_the_image_that_prod_runs_and_a_deleted_image_is_not_deployed(world):
    registry = image_registry()
    world.environ["PATH"] += f":{skopeo().parent}"
    insecure = f'[[registry]]\nlocation = "{registry.address}"\ninsecure = true\n'
    world.write("../home/.config/containers/registries.conf", insecure)
    world.write("units/keep-image.yaml", recipe("keep-image")).unit("deploy", labels=IN_PROD, dependsOn=["keep-image"])
    declare_stages(world, "release")
    first = promote(world, "release", "kept", "v1")
    world.reconcile(*PROD)
    second = promote(world, "release", "kept", "v2")
    world.reconcile(*PROD)
    assert registry.digest("kept", "prod") == second
    world.nyl("rollback", *PROD, "--yes")
    assert registry.digest("kept", "prod") == first

    world.nyl("verify", *PROD)
    registry.retag("kept", "prod", second)
    assert "The tag prod has moved." in world.nyl("verify", *PROD, exits=3).stdout
    repair = (*PROD, "--unit", "keep-image", "--reapply", "--reason", "drift")
    world.reconcile(*repair)
    registry.delete("kept", first)
    assert "NYL-VERIFY-DRIFT" in world.report("verify", *PROD, exits=3).codes
    world.reconcile(*repair, exits=3)
    assert world.reconcile(*PROD, exits=None).verdicts("prod") == {"keep-image": "failed", "deploy": "blocked"}


def test_a_rollback_uses_the_copy_of_an_image_that_dev_has_deleted(world):
    other = started(world.tmp / "other-registry")
    (world.tmp / "docker").mkdir()
    (world.tmp / "docker/cli-plugins").symlink_to(docker_programs())
    world.environ["PATH"] = f"{docker_programs()}:{world.environ['PATH']}"
    world.environ |= {"DOCKER_CONFIG": str(world.tmp / "docker"), "DOCKER_HOST": f"unix://{world.tmp}/no-engine"}
    world.write("units/copy.yaml", recipe("copy").replace("prod.example.com", other.address))
    world.unit("deploy", labels=IN_PROD, values={"image": from_unit("copy", "image")})
    declare_stages(world, "release")
    digests = []
    for version in ("v1", "v2"):
        digests.append(promote(world, "release", "copied", version))
        world.reconcile(*PROD)
    image_registry().delete("copied", digests[0])
    world.forget().nyl("rollback", *PROD, "--yes")
    assert world.ran() == ["deploy"]
    assert world.nyl("get", "output", "copy/image", *PROD).stdout.strip() == f"{other.address}/web@{digests[0]}"
    assert [other.digest("web", digest) for digest in digests] == digests


def test_a_rollback_to_a_deleted_image_fails_until_the_image_is_restored(world):
    image = {"fromPromotion": {"path": "release", "value": "image"}}
    world.unit("deploy", labels=IN_PROD, values={"image": image}, idempotent=True)
    declare_stages(world, "release")
    digests = []
    for version in ("v1", "v2"):
        digests.append(promote(world, "release", "deleted", version))
        world.reconcile(*PROD)
    image_registry().delete("deleted", digests[0])

    failed = world.forget().nyl("rollback", *PROD, "--yes", exits=3)

    assert world.ran() == []
    assert digests[0] in failed.stderr
    assert "restore the image" in " ".join(failed.stderr.split())
    image_registry().put("deleted", "v1")
    world.nyl("rollback", *PROD, "--yes")
    assert world.ran() == ["deploy"]

    # The servers already have the deployed image.
    image_registry().delete("deleted", digests[0])
    world.reconcile(*PROD, "--unit", "deploy", "--reapply", "--reason", "restart")


@pytest.mark.parametrize("promotes_source", [True, False])
def test_a_job_without_a_login_deploys_and_only_a_rollback_warns(world, promotes_source):
    image = {"fromPromotion": {"path": "release", "value": "image"}}
    world.unit("deploy", labels=IN_PROD, values={"image": image}, idempotent=True)
    declare_stages(world, "release")
    if not promotes_source:
        world.environment("prod", unitSelector={"matchLabels": IN_PROD})
    with registry_front(image_registry()) as front:
        front.users = {"user": "valid"}
        for version in ("v1", "v2"):
            promote(world, "release", "private", version, front.host)
            assert "NYL-UNIT-OUTPUT" not in world.reconcile(*PROD, "--no-destroy").codes

        report = world.forget().report("rollback", *PROD, "--yes")

    assert world.ran() == ["deploy"]
    [message] = (each["message"] for each in report.diagnostics if each["code"] == "NYL-UNIT-OUTPUT")
    assert f"could not check whether the image {front.host}/private@" in message
    assert "HTTP 401" in message
