"""Argo CD delivers every published change, with the same result as a plain Application or kubectl."""

import json
import re
import uuid

import pytest
import yaml

from tests.support.kubernetes.adoption import application
from tests.support.servers.admission import mutating_webhook
from tests.support.servers.argocd import ARGO
from tests.support.servers.kube_api import definition
from tests.support.worlds.rollouts import BOOTSTRAP, ClusterWorld, deployment

KINDS = yaml.safe_load("""
Deployment:
  apiVersion: apps/v1
  spec: &workload
    selector: &selector {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec: {containers: [{name: web, image: 'web:1', readinessProbe: {tcpSocket: {port: 80}}}]}
StatefulSet:
  apiVersion: apps/v1
  spec:
    <<: *workload
    volumeClaimTemplates:
      - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
DaemonSet: {apiVersion: apps/v1, spec: *workload}
Job:
  apiVersion: batch/v1
  spec: &job {template: {spec: {restartPolicy: Never, containers: [{name: job, image: 'job:slow'}]}}}
CronJob: {apiVersion: batch/v1, spec: {schedule: '@daily', jobTemplate: {spec: *job}}}
Service: {apiVersion: v1, spec: {ports: [{port: 80}]}}
NetworkPolicy: {apiVersion: networking.k8s.io/v1, spec: {podSelector: *selector}}
Ingress: {apiVersion: networking.k8s.io/v1, spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}}
HorizontalPodAutoscaler:
  apiVersion: autoscaling/v2
  spec: {maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
PodDisruptionBudget: {apiVersion: policy/v1, spec: {selector: *selector, maxUnavailable: 1}}
ConfigMap: {apiVersion: v1, data: {a: a}}
Secret: {apiVersion: v1, data: {a: YQ==}}
Backup: {apiVersion: changes.example.com/v1, spec: {target: db}}
""")
CONTAINER = "spec.template.spec.containers.0"
FIELDS = [
    ("Deployment", "spec.replicas", 2, 0),
    ("Deployment", "spec.strategy.rollingUpdate.maxSurge", 2, "50%"),
    ("Deployment", f"{CONTAINER}.imagePullPolicy", "Never", "Always"),
    ("Deployment", f"{CONTAINER}.readinessProbe.failureThreshold", 5, 9),
    ("StatefulSet", "spec.updateStrategy.rollingUpdate.partition", 1, 2),
    ("StatefulSet", "spec.persistentVolumeClaimRetentionPolicy.whenDeleted", "Retain", "Delete"),
    ("DaemonSet", "spec.updateStrategy.rollingUpdate.maxUnavailable", 2, 3),
    ("CronJob", "spec.suspend", False, True),
    ("CronJob", "spec.concurrencyPolicy", "Forbid", "Replace"),
    ("Job", "spec.parallelism", 2, 0),
    ("Service", "spec.ports.0.targetPort", 8080, "http"),
    ("Service", "spec.internalTrafficPolicy", "Cluster", "Local"),
    ("NetworkPolicy", "spec.policyTypes", ["Egress"], ["Ingress", "Egress"]),
    ("Ingress", "spec.ingressClassName", "internal", "public"),
    ("HorizontalPodAutoscaler", "spec.minReplicas", 2, 3),
    ("PodDisruptionBudget", "spec.unhealthyPodEvictionPolicy", "IfHealthyBudget", "AlwaysAllow"),
    ("ConfigMap", "data.b", "b", ""),
    ("Secret", "data.b", "Yg==", "Yw=="),
    ("Backup", "spec.keep", 30, 0),
]
"""Each field has its own object, because another change to the same object would make Argo CD apply both."""
POD = "spec.template.spec"
REPLACED = {"metadata.annotations": {"argocd.argoproj.io/sync-options": "Force=true,Replace=true"}}
RELABELLED = {"spec.selector.matchLabels.app": "api", "spec.template.metadata.labels.app": "api"}
A, B = {"name": "A", "value": "a"}, {"name": "B", "value": "b"}
PORTS = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]
EDITS = {
    "image": ("Deployment", {}, {f"{CONTAINER}.image": "web:2"}),
    "variable": ("Deployment", {f"{CONTAINER}.env": [A, B]}, {f"{CONTAINER}.env": [B]}),
    "variable-order": ("Deployment", {f"{CONTAINER}.env": [A, B]}, {f"{CONTAINER}.env": [B, A]}),
    "variable-source": (
        "Deployment",
        {f"{CONTAINER}.env": [A]},
        {f"{CONTAINER}.env": [{"name": "A", "valueFrom": {"secretKeyRef": {"name": "a", "key": "a"}}}]},
    ),
    "probe-type": ("Deployment", {}, {f"{CONTAINER}.readinessProbe": {"httpGet": {"port": 80}}}),
    "limits": ("Deployment", {}, {f"{CONTAINER}.resources.limits": {"cpu": 0.5, "memory": "1024Mi"}}),
    "container-name": ("Deployment", {}, {f"{CONTAINER}.name": "app"}),
    "volume-type": (
        "Deployment",
        {f"{POD}.volumes": [{"name": "data", "emptyDir": {}}]},
        {f"{POD}.volumes": [{"name": "data", "configMap": {"name": "data"}}]},
    ),
    "replicas": ("Deployment", {"spec.replicas": 0}, {}),
    "strategy": ("Deployment", {}, {"spec.strategy.type": "Recreate"}),
    "selector": ("Deployment", REPLACED, REPLACED | RELABELLED),
    "stateful-image": ("StatefulSet", {}, {f"{CONTAINER}.image": "web:2"}),
    "tolerations": ("DaemonSet", {}, {f"{POD}.tolerations": [{"operator": "Exists"}]}),
    "job": ("Job", REPLACED, REPLACED | {f"{CONTAINER}.image": "job:slow-2"}),
    "resumed": ("CronJob", {"spec.suspend": True}, {}),
    "port": ("Service", {}, {"spec.ports.0.port": 8080}),
    "ports": ("Service", {}, {"spec.ports": PORTS}),
    "service-type": ("Service", {"spec.type": "NodePort"}, {}),
    "ingress-class": ("Ingress", {}, {"spec.ingressClassName": "public"}),
    "budget": ("PodDisruptionBudget", {}, {"spec.maxUnavailable": "50%"}),
    "label": ("ConfigMap", {"metadata.labels.team": "a"}, {}),
    "config-key": ("ConfigMap", {"data.b": "b"}, {}),
    "secret-key": ("Secret", {"data.b": "Yg=="}, {}),
    "new-field": ("Backup", {}, {"spec.keep": 30}),
}
"""An object's kind, and its fields before and after an edit. The last edit also adds its field to the CRD."""


