"""Which namespace an object gets, and which it may be in."""

from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, KindScope, Manifest, declared_scope
from nyl.kubernetes.rendering.release_files import NamespaceRules, Placement, ReleaseFiles

RULES = NamespaceRules("platform/web", "web", ("extra",))
FREE = NamespaceRules("web", "web", is_checked=False)


def manifest(
    api: str, kind: str, *expanded: str, source: str | None = None, reported: str | None = None, **metadata: Any
) -> Manifest:
    value = {"apiVersion": api, "kind": kind, "metadata": {"name": "x", **metadata}}
    return Manifest(value, ("web.yaml", *expanded), Location("web.yaml", 7), source, reported)


def placed(given: Manifest, rules: NamespaceRules = RULES, **scopes: KindScope) -> str | None:
    known = {("example.com", kind): scope for kind, scope in scopes.items()}
    namespace = Placement(rules, known).placed(given).value["metadata"].get("namespace")
    return None if namespace is None else str(namespace)


def refused(given: Manifest, **scopes: KindScope) -> str:
    with pytest.raises(NylError) as caught:
        placed(given, **scopes)
    assert caught.value.diagnostic.code is Code.NAMESPACE_SCOPE
    return caught.value.diagnostic.message


@pytest.mark.parametrize(
    ("given", "namespace"),
    [
        (manifest("v1", "ConfigMap"), "web"),
        (manifest("v1", "ConfigMap", namespace=""), "web"),
        (manifest("v1", "ConfigMap", namespace=None), "web"),
        (manifest("v1", "ConfigMap", namespace="extra"), "extra"),
        (manifest("v1", "ConfigMap", "HelmChart x", reported="extra"), "extra"),
        (manifest("apps/v1beta1", "Deployment"), "web"),
        (manifest("v1", "Namespace"), None),
        (manifest("rbac.authorization.k8s.io/v1", "ClusterRole"), None),
        (manifest("rbac.authorization.k8s.io/v1", "ClusterRole", "HelmChart x", namespace="web"), "web"),
        (manifest("example.com/v1", "Unknown"), None),
        (manifest("example.com/v1", "Unknown", namespace="web"), "web"),
    ],
)
def test_objects_are_placed_by_the_scope_of_their_kind(given: Manifest, namespace: str | None) -> None:
    assert placed(given) == namespace


def test_custom_kinds_are_scoped_by_their_definitions() -> None:
    assert placed(manifest("example.com/v1", "Thing"), Thing=KindScope.NAMESPACED) == "web"
    assert placed(manifest("example.com/v1", "Thing"), Thing=KindScope.CLUSTER) is None


def test_a_namespace_follows_the_name_and_nothing_else_moves() -> None:
    given = manifest("v1", "ConfigMap", labels={"a": "b"})
    found = Placement(RULES, {}).placed(given)
    assert list(found.value["metadata"].items()) == [("name", "x"), ("namespace", "web"), ("labels", {"a": "b"})]
    assert "namespace" not in given.value["metadata"]


def test_other_namespaces_are_rejected_and_named() -> None:
    message = refused(
        manifest("v1", "ConfigMap", "HelmChart api (chart ./api)", source="api/x.yaml", namespace="other")
    )
    assert "web.yaml:7: ConfigMap x (from HelmChart api (chart ./api), template api/x.yaml)" in message
    assert "other" in message
    assert "web, extra" in message


def test_unknown_kinds_are_checked_by_the_namespace_they_name() -> None:
    assert "other" in refused(manifest("example.com/v1", "Unknown", namespace="other"))


def test_a_namespace_on_a_cluster_scoped_object_is_a_warning() -> None:
    placement = Placement(RULES, {})
    placement.placed(manifest("rbac.authorization.k8s.io/v1", "ClusterRole", namespace="web"))
    assert "cluster-scoped" in placement.warnings[0].message


def paths(*manifests: Manifest) -> list[str]:
    files = ReleaseFiles(Placement(RULES, {}))
    files.add_all(manifests)
    return list(files.files)


