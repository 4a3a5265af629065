"""`scripts/soak pods`: roll out healthy and broken workloads on a real node, and check each verdict and its cause."""

import argparse
import json
import math
import multiprocessing
import re
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from scripts.soaking.findings import Findings
from tests.support.kubernetes.live import ArgoCD
from tests.support.kubernetes.recorded_pods import record
from tests.support.servers.kube_api import GUEST
from tests.support.servers.node import IMAGE
from tests.support.worlds.rollouts import AUTOMATED, RolloutWorld, resource

HEALTHY = [{"name": "healthy"}]
REAPPLY = ("--unit", "kubernetes", "--reapply", "--reason", "check again")
CAUSE_SECONDS = 60
PRINT_SECRET, SECRET = "echo password-$((6 * 7))", "password-42"
"""A command and its output, which no manifest contains and nyl must never print."""
SERVE = "exec sleep inf"
CRASH = f"{PRINT_SECRET}; exit 7"
RUNS = {"name": "runs", "mountPath": "/runs"}
RUNS_VOLUME = {"name": "runs", "emptyDir": {}}
"""Keeps files across a container's restarts."""


def container(script: str = SERVE, name: str = "web", **fields: Any) -> dict[str, Any]:
    command = ["sh", "-c", script]
    return {
        "name": name,
        "image": IMAGE,
        "command": command,
        "terminationMessagePolicy": "FallbackToLogsOnError",
    } | fields


def service(main: Any = None, kind: str = "Deployment", ready_after: int = 10, **pod: Any) -> dict[str, Any]:
    labels = {"app": "web"}
    pod = {"containers": [main or container()], "terminationGracePeriodSeconds": 1} | pod
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"selector": {"matchLabels": labels}, "template": template, "minReadySeconds": ready_after}
    return resource(kind, "web", spec, "apps/v1")


def hook(script: str, phase: str = "PreSync", **pod: Any) -> dict[str, Any]:
    pod = {"restartPolicy": "Never", "containers": [container(script, "migrate")]} | pod
    job = resource("Job", "migrate", {"backoffLimit": 0, "template": {"spec": pod}}, "batch/v1")
    job["metadata"]["annotations"] = {"argocd.argoproj.io/hook": phase}
    return job


@dataclass(frozen=True)
class Result:
    """The recorded result of `healthy` after a command, and the command's warnings about the rollout."""

    verdict: str
    warning: str
    log: Sequence[tuple[float, str]]
    """Each line with the time at which it was printed."""


