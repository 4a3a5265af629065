"""Targets with what they refer to: the default Cluster and Argo CD, merged values, and choosing one."""

from pathlib import Path

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.kubernetes.declared.cluster_routes import ClusterRoute
from nyl.kubernetes.declared.targets import EffectiveTarget, select_target, selected_groups
from nyl.kubernetes.model.resources import Cluster, Destination
from tests.support.kubernetes.project import CLUSTER, GROUP, PROJECT, TARGET, declarations

ARGOCD = "apiVersion: k8s.gitops.nyl/v1\nkind: ArgoCDInstance\nmetadata: {name: central}\nspec: {namespace: cd}\n"


def selected(tmp_path: Path, files: dict[str, str], name: str | None = None) -> EffectiveTarget:
    return select_target(declarations(tmp_path, {**PROJECT, **files}), name)


def problem(tmp_path: Path, files: dict[str, str], name: str | None = None) -> Diagnostic:
    with pytest.raises(NylError) as caught:
        selected(tmp_path, files, name)
    assert caught.value.diagnostic.fix
    return caught.value.diagnostic


def test_values_are_laid_deeply_over_those_of_the_cluster(tmp_path: Path) -> None:
    target = selected(tmp_path, {})
    assert target.values == {"region": "eu", "sizes": {"small": 1, "large": 8}}
    assert set(target.context) == {"values", "cluster", "target"}
    assert target.context["target"]["metadata"] == {"name": "prod", "labels": {"stage": "production"}}


def test_the_only_target_needs_no_name(tmp_path: Path) -> None:
    assert selected(tmp_path, {}).name == selected(tmp_path, {}, "prod").name == "prod"


def test_the_target_of_previews_is_not_a_default(tmp_path: Path) -> None:
    review = TARGET.replace("name: prod,", "name: review,")
    template = "apiVersion: gitops.nyl/v1\nkind: EnvironmentTemplate\nmetadata: {name: review}\n"
    template += "spec: {unitSelector: {}, ttl: 3d, target: review}\n"
    assert selected(tmp_path, {"review.yaml": review, "template.yaml": template}).name == "prod"


def test_several_targets_are_listed(tmp_path: Path) -> None:
    other = TARGET.replace("name: prod,", "name: dev,")
    found = problem(tmp_path, {"dev.yaml": other})
    assert (found.code, found.message) == (
        Code.TARGET_UNKNOWN,
        "The project has several DeploymentTargets: dev, prod.",
    )
    assert "--target" in found.fix


def test_an_unknown_target_suggests_the_closest_match(tmp_path: Path) -> None:
    found = problem(tmp_path, {}, "prd")
    assert (found.code, found.fix) == (Code.TARGET_UNKNOWN, "did you mean prod?")
    assert "Available targets: prod" in found.message


def test_a_project_without_targets_reports_it(tmp_path: Path) -> None:
    with pytest.raises(NylError) as caught:
        select_target(declarations(tmp_path, {"cluster.yaml": CLUSTER}), None)
    assert "has no DeploymentTarget" in caught.value.diagnostic.message


def test_an_unknown_cluster_is_reported_with_its_location(tmp_path: Path) -> None:
    found = problem(tmp_path, {"target.yaml": TARGET.replace("spec:\n", "spec:\n  clusterRef: {name: prd}\n")})
    assert (found.code, str(found.location)) == (Code.CLUSTER_UNKNOWN, "target.yaml:1")
    assert found.fix == "did you mean prod?"


def test_without_instances_each_target_has_a_local_argocd(tmp_path: Path) -> None:
    target = selected(tmp_path, {})
    assert (target.argocd.namespace, target.argocd_cluster, target.argocd.location) == ("argocd", "prod", None)


def test_the_only_instance_needs_no_name(tmp_path: Path) -> None:
    target = selected(tmp_path, {"argocd.yaml": ARGOCD})
    assert (target.argocd.name, target.argocd.namespace, target.argocd_cluster) == ("central", "cd", "prod")


def test_an_instance_of_another_cluster_lives_there(tmp_path: Path) -> None:
    files = {
        "argocd.yaml": ARGOCD.replace("{namespace", "{clusterRef: {name: management}, namespace"),
        "management.yaml": CLUSTER.replace("{name: prod}", "{name: management}"),
    }
    target = selected(tmp_path, files)
    assert (target.argocd_cluster, target.cluster.name) == ("management", "prod")


