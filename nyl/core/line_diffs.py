"""Compare two lists of lines, with the same result as `difflib.SequenceMatcher` in close to linear time.

    before    a b c d e
    after     a b x d e f    `changed_ranges` returns c -> x, and the addition of f

difflib takes the longest run of equal lines, and then searches the *gaps* on either side of it. Each search reads the
whole gap, so the time is quadratic if every second line has changed. This module measures all runs of a gap in one
pass, and takes them from the longest to the shortest. It searches again only where two runs compete for the same lines.

`git diff` is fast too, but aligns repeated and moved lines differently, which would change what nyl decides about them.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import pairwise

from msgspec import Struct

_UNMATCHABLE = sentinel("_UNMATCHABLE")
_MIN_LINES_WITH_POPULAR = 200
"""From this length, difflib calls a line *popular* if it is over 1% of `after`. Such a line only extends a run."""


class Ranges(Struct, frozen=True, order=True, gc=False):
    """The lines `before[start:end]` and `after[new_start:new_end]`."""

    start: int
    end: int
    new_start: int
    new_end: int


def changed_ranges(before: Sequence[Hashable], after: Sequence[Hashable]) -> list[Ranges]:
    """Return the replacements, deletions and additions in order. At least one equal line separates any two."""
    matcher = _Matcher(before, after)
    whole = Ranges(0, len(before), 0, len(after))
    runs = []
    pending = [whole]
    while pending:
        gap = pending.pop()
        if found := matcher.longest_runs(gap):
            runs += found
            pending += _gaps(gap, found)
        else:
            runs.append(matcher.common_start(gap))
    return _gaps(whole, sorted(run for run in runs if run.start < run.end))


class _Matcher:
    """Finds the runs of equal lines in a gap."""

    def __init__(self, before: Sequence[Hashable], after: Sequence[Hashable]) -> None:
        self._before = list(before)
        self._after = list(after)
        counts = Counter(after)
        limit = len(after) // 100 + 1 if len(after) >= _MIN_LINES_WITH_POPULAR else len(after)
        self._searched = [line if counts[line] <= limit else _UNMATCHABLE for line in after]
        self._positions = defaultdict[Hashable, list[int]](list)
        for position, line in enumerate(self._searched):
            self._positions[line].append(position)

    def longest_runs(self, gap: Ranges) -> list[Ranges]:
        """Return, in order, the runs that one pass over a gap decides. There is one at least, if the gap has any."""
        lines = self._before[gap.start : gap.end]
        searched = self._searched[gap.new_start : gap.new_end]
        if set(lines).isdisjoint(searched):
            return []
        lengths = _run_lengths(lines, searched)
        runs = list(_borders(gap))
        starts = [run.start for run in runs]
        # If a run no longer fits, a part of it may. Only the next pass can rank that part among the shorter runs.
        unfit_lengths: dict[Ranges, int] = {}  # by the run in front of it
        for offset in sorted(range(len(lines)), key=lengths.__getitem__, reverse=True):
            length = lengths[offset]
            last = gap.start + offset
            index = bisect_right(starts, last)
            previous = runs[index - 1]
            is_taken = last < previous.end
            if is_taken or length < unfit_lengths.get(previous, 1):
                continue
            if run := self._first_run(last + 1 - length, length, _between(previous, runs[index])):
                runs.insert(index, run)
                starts.insert(index, run.start)
            else:
                unfit_lengths[previous] = length
        return runs[1:-1]

    def common_start(self, gap: Ranges) -> Ranges:
        """Return the equal lines at the start of a gap. If the gap has no run, they are all popular."""
        return self._extended(Ranges(gap.start, gap.start, gap.new_start, gap.new_start), gap)

    def _first_run(self, start: int, length: int, gap: Ranges) -> Ranges | None:
        """Return the first place in the gap where `after` has the `length` lines that `before` has at `start`."""
        if start < gap.start or length > gap.new_end - gap.new_start:
            return None
        lines = self._before[start : start + length]
        rarest = min(range(length), key=lambda offset: len(self._positions[lines[offset]]))
        positions = self._positions[lines[rarest]]
        first = bisect_left(positions, gap.new_start + rarest)
        end = bisect_right(positions, gap.new_end - length + rarest)
        for index in range(first, end):
            new_start = positions[index] - rarest
            if self._after[new_start : new_start + length] == lines:
                return self._extended(Ranges(start, start + length, new_start, new_start + length), gap)
        return None

    def _extended(self, run: Ranges, gap: Ranges) -> Ranges:
        shift = run.new_start - run.start
        start = run.start
        while start > max(gap.start, gap.new_start - shift) and self._is_equal(start - 1, shift):
            start -= 1
        end = run.end
        while end < min(gap.end, gap.new_end - shift) and self._is_equal(end, shift):
            end += 1
        return Ranges(start, end, start + shift, end + shift)

    def _is_equal(self, position: int, shift: int) -> bool:
        return self._before[position] == self._after[position + shift]


def _gaps(whole: Ranges, runs: Sequence[Ranges]) -> list[Ranges]:
    first, last = _borders(whole)
    gaps = (_between(*pair) for pair in pairwise([first, *runs, last]))
    return [gap for gap in gaps if gap.start < gap.end or gap.new_start < gap.new_end]


def _borders(gap: Ranges) -> Iterator[Ranges]:
    yield Ranges(gap.start, gap.start, gap.new_start, gap.new_start)
    yield Ranges(gap.end, gap.end, gap.new_end, gap.new_end)


def _between(left: Ranges, right: Ranges) -> Ranges:
    return Ranges(left.end, right.start, left.new_end, right.new_start)


def _run_lengths(lines: Sequence[Hashable], searched: Sequence[Hashable]) -> list[int]:
    """Return for each of the `lines` the length of the longest run that ends with it and also occurs in `searched`."""
    transitions, links, longest = _suffix_automaton(searched)
    lengths = []
    state = length = 0
    for line in lines:
        while state and line not in transitions[state]:
            state = links[state]
            length = longest[state]
        if line in transitions[state]:
            state = transitions[state][line]
            length += 1
        lengths.append(length)
    return lengths


def _suffix_automaton(lines: Sequence[Hashable]) -> tuple[list[dict[Hashable, int]], list[int], list[int]]:
    """Return each state's transitions, its suffix link and the length of its longest run (Blumer et al., 1985).

    The paths from state 0 are exactly the runs in `lines`.
    """
    transitions: list[dict[Hashable, int]] = [{}]
    links = [-1]
    longest = [0]
    last = 0
    for line in lines:
        state = last
        last = len(links)
        transitions.append({})
        links.append(0)
        longest.append(longest[state] + 1)
        while state >= 0 and line not in transitions[state]:
            transitions[state][line] = last
            state = links[state]
        if state < 0:
            continue
        target = transitions[state][line]
        if longest[target] == longest[state] + 1:
            links[last] = target
            continue
        clone = len(links)
        transitions.append(transitions[target].copy())
        links.append(links[target])
        longest.append(longest[state] + 1)
        links[target] = links[last] = clone
        while state >= 0 and transitions[state][line] == target:
            transitions[state][line] = clone
            state = links[state]
    return transitions, links, longest
