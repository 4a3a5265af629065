"""A pull request's plan differs from its merge's plan only if an earlier merge changed what it does."""

import json

import pytest
import yaml

from nyl.report.markdown.plan_record import differences, plan_record
from tests.support.worlds.publications import IMAGE, PublicationWorld
from tests.support.worlds.rollouts import claim, deployment, resource


def release(world, name, *objects):
    header = resource("Release", name, {}, "k8s.nyl/v1") | {"metadata": {"name": name, "namespace": name}}
    world.write(f"applications/platform/{name}.yaml", yaml.safe_dump_all([header, *objects], sort_keys=False))


def recorded_plan(world):
    world.commit()
    return plan_record(json.loads(world.plan("--preview").stdout))


def group(world, **spec):
    world.write("group.yaml", yaml.safe_dump(resource("ApplicationGroup", "platform", spec), sort_keys=False))


@pytest.mark.parametrize(
    ("proposed", "merge", "differs"),
    [
        ([deployment("web:2"), claim()], lambda world: release(world, "api", deployment("web:3")), False),
        ([deployment("web:2"), claim()], lambda world: release(world, "db", deployment("web:2"), claim("old")), True),
        ([deployment()], group, True),
    ],
    ids=["another Release", "another written object", "a lost protection"],
)
@pytest.mark.parametrize("image", [IMAGE, f"{IMAGE}2"], ids=["planned", "provisional"])
def test_an_earlier_merge_is_a_difference_only_if_the_plan_changes(tmp_path, proposed, merge, differs, image):
    world = PublicationWorld(tmp_path)
    group(world, syncPolicy={"syncOptions": ["Prune=false"]})
    release(world, "api", deployment())
    release(world, "db", deployment(), claim())
    world.initialise().reconcile()
    release(world.image(image), "db", *proposed)
    reviewed = recorded_plan(world)

    release(world.image(), "db", deployment(), claim())
    merge(world)
    world.commit()
    world.reconcile()
    release(world.image(image), "db", *proposed)
    assert bool(differences(reviewed, recorded_plan(world))) is differs


def test_another_file_of_a_script_is_a_difference_although_its_plan_prints_the_same(world):
    world.environment().unit("job", plan=["echo", "same"], files=["job/**"]).write("job/a", "1")
    world.initialise()
    reviewed = recorded_plan(world)
    assert "different details" in differences(reviewed, recorded_plan(world.write("job/b", "2")))