def test_one_of_several_instances_must_be_named(tmp_path: Path) -> None:
    files = {"argocd.yaml": f"{ARGOCD}---\n{ARGOCD.replace('central', 'other')}"}
    found = problem(tmp_path, files)
    assert (found.code, str(found.location)) == (Code.ARGOCD_UNKNOWN, "target.yaml:1")
    assert "central, other" in found.message
    named = TARGET.replace("spec:\n", "spec:\n  argocdRef: {name: other}\n")
    assert selected(tmp_path, {**files, "target.yaml": named}).argocd.name == "other"


@pytest.mark.parametrize("declared", [True, False])
def test_an_unknown_instance_is_reported(tmp_path: Path, *, declared: bool) -> None:
    files = {"target.yaml": TARGET.replace("spec:\n", "spec:\n  argocdRef: {name: centrl}\n")}
    found = problem(tmp_path, {**files, "argocd.yaml": ARGOCD} if declared else files)
    assert found.code is Code.ARGOCD_UNKNOWN
    assert "centrl" in found.message


def test_an_instance_of_an_unknown_cluster_is_reported_with_its_location(tmp_path: Path) -> None:
    found = problem(tmp_path, {"argocd.yaml": ARGOCD.replace("{namespace", "{clusterRef: {name: x}, namespace")})
    assert (found.code, str(found.location)) == (Code.CLUSTER_UNKNOWN, "argocd.yaml:1")


def test_an_empty_selector_selects_every_group(tmp_path: Path) -> None:
    other = GROUP.replace("{name: platform}", "{name: apps, labels: {stage: production, tier: a}}")
    found = declarations(tmp_path, {**PROJECT, "other.yaml": other})
    assert [each.name for each in selected_groups(found, found.targets["prod"])] == ["apps", "platform"]


def test_a_selector_selects_groups_with_all_its_labels(tmp_path: Path) -> None:
    other = GROUP.replace("{name: platform}", "{name: apps, labels: {stage: production, tier: a}}")
    target = TARGET.replace("spec:\n", "spec:\n  applicationGroupSelector: {matchLabels: {stage: production}}\n")
    found = declarations(tmp_path, {**PROJECT, "other.yaml": other, "target.yaml": target})
    assert [each.name for each in selected_groups(found, found.targets["prod"])] == ["apps"]


def cluster(name, destination, context=None):
    field = "server" if "://" in destination else "name"
    return Cluster(name, Destination(**{field: destination}), None, (), {}, context, {}, Location("cluster.yaml"))


OWN = "https://kubernetes.default.svc"
HUB, OTHER_HUB = cluster("hub", OWN, "hub"), cluster("other-hub", OWN)


@pytest.mark.parametrize(
    ("one", "other", "hubs", "shares_cluster", "shares_argocd"),
    [
        ((OWN, "x"), ("in-cluster", "x"), (), True, True),
        ((OWN, "x"), (OWN, "y"), (), False, False),
        ((OWN,), (f"{OWN}:443",), (), False, False),
        (("local",), ("local",), (), False, False),
        (("https://a.example.com", "admin"), ("https://A.example.com:443/", "ci"), (), True, True),
        (("https://a.example.com", "default"), ("https://b.example.com", "default"), (), False, False),
        (("eu",), ("eu",), (HUB, HUB), True, True),
        ((OWN,), ("in-cluster",), (HUB, HUB), True, True),
        (("eu", "hub"), ("us", "hub"), (HUB, HUB), False, True),
        (("eu", "x"), ("https://a.example.com", "x"), (HUB, OTHER_HUB), True, False),
        ((OWN,), (OWN,), (HUB, OTHER_HUB), False, False),
    ],
)
def test_a_cluster_is_recognized_under_another_name(one, other, hubs, shares_cluster, shares_argocd):
    clusters = cluster("one", *one), cluster("other", *other)
    first, second = map(ClusterRoute, clusters, hubs or clusters, strict=False)
    assert (first.shares_cluster(second), first.shares_argocd(second)) == (shares_cluster, shares_argocd)
