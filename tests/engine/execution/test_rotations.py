"""A run must not deploy a replaced secret, and names the units that last ran with one."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.engine.execution.rotations import Rotations
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.decision import Decision, DecisionStatus
from nyl.units.commands.driver import CommandDriver
from tests.engine.builders import COMMAND, NOW, Estate, S, StillClock, codes, desired, observed, receipt, snapshot, unit
from tests.engine.projects import refusal
from tests.engine.promotion.records import promoted
from tests.engine.resolution.jobs import prepared, worktree_source
from tests.engine.rules.tables import table
from tests.git.named_commits import NamedCommits

OLD = "oldold"
NEW = "newnew"
OUTDATED = Code.SECRET_OUTDATED.value
ROTATED = Code.SECRET_ROTATED.value


def secrets(version, days=1):
    modified = (NOW + timedelta(days=-days)).iso()
    return {"secrets.env": f"token=ENC[AES256_GCM,data:x,iv:{version},tag:x]\nsops_lastmodified={modified}\n"}


@pytest.fixture(scope="module")
def commits(tmp_path_factory):
    config = {"nyl.toml": '[secrets]\nprovider = "sops"\nfile = "secrets.env"\n'}
    history = {"old": config | secrets(OLD), "new: old": secrets(NEW), "forgotten: old": secrets(NEW, days=31)}
    branches = {"hotfix: old": {}, "undated: old": {"secrets.env": secrets(NEW)["secrets.env"].splitlines()[0]}}
    return NamedCommits(tmp_path_factory.mktemp("commits")).add(history | branches)


@pytest.fixture
def checkout(commits, tmp_path):
    """Return the function that checks out a commit. The branch `main` has rotated the secret."""

    def checkout(head):
        commits.switch(commits.repository(tmp_path, {"main": "new"}), head)
        return Workspace.open(tmp_path, commits.environ, StillClock(), lambda _: None)

    return checkout


def reader(name="db", **spec):
    return replace(unit(name, **{"idempotent": True} | spec), secrets={"TOKEN": "token"})


def ran_with(version, name="db", **fields):
    return desired(name), observed(name, receipt(secret_versions={"token": version}, **fields))


class Run:
    """A run of units that receive the secret `token`."""

    def __init__(self, workspace, *recorded, units=None, source=None, base_branch=None, driver=COMMAND):
        declared = [reader()] if units is None else units
        self._prepared = prepared(source or Source(workspace.head), *declared, driver=driver)
        self._state = snapshot(*recorded)
        invocation = SimpleNamespace(workspace=workspace, base_branch=base_branch)
        self.rotations = Rotations(invocation, self._prepared, self._state)

    def plan(self, status=DecisionStatus.CURRENT, **resolution):
        resolutions = dict.fromkeys(self._prepared.units, Resolution(Decision(status), **resolution))
        return self.rotations.plan_warnings(resolutions, Estate(state=self._state).ledger(), ())


@table(
    "choice",
    {"--source": {"override": "v1"}, "a promoted rollback": {"promotion": promoted(S, rollback=True)}},
)
def test_a_rollback_stops_if_the_checkout_is_behind_a_rotation(commits, checkout, choice):
    run = Run(checkout("old"), source=Source(commits["old"], **choice))
    refusal(run.rotations.check_file, Code.SECRET_OUTDATED)


@pytest.mark.parametrize("promotion", [None, promoted(S)], ids=["a branch", "a promotion"])
def test_a_late_job_may_finish_with_the_deployed_secret(commits, checkout, promotion):
    run = Run(checkout("old"), ran_with(OLD), source=Source(commits["old"], promotion=promotion))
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
        "it runs anyway": ({}, {"status": DecisionStatus.READY}, []),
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
