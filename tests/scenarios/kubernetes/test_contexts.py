"""With a target, `nyl diff` and `nyl apply` use only a context that cannot belong to another cluster."""

import json

import pytest

from tests.support.kubernetes.project import CLUSTER
from tests.support.servers.kube_api import CONTEXT
from tests.support.worlds.trees import WEB, TreeWorld

UNKNOWN = {"NYL-CLUSTER-UNKNOWN"}


@pytest.fixture
def world(tmp_path, kube_api):
    """The Release has a namespace that does not exist yet. The kubeconfig's only context reaches the API server."""
    world = TreeWorld(tmp_path)
    world.namespace = kube_api.unique_name()
    world.write(WEB, (world.root / WEB).read_text().replace("namespace: web", f"namespace: {world.namespace}"))
    kube_api.write_kubeconfig(tmp_path / "home/.kube/config")
    return world


@pytest.mark.parametrize("command", ["apply", "diff"])
@pytest.mark.parametrize("options", [(), ("--context", "")])
def test_one_of_several_contexts_is_not_guessed(world, kube_api, command, options):
    _add_current_context(world, "other")
    assert world.report(command, "--target", "prod", WEB, *options, exits=1).codes == UNKNOWN
    assert not _is_applied(world, kube_api)


def test_the_only_context_is_not_used_if_another_cluster_names_it(world, kube_api):
    world.write("other.yaml", CLUSTER.replace("name: prod", "name: other") + f"  live: {{context: {CONTEXT}}}\n")
    assert world.report("apply", "--target", "prod", WEB, exits=1).codes == UNKNOWN
    assert not _is_applied(world, kube_api)


def test_an_unreadable_kubeconfig_is_refused(world):
    (world.tmp / "home/.kube/config").write_text("[")
    assert world.report("apply", "--target", "prod", WEB, exits=1).codes == UNKNOWN


def test_the_only_context_is_used(world, kube_api):
    world.nyl("apply", "--target", "prod", WEB)
    assert _is_applied(world, kube_api)


@pytest.mark.parametrize(
    ("declared", "options"), [(CONTEXT, ()), ("", ("--context", CONTEXT)), ("other", ("--context", CONTEXT))]
)
def test_the_option_or_else_the_cluster_names_the_context(world, kube_api, declared, options):
    _add_current_context(world, "other", token="expired")
    world.write("cluster.yaml", CLUSTER + (f"  live: {{context: {declared}}}\n" if declared else ""))
    world.nyl("apply", "--target", "prod", WEB, *options)
    assert _is_applied(world, kube_api)


def test_without_a_target_the_current_context_is_used(world, kube_api):
    _add_current_context(world, "other")
    kube_api.create_namespace(world.namespace)
    world.nyl("apply", WEB)
    assert _is_applied(world, kube_api)


def _add_current_context(world, name, token=None):
    """Add a context for the same server. With a `token`, the server rejects it."""
    path = world.tmp / "home/.kube/config"
    config = json.loads(path.read_text())
    config["users"].append({"name": name, "user": {"token": token} if token else config["users"][0]["user"]})
    config["contexts"].append({"name": name, "context": {"cluster": CONTEXT, "user": name}})
    path.write_text(json.dumps(config | {"current-context": name}))


def _is_applied(world, kube_api):
    return kube_api.get(f"/api/v1/namespaces/{world.namespace}/configmaps/settings") is not None
