"""The `healthy` attestation under a running Argo CD."""

import re
import signal
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.faults.crashes import kill
from tests.support.servers.argocd import ARGO
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.servers.kube_api import GUEST, definition
from tests.support.worlds.declarations import from_artifact
from tests.support.worlds.rollouts import AUTOMATED, claim, deployment, hook, resource

HEALTHY = [{"name": "healthy"}]
AFTER_ROLLOUT = [{"unit": "kubernetes", "attestations": ["healthy"], "rerun": True}]


def healthy(world):
    """Return the recorded result."""
    return world.report("status", "-e", "dev", exits=None).unit("kubernetes")["attestations"]["healthy"]["result"]


def warning(report):
    """Return the driver's only warning, with its fix."""
    (found,) = [each for each in report.diagnostics if "the rollout of" in each["message"]]
    return f"{found['message']} {found['fix']}"


def run_fix(world, text):
    """Run the kubectl command in a message."""
    world.shell(re.search("`(kubectl .*?)`", text)[1])


def verify(world, **options):
    return world.report("verify", "-e", "dev", **options)


def reapply(world, **options):
    return world.reconcile("--unit", "kubernetes", "--reapply", "--reason", "wait for Argo CD", **options)


def warning_within_timeout(world, text):
    """Publish with a short timeout until the warning contains `text`. A busy machine may need more time."""
    for seconds in (8, 20, 60):
        world.publication(attestations=HEALTHY, timeout=f"{seconds}s").commit()
        found = [each for each in reapply(world, exits=None).diagnostics if text in f"{each['message']} {each['fix']}"]
        if found:
            break
    world.publication(attestations=HEALTHY).commit()
    assert found, text
    return found[0]["message"]


def warning_at_timeout(world, text):
    """Like `warning_within_timeout`, for a rollout that only the timeout can end."""
    message = warning_within_timeout(world, text)
    assert re.search(r"`timeout` of (8s|20s|1m) is over", message)
    return message


def advance_branch(world):
    """Push a commit that nyl has not fetched, as another target's publication does."""
    other = world.clone("other", "--branch=deploy")
    (other / "other-target.yaml").write_text("")
    for arguments in (("add", "-A"), ("commit", "-qm", "Publish another target"), ("push", "-q")):
        world.git(*arguments, cwd=other)


def verify_until_healthy(world, argocd, **options):
    argocd.until(
        lambda: verify(world, **options).unit("kubernetes")["health"] == "healthy", world.catalog, world.of("web")
    )
    assert healthy(world) == "pass"


def image(world, argocd):
    return argocd.get("deployments", world.of("web"), "web")["spec"]["template"]["spec"]["containers"][0]["image"]


def test_an_image_is_promoted_only_after_a_healthy_rollout_and_a_smoke_test(world, argocd):
    def build(name):
        spec = {
            "context": {"path": "web"},
            "repository": f"{image_registry().address}/{world.name}/{name}",
            "platforms": ["linux/amd64"],
            "builder": {"tool": "buildah"},
            "env": {"passthrough": sorted(buildah_environment())},
        }
        world.write("web/Dockerfile", "FROM scratch\nCOPY . /\n").write("web/main", name)
        world.declare("units/image.yaml", resource("OciImage", "image", spec, "units.gitops.nyl/v1")).commit()

    world.environ |= buildah_environment()
    world.environment(
        "prod", source={"fromPromotion": {"path": "to-prod"}}, unitSelector={"matchLabels": {"in": "prod"}}
    )
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "evidence": "attested"}
    world.declare("path.yaml", resource("PromotionPath", "to-prod", path, "gitops.nyl/v1"))
    world.target(releaseInputs={"shop/web": {"image": from_artifact("image", "image", "/reference")}})
    world.release("web", deployment("{{ inputs.image }}"), inputs={"image": {"type": "string"}})
    world.publication(attestations=HEALTHY).unit("smoke", dependsOn=AFTER_ROLLOUT)
    build("broken")
    first = world.initialise("dev", "prod").reconcile(exits=2)
    assert first.verdicts() == {"image": "executed", "kubernetes": "executed", "smoke": "blocked"}
    assert f"the cluster has no Application argocd/{world.catalog}" in warning(first)
    world.git("fetch", "-q", "origin", "deploy")
    world.git("checkout", "-q", "FETCH_HEAD")
    run_fix(world, warning(first))
    world.git("checkout", "-q", "main")

    assert "Deployment web (ProgressDeadlineExceeded)" in warning_at_timeout(world, f"{world.of('web')} is Degraded")
    assert "NYL-ATTESTATION-FAILING" in world.reconcile(exits=3).codes
    assert verify(world, exits=3).unit("kubernetes")["health"] == "degraded"
    assert "NYL-PROMOTE-NO-EVIDENCE" in world.nyl("promote", "to-prod", exits=2).stderr

    build("slow")
    run = world.start("reconcile", "-e", "dev")
    argocd.until(lambda: "slow" in image(world, argocd), world.of("web"))
    advance_branch(world)
    argocd.refresh(world.of("web"))
    assert world.ran() == []
    argocd.settle("deployments", world.of("web"), "web")
    _, progress = run.communicate(timeout=120)
    assert (run.returncode, world.ran()) == (0, ["smoke"]), progress
    assert re.search(rf"Waiting for Argo CD \(. of 2 Applications healthy\): Application argocd/{world.name}", progress)
    assert world.git("rev-parse", "HEAD")[:7] in world.nyl("promote", "to-prod").stdout


