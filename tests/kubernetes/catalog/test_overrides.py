from typing import Any

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.catalog.applications import application
from nyl.kubernetes.catalog.objects import argocd_object
from nyl.kubernetes.catalog.overrides import customized
from nyl.kubernetes.catalog.project_rules import permission_warnings
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity
from nyl.kubernetes.model.resources import ReleaseCustomization
from tests.support.kubernetes.catalog import context, group, release

_AT = Location("apps/web.yaml", 9)


def _customized(override: dict[str, Any], allowed: str = "**", denied: str = "", options: str = "") -> Manifest:
    rules = ReleaseCustomization(tuple(allowed.split()), tuple(denied.split()), tuple(options.split()))
    changed = group(customization=rules, application_annotations={"a": "b"})
    return customized(application(context(), changed, release(), "web", "web"), override, changed, _AT)


def _rejection(override: dict[str, Any], **rules: str) -> NylError:
    with pytest.raises(NylError) as caught:
        _customized(override, **rules)
    assert {each.code for each in caught.value.diagnostics} == {Code.OVERRIDE_REFUSED}
    return caught.value


def test_mappings_are_merged_and_lists_replaced() -> None:
    override = {"metadata": {"annotations": {"c": "d"}}, "spec": {"info": [{"name": "x"}], "revisionHistoryLimit": 3}}
    found = _customized(override, "metadata.annotations.* spec.info.** spec.revisionHistoryLimit")
    assert found.value["metadata"]["annotations"] == {"a": "b", "c": "d"}
    assert found.value["spec"]["info"] == [{"name": "x"}]
    assert found.value["spec"]["revisionHistoryLimit"] == 3
    assert found.value["spec"]["project"] == "default"
    assert found.provenance[-1] == "customized by apps/web.yaml"


def test_the_application_that_was_given_stays_as_it_was() -> None:
    original = application(context(), group(), release(), "web", "web")
    before = repr(original)
    changed = group(customization=ReleaseCustomization(("**",), (), ("A=1",)))
    customized(original, {"spec": {"info": [], "syncPolicy": {"+syncOptions": ["A=1"]}}}, changed, _AT)
    assert repr(original) == before


def test_no_override_changes_nothing() -> None:
    original = application(context(), group(), release(), "web", "web")
    assert customized(original, {}, group(), _AT) is original


def test_options_replace_those_with_the_same_key() -> None:
    override = {"spec": {"syncPolicy": {"+syncOptions": ["ServerSideApply=false", "Replace=true"]}}}
    found = _customized(override, allowed="", options="ServerSideApply=false Replace=true")
    assert found.value["spec"]["syncPolicy"]["syncOptions"] == [
        "ApplyOutOfSyncOnly=true",
        "ServerSideApply=false",
        "Replace=true",
    ]


def test_the_name_of_an_option_allows_it_with_any_value() -> None:
    override = {"spec": {"syncPolicy": {"+syncOptions": ["Replace=true"]}}}
    found = _customized(override, allowed="", options="Replace").value["spec"]["syncPolicy"]["syncOptions"]
    assert found[-1] == "Replace=true"


@pytest.mark.parametrize(
    "options", [["Replace=true"], ["ServerSideApply=true"], "ServerSideApply=false", [1], None, {"a": "b"}]
)
def test_only_options_that_the_group_names_are_added(options: object) -> None:
    _rejection({"spec": {"syncPolicy": {"+syncOptions": options}}}, options="ServerSideApply=false")


@pytest.mark.parametrize(
    "override",
    [
        {"apiVersion": "v1"},
        {"kind": "AppProject"},
        {"metadata": {"name": "x"}},
        {"metadata": {"namespace": "x"}},
        {"metadata": {"finalizers": []}},
        {"spec": {"project": "x"}},
        {"spec": {"source": {"path": "x"}}},
        {"spec": {"source": {}}},
        {"spec": {"sources": []}},
        {"spec": {"sourceHydrator": {"a": 1}}},
        {"spec": {"destination": {"namespace": "x"}}},
        {"spec": {"syncPolicy": {"syncOptions": []}}},
        {"spec": {"syncPolicy": {"automated": {"prune": True}}}},
        {"spec": {"syncPolicy": {}}},
        {"operation": {"sync": {}}},
        {"status": {"a": 1}},
    ],
)
def test_platform_fields_are_never_set(override: dict[str, Any]) -> None:
    assert "Releases can never override this field" in _rejection(override).diagnostic.message


