"""The causes and verdicts that Pods add to Argo CD's, with statuses from a real node."""

import math
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.units.publication import rollout, rollout_watch
from nyl.units.publication.health import ClusterSnapshot, Rollout, State, UnhealthyApplication
from nyl.units.publication.inspection import PodInspector
from nyl.units.publication.kubectl import QueryFailed, QueryTooWide
from nyl.units.publication.live import LiveApplication, Obstacle, Resource
from tests.support.kubernetes.recorded_pods import recorded

LONG_AGO = "2020-01-01T00:00:00Z"
IGNORE_HEALTH = "argocd.argoproj.io/ignore-healthcheck"
HEALTHY = Rollout(healthy=("argocd/web",))


class Cluster:
    """Stands in for the destination's `ClusterClient`. `errors` maps a resource to the error of its query."""

    cluster = "test"

    def __init__(self, case):
        self.context = SimpleNamespace(deadline=None, cancellation=SimpleNamespace(cancelled=False))
        self.objects = recorded(case)
        self.workload = self.objects["workload"]
        self.errors = {}
        self.queries = []
        kind = self.workload["kind"]
        self.resource = Resource("batch" if kind == "Job" else "apps", kind, "shop", self.workload["metadata"]["name"])
        self.seconds = int(datetime.fromisoformat(self.objects["time"]).timestamp())
        self.inspector = PodInspector(self, SimpleNamespace(now=lambda: Instant(self.seconds * 10**9)))

    @property
    def pod(self):
        """The newest Pod."""
        return max(self.objects["pods"], key=lambda pod: pod["metadata"]["creationTimestamp"])

    @property
    def container(self):
        return self.pod["status"]["containerStatuses"][0]

    def read_resources(self, resources):
        self.queries.append("workloads")
        return {} if "workloads" in self.errors else {self.resource: self.workload}

    def list_objects(self, namespace, resource, *options):
        self.queries.append(resource)
        if resource in self.errors:
            raise self.errors[resource]
        return self.objects.get(resource.removesuffix(".apps"), [])

    def application(self):
        status = {"resources": [msgspec.to_builtins(self.resource)]}
        return msgspec.convert({"metadata": {"namespace": "argocd", "name": "web"}, "status": status}, LiveApplication)

    def unfinished(self, state=State.PROGRESSING, fix=""):
        return Rollout((UnhealthyApplication("argocd/web", state, Obstacle("Progressing", fix), (self.resource,)),))

    def progressing(self, fix=""):
        """Return the finding if Argo CD reports Progressing."""
        return self.inspector.explain(self.unfinished(fix=fix)).findings[0]

    def healthy(self):
        """Return the rollout if Argo CD reports Healthy."""
        return self.inspector.explain(Rollout(), [self.application()])

    def crash(self):
        self.container.update(state=self.container["lastState"], ready=False)

    def keep_running(self, seconds=60):
        self.seconds += seconds

    def ago(self, seconds):
        return datetime.fromtimestamp(self.seconds - seconds, UTC).isoformat()

    def running(self, age=0):
        """Return the state of a container that started `age` seconds ago."""
        return {"running": {"startedAt": self.ago(age)}}

    def restart(self, *, restarts, last_run, code=1, age=0):
        """Let the container run since `age` seconds, after a run of `last_run` seconds."""
        ended = {"exitCode": code, "startedAt": self.ago(age + last_run), "finishedAt": self.ago(age)}
        self.container.update(state=self.running(age), lastState={"terminated": ended}, restartCount=restarts)

    def seconds_until_stable(self):
        self.healthy()
        return self.inspector.time_until_stable([self.application()]) / timedelta(seconds=1)


@pytest.fixture
def new():
    """A cluster whose healthy container has just started."""
    cluster = Cluster("healthy")
    cluster.container["state"] = cluster.running()
    return cluster


@pytest.fixture
def log(monkeypatch):
    lines = []
    monkeypatch.setattr(rollout_watch, "show_progress", lambda _, line: lines.append(line))
    return lines