@pytest.mark.long
def test_an_interrupted_wait_keeps_the_publication_and_verify_records_the_result(world, argocd):
    def waiting(version):
        world.release("web", deployment(version)).commit()
        run = world.start("reconcile", "-e", "dev")
        argocd.until(lambda: image(world, argocd) == version, world.of("web"))
        return run

    world.release("web", deployment()).deploy("web")
    world.publication(attestations=HEALTHY).unit("smoke", dependsOn=AFTER_ROLLOUT).commit()
    assert world.reconcile(exits=2).verdicts() == {"kubernetes": "current", "smoke": "blocked"}
    assert verify(world).unit("kubernetes")["health"] == "healthy"
    assert world.reconcile().verdicts() == {"kubernetes": "current", "smoke": "executed"}

    # The old commit is Synced and Healthy until the refresh, and must not pass for the new one.
    run = waiting("slow:1")
    run.send_signal(signal.SIGINT)
    assert "run `nyl recover -e dev`, then record the result" in run.communicate(timeout=120)[1]
    world.nyl("recover", "-e", "dev")
    assert verify(world).unit("kubernetes")["health"] == "pending"
    assert healthy(world) == "pending"

    kill(waiting("slow:2"))
    world.nyl("lease", "break", "-e", "dev", "--reason", "the runner was killed")
    head = world.refs()["refs/heads/deploy"]
    warning_at_timeout(world, "is Progressing: Deployment web")
    assert healthy(world) == "fail"
    assert world.refs()["refs/heads/deploy"] == head

    argocd.settle("deployments", world.of("web"), "web")
    verify_until_healthy(world, argocd)

    world.publication(attestations=HEALTHY).cluster("elsewhere").commit()
    assert "check `live.context`" in warning(world.reconcile(exits=2))
    assert verify(world).unit("kubernetes")["health"] == "unknown"
    world.cluster().commit()
    assert world.reconcile().verdicts() == {"kubernetes": "executed", "smoke": "executed"}


@pytest.mark.long
def test_a_failed_hook_fails_the_rollout_and_its_fix_needs_a_manual_sync(world, argocd):
    web = world.of("web")
    world.group(syncPolicy=AUTOMATED | {"retry": {"limit": 1, "backoff": {"duration": "1s"}}})
    world.publication(attestations=HEALTHY).release("web", deployment()).deploy("web")
    world.release("web", deployment("web:2"), hook("PostSync", "broken")).commit()
    assert f"Application argocd/{web} failed to sync" in warning(world.reconcile(exits=3))
    assert (healthy(world), argocd.application(web)["status"]["health"]["status"]) == ("fail", "Healthy")

    world.release("web", deployment("web:2"), hook("PostSync")).commit()
    assert f"sync it manually with `argocd app sync argocd/{web}`" in warning(world.reconcile())
    assert healthy(world) == "pending"
    # That command sets this field through Argo CD's API server, which these tests do not run.
    argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"operation": {"sync": {}}})
    argocd.wait_until_synced(web)
    verify_until_healthy(world, argocd)


