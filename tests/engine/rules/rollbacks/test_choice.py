"""The release that `nyl rollback` restores, and the histories in which it refuses to choose."""

from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import Phrase, commands_of, parts_of
from nyl.core.structs import replace
from nyl.engine.model.requests import PromotionChoice
from nyl.engine.model.results import Deployment, Incident
from nyl.engine.rules.rollbacks.choice import RollbackSpec, Situation, choose
from nyl.engine.rules.rollbacks.pauses import Move, SourcePosition, override_after
from nyl.engine.rules.rollbacks.planned_rollbacks import check_effect, remaining_promotion
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget, with_rollback
from nyl.project.resources import EnvironmentSource
from nyl.state.model.lease import Holder
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table

PARENTS = {"v1": "v0", "v2": "v1", "v3": "v2", "v4": "v3", "h5": "v1", "h6": "h5"}
"""The branch, and two hotfixes of v1."""


class Ancestry:
    def is_older(self, commit, other):
        return other in PARENTS and (PARENTS[other] == commit or self.is_older(commit, PARENTS[other]))

    def is_merged(self, commit):
        return commit.startswith("v")

    def is_tip(self, commit):
        return False


@dataclass
class Run:
    commit: str
    at: Instant
    pause: object
    keys: dict
    records: dict
    options: list
    has_changes: bool

    def execution_keys(self):
        return self.keys

    def promotions(self):
        assert "unread" not in self.options
        return self.records

    def restored_units(self):
        return []

    def resumed_units(self):
        return ["db"] if "resumed" in self.options else []

    def executed_without_failure(self):
        return self.has_changes and "failed" not in self.options

    def has_deployed(self, units):
        return "failed" not in self.options and not ("waits" in self.options and "db" in units)

    def target(self):
        only = ("web",) if "unit" in self.options else ()
        deployment = Deployment(self.commit, self.at)
        return RollbackTarget(deployment, frozenset(), self.records, (), "worktree" in self.options, only)


def situation(history, incident=None, **facts):
    """Play a history. `p>v1` promotes a commit, `a>v1` and `b>v1` promote its values, and `p<v1` rolls back.

    `v3=21:source` is a run of v3 with --source, after which `web` has the key 2 and `db` the key 1. By default, `web`
    has the commit's number. With `:waits`, `db` awaits approval. With `:resumed`, `db` was rolled back then, and has
    been resumed since.
    """
    runs, records, position, applied = [], [], SourcePosition(), 0
    for step in history.removesuffix(" repair").split():
        word, *options = step.split(":")
        if word[1] in "<>":
            path, commit, goes_back = word[0], word[2:], word[1] == "<"
            same = [each.sequence for each in records if goes_back and each.source_commit == commit]
            record = replace(promoted(commit, commit, rollback=goes_back), path=path, sequence=len(records) + 1)
            records.append(replace(record, restores=max(same, default=None), withdraws="withdraws" in options))
            continue
        commit, _, digits = word.partition("=")
        keys = dict(zip(("web", "db"), digits or commit[1], strict=False))
        at = Instant(len(runs))
        move = Move(commit, str(at.ns), "", at, "source" in options, is_pinned=True, promotion_sequence=len(records))
        position = SourcePosition(commit, override_after(position, move, Ancestry()))
        applied = applied if move.is_chosen and "p>" in history else len(records)
        used = {each.path: each for each in records}
        runs.insert(0, Run(commit, at, position.pause, keys, used, options, not runs or runs[0].keys != keys))
    source = EnvironmentSource(promotion_path="p" if "p>" in history else None)
    environment = SimpleNamespace(name="prod", source=source, is_preview=facts.pop("is_preview", False))
    past = SimpleNamespace(runs=lambda: iter(runs), last_run_had_unchanged_inputs=lambda: history.endswith("repair"))
    current = {each.path: each for each in records}
    if incident:
        target = replace(runs[-1].target(), only=facts.pop("only", ()))
        incident = with_rollback(incident, target, environment, current, incident.retried)
    return replace(
        Situation(environment, position, past, Ancestry(), current, len(records), applied, incident), **facts
    )


