"""The state of a rollout for each status that Argo CD reports."""

import msgspec
import pytest

from nyl.kubernetes.publication.applications import TreeApplication, application_source
from nyl.project.loading.group_defaults import deep_merge
from nyl.units.publication.application_set import has_obsolete_sync
from nyl.units.publication.health import ClusterSnapshot, State, judge_preview, judge_rollout
from nyl.units.publication.live import LiveApplication

EARLY, LATE = "2026-01-01T10:00:00Z", "2026-01-01T10:00:01Z"
NEW, EARLIER, SAME = "b" * 40, "a" * 40, "c" * 40
"""The published commit, one with another tree, and one with the published tree."""
DIRECTORIES = {"catalog": "_nyl/catalog", "web": "shop/web", "db": "shop/db"}
DEGRADED = {"status": {"health": {"status": "Degraded"}}}
OUT_OF_SYNC = {"status": {"sync": {"status": "OutOfSync"}}}
OLD = {"status": {"sync": {"revision": EARLIER}}}
MANUAL = {"spec": {"syncPolicy": {"automated": {"enabled": False}}}}
DELETING = {"metadata": {"deletionTimestamp": LATE}}
NAMESPACE = {"kind": "Namespace", "name": "web", "status": "OutOfSync", "requiresDeletionConfirmation": True}
PROTECTED = {"status": {"resources": [NAMESPACE]}}
PRUNED = {"status": {"resources": [NAMESPACE | {"requiresPruning": True}]}}
UNCONFIRMED = {"operation": {}, "status": {"operationState": {"phase": "Running", "startedAt": LATE}}}
UNCONFIRMED["status"]["operationState"]["message"] = "waiting for pruning confirmation of /Namespace/web"
DELETION_ERROR = {"status": {"conditions": [{"type": "DeletionError", "message": "appproject\nnot found"}]}}
REMOVED = {"group": "argoproj.io", "kind": "Application", "namespace": "argocd", "name": "old", "requiresPruning": True}
NO_PRUNE = {"spec": {"syncPolicy": {"automated": {"prune": False}}}}
NO_SELF_HEAL = {"spec": {"syncPolicy": {"automated": {"selfHeal": False}}}}
WEB = {"kind": "Deployment", "name": "web", "status": "Synced"}
CLAIM = {"kind": "PersistentVolumeClaim", "name": "data", "status": "OutOfSync", "requiresPruning": True}
KEPT = deep_merge(OUT_OF_SYNC, {"status": {"resources": [WEB, CLAIM]}})
CHANGED = deep_merge(OUT_OF_SYNC, {"status": {"resources": [WEB | {"status": "OutOfSync"}, CLAIM]}})
ELSEWHERE = {"status": {"sync": {"comparedTo": {"destination": {"name": "former"}}}}}
IGNORING = {"spec": {"ignoreDifferences": [{"group": "", "kind": "Service"}]}}
COMPARED = {"status": {"sync": {"comparedTo": {"ignoreDifferences": [{"kind": "Service"}]}}}}
HOOK = {"kind": "Job", "name": "migrate", "hookPhase": "Failed", "message": "backoff limit"}


def source(name):
    return {"repoURL": "https://example.com/a.git", "targetRevision": "deploy", "path": f"prod/{DIRECTORIES.get(name)}"}


def live(name, *changes):
    place = {"source": source(name), "destination": {"name": "prod"}}
    document = {
        "metadata": {"namespace": "argocd", "name": name},
        "spec": place | {"syncPolicy": {"automated": {"prune": True, "selfHeal": True}}},
        "status": {
            "sync": {"status": "Synced", "revision": NEW, "comparedTo": place},
            "health": {"status": "Healthy"},
            "reconciledAt": EARLY,
        },
    }
    for change in changes:
        document = deep_merge(document, change)
    return msgspec.convert(document, LiveApplication)


def finished(phase, revision=NEW, at=EARLY):
    state = {"phase": phase, "finishedAt": at, "message": "a hook ended", "syncResult": {"revision": revision}}
    return {"status": {"operationState": state}}


