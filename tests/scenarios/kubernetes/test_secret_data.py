"""The marked data of a Secret goes through the commands that compare manifests, and appears in no output."""

import base64
import subprocess

import pytest
import yaml

from tests.support.secrets import LINES, PEM, WORD, canaries
from tests.support.worlds.rollouts import resource
from tests.support.worlds.trees import WEB, TreeWorld

FORMS = ("json", "markdown", "summary")
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
PHRASE = " ".join(["cnry is a long phrase \N{KEY}"] * 8)
"""kubectl quotes and wraps an annotation that contains this."""


@pytest.fixture
def world(tmp_path):
    return TreeWorld(tmp_path)


@pytest.mark.parametrize("against", ["published", "source"])
def test_diff_tree_hides_added_changed_removed_and_nested_secrets(world, against):
    _release(world, "web", _secret("changed", WORD), _secret("removed", PEM)).commit()
    world.nyl("publish-tree")
    wrapper = resource("Object", "nested", {"manifest": _secret("nested", WORD)}, "example.com/v1")
    _release(world, "web", _secret("changed", PEM), _secret("added", WORD), wrapper)
    for output in _outputs(world, "diff-tree", "--against", against):
        assert "(sensitive value, changed)" in output


@pytest.mark.parametrize("options", [(), ("--server-side",)])
def test_diff_hides_the_copy_of_a_secret_that_kubectl_apply_created(world, kube_api, options):
    namespace = kube_api.unique_name()
    kube_api.create_namespace(namespace)
    kube_api.write_kubeconfig(world.tmp / "home/.kube/config")
    live = yaml.safe_dump_all([_secret("plain", WORD), _secret("wrapped", PHRASE)])
    for mode in ((), options):
        command = ["kubectl", "apply", *mode, "-n", namespace, "-f", "-"]
        subprocess.run(command, input=live, text=True, env=world.environ, check=True)
    exported = _secret("exported", PEM)
    exported["metadata"]["annotations"] = {LAST_APPLIED: f'{{"kind":"Secret","data":{{"key":"{LINES[0]}"}}}}\n'}
    _release(world, namespace, _secret("plain", PEM), _secret("wrapped", PHRASE + "!"), exported)

    world.environ["KUBECTL_EXTERNAL_DIFF"] = "diff -N --context=20"
    text, *_ = _outputs(world, "diff", "--target", "prod", WEB)
    assert (LAST_APPLIED in text, "*** (after)" in text) == (True, True)
    _release(world, kube_api.unique_name(), exported)
    text, *_ = _outputs(world, "diff", "--target", "prod", WEB)
    assert (LAST_APPLIED in text, "(new)" in text) == (True, True)


def _secret(name, value):
    data = {"data": {"encoded": base64.b64encode(value.encode()).decode()}, "stringData": {"text": value}}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, **data}


def _release(world, namespace, *objects):
    release = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": {"name": "web", "namespace": namespace}}
    return world.write(WEB, yaml.safe_dump_all([release, *objects]))


def _outputs(world, *arguments):
    """Run a command, and return its text and each kind of report, after checking that none has a secret."""
    done = world.nyl(*arguments, *(f"--report={form}:{world.tmp / form}" for form in FORMS))
    outputs = [done.stdout + done.stderr, *((world.tmp / form).read_text() for form in FORMS)]
    marks = {b"cnry", b"Y25ye", b"long phrase", *canaries()}  # The second is the start of the first in base64.
    assert [mark for mark in marks for output in outputs if mark in output.encode()] == [], outputs[0]
    return outputs