def chosen(history, revision=None, **facts):
    """Describe a choice in the notation of `situation`."""
    restored, _, undone = (revision or "").partition("..")
    rollback = choose(situation(history, **facts), restored or None, undone or None).rollback
    promotion = rollback.promotion and f"{rollback.promotion.path}<{rollback.promotion.revision}"
    run = ":".join(filter(None, [rollback.restored, rollback.source and "source", *rollback.units]))
    return " ".join(filter(None, [promotion, run, rollback.is_repeat and "again"]))


def refused(history, revision=None, **facts):
    with pytest.raises(NylError) as caught:
        chosen(history, revision, **facts)
    assert caught.value.diagnostic.code is Code.ROLLBACK_REFUSED
    return caught.value.diagnostic


def offered(refusal):
    lines = (line for line in commands_of(refusal.fix) if line.name not in ("history", "status"))
    return ", ".join(" ".join([line.name, *line.values("revision"), *line.values("unit")]) for line in lines)


@table(
    "history, expected",
    {
        "one release": ("v1 v2", "v1:source"),
        "a long history": ("v0:unread v1 v2 v3", "v2:source"),
        "a long history of promotions": ("p>v0 v0:unread p>v1 v1 p>v2 v2 p>v3 v3", "p<v2 v2"),
        "a README merge": ("v1 v2 v3=2", "v1:source"),
        "a README merge before the release": ("v1 v2=1 v3", "v2:source"),
        "a README merge with a unit that every commit changes": ("v1=11 v2=22 v3=23", "v2:source"),
        "an unrelated change after the bad one": ("v1=11 v2=21 v3=22", "v2:source"),
        "an added unit": ("v1=1 v2=11", "v1:source"),
        "a unit that awaits approval": ("v1=11 v2=21:waits v3=31:waits", "v2:source"),
        "a failure before the release": ("v1 v2:failed v3", "v1:source"),
        "README merges around a failure": ("v0 v1:failed v2=1:failed v3 v4=3", "v0:source"),
        "a release that took several runs": ("v1=11 v2=21:failed v2=22:failed v2=23", "v1:source"),
        "runs with --unit": ("v1 v2:unit v3", "v2:source:web"),
        "a repeated command": ("v0 v1 v2 v1:source", "v1:source again"),
        "a repeated command after --unit": ("v1:unit v2 v1:source", "v1:source:web again"),
        "a bad fix": ("v1 v2 v1:source v3", "v1:source"),
        "the bad release again": ("v1 v2 v1:source v2", "v1:source"),
        "a bad hotfix during a pause": ("v1 v2 v1:source h5:source", "v1:source"),
        "a promotion": ("p>v1 v1 p>v2 v2", "p<v1 v1"),
        "a withdrawn promotion": ("p>v1 v1 p>v2 v2 p>v3 p<v2:withdraws", "p<v1 v1"),
        "a promoted rollback that has not run": ("p>v1 v1 p>v2 v2 p>v3 v3 p<v1", "v1 again"),
        "a promoted rollback to a tag": ("p>v2 v2 p<v1", "v1 again"),
        "a promoted rollback that has run": ("p>v1 v1 p>v2 v2 p<v1 v1", "v1 again"),
        "a withdrawal after the rollback of a hotfix": ("p>v1 v1 h5:source v1 p>v3 p<v1:withdraws", "v1 again"),
        "a bad promoted fix": ("p>v1 v1 p>v2 v2 p<v1 v1 p>v3 v3", "p<v1 v1"),
        "the bad promotion again": ("p>v1 v1 p>v2 v2 p<v1 v1 p>v2 v2", "p<v1 v1"),
        "a promotion that a rollback bypassed": ("p>v1 v1 p>v2 v2 p>v3 v1:source", "p<v1 v1 again"),
        "a release after a good fix": ("p>v0 v0 p>v1 v1 p<v0 v0 p>v2 v2 p>v3 v3", "p<v2 v2"),
        "older values that were promoted as a release": ("a>v2 v1 a>v1 v2", "a<v2 v1:source"),
        "a bad hotfix": ("p>v1 v1 h5:source", "v1"),
        "a second bad hotfix": ("p>v1 v1 h5:source h6:source", "h5:source"),
        "the repeated rollback of a hotfix": ("p>v1 v1 h5:source v1", "v1 again"),
        "the repeated rollback of a branch's hotfix": ("v1 h5:source h6:source h5:source", "h5:source again"),
        "values": ("a>v1 v1 a>v2 v2", "a<v1 v1:source"),
        "values at one commit": ("a>v1 v3=1 a>v2 v3=2", "a<v1 v3:source"),
        "restored values that have not run": ("a>v1 v1 a>v2 v2 a<v1", "v1:source again"),
        "restored values next to a promoted commit": ("a>v1 p>v1 v1 a>v2 p>v2 v2 a<v1", "p<v1 v1 again"),
        "restored values at one commit": ("a>v1 v3=1 a>v2 v3=2 a<v1", "v3:source again"),
        "restored values that have run": ("a>v1 v3=1 a>v2 v3=2 a<v1 v3=1:source", "v3:source again"),
        "restored values after good ones": ("a>v0 v3=0 a>v1 v3=1 a>v2 v3=2 a<v1 v3=1", "v3:source again"),
        "a merge after restored values": ("a>v1 v1 a>v2 v1=2 a<v1 v1 v3", "v1:source"),
    },
)
def test_exactly_one_release_is_undone(history, expected):
    assert chosen(history) == expected


