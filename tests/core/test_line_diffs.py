"""`changed_ranges` finds the same edits as difflib, without searching the file again for each one."""

import random
from difflib import SequenceMatcher

import pytest
from msgspec.structs import astuple

from nyl.core import line_diffs
from nyl.core.line_diffs import changed_ranges


def generated_edit(rng):
    """Return two versions of a file. A small vocabulary repeats lines, and 0 is often popular."""
    vocabulary = rng.choice([2, 5, 150, 10_000])
    share_of_zeros = rng.choice([0, 0.3])

    def lines(count):
        return [0 if rng.random() < share_of_zeros else rng.randrange(vocabulary) for _ in range(count)]

    before = lines(rng.choice([0, 5, 30, 130, 200])) * rng.choice([1, 1, 3])
    after = list(before)
    for _ in range(rng.choice([0, 1, 3, 30])):
        start = rng.randint(0, len(after))
        block = slice(start, start + rng.choice([0, 1, 2, 20]))
        old = after[block]
        after[block] = rng.choice([[], old, old[::-1], lines(1), lines(10)])
        if rng.random() < 0.3:  # a move or a copy
            position = rng.randint(0, len(after))
            after[position:position] = old
    return before, after


def test_generated_edits_have_the_same_changes_as_in_difflib():
    for seed in range(250):
        before, after = generated_edit(random.Random(seed))
        expected = [each[1:] for each in SequenceMatcher(None, before, after).get_opcodes() if each[0] != "equal"]
        assert list(map(astuple, changed_ranges(before, after))) == expected, f"seed {seed}"


LINES = range(3000)
TRIANGULAR = {number * (number + 1) // 2 for number in range(100)}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(LINES, [-1 if line % 2 else line for line in LINES], id="every second line"),
        pytest.param(LINES, [-1 if line in TRIANGULAR else line for line in LINES], id="ever longer runs"),
        pytest.param(LINES, [line ^ 1 for line in LINES], id="swapped neighbours"),
        pytest.param(
            [line % 210 for line in LINES], [-1 if line % 2 else line % 210 for line in LINES], id="repeated lines"
        ),
    ],
)
def test_many_edits_need_few_passes_over_the_file(monkeypatch, before, after):
    searched = []
    run_lengths = line_diffs._run_lengths
    monkeypatch.setattr(line_diffs, "_run_lengths", lambda *sides: searched.extend(sides[0]) or run_lengths(*sides))
    assert len(changed_ranges(before, after)) > 50
    assert len(searched) <= 2 * len(before)
