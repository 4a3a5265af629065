"""A late job or an outdated clone must not roll back the deployed commit."""

import re
from types import SimpleNamespace

import pytest
from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.rules.runs.ledger_changes import imported_record
from nyl.engine.run.known_states import _clone_contains
from nyl.engine.source_commit.rollback_check import _ROLLBACK_RULES, Follows, Rollback
from nyl.engine.source_commit.source_checks import _would_change_nothing
from nyl.engine.source_commit.source_comparison import DeployedAncestry
from nyl.state.model.documents import InputFile, InputRecord, LifecycleState
from nyl.units.commands.driver import CommandDriver
from tests.engine.builders import Estate, S, codes, desired, environment, snapshot, unit
from tests.engine.projects import refusal
from tests.engine.promotion.records import promoted
from tests.engine.rules.tables import table, with_identity
from tests.engine.source_commit.jobs import OVERRIDE, Job, dead_run, deployed_state, prepared, worktree_source

OLDER = "is older than"
DIVERGED = "does not contain"
OUTDATED_FIELD = "comes from an outdated `spec.source`"
UNKNOWN = Code.SOURCE_MISSING.value
CI = {"CI": "true"}
FULL = ()
SHALLOW = ("--depth=1",)
RECOVERY = "Nyl-Operation: recover"


def objection(checkout) -> str:
    """Return why the job stops, the code of its first warning, or ""."""
    try:
        warnings = checkout.check_source()
    except NylError as error:
        if error.diagnostic.code is not Code.SOURCE_SUPERSEDED:
            raise
        return re.search(f"{OLDER}|{DIVERGED}|{OUTDATED_FIELD}", error.diagnostic.message)[0]
    return next((code for code in codes(warnings) if code != Code.SOURCE_OVERRIDE_ENDED.value), "")


def reset_to(commit, deployed, **fields):
    """Return the job of a force push that has moved `main` to a commit."""
    return Job(commit, deployed, {"main": commit}, **fields)


@table(
    "job, expected",
    {
        "the first deployment": (Job("v1"), ""),
        "the deployed commit": (Job("v2", "v2"), ""),
        "a newer commit": (Job("v3", "v1"), ""),
        "a late job": (Job("v1", "v2"), OLDER),
        "a late job in a shallow clone": (Job("v1", "v3", {"old": "v1"}, clone=(*SHALLOW, "--branch=old")), OLDER),
        "a merged branch that lacks deployed commits": (Job("hotfix", "v2", {"main": "merged"}), DIVERGED),
        "a merged branch after another branch": (Job("v2", "hotfix"), ""),
        "a branch after an unrelated commit": (Job("v2", "unrelated"), ""),
        "a rewritten branch": (reset_to("hotfix", "v2"), ""),
        "a branch that was reset": (reset_to("v1", "v2"), OLDER),
        "the end of an override": (reset_to("v1", "v2", branch="main", transition=OVERRIDE), ""),
        "the end of an override, detached at the tip": (reset_to("v1", "v2", transition=OVERRIDE), ""),
        "the end of a recovered run": (reset_to("v1", "v2", branch="main", transition=RECOVERY), ""),
        "an unknown transition": (reset_to("v1", "v2", branch="main", transition=None), OLDER),
        "a late job after an override": (Job("v2", "feature", transition=OVERRIDE), OLDER),
        "a lost commit": (Job("v2", "lost"), UNKNOWN),
        "a lost commit in a shallow clone": (Job("v3", "lost", clone=SHALLOW), UNKNOWN),
        "older than the base of a snapshot": (Job("v1", "v2-snapshot"), OLDER),
        "the base of a snapshot": (Job("v2", "v2-snapshot"), ""),
        "older than a snapshot that is not fetched": (reset_to("v1", "v2-snapshot", clone=SHALLOW), OLDER),
        "newer than a snapshot that is not fetched": (Job("v3", "v2-snapshot", clone=SHALLOW), ""),
        "the base of a snapshot that is not fetched": (reset_to("v2", "v2-snapshot", clone=SHALLOW), ""),
        "offline, without the deployed commit": (Job("v3", "feature", clone=FULL, is_local=True), DIVERGED),
        "offline and shallow": (Job("v3", "feature", clone=SHALLOW, is_local=True), UNKNOWN),
        "offline, an amended commit": (Job("hotfix", "v2", {"fix": "hotfix"}, "main", FULL, is_local=True), ""),
        "offline, a commit on an outdated branch": (
            Job("hotfix", "v2", {"topic": "v3", "fix": "hotfix"}, "topic", FULL, is_local=True),
            DIVERGED,
        ),
        "offline, after another branch": (reset_to("hotfix", "v2", is_local=True), ""),
    },
)
def test_a_protected_checkout_does_not_go_back(releases, tmp_path, job, expected):
    assert objection(job.start(releases, tmp_path)) == expected