@table(
    "history, revision, expected",
    {
        "further back": ("v1 v2 v3", "v1", "v1:source"),
        "further back after a promoted rollback": ("p>v1 v1:unit p>v2 v2 p>v3 v3 p<v2 v2 v2=9", "v1", "p<v1 v1:web"),
        "less far back": ("v1 v2 v3 v1:source", "v2", "v2:source"),
        "a tag without a run": ("v2", "v1", "v1:source"),
        "a promoted tag without a run": ("p>v2 v2", "v1", "p<v1 v1"),
        "a reverted commit": ("v1 v2 v3=1", "v2", "v2:source"),
        "after a repair": ("v1 v2 repair", "v1", "v1:source"),
        "the live commit": ("v1 v2", "v2", "v2:source"),
        "a repeat before an undeployed promotion": ("p>v1 v1 p>v2 v2 p<v1 v1 h5:source v1 p>v3", "v1", "p<v1 v1 again"),
        "older values before undeployed ones": ("a>v1 v3=1 a>v2 v3=2 a>v3", "v3", "a<v1 v3:source"),
        "an older commit with the live values": ("a>v1 v1 v2 a>v2", "v1", "a<v1 v1:source"),
        "the live commit before a promoted rollback": ("p>v1 v1 p>v2 v2 p<v1", "v2", "p<v2 v2"),
        "before an undeployed promotion": ("p>v1 v1 p>v2 v2 p>v3", "v1", "p<v1 v1"),
    },
)
def test_a_revision_replaces_the_choice(history, revision, expected):
    assert chosen(history, revision) == expected


