"""The wait for a rollout: its refreshes, and a check that fails but never costs the unit its receipt."""

from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from nyl.core.structs import replace
from nyl.units.execution import execute
from nyl.units.outcomes import Succeeded
from nyl.units.publication import rollout, rollout_watch
from nyl.units.publication.health import ClusterSnapshot, Rollout, State, UnhealthyApplication
from nyl.units.publication.live import REFRESH, Obstacle
from tests.support.kubernetes.argocd import Applications
from tests.support.kubernetes.tools import kubectl, tool_path
from tests.support.servers.kube_api import GUEST, reserved_port
from tests.units.publication.teardown_bench import DRIVER, TeardownBench


@pytest.fixture
def bench(tmp_path):
    return TeardownBench(tmp_path)


def warning(bench):
    unit = bench.unit()
    bench.context.receipt = bench.receipt
    outcome = execute(DRIVER, replace(unit, spec={**unit.spec, "attestations": [{"name": "healthy"}]}), bench.context)
    assert isinstance(outcome, Succeeded)
    assert (outcome.artifacts["tree"]["commit"], outcome.attestations) == (bench.branch.head, {})
    return f"{bench.context.warnings[-1].message} {bench.context.warnings[-1].fix}"


def test_a_missing_kubectl_is_a_warning(bench, tmp_path):
    bench.context.variables = {**bench.context.variables, "PATH": str(tmp_path)}
    assert "install kubectl, then record the result with `nyl verify -e dev --unit kubernetes`" in warning(bench)


@pytest.mark.tools
def test_a_missing_permission_and_an_unreachable_cluster_are_warnings(bench, kube_api):
    bench.context.variables = {**bench.context.variables, "PATH": tool_path(kubectl())}
    Applications(kube_api, bench.kubeconfig)
    kube_api.write_kubeconfig(bench.kubeconfig, GUEST)
    assert "grant `get` and `list`" in warning(bench)
    with reserved_port() as port:
        kube_api.write_kubeconfig(bench.kubeconfig, port=port)
        assert "check `live.context`" in warning(bench)


@pytest.mark.slow
def test_an_unexpected_error_is_a_warning(bench, monkeypatch):
    monkeypatch.setattr(bench.context, "run", lambda *_, **__: 1 / 0)
    assert "ZeroDivisionError" in warning(bench)


class ArgoCD:
    """An Application that is polled every 5 seconds for two minutes. `state_after` takes the number of refreshes."""

    context = None

    def __init__(self, monkeypatch, state_after):
        self.state_after = state_after
        self.now = 0
        self.refreshed_at = []
        self.is_refreshing = False
        application = MagicMock(is_catalog=False, source="web", __str__=lambda _: "argocd/web")
        monkeypatch.setattr(rollout_watch, "published_applications", lambda _: [application])
        monkeypatch.setattr(rollout_watch, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(rollout_watch, "polls", self.polls)
        monkeypatch.setattr(rollout_watch.RolloutWatch, "_look", self.look)
        inspector = Mock(explain=lambda found, *_: found, explain_early=lambda found: found, failed_query=lambda: None)
        inspector.time_until_stable.return_value = timedelta()
        watch = rollout_watch.RolloutWatch(self, inspector, None, None, None, None)
        monkeypatch.setattr(rollout, "open_watch", lambda *_: nullcontext(watch))
        monkeypatch.setattr(rollout, "read_tree", lambda *_: (None, None))
        monkeypatch.setattr(rollout_watch, "show_progress", lambda *_: None)
        monkeypatch.setattr(rollout, "_warn", lambda *_, **__: None)

    def polls(self, _context, _until):
        for self.now in range(0, 120, 5):
            yield

    def look(self):
        state = self.state_after(len(self.refreshed_at))
        findings = (UnhealthyApplication("argocd/web", state, Obstacle(state.name)),) if state else ()
        annotations = {REFRESH: "normal"} if self.is_refreshing else {}
        live = SimpleNamespace(source="web", metadata=SimpleNamespace(annotations=annotations))
        return Rollout(findings), ClusterSnapshot({"argocd/web": live}, {})

    def refresh(self, _names):
        self.refreshed_at.append(self.now)
        return True

    def result(self):
        context = SimpleNamespace(deadline=None, cancellation=SimpleNamespace(cancelled=False))
        return rollout.await_rollout(SimpleNamespace(timeout=timedelta(minutes=2)), context, None, None)["healthy"]


def test_an_outdated_health_is_refreshed_until_the_rollout_passes(monkeypatch):
    argocd = ArgoCD(monkeypatch, lambda refreshes: State.DEGRADED if refreshes < 2 else State.HEALTHY)
    assert (argocd.result(), argocd.refreshed_at) == ("pass", [0, 30])


@pytest.mark.parametrize("state", [State.PROGRESSING, State.DEGRADED])
def test_a_broken_rollout_is_refreshed_twice_a_minute_and_fails_at_the_timeout(monkeypatch, state):
    argocd = ArgoCD(monkeypatch, lambda _: state)
    assert (argocd.result(), argocd.refreshed_at) == ("fail", [0, 30, 60, 90])


def test_a_failed_sync_is_refreshed_only_once_even_if_argo_cd_is_slow(monkeypatch):
    argocd = ArgoCD(monkeypatch, lambda _: State.FAILED)
    argocd.is_refreshing = True
    assert (argocd.result(), argocd.refreshed_at) == ("fail", [0])
