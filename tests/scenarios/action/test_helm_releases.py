"""The generated workflows deploy with the real Helm and Kubernetes providers, and publish no secret."""

import os
import re
from base64 import b64decode, b64encode

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.actions.published import published_texts
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource
from tests.support.worlds.helm_roots import HelmRoot

SECRET = "NYL_SECRET_PASSWORD"
OLD = "canary-before-4711"
NEW = "canary-after-0815"
WORKLOADS = """\
{{ $old := eq .Values.image "v1" }}
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: app, image: {{ .Values.image }}, env: [{name: KEY, value: {{ .Values.password }} }]}]
---
apiVersion: v1
kind: Pod
metadata: {name: debug}
spec:
  containers: [{name: app, image: app, env: [{name: KEY, value: {{ .Values.password }}-{{ .Values.image }} }]}]
---
apiVersion: v1
kind: Secret
metadata: {name: database}
stringData: {password: {{ .Values.password }}, port: {{ if $old }}"5432"{{ else }}5432{{ end }} }
"""
"""Any other image than `v1` makes the API server reject and quote each object."""


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, secrets={SECRET: OLD})


@pytest.fixture(params=[("Terraform", "terraform"), ("OpenTofu", "tofu")], ids=["terraform", "tofu"])
def root(request, world, kube_api):
    """An initialized project, with an uncommitted unit for the module."""
    kind, program = request.param
    world.environ["PATH"] = os.pathsep.join([str(tools.tool(program).parent), world.environ["PATH"]])
    world.environment().write("nyl.toml", f'[github]\nsecrets = ["{SECRET}"]\n')
    world.nyl("init", "--github")
    world.initialise()
    spec = {
        "source": {"path": "web"},
        "backend": {"path": str(world.tmp / "web.tfstate")},
        "env": {"secrets": {"TF_VAR_password": "password"}},
    }
    world.write("units/web.yaml", resource("units.gitops.nyl/v1", kind, "web", spec))
    return HelmRoot(kube_api, world.root / "web", world.tmp / "kubeconfig", kube_api.unique_name())


def ship(github):
    """Open and merge a pull request, and return its plan comment."""
    assert github.propose(), github.log
    comment = github.api.comments[-1].body
    assert github.merge(), github.log
    return comment


def assert_live(root, image, greeting, password):
    secret = root.live("secrets/login")
    assert root.live("configmaps/web")["data"] == {"image": image, "greeting": greeting, "password": password}
    assert b64decode(secret["data"]["login"]).decode() == f"payments:{password}"
    for each in (secret, root.live("persistentvolumeclaims/data")):
        assert each["metadata"]["labels"] == {"image": image}


@pytest.mark.long
def test_a_release_is_deployed_upgraded_rotated_and_rolled_back(github, root):
    root.write("v1")
    assert "3 to add" in ship(github)
    assert_live(root, "v1", "hello", OLD)
    claim = root.live("persistentvolumeclaims/data")["metadata"]["uid"]

    root.write("v1", greeting="welcome")  # The provider sees this edit only through the chart's hash.
    assert "1 to change" in ship(github)
    assert_live(root, "v1", "welcome", OLD)

    github.secrets = {SECRET: NEW}
    root.write("v2", greeting="welcome")
    assert '"image": "v2"' in ship(github)
    assert_live(root, "v2", "welcome", NEW)

    assert github.dispatch("nyl-operate", operation="rollback", environment="dev", reason="Test"), github.log
    assert_live(root, "v1", "welcome", NEW)
    assert root.live("persistentvolumeclaims/data")["metadata"]["uid"] == claim

    assert_no_secret(github)


@pytest.mark.long
def test_a_failed_upgrade_publishes_its_reasons_but_no_secret(github, root, request):
    # Version 2 of the provider has the error in its summary, which nyl's state stores.
    root.helm = 2 if "terraform" in request.node.callspec.id else 3
    github.secrets = {SECRET: f"password: {OLD}"}
    write_with_secret_values_file(root, "v1")
    ship(github)

    write_with_secret_values_file(root, "v2")
    assert github.propose(), github.log
    assert not github.merge()

    for reason in ("field is immutable", "cannot unmarshal number", "pod updates may not change"):
        assert reason in published_texts(github)["logs"]
    assert_no_secret(github)


def write_with_secret_values_file(root, image):
    """The secret is a whole YAML document, so nyl does not know its members."""
    root.write(image)
    (root.directory / "chart/templates/workloads.yaml").write_text(WORKLOADS)
    module = root.directory / "main.tf"
    module.write_text(re.sub(r"yamlencode\({ password = .*", "var.password,", module.read_text()))


def assert_no_secret(github):
    for place, text in published_texts(github).items():
        assert "web" in text, place
        assert "canary" not in text, place
        assert b64encode(b"canary").decode() not in text, place