@table(
    "history, revision, why, steps",
    {
        "no run": ("", None, "never been deployed", ""),
        "the first release": ("v1 v2=1", None, "no earlier release", "rollback <commit>"),
        "a rotation or a repair": ("v1 v2 repair", None, "run again", "rollback v1..v2"),
        "a late approval": ("v1=11 v2=21:waits v3=31:waits v3=32", None, "several releases", "rollback v1..v3"),
        "a late approval of values": ("a>v1 v1=11 a>v2 v1=21:waits a>v3 v1=32", None, "several", "rollback v1..v1"),
        "a unit that kept failing": ("v1=11 v2=22:failed v3=32:failed v4=44", None, "several", "rollback v1..v4"),
        "a failed rollback": ("v1 v2 v1:source:failed v3", None, "several releases", "rollback v1..v3"),
        "a failed promoted rollback": ("p>v1 v1 p>v2 v2 p<v1 v1:failed p>v3 v3", None, "several", "rollback v1..v3"),
        "values from another branch": ("a>v2 v1 a>h5 v2 a<v2 v2=1:failed v3", None, "several", "rollback v1..v3"),
        "a failed rollback to a tag": ("p>v0 v0 p>v2 v2 p<v1 v1:failed p>v3 v3", None, "several", "rollback v0..v3"),
        "a repair after a hotfix": ("v1 h5:source v2 repair", None, "ancestor", "rollback <commit>, reconcile"),
        "a promoted revert": ("p>v1 v1 p>v2 v2 p>v3 v3=1", None, "a revert", "rollback <commit>"),
        "a revert": ("v1 v2 v3=1", None, "a revert", "rollback <commit>"),
        "a repair after a revert": ("v1 v2 v3=1 repair", None, "a revert", "rollback <commit>"),
        "an older pin": ("v1 v2 v1", None, "a revert", "rollback <commit>"),
        "an undeployed promotion": ("p>v1 v1 p>v2 v2 p>v3", None, "not deployed yet", "promote v2, rollback v1"),
        "an undeployed second release": ("p>v1 v1 p>v2", None, "no earlier", "promote v1, rollback <commit>"),
        "a path's undeployed first promotion": ("v1 v2 a>v3", None, "not deployed yet", "rollback v1"),
        "the live commit before a promotion": ("p>v1 v1 p>v2 v2 p>v3", "v2", "already runs v2", "promote v2"),
        "a squashed hotfix": ("v1 h5:source v2", None, "not an ancestor", "rollback <commit>, reconcile"),
        "a newer commit": ("v1 v2", "v3", "not an ancestor", "rollback <commit>, reconcile"),
        "the commit that was rolled back": ("v1 v2 v1:source", "v2", "not an ancestor", "rollback <commit>, reconcile"),
        "uncommitted files": ("v1:worktree v2", None, "uncommitted", "rollback <commit>"),
        "a tag without values": ("a>v2 v2", "v1", "which promoted values", "rollback <commit>"),
        "several paths": ("a>v1 b>v1 v1 a>v2 b>v2 v2", "v1", "several Prom", "promote v1, promote v1, rollback v1..v2"),
    },
)
def test_an_unclear_or_unsafe_rollback_is_refused(history, revision, why, steps):
    refusal = refused(history, revision)
    assert why in refusal.message
    assert offered(refusal) == steps


@table(
    "history, revision, fix",
    {
        "a rollback that has changed nothing": ("v1 v2", "v1..v2", "v3"),
        "a rollback that has run": ("v1 v2 v1:source", "v1..v2", "v3"),
        "a repeat": ("v1 v2 v1:source", "v1..v1", "v2"),
        "a hotfix": ("v1 v2 v1:source", "v1..v2", "h5:source"),
        "a promoted fix": ("p>v1 v1 p>v2 v2 p<v1 v1", "v1..v2", "p>v3 v3"),
        "a fix that is not deployed yet": ("p>v1 v1 p>v2 v2 p<v1 v1", "v1..v2", "p>v3"),
        "a promoted rollback that has not run": ("p>v1 v1 p>v2 v2 p<v1", "..v2", "p>v3 v3"),
        "a promoted rollback that has run": ("p>v1 v1 p>v2 v2 p<v1 v1", "..v2", "p>v3 v3"),
    },
)
def test_a_range_expires_with_the_fix_and_offers_to_start_again(history, revision, fix):
    assert chosen(history, revision) == chosen(history, "v1")
    refusal = refused(f"{history} {fix}", revision)
    assert f"has expired, because {fix.removeprefix('p>')[:2]} " in refusal.message
    undone = "" if fix == "p>v3" else f"..{fix.removeprefix('p>')[:2]}"
    assert offered(refusal) == f"rollback {revision.partition('..')[0]}{undone}"


@table(
    "history, incident, sequences",
    {
        "a failed script": ("p>v1 v1 p>v2 v2:failed", Incident("v2", retried=("db",)), ["3"]),
        "several paths": ("a>v1 b>v1 v1 a>v2 b>v2 v2", None, ["5", "6"]),
        "a withdrawal": ("p>v1 v1 p>v2 v2 p>v3", None, ["4"]),
    },
)
def test_the_promotions_in_a_refusal_expire_with_any_other_promotion(history, incident, sequences):
    steps = commands_of(refused(history, incident=incident).fix)
    assert [each for step in steps for each in step.values("expect-sequence")] == sequences


