"""Which commits may affect a deployment."""

from nyl.engine.resolution.shipment_scopes import ShipmentScope
from tests.engine.rules.tables import table


@table(
    "changed, is_listed",
    {
        "a unit's file": (["README.md", "app/main.py"], True),
        "another file": (["README.md"], False),
        "a file that no longer exists": (["app/old.py"], True),
        "an empty commit": ([], False),
    },
)
def test_a_commit_is_listed_if_it_may_change_a_unit(changed, is_listed):
    scope = ShipmentScope(frozenset({"app/main.py"}), present={"app/main.py", "README.md"})
    assert scope.covers(changed) is is_listed