class Trial(RolloutWorld):
    """One case's project, with the manual's retry limit."""

    def __init__(self, tmp: Path, case: str, *, records: bool) -> None:
        super().__init__(tmp, ArgoCD())
        self.case = case
        self.records = records
        self.namespace = self.of("web")
        self.notes: list[str] = []
        self.group(syncPolicy=AUTOMATED | {"retry": {"limit": 1}})

    def begin(self, workload: Any) -> None:
        """Deploy a first version, without waiting for it through nyl."""
        self.release("web", workload).deploy("web")

    def publish(self, *objects: Any, timeout: str = "5m", options: Sequence[str] = ()) -> Result:
        self.publication(attestations=HEALTHY, timeout=timeout).release("web", *objects).commit()
        return self.run("reconcile", *options)

    def run(self, *arguments: str) -> Result:
        process = self.start_installed(*arguments, "-e", "dev", "-o", "json")
        with ThreadPoolExecutor() as reader:
            stdout = reader.submit(process.stdout.read)
            log = [(time.time(), line) for line in process.stderr]
        process.wait()
        assert SECRET not in f"{stdout.result()}{log}", f"nyl printed a container's output: {stdout.result()}{log}"
        diagnostics = json.loads(stdout.result()).get("diagnostics", ())
        warnings = [f"{each['message']} {each['fix']}" for each in diagnostics if "the rollout of" in each["message"]]
        status = self.report("status", "-e", "dev", exits=None).unit("kubernetes")
        return Result(status["attestations"]["healthy"]["result"], " ".join(warnings), log)

    def expect(self, result: Result, verdict: str, cause: str = "") -> None:
        """Require a verdict, and a warning that matches the regular expression `cause`."""
        output = "".join(line for _, line in result.log) + result.warning
        assert result.verdict == verdict, f"`healthy` is {result.verdict} instead of {verdict}:\n{output}"
        assert re.search(cause, result.warning), f"the warning lacks `{cause}`:\n{output}"
        self.notes.append(f"{verdict}: {result.warning}".removesuffix(": "))

    def expect_failure(self, result: Result, cause: str) -> None:
        """Also require the cause in the log or a finished run within a minute, and a command that works."""
        self.expect(result, "fail", cause)
        shown_at = next((at for at, line in result.log if re.search(cause, line)), result.log[-1][0])
        seconds = round(shown_at - self._attempted_at())
        self.notes.append(f"the cause appeared after {seconds} seconds")
        assert seconds <= CAUSE_SECONDS, "the cause appeared too late"
        if "has deleted that Job" not in result.warning:
            self.shell(re.search("`(kubectl .*?)`", result.warning)[1])

    def _attempted_at(self) -> float:
        """Return when the latest sync, or else its first Pod, was created. No failure can be known before that."""
        synced = self.argocd.application(self.namespace)["status"]["operationState"]["startedAt"]
        created = (pod["metadata"]["creationTimestamp"] for pod in self._pods())
        first = min((each for each in created if each >= synced), default=synced)
        return datetime.fromisoformat(first).timestamp()

    def _pods(self) -> list[Any]:
        return self.argocd.api.get(f"/api/v1/namespaces/{self.namespace}/pods")["items"]

    def await_container(self, state: str, restarts: int) -> None:
        def is_reached() -> bool:
            statuses = (each for pod in self._pods() for each in pod["status"].get("containerStatuses", ()))
            return any(state in each["state"] and each["restartCount"] >= restarts for each in statuses)

        self.argocd.until(is_reached, self.namespace)

    def record(self, workload: Any, suffix: str = "") -> None:
        if self.records:
            record(self.case + suffix, self.argocd, self.namespace, workload["kind"], workload["metadata"]["name"])


def failure(trial: Trial, *, cause: str, objects: Sequence[Any]) -> None:
    """Replace a healthy workload with a broken one, the first of `objects`. nyl must wait for its whole timeout."""
    kind = objects[0]["kind"]
    trial.begin(service(kind="Deployment" if kind == "Job" else kind, ready_after=0))
    result = trial.publish(*objects, timeout="100s")
    trial.record(objects[0])
    trial.expect_failure(result, cause)
    assert "`timeout` of 1m40s is over" in result.warning, f"nyl failed early: {result.warning}"


def restricted_role(trial: Trial) -> None:
    """A role that cannot list Pods gets the workload's own status, and a hint."""
    trial.begin(service(ready_after=0))
    trial.argocd.api.grant("argocd", "applications", "get", "list", "patch")
    trial.argocd.api.grant(trial.namespace, "deployments", "get")
    trial.argocd.api.write_kubeconfig(trial.kubeconfig, GUEST)
    result = trial.publish(service(container("exit 7")), timeout="100s")
    trial.expect(result, "fail", r"Deployment web \(. of 2 Pods \w+\)\. To see the cause here, .* `list` Pods")
    trial.expect(trial.publish(service()), "pass")


def healthy(trial: Trial) -> None:
    """A rollout passes, and keeps its pass in a scale-up that does not finish."""
    workload = service(container(env=[{"name": "VERSION", "value": "2"}]))
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(workload, hook("true")), "pass")
    trial.record(workload)
    trial.record(hook("true"), "-hook")
    trial.expect(trial.run("verify"), "pass")
    trial.shell(f"kubectl -n {trial.namespace} create quota pods --hard=pods=1")
    trial.shell(f"kubectl -n {trial.namespace} scale deployment/web --replicas=2")
    trial.argocd.wait_until_synced(trial.namespace, health="Progressing")
    trial.expect(trial.run("verify"), "pass", "is Progressing")


def late_database(trial: Trial) -> None:
    """A container that crashes three times and then runs passes, and keeps its pass despite these restarts."""
    script = f"echo >> /runs/log; [ $(wc -l < /runs/log) -gt 3 ] && {SERVE}"
    workload = service(container(script, volumeMounts=[RUNS]), volumes=[RUNS_VOLUME])
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(workload), "pass")
    trial.await_container("running", restarts=3)
    trial.record(workload)
    trial.expect(trial.run("verify"), "pass", "^$")