def running(revision=NEW):
    state = {"phase": "Running", "message": "waiting for a hook", "operation": {"sync": {"revision": revision}}}
    return {"operation": {}, "status": {"operationState": state}}


def history(*revisions):
    return {"status": {"history": [{"revision": revision} for revision in revisions]}}


def error(message, kind="ComparisonError"):
    return {"status": {"sync": {"status": "Unknown"}, "conditions": [{"type": kind, "message": message}]}}


def health(status, *resources):
    return {"status": {"health": {"status": status}} | ({"resources": list(resources)} if resources else {})}


def approved(at):
    return {"metadata": {"annotations": {"argocd.argoproj.io/deletion-approved": at}}}


def judge(*applications, **options):
    rollout = judged(*applications, **options)
    return rollout.state, " ".join(f"{each.obstacle.problem}: {each.obstacle.fix}" for each in rollout.findings)


def judged(*applications, published=("catalog", "web"), stale=(), by=judge_rollout, cluster="prod"):
    tree = [
        TreeApplication(
            "argocd",
            name,
            "",
            application_source({"spec": {"source": source(name)}}),
            DIRECTORIES[name],
            True,
            cluster=cluster,
        )
        for name in published
    ]
    seen = ClusterSnapshot({str(each): each for each in applications}, {str(each): [NEW, SAME] for each in tree}, stale)
    return by(tree, seen)


