"""A new runner takes unchanged Releases from the published tree, and renders them in any doubt."""

import hashlib
import json
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.kubernetes.sources.vendor import write_snapshot
from nyl.units.driver import ReceiptFacts
from tests.support.kubernetes.chart_projects import LoggedHelm, declare_kustomization, declare_release, document
from tests.support.kubernetes.charts import CONFIG_MAP, below, chart_files
from tests.support.kubernetes.publishing import UID, Publisher
from tests.support.kubernetes.tools import helm
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.tools import tool

pytestmark = pytest.mark.tools

INDEX = "_nyl/index.json"
CONFIG = "platform/api/configmap/api/api.yaml"
WIDGET = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: one}}"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData:\n  password: %s\n"


class Runners:
    """Plans and publishes a plain Release and the chart Release `api`."""

    def __init__(self, publisher: Publisher) -> None:
        self.publisher = publisher
        self.world = publisher.world
        self.helm = LoggedHelm(self.world, helm())
        self.receipt = ReceiptFacts(uid=UID)
        self.add_chart("chart")
        declare_release(self.world, "api", chart={"name": "./chart"})

    def add_chart(self, name: str) -> None:
        for path, text in below(name, chart_files(name.rpartition("/")[2])).items():
            self.world.write(path, text)

    def clear_cache(self) -> None:
        shutil.rmtree(self.world.project / ".nyl", ignore_errors=True)

    def publish(self, *, warm: bool = False, forced: bool = False) -> int:
        """Commit and publish. Return the number of renders."""
        self.world.commit()
        if not warm:
            self.clear_cache()
        artifact = self.publisher.publish(receipt=replace(self.receipt, drifted=forced))
        self.receipt = replace(self.receipt, artifacts={"tree": artifact})
        return self.helm.take_renders()

    def index(self) -> Any:
        return json.loads(self.world.published(INDEX))


@pytest.fixture
def runners(publisher: Publisher) -> Runners:
    return Runners(publisher)


def test_a_reused_release_has_the_same_plan_and_warnings_and_is_not_counted(runners: Runners) -> None:
    hook = "{apiVersion: batch/v1, kind: Job, metadata: {generateName: a-, annotations: {helm.sh/hook: pre-install}}}"
    volume = "{apiVersion: v1, kind: PersistentVolume, metadata: {name: data, namespace: api}}"
    runners.world.write("chart/templates/more.yaml", "\n---\n".join([WIDGET, hook, hook, volume, SECRET % "hunter2"]))
    runners.publish()
    publisher = runners.publisher
    warnings = publisher.warnings
    runners.world.data("two").commit()
    runners.clear_cache()
    publisher.reported.clear()

    plan = publisher.plan(runners.receipt)

    assert runners.helm.take_renders() == 0
    assert "rendered 1 of 2 Releases" in str(publisher.reported)
    assert len(warnings) == 2
    assert publisher.warnings == warnings
    assert plan == publisher.plan(replace(runners.receipt, drifted=True))


@pytest.mark.parametrize("value", ["hunter2", "!hunter2"])
def test_the_index_contains_no_value(runners: Runners, value: str) -> None:
    runners.world.write("chart/templates/secret.yaml", SECRET % value)
    runners.publish()
    assert "hunter2" not in runners.world.published(INDEX)


def test_reused_files_warm_the_cache_but_not_for_a_forced_run(runners: Runners) -> None:
    assert (runners.publish(), runners.publish()) == (1, 0)
    runners.world.git("push", "-q", "origin", ":deploy")
    assert runners.publish(warm=True) == 0
    assert runners.publish(warm=True, forced=True) == 1


def test_an_index_that_is_not_the_receipts_is_not_used(runners: Runners) -> None:
    runners.publish()
    runners.world.by_hand({f"prod/{INDEX}": json.dumps(runners.index())})
    assert runners.publish() == 1


@pytest.mark.parametrize("text", [None, "", "[", WIDGET])
def test_an_edited_file_is_rendered_again(runners: Runners, text: str | None) -> None:
    runners.publish()
    runners.world.by_hand({f"prod/{CONFIG}": text})
    runners.clear_cache()
    assert "1 file edited outside nyl" in str(runners.publisher.plan(runners.receipt))
    assert runners.helm.take_renders() == 1