def test_a_range_may_end_at_a_commit_that_failed_before_it_was_recorded():
    for revision in ("v1..v2", "v1..v3"):
        assert chosen("v1 v2:failed", revision, incident=Incident("v3")) == "v1:source"
    assert chosen("p>v1 v1 p>v2 v2:failed p>v3", "v1..v3", incident=Incident("v3")) == "p<v1 v1"


def test_a_preview_is_refused_even_with_a_revision():
    assert "a preview" in refused("v1 v2", "v1", is_preview=True).message


def test_a_running_environment_is_refused_with_the_run_and_the_way_to_break_its_lease():
    refusal = refused("v1 v2", "v1", running=Holder("01a2", "reconcile", "ci", Instant(0)))
    assert "run 01a2 (reconcile) by ci is in progress" in refusal.message
    assert "until 1970-01-01T00:00:00Z" in refusal.message
    assert refusal.fix.endswith("if its runner is gone: `nyl lease break -e prod --run 01a2 --reason <text>`")
    assert "--wait-lease" not in refusal.fix


def test_a_failure_uses_the_choice_of_status():
    assert chosen("v1 v2 v3:failed", incident=Incident("v3"), only=("web",)) == "v1:source:web"
    assert chosen("v1 v2 v3:failed", "v2", incident=Incident("v3")) == "v2:source"


def test_a_failure_without_another_version_leaves_the_choice_to_the_history():
    assert chosen("v1 v2 v3", incident=Incident("v1")) == "v2:source"


@table(
    "incident, interrupted, text, steps",
    {
        "several releases": (Incident("v2", undone=2), (), "check `nyl history", "rollback v1..v2"),
        "a rotation": (Incident("v2", rotated=("key",)), (), "check `nyl history", "rollback v1..v2"),
        "a script": (Incident("v2", retried=("db",)), (), "check what db", "promote v1, recover db, rollback v1..v2"),
        "a rejected state": (
            Incident("v2", retried=("db",), unrecorded=("db",)),
            (),
            "import the resources",
            "promote v1, recover db, rollback v1..v2",
        ),
        "a killed run": (Incident("v2", needs_import=True), ("v2",), "make sure", "recover, rollback v1..v2"),
        "a killed run with other values": (Incident("v2"), ("v1",), "make sure", "recover, rollback v1..v2"),
        "a killed run without a failure": (None, ("v3",), "make sure", "recover, rollback ..v2"),
    },
)
def test_a_failure_that_needs_a_person_is_refused(incident, interrupted, text, steps):
    refusal = refused("p>v1 v1 p>v2 v2:failed", incident=incident, interrupted=frozenset(interrupted))
    assert refusal.fix.startswith(text)
    assert offered(refusal) == steps


def test_a_failed_version_is_not_offered_in_place_of_a_pending_promotion():
    assert offered(refused("p>v1 v1 p>v2 v2:failed p>v3", incident=Incident("v2"))) == "rollback v1"


def test_the_recovery_in_a_workflow_omits_the_promotion():
    fix = refused("p>v1 v1 p>v2 v2:failed", incident=Incident("v2", retried=("db",))).fix
    (steps,) = (part.in_workflow for part in parts_of(fix) if isinstance(part, Phrase))
    assert [line.name for line in commands_of(steps)] == ["recover", "rollback"]


def test_a_first_deployment_that_failed_has_no_rollback():
    with pytest.raises(NylError, match="no earlier release"):
        choose(replace(situation("v1:failed"), incident=Incident("v1")), None)


def test_a_revision_is_restored_if_the_runs_are_beyond_the_searched_history():
    assert chosen("", "v1", position=SourcePosition("v2")) == "v1:source"
    assert chosen("p>v3", "v1", position=SourcePosition("v2")) == "p<v1 v1"


def test_a_killed_rollback_is_continued_without_a_recovery():
    position = situation("v1 v2 v1:source").position
    incident = Incident("v2", needs_import=True)
    assert chosen("v1 v2", position=position, incident=incident, interrupted={"v1"}) == "v1:source again"


