"""Build the rows of the version table.

1. `cells.py` describes each unit of each environment, and `unit_rows` joins the cells of one unit.
2. `release_values.py` finds the values that tell its versions apart, and the caller looks up each cell's origin.
3. `builds.py` compares the units that have built these values.
4. `compare` groups the cells with `equality.py`, and describes them with `labels.py` and `marks.py`.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from fnmatch import fnmatchcase

from nyl.core import pointers
from nyl.engine.model.versions import Mark, RunningVersion, VersionRow
from nyl.engine.rules.versions.cells import UnitCell
from nyl.engine.rules.versions.equality import DeployedCell, SourceHistory, group_versions
from nyl.engine.rules.versions.labels import Unlabelled, labels
from nyl.engine.rules.versions.marks import first_mark, mark_of

type Row = Mapping[str, UnitCell]
"""One unit's cells by environment."""


def unit_rows(cells: Sequence[UnitCell], declared: Collection[str]) -> dict[str, Row]:
    """Join the cells by unit, in the order of the units' names. A renamed unit has one row, under its newest name."""
    documents = (cell.snapshot.desired.get(cell.unit) for cell in cells)
    renamed = [each for each in documents if each and each.former_names]
    renamed.sort(key=lambda each: len(each.former_names))
    newest_name = {old: each.unit.name for each in renamed for old in each.former_names}
    rows = defaultdict[str, dict[str, UnitCell]](dict)
    for cell in cells:
        name = newest_name.get(cell.unit, cell.unit)
        # Another unit may have taken the old name.
        is_other_unit = cell.unit in declared or name in cell.snapshot.desired
        rows[cell.unit if is_other_unit else name][cell.snapshot.environment] = cell
    return dict(sorted(rows.items()))


def matches(row: Row, pattern: str) -> bool:
    """Return whether a unit matches a pattern, under its name in any environment."""
    return any(fnmatchcase(name, pattern) for name in {cell.unit for cell in row.values()})


def compare(
    row: Row,
    deployments: Sequence[DeployedCell],
    history: SourceHistory,
    mask: Callable[[str], str],
    removed_from: Mapping[str, int],
) -> dict[str, RunningVersion]:
    """Describe each of a row's cells. `deployments` has those with a success, and `mask` hides secrets.

    `removed_from` has the stages of the environments that have removed the unit; see `removals`.
    """
    undeployed = (name for name, cell in row.items() if cell.success is None)
    versions = {name: RunningVersion(first_mark(row[name].marks) or Mark.WAITING) for name in undeployed}
    groups = group_versions(deployments, history)
    if not groups:
        return versions
    numbered = [(number, each) for number, group in enumerate(groups, 1) for each in group]
    unlabelled = [_unlabelled(number, each, mask) for number, each in numbered]
    for (number, each), shown, label in zip(numbered, unlabelled, labels(unlabelled), strict=True):
        assert each.cell.receipt is not None
        versions[each.environment] = RunningVersion(
            mark_of(each, groups, history, removed_from.values()),
            number,
            label,
            shown.origin,
            mask(each.title),
            _masked_values(each, mask),
            _masked_releases(each, mask),
            each.document.source_commit,
            each.cell.receipt.finished_at,
        )
    return {name: versions[name] for name in row}


def removals(row: Row, commits: Mapping[str, str], history: SourceHistory) -> list[str]:
    """Return the environments that have moved past a unit's removal. `commits` has each environment's commit.

    The unit must no longer be declared, because an environment also lacks the units that it does not select.
    """
    with_unit = {commits[name] for name in row if name in commits}
    later = {name: commit for name, commit in commits.items() if name not in row and commit not in with_unit}
    return [name for name, commit in later.items() if any(history.contains(commit, each) for each in with_unit)]


def shown_row(
    unit: str, versions: Mapping[str, RunningVersion], environments: Collection[str], removed_from: Collection[str]
) -> VersionRow:
    """Keep some columns of a row. It differs only if these do."""
    shown = {name: version for name, version in versions.items() if name in environments}
    numbers = {version.number for version in shown.values() if version.number is not None}
    is_removed = any(name in environments for name in removed_from)
    return VersionRow(unit, len(numbers) + is_removed > 1, shown)


def _unlabelled(number: int, deployed: DeployedCell, mask: Callable[[str], str]) -> Unlabelled:
    is_shared_tree = deployed.releases is None or len(deployed.releases) > 1  # One Release's tag does not name it.
    # Mask each value before it is shortened, because a part of a secret would not be recognized.
    values = {} if is_shared_tree else {field: mask(value) for field, value in deployed.values.items()}
    return Unlabelled(number, deployed.origin, values, deployed.document.spec)


def _masked_values(deployed: DeployedCell, mask: Callable[[str], str]) -> dict[str, str]:
    return {mask(pointers.field_path(field, "spec")): mask(value) for field, value in deployed.values.items()}


def _masked_releases(deployed: DeployedCell, mask: Callable[[str], str]) -> dict[str, tuple[str, ...]] | None:
    if deployed.releases is None:
        return None
    return {mask(release): tuple(map(mask, images)) for release, images in deployed.releases.items()}