@table(
    "job, expected",
    {
        "a person's choice": (Job("v1", "v2"), ""),
        "a rerun in CI": (Job("v1", "v2", variables=CI), OLDER),
        "another branch in CI": (Job("hotfix", "v2", variables=CI), ""),
        "another branch in a clone without the default one": (
            Job("hotfix", "v2", {"fix": "hotfix"}, clone=("--branch=fix",), variables=CI),
            "",
        ),
        "a rerun at the tip of an unknown branch": (Job("v1", "v2", {"old": "v1"}, variables=CI), OLDER),
        "a reset to before the deployed merge": (Job("hotfix", "merged", {"other": "merged"}, "main", FULL), OLDER),
        "an older branch": (Job("v1", "v2", branch="old", clone=FULL), ""),
        "a person's choice after a lost commit": (Job("v1", "lost"), ""),
        "a reset to a merged branch": (Job("hotfix", "v2", {"main": "merged"}, "main", FULL), DIVERGED),
        "an older branch in CI": (
            Job("v1", "v2", {"old": "v1"}, variables=CI | {"BRANCH_NAME": "old"}, clone=FULL),
            "",
        ),
        "behind its branch": (Job("v1", "v2", branch="main", clone=FULL), OLDER),
        "an outdated commit of its branch": (
            Job("hotfix", "v2", {"topic": "v3", "fix": "hotfix"}, branch="topic", clone=FULL),
            DIVERGED,
        ),
        "an amended commit": (Job("hotfix", "v2", {"fix": "hotfix"}, branch="main", clone=FULL), ""),
        "behind a commit that is not deployed": (Job("v2", "hotfix", {"fix": "hotfix"}, "main", FULL), ""),
        "a lost commit": (Job("v1", "lost", branch="main", clone=FULL), UNKNOWN),
        "offline, without the deployed commit": (Job("v3", "feature", clone=FULL, is_local=True), UNKNOWN),
        "offline on a branch, without it": (Job("v3", "feature", branch="main", clone=FULL, is_local=True), UNKNOWN),
        "offline, behind its branch": (Job("v1", "v2", branch="main", clone=FULL, is_local=True), OLDER),
    },
)
def test_an_unprotected_checkout_goes_back_only_on_purpose(releases, tmp_path, job, expected):
    job.is_unprotected = True
    assert objection(job.start(releases, tmp_path)) == expected


@table(
    "job, expected",
    {
        "the branch has moved on": (Job("v1", "v2", revision="main"), OLDER),
        "the branch has merged it": (Job("hotfix", "v2", {"main": "merged"}, revision="main"), DIVERGED),
        "the branch has dropped it": (Job("hotfix", "v2", revision="main"), DIVERGED),
        "an older branch": (Job("v1", "v2", {"old": "v1"}, revision="old"), ""),
        "an older branch, offline": (Job("v1", "v2", {"old": "v1"}, revision="old", is_local=True), ""),
        "a pin that goes back": (Job("pins-v1", "v2", {"main": "pins-v1"}, revision="main", pin="v1"), ""),
        "an unpushed pin": (Job("pins-v2", "v3", revision="main", pin="v2"), ""),
        "a pin that the branch keeps": (Job("pins-v1", "v2", {"main": "keeps-pin"}, revision="main", pin="v1"), ""),
        "a pin that was rolled back": (
            Job("pins-v2", "v1", {"main": "pins-v1"}, revision="main", pin="v2"),
            OUTDATED_FIELD,
        ),
        "an outdated pin of an older commit": (
            Job("pins-v2", "v3", {"main": "pins-v1"}, revision="main", pin="v2"),
            OUTDATED_FIELD,
        ),
        "an outdated pin that is deployed": (Job("pins-v2", "v2", {"main": "pins-v1"}, revision="main", pin="v2"), ""),
        "an outdated pin of a newer commit": (
            Job("pins-v2", "hotfix", {"main": "pins-v1"}, revision="main", pin="v2"),
            "",
        ),
        "a checkout from before the pin": (Job("v3", "v2", {"main": "pins-v2"}, clone=FULL), OUTDATED_FIELD),
        "a checkout from before another pin": (
            Job("v2", "v3", {"main": "pins-v1"}, "old", FULL, is_unprotected=True, revision="main"),
            OLDER,
        ),
        "a branch from before another pin": (Job("v2", "v3", {"main": "pins-v1"}, clone=FULL), OLDER),
        "the environment was removed since": (Job("v3", "v2", {"main": "removes-dev"}, clone=FULL), ""),
        "a pin of a removed environment": (
            Job("pins-v2", "v1", {"main": "removes-dev"}, revision="main", pin="v2"),
            "",
        ),
        "a revision that was withdrawn": (
            Job("follows-old", "v2", {"main": "follows-stable", "old": "v3", "stable": "v2"}, revision="old"),
            OUTDATED_FIELD,
        ),
        "an outdated revision before a newer one": (
            Job("follows-old", "v2", {"main": "follows-stable", "old": "v3", "stable": "feature"}, revision="old"),
            "",
        ),
        "an outdated revision before a typo": (
            Job("follows-old", "v2", {"main": "follows-stable", "old": "v3"}, revision="old"),
            "",
        ),
        "a checkout from before the revision": (
            Job("v3", "v2", {"main": "follows-stable", "stable": "v2"}, clone=FULL),
            OUTDATED_FIELD,
        ),
        "a promoted commit": (Job("v1", "v2", promotion_path="p"), ""),
    },
)
def test_a_declared_source_is_not_undone_by_an_older_declaration(releases, tmp_path, job, expected):
    assert objection(job.start(releases, tmp_path)) == expected


