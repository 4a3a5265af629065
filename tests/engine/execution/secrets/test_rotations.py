"""A run must not deploy a replaced secret, and names the units that last ran with one."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.engine.execution.secrets.rotations import Rotations
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import EnvironmentRecord, Pause, SourceOverride
from nyl.units.commands.driver import CommandDriver
from tests.engine.builders import (
    COMMAND,
    HOLD,
    NOW,
    Estate,
    S,
    StillClock,
    codes,
    desired,
    environment,
    failed,
    observed,
    receipt,
    snapshot,
    unit,
)
from tests.engine.projects import refusal
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table
from tests.engine.source_commit.jobs import prepared, worktree_source
from tests.git.named_commits import NamedCommits

OLD = "oldold"
NEW = "newnew"
CONFIG = '[secrets]\nprovider = "sops"\nfile = "secrets.env"\n'
PROMOTED = EnvironmentSource(promotion_path="release")
OUTDATED = Code.SECRET_OUTDATED.value
ROTATED = Code.SECRET_ROTATED.value
BEFORE_COMMITS = Instant(0)


def secrets(version, days=1):
    modified = (NOW + timedelta(days=-days)).iso()
    return {"secrets.env": f"token=ENC[AES256_GCM,data:x,iv:{version},tag:x]\nsops_lastmodified={modified}\n"}


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    config = {"nyl.toml": CONFIG}
    history = {"old": config | secrets(OLD), "new: old": secrets(NEW), "forgotten: old": secrets(NEW, days=31)}
    branches = {"hotfix: old": {}, "undated: old": {"secrets.env": secrets(NEW)["secrets.env"].splitlines()[0]}}
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(history | branches)


@pytest.fixture
def checkout(commits, tmp_path):
    """Return the function that checks out a commit. The branch `main` has rotated the secret."""

    def checkout(head, *, main="new", redeploy=False):
        commits.switch(commits.repository(tmp_path, {"main": main}), head)
        if not redeploy:
            (tmp_path / "nyl.toml").write_text(f"{CONFIG}redeploy = false\n")
        return Workspace.open(tmp_path, commits.environ, StillClock(), lambda _: None)

    return checkout


def reader(name="db", *needs, **spec):
    return replace(unit(name, *needs, **{"idempotent": True} | spec), secrets={"TOKEN": "token"})


def ran_with(version, name="db", **fields):
    fields = {"secret_versions": {"token": version}, "merged_secrets": ("token",)} | fields
    return desired(name), observed(name, receipt(**fields))


class Run:
    """A run of units that receive the secret `token`."""

    def __init__(
        self,
        workspace,
        *recorded,
        units=None,
        source=None,
        base_branch=None,
        driver=COMMAND,
        follows=None,
        override=None,
    ):
        declared = [reader()] if units is None else units
        dev = replace(environment(), source=follows or EnvironmentSource())
        self._prepared = prepared(source or Source(workspace.head), *declared, declared=dev, driver=driver)
        record = override and EnvironmentRecord("dev", override.source_commit, (), {}, override=override)
        self._state = snapshot(*recorded, environment_record=record)
        invocation = SimpleNamespace(workspace=workspace, base_branch=base_branch)
        self.rotations = Rotations(invocation, self._prepared, self._state)

    def plan(self, status=DecisionStatus.CURRENT, *, is_status=False, **resolution):
        resolutions = dict.fromkeys(self._prepared.units, Resolution(Decision(status), **resolution))
        return self.rotations.plan_warnings(resolutions, Estate(state=self._state).ledger(), is_status=is_status)

    def waiting(self, *reapplied):
        ledger = Estate(state=self._state).ledger()
        return [name for name in self._prepared.order if self.rotations.reason_to_wait(name, ledger, reapplied)]

    def redeployed(self):
        observed = self._state.observed
        return [name for name in self._prepared.order if self.rotations.redeployed_keys(name, observed.get(name))]


@table(
    "choice",
    {"a late job": {}, "--source": {"override": "v1"}, "a rollback": {"promotion": promoted(S, rollback=True)}},
)
def test_a_rotation_that_is_not_deployed_stops_nothing(commits, checkout, choice):
    run = Run(checkout("old"), ran_with(OLD), source=Source(commits["old"], **choice))
    assert codes(run.rotations.check_file()) == [OUTDATED]


def test_a_leaving_unit_is_not_torn_down_with_a_replaced_secret(checkout):
    document = desired(spec={"env": {"secrets": {"TOKEN": "token"}}})
    run = Run(checkout("old"), (document, ran_with(NEW)[1]), units=[])
    refusal(run.rotations.check_file, Code.SECRET_OUTDATED)


def test_a_plan_with_an_outdated_file_does_not_advise_deploying_it(checkout):
    assert codes(Run(checkout("old"), ran_with(NEW)).plan()) == [OUTDATED]


def test_a_pull_request_that_is_behind_does_not_undo_a_rotation(checkout):
    assert Run(checkout("old"), ran_with(NEW), base_branch="main").plan() == []


def test_a_hotfix_reports_a_rotation_although_the_default_branch_has_a_later_one(checkout):
    assert codes(Run(checkout("hotfix"), ran_with("oldest")).plan()) == [ROTATED]


def test_a_proposal_is_planned_with_its_own_secrets(commits, checkout):
    run = Run(checkout("old"), ran_with(OLD), source=Source(commits["new"], is_proposal=True))
    assert codes(run.plan()) == [ROTATED]


@table(
    "has_secrets, is_snapshot, expected",
    {
        "a commit": (True, False, [Code.SECRET_UNCOMMITTED.value]),
        "--worktree": (True, True, []),
        "no unit uses the file": (False, False, []),
    },
)
def test_uncommitted_secrets_are_reported_unless_requested(checkout, has_secrets, is_snapshot, expected):
    workspace = checkout("new")
    (workspace.root / "secrets.env").write_text("token=mine\n")
    source = worktree_source(S, workspace.head) if is_snapshot else None
    run = Run(workspace, units=[reader() if has_secrets else unit("db")], source=source)
    assert codes(run.rotations.check_file()) == expected


@table(
    "recorded, expected",
    {
        "the old value": (ran_with(OLD), [ROTATED]),
        "the new value": (ran_with(NEW), []),
        "no receipt": ((desired(), observed()), []),
        "not recorded": ((None, None), []),
    },
)
def test_a_unit_that_ran_with_the_old_value_is_reported(checkout, recorded, expected):
    assert codes(Run(checkout("new"), recorded).plan()) == expected


def test_a_receipt_without_versions_had_those_of_its_source_commit(commits, checkout):
    recorded = desired(source_commit=commits["old"]), observed(receipt=receipt())
    assert codes(Run(checkout("new"), recorded).plan()) == [ROTATED]


@table(
    "spec, resolution, expected",
    {
        "drifted": ({}, {"status": DecisionStatus.DRIFTED}, [ROTATED]),
        "it runs anyway": ({}, {"status": DecisionStatus.READY, "key": "new"}, []),
        "its fingerprint is not evaluated": ({}, {"status": DecisionStatus.READY}, [ROTATED]),
        "blocked": ({}, {"status": DecisionStatus.BLOCKED}, [ROTATED]),
        "blocked and forward-only": ({"forwardOnly": True}, {"status": DecisionStatus.BLOCKED}, []),
        "current and forward-only": ({"forwardOnly": True}, {}, [ROTATED]),
        "skipped by a rollback": ({"forwardOnly": True}, {"kept_commit": S}, []),
    },
)
def test_reapply_is_advised_only_if_it_repeats_the_deployed_version(checkout, spec, resolution, expected):
    run = Run(checkout("new"), ran_with(OLD), units=[reader(**spec)])
    assert codes(run.plan(**resolution)) == expected


@table(
    "head, is_idempotent, reported, expected",
    {
        "an earlier rotation was reported": ("new", False, OLD, [ROTATED]),
        "this rotation was reported": ("new", False, NEW, []),
        "after 30 days": ("forgotten", False, OLD, []),
        "the file has no date": ("undated", False, OLD, [ROTATED]),
        "an idempotent script": ("forgotten", True, NEW, [ROTATED]),
    },
)
def test_the_reminder_of_a_one_off_script_ends(checkout, head, is_idempotent, reported, expected):
    others = (ran_with(NEW, "web", reported_rotations={"token": reported}), (None, observed("failed")))
    run = Run(checkout(head), ran_with(OLD), *others, units=[reader(idempotent=is_idempotent)])
    assert codes(run.plan()) == expected


def test_the_reminder_of_a_secret_that_only_the_driver_reads_ends(checkout):
    driver = CommandDriver()
    driver.secrets = lambda _: ["token"]
    assert Run(checkout("forgotten"), ran_with(OLD), units=[unit("db", idempotent=True)], driver=driver).plan() == []


def test_the_reminder_of_another_kind_does_not_end(checkout):
    stack = replace(reader(idempotent=False), kind="Stack")
    assert codes(Run(checkout("forgotten"), ran_with(OLD), units=[stack]).plan()) == [ROTATED]


@pytest.mark.parametrize(("name", "reported"), [("db", {}), ("web", {"token": NEW})])
def test_a_receipt_records_the_rotations_that_other_units_await(checkout, name, reported):
    run = Run(checkout("new"), ran_with(OLD), units=[reader(), reader("web")])
    written = run.rotations.with_versions(name, receipt())
    assert (written.secret_versions, written.reported_rotations) == ({"token": NEW}, reported)


@table(
    "spec, approval",
    {
        "idempotent": ({}, ""),
        "a one-off script": ({"idempotent": False}, " --approve db"),
        "a one-off script with a plan": ({"idempotent": False, "plan": ["./plan.sh"]}, " --approve db"),
        "an approval policy": ({"approval": "always"}, " --approve db"),
        "an approval policy and a plan": ({"approval": "always", "plan": ["./plan.sh"]}, ""),
    },
)
def test_the_advice_approves_no_plan_that_the_reader_has_not_seen(checkout, spec, approval):
    (warning,) = Run(checkout("new"), ran_with(OLD), units=[reader(**spec), reader("web")]).plan()
    assert warning.fix.startswith(f"run `nyl reconcile -e dev --unit db --reapply --reason rotation{approval}`")
    assert ("safe to repeat" in warning.fix) is ("idempotent" in spec)


@table(
    "db, expected",
    {
        "idempotent": (reader(), ["db", "web"]),
        "an image": (replace(reader(), kind="OciImage"), ["web"]),
        "a migration": (reader(idempotent=False, forwardOnly=True), ["web"]),
        "a one-off script": (reader(idempotent=False), []),
        "a one-off script with an inspection": (reader(idempotent=False, inspect=["./inspect.sh"]), []),
    },
)
def test_redeploy_runs_all_units_that_keep_a_secret_or_none(checkout, db, expected):
    run = Run(checkout("new", redeploy=True), ran_with(OLD), ran_with(OLD, "web"), units=[db, reader("web")])
    assert run.redeployed() == expected


@pytest.mark.parametrize(("redeploy", "version"), [(False, OLD), (True, NEW)])
def test_no_unit_runs_without_the_setting_or_without_a_rotation(checkout, redeploy, version):
    assert Run(checkout("new", redeploy=redeploy), ran_with(version)).redeployed() == []


def test_a_secret_that_only_the_driver_reads_runs_no_unit(checkout):
    driver = CommandDriver()
    driver.secrets = lambda _: ["token"]
    run = Run(checkout("new", redeploy=True), ran_with(OLD), units=[unit("db", idempotent=True)], driver=driver)
    assert run.redeployed() == []


def test_a_redeployed_rotation_needs_no_warning(checkout):
    assert Run(checkout("new", redeploy=True), ran_with(OLD)).plan(DecisionStatus.BLOCKED) == []


def test_a_held_unit_withholds_the_rotation(checkout):
    held = desired(hold=HOLD), ran_with(OLD)[1]
    run = Run(checkout("new", redeploy=True), held, ran_with(OLD, "web"), units=[reader(), reader("web")])
    (warning,) = run.plan()
    assert run.redeployed() == []
    assert "because db is held." in warning.message
    assert warning.fix.startswith("resume db first")


def test_a_script_is_named_for_as_long_as_it_withholds_the_rotation(checkout):
    workspace = checkout("forgotten", main="forgotten", redeploy=True)
    (warning,) = Run(
        workspace, ran_with(OLD), ran_with(OLD, "web"), units=[reader(idempotent=False), reader("web")]
    ).plan()
    assert "db, web. nyl does not redeploy them, because db is not safe to repeat" in warning.message


def test_an_unmerged_rotation_runs_no_unit(commits, checkout):
    run = Run(checkout("new", main="old", redeploy=True), ran_with(OLD), source=Source(commits["old"]))
    assert run.redeployed() == []
    (warning,) = run.plan()
    assert warning.message.endswith("is not the newest one of the source commit or the default branch.")
    assert warning.fix.startswith("merge the new value into the default branch first")


@pytest.mark.parametrize(("follows", "expected"), [(None, ["db"]), (PROMOTED, [])])
def test_a_receipt_without_versions_is_redeployed_only_if_they_are_certain(commits, checkout, follows, expected):
    recorded = desired(source_commit=commits["old"]), observed(receipt=receipt(started_at=BEFORE_COMMITS))
    assert Run(checkout("new", redeploy=True), recorded, follows=follows).redeployed() == expected


@pytest.mark.parametrize(("follows", "expected"), [(None, []), (PROMOTED, [ROTATED])])
def test_a_pull_request_is_told_that_its_merge_deploys_no_promoted_environment(commits, checkout, follows, expected):
    workspace = checkout("new", main="old", redeploy=True)
    run = Run(workspace, ran_with(OLD), source=Source(commits["old"]), base_branch="main", follows=follows)
    assert (run.redeployed(), codes(run.plan())) == (["db"], expected)


ONE_OFF = {"idempotent": False}


@table(
    "db, web, redeploy, expected",
    {
        "the dependency is a one-off script": (reader(**ONE_OFF), reader("web", "db"), True, ["web"]),
        "the dependent is a one-off script": (reader(), reader("web", "db", **ONE_OFF), True, ["db", "web"]),
        "redeploy is false": (reader(), reader("web", "db"), False, ["db", "web"]),
        "no dependency": (reader(**ONE_OFF), reader("web"), True, []),
        "a migration": (reader(**ONE_OFF, forwardOnly=True), reader("web", "db"), True, []),
        "an idempotent migration": (reader(forwardOnly=True), reader("web", "db"), True, []),
        "an image": (replace(reader(), kind="OciImage"), reader("web", "db"), True, []),
    },
)
def test_a_release_waits_instead_of_deploying_half_of_a_rotation(checkout, db, web, redeploy, expected):
    run = Run(checkout("new", redeploy=redeploy), ran_with(OLD), ran_with(OLD, "web"), units=[db, web])
    assert run.waiting() == expected


@table(
    "db, web, expected",
    {
        "neither has it": (OLD, OLD, ["web"]),
        "the dependency has it": (NEW, OLD, []),
        "the dependency has done without an earlier rotation": ("oldest", OLD, []),
    },
)
def test_a_unit_waits_only_for_a_dependency_with_its_own_old_value(checkout, db, web, expected):
    units = [reader(**ONE_OFF), unit("between", "db"), reader("web", "between")]
    assert Run(checkout("new", redeploy=True), ran_with(db), ran_with(web, "web"), units=units).waiting() == expected


def test_a_unit_waits_for_a_dependent_that_an_unrelated_script_withholds(checkout):
    units = [reader(), reader("web", "db"), reader("seed", **ONE_OFF)]
    recorded = (ran_with(OLD, name) for name in ("db", "web", "seed"))
    assert Run(checkout("new", redeploy=True), *recorded, units=units).waiting() == ["db", "web"]


@pytest.mark.parametrize(("reapplied", "expected"), [(["web"], []), (["db", "web"], ["web"])])
def test_reapply_waits_only_for_a_dependency_that_it_selects_too(checkout, reapplied, expected):
    units = [reader(**ONE_OFF), reader("web", "db")]
    assert Run(checkout("new"), ran_with(OLD), ran_with(OLD, "web"), units=units).waiting(*reapplied) == expected


def test_a_pull_request_is_planned_in_full_and_told_about_the_wait(commits, checkout):
    units = [reader(), reader("web", "db")]
    run = Run(checkout("new", main="old"), ran_with(OLD), ran_with(OLD, "web"), units=units, base_branch="main")
    assert run.waiting() == []
    assert "--unit db --unit web --reapply" in run.plan(DecisionStatus.READY, key="changed")[0].fix


@table(
    "head, main, expected",
    {"merged": ("new", "new", ("token",)), "unmerged": ("new", "old", ()), "a late job": ("old", "new", ("token",))},
)
def test_a_receipt_records_whether_its_value_was_merged(checkout, head, main, expected):
    assert Run(checkout(head, main=main)).rotations.with_versions("db", receipt()).merged_secrets == expected


UNMERGED = {"merged_secrets": (), "started_at": BEFORE_COMMITS}


@table(
    "recorded, waits",
    {
        "merged when it ran": (ran_with("oldest"), False),
        "merged since, and then replaced": (ran_with(OLD, **UNMERGED), False),
        "replaced before it ran": (ran_with(OLD, **UNMERGED | {"started_at": NOW}), True),
        "never merged": (ran_with("byhand", **UNMERGED), True),
    },
)
def test_only_reapply_replaces_a_value_that_may_be_the_newer_one(checkout, recorded, waits):
    run = Run(checkout("new", redeploy=True), recorded)
    assert (run.redeployed(), run.waiting()) == (([], ["db"]) if waits else (["db"], []))
    assert run.waiting("db") == []


@table(
    "db, recorded, needs, waits",
    {
        "its dependency keeps the old value": (reader(**ONE_OFF), ran_with(OLD), ["db"], True),
        "its dependency has the new value": (reader(**ONE_OFF), ran_with(NEW), ["db"], False),
        "its dependency is a migration": (reader(**ONE_OFF, forwardOnly=True), ran_with(OLD), ["db"], False),
        "an unrelated unit keeps the old value": (reader(**ONE_OFF), ran_with(OLD), [], False),
        "an unrelated unit has a value from no commit": (reader(), ran_with("byhand", **UNMERGED), [], True),
    },
)
@pytest.mark.parametrize("worker", [(None, None), ran_with(OLD, "worker", secret_versions={})], ids=["new", "new key"])
def test_a_unit_that_first_receives_a_secret_gets_no_half_of_a_rotation(checkout, worker, db, recorded, needs, waits):
    run = Run(checkout("new", redeploy=True), recorded, worker, units=[db, reader("worker", *needs)])
    assert ("worker" in run.waiting()) is waits
    assert "worker" not in run.waiting("worker")


@table(
    "db, db_started_at, expected",
    {
        "it was left out of the rotation": (reader(), NOW, []),
        "it ran later": (reader(), BEFORE_COMMITS, ["worker"]),
        "only an image has the new value": (replace(reader(), kind="OciImage"), NOW, ["worker"]),
    },
)
def test_a_new_unit_does_not_wait_for_a_script_that_was_skipped(checkout, db, db_started_at, expected):
    units = [db, reader("seed", "db", **ONE_OFF), reader("worker", "seed")]
    recorded = ran_with(NEW, started_at=db_started_at), ran_with(OLD, "seed", started_at=NOW + timedelta(days=-2))
    assert Run(checkout("new", redeploy=True), *recorded, units=units).waiting() == expected


def test_one_command_also_reapplies_a_dependent_that_is_not_idempotent(checkout):
    units = [reader(), reader("web", "db", **ONE_OFF)]
    run = Run(checkout("new", redeploy=True), ran_with(OLD), ran_with(OLD, "web"), units=units)
    [line] = nyl_commands(run.plan())
    assert "--unit db --unit web" in line


def failed_after(name, version=OLD, *, retryable=True):
    document, record = ran_with(version, name)
    return document, replace(record, condition=failed(retryable=retryable))


def nyl_commands(warnings):
    return [text for warning in warnings for text in warning.fix.split("`") if text.startswith("nyl ")]


def test_the_reminder_of_a_script_returns_if_a_unit_fails_with_the_new_value(checkout):
    units = [reader(idempotent=False), reader("web")]
    (warning,) = Run(checkout("forgotten", main="forgotten"), ran_with(OLD), failed_after("web"), units=units).plan()
    assert "--unit db" in warning.fix


def test_an_earlier_rotation_is_not_blamed_for_a_failure(checkout):
    units = [reader(idempotent=False), reader("web")]
    assert (
        Run(checkout("forgotten", main="forgotten"), ran_with(OLD), failed_after("web", NEW), units=units).plan() == []
    )


REAPPLY = "nyl reconcile -e dev --unit db --reapply --reason rotation"
RECOVER = "nyl recover -e dev --unit web --retry --reason rotation"


@table(
    "web, retryable, expected",
    {
        "it uses the secret": (reader("web"), True, [REAPPLY, "nyl reconcile -e dev"]),
        "it needs a recovery": (reader("web"), False, [RECOVER, REAPPLY, "nyl reconcile -e dev"]),
        "it depends on a user": (unit("web", "db"), True, [REAPPLY, "nyl reconcile -e dev"]),
        "it is unrelated": (unit("web"), False, [REAPPLY]),
    },
)
def test_the_advice_also_retries_a_unit_that_the_rotation_may_have_broken(checkout, web, retryable, expected):
    run = Run(checkout("new"), ran_with(OLD), failed_after("web", NEW, retryable=retryable), units=[reader(), web])
    assert nyl_commands(run.plan()) == expected


def test_the_advice_selects_a_failed_unit_that_blocks_the_rotation(checkout):
    units = [reader(), reader("web", "db")]
    run = Run(checkout("new"), failed_after("db", NEW), ran_with(OLD, "web"), units=units)
    assert "--unit db --unit web --reapply" in nyl_commands(run.plan())[0]


HOTFIX = SourceOverride("hotfix", partial=False)
PAUSE = Pause("run", "operator", NOW, removed_commit="v2", restored_commit="v1", current_commit="v1")


@table(
    "override, redeploy, options",
    {
        "a hotfix": (HOTFIX, True, " --source hotfix"),
        "without redeploy": (HOTFIX, False, " --unit db --reapply --reason rotation --source hotfix"),
        "a partial hotfix": (replace(HOTFIX, partial=True), True, ""),
        "a rollback": (SourceOverride("v1", pause=PAUSE), True, " --source v1 --no-destroy"),
        "a partial rollback": (
            SourceOverride("v1", pause=replace(PAUSE, current_commit=None)),
            True,
            f" --unit db --reapply --reason rotation --source {S[:12]} --no-destroy",
        ),
    },
)
def test_a_proposed_rotation_keeps_the_deployed_version(commits, checkout, override, redeploy, options):
    workspace = checkout("new", main="old", redeploy=redeploy)
    source = Source(commits["old"])
    run = Run(workspace, ran_with(OLD), source=source, base_branch="main", follows=PROMOTED, override=override)
    assert nyl_commands(run.plan(DecisionStatus.READY, key="changed")) == [f"nyl reconcile -e dev{options}"]


@pytest.mark.parametrize("override", [HOTFIX, SourceOverride("v1", pause=PAUSE)])
def test_status_lists_a_unit_whose_kept_version_differs_from_the_source(checkout, override):
    run = Run(checkout("new"), ran_with(OLD), follows=PROMOTED, override=override)
    (warning,) = run.plan(DecisionStatus.READY, key="changed", is_status=True)
    assert f"--unit db --reapply --reason rotation --source {override.source_commit}" in warning.fix


def test_a_run_that_replaces_a_hotfix_does_not_advise_returning_to_it(checkout):
    (warning,) = Run(checkout("new"), ran_with(OLD), follows=PROMOTED, override=HOTFIX).plan()
    assert "--source" not in warning.fix


def test_a_rotation_does_not_repeat_a_forward_only_unit_that_a_hotfix_skipped(checkout):
    units = [reader(forwardOnly=True)]
    workspace = checkout("new", main="old")
    run = Run(workspace, ran_with(OLD), units=units, base_branch="main", follows=PROMOTED, override=HOTFIX)
    assert run.plan(DecisionStatus.BLOCKED, kept_commit="v2") == []


def test_a_paused_environment_is_not_advised_to_run_an_older_migration(checkout):
    units = [reader(**ONE_OFF, forwardOnly=True)]
    run = Run(checkout("new"), ran_with(OLD), units=units, override=SourceOverride("v1", pause=PAUSE))
    assert run.plan(is_status=True) == []
