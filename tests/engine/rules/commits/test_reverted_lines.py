"""Which edits of a file or field undo a change that a run would deploy."""

from itertools import pairwise

import pytest

from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.commits.reverted_lines import Changes, reverted_lines

FORMS = {
    "main.tf": lambda lines: UnitVersion(files={("", "main.tf"): ("\n".join(lines), False)}),
    "spec.command": lambda lines: UnitVersion({"command": "\n".join(lines)}),
    "spec.variables.hosts": lambda lines: UnitVersion({"variables": {"hosts": list(lines)}}),
}


def db_tf(lines):
    return UnitVersion(files={("", "db.tf"): ("\n".join(lines), False)})


# Each character is a line. The first list goes from the deployed version to the source commit's.
@pytest.mark.parametrize("name", FORMS)
@pytest.mark.parametrize(
    ("earlier", "later", "is_revert"),
    [
        pytest.param(["ab", "Ab"], ["AB", "aB"], True, id="revert after another edit"),
        pytest.param(["ab", "Ab", "AB"], ["aB"], True, id="revert of an earlier commit"),
        pytest.param(["a", "ab"], ["abc", "ac"], True, id="revert of an addition"),
        pytest.param(["ab", "a"], ["ac", "abc"], True, id="revert of a removal"),
        pytest.param(["ab", "AB"], ["aB"], True, id="partial revert"),
        pytest.param(["ab", "Ab"], ["aB"], True, id="revert with another edit"),
        pytest.param(["a0bcd0", "a1bcd0"], ["a1bcd1", "a0bcd1"], True, id="revert after the same edit elsewhere"),
        pytest.param(["a0bcd1", "a1bcd1", "a1bcd0"], ["a0bcd0"], True, id="revert of one of two opposite edits"),
        pytest.param(["abc", "bc"], ["bca"], True, id="removed line restored elsewhere"),
        pytest.param(["a0bcd1", "a1bcd1"], ["a1bcd0"], False, id="opposite edit elsewhere"),
        pytest.param(["1bcda0", "1bcda1"], ["0bcda1"], False, id="opposite edit further up"),
        pytest.param(["ab", "Ab"], ["Aa"], False, id="old line replaces another one"),
        pytest.param(["abc", "a"], ["ab"], False, id="one line of a removed block added"),
        pytest.param(["abcd1", "a1bcd1"], ["a1bcd"], False, id="copy of a new line removed elsewhere"),
        pytest.param(["a", "ab"], ["aB"], False, id="new line changed again"),
        pytest.param(["a", "abc"], ["ab"], False, id="new block shortened"),
        pytest.param(["a", "ab"], ["ba"], False, id="new line moved"),
        pytest.param(["a", "a "], ["Ab"], False, id="whitespace"),
        pytest.param(["a", "ab"], ["abb", "ab"], False, id="revert of a later copy"),
        pytest.param(["ab", "Ab", "ab", "aB"], ["AB"], False, id="second attempt at a reverted change"),
    ],
)
def test_a_revert_undoes_the_lines_of_a_pending_change(name, earlier, later, is_revert):
    versions = [FORMS[name](lines) for lines in (*earlier, *later)]
    pending = list(pairwise(versions[: len(earlier)]))
    changes = Changes(versions[0], versions[len(earlier) - 1], pending, (versions[-2], versions[-1]))
    assert reverted_lines(changes, str.encode) == ((name,) if is_revert else ())


@pytest.mark.parametrize(("edited", "reverted"), [("old", ("db.tf",)), ("newer", ())])
def test_a_revert_follows_a_renamed_file(edited, reverted):
    deployed, source = (FORMS["main.tf"]([line]) for line in ("old", "new"))
    before, after = (db_tf([line]) for line in ("new", edited))
    assert reverted_lines(Changes(deployed, source, [(deployed, source)], (before, after)), str.encode) == reverted


@pytest.mark.parametrize(
    ("deployed", "source", "name"),
    [
        pytest.param(UnitVersion(), FORMS["main.tf"]("a"), "main.tf", id="new file"),
        pytest.param(UnitVersion({"size": 1}), UnitVersion({"size": 2}), "spec.size", id="number"),
    ],
)
def test_a_revert_may_undo_a_whole_file_or_value(deployed, source, name):
    assert reverted_lines(Changes(deployed, source, [(deployed, source)], (source, deployed)), str.encode) == (name,)


@pytest.mark.parametrize(
    ("deployed", "source", "later"),
    [
        pytest.param("ab", "a", (UnitVersion(), db_tf("b")), id="new file with a removed line"),
        pytest.param("a", "ab", (db_tf("b"), UnitVersion()), id="deleted file with a new line"),
    ],
)
def test_a_file_that_is_added_or_deleted_is_not_taken_for_a_renamed_one(deployed, source, later):
    pending = FORMS["main.tf"](deployed), FORMS["main.tf"](source)
    assert reverted_lines(Changes(*pending, [pending], later), str.encode) == ()
