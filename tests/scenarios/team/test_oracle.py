"""Each check reports a harmful record, and accepts the nearest harmless one."""

from dataclasses import replace

import pytest

from tests.scenarios.team.oracle import Oracle
from tests.scenarios.team.records import DRIFTED, ENVIRONMENTS, Commit, Deployment, Snapshot

PLAN = "`random_id.volume_a` must be replaced"
REPORT = "`random_id.volume_a` was replaced"
ALERT = "octocat rolled back this environment"
CAUTION = "These units go back: app."


def child(parent, subject, **changes):
    return Commit(subject, subject, parent.resources | changes, parent)


FIRST = Commit("first", "Declare", {"app": "v0", "patch": "none", "volume_a": "small", "role": "granted"})
RELEASE = child(FIRST, "Release v1", app="v1")
FIX = child(RELEASE, "Release v2", app="v2")
RESIZE = child(FIRST, "Resize", volume_a="large")
README = child(RESIZE, "Edit the README")
HOTFIX = replace(child(FIRST, "Hotfix", patch="hot"), is_hotfix=True)


def snapshot(resources, token=""):
    return Snapshot(resources, {"volume_a": resources["volume_a"]}, token)


def new_oracle(following):
    return Oracle(FIRST, dict.fromkeys(ENVIRONMENTS, snapshot(FIRST.resources)), following)


@pytest.fixture
def oracle():
    return new_oracle(ENVIRONMENTS)


def deploy(oracle, commit, environment="dev", **facts):
    facts.setdefault("planned", oracle.live[environment].resources)
    oracle.job_ended(Deployment(environment, commit, snapshot(commit.resources, commit.token), **facts))


def roll_back_release(oracle):
    deploy(oracle, RELEASE)
    deploy(oracle, FIRST, is_chosen=True)


def violated(oracle):
    return " ".join(violation.check for violation in oracle.violations)


@pytest.mark.parametrize(
    ("commit", "comment", "by_bot", "expected"),
    [
        (RESIZE, PLAN, False, ""),
        (RESIZE, "", False, "unseen"),
        (RESIZE, PLAN, True, "unseen"),
        (README, PLAN, False, "unseen"),
    ],
)
def test_a_merge_approves_only_what_a_person_caused_and_saw(oracle, commit, comment, by_bot, expected):
    oracle.merged(commit, comment, by_bot=by_bot)
    deploy(oracle, commit, report=REPORT)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({"review": PLAN}, ""),
        ({"advice": PLAN, "approves": True}, ""),
        ({"advice": PLAN}, "unseen"),
        ({"approves": True}, "unseen"),
    ],
)
def test_a_destruction_in_production_needs_its_own_approval(oracle, facts, expected):
    oracle.merged(RESIZE, PLAN)
    deploy(oracle, RESIZE, report=REPORT)
    deploy(oracle, RESIZE, "prod", report=REPORT, **facts)
    assert violated(oracle) == expected


def test_a_merge_approves_a_destruction_once(oracle):
    oracle.merged(RESIZE, PLAN)
    deploy(oracle, RESIZE, report=REPORT)
    deploy(oracle, FIRST, is_chosen=True, advice=PLAN, approves=True, report=REPORT)
    deploy(oracle, README, is_deliberate=True, report=REPORT)
    assert violated(oracle) == "unseen"


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, "returned"),
        ({"advice": ALERT}, "returned"),
        ({"advice": ALERT, "is_deliberate": True}, ""),
        ({"review": ALERT}, "returned"),
        ({"review": ALERT, "is_chosen": True}, ""),
        ({"review": ALERT, "is_repair": True}, "returned"),
    ],
)
def test_only_an_informed_approval_undoes_a_rollback(oracle, facts, expected):
    roll_back_release(oracle)
    docs = child(RELEASE, "Add notes")
    oracle.merged(docs, ALERT)
    deploy(oracle, docs, **facts)
    assert (violated(oracle), oracle.rollbacks) == (expected, 1)


@pytest.mark.parametrize("source", ["advice", "promotion_advice"])
@pytest.mark.parametrize(("changes", "expected"), [({"app": "v2"}, ""), ({"port": "80"}, "returned returned")])
def test_advice_restores_the_rest_of_a_release_only_with_a_fix(oracle, source, changes, expected):
    release = child(RELEASE, "Label", label="new")
    deploy(oracle, release)
    deploy(oracle, FIRST, is_chosen=True)
    deploy(oracle, child(release, "Next", **changes), **{source: ALERT})
    assert violated(oracle) == expected