@pytest.mark.parametrize("clone", [None, FULL, ("--depth=4",)], ids=["no remote", "full", "shallow"])
def test_an_outdated_pin_does_not_replace_a_snapshot_of_the_newer_pin(releases, tmp_path, clone):
    job = Job("pins-v2", "v1-snapshot", {"main": "pins-v1"}, clone=clone, revision="main", pin="v2")
    assert objection(job.start(releases, tmp_path)) == OUTDATED_FIELD


def test_an_outdated_revision_does_not_select_an_older_branch(releases, tmp_path):
    job = Job("follows-old", "v2", {"main": "follows-main", "old": "v1"}, revision="old")
    checkout = job.start(releases, tmp_path)
    checkout.source = Source(releases["v1"])
    assert objection(checkout) == OUTDATED_FIELD


def test_a_checkout_from_before_a_promotion_does_not_replace_it(releases, tmp_path):
    checkout = Job("v3", "v2", {"main": "promotes"}, clone=FULL).start(releases, tmp_path)
    checkout.state = replace(checkout.state, promotions={"p": promoted(releases["v2"])})
    assert objection(checkout) == OUTDATED_FIELD


def test_a_late_job_stops_in_a_checkout_without_commits(releases, tmp_path):
    checkout = Job("v1", "v2", revision="main").start(releases, tmp_path)
    releases.git(checkout.root, "checkout", "-q", "--orphan", "empty")
    assert objection(checkout) == OLDER


@pytest.mark.parametrize("choice", [{"override": "v1"}, {"is_proposal": True}])
def test_an_override_or_a_proposal_may_be_older(releases, tmp_path, choice):
    checkout = Job("v1", "v2").start(releases, tmp_path)
    checkout.source = Source(releases["v1"], **choice)
    assert objection(checkout) == ""


@pytest.mark.parametrize(("base", "expected"), [("v1", OLDER), ("v2", ""), (None, "")])
def test_a_snapshot_counts_as_its_base_even_if_a_commit_is_pinned(releases, tmp_path, base, expected):
    job = Job(base or "v1", "v2", variables=CI, is_unprotected=True, revision="main", pin="v3")
    checkout = job.start(releases, tmp_path)
    checkout.source = worktree_source(releases["v2-snapshot"], releases.get(base))
    assert objection(checkout) == expected


def test_a_preview_stops_if_its_record_has_changed(releases, tmp_path):
    checkout = Job("v3", "v2").start(releases, tmp_path)
    state = replace(checkout.environment.state, is_disposable=True)
    checkout.environment = replace(checkout.environment, state=state)
    refusal(checkout.check_source, Code.PREVIEW_CHANGED)


