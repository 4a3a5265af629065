"""The driver against a real registry, with buildah."""

import uuid
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import Verified
from tests.support.servers.image_registry import ImageRegistry, collect_garbage, started
from tests.support.servers.registry_front import RegistryFront
from tests.units.images.bench import NO_RECEIPT, ImageBench, receipt

pytestmark = pytest.mark.tools


def test_an_image_is_pushed_and_its_artifact_reports_where(image: ImageBench, registry: ImageRegistry) -> None:
    published = image.write("hello", "hi").executed(tags=["dev"])
    digest = registry.digest(image.name, "dev")
    tag = image.tag(tags=["dev"])
    assert published == {
        "apiVersion": "artifacts.gitops.nyl/v1",
        "kind": "ContainerImage",
        "repository": image.repository,
        "digest": digest,
        "reference": f"{image.repository}@{digest}",
        "platforms": ["linux/amd64"],
        "platformDigests": {"linux/amd64": digest},
        "tags": [tag, "dev"],
    }
    assert registry.digest(image.name, tag) == digest


def test_several_platforms_become_one_index_which_is_not_pushed_again(
    front: RegistryFront, image_at: Callable[[str], ImageBench], registry: ImageRegistry
) -> None:
    image, platforms = image_at(front.host), ["linux/amd64", "linux/arm64"]
    front.immutable = True
    published = image.executed(platforms=platforms)
    index = registry.manifest(image.name, published["digest"])
    assert {each["platform"]["architecture"]: each["digest"] for each in index["manifests"]} == {
        "amd64": published["platformDigests"]["linux/amd64"],
        "arm64": published["platformDigests"]["linux/arm64"],
    }
    assert published["platforms"] == platforms
    front.seen.clear()
    assert image.executed(platforms=platforms) == published
    assert front.pushes() == []


def test_environments_with_a_tag_each_share_a_build_and_roll_back_to_their_own_image(image: ImageBench) -> None:
    def release(environment: str, former: ReceiptFacts = NO_RECEIPT) -> dict[str, Any]:
        image.environment = environment
        return image.write("random", uuid.uuid4().hex).executed(former, tags=[environment, "1.0"])

    first = release("dev")
    assert release("prod")["digest"] == first["digest"]
    reapplied = release("dev", receipt(first))
    assert release("staging")["digest"] == reapplied["digest"] != first["digest"]
    assert release("prod")["digest"] == first["digest"]


def test_recorded_images_survive_garbage_collection(tmp_path: Path) -> None:
    registry = started(tmp_path / "registry")
    image, platforms = ImageBench(tmp_path, registry.address), ["linux/amd64", "linux/arm64"]
    # Images with no permanent tag: one has lost the key tag to the other.
    untagged, tagged = (registry.put(image.name, text) for text in ("untagged", "tagged"))
    registry.retag(image.name, image.tag(platforms=platforms), tagged)
    assert image.verify({"digest": untagged}) == Verified(False)
    assert "has lost its tags" in image.context.warnings[0].message
    first = image.executed(replace(receipt({"digest": untagged}), drifted=True), platforms=platforms)
    image.write("random", "a build that is not reproducible")
    assert image.executed(platforms=platforms) == first
    deleted = replace(receipt({"digest": f"sha256:{'0' * 64}"}), drifted=True)
    assert image.executed(deleted, platforms=platforms) == first
    second = image.executed(replace(receipt(first), drifted=True), platforms=platforms)
    assert registry.digest(image.name, first["tags"][0]) == second["digest"] != first["digest"]
    garbage = registry.put(image.name, "garbage")
    collect_garbage(tmp_path / "registry")
    assert registry.digest(image.name, garbage) is None
    for artifact in (first, second, {"digest": untagged}, {"digest": tagged}):
        assert (image.verify(artifact), image.context.warnings) == (Verified(False), [])


def test_a_verification_finds_an_image_that_was_deleted_and_a_build_returns_the_same_digest(
    image: ImageBench, registry: ImageRegistry
) -> None:
    published = image.write("a/b", "x").executed()
    assert image.verify(published) == Verified(False)
    (image.folder / "context/a/b").chmod(0o600)
    registry.delete(image.name, published["digest"])
    assert image.verify(published) == Verified(
        True, f"the registry does not hold {image.repository}@{published['digest']} any more"
    )
    assert image.executed(receipt(published))["digest"] == published["digest"]
