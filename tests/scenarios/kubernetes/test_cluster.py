"""`nyl diff` and `nyl apply` against a real API server."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.kubernetes.project import CLUSTER
from tests.support.servers.kube_api import GUEST, KubeApi, definition, reserved_port
from tests.support.worlds.trees import WEB, TreeWorld

pytestmark = pytest.mark.long

HELM, ARGO = "helm.sh/hook", "argocd.argoproj.io/hook"


class Site:
    """A project whose Release has a namespace that does not exist yet."""

    def __init__(self, directory: Path, api: KubeApi) -> None:
        self.world, self.api, self.namespace = TreeWorld(directory), api, api.unique_name()
        self.kubeconfig = Path(self.world.environ["HOME"]) / ".kube/config"
        self.core = f"/api/v1/namespaces/{self.namespace}"
        api.write_kubeconfig(self.kubeconfig)

    def release(self, *objects: dict[str, Any]) -> Site:
        metadata = {"name": "web", "namespace": self.namespace}
        release = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": metadata}
        self.world.write(WEB, yaml.safe_dump_all([release, *objects]))
        return self

    def apply(self, *options: str, exits: int = 0) -> Any:
        return self.world.nyl("apply", "--target", "prod", WEB, *options, exits=exits)

    def diff(self, *options: str, exits: int) -> Any:
        return self.world.nyl("diff", "--target", "prod", WEB, "--detailed-exitcode", *options, exits=exits)

    def uids(self) -> dict[str, str]:
        paths = (f"/apis/batch/v1/namespaces/{self.namespace}/jobs", f"{self.core}/configmaps")
        items = [item["metadata"] for path in paths for item in self.api.get(path)["items"]]
        return {item["name"]: item["uid"] for item in items}


@pytest.fixture
def site(tmp_path: Path, kube_api: KubeApi) -> Site:
    return Site(tmp_path, kube_api)


def config_map(name: str, **data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def pod(name: str, annotations: dict[str, str], image: str = "x:1") -> dict[str, Any]:
    metadata = {"generateName" if name.endswith("-") else "name": name, "annotations": annotations}
    spec = {"restartPolicy": "Never", "containers": [{"name": "c", "image": image}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def job(name: str, annotations: dict[str, str], image: str = "x:1") -> dict[str, Any]:
    template = pod(name, annotations, image)
    return {**template, "apiVersion": "batch/v1", "kind": "Job", "spec": {"template": {"spec": template["spec"]}}}


def test_objects_in_a_new_namespace_are_shown_as_new_with_secrets_masked(site: Site) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"key": "hunter2"}}
    shown = site.release(config_map("one", k="a"), secret).diff(exits=2).stdout
    assert "+  k: a\n" in shown
    assert "hunter2" not in shown
    assert "create it before" in site.world.nyl("diff", WEB).stderr
    assert site.api.get(site.core) is None
    site.apply()
    assert site.diff(exits=0).stdout == ""


def test_drift_is_shown_and_overwritten_only_with_force(site: Site) -> None:
    site.release(config_map("one", k="a")).apply()
    site.api.request("PATCH", f"{site.core}/configmaps/one", {"data": {"k": "edited"}})
    assert "-  k: edited\n+  k: a\n" in site.diff(exits=2).stdout
    assert "nyl apply --force-conflicts" in site.apply(exits=1).stderr
    site.apply("--force-conflicts")
    live = site.api.get(f"{site.core}/configmaps/one")
    assert (live["data"], [entry["manager"] for entry in live["metadata"]["managedFields"]]) == ({"k": "a"}, ["nyl"])


def test_objects_applied_by_kubectl_are_updated_without_conflicts(site: Site) -> None:
    rendered = site.release(config_map("one", k="a", old="a")).world.nyl("render", "--target", "prod", WEB).stdout
    command = ["kubectl", "apply", "--server-side", "-f", "-"]
    subprocess.run(command, input=rendered, text=True, env=site.world.environ, check=True)
    site.release(config_map("one", k="b")).apply()
    assert site.api.get(f"{site.core}/configmaps/one")["data"] == {"k": "b"}


def test_custom_resources_follow_their_definition_and_use_the_release_namespace(site: Site) -> None:
    group = f"{site.namespace}.example.com"
    widget = {"apiVersion": f"{group}/v1", "kind": "Widget", "metadata": {"name": "w"}}
    site.api.create_namespace(site.namespace)
    assert "/w (new)" in site.release(widget, definition(group, "Widget", {})).diff(exits=2).stdout
    site.apply()
    site.release({**widget, "size": 1}, definition(group, "Widget", {"size": {"type": "integer"}}))
    assert "+size: 1\n" in site.diff(exits=2).stdout
    assert "NYL-KIND-SCOPE-UNKNOWN" not in site.release({**widget, "metadata": {"name": "alone"}}).apply().stderr
    assert len(site.api.get(f"/apis/{group}/v1/namespaces/{site.namespace}/widgets")["items"]) == 2


def test_upgrade_hooks_are_replaced_but_install_hooks_and_data_are_kept(site: Site) -> None:
    data = {**config_map("data"), "metadata": {"name": "data", "annotations": {HELM: "pre-upgrade"}}}
    site.release(job("migrate", {HELM: "pre-upgrade"}), job("seed", {HELM: "post-install"}), data).apply()
    before = site.uids()
    site.release(job("migrate", {HELM: "pre-upgrade"}, "x:2"), job("seed", {HELM: "post-install"}, "x:2"), data)
    assert "/migrate (replaced)" in site.diff(exits=2).stdout
    site.apply()
    assert [name for name, uid in site.uids().items() if uid != before[name]] == ["migrate"]


def test_only_install_upgrade_and_sync_hooks_are_applied_in_order(site: Site) -> None:
    hooks = {
        "run-weighted": {HELM: "pre-install", f"{HELM}-weight": "-5"},
        "run-migrate": {HELM: "pre-delete, Pre-Upgrade"},
        "run-plain": {},
        "run-last": {ARGO: "PostSync", HELM: "test"},
        "skip-uninstall": {HELM: "pre-delete"},
        "skip-test": {HELM: "test-success,post-rollback"},
        "skip-failure": {ARGO: "SyncFail"},
        "skip-install": {ARGO: "Skip", HELM: "pre-install"},
    }
    assert "skip-" not in site.release(*(job(*hook) for hook in hooks.items())).diff(exits=2).stdout
    result = site.apply()
    assert result.stdout.splitlines()[1:] == [f"job.batch/{name} serverside-applied" for name in list(hooks)[:4]]
    assert "NYL-HOOKS-SKIPPED" in result.stderr
    assert [name for name in hooks if name in result.stderr] == list(hooks)[4:]


def test_a_hook_with_a_generated_name_is_created_by_every_apply(site: Site) -> None:
    site.release(job("migrate-", {ARGO: "PreSync"})).apply()
    assert "created by every apply" in site.diff(exits=0).stdout
    assert "waiting for hook" in site.apply("--wait-for-hooks", "1s", exits=1).stderr
    assert len(site.uids()) == 2


@pytest.mark.parametrize(("phase", "exits"), [("Succeeded", 0), ("Failed", 1)])
def test_an_awaited_hook_must_succeed_before_later_objects_are_applied(site: Site, phase: str, exits: int) -> None:
    site.release(pod("migrate", {ARGO: "PreSync"}), config_map("one"))
    with ThreadPoolExecutor() as pool:
        applied = pool.submit(site.apply, "--wait-for-hooks", "2m", exits=exits)
        site.api.wait_for(f"{site.core}/pods/migrate")
        site.api.request("PATCH", f"{site.core}/pods/migrate/status", {"status": {"phase": phase}})
        applied.result()
    assert ("one" in site.uids()) == (phase == "Succeeded")


def test_removed_objects_are_reported_until_they_are_deleted(site: Site) -> None:
    site.release(config_map("one"), config_map("two")).apply()
    assert "NYL-OBJECTS-ORPHANED" not in site.apply("--only-kind", "Namespace").stderr
    assert "NYL-OBJECTS-ORPHANED" in site.release(config_map("one")).apply().stderr
    assert site.world.report("diff", WEB).json["details"]["orphaned"] == [f"ConfigMap {site.namespace}/two"]
    site.api.request("DELETE", f"{site.core}/configmaps/two")
    assert "NYL-OBJECTS-ORPHANED" not in site.diff(exits=0).stderr


def test_access_to_the_applied_kinds_in_the_context_namespace_is_enough(site: Site) -> None:
    site.api.create_namespace(site.namespace)
    site.api.grant(site.namespace, "jobs", "get", "create", "patch")
    site.api.write_kubeconfig(site.kubeconfig, GUEST)
    command = ["kubectl", "config", "set-context", "--current", "--namespace", site.namespace]
    subprocess.run(command, env=site.world.environ, check=True)
    world = site.release(job("once", {})).world
    world.write(WEB, (world.root / WEB).read_text().replace(f"  namespace: {site.namespace}\n", ""))
    assert "+kind: Job" in world.nyl("diff", WEB).stdout
    assert "NYL-KUBECTL-WARNED" in world.nyl("apply", WEB).stderr
    assert list(site.uids()) == ["once"]


def test_invalid_objects_unreachable_clusters_and_unknown_contexts_fail(site: Site) -> None:
    failed = site.release(config_map("one"), {**config_map("two"), "dta": {}}).apply(exits=1)
    assert "configmap/one serverside-applied" in failed.stdout
    assert ".dta" in site.diff(exits=1).stderr
    with reserved_port() as port:
        site.api.write_kubeconfig(site.kubeconfig, port=port)
        assert "NYL-KUBECTL-FAILED" in site.diff(exits=1).stderr
    site.api.write_kubeconfig(site.kubeconfig)
    site.world.write("cluster.yaml", CLUSTER + "  live: {context: elsewhere}\n")
    assert "elsewhere" in site.world.report("apply", "--target", "prod", WEB, exits=1).diagnostics[-1]["message"]


def test_update_cluster_records_the_version_and_every_served_version_of_a_kind(site: Site) -> None:
    group, file = f"{site.namespace}.example.com", site.world.project / "cluster.yaml"
    site.api.define(definition(group, "Widget", {}))
    assert "NYL-KUBECTL-FAILED" in site.world.nyl("update", "cluster", "prod", "--context", "absent", exits=1).stderr
    assert file.read_text() == CLUSTER
    assert "updated cluster.yaml" in site.world.nyl("update", "cluster", "prod").stdout
    recorded = yaml.safe_load(file.read_text())["spec"]["kubernetes"]
    assert site.api.get("/version")["gitVersion"].startswith(recorded["kubeVersion"])
    autoscalers = {f"autoscaling/{version}/HorizontalPodAutoscaler" for version in ("v1", "v2")}
    assert {"v1", "v1/Pod", f"{group}/v1", f"{group}/v1/Widget", *autoscalers} <= {*recorded["apiVersions"]}
    assert not {"monitoring.coreos.com/v1", "apps/v1/Scale", "v1/Binding"} & {*recorded["apiVersions"]}
