"""Which deployments start, keep and end a pause, and which version a repair keeps."""

from types import SimpleNamespace

import pytest

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Sentence, command
from nyl.engine.rules.rollbacks.cautions import AFTER_PAUSE, without_reconcile_advice
from nyl.engine.rules.rollbacks.kept_versions import keeping_version, kept_hotfix, kept_version
from nyl.engine.rules.rollbacks.pause_messages import planned_pause_warning, resume_step
from nyl.engine.rules.rollbacks.pauses import (
    Move,
    SourcePosition,
    continues_override,
    is_overtaken,
    is_rolled_back,
    override_after,
    returns_to_source,
    stops_run,
)
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import SourceOverride
from tests.support.source_positions import PARENTS, Ancestry, pause_after, position_after

FOLLOWING = SimpleNamespace(name="dev", source=EnvironmentSource())
PROMOTED = SimpleNamespace(name="dev", source=EnvironmentSource(promotion_path="release"))


CASES = {
    # The history, and its pause's run, removed commit, restored commit and current commit.
    "rollback": ("v3 v2:source", ("1", "v3", "v2", "v2")),
    "repeated rollback": ("v3 v2:source v2:source", ("1", "v3", "v2", "v2")),
    "second rollback": ("v3 v2:source v1:source", ("2", "v3", "v1", "v1")),
    "halfway forward": ("v3 v1:source v2:source", ("2", "v3", "v2", "v2")),
    "rollback of one unit": ("v3 v2:source:unit", ("1", "v3", "v2", None)),
    "completed rollback": ("v3 v2:source:unit v2:source", ("2", "v3", "v2", "v2")),
    "rollback after a hotfix": ("v3 hotfix:source v1:source", ("2", "v3", "v1", "v1")),
    "rollback of a chosen release": ("v2 v3:source v2:source", ("2", "v3", "v2", "v2")),
    "rollback of a fix": ("v3 v2:source v4 v2:source", ("3", "v4", "v2", "v2")),
    "hotfix during a pause": ("v3 v1:source hotfix:source", ("1", "v3", "v1", "hotfix")),
    "reapply during a pause": ("v3 v2:source v2:source:unit", ("1", "v3", "v2", "v2")),
    "one unit of the branch": ("v3 v2:source v4:unit", ("1", "v3", "v2", None)),
    "rerun of an old job": ("v3 v1:source v2", ("1", "v3", "v1", "v2")),
    "unmerged fix": ("v3 v2:source feature:source", ("1", "v3", "v2", "feature")),
    "ordinary run": ("v3 v2:source v4", None),
    "same release again": ("v3 v2:source v3", None),
    "chosen fix": ("v3 v2:source v4:source", None),
    "chosen release": ("v3 v2:source v3:source", None),
    "pin of the restored commit": ("v3:pin v2:source v2:pin", None),
    "pin that goes back": ("v3:pin v2:pin", None),
    "hotfix": ("v3 hotfix:source", None),
    "feature branch": ("v4 feature:source", None),
    "return from a feature branch": ("v4 feature:source v4:source", None),
    "return from a checked-out branch": ("v4 feature v4:source", None),
    "rollback from a checked-out branch": ("v4 feature v3:source", ("2", "feature", "v3", "v3")),
    "rollback after that return": ("v4 feature v4:source v3:source", ("3", "v4", "v3", "v3")),
    "tip after a branch's rollback": ("v4 feature v3:source v4", None),
    "chosen tip after a branch's rollback": ("v4 feature v3:source v4:source", None),
    "chosen fix behind the tip": ("v2 v1:source v3:source", None),
    "no ordinary deployment": ("v3:source v2:source", None),
}


@pytest.mark.parametrize(("history", "expected"), CASES.values(), ids=CASES)
def test_only_a_rollback_pauses_until_the_branch_is_deployed(history, expected):
    pause = pause_after(history)
    assert (pause and (pause.run, pause.removed_commit, pause.restored_commit, pause.current_commit)) == expected


def test_an_ordinary_run_reads_no_history():
    assert override_after(SourcePosition("v1"), Move("v2", "run", "operator", Instant(0)), ancestry=None) is None


@pytest.mark.parametrize(
    ("has_work", "sequence", "stops"),
    [
        pytest.param(True, 2, True, id="merge"),
        pytest.param(False, 2, False, id="revert"),
        pytest.param(True, 3, False, id="new promotion"),
    ],
)
def test_a_pause_stops_work_until_there_is_a_promotion(has_work, sequence, stops):
    pause = pause_after("v3 v2:source v1:source")
    assert stops_run(pause, undoes_rollback=has_work, promotion_sequence=sequence) is stops


def test_no_run_stops_without_a_pause():
    assert not stops_run(None, undoes_rollback=True, promotion_sequence=0)


@pytest.mark.parametrize(("deployed", "expected"), [("v1", False), ("v2", False), ("v3", True)])
def test_only_another_deployment_overtakes_a_rollback(deployed, expected):
    assert is_overtaken("v1", "v2", deployed) is expected


@pytest.mark.parametrize(("restored", "kept"), [("v1", {"v1", "hotfix"}), ("v2", {"v1", "v2", "hotfix"})])
def test_a_rollback_removes_every_later_commit_of_the_branch(restored, kept):
    pause = pause_after(f"v4 {restored}:source")
    assert {commit for commit in ("v1", *PARENTS) if not is_rolled_back(commit, pause, Ancestry())} == kept