@pytest.fixture
def watch(monkeypatch, log):
    """Return a watch in which Argo CD always reports `verdict`, and one of `changes` precedes each further poll."""

    def watch(cluster, verdict, *changes):
        def polls(context, until):
            yield
            for change in changes:
                change()
                yield

        seen = ClusterSnapshot({"argocd/web": cluster.application()}, {})
        monkeypatch.setattr(rollout_watch, "polls", polls)
        monkeypatch.setattr(rollout_watch, "time", SimpleNamespace(monotonic=lambda: cluster.seconds))
        monkeypatch.setattr(rollout_watch, "published_applications", lambda _: ())
        monkeypatch.setattr(rollout_watch, "_EXPLAIN_SECONDS", 0)
        monkeypatch.setattr(rollout_watch.RolloutWatch, "_look", lambda _: (verdict, seen))
        return rollout_watch.RolloutWatch(cluster, cluster.inspector, None, None, None, None)

    return watch


@pytest.mark.parametrize(
    ("case", "cause", "command"),
    [
        ("crash", "Deployment web (container web exited with code 7; ", "logs web-"),
        ("stateful-set", "StatefulSet web (container web exited with code 7; ", "logs web-0 -c web"),
        ("daemon-set", "DaemonSet web (container web exited with code 7; ", "logs web-"),
        ("init-crash", "(init container setup exited with code 7; ", "logs web-"),
        ("out-of-memory", "(container web ran out of memory and was OOMKilled; ", "describe pod/web-"),
        ("missing-command", "(container web cannot start its command: executable file not found", "describe pod/"),
        ("missing-image", "localhost:5000/busybox:missing: not found", "describe pod/web-"),
        ("missing-secret", '(container web cannot start: secret "payments" not found)', "describe pod/web-"),
        ("missing-secret-volume", 'volume "keys" : secret "payments" not found)', "describe pod/web-"),
        ("readiness-probe", "(container web fails its readiness probe)", "describe pod/web-"),
        ("http-probe", "readiness probe: HTTP probe failed with statuscode: 404)", "describe pod/web-"),
        ("liveness-probe", "exited with code 137 after failing its liveness probe; ", "logs web-"),
        ("unschedulable", "(a Pod cannot be scheduled: 0/1 nodes are available: 1 Insufficient cpu", "describe pod/"),
        ("quota", "is forbidden: exceeded quota: pods", "describe deployment.apps/web"),
        ("missing-service-account", 'serviceaccount "migrator" not found)', "describe job.batch/migrate"),
        ("failed-hook", "Job migrate (container migrate exited with code 7)", "logs migrate-"),
    ],
)
def test_a_failure_has_its_cause_and_a_command_but_no_output_of_the_container(case, cause, command):
    finding = Cluster(case).progressing()
    assert cause in finding.obstacle.problem
    assert finding.command.startswith(f"kubectl -n shop {command}")
    assert finding.obstacle.fix == f"find the cause with `{finding.command}` and publish a correction"
    assert "password" not in finding.obstacle.problem


@pytest.mark.parametrize("case", ["crash", "readiness-probe", "failed-hook"])
def test_kubernetes_reports_the_output_that_nyl_omits(case):
    assert "password-42" in str(recorded(case))


@pytest.mark.parametrize("case", ["healthy", "healthy-hook", "late-database"])
def test_running_pods_old_restarts_and_finished_jobs_are_no_problem(case):
    cluster = Cluster(case)
    assert cluster.healthy().state is State.HEALTHY
    assert cluster.queries in ([], ["pods"])
    assert (cluster.progressing().state, cluster.progressing().command) == (State.PROGRESSING, "")


def test_a_crash_loop_is_degraded_whatever_argo_cd_reports():
    cluster = Cluster("crash-loop-stopped")
    assert (cluster.progressing().state, cluster.healthy().state) == (State.DEGRADED, State.DEGRADED)
    cluster.container["restartCount"] = 2
    assert (cluster.progressing().state, cluster.healthy().state) == (State.PROGRESSING, State.PROGRESSING)