@pytest.mark.parametrize("records", [None, [1], {"platform/api": {"digest": 1}}])
def test_unusable_records_cause_a_render_but_no_commit(runners: Runners, records: Any) -> None:
    runners.publish()
    text = json.dumps(runners.index() | {"releases": records})
    head = runners.world.by_hand({f"prod/{INDEX}": text})
    artifact = runners.receipt.artifacts["tree"] | {"indexDigest": digest_bytes(text.encode())}
    runners.receipt = replace(runners.receipt, artifacts={"tree": artifact})

    assert runners.publish() == 1
    assert runners.world.head() == head
    assert runners.receipt.artifacts["tree"] == artifact


@pytest.mark.parametrize("warm", [False, True])
def test_another_helm_behind_the_same_wrapper_causes_a_render_but_no_commit(runners: Runners, warm: bool) -> None:
    runners.publish()
    head = runners.world.head()
    runners.helm.install(helm("helm4"))
    assert runners.publish(warm=warm) == 1
    assert runners.world.head() == head


def test_a_helm_without_a_version_is_not_recorded(runners: Runners) -> None:
    runners.world.write("build.sh", f'#!/bin/sh\n[ "$1" = version ] && exec echo devel\nexec "{helm()}" "$@"\n')
    runners.helm.install(runners.world.project / "build.sh")
    runners.publish()
    assert "releases" not in runners.index()


def test_a_deleted_values_file_is_an_error(runners: Runners) -> None:
    declare_release(
        runners.world.write("values.yaml", "{}"), "api", chart={"name": "./chart"}, valueFiles=["values.yaml"]
    )
    runners.publish()
    runners.world.remove("values.yaml")
    with pytest.raises(NylError, match="does not exist"):
        runners.publish()


def test_a_chart_that_another_chart_generates_is_rendered_again(runners: Runners) -> None:
    runners.add_chart("inner")
    nested = document("k8s.nyl/v1", "HelmChart", "api", chart={"name": "./inner"})
    runners.world.write("chart/templates/config.yaml", nested)
    runners.publish()
    runners.world.write("inner/templates/config.yaml", CONFIG_MAP + "  added: later\n")
    runners.publish()
    assert "added: later" in runners.world.published(CONFIG)


def test_a_release_is_rendered_again_when_another_defines_its_kind(runners: Runners) -> None:
    runners.world.write("chart/templates/widget.yaml", WIDGET)
    runners.publish()
    runners.add_chart("crds")
    spec = {"group": "example.com", "names": {"kind": "Widget"}, "scope": "Namespaced"}
    definition = document("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com", **spec)
    runners.world.write("crds/crds/widget.yaml", definition)
    declare_release(runners.world, "crds", chart={"name": "./crds"})
    assert (runners.publish(), runners.publish()) == (2, 0)
    assert "platform/api/widget.example.com/api/one.yaml" in runners.index()["files"]


# Remote charts


@pytest.fixture
def server(runners: Runners) -> Iterator[ChartServer]:
    """A repository and registry with version 1.0.0 of the chart `db`."""
    tool("kustomize")
    with chart_server(runners.world.tmp) as server:
        runners.world.environ.update(server.environ)
        server.add_chart("db", "1.0.0", db_chart("first"))
        yield server


def db_chart(text: str) -> dict[str, str]:
    return chart_files("db", values_yaml=f"text: {text}\n")


def db_entry(repository: str, **fields: Any) -> dict[str, Any]:
    return {"repo": repository, "name": "db", "version": "1.0.0", "releaseName": "db", **fields}


def publish_db(runners: Runners) -> tuple[int, str]:
    """Publish, and return the number of renders and the text in the Release `db`."""
    renders = runners.publish()
    return renders, runners.world.published("platform/db/configmap/db/db.yaml").split()[-1]


def declare_db(runners: Runners, repository: str, name: str = "db", version: str = "1.0.0", **values: str) -> None:
    declare_release(
        runners.world, name, chart={"repository": repository, "name": "db", "version": version}, values=values
    )


def declare_wrapper(runners: Runners, repository: str, locked: str = "1.0.0") -> None:
    """Declare the Release `db` with a local chart, which depends on a range of the remote chart's versions."""
    dependency = {"name": "db", "repository": repository, "version": "^1.0.0"}
    chart = {"apiVersion": "v2", "name": "wrapper", "version": "1.0.0", "dependencies": [dependency]}
    runners.world.write("wrapper/Chart.yaml", json.dumps(chart))
    runners.world.write("wrapper/Chart.lock", json.dumps({"dependencies": [dependency | {"version": locked}]}))
    declare_release(runners.world, "db", chart={"name": "./wrapper"})