def crash_loop(trial: Trial) -> None:
    """Without `minReadySeconds`, a worker passes. `verify` withdraws that, whether it finds it running or stopped."""
    main = container(f"until [ -e /runs/crash ]; do sleep 1; done; sleep 20; {CRASH}", volumeMounts=[RUNS])
    workload = service(main, ready_after=0, volumes=[RUNS_VOLUME])
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(workload), "pass")
    trial.shell(f"kubectl -n {trial.namespace} exec deployment/web -- touch /runs/crash")
    trial.await_container("running", restarts=3)
    trial.record(workload, "-running")
    trial.expect(trial.run("verify"), "fail", "exited with code 7; 3 restarts")
    trial.record(workload, "-stopped")
    trial.expect(trial.run("verify"), "fail", "exited with code 7; . restarts")
    trial.publication(attestations=HEALTHY, timeout="40s").commit()
    trial.await_container("running", restarts=4)
    trial.expect(trial.run("reconcile", *REAPPLY), "fail", "exited with code 7; 4 restarts")


def slow_crash_loop(trial: Trial) -> None:
    """A container whose third run crashed after 80 seconds does not pass until its fourth has lasted twice as long."""
    script = f"echo >> /runs/log; case $(wc -l < /runs/log) in 3) sleep 80;; 4) {SERVE};; esac; {CRASH}"
    workload = service(container(script, volumeMounts=[RUNS]), ready_after=0, volumes=[RUNS_VOLUME])
    trial.begin(workload)
    trial.await_container("running", restarts=2)
    trial.await_container("running", restarts=3)
    trial.expect(trial.publish(workload, timeout="80s", options=REAPPLY), "fail", "exited with code 7; 3 restarts")
    trial.record(workload)
    trial.expect(trial.run("verify"), "fail", "exited with code 7; 3 restarts")
    trial.expect(trial.publish(workload, options=REAPPLY), "pass", "^$")


def worker(trial: Trial) -> None:
    """A container that regularly exits with 0 passes, and keeps its pass after three restarts."""
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(service(container("sleep 70"), ready_after=0)), "pass", "^$")
    for restarts in (1, 2, 3):
        trial.await_container("running", restarts)
    trial.expect(trial.run("verify"), "pass")


def short_timeout(trial: Trial) -> None:
    """A healthy rollout passes if its timeout ends before the new container is a minute old."""
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(service(container("sleep inf"), ready_after=0), timeout="1m"), "pass", "^$")


def migration(trial: Trial) -> None:
    """A failed migration fails before the timeout, and blocks neither the rollback nor its fix."""
    trial.begin(service(ready_after=0))
    trial.expect(trial.publish(service(), hook("true")), "pass")
    previous = trial.git("rev-parse", "HEAD")
    update = service(container(env=[{"name": "VERSION", "value": "2"}]))
    result = trial.publish(update, hook(CRASH))
    trial.expect_failure(result, r"Job migrate \(container migrate exited with code 7")
    assert "failed to sync" in result.warning, result.warning
    trial.expect(trial.run("reconcile", "--source", previous), "pass")
    trial.expect(trial.publish(update, hook("echo corrected"), options=["--end-rollback"]), "pass")


def failed_hook(trial: Trial) -> None:
    """Without a retry, the hook's Pod remains."""
    trial.group(syncPolicy=AUTOMATED | {"retry": {"limit": 0}})
    trial.begin(service(ready_after=0))
    result = trial.publish(service(), hook(CRASH))
    trial.expect_failure(result, r"failed to sync.*Job migrate \(container migrate exited with code 7\)")
    trial.record(hook(CRASH))


def fails_with(cause: str, *objects: Any) -> Callable[[Trial], None]:
    return partial(failure, cause=cause, objects=objects)


