"""`nyl discover` keeps the settings of Applications, and reports what it cannot convert."""

import json
from typing import Any

import pytest
import yaml

from nyl.adoption.argocd.applications import parse_application
from nyl.adoption.argocd.documents import metadata_reviews
from nyl.adoption.argocd.plugins import plugin_command
from nyl.adoption.argocd.secrets import without_secrets
from tests.support.kubernetes.adoption import IN_CLUSTER, adopt, application, config_map, rendered
from tests.support.kubernetes.chart_projects import declare_target
from tests.support.worlds.world import World

APP = {"path": "app"}
OWN_URL = "https://example.com/acme/infra"


@pytest.fixture
def shop(world: World) -> World:
    world.remove("nyl.toml").write("app/a.yaml", config_map("a")).commit()
    return world


def test_generated_applications_keep_their_settings(shop: World) -> None:
    policy = {"automated": {}, "syncOptions": ["ApplyOutOfSyncOnly=true", "ServerSideApply=true", "PruneLast=true"]}
    kept = {"labels": {"team": "on"}, "annotations": {"a.example.com/b": "{{ app }}\n{% x %} {# ü"}}
    kept |= {"namespace": "gitops", "finalizers": ["resources-finalizer.argocd.argoproj.io/background"]}
    tracked = kept | {"labels": {"team": "on", "app.kubernetes.io/instance": "root"}}
    tracked["annotations"] = kept["annotations"] | {"argocd.argoproj.io/manifest-generate-paths": "/app"}
    spec = {"project": "shop.eu", "syncPolicy": policy, "revisionHistoryLimit": 0}
    spec |= {"ignoreDifferences": [{"group": "", "kind": "ConfigMap", "jqPathExpressions": ['.data["a"]']}]}
    web = application(shop, "web", APP, metadata=tracked, **spec)
    api = application(shop, "api", APP, metadata=kept | {"annotations": {}}, **spec)
    adopt(shop, [web, api, application(shop, "manual", APP, metadata={"namespace": "gitops"})])
    tree = rendered(shop)
    generated, manual = tree["web"][0], tree["manual"][0]
    assert generated["metadata"] == {"name": "web", **kept}
    assert generated["spec"] | {"source": web["spec"]["source"]} == web["spec"]
    assert manual["metadata"] == {"name": "manual", "namespace": "gitops"}
    assert manual["spec"]["syncPolicy"] == {"syncOptions": ["ApplyOutOfSyncOnly=false", "ServerSideApply=false"]}


def test_files_are_converted_once_and_only_with_write(shop: World) -> None:
    shop.write("applications/web.yaml", yaml.safe_dump(application(shop, "web", APP)))
    shop.write("root.yaml", yaml.safe_dump(application(shop, "root", {"path": "applications"})))
    shop.write("base/api.yaml", yaml.safe_dump(application(shop, "api", APP)))
    shop.write("base/kustomization.yaml", "resources: [api.yaml]\nnamePrefix: dev-\n").commit()
    assert "kind: Release" in shop.nyl("discover").stdout
    assert not shop.git("status", "--porcelain")
    first = shop.nyl("discover", "--write")
    assert "releases/default/web.yaml" in first.stdout
    assert "Skipped root. It deploys Applications" in first.stderr
    assert "NYL-APPLICATION-SKIPPED" in first.stderr
    assert "kustomize build base | nyl discover --applications -" in first.stderr
    shop.commit()
    assert "2 skipped, 1 covered. Nothing to write." in shop.nyl("discover", "--write").stdout
    assert not shop.git("status", "--porcelain")
    generated = [item for item, _ in rendered(shop).values()]
    assert {result["status"] for result in adopt(shop, generated).values()} == {"covered"}


@pytest.mark.parametrize(
    ("published_to", "reads", "status"),
    [
        ("https://example.com/acme/deploy", OWN_URL, "converted"),
        ("https://example.com/acme/deploy", "git@example.com:Acme/deploy.git", "covered"),
        ("../deploy", "https://example.com/acme/deploy", "covered"),
        (None, OWN_URL, "covered"),
        (None, "https://example.com/acme/other", "skipped"),
    ],
)
def test_a_target_covers_only_the_applications_of_its_repository(
    world: World, published_to: str | None, reads: str, status: str
) -> None:
    publication: dict[str, Any] = {"revision": "main", "pathPrefix": "app"}
    if published_to:
        publication["repository"] = {"repoURL": published_to}
    declare_target(world, "prod", publication=publication)
    world.write("app/a.yaml", config_map("a")).commit()
    world.git("remote", "set-url", "origin", OWN_URL)
    source = {**APP, "targetRevision": "main", "repoURL": reads}
    web = application(world, "web", source, destination={"server": "https://prod.example.com", "namespace": "web"})
    assert adopt(world, [web], "--offline")["web"]["status"] == status


