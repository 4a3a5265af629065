"""A Command that opens a whole chart does not run for the values of its other environments."""

from pathlib import Path

import pytest

from tests.support.worlds.world import World

WHOLE_CHART = "cat chart/*"


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(tmp_path).environment().environment("prod")
    return world.write("chart/values.yaml", "").write("chart/values-dev.yaml", "").write("chart/values-prod.yaml", "")


def verdict_after_edit(world: World, path: str) -> str:
    world.write(path, "edited").commit()
    return world.reconcile(exits=None).verdicts()["web"]


@pytest.mark.linux
@pytest.mark.parametrize(("idempotent", "verdict"), [(True, "executed"), (False, "awaiting-approval")])
def test_only_the_environments_own_values_count(world: World, idempotent: bool, verdict: str) -> None:
    world.unit("web", script=WHOLE_CHART, idempotent=idempotent).initialise().reconcile()

    assert verdict_after_edit(world, "chart/values-prod.yaml") == "current"
    assert verdict_after_edit(world, "chart/values-dev.yaml") == verdict


@pytest.mark.linux
@pytest.mark.slow
def test_a_warning_names_only_the_files_that_do_not_count(world: World) -> None:
    world.environment("qa").write("chart/values-qa.yaml", "").unit("web", script=WHOLE_CHART, idempotent=True)

    [warning] = world.initialise().reconcile().diagnostics

    assert "read chart/values-prod.yaml, chart/values-qa.yaml, which" in warning["message"]


@pytest.mark.linux
@pytest.mark.slow
def test_the_values_of_a_new_environment_do_not_count(world: World) -> None:
    world.unit("web", script=WHOLE_CHART).initialise().reconcile()
    world.environment("qa").write("chart/values-qa.yaml", "")

    assert world.plan("--worktree").verdicts() == {"web": "none"}
    assert verdict_after_edit(world, "chart/values-qa.yaml") == "current"


@pytest.mark.linux
@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "arguments"),
    [
        (f"{WHOLE_CHART} chart/values-prod.yaml", []),
        (f'{WHOLE_CHART} "$1"', ["chart/values-prod.yaml"]),
        ("for name in dev prod; do cat chart/values-$name.yaml; done", []),
    ],
    ids=["in its script", "in its spec", "without listing the directory"],
)
def test_a_file_that_the_unit_asks_for_counts(world: World, script: str, arguments: list[str]) -> None:
    world.unit("web", script=script, arguments=arguments, idempotent=True).initialise().reconcile()

    assert verdict_after_edit(world, "chart/values-prod.yaml") == "executed"


@pytest.mark.linux
@pytest.mark.slow
def test_a_file_counts_if_the_unit_does_not_run_in_the_other_environment(world: World) -> None:
    world.environment("prod", unitSelector={"matchLabels": {"in": "prod"}})
    world.unit("web", script=WHOLE_CHART, idempotent=True).initialise().reconcile()

    assert verdict_after_edit(world, "chart/values-prod.yaml") == "executed"
