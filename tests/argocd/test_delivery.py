"""A green job means that the commit is live and tested: the generated workflows with OpenTofu and Argo CD."""

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.kube_api import CONTEXT
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.rollouts import AUTOMATED, BOOTSTRAP, ClusterWorld, deployment, resource

STAGES = ["staging", "production"]
UNITS = "units.gitops.nyl/v1"
ENVIRONMENT = "{{ environment.metadata.name }}"
CLUSTER = {"optional": ["KUBECONFIG"]}
DATABASE = """\
terraform {
  backend "local" {}
}
resource "terraform_data" "server" { input = "SIZE" }
output "host" { value = "db.internal" }
"""
SMOKE = """\
ready=$(kubectl get deployment web -n "$1" -o 'jsonpath={.status.readyReplicas}')
[ "$ready" = 1 ] && result=pass || result=fail
echo "{\\"responds\\": \\"$result\\"}" > "$NYL_ATTESTATIONS"
"""


class Shop(ClusterWorld):
    """Merges deploy `staging` and then `production`. `archive` has only a database, and is promoted from `staging`.

    Each stage has a target, an Application and a namespace that start with `<name>-<stage>`.
    """

    def __init__(self, tmp, argocd):
        super().__init__(tmp, argocd)
        self.remove("nyl.toml").nyl("init", "--github")
        self.remove("units").remove("environments")
        self._declare_environments()
        self._declare_cluster()
        self.database("small").web().publication().smoke_test()
        self.nyl("update", "github")

    def database(self, size):
        spec = {"source": {"path": "database"}, "backend": {"path": f"{self.tmp}/{ENVIRONMENT}.tfstate"}}
        unit = resource("OpenTofu", "database", spec | {"outputs": {"host": {"type": "string"}}}, UNITS)
        unit["metadata"]["labels"] = {"tier": "data"}
        return self.declare("units/database.yaml", unit).write("database/main.tf", DATABASE.replace("SIZE", size))

    def web(self, image="web:1", **cron_job):
        release = resource("Release", "web", {"inputs": {"host": {"type": "string"}}}, "k8s.nyl/v1")
        release["metadata"]["namespace"] = "shop"
        container = {"name": "report", "image": "report:1", "args": ["{{ inputs.host }}"]}
        job = {"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}}
        report = resource("CronJob", "report", {"schedule": "0 0 1 1 *", "jobTemplate": job, **cron_job}, "batch/v1")
        return self.declare("applications/shop/web.yaml", release, deployment(image), report)

    def publication(self, **spec):
        spec |= {"target": f"{self.name}-{ENVIRONMENT}", "attestations": [{"name": "healthy"}], "env": CLUSTER}
        unit = resource("KubernetesPublication", "kubernetes", spec, UNITS)
        return self.declare("units/kubernetes.yaml", unit)

    def smoke_test(self):
        return self.unit(
            "smoke",
            script=SMOKE,
            arguments=[f"{self.name}-{ENVIRONMENT}"],
            dependsOn=[{"unit": "kubernetes", "attestations": ["healthy"], "rerun": True}],
            attestations=[{"name": "responds"}],
            env=CLUSTER,
            idempotent=True,
        )

    def bootstrap(self):
        for target in (f"{self.name}-{stage}" for stage in STAGES):
            path = f"{target}/_nyl/catalog/application.argoproj.io/argocd/{target}-catalog.yaml"
            self.shell(BOOTSTRAP, self.git("show", f"deploy/{target}:{path}", cwd=self.origin))
            self.argocd.wait_until_synced(f"{target}-catalog", f"{target}-web")

    def live(self, kind, name, field):
        """Return a field of an object in each stage."""
        return [
            self.shell(f"kubectl get {kind} {name} -n {self.name}-{stage} -o 'jsonpath={{{field}}}'")
            for stage in STAGES
        ]

    def images(self):
        return self.live("deployment", "web", ".spec.template.spec.containers[0].image")

    def _declare_environments(self):
        settings = (self.project / "nyl.toml").read_text()
        self.write("nyl.toml", f"{settings}\n[github]\nstages = {STAGES}\n")
        for stage in STAGES:
            self.environment(stage)
        promoted = {"fromPromotion": {"path": "to-archive"}}
        self.environment("archive", source=promoted, unitSelector={"matchLabels": {"tier": "data"}})
        path = {"from": {"environment": "staging"}, "to": {"environment": "archive"}, "evidence": "attested"}
        self.declare("promotions.yaml", resource("PromotionPath", "to-archive", path, "gitops.nyl/v1"))

    def _declare_cluster(self):
        cluster = {
            "destination": {"server": "https://kubernetes.default.svc"},
            "kubernetes": {"kubeVersion": "v1.34.3"},
            "live": {"context": CONTEXT},
        }
        group = {"syncPolicy": AUTOMATED, "applicationNameTemplate": "{{ target.metadata.name }}-{{ release.name }}"}
        group["destinationNamespace"] = "{{ target.metadata.name }}"
        self.declare(
            "cluster.yaml", resource("Cluster", "cluster", cluster), resource("ApplicationGroup", "shop", group)
        )
        for target in (f"{self.name}-{stage}" for stage in STAGES):
            spec = {
                "clusterRef": {"name": "cluster"},
                "publication": {"revision": f"deploy/{target}", "repository": {"repoURL": f"file://{self.origin}"}},
                "releaseInputs": {"shop/web": {"host": from_unit("database", "host")}},
            }
            self.declare(f"targets/{target}.yaml", resource("DeploymentTarget", target, spec))


@pytest.fixture
def shop(tmp_path, argocd):
    tools.tofu()
    return Shop(tmp_path, argocd).initialise(*STAGES, "archive")


@pytest.fixture
def github(shop):
    with serve_git_host(shop) as host:
        yield Hosting(host, machine={"KUBECONFIG": str(shop.kubeconfig)})


@pytest.mark.long
def test_a_merge_reaches_production_only_when_it_is_live_and_tested_in_staging(shop, github):
    def merge():
        """Return whether the run passed, the environments whose jobs started, and the smoke tests that ran."""
        shop.forget().commit(push=False)
        return github.merge(), github.gates, shop.ran()

    deployed = (True, STAGES, ["smoke", "smoke"])
    for stage in STAGES:  # Each waits for Argo CD, so one command would stop after the first.
        shop.reconcile("-e", stage, exits=2)
    shop.bootstrap()

    shop.web(suspend=True)
    assert merge() == deployed, github.log
    assert shop.live("cronjob", "report", ".spec.suspend") == ["true", "true"]
    shop.web()
    assert merge() == deployed, github.log
    assert shop.live("cronjob", "report", ".spec.suspend") == ["false", "false"]

    for seconds in (10, 30, 90):  # A busy machine may need more time until the rollout starts.
        shop.publication(timeout=f"{seconds}s").web(f"broken:{seconds}")
        assert merge() == (False, ["staging"], []), github.log
        if "Deployment web (ProgressDeadlineExceeded)" in github.log:
            break
    else:
        pytest.fail(f"The log does not name the Deployment:\n{github.log}")
    assert "error NYL-ATTESTATION-FAILED" in github.log
    assert shop.images() == [f"broken:{seconds}", "web:1"]

    shop.publication().web("web:2")
    assert merge() == deployed, github.log
    assert shop.images() == ["web:2", "web:2"]

    shop.database("large")
    assert merge() == deployed, github.log
    assert github.dispatch("nyl-promote", path="to-archive"), github.log
    for environment in (*STAGES, "archive"):
        assert '"large"' in (shop.tmp / f"{environment}.tfstate").read_text()
