"""The plan and the rows that the tests of forecasts share."""

from nyl.core.canonical import digest
from nyl.units.outcomes import Planned
from tests.engine.projects import planned

PLAN = Planned("changes", digest("changes"), (), ())


def rows(world, **request):
    return {row.unit: row for row in planned(world, **request).environments[0].units}
