"""The last complete deployment of a failed environment, from a state history in memory."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.incidents import deployment_history, incidents
from nyl.engine.model.results import AttestationReport, AttestationStatus, EnvironmentReport, Result, UnitReport
from nyl.engine.prepare.repository.sources import Source
from nyl.project.sops_files import SopsFile
from nyl.state.model import commit_message as trailer
from nyl.state.model.documents import Attempts, EnvironmentRecord, LifecycleState, Pause, PendingChange, SourceOverride
from tests.engine.builders import (
    EARLIER,
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    Estate,
    desired,
    environment,
    failed,
    receipt,
    uncertain,
    unit,
)
from tests.engine.promotion.histories import PATHS, History
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table
from tests.engine.source_commit.jobs import prepared

UNITS = (unit("db"), unit("web", "db"), unit("cdn"))


class Runs(History):
    """The runs of dev, whose unit `web` depends on `db`."""

    def run(
        self, commit, *documents, only=None, operation="reconcile", trailers=None, summary=None, pause=None, **results
    ):
        """Record a run. A unit without a result has executed, and `only` is the option --unit."""
        record = EnvironmentRecord("dev", commit, ("cdn", "db", "web"), {})
        if pause is not None:
            record = replace(record, override=SourceOverride(commit, pause.removed_commit, pause))
        entries = {name: {"result": results.get(name, "executed")} for name in only or record.ownership}
        files = {PATHS.environment: record} | {PATHS.desired(each.unit.name): each for each in documents}
        self.snapshot = replace(self.snapshot, environment_record=record)
        trailers = {trailer.SOURCE_COMMIT: commit} | (trailers or {})
        return self.write(operation, files, summary={"units": entries} | (summary or {}), trailers=trailers)

    def fail(self, commit="bad", condition=None):
        """Record a run in which `web` fails."""
        return self.run(commit, web="failed").observe("web", condition=condition or failed(retryable=True))

    def promote(self, commit, image="a"):
        self.receive(promoted(commit, image))
        return self

    def hold(self, name):
        held = desired(name, lifecycle=LifecycleState.HELD, hold=HOLD)
        self.snapshot = replace(self.snapshot, desired={name: held})
        return self


@pytest.fixture
def incident(monkeypatch):
    """Return the function that finds the incident after some runs.

    `tests` are the statuses of `web`'s tests, and `past` those of the units that a run did not select.
    """

    def incident(
        runs,
        *units,
        tests=(),
        attempted=None,
        declared=None,
        past=None,
        has_failed=True,
        uses_sops=False,
        is_local=False,
        needs_import=False,
    ):
        tips = {"desired_commit": runs.desired[-1].id, "observed_commit": runs.observed[-1].id}
        runs.snapshot = replace(runs.snapshot, **tips)
        monkeypatch.setattr(incidents, "SettledVersions", lambda *_: runs.states)
        monkeypatch.setattr(incidents, "_past_results", lambda *_: past or {})
        monkeypatch.setattr(incidents, "SourceAncestry", lambda *_: SimpleNamespace(is_older=lambda *_: True))
        project = SimpleNamespace(paths_to=lambda _: [SimpleNamespace(name="p")])
        config = SimpleNamespace(secrets=SimpleNamespace(uses_sops=uses_sops))
        workspace = SimpleNamespace(worktree=project, config=config, is_local=is_local)
        invocation = SimpleNamespace(states=SimpleNamespace(store=id), workspace=workspace)
        reports = tuple(AttestationReport("smoke", status) for status in tests)
        rows = (UnitReport("web", "Command", Result.FAILED, attestations=reports),)
        section = EnvironmentReport("dev", rows, source="source")
        checked = prepared(Source("source"), *(units or UNITS), declared=declared)
        ledger = Estate(state=runs.snapshot).ledger()
        return incidents.with_incident(
            invocation, checked, ledger, section, attempted, has_failed=has_failed, needs_import=needs_import
        ).incident

    return incident


def after_v1():
    return Runs().run("v1")


def last_complete(incident):
    return incident.last_complete and incident.last_complete.source_commit


OTHER_ENVIRONMENT = {trailer.ENVIRONMENT: "prod"}


@table(
    "runs, expected",
    {
        "a complete run": (after_v1().run("v2"), "v2"),
        "a failed unit": (after_v1().run("v2", db="failed"), "v1"),
        "a blocked unit": (after_v1().run("v2", db="blocked"), "v1"),
        "an unrelated unit that waits": (after_v1().run("v2", cdn="awaiting-approval"), "v2"),
        "an unrelated unit that failed": (after_v1().run("v2", cdn="failed"), "v1"),
        "only the units that fail later": (after_v1().run("v2", only=["db", "web"]), "v2"),
        "only one unit": (after_v1().run("v2", only=["db"]), "v1"),
        "each unit in turn": (after_v1().run("v2", only=["db"]).run("v2", only=["web", "cdn"]), "v2"),
        "a retry": (after_v1().run("v2", db="failed").write("hold", {}).run("v2", only=["db"]), "v2"),
        "a promotion between the turns": (after_v1().run("v2", db="failed").promote("v2").run("v2", only=["db"]), "v1"),
        "a later failure of the same version": (after_v1().run("v2").run("v2", db="failed"), "v2"),
        "an imported run": (after_v1().run("v2", operation="recover"), "v2"),
        "a recovery without a run": (after_v1().write("recover", {}), "v1"),
        "a teardown": (after_v1().run("v2", operation="teardown"), "v1"),
        "another environment on the ref": (after_v1().run("v2", trailers=OTHER_ENVIRONMENT), "v1"),
        "another project on the ref": (after_v1().run("v2", trailers={trailer.SOURCE_COMMIT: "other"}), "v1"),
        "another project before the first run": (
            Runs().write("reconcile", {}, trailers={trailer.SOURCE_COMMIT: "other"}),
            None,
        ),
    },
)
def test_the_rollback_goes_to_the_last_run_that_deployed_the_failing_units(incident, runs, expected):
    found = incident(runs.fail())
    assert (last_complete(found), found.is_first) == (expected, expected is None)


@table(
    "past, expected, units",
    {
        "all are current": ({"db": Result.CURRENT, "cdn": Result.CURRENT}, "v2", []),
        "a dependency has a change": ({"db": Result.BLOCKED, "cdn": Result.CURRENT}, "v1", []),
        "an unrelated unit has failed": ({"db": Result.CURRENT, "cdn": Result.FAILED}, "v1", []),
        "an unrelated unit has a change": ({"db": Result.CURRENT, "cdn": Result.BLOCKED}, "v2", ["web"]),
    },
)
def test_an_unselected_unit_counts_with_the_status_that_it_had(incident, past, expected, units):
    runs = after_v1().run("v2", only=["web"]).run("bad", only=["web"], web="failed").observe("web", condition=failed())
    found = incident(runs, past=past)
    assert (last_complete(found), found.rollback[-1].values("unit")) == (expected, units)


def test_a_change_that_the_failed_run_has_deployed_does_not_limit_the_rollback(incident):
    found = incident(after_v1().run("v2", only=["db", "web"]).fail(), past={"cdn": Result.BLOCKED})
    assert not found.rollback[-1].has("unit")


@pytest.mark.parametrize(("results", "expected"), [("", "v1"), ("fail", "v1"), ("fail pass", "v2")])
def test_a_failed_test_counts_as_the_next_run_found_it(incident, results, expected):
    units = {name: {"result": "executed"} for name in ("cdn", "db", "web")}
    units["web"]["attestations"] = {"smoke": "fail"}
    runs = after_v1().run("v2", summary={"units": units}).observe("web", receipt=receipt())
    for result in results.split():
        runs.attest(result, "smoke", "web")
    # The pass of a later version is no evidence for this one.
    runs.run("v3", db="failed").attest("pass", "smoke", "web")
    assert last_complete(incident(runs.fail())) == expected


MIGRATION = (unit("db"), unit("web", "db", forwardOnly=True), unit("cdn"), unit("added"))


@table(
    "runs, units, needs_import, is_needless",
    {
        "only a migration": (after_v1().fail(), MIGRATION, False, True),
        "an ordinary script": (after_v1().fail(), UNITS, False, False),
        "a partly deployed release": (
            Runs().run("v1", desired("db")).fail().observe("db", receipt=receipt(OTHER_KEY)),
            MIGRATION,
            False,
            False,
        ),
        "an added unit": (after_v1().fail().observe("added", receipt=receipt()), MIGRATION, False, False),
        "a promotion": (Runs().promote("v1").run("v1").promote("bad").fail(), MIGRATION, False, False),
        "a killed run": (after_v1().fail(), MIGRATION, True, False),
    },
)
def test_a_rollback_is_needless_if_only_forward_only_units_started(incident, runs, units, needs_import, is_needless):
    found = incident(runs, *units, needs_import=needs_import)
    assert (found.is_needless, found.rollback[-1].name) == (is_needless, "reconcile")


def test_the_undone_deployments_are_counted(incident):
    assert incident(after_v1().fail()).undone == 1
    assert incident(after_v1().fail("v2").fail("v3").fail("v3")).undone == 2


WAITS = "awaiting-approval"
PAUSE = Pause(EARLIER, "operator", NOW, removed_commit="bad", restored_commit="v1")


def after_failure(**results):
    """The runs up to a failure whose condition is gone."""
    return Runs().run("v1", **results).run("bad", web="failed", **results)


@table(
    "runs, is_unfinished",
    {
        "a unit waits": (after_failure().run("v1", cdn=WAITS), True),
        "it was cancelled": (after_failure().run("v1", web="blocked"), True),
        "another run has left it waiting": (after_failure().run("v1", cdn=WAITS).run("v1", only=["web"]), True),
        "after another release": (after_failure().run("v2", web=WAITS).run("v1", web=WAITS), True),
        "finished": (after_failure().run("v1"), False),
        "the unit was approved": (after_failure().run("v1", cdn=WAITS).run("v1", only=["cdn"]), False),
        "the unit was held": (after_failure().run("v1", cdn="held"), False),
        "the unit waited before the failure": (after_failure(cdn=WAITS).run("v1", cdn=WAITS), False),
        "no failure": (after_v1().run("v2", cdn=WAITS).run("v1", cdn=WAITS), False),
        "the failure was fixed": (after_failure().run("v2").run("v1", cdn=WAITS), False),
        "a hotfix": (after_failure().run("hotfix", cdn=WAITS), False),
        "a part of the bad release during a pause": (
            after_v1().run("bad").run("v1", pause=PAUSE).run("bad", pause=PAUSE, cdn=WAITS),
            False,
        ),
    },
)
def test_a_rollback_is_printed_until_it_has_finished(incident, runs, is_unfinished):
    found = incident(runs.observe("web"), has_failed=False)
    assert (found and (found.attempted, last_complete(found), len(found.rollback))) == (
        ("bad", "v1", 1) if is_unfinished else None
    )


def test_a_rollback_that_failed_is_not_printed_again(incident):
    assert (
        incident(after_failure().run("v1", db="failed", web="blocked").observe("db", condition=failed())).rollback == ()
    )


@table(
    "runs, forward_only, attempted",
    {
        "not yet run": (after_failure(), False, "bad"),
        "skipped by the rollback": (after_failure().run("v1"), True, None),
        "only a forward-only unit has run": (
            after_v1().run("bad", db="current", cdn="current", web="failed"),
            True,
            None,
        ),
        "another unit has run too": (after_failure(), True, "bad"),
    },
)
def test_a_failure_that_may_be_retried_keeps_its_rollback(incident, runs, forward_only, attempted):
    runs.snapshot = replace(runs.snapshot, desired={"web": desired("web", attempts=Attempts(started=True))})
    found = incident(runs.observe("web"), unit("web", forwardOnly=forward_only), has_failed=False)
    assert (found and found.attempted) == attempted


CURRENT = {"receipt": receipt()}
ATTEMPTED = Attempts(started=True, receipt_run=EARLIER, receipt_key=KEY)


@table(
    "document, known, expected",
    {
        "accepted": (desired(source_commit="v2"), CURRENT, "v2"),
        "it failed before it started": (desired(source_commit="v1"), CURRENT, "v1"),
        "no document": (desired("cdn"), CURRENT, "v1"),
        "no receipt": (desired(source_commit="v2"), {}, "v1"),
        "still failed": (desired(source_commit="v2"), CURRENT | {"condition": replace(failed(), unstarted=True)}, "v1"),
        "an earlier receipt": (desired(source_commit="v2"), {"receipt": receipt(OTHER_KEY)}, "v1"),
        "cleared for a retry": (desired(source_commit="v2", attempts=ATTEMPTED), CURRENT, "v1"),
    },
)
def test_a_failed_run_is_complete_once_its_result_is_accepted(incident, document, known, expected):
    runs = after_v1().run("v2", document, db="failed").observe("db", **known)
    assert last_complete(incident(runs.fail())) == expected


def test_a_receipt_counts_only_if_the_next_run_found_it(incident):
    runs = after_v1().run("v2", desired(source_commit="v2"), db="failed").fail().observe("db", **CURRENT)
    assert last_complete(incident(runs)) == "v1"


def test_a_receipt_in_an_unknown_commit_does_not_count(incident):
    runs = after_v1().run("v2", desired(source_commit="v2"), db="failed").observe("db", **CURRENT)
    runs.run("bad", web="failed", trailers={trailer.READ_OBSERVED: "rewritten"})
    assert last_complete(incident(runs)) == "v1"


WAITING = replace(HOLD, pending=PendingChange("v2"))


def held_in_v2(name, *documents):
    return after_v1().observe(name, **CURRENT).run("v2", *documents, **{name: "held"})


@table(
    "runs, expected",
    {
        "a change of a dependency waited": (held_in_v2("db", desired(hold=WAITING)), "v1"),
        "no change waited": (held_in_v2("db", desired(hold=HOLD)), "v2"),
        "a hold that is not in the document": (held_in_v2("db", desired()), "v2"),
        "the unit had never run": (held_in_v2("db"), "v1"),
        "the unit had failed": (held_in_v2("db", desired(key=OTHER_KEY, hold=HOLD)), "v1"),
        "an unrelated unit": (held_in_v2("cdn", desired("cdn", hold=WAITING)), "v2"),
        "the unit is still held": (held_in_v2("db", desired(hold=WAITING)).hold("db"), "v2"),
    },
)
def test_the_rollback_precedes_a_change_that_a_hold_has_hidden(incident, runs, expected):
    assert last_complete(incident(runs.fail())) == expected


@table(
    "status, held, expected",
    {
        "a failed test": (AttestationStatus.FAIL, "cdn", "v1"),
        "a passed test": (AttestationStatus.PASS, "cdn", "v2"),
        "the failed test of a held unit": (AttestationStatus.FAIL, "web", "v2"),
    },
)
def test_a_failed_test_also_makes_dependencies_suspect(incident, status, held, expected):
    runs = held_in_v2("db", desired(hold=WAITING)).run("bad", web="blocked").hold(held)
    assert last_complete(incident(runs, tests=[status])) == expected


LOCAL_CONFLICT = replace(uncertain(), needs_operator=True)
REJECTED_STATE = replace(LOCAL_CONFLICT, category="backend")


def test_a_conflict_with_a_local_run_offers_no_rollback(incident):
    assert incident(after_v1().fail(condition=LOCAL_CONFLICT)) is None


@table(
    "declared, condition, is_retried",
    {
        "failed": (unit("web", idempotent=True), failed(), True),
        "failed and retryable": (unit("web"), failed(retryable=True), False),
        "uncertain": (unit("web"), uncertain(), True),
        "uncertain and idempotent": (unit("web", idempotent=True), uncertain(), False),
        "its state was rejected": (unit("web", idempotent=True), REJECTED_STATE, True),
        "no longer declared": (unit("db"), uncertain(), True),
    },
)
def test_the_rollback_retries_a_unit_that_would_not_run_again(incident, declared, condition, is_retried):
    found = incident(after_v1().fail(condition=condition), declared)
    assert found.retried == (("web",) if is_retried else ())


def test_forward_only_units_are_listed(incident):
    assert incident(after_v1().fail(), unit("db", forwardOnly=True), unit("web")).forward_only == ("db",)


@table(
    "before, after, rotated",
    {
        "the failing unit had the old value": ({"web": "oldold"}, {}, ("token",)),
        "it had the new value": ({"web": "newnew"}, {}, ()),
        "another unit has received the new value": ({"db": "oldold"}, {"db": "newnew"}, ("token",)),
        "another unit has kept the old value": ({"db": "oldold"}, {}, ()),
    },
)
def test_the_secrets_that_changed_since_the_last_complete_run_are_listed(incident, monkeypatch, before, after, rotated):
    file = SopsFile({"token": "ENC[AES256_GCM,data:x,iv:newnew,tag:x]"})
    monkeypatch.setattr(incidents, "SecretsFile", lambda *_: SimpleNamespace(current=file))
    runs = Runs()
    for name, version in before.items():
        runs.observe(name, receipt=receipt(secret_versions={"token": version}))
    runs.run("v1")
    for name, version in after.items():
        runs.observe(name, receipt=receipt(secret_versions={"token": version}))
    assert incident(runs.fail(), uses_sops=True).rotated == rotated


def unstarted(runs, commit):
    """Record a run that changes only the observed ref."""
    return runs.observe("web", {trailer.SOURCE_COMMIT: commit}, condition=failed())


@table(
    "runs, attempted",
    {
        "the recorded commit": (after_v1().fail(), "bad"),
        "a unit failed before it started": (unstarted(after_v1(), "v2").write("verify", observed={}), "v2"),
        "a later run": (unstarted(after_v1(), "v2").run("v3"), "v3"),
        "no run": (Runs(), "source"),
    },
)
def test_the_attempted_commit_is_that_of_the_last_run(incident, runs, attempted):
    assert incident(runs).attempted == attempted


@table(
    "runs, expected",
    {
        "a commit": (after_v1().fail(), ["nyl reconcile -e dev --source v1 --no-destroy"]),
        "uncommitted files": (Runs().run("v1", summary={"worktreeSource": {"files": 1}}).fail(), []),
        "values that were promoted again": (
            Runs().promote("v1").run("v1").promote("v1", "b").promote("bad").fail(),
            [
                "nyl promote p --state-revision state-a --reason rollback",
                "nyl reconcile -e dev --source v1 --no-destroy",
            ],
        ),
    },
)
def test_the_rollback_restores_the_run_with_its_promotions(incident, runs, expected):
    assert [step.line for step in incident(runs).rollback] == expected


def test_a_preview_has_no_rollback(incident):
    preview = environment(state=replace(environment().state, is_disposable=True))
    assert incident(after_v1().fail(), declared=preview) is None


def test_a_deployment_beyond_the_search_is_unknown(incident, monkeypatch):
    monkeypatch.setattr(deployment_history, "_SEARCHED_COMMITS", 1)
    found = incident(after_v1().fail())
    assert (found.last_complete, found.is_first) == (None, False)


def test_an_unreadable_history_does_not_hide_the_failure(incident, monkeypatch):
    def fail(*_):
        raise NylError(Code.SOURCE_MISSING, "The history is unavailable.", "fetch it")

    monkeypatch.setattr(deployment_history, "unit_results", fail)
    found = incident(after_v1().fail())
    assert (found.attempted, found.last_complete, found.is_first) == ("bad", None, False)


def after_db_ran(key, **fields):
    """Deploy `db` with KEY, and record another result of it in the run in which `web` fails."""
    runs = Runs().run("v1", desired("db")).fail().observe("db", receipt=key and receipt(key), **fields)
    runs.snapshot = replace(runs.snapshot, desired={"db": desired("db")})
    return runs


@table(
    "runs, is_offered",
    {
        "another version": (after_db_ran(OTHER_KEY), True),
        "no receipt": (after_db_ran(None), True),
        "an attempt": (after_db_ran(KEY, condition=uncertain(OTHER_KEY)), True),
        "the same version": (after_db_ran(KEY), False),
        "a held unit": (after_db_ran(OTHER_KEY).hold("db"), False),
    },
)
def test_nyl_rollback_is_offered_only_online_and_if_it_changes_a_unit(incident, runs, is_offered):
    assert (incident(runs).shortcut is not None) is is_offered
    assert incident(runs, is_local=True).shortcut is None
    assert incident(runs, unit("db", forwardOnly=True), *UNITS[1:]).shortcut is None
