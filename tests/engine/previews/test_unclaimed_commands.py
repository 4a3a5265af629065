"""A Command needs `claims` if its template requires them, or if a declared environment runs it too."""

import pytest

from tests.engine.rules.tables import table
from tests.support.worlds.previews import NAME, PREVIEWED, service, services, template, up


@table(
    "required, spec, codes",
    {
        "no claims": (True, {"teardown": f"dropdb {NAME}"}, {"NYL-PREVIEW-INVALID"}),
        "claims": (True, {"teardown": "make down", "claims": [NAME]}, set()),
        "no teardown": (True, {}, set()),
        "not selected": (True, {"teardown": "make down", "labels": {}}, set()),
        "not required": (False, {"teardown": f"dropdb {NAME}"}, set()),
    },
)
def test_required_claims_reject_only_a_selected_teardown_without_them(world, required, spec, codes):
    template(world, requireClaims=required).unit("db", **{"labels": PREVIEWED} | spec)
    assert world.report("validate", exits=1 if codes else 0).codes == codes


PROFILE = "env AWS_PROFILE=$NYL_ENVIRONMENT rm /data/shop"
SHARED = {"NYL-PREVIEW-SHARED"}


@table(
    "spec, codes",
    {
        "a profile with the name": ({"teardown": PROFILE}, SHARED),
        "a backup with the name": ({"teardown": "cp shop backup-$NYL_ENVIRONMENT.sql; rm shop"}, SHARED),
        "a resource with the name": ({"teardown": f"dropdb shop-{NAME}"}, SHARED),
        "claims": ({"teardown": PROFILE, "claims": [NAME]}, set()),
        "no teardown": ({}, set()),
    },
)
def test_validation_lists_a_teardown_without_claims_that_dev_runs_too(world, spec, codes):
    template(world.environment()).unit("db", script="echo $NYL_ENVIRONMENT > owner", labels=PREVIEWED, **spec)
    assert world.report("validate").codes == codes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("required", "labels", "expected"),
    [
        pytest.param(False, {}, [], id="dev runs it too"),
        pytest.param(True, {"dev": "true"}, [], id="the template requires claims", marks=pytest.mark.long),
        pytest.param(False, {"dev": "true"}, ["pr-7"], id="only previews run it", marks=pytest.mark.long),
    ],
)
def test_a_reconcile_of_a_preview_refuses_a_command_that_needs_claims(world, required, labels, expected):
    template(world.environment(unitSelector={"matchLabels": labels}), requireClaims=required)
    up(service(world).initialise())
    service(world, "db", claims=None).commit()
    world.nyl("reconcile", "-e", "pr-7", "--source", "HEAD", exits=0 if expected else 3)
    assert services(world, "db") == expected
