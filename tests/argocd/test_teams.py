"""Follow the teams page, and deploy two teams to one cluster with the generated workflows."""

from base64 import b64encode

import pytest

from tests.support.actions.events import REPOSITORY
from tests.support.actions.hosting import Hosting
from tests.support.actions.summaries import printed_digests
from tests.support.kubernetes.github import kubeconfig_setup, serve_to_argocd
from tests.support.manual import code_block, run_script, steps
from tests.support.servers.kube_api import CONTEXT
from tests.support.worlds.rollouts import ClusterWorld, deployment, hook, resource

PAGE = "docs/integrations/teams.md"
RELEASES = "docs/kubernetes/releases.md"
TEAMS = ("payments", "search")
TARGETS = [f"{team}-{stage}" for team in TEAMS for stage in ("staging", "production")]
APPLY = "kubectl apply --server-side --force-conflicts --field-manager argocd-controller -f -"


@pytest.fixture
def github(tmp_path, argocd):
    world = ClusterWorld(tmp_path, argocd)
    world.shell(f"kubectl config rename-context {CONTEXT} main")
    secrets = {"KUBECONFIG_BASE64": b64encode(world.kubeconfig.read_bytes()).decode()}
    with serve_to_argocd(world) as host:
        world.git("remote", "set-url", "origin", host.server.url(REPOSITORY))
        yield Hosting(host, environment_secrets=dict.fromkeys(TARGETS, secrets), actions=kubeconfig_setup(tmp_path))


@pytest.mark.long
def test_one_teams_failed_rollout_and_its_rollback_do_not_stop_the_other_team(github, argocd):
    _follow_page(github)
    assert _versions(argocd) == {"payments": ["v1", "v1"], "search": ["v1", "v1"]}

    assert not _ship(github, "payments", "v2", test="broken")
    assert any("payments-staging-web failed to sync" in job.text for job in github.jobs if job.failed)
    assert _ship(github, "search", "v2"), github.log
    assert github.gates == ["search-staging", "search-production"]
    assert _versions(argocd) == {"payments": ["v2", "v1"], "search": ["v2", "v2"]}

    assert github.dispatch("nyl-operate", operation="rollback", environment="payments-staging", reason="Broken")
    assert _versions(argocd) == {"payments": ["v1", "v1"], "search": ["v2", "v2"]}
    assert _ship(github, "search", "v3"), github.log
    assert "`payments-staging` was paused" in github.api.comments[-1].body
    assert not _ship(github, "payments", "v3")
    assert _versions(argocd) == {"payments": ["v1", "v1"], "search": ["v3", "v3"]}

    assert github.dispatch("nyl-approve", environment="payments-staging", digests=printed_digests(github)), github.log
    assert _versions(argocd) == {"payments": ["v3", "v3"], "search": ["v3", "v3"]}


def _follow_page(github):
    """Run the page in the world's repository, and deploy it with a merge instead of from the terminal."""
    world = github.world.remove("nyl.toml")
    for script, _ in steps(PAGE):
        if not script.startswith("nyl reconcile"):
            run_script(script.replace("nyl init shop && cd shop", "nyl init"), world.root, world.environ)
    world.write("cluster.yaml", code_block(RELEASES, "# cluster.yaml") + "  live: {context: main}\n")
    for team in TEAMS:
        _share_cluster(world, team)
        _release(world, team, "v1")
    settings = (world.root / "nyl.toml").read_text()
    world.write("nyl.toml", settings.replace("[github]\n", '[github]\nsecrets = ["KUBECONFIG_BASE64"]\n'))
    world.nyl("update", "github")
    world.commit(push=False)
    assert github.merge(), github.log
    world.git("fetch")
    for target in TARGETS:
        stage = target.partition("-")[2]
        catalog = f"{target}/_nyl/catalog/application.argoproj.io/argocd/{target}-catalog.yaml"
        world.shell(APPLY, world.git("show", f"origin/deploy/{stage}:{catalog}"))
    world.argocd.wait_until_synced(*(f"{target}-web" for target in TARGETS))


def _share_cluster(world, team):
    """Declare the page's target and unit for a team, a second target, and the tutorial's group with its label."""
    example = code_block(PAGE, "apiVersion: k8s.gitops.nyl/v1").replace("payments", team)
    target = example.partition("---\n")[0]
    world.write(f"{team}.yaml", f"{example}---\n{target.replace('staging', 'production')}")
    group = code_block(RELEASES, "# applications/shop/_application-group.yaml").replace("shop-", "")
    group = group.replace("{name: shop}", "{name: shop, labels: {team: shop}}").replace("shop", team)
    world.write(f"applications/{team}/_application-group.yaml", group)


def _release(world, team, version, test="job"):
    """Declare a Deployment, and a hook with the image `test`."""
    release = resource("Release", "web", {}, "k8s.nyl/v1")
    release["metadata"]["namespace"] = team
    world.declare(f"applications/{team}/web.yaml", release, deployment(version), hook("PostSync", test))


def _ship(github, team, version, **options):
    """Plan and merge a pull request, and return whether the merge's run passed."""
    _release(github.world, team, version, **options)
    assert github.propose(), github.log
    return github.merge()


def _versions(argocd):
    """Return each team's live images in staging and production."""

    def image(namespace):
        return argocd.get("deployments", namespace, "web")["spec"]["template"]["spec"]["containers"][0]["image"]

    return {team: [image(f"{team}-staging"), image(f"{team}-production")] for team in TEAMS}
