"""Which recorded and declared claims `ClaimGuard` compares before a unit executes or is torn down."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.claims.guard import ClaimGuard, Request
from nyl.engine.execution.claims.warnings import claim_warnings
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.recovery.takeover import take_over
from nyl.engine.rules.resources.claims import Claimant
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.resources import UNITS
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Attempts, DeletionReason, Work
from nyl.units.claims import ABSENT
from nyl.units.terraform.state_names import state_name
from tests.engine.builders import EARLIER, HOLD, NOW, check, environment, failed, observed, run_ref, unit
from tests.engine.commits import Commits, MemoryStates, applied, at_commit, script, state_of, tofu
from tests.engine.rules.tables import OMISSION, REQUESTED, table, with_identity

CLAIMED, CHANGED = Code.RESOURCE_CLAIMED, Code.RESOURCE_CHANGED
UNREACHABLE = NylError(Code.REMOTE_UNAVAILABLE, "The remote is unreachable.", "try again")
MOVED = NylError(Code.STATE_MOVED, "The state was moved.", "update the Environment")
A, B = (state_name("s3", {"bucket": "b", "key": key}, "default") for key in "ab")
X, Y = script(claims=["x"]), script(claims=["y"])
TOFU_A, TOFU_B = tofu("a"), tofu("b")


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    return Commits(tmp_path_factory.mktemp("claims"))


class Dev:
    """A run of dev at a commit that declares `source`. `head` is declared at HEAD, if that differs."""

    def __init__(self, commits, source, *recorded, head=None, in_preview=False, runs=None, **others):
        self.commit = commits.of(source)
        recorded = at_commit(commits.of({}), recorded)
        workspace = commits.checkout(commits.of(source if head is None else head), in_preview=in_preview)
        self.states = MemoryStates(workspace, **others)
        self.guard = ClaimGuard(self.states, RecordedUnits(workspace, "dev", workspace.repository))
        self.ledger = Ledger(state_of("dev", *recorded, runs=runs or {}), lambda *_: {})
        self.ledger = replace(self.ledger, takeover=take_over(self.ledger.snapshot, runs or {}, (), {}, NOW))
        self.asked = []
        self._source = source

    def execute(self, name, found=None):
        document, _ = applied(name, self._source[name], source_commit=self.commit)
        return self.guard.request(document, Work.EXECUTION, self.ledger, self.commit, found)

    def tear_down(self, name):
        return self.guard.request(self.ledger.desired_of(name), Work.TEARDOWN, self.ledger, self.commit)

    def warnings(self, resolution, *, planning):
        """Return the codes of the warnings about dev/db, if it is resolved as `resolution`."""
        units = check(unit("db", **self._source["db"]))
        prepared = SimpleNamespace(name="dev", environment=environment(), units=units, source=Source(self.commit))
        resolver = SimpleNamespace(ledger=self.ledger, resolutions={"db": resolution})
        return [warning.code for warning in claim_warnings(self.states, prepared, resolver, None, planning=planning)]

    def finding(self, claims):
        def find(new):
            self.asked.append(new.address)
            return claims

        return find


def code(error):
    return error and error.diagnostic.code


def having(recorded, claims):
    return recorded[0], replace(recorded[1], claims=claims)


def never_applied(recorded, **fields):
    return replace(recorded[0], **fields), None


def prod(*units, **fields):
    return {"prod": state_of("prod", *units, **fields)}


def killed(recorded, checkpoint=None):
    name = recorded[0].unit.name
    left = {name: checkpoint} if checkpoint else {}
    return {EARLIER: run_ref(started={name: recorded[0]}, executing=[] if left else [name], left=left)}


def old_tofu(commits, claims=None, **fields):
    """Return dev/old, which applied state A at a commit that declared nothing else."""
    fields = {"deletion": OMISSION, "source_commit": commits.of({"old": TOFU_A}), **fields}
    return having(applied("old", TOFU_A, **fields), {A: "one"} if claims is None else claims)


OWNER, OLD = applied("prod/owner", X), applied("old", X, deletion=OMISSION)


@table(
    "others, expected",
    {
        "an uninitialized environment": ({}, None),
        "another claim": (prod(applied("prod/owner", Y)), None),
        "the same claim": (prod(OWNER), CLAIMED),
        "a run that has started on it": (prod(runs=killed(OWNER)), CLAIMED),
        "a run that has applied it": (prod(runs=killed(OWNER, Checkpoint(OWNER[1]))), CLAIMED),
        "a run that has torn it down": (prod(runs=killed(OWNER, Checkpoint(OWNER[1], removed=True))), None),
        "an unreadable state": ({"prod": UNREACHABLE}, CLAIMED),
        "an undeclared environment": ({"gone": state_of("gone", applied("gone/owner", X))}, CLAIMED),
        "an unreadable undeclared environment": ({"gone": UNREACHABLE}, CLAIMED),
        "the branch of a moved state": ({"gone": MOVED}, None),
    },
)
def test_an_execution_stops_if_another_environment_may_own_its_resource(commits, others, expected):
    run = Dev(commits, {"db": X}, **others)
    run.guard.preload(check(unit("db", claims=["x"])).values(), run.commit)
    assert run.states.fetches == 1
    assert code(run.execute("db").error) is expected


def test_a_unit_without_claims_reads_no_other_state(commits):
    run = Dev(commits, {"db": script()}, prod=UNREACHABLE)
    run.guard.preload(check(unit("db")).values(), run.commit)
    assert (run.execute("db"), run.states.fetches) == (None, 0)


@table(
    "source, recorded, options, expected",
    {
        "its own record": ({"db": X}, [applied("db", X)], {}, None),
        "a leaving script": ({"db": X}, [OLD], {}, CLAIMED),
        "a script that now claims another": ({"db": X, "old": Y}, [applied("old", X)], {}, None),
        "its namesake elsewhere still has it": ({"db": X, "old": Y}, [], prod(applied("prod/old", X)), CLAIMED),
        "a killed run": ({"db": X}, [], {"runs": killed(applied("old", X))}, CLAIMED),
    },
)
def test_a_script_may_take_only_a_claim_that_its_owner_has_dropped(commits, source, recorded, options, expected):
    assert code(Dev(commits, source, *recorded, **options).execute("db").error) is expected


def test_a_torn_down_unit_frees_its_claim_within_the_run(commits):
    run = Dev(commits, {"db": X}, OLD)
    assert run.tear_down("old").error
    run.ledger.drop("old")
    assert run.execute("db").error is None


def test_an_imported_run_no_longer_counts_twice(commits):
    run = Dev(commits, {"db": X}, runs=killed(applied("old", X)) | {"other": killed(applied("web", Y))[EARLIER]})
    run.ledger = replace(run.ledger, takeover=take_over(run.ledger.snapshot, killed(applied("web", Y)), (), {}, NOW))
    assert run.execute("db").error is None


def test_the_first_of_two_units_reserves_the_claim(commits):
    run = Dev(commits, {"db": X, "copy": X}, never_applied(applied("db", X), attempts=Attempts()))
    first, second = run.execute("db"), run.execute("copy")
    assert (first.error, first.reserved) == (None, {"x": ABSENT})
    assert (code(second.error), second.reserved) == (CLAIMED, {})


@table(
    "claims, has_run, error, reserved",
    {
        "a new unit": ({}, False, None, {B: ABSENT}),
        "an applied unit": ({A: "one"}, True, None, {A: "one", B: ABSENT}),
        "a refused unit": ({A: "one"}, True, UNREACHABLE, {A: "one"}),
        "unknown claims without a receipt": (None, False, None, {B: ABSENT}),
        "unknown claims with a receipt": (None, True, None, None),
    },
)
def test_a_start_record_keeps_the_claims_that_a_unit_has_used(claims, has_run, error, reserved):
    claimant = Claimant("dev", "db", UNITS, "OpenTofu", claims, applied=has_run)
    assert Request(claimant, Work.EXECUTION, {B: ABSENT}, error=error).reserved == reserved


def test_only_a_refused_units_condition_names_the_owner(commits):
    run = Dev(commits, {"db": X, "web": Y}, **prod(OWNER))
    refused, failure = run.execute("db"), observed(condition=failed())
    assert refused.with_owner_in_condition(failure).condition.owner == "prod/owner"
    assert refused.with_owner_in_condition(observed()) == observed()
    assert run.execute("web").with_owner_in_condition(failure) == failure


@table(
    "commit, stored, found, expected",
    {
        "observed claims": (None, {"observed": {A: "one"}, "desired": {B: ABSENT}}, {A: "two"}, CHANGED),
        "reserved claims": (None, {"desired": {B: ABSENT}}, {A: ABSENT}, None),
        "earlier release: the state exists": (None, {}, {A: "one"}, None),
        "earlier release: the state is missing": (None, {}, {A: ABSENT}, CHANGED),
        "earlier release: another state": (None, {}, {B: "two"}, CHANGED),
        "earlier release: another state, and the commit is gone": ("1" * 40, {}, {B: "two"}, CHANGED),
    },
)
def test_a_unit_must_find_the_state_that_it_applied(commits, commit, stored, found, expected):
    recorded = applied("db", TOFU_A, source_commit=commit or commits.of({"db": TOFU_A}), claims=stored.get("desired"))
    run = Dev(commits, {"db": TOFU_A}, having(recorded, stored.get("observed", {})))
    assert run.execute("db").error is None
    assert code(run.guard.confirm("db", found)) is expected
    assert run.guard.requests["db"].confirmed is (expected is None)


def test_a_unit_that_an_earlier_release_only_attempted_may_find_no_state(commits):
    recorded = applied("db", TOFU_A, source_commit=commits.of({"db": TOFU_A}))
    run = Dev(commits, {"db": TOFU_A}, (recorded[0], replace(recorded[1], receipt=None)))
    run.execute("db")
    assert run.guard.confirm("db", {A: ABSENT}) is None


def test_a_confirmed_unit_records_later_changes_to_its_state_unchecked(commits):
    run = Dev(commits, {"db": TOFU_A}, having(applied("db", TOFU_A), {A: "one"}))
    run.execute("db")
    assert [run.guard.confirm("db", {A: lineage}) for lineage in ("one", "two")] == [None, None]
    assert run.guard.requests["db"].wanted == {A: "two"}


@table(
    "head, expected",
    {
        "another environment at HEAD": ({"db": TOFU_A, "prod/copy": TOFU_A}, CLAIMED),
        "its own later name at HEAD": ({"new": TOFU_A}, None),
    },
)
def test_a_new_unit_does_not_adopt_a_state_that_another_environment_declares(commits, head, expected):
    run = Dev(commits, {"db": TOFU_A}, head=head)
    assert run.execute("db").error is None
    assert code(run.guard.confirm("db", {A: "one"})) is expected


def test_a_new_unit_does_not_adopt_a_state_that_its_neighbour_declares(commits):
    run = Dev(commits, {"db": TOFU_A, "copy": TOFU_A})
    run.execute("db")
    assert code(run.guard.confirm("db", {A: "one"})) is CLAIMED


@table(
    "source, recorded, found, fetches",
    {
        "a script with a new claim": ({"db": X}, [], {"x": ABSENT}, 2),
        "a script with its own claim": ({"db": X}, [applied("db", X)], {"x": ABSENT}, 1),
        "a state that no other unit declares": ({"db": TOFU_A, "prod/web": TOFU_B}, [], {A: ABSENT}, 1),
        "a state that prod declares": ({"db": TOFU_A, "prod/copy": TOFU_A}, [], {A: ABSENT}, 2),
    },
)
def test_a_contested_claim_is_checked_again_after_the_start_is_recorded(commits, source, recorded, found, fetches):
    run = Dev(commits, source, *recorded)
    assert run.execute("db").error is None
    run.states.remote |= prod(OWNER, having(applied("prod/copy", TOFU_A), {A: "one"}))
    assert code(run.guard.confirm("db", found)) is (CLAIMED if fetches == 2 else None)
    assert run.states.fetches == fetches


def test_the_only_environment_fetches_once(commits):
    run = Dev(commits, {"db": X})
    commits.checkout(commits.of({"db": X}, ["dev"]))
    run.execute("db")
    assert (run.guard.confirm("db", {"x": ABSENT}), run.states.fetches) == (None, 1)


RENAMED = script(claims=["x"], movedFrom="old")


@table(
    "source, head, expected",
    {
        "nobody claims it": ({}, None, None),
        "a declared script": ({"db": X}, None, CLAIMED),
        "a script at HEAD": ({}, {"db": X}, CLAIMED),
        "its own later name at HEAD": ({}, {"db": RENAMED}, None),
        "a rename that the run has reached": ({"db": RENAMED}, None, CLAIMED),
        "a rename in another environment": ({}, {"prod/db": RENAMED}, CLAIMED),
    },
)
def test_a_teardown_spares_a_claim_that_is_declared_at_the_source_or_at_head(commits, source, head, expected):
    assert code(Dev(commits, source, OLD, head=head).tear_down("old").error) is expected


def test_a_state_is_not_torn_down_before_its_rename_at_head(commits):
    run = Dev(commits, {}, old_tofu(commits, deletion=REQUESTED), head={"db": tofu("a", movedFrom="old")})
    assert code(run.tear_down("old").error) is CLAIMED


LATER = replace(HOLD, at=NOW + timedelta(hours=1))
DECOMMISSION = replace(REQUESTED, reason=DeletionReason.DECOMMISSION)


def retired(hold=HOLD, uid=None):
    return with_identity(applied("db", script(), hold=hold)[0], uid=uid), None


@table(
    "address, other, deletion, expected",
    {
        "held by the same request": ("db", retired(), REQUESTED, None),
        "held by a decommission": ("db", retired(LATER), DECOMMISSION, None),
        "held by another request": ("db", retired(LATER), REQUESTED, CLAIMED),
        "held, and the teardown was not requested": ("db", retired(), OMISSION, CLAIMED),
        "held with an incarnation": ("db", retired(uid="uid-db"), REQUESTED, CLAIMED),
        "not held": ("db", retired(None), REQUESTED, CLAIMED),
        "not recorded": ("db", applied("web", Y), REQUESTED, CLAIMED),
        "in another environment": ("prod/db", retired(), DECOMMISSION, CLAIMED),
    },
)
def test_a_teardown_ignores_a_declaration_that_its_request_retired(commits, address, other, deletion, expected):
    run = Dev(commits, {address: X}, applied("old", X, deletion=deletion), other)
    assert code(run.tear_down("old").error) is expected


@table("found, expected", {"a refused state": ({A: "one"}, CLAIMED), "another state": ({B: "two"}, None)})
def test_a_teardown_spares_the_state_that_another_unit_was_just_refused(commits, found, expected):
    run = Dev(commits, {"db": TOFU_B}, old_tofu(commits, deletion=REQUESTED))
    run.execute("db")
    run.guard.confirm("db", found)
    assert code(run.tear_down("old").error) is expected


SAME_MODULE = tofu("b", module="a")
REFUSED = replace(failed(), category="ownership")


@table(
    "new, condition, deletion, expected",
    {
        "the same module": (SAME_MODULE, None, OMISSION, CLAIMED),
        "the same module, and a requested teardown": (SAME_MODULE, None, REQUESTED, None),
        "another module": (TOFU_B, None, OMISSION, None),
        "another module that failed": (TOFU_B, failed(), OMISSION, None),
        "another module whose claim was refused": (TOFU_B, REFUSED, OMISSION, CLAIMED),
    },
)
def test_a_teardown_waits_for_a_new_unit_that_may_continue_it(commits, new, condition, deletion, expected):
    attempt = applied("db", new, claims={})[0], observed(condition=condition)
    run = Dev(commits, {"db": new}, old_tofu(commits, deletion=deletion), attempt)
    assert code(run.tear_down("old").error) is expected


def test_an_execution_does_not_wait_for_a_new_unit(commits):
    run = Dev(commits, {"old": TOFU_A}, old_tofu(commits, deletion=None), head={"prod/db": SAME_MODULE})
    assert run.execute("old").error is None


@table(
    "address, found, expected",
    {
        "its own state": ("db", {B: "two"}, None),
        "the migrated state": ("db", {B: "one"}, CLAIMED),
        "the migrated state in another environment": ("prod/db", {B: "one"}, CLAIMED),
        "unreadable": ("db", "no credentials", CLAIMED),
        "unreadable in another environment": ("prod/db", "no credentials", None),
    },
)
def test_a_teardown_first_reads_the_state_of_each_new_unit_once(commits, address, found, expected):
    run = Dev(commits, {address: TOFU_B}, old_tofu(commits))
    run.guard.read_claims_of_new_units([run.ledger.desired_of("old")] * 2, run.ledger, run.commit, run.finding(found))
    assert (code(run.tear_down("old").error), len(run.asked)) == (expected, 1)


@table(
    "new, fields, asked",
    {
        "its teardown was requested": (TOFU_B, {"deletion": REQUESTED}, []),
        "it never had a state": (TOFU_B, {"claims": {A: ABSENT}}, []),
        "the new unit's backend is unknown": ({"source": {"path": "b"}}, {}, []),
    },
)
def test_no_new_unit_is_read_if_that_cannot_stop_the_teardown(commits, new, fields, asked):
    run = Dev(commits, {"db": new}, old_tofu(commits, **fields), applied("seed", X, deletion=OMISSION))
    run.guard.read_claims_of_new_units(run.ledger.documents.values(), run.ledger, run.commit, run.finding({}))
    assert run.asked == asked


def test_new_units_are_read_for_a_unit_whose_claims_are_unknown(commits):
    run = Dev(commits, {"db": TOFU_B}, applied("old", {"source": {"path": "a"}}, deletion=OMISSION))
    run.guard.read_claims_of_new_units(run.ledger.documents.values(), run.ledger, run.commit, run.finding({}))
    assert run.asked == ["dev/db"]


@table(
    "source, found, asked, expected",
    {
        "an empty state": ({"db": SAME_MODULE}, {B: ABSENT}, 1, None),
        "an existing state": ({"db": SAME_MODULE}, {B: "two"}, 2, CLAIMED),
        "no claims": ({"db": SAME_MODULE}, {}, 2, CLAIMED),
        "unreadable": ({"db": SAME_MODULE}, "no credentials", 2, CLAIMED),
        "an unknown backend": ({"db": {"source": {"path": "b"}}}, {B: ABSENT}, 0, CLAIMED),
        "another environment": ({"prod/db": SAME_MODULE}, {B: ABSENT}, 0, CLAIMED),
        "an unrelated unit": ({"db": TOFU_B}, {B: ABSENT}, 0, None),
    },
)
def test_a_plan_assumes_that_a_new_unit_with_an_empty_state_runs_first(commits, source, found, asked, expected):
    run = Dev(commits, source, old_tofu(commits), applied("plain", script(), deletion=OMISSION))
    for name in ("old", "plain", "old"):
        run.guard.plan_teardown(run.ledger.desired_of(name), run.ledger, run.commit, run.finding(found))
    assert (code(run.guard.requests["old"].error), len(run.asked)) == (expected, asked)


@table(
    "source, recorded, others, expected",
    {
        "unchanged": ({"db": X}, X, {}, None),
        "another environment owns the new claim": ({"db": X}, Y, prod(OWNER), CLAIMED),
        "another unit declares the new claim": ({"db": X, "copy": X}, script(), {}, CLAIMED),
        "another unit declares its own claim": ({"db": X, "copy": X}, X, {}, None),
        "a dropped claim": ({"db": Y}, X, {}, Code.TEARDOWN_INCOMPLETE),
        "a claim that its neighbour takes over": ({"db": Y, "web": X}, X, {}, None),
        "a claim that another unit takes over": ({"db": Y, "prod/web": X}, X, {}, None),
    },
)
def test_a_change_to_a_scripts_claims_is_checked_without_an_execution(commits, source, recorded, others, expected):
    run = Dev(commits, source, applied("db", recorded), **others)
    problem = run.guard.script_problem(unit("db", **source["db"]), run.ledger, run.commit)
    assert (code(problem) if isinstance(problem, NylError) else problem and problem.code) is expected


@table(
    "stored, found, expected",
    {
        "an empty state": (None, {A: ABSENT}, None),
        "an existing state": (None, {A: "one"}, CLAIMED),
        "a state that was empty when it started": ({A: ABSENT}, {A: "one"}, None),
    },
)
@pytest.mark.parametrize("work", Work)
def test_a_preview_neither_adopts_nor_destroys_resources_that_it_did_not_create(commits, work, stored, found, expected):
    recorded = never_applied(applied("db", TOFU_A, claims=stored, source_commit=commits.of({"db": TOFU_A})))
    run = Dev(commits, {"db": TOFU_A}, recorded, in_preview=True)
    if work is Work.EXECUTION:
        assert code(run.execute("db", found).error) is expected
    else:
        assert run.tear_down("db").error is None
        assert code(run.guard.confirm("db", found)) is expected


@table("in_preview, work", {"a preview's execution": (True, Work.EXECUTION), "a teardown": (False, Work.TEARDOWN)})
def test_only_a_previews_teardown_checks_for_foreign_resources_at_run_time(commits, in_preview, work):
    recorded = never_applied(applied("db", TOFU_A, claims={}, source_commit=commits.of({"db": TOFU_A})))
    run = Dev(commits, {"db": TOFU_A}, recorded, in_preview=in_preview)
    run.guard.request(recorded[0], work, run.ledger, run.commit)
    assert run.guard.confirm("db", {A: "one"}) is None


@table("in_preview, expected", {"a preview": (True, CLAIMED), "a declared environment": (False, None)})
def test_only_a_preview_respects_the_claims_of_other_previews(commits, in_preview, expected):
    run = Dev(commits, {"db": X}, in_preview=in_preview)
    run.states.preview_states = [state_of("pr-2", applied("pr-2/db", X))]
    assert code(run.execute("db").error) is expected


@table(
    "own, owner, expected",
    {
        "it never used the state": ({}, {B: "two"}, True),
        "it created the state": ({A: "one"}, {B: "two"}, False),
        "prod has recorded the state": ({A: "one"}, {A: "one"}, True),
        "prod has only attempted the state": ({A: "one"}, {A: ABSENT}, False),
        "prod has recorded one of its states": ({A: "one", B: "two"}, {A: "one"}, False),
    },
)
def test_a_preview_lets_go_only_of_resources_that_are_not_its_own(commits, own, owner, expected):
    others = prod(having(applied("prod/db", TOFU_A), owner))
    recorded = applied("db", TOFU_A, claims={}, source_commit=commits.of({"db": TOFU_A}))
    run = Dev(commits, {"db": TOFU_A}, having(recorded, own), in_preview=True, **others)
    run.tear_down("db")
    assert run.guard.can_release("db") is expected


def test_a_refused_teardown_does_not_protect_its_resource(commits):
    unused = never_applied(applied("copy", X, deletion=OMISSION), attempts=Attempts())
    run = Dev(commits, {}, OLD, unused)
    assert code(run.tear_down("copy").error) is CLAIMED
    assert run.tear_down("old").error is None


def test_a_unit_without_an_incarnation_owns_nothing(commits):
    document, known = having(applied("old", TOFU_A), {A: "one"})
    assert Dev(commits, {"db": TOFU_A}, (with_identity(document, uid=None), known)).execute("db").error is None


def test_a_unit_without_an_incarnation_in_another_environment_owns_nothing(commits):
    document = with_identity(applied("prod/old", TOFU_A, source_commit=commits.of({"old": TOFU_A}))[0], uid=None)
    assert Dev(commits, {"db": TOFU_A}, **prod((document, None))).execute("db").error is None


def test_a_unit_whose_driver_is_missing_claims_nothing(commits):
    document, known = applied("old", {}, deletion=OMISSION)
    run = Dev(commits, {"db": TOFU_B}, (with_identity(document, kind="Uninstalled"), known))
    run.guard.read_claims_of_new_units(run.ledger.documents.values(), run.ledger, run.commit, run.finding({}))
    assert (run.execute("db").error, run.asked) == (None, [])


def test_an_environment_that_is_no_longer_declared_keeps_its_claims(commits):
    run = Dev(commits, {"db": X}, OLD)
    run.commit = commits.of({}, ["prod"])
    commits.checkout(run.commit)
    assert code(run.execute("db").error) is CLAIMED


def test_a_preview_keeps_a_requested_state_that_no_other_environment_has_recorded(commits):
    recorded = applied("db", TOFU_A, claims={A: ABSENT})
    run = Dev(commits, {"db": TOFU_A}, never_applied(recorded), in_preview=True, prod=UNREACHABLE)
    run.execute("db")
    assert not run.guard.can_release("db")


def test_the_guard_says_whether_a_state_is_unreadable(commits):
    assert Dev(commits, {"db": X}, prod=UNREACHABLE).guard.has_unreadable_state()
    assert not Dev(commits, {"db": X}).guard.has_unreadable_state()


def test_the_start_of_a_unit_with_unknown_claims_does_not_record_them_as_absent(commits):
    run = Dev(commits, {"db": TOFU_A}, applied("db", {"source": {"path": "a"}}))
    assert run.execute("db").reserved is None


def test_a_state_that_a_killed_run_found_at_run_time_belongs_to_its_unit(commits):
    owner = having(applied("prod/owner", TOFU_A, claims={}), {A: "one"})
    run = Dev(commits, {"db": TOFU_A}, **prod(runs=killed(owner, Checkpoint(owner[1]))))
    assert code(run.execute("db").error) is CLAIMED


def test_a_plan_does_not_read_an_empty_state_twice(commits):
    run = Dev(commits, {"db": SAME_MODULE, "web": tofu("c", module="a")}, old_tofu(commits))
    finders = {"db": run.finding({B: ABSENT}), "web": run.finding("no credentials")}
    for _ in range(2):
        run.guard.plan_teardown(
            run.ledger.desired_of("old"), run.ledger, run.commit, lambda new: finders[new.name](new)
        )
    assert run.asked == ["dev/db", "dev/web", "dev/web"]


def test_declarations_are_indexed_once_per_run_and_read_once_per_workspace(commits):
    run = Dev(commits, {"db": X, "web": Y})
    index = run.execute("db").declared
    assert run.execute("web").declared is index
    workspace = run.states.workspace
    run.guard = ClaimGuard(run.states, RecordedUnits(workspace, "dev", workspace.repository))
    assert next(iter(run.execute("db").declared)) is next(iter(index))


def test_a_claim_that_another_script_of_a_preview_takes_over_is_not_dropped(commits):
    run = Dev(commits, {"db": Y}, applied("db", X))
    commit = commits.of({"db": Y, "web": X}, ["prod"])
    commits.checkout(commit, in_preview=True)
    assert run.guard.script_problem(unit("db", **Y), run.ledger, commit) is None


CURRENT = Resolution(Decision(DecisionStatus.CURRENT))
READY = Resolution(Decision(DecisionStatus.READY))
BLOCKED = Resolution(Decision(DecisionStatus.BLOCKED))
PLANNED_X = script(claims=["x"], plan=["./plan.sh"])


@table(
    "spec, recorded, resolution, planning, expected",
    {
        "a run: only its claims changed": (X, [applied("db", script())], CURRENT, False, [CLAIMED]),
        "a run: its execution reports it": (X, [], READY, False, []),
        "a run: nothing changed": (X, [applied("db", X)], CURRENT, False, []),
        "a run: a rollback skips it": (X, [applied("db", Y)], replace(CURRENT, kept_commit="1" * 40), False, []),
        "a run: its teardown was requested": (X, [applied("db", Y, deletion=REQUESTED)], CURRENT, False, []),
        "a plan: a new script": (X, [], READY, True, [CLAIMED]),
        "a plan: its plan step reports it": (PLANNED_X, [], READY, True, []),
        "a plan: its plan step cannot run yet": (PLANNED_X, [], BLOCKED, True, [CLAIMED]),
        "a plan: it runs with the same claims": (X, [(applied("db", X)[0], None)], READY, True, [CLAIMED]),
        "a plan: nothing changed": (X, [applied("db", X)], CURRENT, True, []),
        "a plan: no claims": (script(), [], READY, True, []),
    },
)
def test_a_conflict_is_a_warning_only_if_nothing_else_reports_it(
    commits, spec, recorded, resolution, planning, expected
):
    run = Dev(commits, {"db": spec}, *recorded, **prod(OWNER))
    assert run.warnings(resolution, planning=planning) == expected


def test_a_run_reads_no_other_state_to_warn_about_unchanged_claims(commits):
    run = Dev(commits, {"db": X}, applied("db", X))
    assert (run.warnings(READY, planning=False), run.states.fetches) == ([], 0)
