"""Reduce the version table to what the status page may show. The page can be public, so it gets no value or label."""

from collections import defaultdict
from collections.abc import Mapping

from nyl.engine.model.activity import PublicVersion
from nyl.engine.model.versions import VersionTable
from nyl.state.model.snapshot import StateSnapshot


def public_versions(table: VersionTable, snapshots: Mapping[str, StateSnapshot]) -> dict[str, dict[str, PublicVersion]]:
    """Return the versions by environment, and by the name that the unit has in that environment's state."""
    former_names = defaultdict[str, set[str]](set)
    for snapshot in snapshots.values():
        for unit, document in snapshot.desired.items():
            former_names[unit].update(document.former_names)
    versions: dict[str, dict[str, PublicVersion]] = {name: {} for name in table.environments}
    for row in table.units:
        names = (row.unit, *sorted(former_names[row.unit]))
        numbers = defaultdict[str | None, set[int | None]](set)
        for version in row.environments.values():
            numbers[version.commit].add(version.number)
        for environment, version in row.environments.items():
            name = next((each for each in names if each in snapshots[environment].desired), row.unit)
            number = version.number if len(numbers[version.commit]) > 1 else None
            versions[environment][name] = PublicVersion(version.mark, version.commit, version.title, number)
    return versions