@pytest.mark.long
def test_a_reverted_migration_and_a_kept_volume_pass_but_a_rejected_manifest_fails(world, argocd):
    data = claim()
    data["metadata"]["annotations"] = {"argocd.argoproj.io/sync-options": "Prune=false"}
    world.group(syncPolicy=AUTOMATED | {"retry": {"limit": 1, "backoff": {"duration": "1s"}}})
    world.publication(attestations=HEALTHY).release("web", deployment(), data).deploy("web")

    def publish(*objects, exits=0):
        world.release("web", *objects).commit()
        return world.reconcile(exits=exits)

    assert "check Job hook" in warning(publish(deployment("web:2"), data, hook("PreSync", "broken"), exits=3))
    publish(deployment(), data)
    assert healthy(world) == "pass"

    publish(deployment())
    assert healthy(world) == "pass"
    assert argocd.get("persistentvolumeclaims", world.of("web"), "data")

    rejected = deployment()
    rejected["spec"]["replicas"] = -1
    world.release("web", rejected)
    # Argo CD rejects the manifest either in its comparison, which it repeats, or in a sync, which fails at once.
    warning_within_timeout(world, "spec.replicas: Invalid value")
    assert healthy(world) == "fail"


@pytest.mark.long
def test_a_degraded_rollout_may_recover_and_a_stuck_sync_is_named(world, argocd):
    web = world.of("web")
    world.publication(attestations=HEALTHY).release("web", deployment()).deploy("web")
    world.release("web", deployment("broken")).commit()
    run = world.start("reconcile", "-e", "dev")
    next(line for line in run.stderr if "is Degraded" in line)
    recovered = {"readyReplicas": 1, "availableReplicas": 1, "conditions": None}
    argocd.api.request("PATCH", f"/apis/apps/v1/namespaces/{web}/deployments/web/status", {"status": recovered})
    run.communicate(timeout=120)
    assert healthy(world) == "pass"

    world.publication().release("web", deployment("web:2"), hook("PostSync", "slow")).commit()
    world.reconcile()
    argocd.refresh(web)
    argocd.until(lambda: argocd.get("jobs", web, "hook"), web)
    world.release("web", deployment("web:3"), hook("PostSync"))
    warning_at_timeout(world, f"`argocd app terminate-op argocd/{web}`")
    assert healthy(world) == "fail"
    # That command sets this field through Argo CD's API server, which these tests do not run.
    argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"status": {"operationState": {"phase": "Terminating"}}})
    argocd.until(lambda: image(world, argocd) == "web:3", web)
    reapply(world)
    assert healthy(world) == "pass"


@pytest.mark.long
def test_a_new_crd_passes_before_argo_cds_own_refresh(world):
    # Argo CD can keep a new CRD's first health until it refreshes the Application, which it does every two minutes.
    world.publication(attestations=HEALTHY, timeout="90s").release("web", deployment()).deploy("web")
    world.release("web", deployment(), definition(f"{world.name}.example.com", "Widget", {})).commit()
    world.reconcile(timeout=150)
    assert healthy(world) == "pass"


@pytest.mark.long
def test_verify_revokes_a_pass_after_a_manual_rollback(world, argocd):
    web = world.of("web")

    def sync(**request):
        argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"operation": {"sync": request}})

    world.environment(
        "prod", source={"fromPromotion": {"path": "to-prod"}}, unitSelector={"matchLabels": {"in": "prod"}}
    )
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}, "evidence": "attested"}
    world.declare("path.yaml", resource("PromotionPath", "to-prod", path, "gitops.nyl/v1"))
    world.publication(attestations=HEALTHY).release("web", deployment()).initialise("dev", "prod").reconcile()
    world.bootstrap()
    argocd.wait_until_synced(world.catalog, web)
    first = world.refs()["refs/heads/deploy"]
    world.group(syncPolicy={}).release("web", deployment("web:2")).commit()
    world.reconcile()
    sync()
    verify_until_healthy(world, argocd)

    sync(revision=first)
    argocd.until(lambda: "has no automated sync" in str(verify(world).diagnostics), web)
    assert healthy(world) == "pending"
    assert "NYL-PROMOTE-NO-EVIDENCE" in world.nyl("promote", "to-prod", exits=2).stderr


