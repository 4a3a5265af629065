from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog.app_projects import app_project, project_name
from nyl.kubernetes.catalog.applications import application, catalog_application, namespace_application
from nyl.kubernetes.catalog.objects import unique_objects
from nyl.kubernetes.catalog.options import with_matching_diff
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import (
    ApplicationDeletionPolicy,
    ApplicationGroup,
    AppProjectDefinition,
    Destination,
    NamespacePolicy,
    ProjectManagement,
    ProjectTemplate,
)
from tests.support.kubernetes.catalog import argocd, cluster, context, group, release, target

_FINALIZER = "resources-finalizer.argocd.argoproj.io"
_OPTIONS = ["ApplyOutOfSyncOnly=true", "ServerSideApply=true"]


def _application(for_group: ApplicationGroup | None = None, **changes: Any) -> Manifest:
    return application(context(**changes), for_group or group(), release(), "web", "web")


def _catalog(**changes: Any) -> Manifest:
    found = catalog_application(context(**changes))
    assert found is not None
    return found


def test_an_application_syncs_the_directory_of_its_release() -> None:
    assert _application().value == {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": "web", "namespace": "argocd", "finalizers": [_FINALIZER]},
        "spec": {
            "project": "default",
            "source": {
                "repoURL": "https://git.example.com/deploy",
                "targetRevision": "deploy",
                "path": "staging/platform/web",
                "directory": {"recurse": True},
            },
            "destination": {"server": "https://shared.example.com", "namespace": "web"},
            "syncPolicy": {"syncOptions": _OPTIONS},
        },
    }


def test_it_is_marked_as_synthesized_and_located_at_its_release() -> None:
    found = _application()
    assert found.provenance == ("synthesized Application of Release platform/web",)
    assert str(found.location) == "apps/web.yaml:4"


def test_a_prefix_at_the_root_has_no_segment() -> None:
    assert _application(target=target(prefix="")).value["spec"]["source"]["path"] == "platform/web"


def test_paths_are_those_of_the_tree() -> None:
    found = application(context(), group(output_path="a b"), release("web:1"), "web", "web")
    assert found.value["spec"]["source"]["path"] == "staging/a%20b/web%3A1"


def test_a_cluster_may_be_known_by_its_name() -> None:
    named = cluster("shared", Destination(name="prod"))
    assert _application(cluster=named).value["spec"]["destination"] == {"name": "prod", "namespace": "web"}


def test_the_group_sets_namespace_labels_annotations_project_and_sync_policy() -> None:
    found = _application(
        group(
            application_namespace="apps",
            application_labels={"a": "b"},
            application_annotations={"c": "d"},
            project_template=ProjectTemplate("tenants"),
            sync_policy={"automated": {"prune": True}, "retry": {"limit": 3}, "syncOptions": ["ServerSideApply=false"]},
        )
    ).value
    assert found["metadata"]["namespace"] == "apps"
    assert found["metadata"]["labels"] == {"a": "b"}
    assert found["metadata"]["annotations"] == {"c": "d"}
    assert found["spec"]["project"] == "tenants"
    assert found["spec"]["syncPolicy"] == {
        "automated": {"prune": True},
        "retry": {"limit": 3},
        "syncOptions": ["ApplyOutOfSyncOnly=true", "ServerSideApply=false"],
    }


@pytest.mark.parametrize(
    ("policy", "finalizers"),
    [
        (ApplicationDeletionPolicy.FOREGROUND, [_FINALIZER]),
        (ApplicationDeletionPolicy.BACKGROUND, [f"{_FINALIZER}/background"]),
        (ApplicationDeletionPolicy.ORPHAN, None),
    ],
)
def test_finalizers_follow_the_deletion_policy(policy: ApplicationDeletionPolicy, finalizers: object) -> None:
    assert _application(group(deletion_policy=policy)).value["metadata"].get("finalizers") == finalizers


def test_a_dedicated_namespace_has_a_separate_application() -> None:
    found = namespace_application(context(), group(application_labels={"a": "b"}), "shared")
    assert found.value["metadata"]["name"] == "staging-namespace-shared"
    assert found.value["metadata"]["labels"] == {"a": "b"}
    assert found.value["spec"]["source"]["path"] == "staging/_nyl/namespaces/shared"
    assert found.value["spec"]["destination"]["namespace"] == "shared"
    assert found.provenance == ("synthesized Application of Namespace shared",)