@pytest.mark.long
def test_a_new_project_deploys_everyday_edits_as_a_plain_application_does(tmp_path, argocd):
    world = ClusterWorld(tmp_path, argocd).remove("nyl.toml")
    rendered, plain, url = f"{world.name}-nyl", f"{world.name}-plain", f"file://{world.origin}"
    world.git("remote", "set-url", "origin", url)
    world.nyl("init", "--kubernetes")
    # Argo CD's cache lags after a CRD changes, so self-healing would replace objects again while they are compared.
    group = world.root / "applications/example/_application-group.yaml"
    group.write_text(group.read_text().replace("selfHeal: true", "selfHeal: false"))
    policy = {"automated": {"prune": True}}
    release = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": {"name": rendered, "namespace": rendered}}
    source = {"repoURL": url, "targetRevision": "main", "path": "plain"}
    argocd.api.create_namespace(plain)

    previous = {}
    for is_edited in (False, True, False):
        world.declare("applications/example/hello.yaml", release, *_edited_objects(rendered, is_edited))
        world.declare("plain/objects.yaml", *_edited_objects(plain, is_edited)).commit()
        world.nyl("publish-tree")
        if not previous:
            catalog = "deploy/dev:dev/_nyl/catalog/application.argoproj.io/argocd/dev-catalog.yaml"
            world.shell(BOOTSTRAP, world.git("show", catalog, cwd=world.origin))
            argocd.api.request("POST", f"{ARGO}/applications", application(world, plain, source, syncPolicy=policy))
        else:
            argocd.refresh(rendered, plain)  # Both sync at the same time.
        argocd.wait_until_synced(rendered, plain, health="Progressing")
        live = _live_objects(world, rendered)
        assert live == _live_objects(world, plain)
        assert [name for name in EDITS if live[name] == previous.get(name)] == [], "each edit has arrived"
        previous = live


@pytest.mark.long
def test_fields_are_added_changed_and_removed_as_kubectl_does_it(world, argocd):
    web, twin = world.of("web"), world.of("twin")
    backup = {"type": "object", "properties": {"target": {"type": "string"}, "keep": {"type": "integer", "default": 7}}}
    argocd.api.define(definition("changes.example.com", "Backup", {"spec": backup}))
    argocd.api.create_namespace(twin)
    world.remove("units")

    for step, index in enumerate((None, 0, 1, None)):
        objects = [_object(number, *field, index=index) for number, field in enumerate(FIELDS)]
        # Argo CD 3.4.3 removes a Secret's key only together with another change, as the manual explains.
        next(item for item in objects if item["kind"] == "Secret")["metadata"]["labels"] = {"step": str(step)}
        world.release("web", *objects).commit()
        world.nyl("publish-tree")
        if step == 0:
            world.bootstrap()
        world.shell(f"kubectl apply --server-side -n {twin} -f -", yaml.safe_dump_all(objects))
        argocd.wait_until_synced(web, health="Progressing")  # No controller writes an Ingress's status.
        assert _contents(world, web) == _contents(world, twin)