@table(
    "job, operation, expected",
    {
        "a late job": (Job("v1", "v1"), "reconcile", OLDER),
        "a teardown deploys no commit": (Job("v1", "v1"), "teardown", ""),
        "the run may have been an override": (reset_to("v1", "v1", branch="main"), "reconcile", ""),
    },
)
def test_an_interrupted_run_may_have_deployed_its_commit(releases, tmp_path, job, operation, expected):
    checkout = job.start(releases, tmp_path)
    checkout.state = replace(checkout.state, runs=dead_run(releases["v2"], operation))
    assert objection(checkout) == expected


@table(
    "job, expected",
    {
        "no change": (reset_to("v1", "v2", clone=SHALLOW, changes_unit=False), ""),
        "the deployed commit is at the boundary": (
            Job("v1", "v3", {"main": "v1", "new": "v3"}, clone=(*SHALLOW, "--no-single-branch"), changes_unit=False),
            "",
        ),
        "a changed unit": (reset_to("v1", "v2", clone=SHALLOW), OLDER),
        "the clone has the history": (
            Job("v1", "v2", {"main": "v1", "new": "v3"}, clone=FULL, changes_unit=False),
            OLDER,
        ),
        "not a tip": (Job("v1", "feature", clone=FULL, changes_unit=False), OLDER),
    },
)
def test_a_tip_that_changes_nothing_is_not_worth_a_fetch(releases, tmp_path, job, expected):
    assert objection(job.start(releases, tmp_path)) == expected


def test_a_tip_that_changes_nothing_is_still_compared_with_an_interrupted_run(releases, tmp_path):
    checkout = reset_to("v1", "v1", clone=SHALLOW, changes_unit=False).start(releases, tmp_path)
    checkout.state = replace(checkout.state, runs=dead_run(releases["lost"]))
    assert objection(checkout) == UNKNOWN


@pytest.mark.parametrize("options", [(), ("--filter=blob:none",)])
def test_the_comparison_fetches_no_files_of_the_deployed_commit(releases, tmp_path, options):
    checkout = reset_to("v1", "v2", clone=(*SHALLOW, *options)).start(releases, tmp_path)
    assert objection(checkout) == OLDER
    assert checkout.workspace.repository.resolve(releases["v2"]) is None


RECORDED = deployed_state(S)


def recording(**fields):
    return replace(RECORDED, desired={"db": desired(**fields)})


def with_record(**fields):
    return replace(RECORDED, environment_record=replace(RECORDED.environment_record, **fields))


@table(
    "state",
    {
        "no record": snapshot(),
        "another Environment": with_record(document={}),
        "a removed unit": with_record(ownership=("db", "web")),
        "a unit without a document": replace(RECORDED, desired={}),
        "a held unit": recording(lifecycle=LifecycleState.HELD),
        "another kind": replace(RECORDED, desired={"db": with_identity(desired(), kind="OpenTofu")}),
        "another spec": recording(spec={}),
        "other files": recording(inputs=InputRecord((InputFile("db.sh", "digest"),))),
        "a fingerprint": recording(inputs=InputRecord(fingerprint="digest")),
    },
)
def test_any_difference_from_the_state_counts_as_a_change(state):
    assert _would_change_nothing(prepared(Source(S), unit("db")), RECORDED)
    assert not _would_change_nothing(prepared(Source(S), unit("db")), state)


def test_a_driver_that_completes_its_inputs_counts_as_a_change():
    driver = CommandDriver()
    driver.complete = None
    assert not _would_change_nothing(prepared(Source(S), unit("db"), driver=driver), RECORDED)


def test_a_commit_that_attestations_refer_to_counts_as_a_change():
    document = {"spec": {"attestations": ["qa"]}}
    declared = prepared(Source(S), unit("db"), declared=environment(document=document))
    assert not _would_change_nothing(declared, with_record(document=document))


@table(
    "state, runs, expected",
    {
        "a newer commit": (RECORDED, dead_run("newer"), "newer"),
        "the recorded commit": (RECORDED, dead_run(S), None),
        "a teardown": (RECORDED, dead_run("newer", "teardown"), None),
        "the first run": (snapshot(), dead_run("newer"), None),
    },
)
def test_an_import_records_the_commit_of_the_interrupted_run(state, runs, expected):
    found = imported_record(Estate(unit("db"), state=replace(state, runs=runs)).ledger())
    assert (found and found.source_commit) == expected