def test_only_a_crash_loop_replaces_the_state_of_a_suspended_rollout():
    for case, state in (("crash-loop-running", State.WAITING), ("crash-loop-stopped", State.DEGRADED)):
        cluster = Cluster(case)
        assert cluster.inspector.explain(cluster.unfinished(State.WAITING)).state is state


def test_a_container_from_a_crash_loop_must_run_for_a_minute():
    cluster = Cluster("crash-loop-running")
    (finding,) = cluster.healthy().findings
    assert (finding.state, finding.is_undecided) == (State.PROGRESSING, True)
    assert finding.obstacle.problem == (
        "Application argocd/web is not stable: Deployment web (container web exited with code 7; 3 restarts)"
    )
    cluster.seconds += 60
    assert cluster.healthy().state is State.HEALTHY


@pytest.mark.parametrize(
    ("restarts", "last_run", "code", "age", "state"),
    [
        pytest.param(6, 300, 1, 120, State.DEGRADED, id="slow-loop"),
        pytest.param(3, 60, 137, 0, State.DEGRADED, id="fastest-slow-loop"),
        pytest.param(3, 599, 1, 599, State.DEGRADED, id="slowest-loop"),
        pytest.param(6, 100, 1, 199, State.DEGRADED, id="almost-twice-as-long"),
        pytest.param(6, 100, 1, 200, State.HEALTHY, id="twice-as-long"),
        pytest.param(6, 599, 1, 600, State.HEALTHY, id="ten-minutes"),
        pytest.param(6, 300, 1, 86_400, State.HEALTHY, id="old-restarts"),
        pytest.param(6, 600, 1, 0, State.HEALTHY, id="crash-after-a-long-run"),
        pytest.param(2, 300, 1, 60, State.HEALTHY, id="two-restarts"),
        pytest.param(6, 300, 0, 0, State.HEALTHY, id="worker"),
        pytest.param(6, 59, 1, 60, State.HEALTHY, id="waited-for-its-database"),
    ],
)
def test_a_slow_crash_loop_lasts_until_a_run_is_twice_as_long(restarts, last_run, code, age, state):
    cluster = Cluster("healthy")
    cluster.restart(restarts=restarts, last_run=last_run, code=code, age=age)
    assert cluster.healthy().state is state


def test_a_verification_fails_a_slow_crash_loop_without_waiting_for_its_next_crash(watch):
    cluster = Cluster("slow-crash-loop")
    (finding,) = watch(cluster, HEALTHY, pytest.fail).check(0).findings
    assert finding.state is State.DEGRADED
    assert "container web exited with code 7; 3 restarts" in finding.obstacle.problem


def test_a_wait_outlasts_a_slow_crash_loop(watch):
    cluster = Cluster("slow-crash-loop")
    assert watch(cluster, HEALTHY).wait(0).state is State.DEGRADED
    assert watch(cluster, HEALTHY, cluster.keep_running, cluster.keep_running).wait(0).state is State.HEALTHY


def test_a_container_that_crashes_ten_seconds_after_it_is_ready_does_not_pass(watch, new):
    def crash():
        new.keep_running(10)
        new.restart(restarts=1, last_run=10)

    assert watch(new, HEALTHY, crash).wait(0).state.fails_at_timeout


def test_a_new_container_is_watched_until_it_is_a_minute_old(watch, log, new):
    start = new.seconds
    new.keep_running(20)
    assert watch(new, HEALTHY, *[lambda: new.keep_running(5)] * 20).wait(0).state is State.HEALTHY
    assert new.seconds == start + 60
    assert log == ["Argo CD has finished. Watching the new Pods for 40 seconds"]


