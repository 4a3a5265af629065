"""Record the plans in `helm_plans`: `scripts/test --all tests/units/terraform/record_helm_plans.py`."""

import subprocess
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.helm_roots import HelmRoot

FAILURE = """
resource "terraform_data" "check" {
  lifecycle {
    precondition {
      condition     = helm_release.web.name == "other"
      error_message = "The name is wrong."
    }
  }
}
"""
REMOVAL = "removed {\n  from = helm_release.web\n  lifecycle { destroy = false }\n}\n"


@pytest.mark.tools
@pytest.mark.parametrize("helm", [2, 3])
@pytest.mark.parametrize("program", ["terraform", "tofu"])
def test_record(tmp_path, kube_api, program, helm):
    name = f"{program}-helm{helm}"
    root = HelmRoot(kube_api, tmp_path / "root", tmp_path / "kubeconfig", name, helm)
    environ = {**tools.TERRAFORM_ENVIRONMENT, "HOME": str(tmp_path), "KUBECONFIG": str(root.kubeconfig)}
    environ |= {"TF_IN_AUTOMATION": "1", "TF_VAR_password": "canary-old"}
    plans = Path(__file__).with_name("helm_plans") / name
    plans.mkdir(parents=True, exist_ok=True)

    def run(tool, *arguments, exits=0):
        done = subprocess.run([tools.tool(tool), *arguments], cwd=root.directory, env=environ, capture_output=True)
        assert done.returncode == exits, done.stderr.decode()
        return done.stdout

    def record(case, *options, exits=0):
        (plans / f"{case}.txt").write_bytes(run(program, "plan", "-no-color", "-out=plan", *options, exits=exits))

    root.write("v1")
    run(program, "init")
    run(program, "apply", "-auto-approve")

    environ["TF_VAR_password"] = "canary-new"
    root.write("v2")
    record("rotation")
    record("replacement", "-replace=helm_release.web")
    record("teardown", "-destroy")
    root.write("v2", extra=FAILURE)
    record("failure", exits=1)

    root.write("v2", extra=REMOVAL)
    module = root.directory / "main.tf"
    module.write_text(module.read_text().replace('"helm_release" "web"', '"helm_release" "other"'))
    record("removal")

    root.write("v2", extra=f'import {{\nto = helm_release.web\nid = "{name}/web"\n}}\n')
    run("helm", "upgrade", "web", "./chart", f"--namespace={name}", "--reuse-values", "--set=password=canary-manual")
    record("drift", "-refresh-only")
    run(program, "state", "rm", "helm_release.web")
    record("import")