@table(
    "history, earlier",
    {
        "a first rollback": ("v0 v1 v2", None),
        "a README merge": ("v0 v1 v2=1 v3 v2=1:source", "v0"),
        "a tag": ("v0 v1 v3 v2=1:source", "v0"),
        "a promotion that has not run": ("p>v0 v0 p>v1 v1 p>v2 v2=1 p>v3 v3 p<v2", "v0"),
        "a release before the first promotion": ("v0 p>v1 v1 p>v2 v2 p<v1 v1", "v0"),
        "the first release": ("v1 v2 v1:source", None),
    },
)
def test_a_repeated_rollback_names_the_release_before_it(history, earlier):
    assert choose(situation(history), None).earlier == earlier


def test_the_choice_has_the_times_of_both_deployments():
    choice = choose(situation("v1 v2"), None)
    assert (choice.restored_at, choice.deployed_at) == (Instant(0), Instant(1))


PLANNED = RollbackSpec("prod", "v2", 2, "v1", promotion=PromotionChoice("p", "v1"))
BY_STATE = replace(PLANNED, promotion=PromotionChoice("p", state_revision="state-v1"))


@pytest.mark.parametrize("action", ["none", "held", "retain", "release"])
def test_a_plan_without_an_effect_is_refused_unless_it_is_repeated(action):
    check_effect(PLANNED, {"db": action, "web": "execute"})
    check_effect(replace(PLANNED, is_repeat=True), {"db": action})
    with pytest.raises(NylError) as caught:
        check_effect(PLANNED, {"db": action})
    assert caught.value.diagnostic.message.endswith("(held: db)." if action == "held" else "no unit.")


@table(
    "rollback, why",
    {
        "the live commit": (RollbackSpec("prod", "v1", 0, "v1"), "it already runs v1"),
        "an older commit": (RollbackSpec("prod", "v2", 0, "v1"), "restoring v1"),
        "older values": (replace(PLANNED, deployed="v1"), "restoring v1"),
    },
)
def test_a_plan_without_an_effect_has_its_true_reason(rollback, why):
    with pytest.raises(NylError, match=f"not rolled back: {why}"):
        check_effect(rollback, {"web": "none"})


def test_releasing_the_replacement_of_a_skipped_script_is_an_effect():
    skipped = [Diagnostic(Code.UNIT_SKIPPED, "", "")]
    check_effect(PLANNED, {"old": "none", "new": "release"}, skipped)
    with pytest.raises(NylError, match="no unit"):
        check_effect(PLANNED, {"old": "none"}, skipped)


@pytest.mark.parametrize(("held", "unit"), [(["db"], "db"), (["db", "web"], "<unit>")])
def test_resuming_a_held_unit_is_offered_before_going_further_back(held, unit):
    with pytest.raises(NylError) as caught:
        check_effect(PLANNED, dict.fromkeys(held, "held"))
    assert offered(caught.value.diagnostic) == f"resume {unit}, rollback v1..v2, rollback <commit>"


def remaining(rollback, since):
    now = situation(f"p>v1 v1 p>v2 v2 {since}")
    return remaining_promotion(rollback, now.position.commit, now.promotions.values())


@pytest.mark.parametrize("rollback", [PLANNED, BY_STATE])
def test_a_planned_rollback_promotes_once(rollback):
    assert [remaining(rollback, since) for since in ("", "p<v1", "p<v1 v1")] == [rollback.promotion, None, None]


@pytest.mark.parametrize("rollback", [PLANNED, BY_STATE, replace(PLANNED, promotion=None)])
@pytest.mark.parametrize("since", ["v3:source", "p>v3", "a>v1", "p<v0", "p>v3 p<v1"])
def test_another_deployment_or_promotion_supersedes_the_plan(rollback, since):
    with pytest.raises(NylError) as caught:
        remaining(rollback, since)
    assert caught.value.diagnostic.code is Code.SOURCE_SUPERSEDED


def test_a_revision_with_a_resumed_units_bug_is_restored_unit_by_unit():
    assert offered(refused("v1 v2:resumed v3", "v2")) == "rollback v2 <unit>"
    assert chosen("v1 v2:resumed v3", "v1") == "v1:source"


def test_repeating_a_rollback_does_not_return_to_a_resumed_units_bug():
    assert "version of db that was rolled back" in refused("v1:resumed v2 v1:source").message