def test_only_identical_duplicates_are_merged() -> None:
    first = manifest("v1", "ConfigMap", source="a.yaml")
    assert paths(first, manifest("v1", "ConfigMap", namespace="web")) == ["configmap/web/x.yaml"]
    with pytest.raises(NylError, match=r"template b\.yaml.*template a\.yaml"):
        paths(first, manifest("v1", "ConfigMap", source="b.yaml", labels={"a": "b"}))


def test_hooks_can_share_a_generate_name_prefix() -> None:
    hook = manifest("v1", "Pod", name=None, generateName="x", annotations={"argocd.argoproj.io/hook": "PreSync"})
    assert paths(hook, hook, manifest("v1", "Pod")) == [f"pod/web/x{end}.yaml" for end in (".hook-1", ".hook-2", "")]


def test_an_included_kustomization_is_an_error() -> None:
    with pytest.raises(NylError, match="input for Kustomize"):
        paths(manifest("kustomize.config.k8s.io/v1beta1", "Kustomization"))


def test_without_a_target_nothing_is_checked_but_defaults_hold() -> None:
    assert placed(manifest("v1", "ConfigMap", namespace="other"), FREE) == "other"
    assert placed(manifest("v1", "ConfigMap"), FREE) == "web"
    assert placed(manifest("v1", "ConfigMap"), NamespaceRules("web", None, is_checked=False)) is None


@pytest.mark.parametrize("metadata", [{"name": ""}, {"name": None}, {"name": "", "generateName": "job-"}])
def test_objects_without_a_name_are_rejected_with_chart_and_template(metadata: dict[str, Any]) -> None:
    given = manifest("batch/v1", "Job", "HelmChart api (chart ./api)", source="api/job.yaml", **metadata)
    with pytest.raises(NylError) as caught:
        placed(given)
    assert caught.value.diagnostic.code is Code.OBJECT_NAME
    assert "HelmChart api (chart ./api), template api/job.yaml" in caught.value.diagnostic.message
    assert ("generateName" in caught.value.diagnostic.message) == ("generateName" in metadata)


def test_an_object_without_metadata_has_no_name() -> None:
    given = Manifest({"apiVersion": "v1", "kind": "Secret", "metadata": None}, ("a",), Location("a", 1))
    with pytest.raises(NylError) as caught:
        placed(given)
    assert caught.value.diagnostic.code is Code.OBJECT_NAME


def test_unknown_kinds_are_noted_with_their_assumed_scope() -> None:
    placement = Placement(RULES, {("example.com", "Thing"): KindScope.NAMESPACED})
    for kind in ("Thing", "Other"):
        placement.placed(manifest("example.com/v1", kind))
    placement.placed(manifest("v1", "ConfigMap"))
    assert placement.custom_kind_scopes == {
        ("example.com", "Thing"): KindScope.NAMESPACED,
        ("example.com", "Other"): None,
    }


def definition(spec: Any, api: str = "apiextensions.k8s.io/v1") -> Manifest:
    return Manifest({"apiVersion": api, "kind": "CustomResourceDefinition", "spec": spec}, ("a",), Location("a"))


def test_definitions_set_the_scope_of_their_kind() -> None:
    spec = {"group": "example.com", "names": {"kind": "Thing"}, "scope": "Cluster"}
    assert declared_scope(definition(spec)) == (("example.com", "Thing"), KindScope.CLUSTER)


@pytest.mark.parametrize("spec", [None, {}, [], {"names": []}, {"group": "a", "names": {"kind": "B"}, "scope": "Odd"}])
def test_malformed_definitions_set_no_scope(spec: Any) -> None:
    assert declared_scope(definition(spec)) is None
    assert declared_scope(definition(spec, "example.com/v1")) is None


def test_no_kind_is_in_both_tables() -> None:
    assert BUILT_IN_SCOPES[("", "Namespace")] is KindScope.CLUSTER
    assert BUILT_IN_SCOPES[("networking.k8s.io", "Ingress")] is KindScope.NAMESPACED
    assert BUILT_IN_SCOPES[("networking.k8s.io", "IngressClass")] is KindScope.CLUSTER