def replacement_warnings(runners: Runners, *, forced: bool = False) -> list[str]:
    """Plan on a new runner, and return the warnings about replaced charts."""
    runners.world.commit()
    runners.clear_cache()
    runners.publisher.plan(replace(runners.receipt, drifted=forced))
    return [each.message for each in runners.publisher.diagnostics if each.code is Code.CHART_REPLACED]


def vendor(runners: Runners, mode: str, archives: dict[str, bytes]) -> None:
    """Enable vendoring, with a snapshot that has these archives by key."""
    settings = (runners.world.project / "nyl.toml").read_text().partition("[vendor]")[0]
    runners.world.write("nyl.toml", f'{settings}[vendor]\nmode = "{mode}"\npath = "vendor"\n')
    entries = {key: hashlib.sha256(archive).hexdigest() for key, archive in archives.items()}
    write_snapshot(runners.world.project, "vendor", entries, archives)


@pytest.mark.parametrize("form", ["repository", "registry", "dependency", "kustomization"])
def test_the_chart_of_an_unchanged_release_is_not_downloaded(runners: Runners, server: ChartServer, form: str) -> None:
    match form:
        case "repository":
            declare_db(runners, server.url)
        case "registry":
            declare_db(runners, f"{server.registry}/charts")
        case "dependency":
            declare_wrapper(runners, server.url)
        case "kustomization":
            declare_kustomization(runners.world, "db", helmCharts=[db_entry(server.url)])
    runners.publish()
    server.requests.clear()
    runners.world.data("two")

    assert publish_db(runners) == (0, "first")
    assert server.requests == []


def test_the_git_repository_of_an_unchanged_release_is_not_fetched(runners: Runners) -> None:
    origin = runners.world.tmp / "charts.git"
    runners.add_chart("db")
    commit = runners.world.commit()
    runners.world.git("clone", "-q", "--bare", ".", str(origin))
    declare_db(runners, f"git+file://{origin}", version=commit)
    runners.publish()
    shutil.rmtree(origin)

    assert publish_db(runners) == (0, "none")


def test_a_dependency_follows_its_lock_file(runners: Runners, server: ChartServer) -> None:
    declare_wrapper(runners, server.url)
    runners.publish()
    server.add_chart("db", "1.1.0", db_chart("second"))
    declare_wrapper(runners, server.url, locked="1.1.0")

    assert replacement_warnings(runners) == []
    assert publish_db(runners)[1] == "second"


@pytest.mark.parametrize("change", ["values", "reapply", "new Release"])
def test_a_plan_warns_when_it_renders_a_replaced_chart(runners: Runners, server: ChartServer, change: str) -> None:
    declare_db(runners, server.url)
    runners.publish()
    archive = server.add_chart("db", "1.0.0", db_chart("replaced"))
    if change != "reapply":
        declare_db(runners, server.url, "db" if change == "values" else "other", unused="edited")

    [warning] = replacement_warnings(runners, forced=change == "reapply")

    assert f"{server.url}#db@1.0.0" in warning
    assert f"this run uses {hashlib.sha256(archive).hexdigest()[:12]}" in warning


def test_a_plan_warns_about_a_replaced_chart_that_renders_the_same_files(runners: Runners, server: ChartServer) -> None:
    declare_db(runners, server.url)
    runners.publish()
    server.add_chart("db", "1.0.0", db_chart("first") | {"README.md": "added"})
    assert len(replacement_warnings(runners, forced=True)) == 1


def test_a_replaced_chart_reaches_only_the_edited_release(runners: Runners, server: ChartServer) -> None:
    declare_db(runners, server.url)
    declare_db(runners, server.url, "other")
    runners.publish()
    server.add_chart("db", "1.0.0", db_chart("replaced"))
    declare_db(runners, server.url, "other", unused="edited")

    assert publish_db(runners) == (1, "first")
    assert "replaced" in runners.world.published("platform/other/configmap/other/other.yaml")
    assert replacement_warnings(runners) == []


def test_a_recorded_digest_does_not_replace_the_check_of_a_pin(runners: Runners, server: ChartServer) -> None:
    version = f"1.0.0@sha256:{hashlib.sha256(server.files['/db-1.0.0.tgz']).hexdigest()}"
    declare_db(runners, server.url, version=version)
    runners.publish()
    server.add_chart("db", "1.0.0", db_chart("replaced"))
    declare_db(runners, server.url, version=version, unused="edited")

    with pytest.raises(NylError, match="has the digest sha256:"):
        runners.publish()