def test_a_container_that_starts_during_the_watch_does_not_extend_it(watch, new):
    def restart_worker():
        new.keep_running()
        new.restart(restarts=1, last_run=60, code=0)

    assert watch(new, HEALTHY, restart_worker, pytest.fail).wait(0).state is State.HEALTHY


def test_old_containers_need_no_watch_and_no_further_query(watch, log, new):
    new.keep_running()
    assert watch(new, HEALTHY, pytest.fail).wait(0).state is State.HEALTHY
    assert (new.queries, log) == (["pods"], [])


def test_a_verification_does_not_watch_new_containers(watch, new):
    assert watch(new, HEALTHY, pytest.fail).check(0).state is State.HEALTHY


@pytest.mark.parametrize(
    ("is_cancelled", "results", "warnings"),
    [(False, {"healthy": "pass"}, []), (True, {}, ["the run was cancelled"])],
    ids=["timeout", "cancellation"],
)
def test_a_watch_that_ends_early_passes_unless_it_is_cancelled(
    watch, monkeypatch, new, is_cancelled, results, warnings
):
    def end():
        new.context.cancellation.cancelled = is_cancelled

    shown = []
    monkeypatch.setattr(rollout, "read_tree", lambda *_: (None, None))
    monkeypatch.setattr(rollout, "open_watch", lambda *_: nullcontext(watch(new, HEALTHY, end)))
    monkeypatch.setattr(rollout, "_warn", lambda _unit, _context, obstacle: shown.append(obstacle.problem))
    assert (rollout.await_rollout(None, new.context, None, None), shown) == (results, warnings)


@pytest.mark.parametrize(
    "change",
    [
        lambda cluster: cluster.pod["metadata"].update(ownerReferences=[{"uid": "another"}]),
        lambda cluster: cluster.pod["metadata"].update(deletionTimestamp=LONG_AGO),
        lambda cluster: cluster.workload["metadata"]["annotations"].update({IGNORE_HEALTH: "true"}),
    ],
    ids=["other-owner", "deleted", "excluded-from-health"],
)
def test_a_pod_that_cannot_fail_the_rollout_is_not_watched(new, change):
    change(new)
    assert new.seconds_until_stable() == 0


@pytest.mark.parametrize("query", ["workloads", "replicasets.apps"])
def test_a_new_pod_is_watched_if_a_failed_query_hides_its_owner(new, query):
    new.errors[query] = QueryFailed("i/o timeout")
    assert new.seconds_until_stable() == 60


def test_a_new_sidecar_is_watched(new):
    new.keep_running()
    new.pod["status"]["initContainerStatuses"] = [{"name": "proxy", "ready": True, "state": new.running(age=15)}]
    assert new.seconds_until_stable() == 45


def test_a_node_whose_clock_is_ahead_does_not_extend_the_watch(new):
    new.container["state"] = new.running(age=-3600)
    assert new.seconds_until_stable() == 60


def test_a_restart_is_noticed_without_the_previous_run():
    cluster = Cluster("crash-loop-running")
    del cluster.container["lastState"]
    assert "(container web has just started again; 3 restarts)" in cluster.healthy().findings[0].obstacle.problem
    cluster.seconds += 60
    assert cluster.healthy().state is State.HEALTHY


@pytest.mark.parametrize("started", [LONG_AGO, None], ids=["after-a-long-run", "lost-with-its-node"])
def test_one_crash_of_a_container_with_old_restarts_is_not_a_loop(started):
    cluster = Cluster("late-database")
    ended = {"exitCode": 1, "startedAt": started, "finishedAt": cluster.objects["time"]}
    cluster.container["state"] = {"terminated": ended}
    assert (cluster.progressing().state, cluster.healthy().state) == (State.PROGRESSING, State.HEALTHY)


