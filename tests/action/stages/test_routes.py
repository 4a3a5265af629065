import json

import pytest

from nyl.action.stages.routes import route_output
from tests.support.actions.masks import unmasked

STAGES = [["dev"], ["eu", "production"]]


@pytest.mark.parametrize(
    "secrets",
    [
        [],
        [json.dumps({"hosts": ["dev", "production"], "ports": [[5432]]}, indent=2)],
        ['"production"'],
        ['"eu",'],
        ["prod", "stages", "{\n}"],
        ["5", "{\n}"],
        ["0"],
    ],
)
def test_github_keeps_the_route_despite_short_secrets(secrets):
    kept = unmasked({"route": route_output(STAGES, ["dev"], secrets)}, secrets)

    assert json.loads(json.loads(kept["route"])) == {"stages": STAGES, "planned": ["dev"]}


def test_the_route_avoids_the_brackets_of_a_secret_that_nyl_does_not_know():
    assert unmasked({"route": route_output([], (), ())}, ["{\n[\n]\n}"])["route"]
