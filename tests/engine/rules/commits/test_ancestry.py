"""Each condition under which a source commit's work is stopped or skipped."""

from typing import Any

import pytest

from nyl.engine.rules.commits.ancestry import (
    Execution,
    PendingWork,
    TipUnits,
    UnitVersion,
    has_own_change,
    missing_changes,
    reverted_changes,
    undone_work,
)
from nyl.engine.rules.commits.spared_units import Relation, keeps_unit, removes_spared_unit

KIND, OTHER = ("v1", "Command"), ("v1", "OpenTofu")


def runs(*, at_source: bool = False, at_tip: bool = False, reverted: tuple[str, ...] = ()) -> PendingWork:
    return PendingWork({"db": Execution(KIND, at_source, at_tip, reverted)}, {}, {})


DELETES, RENAMES = PendingWork({}, {"db": KIND}, {}), PendingWork({}, {}, {"db": "data"})


@pytest.mark.parametrize(
    ("work", "tip", "expected"),
    [
        (runs(), TipUnits({"db": KIND}), []),
        (runs(), TipUnits({}), ["no longer declares db"]),
        (runs(), TipUnits({"db": OTHER}), ["no longer declares db"]),
        (runs(at_tip=True), TipUnits({"db": KIND}), ["reverts the change to db"]),
        (runs(at_tip=True, at_source=True), TipUnits({"db": KIND}), []),
        (runs(reverted=("a.sql",)), TipUnits({"db": KIND}), ["reverts the change to db (a.sql)"]),
        (DELETES, TipUnits({}), []),
        (DELETES, TipUnits({"db": OTHER}), []),
        (DELETES, TipUnits({"db": KIND}), ["declares db again"]),
        (DELETES, TipUnits({}, former_names={"db"}), ["keeps db under another name"]),
        (DELETES, TipUnits({}, retained={"db"}), ["retains db"]),
        (RENAMES, TipUnits({"data": KIND}), []),
        (RENAMES, TipUnits({"db": KIND}), ["renames data back to db"]),
    ],
)
def test_work_that_the_tip_undoes_is_described(work: PendingWork, tip: TipUnits, expected: list[str]) -> None:
    assert undone_work(work, tip) == expected


@pytest.mark.parametrize(
    ("before", "after", "other", "expected"),
    [
        ({"a": "1"}, {"a": "2"}, {"a": "3"}, ()),
        ({"a": "1"}, {"a": "1", "b": "1"}, {"a": "1", "b": "1", "c": "1"}, ()),
        ({"a": "1"}, {"a": "2"}, {"a": "1", "c": "1"}, ("a",)),
        ({"a": "1"}, {"a": "1", "b": "1"}, {"a": "1", "c": "1"}, ("b",)),
        ({"a": "1", "b": "1"}, {"a": "2"}, {"a": "2", "b": "1"}, ("b",)),
    ],
)
def test_a_file_in_its_earlier_version_is_a_missing_change(
    before: dict[str, str], after: dict[str, str], other: dict[str, str], expected: tuple[str, ...]
) -> None:
    files = ({("", path): (digest, False) for path, digest in each.items()} for each in (before, after, other))
    assert missing_changes(*(UnitVersion(files=each) for each in files)) == expected


@pytest.mark.parametrize(
    ("before", "after", "other", "expected"),
    [
        ({"a": 1}, {"a": 2}, {"a": 3}, ()),
        ({"a": 1}, {"a": 2}, {}, ()),
        ({"a": 1}, {"a": 2}, {"a": True}, ()),
        ({}, {"a": "text"}, {"a": {"b": 1}}, ()),
        ({}, {"a": {}}, {"a": {"b": 1}}, ()),
        ({"a": ["run", 1]}, {"a": ["run", 2]}, {"a": ["run", 3]}, ()),
        ({"a": 1, "b": 1}, {"a": 2, "b": 2}, {"a": 1, "b": 2}, ("spec.a",)),
        ({}, {"a": {"b": 1}}, {"a": {"c": 1}}, ("spec.a.b",)),
        ({"a": {"b": 1}}, {}, {"a": {"b": 1, "c": 1}}, ("spec.a.b",)),
        ({"a": {"b": 1}}, {"a": {"b": 2}}, {"a": 1}, ()),
        ({"a": {"b": 1}}, {"a": 1}, {"a": {"b": 1}}, ("spec.a",)),
        ({}, {"a": {}}, {}, ("spec.a",)),
        ({"a": [1, 1]}, {"a": [2, 1]}, {"a": [1, 2]}, ("spec.a[0]",)),
    ],
)
def test_a_field_in_its_earlier_version_is_a_missing_change(
    before: dict[str, Any], after: dict[str, Any], other: dict[str, Any], expected: tuple[str, ...]
) -> None:
    assert missing_changes(UnitVersion(before), UnitVersion(after), UnitVersion(other)) == expected


@pytest.mark.parametrize(
    ("relation", "is_changed", "is_forward_only", "expected"),
    [
        (Relation.CONTAINS, False, True, False),
        (Relation.OLDER, False, False, False),
        (Relation.OLDER, True, True, True),
        (Relation.DIVERGED, False, False, True),
        (Relation.DIVERGED, True, True, False),
        (Relation.UNKNOWN, False, False, True),
        (Relation.UNKNOWN, True, False, False),
    ],
)
def test_a_unit_is_kept_unless_the_source_asks_for_its_change(
    relation: Relation, is_changed: bool, is_forward_only: bool, expected: bool
) -> None:
    assert keeps_unit(relation, lambda: is_changed, must_not_repeat=is_forward_only) is expected


@pytest.mark.parametrize(
    ("is_changed", "removing"), [(False, [Relation.CONTAINS]), (True, [Relation.CONTAINS, Relation.DIVERGED])]
)
def test_a_rollback_or_an_unknown_history_removes_no_spared_unit(is_changed: bool, removing: list[Relation]) -> None:
    assert [relation for relation in Relation if removes_spared_unit(relation, lambda: is_changed)] == removing


@pytest.mark.parametrize(
    ("earlier", "later", "expected"),
    [
        ([1], 1, ("spec.size",)),
        ([1], 4, ()),
        ([2, 1], 2, ("spec.size",)),
        ([2, 1], 3, ()),
        ([2, 3], 2, ()),
        ([], 1, ()),
    ],
)
def test_a_revert_restores_any_version_since_the_deployed_one(earlier, later, expected) -> None:
    versions = [UnitVersion({"size": size}) for size in earlier]
    assert reverted_changes(versions, UnitVersion({"size": 3}), UnitVersion({"size": later})) == expected


@pytest.mark.parametrize(("names", "size", "expected"), [("ab", 1, False), ("abc", 1, True), ("ab", 2, True)])
def test_a_change_that_one_merge_base_has_is_inherited(names, size, expected) -> None:
    def with_files(names, size=1):
        return UnitVersion({"size": size}, {("", name): ("digest", False) for name in names})

    assert has_own_change(with_files(names, size), [with_files("a"), with_files("b")]) is expected