def test_a_vendored_chart_overrides_the_recorded_digest(runners: Runners, server: ChartServer) -> None:
    declare_db(runners, server.url)
    runners.publish()
    vendor(runners, "preferred", {f"@chart/{server.url}#db@1.0.0": server.add_chart("db", "1.0.0", db_chart("copy"))})
    assert publish_db(runners) == (1, "copy")

    [archive] = (runners.world.project / "vendor/files").iterdir()
    archive.write_text("corrupt")
    with pytest.raises(NylError, match="does not match its digest"):
        runners.publish()


def test_a_recorded_digest_does_not_satisfy_required_vendoring(runners: Runners, server: ChartServer) -> None:
    declare_db(runners, server.url)
    runners.publish()
    vendor(runners, "required", {})

    with pytest.raises(NylError, match="is not in the vendor directory"):
        runners.publish()


@pytest.mark.parametrize("count", [2, pytest.param(15, marks=pytest.mark.long)])
def test_an_edit_of_one_kustomization_with_a_chart_renders_one(
    runners: Runners, server: ChartServer, count: int
) -> None:
    for number in range(count):
        repository = f"{server.registry}/charts" if number % 2 else server.url
        declare_kustomization(runners.world, f"db{number}", helmCharts=[db_entry(repository, namespace=f"db{number}")])
    runners.publish()
    declare_kustomization(runners.world, "db0", helmCharts=[db_entry(server.url, valuesInline={"text": "edited"})])
    runners.publisher.reported.clear()

    assert runners.publish() == 1
    # The other one is the plain Release, which is never reused.
    assert f"rendered 2 of {count + 2} Releases" in str(runners.publisher.reported)


def test_a_kustomization_follows_its_charts_version_and_local_copy(runners: Runners, server: ChartServer) -> None:
    declare_kustomization(runners.world, "db", helmCharts=[db_entry(server.url)])
    runners.publish()
    server.add_chart("db", "2.0.0", db_chart("second"))
    assert publish_db(runners) == (0, "first")

    declare_kustomization(runners.world, "db", helmCharts=[db_entry(server.url, version="2.0.0")])
    assert publish_db(runners) == (1, "second")

    server.add_chart("db", "2.0.0", db_chart("replaced"))
    assert publish_db(runners) == (0, "second")

    runners.add_chart("db/charts/db-2.0.0/db")
    assert publish_db(runners) == (1, "none")
    assert publish_db(runners) == (0, "none")

    runners.world.remove("db/charts")
    assert publish_db(runners) == (1, "replaced")


@pytest.mark.parametrize("declared", ["1.0.0", "9.9.9"], ids=["existing", "missing"])
def test_a_generator_follows_the_version_that_a_patch_sets(
    runners: Runners, server: ChartServer, declared: str
) -> None:
    generator = {"apiVersion": "builtin", "kind": "HelmChartInflationGenerator", "metadata": {"name": "db"}}
    patch = {"patch": json.dumps(generator | {"version": "2.0.0"})}
    runners.world.write("db/generator/chart.yaml", json.dumps(generator | db_entry(server.url, version=declared)))
    runners.world.write(
        "db/generator/kustomization.yaml", json.dumps({"resources": ["chart.yaml"], "patches": [patch]})
    )
    declare_kustomization(runners.world, "db", generators=["generator"])
    server.add_chart("db", "2.0.0", db_chart("second"))
    runners.publish()

    server.add_chart("db", "3.0.0", db_chart("third"))
    patch = {"patch": json.dumps(generator | {"version": "3.0.0"})}
    runners.world.write(
        "db/generator/kustomization.yaml", json.dumps({"resources": ["chart.yaml"], "patches": [patch]})
    )

    assert publish_db(runners) == (1, "third")


def test_a_git_repository_that_rendering_rejects_is_not_contacted(runners: Runners, server: ChartServer) -> None:
    runners.world.environ["GIT_SSL_CAINFO"] = str(server.ca)
    declare_kustomization(runners.world, "db", helmCharts=[db_entry(server.url)])
    runners.publish()
    server.requests.clear()
    declare_kustomization(runners.world, "db", helmCharts=[db_entry(f"git+{server.url}/charts.git")])

    with pytest.raises(NylError, match="must be an https:// or oci:// URL"):
        runners.publish()

    assert server.requests == []