@pytest.mark.parametrize(
    ("rollback", "recorded", "fix"),
    [
        ("v2:source", "v1", "`nyl reconcile -e dev --source v2 --no-destroy`"),
        ("v2:source:unit", "v2", "`nyl reconcile -e dev --source v2 --no-destroy --unit app`"),
        ("v2:source:unit", "v3", "`nyl reconcile -e dev --source v3 --no-destroy --unit app`"),
    ],
)
def test_a_repair_keeps_the_rollback(rollback, recorded, fix):
    repair = Diagnostic(Code.UNIT_FAILED, "", Sentence(command("reconcile", "dev")), unit="app")
    documents = {"app": SimpleNamespace(source_commit=recorded)}
    kept = keeping_version(repair, FOLLOWING, position_after(f"v3 {rollback}").override, documents)
    assert kept.fix == fix
    assert (without_reconcile_advice(kept, "dev").fix, without_reconcile_advice(repair, "dev").fix) == (
        fix,
        AFTER_PAUSE,
    )


@pytest.mark.parametrize(
    ("environment", "history", "expected"),
    [
        (PROMOTED, "v1:pin hotfix:source", "hotfix"),
        (PROMOTED, "v1:pin hotfix:source hotfix:source:unit", "hotfix"),
        (PROMOTED, "v1:pin hotfix:source:unit hotfix:source", "hotfix"),
        (PROMOTED, "v1:pin v1:source:unit", None),
        (PROMOTED, "v1:pin v2:source:unit", None),
        (PROMOTED, "v1:pin v2:source:unit v2:source:unit", None),
        (PROMOTED, "v1:pin hotfix:source v2:source:unit", None),
        (PROMOTED, "v1:pin hotfix:source v2:pin", None),
        (PROMOTED, "v2:pin v1:source", None),
        (FOLLOWING, "v1 hotfix:source", None),
    ],
)
def test_a_repair_keeps_only_the_complete_hotfix_of_a_promoted_environment(environment, history, expected):
    assert kept_hotfix(environment, position_after(history).override) == expected


def test_an_override_without_partial_is_kept_only_for_the_units_that_ran_from_it():
    override = SourceOverride("hotfix", "v1")
    kept = kept_version(PROMOTED, override, SimpleNamespace(source_commit="hotfix"))
    assert (kept.commit, kept.is_complete) == ("hotfix", False)
    assert kept_version(PROMOTED, override, SimpleNamespace(source_commit="v1")) is None
    assert kept_version(PROMOTED, override) is None


@pytest.mark.parametrize(
    ("source", "verb"), [({}, "merge"), ({"commit": "v3"}, "pin"), ({"promotion_path": "p"}, "promote")]
)
def test_the_fix_changes_the_source_of_the_environment(source, verb):
    assert resume_step(SimpleNamespace(name="dev", source=EnvironmentSource(**source))).startswith(verb)


def test_a_planned_rollback_announces_its_pause():
    assert "pauses later deployments" in planned_pause_warning(FOLLOWING, pause_after("v2 v1:source")).message


def test_the_repair_of_one_unit_keeps_the_restored_commit_but_outdates_approvals():
    pause = pause_after("v3 v2:source:unit v1:source:unit")
    assert (pause.restored_commit, pause.run) == ("v2", "2")


@pytest.mark.parametrize(
    ("history", "commit", "options", "returns"),
    [
        ("v3 hotfix:source", "v4", {}, True),
        ("v3:pin hotfix:source", "feature", {"is_pinned": True}, True),
        ("v3 hotfix:source", "hotfix", {}, False),
        ("v3 hotfix:source", "v4", {"is_chosen": True}, False),
        ("v3 v2:source", "v4", {}, False),
        ("v3", "v4", {}, False),
    ],
)
def test_only_the_branch_or_a_pin_takes_over_from_a_hotfix(history, commit, options, returns):
    move = Move(commit, "run", "operator", Instant(0), **options)
    assert returns_to_source(position_after(history), move, Ancestry()) is returns


@pytest.mark.parametrize(
    ("history", "commit", "facts", "expected"),
    [
        ("v3 v1:source", "hotfix", "", True),
        ("v3 v1:source", "hotfix", "work", False),
        ("v3 v1:source", "feature", "", False),
        ("v3 hotfix:source", "feature", "", True),
        ("v3 hotfix:source", "hotfix", "work", True),
        ("v3 hotfix:source", "feature", "work", False),
        ("feature hotfix:source", "hotfix", "work", False),
        ("hotfix:source", "hotfix", "work", False),
        ("v3 hotfix:source", "v4", "", False),
        ("v3 hotfix:source", "hotfix", "pin", False),
        ("v3 hotfix:source", "hotfix", "source", False),
        ("v3", "hotfix", "", False),
    ],
)
def test_a_run_in_a_checkout_of_the_hotfix_continues_an_override(history, commit, facts, expected):
    move = Move(commit, "run", "operator", Instant(0), is_chosen=facts == "source", is_pinned=facts == "pin")
    assert continues_override(position_after(history), move, Ancestry(), has_work=facts == "work") is expected