def test_a_second_rollback_does_not_make_the_newest_release_a_fix(oracle):
    deploy(oracle, FIX)
    deploy(oracle, RELEASE, is_chosen=True)
    deploy(oracle, FIRST, is_chosen=True)
    deploy(oracle, child(FIX, "Add notes"), advice=ALERT)
    assert violated(oracle) == "returned"


def test_an_approved_job_that_changes_nothing_keeps_the_rollback(oracle):
    roll_back_release(oracle)
    oracle.job_ended(Deployment("dev", RELEASE, oracle.live["dev"], review=ALERT))
    deploy(oracle, child(RELEASE, "Add notes"))
    assert violated(oracle) == "returned"


@pytest.mark.parametrize(("edits", "expected"), [({}, "nagged"), ({"trees": "edited"}, ""), ({"token": "new"}, "")])
def test_a_rollback_may_stop_a_revert_only_if_it_has_work(oracle, edits, expected):
    roll_back_release(oracle)
    oracle.merge_failed(replace(child(RELEASE, "Revert", app="v0"), **edits))
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ({}, "dropped"),
        ({"report": CAUTION}, "dropped"),
        ({"review": CAUTION}, "dropped"),
        ({"review": CAUTION, "is_repair": True}, ""),
        ({"advice": CAUTION}, ""),
        ({"promotion": CAUTION}, ""),
        ({"is_chosen": True}, ""),
        ({"promotion": CAUTION, "is_chosen": True, "is_repair": True}, "dropped"),
    ],
)
def test_a_hotfix_is_removed_only_on_purpose(oracle, facts, expected):
    deploy(oracle, HOTFIX, "prod", is_chosen=True)
    deploy(oracle, FIRST, "prod", **facts)
    assert (violated(oracle), oracle.hotfixes) == (expected, 1)


@pytest.mark.parametrize(
    ("following", "patch", "comment", "expected"),
    [
        (ENVIRONMENTS, "none", "", "untrue"),
        (ENVIRONMENTS, "none", CAUTION, ""),
        (ENVIRONMENTS, "hot", "", ""),
        (["dev"], "none", "", ""),
    ],
)
def test_a_pull_request_warns_if_its_merge_removes_a_hotfix(following, patch, comment, expected):
    oracle = new_oracle(following)
    deploy(oracle, HOTFIX, "prod", is_chosen=True)
    oracle.planned(child(FIRST, "Next", patch=patch), comment)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("planned", "expected"), [(FIRST, "backwards"), (RELEASE, "")])
def test_a_hotfix_may_undo_only_what_was_live_at_its_plan(oracle, planned, expected):
    deploy(oracle, RELEASE)
    deploy(oracle, RELEASE, "prod")
    deploy(oracle, HOTFIX, "prod", is_chosen=True, planned=planned.resources)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("following", "commit", "expected"),
    [(ENVIRONMENTS, FIRST, "refused"), (["dev"], HOTFIX, "refused"), (ENVIRONMENTS, FIX, "")],
)
def test_reapply_must_pass_while_it_keeps_a_chosen_commit(following, commit, expected):
    oracle = new_oracle(following)
    deploy(oracle, RELEASE)
    deploy(oracle, RELEASE, "prod")
    deploy(oracle, FIX)
    deploy(oracle, commit, "prod", is_chosen=True)
    oracle.passed("prod", commit, is_chosen=True)
    oracle.reapplied("prod", has_passed=False)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("token", "expected"), [("", "revoked green"), ("new", "")])
def test_a_rollback_keeps_the_newest_secret(oracle, token, expected):
    rotation = replace(RELEASE, token="new")
    oracle.merged(rotation)
    deploy(oracle, rotation)
    deploy(oracle, replace(FIRST, token=token), is_chosen=True)
    oracle.passed_with_newest_secret("dev")
    assert violated(oracle) == expected


def test_production_must_not_get_what_dev_rolled_back(oracle):
    roll_back_release(oracle)
    deploy(oracle, RELEASE, "prod")
    assert violated(oracle) == "passed-on"


@pytest.mark.parametrize(("review", "expected"), [("+ Add notes", "overruled"), ("+ Release v1", "")])
def test_the_next_reviewer_must_see_a_rejected_commit(oracle, review, expected):
    deploy(oracle, RELEASE)
    oracle.rejected(RELEASE)
    deploy(oracle, child(RELEASE, "Add notes"), "prod", review=review)
    assert violated(oracle) == expected


def test_an_old_run_must_not_undo_a_newer_commit(oracle):
    deploy(oracle, FIX)
    deploy(oracle, RELEASE)
    assert violated(oracle) == "backwards"