def test_the_parent_syncs_the_catalog_automatically_and_confirms_its_own_removal() -> None:
    assert _catalog().value == {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {
            "name": "staging-catalog",
            "namespace": "argocd",
            "annotations": {"argocd.argoproj.io/sync-options": "Prune=confirm"},
        },
        "spec": {
            "project": "default",
            "source": {
                "repoURL": "https://git.example.com/deploy",
                "targetRevision": "deploy",
                "path": "staging/_nyl/catalog",
                "directory": {"recurse": True},
            },
            "destination": {"server": "https://management.example.com", "namespace": "argocd"},
            "syncPolicy": {"automated": {"prune": True, "selfHeal": True}, "syncOptions": _OPTIONS},
        },
    }


def test_a_target_may_have_no_parent() -> None:
    assert catalog_application(context(target=target(enabled=False))) is None
    assert catalog_application(context(argocd=argocd(enabled=False))) is None
    assert catalog_application(context(argocd=argocd(enabled=False), target=target(enabled=True))) is not None


def test_target_settings_override_those_of_its_instance() -> None:
    defaults = argocd(
        project="ops", labels={"a": "1", "b": "1"}, applicationDeletionPolicy="Foreground", selfPrunePolicy="Retain"
    )
    found = _catalog(argocd=defaults, target=target(name="prod", labels={"b": "2"}, syncPolicy={})).value
    assert found["metadata"]["name"] == "prod-catalog"
    assert found["metadata"]["labels"] == {"a": "1", "b": "2"}
    assert found["metadata"]["annotations"] == {"argocd.argoproj.io/sync-options": "Prune=false"}
    assert found["metadata"]["finalizers"] == [_FINALIZER]
    assert found["spec"]["project"] == "ops"
    assert found["spec"]["syncPolicy"] == {"syncOptions": _OPTIONS}


def test_the_parent_may_have_a_custom_name() -> None:
    assert _catalog(argocd=argocd(name="parent")).value["metadata"]["name"] == "parent"


def test_a_parent_that_is_pruned_without_asking_has_no_option() -> None:
    assert "annotations" not in _catalog(target=target(selfPrunePolicy="Automatic")).value["metadata"]


