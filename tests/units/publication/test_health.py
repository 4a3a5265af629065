"""The state of a rollout for each status that Argo CD reports."""

import msgspec
import pytest

from nyl.kubernetes.publication.applications import TreeApplication, application_source
from nyl.project.loading.environments import deep_merge
from nyl.units.publication.health import State, judge_rollout
from nyl.units.publication.live import REFRESH, LiveApplication

EARLY, LATE = "2026-01-01T10:00:00Z", "2026-01-01T10:00:01Z"
DIRECTORIES = {"catalog": "_nyl/catalog", "web": "shop/web"}
DEGRADED = {"status": {"health": {"status": "Degraded"}}}
OUT_OF_SYNC = {"status": {"sync": {"status": "OutOfSync"}}}
OLD = {"status": {"sync": {"revision": "old"}}}
MANUAL = {"spec": {"syncPolicy": {"automated": {"enabled": False}}}}
DELETING = {"metadata": {"deletionTimestamp": LATE}}
NAMESPACE = {"kind": "Namespace", "name": "web", "status": "OutOfSync", "requiresDeletionConfirmation": True}
PROTECTED = {"status": {"resources": [NAMESPACE]}}
PRUNED = {"status": {"resources": [NAMESPACE | {"requiresPruning": True}]}}
UNCONFIRMED = {"operation": {}, "status": {"operationState": {"phase": "Running", "startedAt": LATE}}}
UNCONFIRMED["status"]["operationState"]["message"] = "waiting for pruning confirmation of /Namespace/web"
DELETION_ERROR = {"status": {"conditions": [{"type": "DeletionError", "message": "appproject\nnot found"}]}}
REMOVED = {"group": "argoproj.io", "kind": "Application", "namespace": "argocd", "name": "old", "requiresPruning": True}


def source(name):
    return {"repoURL": "https://example.com/a.git", "targetRevision": "deploy", "path": f"prod/{DIRECTORIES.get(name)}"}


def live(name, *changes):
    document = {
        "metadata": {"namespace": "argocd", "name": name},
        "spec": {"source": source(name), "syncPolicy": {"automated": {}}},
        "status": {
            "sync": {"status": "Synced", "revision": "new", "comparedTo": {"source": source(name)}},
            "health": {"status": "Healthy"},
            "reconciledAt": EARLY,
        },
    }
    for change in changes:
        document = deep_merge(document, change)
    return msgspec.convert(document, LiveApplication)


def finished(phase, revision="new", at=EARLY):
    state = {"phase": phase, "finishedAt": at, "message": "a hook ended", "syncResult": {"revision": revision}}
    return {"status": {"operationState": state}}


def approved(at):
    return {"metadata": {"annotations": {"argocd.argoproj.io/deletion-approved": at}}}


def judge(*applications, published=("catalog", "web")):
    tree = [
        TreeApplication(
            "argocd", name, "", application_source({"spec": {"source": source(name)}}), DIRECTORIES[name], True
        )
        for name in published
    ]
    rollout = judge_rollout(tree, {str(each): each for each in applications}, {str(each): ["new"] for each in tree})
    return rollout.state, " ".join(f"{each.obstacle.problem}: {each.obstacle.fix}" for each in rollout.findings)


