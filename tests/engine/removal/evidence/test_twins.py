"""The twins and look-alikes of leaving units, whose resources a teardown must leave in place."""

import pytest

from nyl.core.structs import replace
from nyl.engine.prepare.environments.environment import PreparedEnvironment, RenderedEnvironment
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.removal.evidence.twins import TwinSearch, find_twins, surviving_twins
from nyl.engine.removal.reports.rename_warnings import is_guess
from nyl.engine.rules.recovery.takeover import Takeover
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import Attempts, EnvironmentRecord, LifecycleState
from tests.engine.builders import EARLIER, HOLD, S, desired, observed, output, receipt, run_ref, snapshot, unit
from tests.engine.commits import Commits, applied, at_commit, script, tofu
from tests.engine.rules.tables import OMISSION, REQUESTED, table, with_identity

TWIN = SimilarUnit(unit("db"), True)
DB, USES_DB = desired("db"), {"dependsOn": ["db"]}
RETAIN = {"deletionPolicy": "Retain"}
HELD, RETAINED = LifecycleState.HELD, LifecycleState.RETAINED


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    return Commits(tmp_path_factory.mktemp("twins"))


@table(
    ("twin", "recorded", "survives"),
    {
        "recorded": (TWIN, [DB], False),
        "held": (TWIN, [desired("db", lifecycle=HELD)], True),
        "retained": (TWIN, [desired("db", resolved_spec=RETAIN)], True),
        "in another environment": (SimilarUnit(unit("db"), True, "prod"), [DB], True),
        "used by a leaving unit": (TWIN, [DB, desired("app", spec=USES_DB)], False),
        "used by a held unit": (TWIN, [DB, desired("app", spec=USES_DB, lifecycle=HELD)], True),
        "used by a retained unit": (TWIN, [DB, desired("app", spec=USES_DB, resolved_spec=RETAIN)], True),
        "used by a tombstone": (TWIN, [DB, desired("app", spec=USES_DB, lifecycle=RETAINED)], True),
        "only declared": (TWIN, [], False),
        "only declared, with Retain": (SimilarUnit(unit("db", deletion_policy=DeletionPolicy.RETAIN), True), [], True),
    },
)
def test_a_twin_survives_a_decommission_unless_it_is_torn_down_too(commits, twin, recorded, survives):
    state = snapshot(*((document, observed(document.unit.name, receipt())) for document in recorded))
    ledger = Ledger(state, stored_artifact=lambda *_: {})
    search = TwinSearch(commits.checkout(commits.of({})), ledger, RecordedDrivers(lambda _unit: None), S)
    assert search.survives_teardown_all(twin) is survives


DOWN = script()
OTHER = script(command=["./other.sh"])
"""The same teardown as `DOWN`, and another execution key."""
UNRELATED = script(command=["./other.sh"], teardown=["./other-down.sh"])
ID = {"id": "one"}


def ledger_of(commits, recorded, before):
    """Return the ledger after a run of `before`, which is a commit or its declarations."""
    commit = before if isinstance(before, str) else commits.of(before or {})
    owned = () if isinstance(before, str) else tuple(name for name in before or () if "/" not in name)
    record = None if before is None else EnvironmentRecord("dev", commit, owned, {})
    return Ledger(snapshot(*at_commit(commit, recorded), environment_record=record), lambda *_: {})


def similar_units(commits, ledger, source, history=None):
    """Return the look-alikes at a commit that declares `source`. One that shares no resources ends with `?`."""
    commit = commits.of(source)
    where = commits.checkout(commit)
    dev = where.worktree.environments["dev"]
    rendering = where.worktree.render(dev)
    units = {
        name: CheckedUnit(each, where.driver_of(each), (), frozenset(), frozenset())
        for name, each in rendering.units.items()
    }
    prepared = PreparedEnvironment(
        RenderedEnvironment(dev, Source(commit), where.worktree, rendering), units, (), {}, {}
    )
    found = find_twins(where, prepared, ledger, history)
    ledger.apply(found.edits)
    return {name: each.address + ("" if each.shares_resources else "?") for name, each in found.similar_units.items()}


OLD = applied("old", DOWN)
ONLY_OLD = {"old": DOWN}
ELSEWHERE = script(command=["./other.sh"], workingDir="web")


