"""Record the plan and comment of a merge that gives a generated ConfigMap a new hash. See test_generator.py."""

from tests.compatibility.recording import posted_comment
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.actions.events import pull_request
from tests.support.kubernetes.chart_projects import declare_publication, declare_release, declare_target, document
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.world import World

KUSTOMIZATION = "configMapGenerator: [{name: web, literals: [LEVEL=%s]}]\n"


def record(world: World, release: str) -> None:
    """Publish `LEVEL=info`, and merge `LEVEL=debug` without deploying it. Needs Kustomize on PATH."""
    fixture = FIXTURE / release / "generator"
    use_fixed_url(world)
    declare_target(world, "dev")
    declare_publication(world)
    spec = {"target": "dev", "approval": {"mode": "manual", "when": "destructive"}}
    world.write("units/kubernetes.yaml", document("units.gitops.nyl/v1", "KubernetesPublication", "kubernetes", **spec))
    declare_release(world, "web", "Kustomize", path="./web")
    world.write("web/kustomization.yaml", KUSTOMIZATION % "info").environment().initialise().reconcile()
    base = world.git("rev-parse", "HEAD")
    head = world.write("web/kustomization.yaml", KUSTOMIZATION % "debug").commit("Log more", push=False)
    event = pull_request(head, head=head, base=base)
    comment = posted_comment(world, event, Pull(head_sha=head), environment="dev", comment_key="plan")
    (fixture / "comment.md").write_text(comment)
    world.git("push", "-q", "origin", "HEAD:main")
    (fixture / "plan.json").write_text(world.plan().stdout)
