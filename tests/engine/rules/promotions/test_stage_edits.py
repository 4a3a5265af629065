"""Production has an unplanned edit unless a planned stage has the same one."""

import pytest

from nyl.engine.rules.promotions.stage_edits import (
    UnitEdits,
    changed_fields,
    has_unplanned_edits,
    line_edit,
    value_edits,
)


@pytest.mark.parametrize("part", ["declared", "rendered"])
@pytest.mark.parametrize(
    ("stages", "expected"),
    [([], True), ([{"image"}], True), ([{"image", "size", "debug"}], False), ([{"image"}, {"size"}], False)],
)
def test_each_edit_needs_a_planned_stage(part: str, stages: list[set[str]], expected: bool) -> None:
    planned = [UnitEdits(**{part: edits}) for edits in stages]
    assert has_unplanned_edits(UnitEdits(**{part: {"image", "size"}}), planned) is expected


def test_only_declarations_are_compared_if_rendering_fails() -> None:
    assert not has_unplanned_edits(UnitEdits(rendered={"image"}), [UnitEdits(rendered=None)])
    assert not has_unplanned_edits(UnitEdits(rendered=None), [UnitEdits()])
    assert has_unplanned_edits(UnitEdits({"size"}, None), [UnitEdits(rendered=None)])


def test_a_field_is_the_same_at_any_index_and_with_any_value() -> None:
    dev = changed_fields([{"image": "dev:1"}], [{"image": "dev:2"}])
    prod = changed_fields([{"size": 9}, {"image": "prod:1"}], [{"size": 9}, {"image": "prod:2"}])
    assert dev == prod == {"/image"}
    assert changed_fields({"old": 1}, {"new": 1}) == {"/old", "/new"}


def test_two_environments_have_the_same_edit_if_a_value_becomes_equal() -> None:
    dev = value_edits({"size": "s"}, {"size": "m"})
    assert dev == value_edits({"size": "xl"}, {"size": "m"})
    assert dev != value_edits({"size": "xl"}, {"size": "micro"})
    assert value_edits({"size": "xl"}, {})


def test_two_files_have_the_same_edit_if_the_same_lines_change() -> None:
    dev = line_edit(b"size=s\ntag=1", b"size=s\ntag=2")
    assert dev == line_edit(b"size=xl\n  tag=1", b"size=xl\n  tag=2")
    assert dev != line_edit(b"size=xl\ntag=1", b"tag=2")
