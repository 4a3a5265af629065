"""A rollout that cannot be checked is pending, and never costs the unit its receipt."""

import pytest

from nyl.core.structs import replace
from nyl.units.execution import execute
from nyl.units.outcomes import Succeeded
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
