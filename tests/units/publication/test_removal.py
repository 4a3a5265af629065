"""A publication's `observe` teardown looks for its Applications with kubectl."""

from pathlib import Path

import pytest

from nyl.units.outcomes import Removed, Waiting
from tests.support.environment import SYSTEM_PATH
from tests.support.kubernetes.argocd import Applications
from tests.support.kubernetes.project import CLUSTER, TARGET
from tests.support.kubernetes.tools import kubectl, tool_path
from tests.support.servers.kube_api import CONTEXT, GUEST, KubeApi, reserved_port
from tests.units.publication.teardown_bench import TeardownBench

pytestmark = pytest.mark.tools

OBSERVE = {"strategy": "observe"}
PATIENT = {"strategy": "observe", "duration": "20s"}
GONE = "observed: 2 Applications (argocd/api, argocd/web) are gone"


@pytest.fixture
def bench(tmp_path: Path) -> TeardownBench:
    """A publication whose Applications left the branch."""
    bench = TeardownBench(tmp_path)
    bench.context.variables = {**bench.context.variables, "PATH": tool_path(kubectl())}
    bench.publish()
    return bench


@pytest.fixture
def cluster(bench: TeardownBench, kube_api: KubeApi) -> Applications:
    """The cluster with the tree's Applications, including the catalog's."""
    cluster = Applications(kube_api, bench.kubeconfig)
    cluster.create(bench.application_texts())
    first = bench.down(OBSERVE)
    assert isinstance(first, Waiting)
    assert first.again
    return cluster


def test_the_wait_is_limited_by_the_duration_and_the_unit_timeout(bench: TeardownBench, cluster: Applications) -> None:
    assert isinstance(bench.down({"strategy": "observe", "duration": "1s"}), Waiting)
    assert isinstance(bench.down({"strategy": "observe", "duration": "7d"}, seconds=25), Waiting)


def test_a_role_that_may_only_get_applications_is_enough(bench: TeardownBench, cluster: Applications) -> None:
    cluster.api.grant("argocd", "applications", "get")
    cluster.api.write_kubeconfig(bench.kubeconfig, GUEST)
    cluster.delete("api")
    waits = bench.down(OBSERVE)
    assert isinstance(waits, Waiting)
    assert "for Argo CD to remove 1 Application (argocd/web)" in waits.reason
    cluster.delete()
    assert bench.down(PATIENT) == Removed(confirmed=GONE)


def test_a_role_that_cannot_read_the_catalog_is_enough(bench: TeardownBench, kube_api: KubeApi) -> None:
    namespace = kube_api.unique_name()
    kube_api.create_namespace(namespace)
    Applications(kube_api, bench.kubeconfig)
    kube_api.grant(namespace, "applications", "get")
    kube_api.write_kubeconfig(bench.kubeconfig, GUEST)
    bench.progress = {"since": "2026-09-21T10:00:00Z", "applications": [f"{namespace}/web"], "seenIn": CONTEXT}
    assert isinstance(bench.down(OBSERVE), Removed)
    assert "does not wait for earlier removals" in bench.context.warnings[-1].message


@pytest.mark.parametrize("other", [None, "deploy.git", "targetRevision: deploy", "path: prod"])
def test_a_cluster_that_never_had_the_tree_does_not_confirm_its_removal(
    bench: TeardownBench, kube_api: KubeApi, other: str | None
) -> None:
    cluster, texts = Applications(kube_api, bench.kubeconfig), bench.application_texts()
    cluster.create([text.replace(other, f"{other}-other") for text in texts] if other else [])
    bench.down(OBSERVE)
    if other:
        cluster.delete("api", "web")
    refused(bench, "has no Application argocd/prod-catalog that syncs prod/_nyl/catalog on deploy of git.example.com")
    assert bench.down(OBSERVE, confirm_removed=True) == Removed()


def test_a_wait_without_a_recorded_cluster_finishes_if_the_catalog_is_found(
    bench: TeardownBench, cluster: Applications
) -> None:
    bench.progress = {key: bench.progress[key] for key in ("since", "applications")}
    cluster.delete("api", "web")
    assert bench.down(OBSERVE) == Removed(confirmed=GONE)