@pytest.mark.parametrize(
    "override",
    [
        {"spec": None},
        {"spec": "x"},
        {"metadata": {"annotations": None}},
        {"metadata": {"annotations": []}},
        {"metadata": {"annotations": {"a": {"b": "c"}}}},
        {"metadata": {"annotations": {"a": None}}},
        {"spec": {"+info": []}},
    ],
)
def test_nothing_is_removed_or_turned_into_something_else(override: dict[str, Any]) -> None:
    _rejection(override)


def test_a_forbidden_override_is_rejected_with_both_locations() -> None:
    error = _rejection({"spec": {"info": []}}, allowed="metadata.**")
    message = error.diagnostic.message
    assert "apps/web.yaml:9" in message
    assert "platform.yaml:2" in message
    assert "spec.info" in message
    assert error.diagnostic.location == _AT
    assert "or allow it" in (error.diagnostic.fix or "")


def test_an_override_that_no_group_can_allow_must_be_removed() -> None:
    assert "allow it" not in (_rejection({"spec": {"project": "other"}}).diagnostic.fix or "")


def test_without_anything_allowed_every_override_is_rejected() -> None:
    _rejection({"metadata": {"labels": {"a": "b"}}}, allowed="")


@pytest.mark.parametrize(
    ("override", "denied"),
    [
        ({"spec": {"info": []}}, "spec.info"),
        ({"spec": {"info": [{"name": "x", "value": "y"}]}}, "spec.info.*.value"),
        ({"metadata": {"annotations": {"example.com/a": "x"}}}, 'metadata.annotations."example.com/*"'),
    ],
)
def test_deny_wins(override: dict[str, Any], denied: str) -> None:
    assert "deniedPaths" in _rejection(override, denied=denied).diagnostic.message


def test_all_problems_are_reported_together() -> None:
    error = _rejection({"spec": {"project": "x", "info": []}, "metadata": {"name": "y"}}, allowed="")
    assert len(error.diagnostics) == 3


def test_a_key_with_dots_is_shown_in_quotes() -> None:
    error = _rejection({"metadata": {"annotations": {"example.com/a": "x"}}}, allowed="")
    assert 'metadata.annotations."example.com/a"' in error.diagnostic.message


# Applications are checked against their AppProjects.


ANYWHERE = {"server": "*", "namespace": "*"}
PROJECT = {
    "sourceRepos": ["https://git.example.com/deploy"],
    "sourceNamespaces": ["team-*"],
    "destinations": [ANYWHERE],
    "clusterResourceWhitelist": [{"group": "", "kind": "*"}],
}
APPLICATION = {
    "project": "shop",
    "source": {"repoURL": "https://git.example.com/deploy.git", "path": "web"},
    "destination": {"server": "https://prod", "namespace": "web"},
}
OBJECTS = [ObjectIdentity("", "Namespace", "", "web"), ObjectIdentity("batch", "Job", "jobs", "once")]


@pytest.mark.parametrize(
    ("changes", "denied"),
    [
        ({}, None),
        ({"destinations": [{"name": "prod", "namespace": "!kube-*"}]}, None),
        ({"destinations": [ANYWHERE, {"server": "*", "namespace": "!jobs"}]}, "namespace jobs"),
        ({"destinations": [{"server": "https://dev", "namespace": "*"}]}, "namespace web on https://prod"),
        ({"destinations": 3}, "namespace web"),
        ({"sourceNamespaces": None}, "source namespace team-a"),
        ({"sourceRepos": ["*", "!*/deploy"]}, "repository"),
        ({"clusterResourceWhitelist": None}, "kind Namespace"),
        ({"namespaceResourceWhitelist": []}, "kind Job.batch"),
        ({"namespaceResourceBlacklist": [{"group": "*", "kind": "Job"}]}, "kind Job.batch"),
    ],
)
def test_project_restrictions_are_reported(changes: dict[str, Any], denied: str | None) -> None:
    catalog = [
        argocd_object("AppProject", {"name": "shop"}, PROJECT | changes, "", Location("group.yaml")),
        argocd_object("Application", {"name": "web", "namespace": "team-a"}, APPLICATION, "", Location("web.yaml")),
    ]
    messages = "".join(warning.message for warning in permission_warnings(catalog, "argocd", lambda _: OBJECTS))
    assert denied in messages if denied else not messages


def test_an_empty_mapping_keeps_the_existing_entries() -> None:
    assert _customized({"metadata": {"annotations": {}}}).value["metadata"]["annotations"] == {"a": "b"}