@pytest.mark.parametrize(
    ("changes", "state", "text"),
    [
        ([], State.HEALTHY, ""),
        ([finished("Succeeded", "old")], State.HEALTHY, ""),
        ([MANUAL], State.HEALTHY, ""),
        ([OLD], State.PROGRESSING, "has not read the published tree"),
        ([OLD, DEGRADED], State.PROGRESSING, "has not read"),
        (
            [OLD, {"status": {"conditions": [{"type": "ComparisonError", "message": "no path"}]}}],
            State.PROGRESSING,
            "no path",
        ),
        ([{"status": {"sync": {"comparedTo": {"source": {"path": "other"}}}}}], State.PROGRESSING, "has not read"),
        ([{"metadata": {"annotations": {REFRESH: "normal"}}}, DEGRADED], State.PROGRESSING, "being refreshed"),
        ([{"operation": {}}, finished("Running")], State.PROGRESSING, "is syncing: a hook ended"),
        ([finished("Succeeded", at=LATE)], State.PROGRESSING, "is syncing"),
        ([OUT_OF_SYNC, DEGRADED], State.PROGRESSING, "is OutOfSync"),
        ([OUT_OF_SYNC, finished("Failed", "old")], State.PROGRESSING, "is OutOfSync"),
        ([{"status": {"health": {"status": "Suspended"}}}], State.PROGRESSING, "is Suspended"),
        ([{"status": {"sync": {"status": "Unknown"}}}], State.PROGRESSING, "sync status Unknown"),
        ([DEGRADED], State.FAILED, "argocd/web is Degraded"),
        ([finished("Failed")], State.FAILED, "failed to sync: a hook ended"),
        ([finished("Error"), OUT_OF_SYNC], State.FAILED, "failed to sync"),
        ([finished("Failed", "old")], State.BLOCKED, "`argocd app sync argocd/web`"),
        ([OUT_OF_SYNC, MANUAL], State.BLOCKED, "has no automated sync"),
        ([OUT_OF_SYNC, PRUNED], State.BLOCKED, "`argocd app sync argocd/web --prune`"),
        (
            [OUT_OF_SYNC, PRUNED, {"spec": {"syncPolicy": {"automated": {"prune": True}}}}],
            State.BLOCKED,
            "last objects",
        ),
        ([UNCONFIRMED, PRUNED], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved(EARLY)], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved("yes")], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved(LATE)], State.PROGRESSING, "is syncing"),
        ([UNCONFIRMED, PROTECTED], State.BLOCKED, "terminate-op"),
        ([DELETING], State.PROGRESSING, "still being deleted"),
        ([DELETING, PROTECTED], State.BLOCKED, "keep its objects"),
    ],
)
def test_an_application_determines_the_state(changes, state, text):
    found, message = judge(live("catalog"), live("web", *changes))
    assert found is state
    assert text in message


@pytest.mark.parametrize(
    ("changes", "state", "text"),
    [
        ([PROTECTED], State.BLOCKED, "argocd/old awaits confirmation to delete Namespace web"),
        ([DELETION_ERROR], State.BLOCKED, "cannot delete Application argocd/old: appproject not found"),
        ([PROTECTED, approved(LATE)], State.PROGRESSING, "argocd/catalog is syncing"),
    ],
)
def test_a_stuck_removal_blocks_the_catalog(changes, state, text):
    catalog = live("catalog", OUT_OF_SYNC, {"operation": {}, "status": {"resources": [REMOVED]}})
    found, message = judge(catalog, live("web"), live("old", DELETING, *changes))
    assert found is state
    assert text in message


def test_the_catalog_may_still_create_or_automate_a_child():
    assert judge(live("catalog", OLD))[0] is State.PROGRESSING
    assert judge(live("catalog", OLD), live("web", OUT_OF_SYNC, MANUAL))[0] is State.PROGRESSING


def test_a_catalog_that_inherits_the_health_of_an_older_rollout_does_not_fail():
    assert judge(live("catalog", DEGRADED), live("web", OUT_OF_SYNC, DEGRADED))[0] is State.PROGRESSING


def test_a_cluster_that_does_not_deploy_the_tree_blocks_the_rollout():
    moved = live("catalog", {"spec": {"source": {"path": "before/_nyl/catalog"}}})
    assert judge(live("web"))[0] is judge(moved, live("web"))[0] is judge(published=["web"])[0] is State.BLOCKED


def test_a_tree_needs_no_catalog():
    assert judge(live("web"), published=["web"])[0] is judge(published=[])[0] is State.HEALTHY