@table(
    "before, source, twin",
    {
        "nothing enters": (ONLY_OLD, {}, None),
        "it stays": (ONLY_OLD, {"old": DOWN, "new": OTHER}, None),
        "a new script with its teardown": (ONLY_OLD, {"new": OTHER}, "new"),
        "a new script with another teardown": (ONLY_OLD, {"new": UNRELATED}, None),
        "a new script in another directory": (ONLY_OLD, {"new": ELSEWHERE}, "new"),
        "a new script in another environment": (ONLY_OLD, {"prod/new": ELSEWHERE}, "prod/new"),
        "an earlier script with its teardown": ({**ONLY_OLD, "new": OTHER}, {"new": OTHER}, None),
        "an earlier script in another environment": ({**ONLY_OLD, "prod/new": OTHER}, {"prod/new": OTHER}, None),
        "an earlier script takes its teardown": ({**ONLY_OLD, "new": UNRELATED}, {"new": OTHER}, "new"),
        "the same in another environment": ({**ONLY_OLD, "prod/new": UNRELATED}, {"prod/new": OTHER}, "prod/new"),
        "the same in another directory": ({**ONLY_OLD, "new": UNRELATED}, {"new": ELSEWHERE}, None),
        "an earlier script is renamed": (
            {**ONLY_OLD, "prod/web": OTHER},
            {"prod/new": {**OTHER, "movedFrom": "web"}},
            None,
        ),
    },
)
def test_a_script_whose_teardown_has_become_equal_is_a_twin(commits, before, source, twin):
    ledger = ledger_of(commits, [OLD], before)
    assert similar_units(commits, ledger, source).get("old") == twin
    assert {name: each.twin for name, each in ledger.changed_documents.items()} == ({"old": twin} if twin else {})


@table(
    "recorded, address, twin",
    {
        "it succeeded with another teardown": (applied("new", UNRELATED), "new", "new"),
        "it has no incarnation": ((with_identity(applied("new", UNRELATED)[0], uid=None), None), "new", None),
        "its namesake succeeded with another teardown": (applied("new", UNRELATED), "prod/new", None),
    },
)
def test_a_recorded_script_is_compared_with_the_teardown_that_it_last_applied(commits, recorded, address, twin):
    ledger = ledger_of(commits, [OLD, recorded], {**ONLY_OLD, address: OTHER})
    assert similar_units(commits, ledger, {address: OTHER}).get("old") == twin


@table("deletion, twin", {"its deletion is not recorded": (None, "new"), "its deletion is recorded": (OMISSION, None)})
def test_a_script_that_entered_while_the_leaving_one_was_held_is_a_twin(commits, deletion, twin):
    old = applied("old", DOWN, source_commit=commits.of(ONLY_OLD), deletion=deletion)
    ledger = ledger_of(commits, [old, applied("new", OTHER)], {"new": OTHER})
    assert similar_units(commits, ledger, {"new": OTHER}).get("old") == twin


def test_a_script_that_entered_while_both_were_declared_is_no_twin(commits):
    old = applied("old", DOWN, source_commit=commits.of(ONLY_OLD))
    ledger = ledger_of(commits, [old], {**ONLY_OLD, "new": OTHER})
    assert similar_units(commits, ledger, {"new": OTHER}) == {}


def test_a_script_that_entered_after_a_killed_first_run_is_a_twin(commits):
    ledger = ledger_of(commits, [OLD], None)
    killed = run_ref()
    record = replace(killed.record, source_commit=commits.of(ONLY_OLD))
    ledger = replace(ledger, takeover=Takeover(runs={EARLIER: replace(killed, record=record)}))
    assert similar_units(commits, ledger, {"new": ELSEWHERE}) == {"old": "new"}


def test_any_script_may_be_new_if_the_recorded_commit_is_gone(commits):
    assert similar_units(commits, ledger_of(commits, [OLD], S), {"prod/new": ELSEWHERE}) == {"old": "prod/new"}


@table(
    "old",
    {
        "retained": applied("old", script(deletionPolicy="Retain")),
        "its teardown was requested": applied("old", DOWN, deletion=REQUESTED),
        "it never started": (replace(OLD[0], attempts=Attempts()), None),
    },
)
def test_a_script_that_is_not_torn_down_unasked_has_no_twin(commits, old):
    assert similar_units(commits, ledger_of(commits, [old], ONLY_OLD), {"new": OTHER}) == {}