@pytest.mark.long
def test_an_old_status_passes_only_if_argo_cd_is_known_to_be_running(world, argocd):
    web, settings = world.of("web"), "/api/v1/namespaces/argocd/configmaps/argocd-cm"

    def age(**duration):
        reconciled = (datetime.now(UTC) - timedelta(**duration)).strftime("%Y-%m-%dT%H:%M:%SZ")
        status = {"reconciledAt": reconciled, "operationState": None}
        argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"status": status})

    def verified():
        return verify(world).unit("kubernetes")["health"], healthy(world)

    world.publication(attestations=HEALTHY).release("web", deployment()).deploy("web")
    argocd.annotate(web, "argocd.argoproj.io/skip-reconcile", "true")
    head = world.refs()["refs/heads/deploy"]
    age(minutes=7)
    argocd.api.grant("argocd", "applications", "list")
    argocd.api.write_kubeconfig(world.kubeconfig, GUEST)
    reapply(world)
    assert (healthy(world), world.refs()["refs/heads/deploy"]) == ("pass", head)

    age(hours=2)
    assert verified() == ("unknown", "pass")
    argocd.api.grant("argocd", "configmaps", "get")
    assert verified() == ("unknown", "pending")
    argocd.api.request("PATCH", settings, {"data": {"timeout.reconciliation": "0s"}})
    without_interval = verified()
    argocd.api.request("PATCH", settings, {"data": None})
    assert without_interval == ("healthy", "pass")

    argocd.api.write_kubeconfig(world.kubeconfig)
    warning_at_timeout(world, "has no status newer than")
    assert healthy(world) == "pending"
    argocd.annotate(web, "argocd.argoproj.io/skip-reconcile", "false")
    assert verified() == ("healthy", "pass")


@pytest.mark.long
def test_an_unchanged_application_passes_and_removals_wait_for_their_confirmation(world, argocd):
    web, old = world.of("web"), world.of("old")
    world.publication(attestations=HEALTHY).release("web", deployment()).release("old", deployment()).deploy(
        "web", "old"
    )
    advance_branch(world)
    # An Application that was adopted in sync has never had an operation.
    argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"status": {"operationState": None}})
    argocd.refresh(web)
    assert argocd.application(web)["status"]["sync"]["revision"] == world.refs()["refs/heads/deploy"]
    # A new mirror has only the branch's head, but the catalog is still at the commit before it.
    verify_until_healthy(world, argocd, environ={"NYL_CACHE_DIR": str(world.tmp / "cache")})

    world.remove("applications/shop/old.yaml").commit()
    stopped = warning(world.reconcile())
    assert f"Application argocd/{old} awaits confirmation to delete Namespace {old}" in stopped
    assert healthy(world) == "pending"
    run_fix(world, stopped)
    argocd.until(lambda: argocd.application(old) is None, old)
    verify_until_healthy(world, argocd)

    watching = {"strategy": "observe", "duration": "5m"}
    world.publication(teardownWait=watching, approval={"mode": "manual", "bind": "plan"}).commit()
    world.reconcile()
    digest = world.plan("--teardown", "--all").unit("kubernetes")["changeDigest"]
    run = world.start("teardown", "-e", "dev", "--unit", "kubernetes", "--approve", f"kubernetes={digest}")
    argocd.until(lambda: "deletionTimestamp" in argocd.application(web)["metadata"], world.catalog)
    argocd.confirm_deletion(web)
    _, progress = run.communicate(timeout=120)
    assert run.returncode == 0, progress
    assert f"observed: 2 Applications (argocd/{old}, argocd/{web}) are gone" in world.message()


@pytest.mark.long
def test_observe_waits_for_an_application_whose_earlier_removal_is_stuck(world, argocd):
    web = world.of("web")
    world.publication(teardownWait={"strategy": "observe"}).release("web", deployment()).deploy("web")
    world.remove("applications/shop/web.yaml").commit()
    world.reconcile()
    argocd.refresh(world.catalog)
    argocd.until(lambda: "deletionTimestamp" in argocd.application(web)["metadata"], world.catalog)

    waits = world.report("teardown", "-e", "dev", "--unit", "kubernetes", exits=2).unit("kubernetes")["detail"]
    assert f"for Argo CD to remove 1 Application (argocd/{web}); Application argocd/{web} awaits confirmation" in waits
    assert argocd.get("deployments", web, "web")
    run_fix(world, waits)
    argocd.until(lambda: web not in str(argocd.application(world.catalog)["status"]["resources"]), world.catalog, web)
    assert world.report("teardown", "-e", "dev", "--unit", "kubernetes").verdicts() == {"kubernetes": "removed"}
    assert argocd.get("deployments", web, "web") is None