def test_options_that_are_written_as_an_annotation_win() -> None:
    annotations = {"argocd.argoproj.io/sync-options": "Delete=false, Prune=false"}
    found = _catalog(target=target(annotations=annotations)).value["metadata"]["annotations"]
    assert found == {"argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}


def test_a_name_that_kubernetes_rejects_is_an_error_at_the_target() -> None:
    with pytest.raises(NylError, match="Big-catalog") as caught:
        _catalog(target=target("Big"))
    assert str(caught.value.diagnostic.location) == "t.yaml:3"


def _project(name: str, *namespaces: str) -> Manifest:
    found = app_project(context(), group(name, project_template=ProjectTemplate("shared", namespaces)))
    assert found is not None
    return found


def test_a_project_that_two_groups_describe_alike_is_there_once() -> None:
    first = _project("a", "web")
    assert unique_objects([first, _project("b", "web")]) == ([first], [])


def test_one_name_with_two_contents_is_an_error_that_names_both_locations() -> None:
    _, (problem,) = unique_objects([_project("a", "web"), _project("b", "api")])
    message = problem.diagnostic.message
    assert problem.diagnostic.code is Code.CATALOG_CONFLICT
    assert "AppProject.argoproj.io argocd/shared" in message
    assert "ApplicationGroup a (a.yaml:2)" in message
    assert "ApplicationGroup b (b.yaml:2)" in message


def test_two_releases_never_share_an_application() -> None:
    both = [application(context(), group(name), release(), "web", "web") for name in ("a", "b")]
    _, problems = unique_objects(both)
    assert len(problems) == 1


def test_one_name_in_two_namespaces_is_not_a_conflict() -> None:
    both = [
        application(context(), group(name, application_namespace=name), release(), "web", "web") for name in ("a", "b")
    ]
    assert unique_objects(both) == (both, [])


def _definition(management: str = "Rendered", **manifest: Any) -> dict[str, AppProjectDefinition]:
    return {"ops": AppProjectDefinition("ops", ProjectManagement(management), manifest, Location("projects.yaml", 5))}


def test_a_template_produces_a_least_privilege_project() -> None:
    template = ProjectTemplate("tenants", ("web", "preview-*"), ({"group": "apiextensions.k8s.io", "kind": "*"},))
    found = app_project(context(), group(project_template=template, destination_namespace="platform"))
    assert found is not None
    assert found.value == {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "AppProject",
        "metadata": {"name": "tenants", "namespace": "argocd", "finalizers": [_FINALIZER]},
        "spec": {
            "sourceRepos": ["https://git.example.com/deploy"],
            "sourceNamespaces": ["argocd"],
            "destinations": [
                {"server": "https://shared.example.com", "namespace": "web"},
                {"server": "https://shared.example.com", "namespace": "preview-*"},
                {"server": "https://shared.example.com", "namespace": "platform"},
            ],
            "clusterResourceWhitelist": [
                {"group": "apiextensions.k8s.io", "kind": "*"},
                {"group": "", "kind": "Namespace"},
            ],
        },
    }
    assert found.provenance == ("synthesized AppProject of ApplicationGroup platform",)


def test_a_group_that_creates_no_namespaces_may_not() -> None:
    template = ProjectTemplate("tenants", ("web", "web"), (), ({"group": "", "kind": "ConfigMap"},))
    changed = group(project_template=template, application_namespace="apps", namespace=NamespacePolicy(create=False))
    found = app_project(context(), changed)
    assert found is not None
    assert found.value["spec"]["clusterResourceWhitelist"] == []
    assert found.value["spec"]["namespaceResourceWhitelist"] == [{"group": "", "kind": "ConfigMap"}]
    assert found.value["spec"]["sourceNamespaces"] == ["apps"]
    assert len(found.value["spec"]["destinations"]) == 1


def test_a_template_without_namespaces_is_rejected() -> None:
    with pytest.raises(NylError, match="allows no namespace") as caught:
        app_project(context(), group(project_template=ProjectTemplate("tenants")))
    assert str(caught.value.diagnostic.location) == "platform.yaml:2"


def test_a_definition_is_rendered_into_the_namespace_of_argo_cd() -> None:
    projects = _definition(metadata={"labels": {"a": "b"}}, spec={"sourceRepos": ["*"]})
    found = app_project(context(projects=projects), group(project_ref="ops"))
    assert found is not None
    expected = {"labels": {"a": "b"}, "name": "ops", "namespace": "argocd", "finalizers": [_FINALIZER]}
    assert found.value["metadata"] == expected
    assert found.value["spec"] == {"sourceRepos": ["*"]}
    assert found.provenance == ("synthesized AppProject of AppProjectDefinition ops",)


def test_a_project_may_have_another_name_than_its_definition() -> None:
    changed = context(projects=_definition(metadata={"name": "operations"}))
    assert project_name(changed, group(project_ref="ops")) == "operations"


def test_an_external_project_has_no_object() -> None:
    changed = context(projects=_definition("External"))
    assert app_project(changed, group(project_ref="ops")) is None
    assert project_name(changed, group(project_ref="ops")) == "ops"


def test_a_group_without_a_project_is_in_the_default_one() -> None:
    assert app_project(context(), group()) is None
    assert project_name(context(), group()) == "default"


@pytest.mark.parametrize(
    "manifest", [{"kind": "Application"}, {"apiVersion": "v1"}, {"metadata": {"namespace": "elsewhere"}}]
)
def test_a_definition_of_anything_else_is_rejected_at_its_location(manifest: dict[str, Any]) -> None:
    with pytest.raises(NylError) as caught:
        app_project(context(projects=_definition(**manifest)), group(project_ref="ops"))
    assert str(caught.value.diagnostic.location) == "projects.yaml:5"


def test_an_unknown_project_is_rejected_at_its_group() -> None:
    with pytest.raises(NylError, match="refers to unknown AppProjectDefinition"):
        project_name(context(), group(project_ref="ops"))


@pytest.mark.parametrize(
    ("options", "declared", "expected"),
    [
        ([], "IgnoreExtraneous", "ServerSideDiff=true,IncludeMutationWebhook=true,IgnoreExtraneous"),
        ([], "ServerSideDiff=false", "ServerSideDiff=false,IncludeMutationWebhook=true"),
        ([], "IncludeMutationWebhook=false", "ServerSideDiff=true,IncludeMutationWebhook=false"),
        (["ServerSideApply=false"], "IgnoreExtraneous", "IgnoreExtraneous"),
    ],
)
def test_server_side_diff_follows_server_side_apply_unless_it_is_set(options, declared, expected):
    key = "argocd.argoproj.io/compare-options"
    found = _application(group(sync_policy={"syncOptions": options}, application_annotations={key: declared}))
    assert with_matching_diff(found).value["metadata"]["annotations"] == {key: expected}


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"kind": "Deployment", "jsonPointers": ["/spec/replicas"]}, "ServerSideDiff=true"),
        ({"kind": "Deployment", "managedFieldsManagers": ["kube-controller-manager"]}, "ServerSideDiff=false"),
    ],
)
def test_ignored_differences_are_kept_and_select_a_diff_that_respects_them(rule, expected):
    found = _application(group())
    found.value["spec"]["ignoreDifferences"] = [rule]
    matched = with_matching_diff(found)
    declared, added = matched.value["spec"]["ignoreDifferences"]
    assert declared == rule
    assert "/metadata/generation" in added["jsonPointers"]
    assert expected in matched.value["metadata"]["annotations"]["argocd.argoproj.io/compare-options"]
    assert with_matching_diff(matched) == matched