@table(
    "claims, fields, twin",
    {
        "the same claim": (["x"], {}, "new"),
        "another claim": (["y"], {}, None),
        "another claim of a recorded twin": (["y"], {"twin": "new"}, None),
        "another claim of a recorded successor": (["y"], {"deletion": replace(OMISSION, successor="new")}, None),
    },
)
def test_claims_settle_whether_two_scripts_are_twins(commits, claims, fields, twin):
    old, new = script(claims=["x"]), script(claims=claims)
    ledger = ledger_of(commits, [applied("old", old, **fields), applied("new", new)], {"old": old, "new": new})
    assert similar_units(commits, ledger, {"new": new}).get("old") == twin


@table(
    "fields, source, twin",
    {
        "a twin": ({"twin": "new"}, {"new": UNRELATED}, "new"),
        "a successor": ({"deletion": replace(OMISSION, successor="prod/new")}, {"prod/new": UNRELATED}, "prod/new"),
        "a renamed twin": ({"twin": "web"}, {"new": {**UNRELATED, "movedFrom": "web"}}, "new"),
        "a twin that has left": ({"twin": "web"}, {"new": UNRELATED}, None),
        "a held twin that has left": ({"twin": "held"}, {}, "held"),
        "a namesake of a twin that has left": ({"twin": "prod/held"}, {}, None),
    },
)
def test_a_recorded_twin_counts_while_it_remains(commits, fields, source, twin):
    held = applied("held", UNRELATED, lifecycle=HELD, hold=HOLD)
    ledger = ledger_of(commits, [applied("old", DOWN, **fields), held, applied("new", UNRELATED)], source)
    assert similar_units(commits, ledger, source).get("old") == twin


def keeping(*producers):
    return applied("app", {"command": ["./app.sh"], "dependsOn": producers}, lifecycle=HELD, hold=HOLD)


WEB = applied("web", OTHER, ID)


@table(
    "others, source, twin",
    {
        "declared": ([WEB], {"web": OTHER}, "web"),
        "declared, with other outputs": ([applied("web", OTHER, {"id": "two"})], {"web": OTHER}, None),
        "leaving too": ([WEB], {}, None),
        "retained": ([applied("web", {**OTHER, **RETAIN}, ID)], {}, "web"),
        "held": ([applied("web", OTHER, ID, lifecycle=HELD, hold=HOLD)], {}, "web"),
        "held without an incarnation": ([(with_identity(replace(WEB[0], lifecycle=HELD), uid=None), WEB[1])], {}, None),
        "spared": ([WEB, keeping("web")], {}, "web"),
        "both are spared": ([WEB, keeping("web", "old")], {}, None),
        "another kind": ([(with_identity(replace(WEB[0], lifecycle=HELD), kind="OpenTofu"), WEB[1])], {}, None),
    },
)
def test_a_remaining_script_with_the_same_teardown_and_outputs_is_a_twin(commits, others, source, twin):
    ledger = ledger_of(commits, [applied("old", DOWN, ID), *others], {**ONLY_OLD, "web": OTHER})
    assert similar_units(commits, ledger, source).get("old") == twin


NAMED = script(command=["./up.sh", "$NYL_UNIT"], teardown=["./down.sh", "$NYL_UNIT"])


@table("spec, outputs", {"no outputs": (DOWN, None), "both steps read the unit's name": (NAMED, ID)})
def test_equal_scripts_that_ran_side_by_side_are_otherwise_separate(commits, spec, outputs):
    recorded = [applied("old", spec, outputs), applied("web", spec, outputs)]
    assert similar_units(commits, ledger_of(commits, recorded, {"old": spec, "web": spec}), {"web": spec}) == {}


def test_a_held_script_is_not_its_own_twin(commits):
    ledger = ledger_of(commits, [applied("old", DOWN, ID, lifecycle=HELD, hold=HOLD)], ONLY_OLD)
    assert similar_units(commits, ledger, {}) == {}


@table("twin, spared", {"retained": ({**OTHER, **RETAIN}, {"old"}), "torn down too": (OTHER, set())})
def test_a_decommission_spares_a_script_whose_twin_survives(commits, twin, spared):
    commit = commits.of({"web": twin})
    ledger = ledger_of(commits, [applied("old", DOWN, ID), applied("web", twin, ID)], {**ONLY_OLD, "web": twin})
    where = commits.checkout(commit)
    assert surviving_twins(where, ledger, RecordedDrivers(where.recorded_driver), [commit]).keys() == spared


