"""The objects that a preview may publish, and the changes that let Argo CD delete them."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog.options import SYNC_OPTIONS
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.rendering.previews import PreviewScope

AT = Location("web.yaml", 1)
HELM, ARGO = "helm.sh/hook", "argocd.argoproj.io/hook"
INGRESS = "networking.k8s.io/v1/Ingress"
HTTP_ROUTE = "gateway.networking.k8s.io/v1/HTTPRoute"
ISTIO = "networking.istio.io/v1/VirtualService"
TRAEFIK = "traefik.io/v1alpha1/IngressRoute"


def manifest(kind="v1/ConfigMap", spec=None, **metadata):
    api_version, _, name = kind.rpartition("/")
    value = {"apiVersion": api_version, "kind": name, "metadata": {"name": "web-pr-7"} | metadata, "spec": spec}
    return Manifest(value, (), AT)


def published(*manifests, namespaces=("shop-pr-7",)):
    return PreviewScope("pr-7", ("kept-pr-7",)).manifests(manifests, namespaces, AT)


@pytest.mark.parametrize(
    ("namespace", "problem"),
    [("shop", "does not belong"), ("shop-pr-77", "does not belong"), ("kept-pr-7", "is `External`")],
)
def test_a_release_must_use_namespaces_that_are_deleted_with_the_preview(namespace, problem):
    with pytest.raises(NylError, match=problem):
        published(namespaces=("shop-pr-7", namespace))


@pytest.mark.parametrize(
    ("found", "problem"),
    [
        (manifest(namespace="shop"), "is in the namespace shop"),
        (manifest("rbac.authorization.k8s.io/v1/ClusterRole", namespace="shop-pr-7"), "is cluster-scoped"),
        (manifest("apiextensions.k8s.io/v1/CustomResourceDefinition"), "is cluster-scoped"),
        (manifest("v1/Namespace", name="shop"), "does not belong"),
        (manifest("v1/Namespace", annotations={SYNC_OPTIONS: "Delete=false"}), "would remain"),
        (manifest("v1/Namespace", annotations={"helm.sh/resource-policy": "keep"}), "would remain"),
        (manifest(INGRESS, {"rules": [{"host": "pr-7.example.com"}, {"host": "example.com"}]}), "serves example.com"),
        (manifest(INGRESS, {"rules": [{"http": {}}]}), "serves every host"),
        (manifest(INGRESS, {"defaultBackend": {}}), "serves every host"),
        (manifest(HTTP_ROUTE, {"hostnames": ["*.example.com"]}), "serves *.example.com"),
        (manifest(HTTP_ROUTE, {"parentRefs": [{"namespace": "gateway"}]}), "serves every host"),
        (manifest("route.openshift.io/v1/Route", {"host": "example.com"}), "serves example.com"),
        (manifest(ISTIO, {"hosts": ["example.com"], "gateways": ["istio/public"]}), "serves example.com"),
        (manifest(TRAEFIK, {"routes": [{"match": "Host(`pr-7.com`) || Host(`example.com`)"}]}), "serves example.com"),
        (manifest(TRAEFIK, {"routes": [{"match": "PathPrefix(`/`)"}]}), "serves every host"),
    ],
)
def test_an_object_that_is_shared_or_would_remain_is_rejected(found, problem):
    with pytest.raises(NylError) as raised:
        published(found)
    (diagnostic,) = raised.value.diagnostics
    assert (diagnostic.code, diagnostic.location, problem in diagnostic.message) == (Code.PREVIEW_INVALID, AT, True)


@pytest.mark.parametrize(
    "found",
    [
        manifest("v1/Namespace"),
        manifest("example.com/v1/Unknown"),
        manifest("v1/PersistentVolumeClaim", annotations={SYNC_OPTIONS: "Prune=false, Delete=false"}),
        manifest(INGRESS, {"rules": [{"host": "pr-7.example.com"}], "tls": [{"hosts": ["*.example.com"]}]}),
        manifest(HTTP_ROUTE, {"parentRefs": [{"kind": "Service", "name": "web"}]}),
        manifest("route.openshift.io/v1/Route", "invalid"),
        manifest(ISTIO, {"hosts": ["web"], "gateways": ["mesh"]}),
        manifest(TRAEFIK, {"routes": [{"match": "Host(`pr-7.example.com`) && PathPrefix(`/`)"}]}),
    ],
)
def test_other_objects_are_published_unchanged(found):
    assert published(found) == (found,)


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({HELM: "pre-delete, post-delete"}, []),
        ({ARGO: "PostDelete", HELM: "pre-install"}, []),
        ({HELM: "pre-install,post-delete"}, [{HELM: "pre-install"}]),
        ({ARGO: "PreSync", HELM: "post-delete"}, [{ARGO: "PreSync"}]),
        ({SYNC_OPTIONS: "Prune=confirm,Replace=true,Delete=confirm"}, [{SYNC_OPTIONS: "Replace=true"}]),
    ],
)
def test_delete_hooks_and_confirmations_are_omitted(annotations, expected):
    assert [each.value["metadata"]["annotations"] for each in published(manifest(annotations=annotations))] == expected
