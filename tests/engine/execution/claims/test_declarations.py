"""A script's recorded claims are looked up in the index of declared claims."""

from unittest.mock import patch

from nyl.engine.execution.claims.declarations import DeclaredClaims
from nyl.engine.rules.resources.claims import Claimant
from nyl.project.resources import UNITS
from nyl.units.claims import ABSENT
from tests.engine.projects import workspace
from tests.support.worlds.declarations import command
from tests.support.worlds.world import World


def test_all_units_are_searched_only_for_a_claim_that_the_index_lacks(world: World) -> None:
    commit = world.environment().write("units/db.yaml", command("db", ["true"], claims=["kept"])).commit()
    declared = DeclaredClaims(workspace(world), "dev")

    def dropped(*recorded: str) -> list[str]:
        return declared.dropped_claims(
            Claimant("dev", "db", UNITS, "Command", claims=dict.fromkeys(recorded, ABSENT)), commit
        )

    with patch.object(declared, "rendered_units") as all_units:
        assert dropped("kept") == []
    all_units.assert_not_called()
    assert dropped("kept", "gone") == ["gone"]