def test_a_decommission_finds_no_twin_of_a_script_that_is_still_declared(commits):
    commit = commits.of({**ONLY_OLD, "prod/new": OTHER})
    where = commits.checkout(commit)
    ledger = ledger_of(commits, [OLD], ONLY_OLD)
    assert surviving_twins(where, ledger, RecordedDrivers(where.recorded_driver), [commit]) == {}


NET = tofu("net")
RENAMED = tofu("other", movedFrom="unknown")


def reading(producer, name="id"):
    return tofu("net", variables={"ids": [output(name, producer)]})


@table(
    "old, source, expected",
    {
        "the same spec": (NET, {"new": NET}, "new"),
        "one other field": (NET, {"new": tofu("other", module="net")}, "new?"),
        "two other fields": (tofu("net", workspace="a"), {"new": tofu("other", workspace="a")}, None),
        "too few equal fields": ({"source": {"path": "net"}}, {"new": {"source": {"path": "other"}}}, None),
        "the best match": (NET, {"b": tofu("other", module="net"), "new": NET}, "new"),
        "another kind": (NET, {"new": script(movedFrom="unknown")}, None),
        "a producer that is new too": (reading("a"), {"new": reading("b"), "b": DOWN}, "new"),
        "another output of that producer": (reading("a"), {"new": reading("b", "arn"), "b": DOWN}, "new?"),
        "another producer": (reading("a"), {"new": reading("c")}, "new?"),
        "a reverted rename": (tofu("net", movedFrom=["gone", "a"]), {"a": DOWN}, "a"),
        "a movedFrom that matches no record": (NET, {"new": RENAMED}, "new"),
        "a movedFrom of a recorded unit": (NET, {"pending": RENAMED}, None),
        "scripts that read their names": (NAMED, {"new": NAMED}, "new?"),
        "scripts with one other field": (
            script(workingDir="a", values=ID),
            {"new": {**UNRELATED, "workingDir": "a", "values": ID}},
            None,
        ),
    },
)
def test_a_new_unit_with_a_similar_spec_is_a_look_alike(commits, old, source, expected):
    recorded = [applied("old", old), applied("a", UNRELATED), (applied("pending", UNRELATED)[0], None)]
    assert similar_units(commits, ledger_of(commits, recorded, {"old": old}), source).get("old") == expected


@table("names, expected", {"unavailable": (None, {"old": "new"}), "available": ({"old"}, {})})
def test_the_history_settles_whether_a_moved_from_continues_a_leaving_unit(commits, names, expected):
    ledger = ledger_of(commits, [applied("old", NET)], {"old": NET})
    assert similar_units(commits, ledger, {"new": RENAMED}, lambda _: names) == expected


@table(
    "old, before, expected",
    {
        "it ran beside the leaving unit": (applied("old", NET), {"old": NET}, None),
        "it ran before the deletion was recorded": (applied("old", NET), {}, "new"),
        "it ran after the deletion was recorded": (applied("old", NET, deletion=OMISSION), {}, None),
        "the recorded successor": (applied("old", NET, deletion=replace(OMISSION, successor="new")), {}, "new"),
        "the recorded successor has left": (applied("old", NET, deletion=replace(OMISSION, successor="web")), {}, None),
        "the leaving unit is retained": (applied("old", NET, lifecycle=RETAINED), {}, None),
        "the leaving unit is gone": ((with_identity(applied("old", NET)[0], uid=None), None), {}, None),
    },
)
def test_a_unit_that_has_run_is_a_look_alike_only_if_it_may_have_replaced_the_leaving_one(
    commits, old, before, expected
):
    ledger = ledger_of(commits, [old, applied("new", NET)], before)
    assert similar_units(commits, ledger, {"new": NET}) == ({"old": expected} if expected else {})


@table(
    "kind, claims, expected",
    {
        "claims": ("Command", {"claims": ["x"]}, False),
        "no claims": ("Command", {}, True),
        "another kind": ("Probe", {"claims": ["x"]}, True),
    },
)
def test_only_the_claims_of_two_scripts_are_no_guess(kind, claims, expected):
    leaving = with_identity(desired(spec={"claims": ["x"]}), kind=kind)
    assert is_guess(leaving, SimilarUnit(unit("new", **claims), True)) is expected
