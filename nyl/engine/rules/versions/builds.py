"""Compare the images that several environments build separately.

If `staging` and `prod` each run `build`, the digests in `web` always differ. `web` then has the same version only if
`build` has. It has another one if `prod` holds `build`, even though `web` is up to date with its input in both.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from nyl.core.structs import replace
from nyl.engine.model.unit_graph import cycle_of, dependency_order, reachable
from nyl.engine.rules.versions.equality import Build, DeployedCell, SourceHistory, group_versions
from nyl.engine.rules.versions.release_values import release_fields
from nyl.engine.rules.versions.rows import Row

type _Place = tuple[str, str]
"""An environment, and a unit's name there."""


def with_builders(units: Collection[str], rows: Mapping[str, Row]) -> dict[str, Row]:
    """Return the rows of some units, and of the units that build their release values, directly or indirectly."""
    if len(units) == len(rows):
        return dict(rows)
    row_of = {(environment, cell.unit): unit for unit, row in rows.items() for environment, cell in row.items()}

    def builders(unit: str) -> Iterator[str]:
        documents = {environment: cell.success for environment, cell in rows[unit].items() if cell.success}
        for field in release_fields(documents.values()):
            for environment, document in documents.items():
                source = document.provenance.get(field)
                if source and (builder := row_of.get((source.environment or environment, source.unit))):
                    yield builder

    needed = set[str]().union(*(reachable(unit, builders) for unit in units))
    return {unit: row for unit, row in rows.items() if unit in needed}


def with_builds(
    rows: Mapping[str, Sequence[DeployedCell]], history: SourceHistory
) -> Mapping[str, Sequence[DeployedCell]]:
    """Set the deployments' `builds`. Builders are compared in their order, because one may extend another's image."""
    row_of = {(each.environment, each.cell.unit): unit for unit, row in rows.items() for each in row}
    needs = {
        unit: {row_of[place] for each in row for _field, place, _key in _sources(each) if place in row_of}
        for unit, row in rows.items()
    }
    builders = set[str]().union(*needs.values())
    if not builders or cycle_of(needs):  # Two environments can order the same units differently.
        return rows
    builds: dict[tuple[_Place, str | None], Build] = {}
    linked = dict(rows)
    for unit in dependency_order(needs):
        if needs[unit]:
            linked[unit] = _linked(rows[unit], builds)
        if unit in builders:
            for number, group in enumerate(group_versions(linked[unit], history)):
                for each in group:
                    builds[(each.environment, each.cell.unit), each.document.execution_key] = Build(unit, number)
    return linked


def _linked(row: Sequence[DeployedCell], builds: Mapping[tuple[_Place, str | None], Build]) -> list[DeployedCell]:
    """Look builds up by their value, so that a promoted image has the build of the stage that it came from."""
    by_value = {
        (field, each.values[field]): builds[place, key]
        for each in row
        for field, place, key in _sources(each)
        if (place, key) in builds
    }
    return [
        replace(each, builds={item[0]: by_value[item] for item in each.values.items() if item in by_value})
        for each in row
    ]


def _sources(deployed: DeployedCell) -> Iterator[tuple[str, _Place, str]]:
    """Yield each release value that a unit has produced, with that unit and the execution key that it had then."""
    for field, source in deployed.document.provenance.items():
        if field in deployed.values:
            yield field, (source.environment or deployed.environment, source.unit), source.execution_key
