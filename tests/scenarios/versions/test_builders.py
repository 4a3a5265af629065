"""Each stage builds its own image, so the digests always differ. The builders' commits tell the versions apart."""

import pytest

from tests.support.worlds.declarations import from_unit, resource

pytestmark = pytest.mark.long

STAGES = ("-e", "staging", "-e", "prod")


def declare_builder(world, name, release, **spec):
    image = {"image": f"{name}:$NYL_ENVIRONMENT-$(cat scripts/{name}.sh $NYL_INPUTS | git hash-object --stdin)"}
    return world.unit(name, script=f"# release {release}", writes=image, idempotent=True, **spec)


def declare_web(world, release):
    values = {"image": from_unit("build", "image")}
    return world.unit("web", script=f"# release {release}", values=values, idempotent=True)


def release(world, builder, number):
    inputs = {"base_image": from_unit("base", "image"), "cache": "{{ values.cache }}"}
    return declare_builder(world, builder, number, **({"values": inputs} if builder == "build" else {}))


@pytest.fixture
def built(world):
    """`web` runs the image of `build`, which extends that of `base`."""
    world.environment("staging", values={"cache": "small"}).environment("prod", values={"cache": "small"})
    release(release(world, "base", 1), "build", 1)
    declare_web(world, 1).initialise("staging", "prod").reconcile(*STAGES)
    return world


def web(world):
    (row,) = world.report("get", "versions", "web").json["details"]["versions"]
    return [(cell["number"], cell["title"], cell["mark"]) for cell in row["environments"].values()]


@pytest.mark.parametrize("builder", ["build", "base"])
def test_a_service_differs_while_its_builder_is_held(built, builder):
    built.nyl("hold", "-e", "prod", "--unit", builder, "--reason", "Audit")
    release(built, builder, 2).commit("Upgrade")
    built.reconcile(*STAGES, exits=2)
    assert [(number, title) for number, title, _mark in web(built)] == [(1, "Upgrade"), (2, "Declare")]


def test_a_service_differs_if_it_was_edited_after_its_builder_was_rolled_back(built):
    release(built, "build", 2).commit("Upgrade")
    built.reconcile(*STAGES)
    built.nyl("rollback", "-e", "prod", "--unit", "build", "--yes", "--reason", "Bug")
    declare_web(built, 2).commit("Edit")
    built.reconcile(*STAGES, exits=(0, 2))
    assert [number for number, _title, _mark in web(built)] == [1, 2]


def test_a_service_is_behind_a_new_base_image(built):
    release(built, "base", 2).commit("Upgrade")
    built.reconcile("-e", "staging")
    assert web(built) == [(1, "Upgrade", None), (2, "Declare", "behind")]


def test_a_builder_that_one_stage_configures_differently_builds_the_same_version(built):
    built.environment("staging", values={"cache": "large"}).commit("Enlarge the cache")
    built.reconcile(*STAGES)
    assert [(number, mark) for number, _title, mark in web(built)] == [(1, None), (1, None)]


def test_a_promoted_image_equals_another_build_of_its_version(world):
    values = {"image": {"select": {"unit": "build", "output": "image"}}}
    path = {"from": {"environment": "staging"}, "to": {"environment": "prod"}, "values": values}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    for name in ("dev", "staging"):
        world.environment(name, values={"image": from_unit("build", "image")})
    promoted = {"image": {"fromPromotion": {"path": "release", "value": "image"}}}
    world.environment("prod", values=promoted, unitSelector={"matchLabels": {"role": "deploy"}})
    world.unit("web", labels={"role": "deploy"}, values={"image": "{{ values.image | native }}"}, idempotent=True)
    declare_builder(world, "build", 1).initialise("dev", "staging", "prod").reconcile("-e", "dev", "-e", "staging")
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    assert web(world) == [(1, "Declare", None)] * 3