@pytest.mark.parametrize(
    "change",
    [
        lambda cluster: cluster.pod["status"].update(phase="Failed"),
        lambda cluster: cluster.pod["metadata"].update(deletionTimestamp=LONG_AGO),
        lambda cluster: cluster.pod["metadata"].update(ownerReferences=[{"uid": "another"}]),
        lambda cluster: cluster.workload["metadata"].update(generation=99),
        lambda cluster: cluster.workload["metadata"].update(uid="recreated"),
    ],
    ids=["evicted", "deleted", "other-owner", "outdated-status", "earlier-workload"],
)
@pytest.mark.parametrize("case", ["crash-loop-stopped", "stateful-set", "daemon-set"])
def test_a_pod_that_no_longer_represents_the_workload_is_ignored(case, change):
    cluster = Cluster(case)
    change(cluster)
    assert (cluster.healthy().state, cluster.progressing().command) == (State.HEALTHY, "")


@pytest.mark.parametrize(
    ("case", "annotation"),
    [
        ("crash-loop-stopped", "deployment.kubernetes.io/revision"),
        ("daemon-set", "deprecated.daemonset.template.generation"),
    ],
)
def test_a_pod_of_an_earlier_revision_is_ignored(case, annotation):
    cluster = Cluster(case)
    cluster.workload["metadata"].setdefault("annotations", {})[annotation] = "99"
    assert (cluster.healthy().state, cluster.progressing().command) == (State.HEALTHY, "")


def test_a_stateful_sets_broken_pod_is_named_if_it_blocks_its_fix():
    cluster = Cluster("stateful-set")
    cluster.workload["status"]["updateRevision"] = "web-next"
    assert "run `kubectl -n shop delete pod web-0` if it cannot recover" in cluster.progressing().obstacle.problem
    assert (cluster.healthy().state, cluster.progressing().state) == (State.HEALTHY, State.PROGRESSING)
    cluster.container["state"] = {"waiting": {"reason": "ContainerCreating"}}
    assert cluster.progressing().command == ""


@pytest.mark.parametrize(
    ("case", "code", "duration", "state"),
    [
        ("crash-loop-stopped", 0, "01:00", State.PROGRESSING),
        ("crash-loop-stopped", 0, "00:59", State.DEGRADED),
        ("crash-loop-stopped", 1, "01:00", State.DEGRADED),
        ("liveness-probe", 0, "01:00", State.DEGRADED),
    ],
)
def test_a_worker_that_exits_on_purpose_is_not_in_a_crash_loop(case, code, duration, state):
    cluster = Cluster(case)
    run = {"terminated": {"exitCode": code, "startedAt": LONG_AGO, "finishedAt": f"2020-01-01T00:{duration}Z"}}
    cluster.container.update(state=run, lastState=run, restartCount=5)
    assert cluster.progressing().state is state


def test_a_workload_that_is_kept_or_excluded_from_health_cannot_fail_a_rollout():
    cluster = Cluster("crash-loop-stopped")
    cluster.resource = replace(cluster.resource, requires_pruning=True)
    assert (cluster.healthy().state, cluster.progressing().state) == (State.HEALTHY, State.PROGRESSING)
    cluster = Cluster("crash-loop-stopped")
    cluster.workload["metadata"]["annotations"][IGNORE_HEALTH] = "true"
    assert cluster.healthy().state is State.HEALTHY


def test_a_job_is_never_a_crash_loop_and_has_no_problem_once_it_completes():
    cluster = Cluster("failed-hook")
    cluster.container["restartCount"] = 5
    assert cluster.progressing().state is State.PROGRESSING
    cluster.workload["status"]["conditions"] = [{"type": "Complete", "status": "True"}]
    assert cluster.progressing().command == ""


def test_an_event_is_ignored_once_its_cause_has_ended():
    cluster = Cluster("missing-service-account")
    cluster.objects["pods"] = [{"metadata": {"ownerReferences": [{"uid": cluster.workload["metadata"]["uid"]}]}}]
    assert cluster.progressing().command == ""
    cluster = Cluster("missing-secret-volume")
    cluster.container["state"] = {"running": {"startedAt": cluster.objects["time"]}}
    assert cluster.progressing().command == ""
    cluster = Cluster("readiness-probe")
    cluster.container["state"] = {"running": {"startedAt": "2100-01-01T00:00:00Z"}}
    assert cluster.progressing().command == ""


