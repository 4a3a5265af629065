"""Which past runs would deploy a unit's rolled-back version again."""

from nyl.core.structs import replace
from nyl.engine.rules.rollbacks.undone_versions import may_have_undone_version
from nyl.state.model.documents import PendingChange
from tests.engine.builders import HOLD, desired
from tests.engine.rules.tables import table


def document(word):
    """`good/bug@0` runs `good` and is held, with `bug` in the source. With `@0`, a rollback has restored run 0."""
    keys, _, restores = word.partition("@")
    key, is_held, source_key = keys.partition("/")
    pending = PendingChange("commit", source_key) if source_key else None
    return desired(key=key, hold=replace(HOLD, restores=restores or None, pending=pending) if is_held else None)


def refused_runs(history):
    """A `?` marks a run that left out the unit's change."""
    words = history.split()
    documents = [document(word.removesuffix("?")) for word in words]
    return [
        number
        for number, past in enumerate(documents[:-1])
        if may_have_undone_version(
            past,
            documents[-1].execution_key,
            was_waiting=words[number].endswith("?"),
            earlier=reversed(documents[:number]),
            later=reversed(documents[number + 1 :]),
            recent_commits=set(map(str, range(number, len(documents)))),
        )
    ]


@table(
    ("history", "expected"),
    {
        "no rollback": ("good bug fix", []),
        "an ordinary hold": ("good good/new newer", []),
        "a bug that was noticed late": ("good bug bug good/bug@0 fix", [1, 2, 3]),
        "a rollback of two versions": ("good bug worse good/worse@0 fix", [1, 2, 3]),
        "an older version that was not undone": ("old good bug good/bug@1 fix", [2, 3]),
        "a later run of the restored version": ("good good bug good/bug@0 fix", [2, 3]),
        "a fix during the hold": ("good bug good/bug@0 good/fix@0 fix", [1, 2]),
        "a revert during the hold": ("good bug good/bug@0 good/@0 new", [1, 2]),
        "a change during the hold that was never deployed": ("good bug good/bug@0 good/other@0 fix", [1, 2, 3]),
        "an earlier rollback of the environment": ("good bug good bug good/bug@2 fix", [1, 3, 4]),
        "a bug that waited for an ordinary hold": ("good good/bug bug good/bug@1 fix", [1, 2, 3]),
        "a bug that --unit left out": ("good good? bug good/bug@1 good", [1, 2, 3]),
        "a good change that --unit left out": ("good good? new", []),
        "a fix during the hold, and a later version": ("good bug good/bug@0 good/fix@0 fix new", [1, 2]),
        "a second hold": ("good bug good/bug@0 fix fix/bug fix", [1, 2, 4]),
        "a resume without a fix": ("good bug good/bug@0 bug", [2]),
        "a version after the fix": ("good bug good/bug@0 fix new", [1, 2]),
    },
)
def test_a_run_is_refused_if_its_commit_may_have_the_bug(history, expected):
    assert refused_runs(history) == expected