@pytest.mark.parametrize(
    ("changes", "state", "text"),
    [
        ([], State.HEALTHY, ""),
        ([finished("Succeeded", EARLIER)], State.HEALTHY, ""),
        ([MANUAL], State.HEALTHY, ""),
        # The status must describe the published tree at its destination.
        ([OLD, DEGRADED], State.WAITING, "has not read the published tree"),
        ([OLD, error("web is invalid")], State.WAITING, "has not read"),
        ([{"status": {"sync": {"comparedTo": {"source": {"path": "other"}}}}}], State.WAITING, "has not read"),
        ([IGNORING], State.WAITING, "has not read"),
        ([COMPARED], State.WAITING, "has not read"),
        ([IGNORING, COMPARED], State.HEALTHY, ""),
        ([{"status": {"reconciledAt": None}}], State.WAITING, "has no status yet"),
        ([{"spec": {"destination": {"name": "former"}}}, ELSEWHERE], State.WAITING, "example.com/a to prod"),
        ([ELSEWHERE], State.UNKNOWN, "has no status for prod"),
        ([error("Failed to load live state: i/o timeout")], State.UNKNOWN, "cannot reach its destination"),
        ([error("Failed to compare desired state to live state: dial tcp")], State.UNKNOWN, "cannot reach"),
        ([error("Failed to compare desired state to live state: webhook: dial tcp")], State.UNSYNCED, "webhook"),
        ([error("there are no clusters with this name: prod", "InvalidSpecError")], State.UNKNOWN, "cluster list"),
        ([OLD, ELSEWHERE, error("not permitted in project", "InvalidSpecError")], State.UNSYNCED, "not permitted"),
        ([error("web is invalid")], State.UNSYNCED, "web is invalid: publish a correction, or fix the cause"),
        ([error("error running server side apply in dryrun mode")], State.UNSYNCED, "`argocd app sync argocd/web`"),
        ([error("no such path"), {"status": {"sync": {"revision": "deploy"}}}], State.UNSYNCED, "no such path"),
        # Syncs.
        ([running()], State.PROGRESSING, "is syncing: waiting for a hook"),
        ([running(SAME)], State.PROGRESSING, "is syncing"),
        ([running("deploy")], State.PROGRESSING, "is syncing"),
        ([running(), health("Suspended")], State.WAITING, "is syncing"),
        ([running(EARLIER), OUT_OF_SYNC], State.UNSYNCED, "`argocd app terminate-op argocd/web`"),
        ([finished("Succeeded", EARLIER, at=LATE)], State.PROGRESSING, "is syncing"),
        ([finished("Failed"), history(SAME)], State.FAILED, "failed to sync: a hook ended"),
        ([finished("Error", SAME), OUT_OF_SYNC], State.FAILED, "failed to sync"),
        (
            [finished("Failed"), {"status": {"operationState": {"syncResult": {"resources": [HOOK]}}}}],
            State.FAILED,
            "Job migrate (backoff limit)",
        ),
        ([finished("Failed", EARLIER), history(EARLIER, SAME)], State.HEALTHY, ""),
        ([finished("Failed", EARLIER), history(SAME, EARLIER)], State.BLOCKED, "`argocd app sync argocd/web`"),
        ([finished("Failed", EARLIER), OUT_OF_SYNC, DEGRADED], State.WAITING, "has not started a sync"),
        ([finished("Succeeded"), CHANGED], State.UNSYNCED, "after its sync: Deployment web: run `argocd app diff"),
        ([finished("Succeeded"), CHANGED, NO_SELF_HEAL], State.WAITING, "sync it manually"),
        ([finished("Succeeded", EARLIER), OUT_OF_SYNC, MANUAL], State.BLOCKED, "has no automated sync"),
        # Objects that are kept on purpose.
        ([KEPT, finished("Succeeded")], State.HEALTHY, ""),
        ([KEPT, finished("Succeeded"), MANUAL], State.HEALTHY, ""),
        ([KEPT, finished("Succeeded", EARLIER), NO_PRUNE], State.HEALTHY, ""),
        ([KEPT, finished("Succeeded", EARLIER)], State.WAITING, "PersistentVolumeClaim data"),
        ([KEPT, finished("Succeeded", EARLIER), MANUAL], State.BLOCKED, "`argocd app sync argocd/web --prune`"),
        ([KEPT, finished("Succeeded"), DEGRADED], State.DEGRADED, "is Degraded"),
        ([KEPT, NO_PRUNE, health("Degraded", WEB, CLAIM | {"health": {"status": "Degraded"}})], State.HEALTHY, ""),
        ([OUT_OF_SYNC, PRUNED], State.BLOCKED, "does not prune these objects"),
        # Health.
        ([health("Progressing")], State.PROGRESSING, "is Progressing"),
        ([health("Suspended")], State.WAITING, "is Suspended"),
        ([DEGRADED], State.DEGRADED, "argocd/web is Degraded"),
        # Deletions.
        ([UNCONFIRMED, PRUNED], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved(EARLY)], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved("yes")], State.BLOCKED, "annotate application web"),
        ([UNCONFIRMED, PRUNED, approved(LATE)], State.PROGRESSING, "is syncing"),
        ([UNCONFIRMED, PROTECTED], State.BLOCKED, "terminate-op"),
        ([DELETING], State.WAITING, "still being deleted"),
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


@pytest.mark.parametrize(
    ("prune", "changes", "state"),
    [(True, [], State.HEALTHY), (False, [], State.BLOCKED), (True, [DELETING, approved(LATE)], State.PROGRESSING)],
)
def test_a_removed_application_is_kept_only_if_pruning_skipped_it(prune, changes, state):
    status = {
        "resources": [REMOVED | {"status": "OutOfSync"}],
        "operationState": {"operation": {"sync": {"prune": prune}}},
    }
    catalog = live("catalog", OUT_OF_SYNC, MANUAL, finished("Succeeded"), {"status": status})
    assert judge(catalog, live("web"), live("old", *changes))[0] is state


@pytest.mark.parametrize(
    ("catalog", "web", "state"),
    [
        ([OLD], None, State.WAITING),
        ([OLD], [OUT_OF_SYNC, MANUAL], State.WAITING),
        ([OUT_OF_SYNC, MANUAL], None, State.BLOCKED),
        ([running()], None, State.PROGRESSING),
        ([running()], [OUT_OF_SYNC, MANUAL], State.WAITING),
        ([DEGRADED], [OUT_OF_SYNC, MANUAL, DEGRADED], State.BLOCKED),
    ],
)
def test_a_catalog_and_a_child_that_wait_for_each_other_report_the_cause(catalog, web, state):
    children = [] if web is None else [live("web", *web)]
    assert judge(live("catalog", *catalog), *children)[0] is state