def test_an_old_liveness_event_explains_a_kill_and_a_shutdown_but_no_other_exit():
    cluster = Cluster("liveness-probe")
    for event in cluster.objects["events"]:
        event["lastTimestamp"] = LONG_AGO
    cluster.container.update(state={"waiting": {"reason": "CrashLoopBackOff"}})
    assert "liveness" in cluster.progressing().obstacle.problem
    for code, is_explained in ((0, True), (1, False)):
        cluster.container["lastState"]["terminated"]["exitCode"] = code
        assert ("liveness" in cluster.progressing().obstacle.problem) == is_explained


def test_a_sync_keeps_its_fix_unless_a_pod_has_a_problem():
    assert Cluster("healthy").progressing(fix="wait").obstacle == Obstacle("Progressing", "wait")
    assert "kubectl -n shop logs" in Cluster("crash-before-hook").progressing(fix="wait").obstacle.fix


def test_the_cause_of_a_failed_hook_outlasts_its_pod():
    cluster = Cluster("failed-hook")
    (syncing,) = cluster.unfinished(fix="sync again").findings
    cluster.inspector.explain(Rollout((replace(syncing, is_retrying=True),)))
    cluster.objects["pods"] = []
    problem = "Progressing: Job migrate (container migrate exited with code 7; Argo CD has deleted that Job)"
    assert cluster.progressing(fix="sync again").obstacle == Obstacle(problem, "sync again")


def test_a_role_that_cannot_list_pods_gets_a_hint_and_is_not_asked_again():
    cluster = Cluster("crash-loop-stopped")
    cluster.errors["pods"] = QueryTooWide("Forbidden")
    finding = cluster.progressing()
    assert finding.obstacle.problem == (
        "Progressing: Deployment web (Deployment does not have minimum availability). To see the cause here, let the "
        "role of the Cluster's `live.context` `get` workloads and `list` Pods, ReplicaSets and Events in namespace shop"
    )
    assert (finding.state, cluster.healthy().state) == (State.PROGRESSING, State.HEALTHY)
    cluster.inspector.explain_early(cluster.unfinished())
    assert cluster.queries == ["workloads", "pods"]


@pytest.mark.parametrize("errors", [{}, {"pods": QueryTooWide("Forbidden")}])
def test_a_verification_warns_if_it_cannot_look_for_a_crash_loop(watch, monkeypatch, errors):
    cluster = Cluster("healthy")
    cluster.errors = errors
    warnings = []
    monkeypatch.setattr(rollout, "open_watch", lambda *_: nullcontext(watch(cluster, HEALTHY)))
    monkeypatch.setattr(rollout, "_warn", lambda _unit, _context, obstacle: warnings.append(obstacle.problem))
    assert rollout.verify_rollout(None, SimpleNamespace(deadline=None), None, None).attestations == {"healthy": "pass"}
    assert ("cannot check for a crash loop" in str(warnings)) == bool(errors)


@pytest.mark.parametrize(("live_context", "count"), [("test", 2), (None, 0)])
def test_a_failed_query_for_pods_is_a_warning_with_kubectls_error(watch, monkeypatch, live_context, count):
    cluster = Cluster("crash-loop-stopped")
    cluster.cluster = live_context
    cluster.errors["pods"] = QueryFailed("i/o timeout")
    warnings = []
    monkeypatch.setattr(rollout, "read_tree", lambda *_: (None, None))
    monkeypatch.setattr(rollout, "open_watch", lambda *_: nullcontext(watch(cluster, HEALTHY)))
    monkeypatch.setattr(rollout, "_warn", lambda _unit, _context, obstacle: warnings.append(obstacle.problem))
    context = SimpleNamespace(deadline=None, cancellation=SimpleNamespace(cancelled=False))
    assert rollout.await_rollout(None, context, None, None) == {"healthy": "pass"}
    assert rollout.verify_rollout(None, context, None, None).attestations == {"healthy": "pass"}
    assert warnings == ["Argo CD reports it as healthy, but nyl cannot check for a crash loop: i/o timeout"] * count