@pytest.mark.long
def test_webhooks_and_ignored_fields_stay_synced(world, argocd):
    web, edited = world.of("web"), world.of("edited")
    pod = "/spec/template/spec"
    patches = {
        "adds": lambda: {"op": "add", "path": f"{pod}/priorityClassName", "value": "high"},
        "changes": lambda: {"op": "replace", "path": f"{pod}/containers/0/image", "value": "mirror/web:1"},
        "injects": lambda: {"op": "add", "path": f"{pod}/containers/-", "value": {"name": "proxy", "image": "proxy"}},
        "varies": lambda: {"op": "add", "path": f"{pod}/subdomain", "value": f"x{uuid.uuid4().hex}"},
    }
    patches["ignored"] = patches["varies"]

    def mutate(found):
        is_injected = len(found["spec"]["template"]["spec"]["containers"]) > 1
        return [] if is_injected else [patches[found["metadata"]["name"]]()]

    def ignoring(**rule):
        return {"applicationOverride": {"spec": {"ignoreDifferences": [{"group": "apps", "kind": "*", **rule}]}}}

    def differing(name):
        argocd.refresh(name)
        return [item["name"] for item in argocd.application(name)["status"]["resources"] if item["status"] != "Synced"]

    customization = {"allowedPaths": ["spec.ignoreDifferences"]}
    world.remove("units").group(syncPolicy={"automated": {}}, releaseCustomization=customization)
    agent = deployment(name="ignored") | {"kind": "DaemonSet"}
    objects = [deployment(name=name) for name in patches]
    world.release("web", *objects, agent, argocd=ignoring(name="ignored", jsonPointers=[f"{pod}/subdomain"]))
    world.release("edited", deployment(), argocd=ignoring(managedFieldsManagers=["kubectl-set"])).commit()
    world.nyl("publish-tree")

    with mutating_webhook(argocd.api, web, mutate):
        world.bootstrap()
        argocd.wait_until_synced(edited)
        world.shell(f"kubectl -n {edited} set image deployment/web web=web:2")
        argocd.until(lambda: "history" in argocd.application(web).get("status", {}), web)
        assert differing(web) == ["varies"]
        assert differing(edited) == []


def _object(number, kind, path, *values, index):
    """Build an object whose field at `path` has one of the values, or is absent if `index` is None."""
    return _with_fields(kind, f"field-{number}", {} if index is None else {path: values[index]})


def _with_fields(kind, name, fields):
    found = json.loads(json.dumps({"kind": kind, "metadata": {"name": name}, **KINDS[kind]}))
    for path, value in fields.items():
        *parents, key = path.split(".")
        parent = found
        for segment in parents:
            parent = parent[int(segment)] if segment.isdigit() else parent.setdefault(segment, {})
        parent[key] = value
    return found


def _edited_objects(namespace, is_edited):
    """Build the objects before or after the edits. Each namespace has its own CRD."""
    group = f"{namespace}.example.com"
    *objects, backup = (_with_fields(kind, name, new if is_edited else old) for name, (kind, old, new) in EDITS.items())
    fields = {"target": {"type": "string"}} | ({"keep": {"type": "integer"}} if is_edited else {})
    crd = definition(group, "Backup", {"spec": {"type": "object", "properties": fields}})
    return [*objects, crd, backup | {"apiVersion": f"{group}/v1"}]


def _live_objects(world, namespace):
    """Return the objects by name, without their namespace and the values that the API server allocates."""
    kinds = ",".join(KINDS).replace("Backup", f"backups.{namespace}.example.com")
    objects = {}
    for item in json.loads(world.shell(f"kubectl get {kinds} -n {namespace} -o json"))["items"]:
        metadata = item["metadata"]
        declared = item | {"metadata": [metadata.get("labels"), metadata["annotations"]], "status": None}
        text = json.dumps(declared).replace(namespace, "NAMESPACE").replace(metadata["uid"], "UID")
        objects[metadata["name"]] = json.loads(re.sub(r'(?<="nodePort": )\d+|"\d+(\.\d+){3}"', "0", text))
    return objects


def _contents(world, namespace):
    """Return the objects' specs and data, without the values that the API server allocates."""
    kinds = ",".join(KINDS).replace("Backup", "backups.changes.example.com")
    contents = {}
    for item in json.loads(world.shell(f"kubectl get {kinds} -n {namespace} -o json"))["items"]:
        text = json.dumps(item.get("spec") or item["data"]).replace(item["metadata"]["uid"], "UID")
        content = {key: value for key, value in json.loads(text).items() if not key.startswith("clusterIP")}
        contents[item["kind"], item["metadata"]["name"]] = content
    assert len(contents) == len(FIELDS)
    return contents
