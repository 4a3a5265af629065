"""`fromPromotion` references in units and Release inputs."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.manual import ROOT
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.pipeline import PATH, promote
from tests.support.worlds.publications import IMAGE, PublicationWorld
from tests.support.worlds.world import World

STAGING = ("-e", "staging")
LABELS = {"in": "staging"}
REFERENCE = {"fromPromotion": {"value": "image"}}


def _values_only(world: World) -> World:
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    world.environment("staging", unitSelector={"matchLabels": LABELS})
    world.unit("build", labels={"in": "dev"}, writes={"image": "app:v1"})
    world.unit("deploy", labels=LABELS, values={"image": REFERENCE})
    return pipeline.declare_path(world).initialise("dev", "staging")


@pytest.fixture
def target(tmp_path: Path) -> World:
    return copied(tmp_path, _values_only)


def promote_value(world: World, value: Any, exits: int = 0) -> set[str]:
    world.unit("build", labels={"in": "dev"}, writes={"image": value}).commit()
    world.reconcile()
    return promote(world.forget(), exits=exits).codes


def test_a_missing_value_blocks_only_its_unit(target: World) -> None:
    target.unit("other", labels=LABELS).commit()
    for command in ("plan", "reconcile", "status"):
        call = target.report(command, *STAGING, exits=2)
        assert (call.verdicts("staging")["deploy"], call.codes) == ("blocked", {"NYL-PROMOTION-MISSING"})
        assert f"nyl promote {PATH}" in str(call.unit("deploy", "staging"))
    assert target.ran() == ["other"]


def test_a_promoted_value_has_the_key_of_the_same_literal(target: World) -> None:
    promote_value(target, "app:v1")
    target.reconcile(*STAGING)
    target.unit("deploy", labels=LABELS, values={"image": "app:v1"}).commit()
    assert target.reconcile(*STAGING).verdicts("staging") == {"deploy": "current"}


@pytest.mark.long
def test_a_promoted_value_stays_data_until_teardown(target: World) -> None:
    value = {"a": REFERENCE, "b": {"fromUnit": {"unit": "x"}}, "c": "{{ values.x }}"}
    seen = target.tmp / "inputs"
    target.unit("deploy", labels=LABELS, values={"image": REFERENCE}, teardown=f'cp "$NYL_INPUTS" {seen}')
    promote_value(target, value)
    target.reconcile(*STAGING)
    target.nyl("teardown", *STAGING, "--unit", "deploy")
    assert yaml.safe_load(seen.read_text()) == {"image": value}


@pytest.mark.long
def test_a_saved_plan_does_not_cover_a_later_promotion(target: World) -> None:
    target.unit("first", labels=LABELS)
    target.unit("second", labels=LABELS, values={"image": REFERENCE}, dependsOn=["first"])
    target.unit("deploy", labels=LABELS, values={"image": REFERENCE}, plan=["echo", "always the same"])
    promote_value(target, "app:v1")
    plan = target.tmp / "plan.json"
    plan.write_text(target.plan(*STAGING, "--preview").stdout)
    promote_value(target, "app:v2")
    target.reconcile(*STAGING, "--plan", plan, exits=2)
    assert target.ran() == ["first"]
    promote_value(target, "app:v1")
    target.reconcile(*STAGING, "--plan", plan)
    assert sorted(target.ran()) == ["deploy", "second"]


def test_a_plan_can_assume_the_promotion_of_a_value(target: World) -> None:
    target.reconcile()
    plan = target.tmp / "plan.json"
    plan.write_text(target.plan(*STAGING, "--promote", PATH).stdout)
    promote(target.forget())
    target.reconcile(*STAGING, "--plan", plan)
    assert target.ran() == ["deploy"]


@pytest.mark.long
def test_a_release_input_receives_a_promoted_value_of_its_type(tmp_path: Path) -> None:
    world = PublicationWorld(tmp_path)
    world.bind("{platform/web: {image: {fromPromotion: {value: image}}}}")
    unit = yaml.safe_load((world.project / "units/kubernetes.yaml").read_text())
    unit["metadata"]["labels"] = LABELS
    _values_only(world.write("units/kubernetes.yaml", yaml.safe_dump(unit)))
    assert "uses fromPromotion, which is reserved" in world.nyl("publish-tree", exits=1).stderr
    assert promote_value(world, 3, exits=1) == {"NYL-PROMOTION-INVALID"}
    promote_value(world, "app-v2")
    world.nyl("validate")
    world.reconcile(*STAGING)
    assert "app-v2" in world.published()


@pytest.mark.long
def test_a_release_input_is_selected_with_the_manuals_pointer(tmp_path: Path) -> None:
    pointer = "/releases/shop~1web/image"
    assert f"`{pointer}`" in (ROOT / "docs/reference/resources.md").read_text("utf-8")
    world = PublicationWorld(tmp_path).environment("staging", unitSelector={"matchLabels": LABELS})
    selector = {"unit": "kubernetes", "input": pointer.replace("shop", "platform")}
    pipeline.declare_path(world, values={"image": {"select": selector}}).initialise("dev", "staging").reconcile()
    promote(world)
    assert pipeline.record(world)["values"]["image"]["value"] == IMAGE


def test_a_literal_key_that_an_earlier_version_stored_reaches_the_teardown(world: World) -> None:
    seen = world.tmp / "inputs"
    world.environment().unit("app", values={"data": {"placeholder": 1}}, teardown=f'cp "$NYL_INPUTS" {seen}')
    world.initialise().reconcile()
    world.edit_state("desired/units/app.yaml", "placeholder", "fromPromotion")
    world.remove("units/app.yaml").commit()
    world.reconcile("--allow-teardown")
    assert yaml.safe_load(seen.read_text()) == {"data": {"fromPromotion": 1}}
