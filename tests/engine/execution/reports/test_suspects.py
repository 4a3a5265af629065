"""Which stopped unit a report must not offer to hold."""

from nyl.engine.execution.reports.suspects import is_suspect
from tests.engine.rules.tables import table

NEEDS = {"build": [], "app": ["build"], "web": ["app"], "cdn": [], "smoke": ["web", "cdn"], "docs": ["app"]}


@table(
    "failing, changed, expected",
    {
        "the only change": ([], ["app"], True),
        "another change": ([], ["web"], False),
        "its own failure": (["app"], ["web"], True),
        "an independent failure": (["cdn"], [], False),
        "an unchanged test": (["smoke"], [], True),
        "a changed consumer": (["web"], ["web"], False),
        "a change between it and the test": (["smoke"], ["web"], False),
        "a change of the test's other dependency": (["smoke"], ["cdn"], False),
        "a change that only it deploys": (["smoke"], ["build", "app"], True),
        "a change that the test does not cover": (["smoke"], ["docs"], True),
    },
)
def test_a_unit_is_suspected_if_no_other_change_explains_the_failure(failing, changed, expected):
    assert is_suspect("app", NEEDS, failing, ["app"], changed.__contains__) is expected


def test_another_stopped_plan_may_be_the_broken_change():
    assert not is_suspect("app", NEEDS, [], ["app", "cdn"], lambda _: False)
