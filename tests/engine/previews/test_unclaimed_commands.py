"""A template decides whether its Commands need `claims`."""

from tests.engine.rules.tables import table
from tests.support.worlds.previews import NAME, PREVIEWED, template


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
    template(world.environment(), requireClaims=required).unit("db", **{"labels": PREVIEWED} | spec)
    assert world.report("validate", exits=1 if codes else 0).codes == codes