@pytest.mark.parametrize(
    ("changes", "names"),
    [
        ([running()], ["migrate", "web"]),
        ([finished("Failed")], ["migrate", "web"]),
        ([finished("Failed", at=LATE)], []),
    ],
    ids=["running", "failed", "not-refreshed"],
)
def test_a_sync_suspects_the_objects_that_it_applied_and_that_are_not_healthy(changes, names):
    rejected = {"kind": "Deployment", "name": "invalid", "status": "SyncFailed", "hookPhase": "Failed"}
    tasks = [HOOK, WEB | {"hookPhase": "Running"}, CLAIM | {"hookPhase": "Succeeded"}, rejected]
    result = {"status": {"operationState": {"syncResult": {"resources": tasks}}}}
    rollout = judged(live("catalog"), live("web", *changes, result))
    assert [each.name for each in rollout.findings[0].suspects] == names
    assert rollout.findings[0].is_retrying is (changes == [running()])
    assert rollout.healthy == ("argocd/catalog",)


def test_a_long_message_keeps_the_reason_at_its_end():
    message = f"Job migrate is invalid: spec.template: Invalid value: {'x' * 3000}: field is immutable"
    _, text = judge(
        live("catalog"), live("web", finished("Failed"), {"status": {"operationState": {"message": message}}})
    )
    assert "failed to sync: Job migrate is invalid" in text
    assert "field is immutable" in text
    assert len(text) < 1000


def test_a_manual_sync_does_not_hide_a_broken_rollout():
    assert judge(live("db", OUT_OF_SYNC, MANUAL), live("web", DEGRADED), published=["db", "web"])[0] is State.DEGRADED


@pytest.mark.parametrize("changes", [[], [DEGRADED], [finished("Failed")]])
def test_an_old_status_is_unknown(changes):
    assert judge(live("catalog"), live("web", *changes), stale=["argocd/web"])[0] is State.UNKNOWN


def test_a_cluster_that_does_not_deploy_the_tree_blocks_the_rollout():
    moved = live("catalog", {"spec": {"source": {"path": "before/_nyl/catalog"}}})
    assert judge(live("web"))[0] is judge(moved, live("web"))[0] is judge(published=["web"])[0] is State.BLOCKED


def test_a_tree_needs_no_catalog():
    assert judge(live("web"), published=["web"])[0] is judge(published=[])[0] is State.HEALTHY


@pytest.mark.parametrize(
    ("names", "state"), [((), State.WAITING), (("web",), State.HEALTHY), (("web", "db"), State.PROGRESSING)]
)
def test_a_preview_waits_until_its_application_set_has_created_and_deleted_applications(names, state):
    assert judge(*map(live, names), published=("web",), by=judge_preview)[0] is state


@pytest.mark.parametrize(
    ("destination", "state"), [("in-cluster", State.HEALTHY), ("prod", State.WAITING)], ids=["same", "other"]
)
def test_an_application_set_may_refer_to_argo_cds_own_cluster_by_name(destination, state):
    place = {"destination": {"name": destination}}
    web = live("web", {"spec": place, "status": {"sync": {"comparedTo": place}}})
    found = judge(web, published=("web",), by=judge_preview, cluster="https://kubernetes.default.svc")
    assert (found[0], "ApplicationSet uses this" in str(found)) == (state, state is State.WAITING)


@pytest.mark.parametrize(
    ("changes", "is_obsolete"),
    [
        ([running(EARLIER)], True),
        ([running(), DELETING], True),
        ([running(SAME)], False),
        ([running("")], False),
        ([running(EARLIER), OLD], False),
        ([finished("Failed", EARLIER), DELETING], False),
    ],
)
def test_only_a_sync_that_blocks_a_previews_tree_or_deletion_is_obsolete(changes, is_obsolete):
    assert has_obsolete_sync(live("web", *changes), [NEW, SAME]) is is_obsolete