def test_each_cluster_gets_only_its_applications(shop: World) -> None:
    remote = application(shop, "eu", APP, destination={"server": "https://eu.example.com:6443", "namespace": "web"})
    local = application(shop, "named", APP, destination={"name": "in-cluster", "namespace": "named"})
    adopt(shop, [remote, local, application(shop, "web", APP)])
    adopt(shop, [application(shop, "later", APP)])
    shop.nyl("validate")
    assert rendered(shop).keys() == {"web", "named", "later", "in-cluster-catalog"}
    tree = rendered(shop, "eu-example-com-6443")
    assert tree["eu"][0]["spec"]["destination"] == remote["spec"]["destination"]
    assert tree["eu-example-com-6443-catalog"][0]["spec"]["destination"]["server"] == IN_CLUSTER


@pytest.mark.parametrize("namespace", ["argocd", "gitops"])
def test_separate_installations_become_separate_targets(shop: World, namespace: str) -> None:
    web = application(shop, "web", APP, metadata={"namespace": namespace})
    for target in ("staging", "production"):
        assert adopt(shop, [web], "--target", target)["web"]["file"].endswith("default/web.yaml")
    shop.nyl("validate")
    assert rendered(shop, "production")["web"][0]["metadata"]["namespace"] == namespace
    assert adopt(shop, [web])["web"]["review"][0]["fix"] == "choose one with --target"


def test_a_target_that_selects_every_group_gets_no_other_clusters_applications(shop: World) -> None:
    shop.nyl("init", "--kubernetes")
    remote = application(shop, "eu", APP, destination={"name": "eu", "namespace": "web"})
    results = adopt(shop, [remote, application(shop, "web", APP)])
    assert "The target dev would deploy it too" in results["eu"]["review"][0]["problem"]
    assert rendered(shop, "dev").keys() == {"hello", "web", "dev-catalog"}


def test_doubtful_applications_stay_out_of_the_tree(shop: World) -> None:
    shop.write("jsonnet/a.jsonnet", "{}").write("unnamed/a.yaml", "{apiVersion: v1, kind: Pod, metadata: {}}").commit()
    cases: dict[str, tuple[dict[str, Any], dict[str, Any], str, str]] = {
        "web": (APP, {}, "converted", ""),
        "twin": (APP, {"destination": {"server": IN_CLUSTER, "namespace": "web"}}, "disabled", "(also in web)"),
        "broken": ({"path": "unnamed"}, {}, "disabled", "has no name"),
        "leak": (APP, {"info": [{"name": "adminPassword", "value": "hunter2"}]}, "disabled", "spec.info.adminPassword"),
        "login": ({"repoURL": "https://u:hunter2@git.example.com/a", **APP}, {}, "skipped", "credentials"),
        "jsonnet": ({"path": "jsonnet"}, {}, "skipped", "Jsonnet"),
        "missing": ({"path": "missing"}, {}, "skipped", "is not in the working tree"),
        "outside": ({"path": "../app"}, {}, "skipped", "outside"),
        "foreign": ({"repoURL": "https://git.example.com/a", **APP}, {}, "skipped", "It follows HEAD"),
        "unknown": ({**APP, "helm": {"postRenderer": "x"}}, {}, "skipped", "`postRenderer`"),
        "policy": (APP, {"syncPolicy": {"automated": True}}, "skipped", "`syncPolicy`"),
    }
    results = adopt(shop, [application(shop, name, case[0], **case[1]) for name, case in cases.items()], "--offline")
    for name, (_, _, status, reason) in cases.items():
        assert (results[name]["status"], reason in json.dumps(results[name]["review"])) == (status, True), results[name]
    assert rendered(shop).keys() == {"web", "in-cluster-catalog"}
    shop.commit()
    assert "hunter2" not in json.dumps(results) + shop.git("show")
    assert "name: a" in shop.nyl("render", results["twin"]["file"]).stdout


@pytest.mark.parametrize(
    ("helm", "is_secret"),
    [
        ({"values": "db:\n  password: s3cr3t\n"}, True),
        ({"values": "a: 1\n# password: s3cr3t\n"}, True),
        ({"values": "config: |\n  [smtp]\n  password = s3cr3t\n"}, True),
        ({"parameters": [{"name": "auth.apiKey", "value": "s3cr3t"}]}, True),
        ({"valuesObject": {"env": [{"name": "GITHUB_TOKEN", "value": "s3cr3t"}]}}, True),
        ({"valuesObject": {"url": "postgres://app:s3cr3t@db/app"}}, True),
        ({"valuesObject": {"extra": [{"kind": "Secret", "data": {"a": "s3cr3t"}}]}}, True),
        ({"valuesObject": {"existingSecret": "s3cr3t", "secret": {"name": "s3cr3t"}}}, False),
        ({"valuesObject": {"token": "{{ .Values.s3cr3t }}"}}, False),
        ({"valuesObject": {"clientSecret": "s3cr3t"}}, False),
    ],
)
def test_secrets_are_replaced_unless_they_are_committed(helm: dict[str, Any], is_secret: bool) -> None:
    result, _ = without_secrets({"spec": {"source": {"helm": helm}}}, "clientSecret: s3cr3t\n")
    assert ("s3cr3t" not in json.dumps(result)) == is_secret