FAILING_PROBE = {"exec": {"command": ["sh", "-c", CRASH]}, "periodSeconds": 2}
SECRET_VOLUME = {"volumes": [{"name": "keys", "secret": {"secretName": "payments"}}]}
NO_PODS = resource("ResourceQuota", "pods", {"hard": {"pods": "0"}}, "v1")
CASES: dict[str, Callable[[Trial], None]] = {
    # The longest cases start first.
    "slow-crash-loop": slow_crash_loop,
    "worker": worker,
    "crash-loop": crash_loop,
    "late-database": late_database,
    "migration": migration,
    "restricted-role": restricted_role,
    "crash": fails_with(r"Deployment web \(container web exited with code 7", service(container(CRASH))),
    "crash-after-ready": fails_with(
        "container web exited with code 7", service(container(f"sleep 10; {CRASH}"), ready_after=0)
    ),
    # Argo CD ignores a StatefulSet's `minReadySeconds`, so this one needs a probe.
    "stateful-set": fails_with(
        "container web exited with code 7", service(container(CRASH, readinessProbe=FAILING_PROBE), "StatefulSet")
    ),
    "daemon-set": fails_with("container web exited with code 7", service(container(CRASH), "DaemonSet")),
    "crash-before-hook": fails_with("is syncing.*exited with code 7", service(container(CRASH)), hook("", "PostSync")),
    "failed-hook": failed_hook,
    "init-crash": fails_with(
        "init container setup exited with code 7", service(initContainers=[container(CRASH, "setup")])
    ),
    "out-of-memory": fails_with(
        "OOMKilled", service(container("sleep 1; exec tail /dev/zero", resources={"limits": {"memory": "32Mi"}}))
    ),
    "missing-command": fails_with("executable file not found", service(container(command=["serve"]))),
    "missing-image": fails_with(f"{IMAGE}:missing.*not found", service(container(image=f"{IMAGE}:missing"))),
    "missing-secret": fails_with(
        'secret "payments" not found', service(container(envFrom=[{"secretRef": {"name": "payments"}}]))
    ),
    "missing-secret-volume": fails_with(
        'secret "payments" not found',
        service(container(volumeMounts=[{"name": "keys", "mountPath": "/keys"}]), **SECRET_VOLUME),
    ),
    "readiness-probe": fails_with("fails its readiness probe", service(container(readinessProbe=FAILING_PROBE))),
    "http-probe": fails_with(
        "fails its readiness probe: HTTP probe failed with statuscode: 404",
        service(container("exec httpd -f", readinessProbe={"httpGet": {"path": "/ready", "port": 80}})),
    ),
    "liveness-probe": fails_with(
        "after failing its liveness probe", service(container(livenessProbe=FAILING_PROBE), ready_after=30)
    ),
    "unschedulable": fails_with("Insufficient cpu", service(container(resources={"requests": {"cpu": "1000"}}))),
    "quota": fails_with("exceeded quota: pods", service(container("sleep inf")), NO_PODS),
    "missing-service-account": fails_with(
        'Job migrate .*serviceaccount "migrator" not found', hook("true", serviceAccountName="migrator"), service()
    ),
    "healthy": healthy,
    "short-timeout": short_timeout,
}


def run_case(name: str, *, records: bool) -> tuple[list[str], list[str]]:
    """Return a case's results and its problems."""
    with tempfile.TemporaryDirectory(prefix="nyl-soak-") as directory:
        trial = Trial(Path(directory), name, records=records)
        try:
            CASES[name](trial)
        except Exception:
            return trial.notes, [traceback.format_exc()]
        finally:
            trial.argocd.forget(trial.tmp)
            trial.argocd.api.request("DELETE", f"/api/v1/namespaces/{trial.namespace}")
        return trial.notes, []


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/soak pods", description="Check rollouts on a real node.")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"{', '.join(CASES)}; all of them by default")
    parser.add_argument("--workers", type=int, default=8, metavar="N", help="concurrent cases (default: 8)")
    parser.add_argument("--record", action="store_true", help="store the Pods' statuses for the quick tests")
    options = parser.parse_args()
    if unknown := sorted(set(options.cases) - set(CASES)):
        parser.error(f"unknown case {unknown[0]}; choose from {', '.join(CASES)}")
    findings = Findings(math.inf)
    tempfile.tempdir = str(ArgoCD().directory)  # It is removed with the node, and workers run no exit handlers.
    with ProcessPoolExecutor(options.workers, multiprocessing.get_context("fork")) as pool:
        names = {pool.submit(run_case, name, records=options.record): name for name in options.cases or CASES}
        for future in as_completed(names):
            notes, problems = future.result()
            print("\n  ".join([names[future], *notes]), flush=True)
            findings.add(names[future], problems)
    print(findings.summary)
    return 1 if findings.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