@table(
    "head, source, deployed, expected",
    {
        "a fix": ("v3", "v3", "v2", True),
        "a rollback": ("v2", "v1", "v2", True),
        "a source that is newer than the checkout": ("v1", "v3", "v2", True),
        "a snapshot of the checkout": ("v2", "v2", "v2-snapshot", True),
        "a commit that is only fetched": ("hotfix", "hotfix", "v2", False),
        "a missing commit": ("v2", "v2", "lost", False),
    },
)
def test_a_commit_is_pulled_if_the_source_or_the_checkout_has_it(releases, tmp_path, head, source, deployed, expected):
    workspace = Job(head, deployed, is_local=True).start(releases, tmp_path).workspace
    assert _clone_contains(workspace, releases[deployed], releases[source]) is expected


PROTECTED, ANY, REVISION = Follows.PROTECTED_CHECKOUT, Follows.ANY_CHECKOUT, Follows.REVISION


class Facts(Struct):
    is_older: bool | None = False
    is_offline_without_deployed: bool = False
    may_be_override: bool = False
    is_on_branch: bool = True
    missing_tips: tuple[str, ...] = ("tip",)
    is_detached: bool = False
    is_detached_outside_ci: bool = False
    lacks_deployed_commits: bool = False


@pytest.mark.parametrize(
    ("follows", "facts", "expected"),
    [
        (PROTECTED, Facts(), None),
        (PROTECTED, Facts(is_older=None), Rollback.UNKNOWN),
        (PROTECTED, Facts(is_older=True), Rollback.OLDER),
        (PROTECTED, Facts(is_older=True, may_be_override=True), None),
        (PROTECTED, Facts(is_older=True, may_be_override=True, is_on_branch=False), Rollback.OLDER),
        (PROTECTED, Facts(is_offline_without_deployed=True), Rollback.DIVERGED),
        (PROTECTED, Facts(is_offline_without_deployed=True, may_be_override=True), Rollback.UNKNOWN),
        (PROTECTED, Facts(lacks_deployed_commits=True), Rollback.DIVERGED),
        (ANY, Facts(is_older=True), None),
        (ANY, Facts(is_offline_without_deployed=True), Rollback.UNKNOWN),
        (ANY, Facts(is_on_branch=False), None),
        (ANY, Facts(is_older=True, is_on_branch=False), Rollback.OLDER),
        (ANY, Facts(is_older=True, is_on_branch=False, is_detached_outside_ci=True, lacks_deployed_commits=True), None),
        (PROTECTED, Facts(is_older=True, is_on_branch=False, is_detached_outside_ci=True), Rollback.OLDER),
        (ANY, Facts(is_older=True, lacks_deployed_commits=True), Rollback.OLDER),
        (ANY, Facts(is_detached=True, lacks_deployed_commits=True), None),
        (REVISION, Facts(is_older=None, lacks_deployed_commits=True), Rollback.UNKNOWN),
        (REVISION, Facts(is_older=None, missing_tips=()), None),
        (ANY, Facts(is_older=None, is_on_branch=False, missing_tips=()), Rollback.UNKNOWN),
        (REVISION, Facts(is_older=True, is_on_branch=False), None),
        (REVISION, Facts(lacks_deployed_commits=True), Rollback.DIVERGED),
    ],
)
def test_a_commit_that_lacks_deployed_commits_is_rejected(
    follows: Follows, facts: Facts, expected: Rollback | None
) -> None:
    is_local = facts.is_offline_without_deployed
    environ = {} if facts.is_detached_outside_ci else {"CI": "true"}
    comparison = SimpleNamespace(
        workspace=SimpleNamespace(is_local=is_local, repository=SimpleNamespace(is_shallow=False), environ=environ),
        deployed=facts,
        ancestry=DeployedAncestry("deployed", bool(facts.is_older), is_unavailable=facts.is_older is None or is_local),
    )
    branch = SimpleNamespace(
        is_at_branch=facts.is_on_branch,
        is_detached=facts.is_detached or not facts.is_on_branch,
        missing_tips=facts.missing_tips,
        has_deployed_commits_that_source_lacks=lambda: facts.lacks_deployed_commits,
    )
    assert _ROLLBACK_RULES[follows](comparison, branch) is expected


def test_an_offline_checkout_without_the_deployed_history_needs_no_branch() -> None:
    ancestry = DeployedAncestry("deployed", is_source_older=False, is_unavailable=True)
    comparison = SimpleNamespace(workspace=SimpleNamespace(is_local=True), ancestry=ancestry)
    assert _ROLLBACK_RULES[ANY](comparison, None) is Rollback.UNKNOWN
