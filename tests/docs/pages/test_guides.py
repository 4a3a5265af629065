"""Follow the guides to scripts, outputs, variables, images, approvals, promotion, recipes and previews."""

import re
import shlex
from itertools import takewhile
from pathlib import Path

import pytest
import yaml

from tests.support.manual import Step, code_block, follow, steps
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.tools import tofu

_MODULE = """
terraform {
  backend "local" {}
}
variable "image" {}
resource "terraform_data" "web" { input = var.image }
"""


def test_script_runs_again_when_its_file_changes(tmp_path: Path) -> None:
    project = Step("nyl init && rm units/* && mkdir config && echo 'cat config/*' > deploy.sh && nyl state init -e dev")
    release = "echo workers={} > config/app.conf && git add -A && git commit -qm Release && nyl reconcile -e dev"
    output = follow(tmp_path, project, "docs/guide/scripts.md", Step(release.format(2)), Step(release.format(4)))
    assert re.findall(r"workers=(\d)", output) == ["2", "4"]


def test_script_reads_another_units_outputs(tmp_path: Path) -> None:
    assert re.search(r"Migrating db\.example\.com with .*5432", follow(tmp_path, "docs/guide/outputs.md"))


def test_secret_is_masked(tmp_path: Path) -> None:
    output = follow(tmp_path, "docs/guide/environment-variables.md")
    assert re.findall(r"Deploying dev to eu-west-1 with password (\S+)", output) == ["***"]


@pytest.mark.long
def test_image_is_pushed_and_deployed_by_digest(tmp_path: Path) -> None:
    registry, repository = image_registry(), "manual/web"
    name = f"{registry.address}/{repository}"
    page = [
        Step(*(text.replace("localhost:5000/web", name) for text in step)) for step in steps("docs/guide/images.md")
    ]
    [digest] = re.findall(rf"Deploying {name}@(\S+)", follow(tmp_path, *page, environ=buildah_environment()))
    assert registry.files(repository, digest) == {"index.html": b"<h1>Hello</h1>\n"}
    assert f"nyl-{digest.replace(':', '-')}" in registry.tags(repository)


def test_only_approved_and_reviewed_changes_are_applied(tmp_path: Path) -> None:
    output = follow(tmp_path, "docs/guide/approvals.md")
    assert re.findall(r"(?:Applying|Starting) (\w+)", output) == ["CREATE", "ALTER", "v1"]


@pytest.mark.long
def test_only_the_tested_version_is_promoted(tmp_path: Path) -> None:
    production = Step('python3 "$INFRA/prod.pyz"', "Serving v3\n")
    redeploy = Step(
        "nyl reconcile -e dev --unit deploy --reapply --reason Restart && nyl reconcile -e dev && nyl status -e dev",
        "...\nAttestations: qa: pending\n...\n",
    )
    output = follow(tmp_path, "docs/guide/ship-a-service.md", "docs/guide/promotion.md", production, redeploy)
    assert re.findall(r"Built \w+ in (\w+)", output) == ["dev"] * 4
    assert output.count("dev/smoke: executed") == 5
    assert output.count("prod/deploy: executed") == 4


@pytest.mark.long
def test_services_are_promoted_separately(tmp_path: Path) -> None:
    edit = Step("sed -i 's/Starting portal/Restarting portal/' units/services.yaml && git commit -qam Edit")
    output = follow(tmp_path, Step("nyl init --empty"), "docs/guide/recipes.md", edit, Step("nyl reconcile -e prod"))
    assert re.findall(r"prod/mailer \| (.+)", output) == [f"Starting mailer {tag}" for tag in ("v1", "v2", "v1")]
    assert re.findall(r"prod/portal \| (.+)", output) == ["Starting portal v1", "Restarting portal v1"]


@pytest.mark.long
def test_terraform_deploys_the_promoted_image(tmp_path: Path) -> None:
    tofu()
    page, repository = "docs/guide/ship-a-service.md", f"{image_registry().address}/manual/shop"
    image, module = yaml.safe_load_all(code_block(page, "apiVersion: units.gitops.nyl/v1\nkind: OciImage"))
    builder = {"builder": {"tool": "buildah"}, "env": {"passthrough": list(buildah_environment())}}
    image["spec"] |= {"repository": repository, **builder}
    module["spec"]["backend"] = {"path": f"{tmp_path}/{{{{ environment.metadata.name }}}}.tfstate"}
    replace = f"""
echo {shlex.quote(yaml.safe_dump(image))} > units/build.yaml
echo {shlex.quote(yaml.safe_dump(module))} > units/deploy.yaml
mkdir infra && echo '{_MODULE}' > infra/main.tf
printf 'FROM scratch\\nCOPY . /\\n' > app/Dockerfile
sed -i 's#output: digest#artifact: image, pointer: /reference#' environments/*.yaml
echo 'print("Serving")' > "$INFRA/dev.pyz"
git add -A && git commit -qm 'Ship an image' && nyl state init --all
nyl reconcile -e dev && nyl promote release && nyl reconcile -e prod
"""
    declarations = takewhile(lambda step: "git commit" not in step.script, steps(page))
    follow(tmp_path, *declarations, Step(replace), environ=buildah_environment())
    dev, prod = (
        re.findall(rf"{repository}@\w+:\w+", (tmp_path / f"{name}.tfstate").read_text()) for name in ("dev", "prod")
    )
    assert dev == prod != []


@pytest.mark.long
def test_preview_is_deployed_and_removed(tmp_path: Path) -> None:
    *local, _workflows = steps("docs/guide/previews.md")  # tests/argocd generates and runs the workflows
    follow(tmp_path, *local)
    assert list((tmp_path / "home/databases").iterdir()) == []
