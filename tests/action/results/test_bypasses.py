"""The form that a failed stage offers to the other pipelines."""

import json

import pytest

from nyl.action.inputs import ActionInputs, Command
from nyl.action.results.bypasses import bypass_advice
from nyl.core.structs import replace
from nyl.core.system import surroundings
from tests.support.worlds.teams import declare_teams
from tests.support.worlds.world import World

START = "To continue without `a`, run the `nyl-reconcile` workflow"


@pytest.fixture
def world(tmp_path, monkeypatch):
    world = declare_teams(World(tmp_path))
    world.commit(push=False)
    monkeypatch.chdir(world.root)
    return world


def advice(world, later, branch="main", **form):
    event = world.tmp / "event.json"
    event.write_text(json.dumps({"inputs": form}))
    run = {"ACTIONS": "true", "EVENT_PATH": str(event), "REPOSITORY": "acme/shop", "REF": f"refs/heads/{branch}"}
    environ = world.environ | {f"GITHUB_{name}": value for name, value in run.items()}
    inputs = ActionInputs(Command.RECONCILE, ("a-staging",), run_stages=(("a-staging",), tuple(later.split())))
    return bypass_advice(inputs, replace(surroundings(), environ=environ))


def test_the_form_names_the_other_pipelines_of_the_later_stages(world):
    assert advice(world, "a-prod b-prod") == f"{START} with `pipelines: b`."
    assert advice(world, "a-prod") == ""


def test_a_producer_continues_only_with_a_skip_and_a_warning(world):
    text = advice(world, "platform-prod a-prod b-prod")
    assert text.startswith(f"{START} with `pipelines: b platform` and `skip: a-prod a-staging`. If another team")
    assert "First check that a change to `platform` did not stop `a`" in text


def test_the_form_repeats_the_environments_that_the_run_skipped(world):
    assert (
        advice(world, "b-prod", skip="platform-prod,<b>") == f"{START} with `pipelines: b` and `skip: platform-prod`."
    )


def test_the_form_names_a_release_branch(world):
    world.write(".github/workflows/nyl-reconcile.yml", "if: github.ref == 'refs/heads/stable'\n")
    assert advice(world, "b-prod", "stable") == f"{START} from the branch `stable` with `pipelines: b`."


@pytest.mark.parametrize("settings", ["", "[invalid"])
def test_a_project_without_valid_pipelines_gets_no_form(world, settings):
    assert advice(world.write("nyl.toml", settings), "b-prod") == ""
