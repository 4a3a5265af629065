"""The `healthy` attestation under a running Argo CD."""

import re
import signal

from tests.support.faults.crashes import kill
from tests.support.servers.argocd import ARGO
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.declarations import from_artifact
from tests.support.worlds.rollouts import AUTOMATED, deployment, hook, resource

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

    broken = world.reconcile("--unit", "kubernetes", "--reapply", "--reason", "wait for Argo CD")
    assert f"Application argocd/{world.of('web')} is Degraded" in warning(broken)
    assert "NYL-ATTESTATION-FAILING" in world.reconcile(exits=2).codes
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
    for seconds in (6, 15, 45):  # A busy machine may need more time to publish.
        world.publication(attestations=HEALTHY, timeout=f"{seconds}s").commit()
        timed_out = world.reconcile(exits=None)
        if timed_out.verdicts()["kubernetes"] != "failed":
            break
    assert timed_out.verdicts()["smoke"] == "blocked"
    assert "`timeout`" in warning(timed_out)
    assert world.refs()["refs/heads/deploy"] == head

    argocd.settle("deployments", world.of("web"), "web")
    verify_until_healthy(world, argocd)

    world.publication(attestations=HEALTHY).cluster("elsewhere").commit()
    assert "check `live.context`" in warning(world.reconcile(exits=2))
    assert verify(world).unit("kubernetes")["health"] == "unknown"
    world.cluster().commit()
    assert world.reconcile().verdicts() == {"kubernetes": "executed", "smoke": "executed"}


def test_a_failed_hook_fails_the_rollout_and_its_fix_needs_a_manual_sync(world, argocd):
    web = world.of("web")
    world.group(syncPolicy=AUTOMATED | {"retry": {"limit": 1, "backoff": {"duration": "1s"}}})
    world.publication(attestations=HEALTHY).release("web", deployment()).deploy("web")
    world.release("web", deployment("web:2"), hook("PostSync", "broken")).commit()
    assert f"Application argocd/{web} failed to sync" in warning(world.reconcile())
    assert (healthy(world), argocd.application(web)["status"]["health"]["status"]) == ("fail", "Healthy")

    world.release("web", deployment("web:2"), hook("PostSync")).commit()
    assert f"sync it manually with `argocd app sync argocd/{web}`" in warning(world.reconcile())
    assert healthy(world) == "pending"
    # That command sets this field through Argo CD's API server, which these tests do not run.
    argocd.api.request("PATCH", f"{ARGO}/applications/{web}", {"operation": {"sync": {}}})
    argocd.wait_until_synced(web)
    verify_until_healthy(world, argocd)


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