@pytest.mark.parametrize("text", ["", "a: [", config_map("a")])
def test_an_export_without_applications_is_an_error(shop: World, text: str) -> None:
    (shop.tmp / "export.yaml").write_text(text)
    assert "export.yaml" in shop.nyl("discover", "--write", "--applications", shop.tmp / "export.yaml", exits=1).stderr
    assert not shop.git("status", "--porcelain")


def test_an_application_that_would_invalidate_the_project_is_skipped_alone(shop: World) -> None:
    cases: list[tuple[str, dict[str, Any], str]] = [
        ("web", {}, "converted"),
        ("web", {"destination": {"name": "spoke", "namespace": "web"}}, "is generated for both"),
        ("api", {"destination": {"name": "edge", "namespace": "api"}}, "converted"),
        ("blocked", {"destination": {"name": "taken", "namespace": "b"}}, "targets/taken.yaml already exists"),
        ("odd", {"destination": {"server": IN_CLUSTER, "namespace": "Not_Valid"}}, "valid namespace name"),
        ("x" * 253, {"destination": {"server": IN_CLUSTER, "namespace": "x"}}, "cannot be added"),
        ("in-cluster-catalog", {}, "is generated for both"),
    ]
    shop.write("targets/taken.yaml", "mine: true\n")
    shop.write("apps.yaml", yaml.safe_dump_all(application(shop, name, APP, **spec) for name, spec, _ in cases))

    results = shop.report("discover", "--write").json["details"]["applications"]

    for result, (_, _, expected) in zip(results, cases, strict=True):
        assert expected in (result["review"][0]["problem"] if result["status"] == "skipped" else result["status"])
    shop.nyl("validate")


def test_a_utf16_file_of_applications_is_skipped_with_the_cause(shop: World) -> None:
    (shop.project / "web.yaml").write_text(yaml.safe_dump(application(shop, "web", APP)), "utf-16")
    assert "save web.yaml as UTF-8" in shop.nyl("discover").stderr
    assert "UTF-16" in shop.nyl("discover", "--applications", "web.yaml", exits=1).stderr


def test_a_utf16_manifest_is_not_left_out_of_its_release(shop: World) -> None:
    shop.write("app/b.yaml", config_map("b").encode("utf-16"))
    shop.write("web.yaml", yaml.safe_dump(application(shop, "web", APP))).commit()
    assert "UTF-16" in shop.nyl("discover").stderr


def test_kind_skips_applications_unless_a_target_is_given(shop: World) -> None:
    shop.write("web.yaml", yaml.safe_dump(application(shop, "web", APP)))
    assert "kind: Release" not in shop.nyl("discover", "--kind", "Terraform").stdout
    assert "kind: Release" in shop.nyl("discover", "--kind", "Terraform", "--target", "main").stdout


def test_a_disabled_application_is_reported_for_review(shop: World) -> None:
    shop.write("unnamed/a.yaml", "{apiVersion: v1, kind: Pod, metadata: {}}")
    shop.write("applications/web.yaml", yaml.safe_dump(application(shop, "web", {"path": "unnamed"}))).commit()
    stderr = shop.nyl("discover", "--write").stderr
    (group,) = shop.root.rglob("_application-group.yaml")
    assert ("NYL-APPLICATION-REVIEW" in stderr, str(group.relative_to(shop.root)) in stderr) == (True, True)
    *_, enabled = yaml.safe_load_all(group.read_text().replace("/web.yaml", ""))
    assert enabled["spec"]["source"]["exclude"] == []


def test_image_updater_annotations_disable_the_release(world: World) -> None:
    annotations = {"argocd-image-updater.argoproj.io/image-list": "web"}
    (review,) = metadata_reviews(
        parse_application(application(world, "web", APP, metadata={"annotations": annotations}))
    )
    assert ("Image Updater" in review.problem, review.disables) == (True, True)


def test_applications_in_a_chart_are_reported_at_the_chart(shop: World) -> None:
    shop.write("apps/Chart.yaml", "name: apps\n")
    shop.write("apps/templates/web.yaml", yaml.safe_dump(application(shop, "web", APP)))
    stderr = shop.nyl("discover").stderr
    assert ("A Helm chart generates Applications" in stderr, "apps/Chart.yaml" in stderr) == (True, True)


def test_releases_get_their_own_directory_if_the_usual_ones_are_taken(shop: World) -> None:
    shop.write("applications/README.md", "").write("releases/README.md", "")
    assert adopt(shop, [application(shop, "web", APP)])["web"]["file"] == "nyl-releases/default/web.yaml"


def test_a_plugins_command_is_read_from_a_config_map_unless_definitions_differ() -> None:
    plugin = "metadata: {name: build}\nspec:\n  init: {command: [make]}\n  generate: {command: [cat], args: [out]}\n"
    files = {"a.yaml": yaml.safe_dump({"kind": "ConfigMap", "data": {"plugin.yaml": plugin}}).encode()}
    assert plugin_command("build", files) == "make cat out"
    assert plugin_command("build", files | {"b.yaml": plugin.replace("make", "true").encode()}) is None