def test_without_a_catalog_application_its_children_identify_the_cluster(
    bench: TeardownBench, kube_api: KubeApi
) -> None:
    bench.site.write({"target.yaml": f"{TARGET}  catalogApplication: {{enabled: false}}\n"})
    bench.publish()
    cluster = Applications(kube_api, bench.kubeconfig)
    cluster.create(bench.application_texts())
    bench.down(OBSERVE)
    cluster.delete()
    assert bench.down(OBSERVE) == Removed(confirmed=GONE)


def refused(bench: TeardownBench, problem: str) -> None:
    """The wait is unchanged, and reports why."""
    before, head = bench.progress, bench.branch.head
    waits = bench.down(OBSERVE)
    assert isinstance(waits, Waiting)
    assert problem in waits.reason
    assert (waits.progress, bench.branch.head) == (before, head)
    assert problem in bench.context.warnings[-1].message
    assert "--confirm-removed" in bench.context.warnings[-1].fix


def test_where_it_may_not_look_the_wait_stays(bench: TeardownBench, cluster: Applications) -> None:
    cluster.api.write_kubeconfig(bench.kubeconfig, GUEST)
    refused(bench, 'cannot get resource "applications"')


def test_an_unresponsive_cluster_does_not_confirm_a_removal(bench: TeardownBench, cluster: Applications) -> None:
    with reserved_port() as port:
        cluster.api.write_kubeconfig(bench.kubeconfig, port=port)
        refused(bench, "kubectl ended with exit code 1")


def test_a_context_that_does_not_exist_is_reported(bench: TeardownBench, cluster: Applications) -> None:
    bench.kubeconfig.write_text("apiVersion: v1\nkind: Config\n")
    refused(bench, CONTEXT)


def test_a_cluster_without_a_context_is_reported(bench: TeardownBench, cluster: Applications) -> None:
    bench.site.write({"cluster.yaml": CLUSTER})
    bench.context.source = bench.source()
    refused(bench, "the Cluster of its Argo CD has no live.context to look with")


def test_a_missing_kubectl_is_reported(bench: TeardownBench, cluster: Applications, tmp_path: Path) -> None:
    bench.context.variables = {**bench.context.variables, "PATH": str(tmp_path)}
    refused(bench, "there is no kubectl on the PATH of the unit")


@pytest.mark.parametrize(
    ("script", "reported"),
    [
        ("echo {}", "kubectl did not return a list of Applications"),
        ("kill -9 $$", "kubectl ended with a signal"),
        ("head -c 80000000 /dev/zero", "kubectl printed more than nyl reads"),
    ],
)
def test_a_kubectl_that_fails_otherwise_is_reported(
    bench: TeardownBench, cluster: Applications, tmp_path: Path, script: str, reported: str
) -> None:
    directory = tmp_path / "stub"
    directory.mkdir()
    (directory / "kubectl").write_text(f"#!/bin/sh\n{script}\n")
    (directory / "kubectl").chmod(0o755)
    bench.context.variables = {**bench.context.variables, "PATH": f"{directory}:{SYSTEM_PATH}"}
    refused(bench, reported)


def test_an_operator_need_not_wait_for_what_cannot_be_seen(bench: TeardownBench, cluster: Applications) -> None:
    cluster.api.write_kubeconfig(bench.kubeconfig, GUEST)
    assert bench.down(OBSERVE, confirm_removed=True) == Removed()


def test_a_removal_is_confirmed_even_where_an_incomplete_teardown_was_accepted(
    bench: TeardownBench, cluster: Applications
) -> None:
    cluster.delete()
    assert bench.down(OBSERVE, allow_incomplete=True) == Removed(confirmed=GONE)


def test_observations_are_recorded_before_the_second_phase(
    bench: TeardownBench, cluster: Applications, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nyl.units.publication.teardown._HOLD_CHECK_SECONDS", -1)
    cluster.delete()
    looked = bench.down(OBSERVE)
    assert isinstance(looked, Waiting)
    assert (looked.again, looked.reason) == (True, GONE)
    cluster.create(
        [
            "apiVersion: argoproj.io/v1alpha1\nkind: Application\n"
            "metadata: {name: web, namespace: argocd}\nspec: {project: default, destination: {}}\n"
        ]
    )
    assert bench.down(OBSERVE) == Removed(confirmed=GONE)