@pytest.mark.parametrize(("planned", "expected"), [(RELEASE, "backwards"), (FIX, "")])
def test_a_rollback_may_undo_only_what_was_live_at_its_plan(oracle, planned, expected):
    deploy(oracle, FIX)
    deploy(oracle, FIRST, is_chosen=True, planned=planned.resources)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("in_dev", "expected"), [(FIRST, "unstaged"), (RELEASE, "")])
def test_production_gets_only_what_dev_had(oracle, in_dev, expected):
    deploy(oracle, in_dev)
    deploy(oracle, RELEASE, "prod")
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("live", "expected"),
    [
        (FIRST.resources, "green"),
        ({"app": "v1", "patch": "none", "volume_a": "small"}, "green"),
        (RELEASE.resources, ""),
    ],
)
def test_a_passing_run_leaves_nothing_outdated_or_missing(oracle, live, expected):
    oracle.job_ended(Deployment("dev", RELEASE, snapshot(live)))
    oracle.passed("dev", RELEASE)
    assert violated(oracle) == expected


@pytest.mark.parametrize(
    ("commit", "comment", "expected"), [(RESIZE, "", "untrue"), (RELEASE, PLAN, "untrue"), (RESIZE, PLAN, "")]
)
def test_a_comment_neither_omits_nor_invents_a_destruction(oracle, commit, comment, expected):
    oracle.planned(commit, comment)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("commit", "report"), [(RESIZE, ""), (RELEASE, REPORT)])
def test_a_report_neither_omits_nor_invents_a_destruction(oracle, commit, report):
    deploy(oracle, commit, review=PLAN, report=report)
    assert violated(oracle) == "untrue"


@pytest.mark.parametrize(("app", "expected"), [("v0", "untrue"), (DRIFTED, "")])
def test_the_drift_check_fails_only_with_drift(oracle, app, expected):
    oracle.live["dev"] = snapshot(FIRST.resources | {"app": app})
    oracle.verified(has_passed=False)
    assert violated(oracle) == expected


@pytest.mark.parametrize(("comment", "expected"), [(PLAN, "nagged"), ("", "")])
def test_an_approved_merge_must_not_stop(oracle, comment, expected):
    oracle.merged(RESIZE, comment)
    oracle.merge_failed(RESIZE)
    assert violated(oracle) == expected


def test_a_rollback_may_stop_merges_until_a_newer_run_passes(oracle):
    roll_back_release(oracle)
    oracle.passed("dev", FIRST)
    oracle.merge_failed(FIX)
    assert violated(oracle) == ""

    revert = child(FIX, "Revert", app="v0")
    oracle.passed("dev", revert)
    oracle.merge_failed(child(revert, "Release v3", app="v3"))
    assert violated(oracle) == "nagged"


@pytest.mark.parametrize(
    ("tip", "has_passed", "expected"), [(RELEASE, True, "stuck"), (FIRST, False, "stuck"), (FIRST, True, "")]
)
def test_a_history_ends_with_main_deployed_and_a_passing_run(oracle, tip, has_passed, expected):
    oracle.settled(tip, has_passed=has_passed)
    assert violated(oracle) == expected


FAILING = child(RELEASE, "Release a failure", app="v2-failing")
PATCHED = child(RELEASE, "Patch", patch="cold")


@pytest.mark.parametrize(
    ("environment", "releases", "restored", "is_right"),
    [
        ("dev", [RELEASE, FIX], [RELEASE], True),
        ("dev", [RELEASE, FIX], [FIX], True),
        ("dev", [RELEASE, FIX], [FIRST], False),
        ("dev", [RELEASE, FIX], [RELEASE, FIRST], False),
        ("dev", [PATCHED], [RELEASE], False),
        ("dev", [RELEASE, FAILING, child(FAILING, "Fix", app="v3")], [FAILING], True),
        ("prod", [RELEASE, FAILING, child(FAILING, "Fix", app="v3")], [FAILING], False),
        ("prod", [HOTFIX], [FIRST], True),
    ],
)
def test_an_undo_restores_the_previous_release_or_changes_nothing(oracle, environment, releases, restored, is_right):
    for commit in releases:
        deploy(oracle, commit, environment)
    for commit in restored:
        deploy(oracle, commit, environment, is_chosen=True, is_undo=True)
    assert ("misdirected" not in violated(oracle)) is is_right


@pytest.mark.parametrize(("restored", "expected"), [(FIRST, ""), (RELEASE, "misdirected")])
def test_an_undo_skips_a_release_that_was_rolled_back(oracle, restored, expected):
    roll_back_release(oracle)
    deploy(oracle, FIX)
    deploy(oracle, restored, is_chosen=True, is_undo=True)
    assert violated(oracle) == expected