def test_a_crashing_pod_whose_workload_cannot_be_read_is_missing_access(watch, monkeypatch):
    cluster = Cluster("crash-loop-stopped")
    cluster.read_resources = lambda _: {}
    fixes = []
    monkeypatch.setattr(rollout, "open_watch", lambda *_: nullcontext(watch(cluster, HEALTHY)))
    monkeypatch.setattr(rollout, "_warn", lambda _unit, _context, obstacle: fixes.append(obstacle.fix))
    context = SimpleNamespace(deadline=None, cancellation=SimpleNamespace(cancelled=False))
    rollout.verify_rollout(None, context, None, None)
    assert "`get` workloads" in fixes[0]


def test_an_unreachable_destination_delays_a_wait_only_once():
    cluster = Cluster("crash")
    cluster.errors["pods"] = QueryFailed("i/o timeout")
    for _ in range(2):
        cluster.inspector.explain_early(Rollout(cluster.unfinished().findings * 2))
    assert cluster.queries == ["workloads", "pods"]
    cluster.errors.clear()
    assert cluster.progressing().command


def test_a_cluster_without_a_context_gets_a_hint():
    cluster = Cluster("crash")
    cluster.cluster = None
    cluster.errors = dict.fromkeys(("workloads", "pods"), QueryFailed("no live.context"))
    assert cluster.progressing().obstacle.problem == (
        "Progressing; check Deployment web. To see the cause here, set `spec.live.context` on the target's Cluster"
    )


def test_a_query_that_fails_at_the_timeout_keeps_the_cause_and_the_verdict():
    cluster = Cluster("crash-loop-stopped")
    before = cluster.progressing(), cluster.healthy()
    cluster.errors = dict.fromkeys(("workloads", "pods"), QueryFailed("the time of the unit was over"))
    assert (cluster.progressing(), cluster.healthy()) == before


@pytest.mark.parametrize("method", ["wait", "check"])
@pytest.mark.parametrize(("change", "state"), [("crash", State.DEGRADED), ("keep_running", State.HEALTHY)])
def test_a_restarted_container_is_watched_until_it_crashes_or_is_stable(watch, log, method, change, state):
    cluster = Cluster("crash-loop-running")
    found = getattr(watch(cluster, HEALTHY, getattr(cluster, change)), method)(0)
    assert found.state is state
    assert all(each.obstacle.problem.count("exited with code 7") == 1 for each in found.findings)
    assert len(log) == 1


def test_a_wait_prints_a_cause_once_and_outlasts_a_crash_loop(watch, log):
    cluster = Cluster("crash-loop-stopped")
    found = watch(cluster, cluster.unfinished(), lambda: None, cluster.objects["pods"].clear).wait(0)
    assert found.state is State.PROGRESSING
    assert len(log) == 2
    assert log[1].startswith(
        "Progressing: Deployment web (container web exited with code 7; 3 restarts). For details, run `kubectl -n shop "
    )


def test_a_failed_sync_ends_the_wait_with_its_cause(watch):
    cluster = Cluster("failed-hook")
    (finding,) = watch(cluster, cluster.unfinished(State.FAILED), pytest.fail).wait(0).findings
    assert "exited with code 7" in finding.obstacle.problem


def test_a_wait_looks_at_a_failed_hook_before_its_retry(watch, log, monkeypatch):
    cluster = Cluster("failed-hook")
    (syncing,) = cluster.unfinished().findings
    retrying = watch(cluster, Rollout((replace(syncing, is_retrying=True),)))
    monkeypatch.setattr(rollout_watch, "_EXPLAIN_SECONDS", math.inf)
    retrying.wait(0)
    assert "exited with code 7" in log[-1]
