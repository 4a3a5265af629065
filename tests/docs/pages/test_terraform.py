"""Follow the pages on Terraform, Terragrunt and policies."""

import re
from itertools import dropwhile, takewhile
from pathlib import Path

import pytest

from tests.support.manual import ROOT, Step, follow, steps
from tests.support.tools import terraform, tool

ADOPTING = "docs/getting-started/adopting.md"
APPLIED_MODULE = """
git init -q -b main && echo .terraform/ > .gitignore && mkdir -p live/prod/app
cat > live/prod/app/main.tf <<END
terraform {
  backend "local" { path = "$(mktemp -d)/app.tfstate" }
}
resource "terraform_data" "app" { input = "v1" }
END
terraform -chdir=live/prod/app init
terraform -chdir=live/prod/app apply -auto-approve
"""
MAKEFILE_MODULE = """
git init -q -b main && echo .terraform/ > .gitignore && mkdir -p infra/vars
echo "workspace_dir = \\"$(mktemp -d)\\"" > infra/backend.hcl
cat > infra/main.tf <<END
terraform {
  backend "local" {}
}
variable "host" { default = "" }
variable "replicas" { default = 0 }
resource "terraform_data" "shop" { input = [var.host, var.replicas, terraform.workspace] }
END
terraform -chdir=infra init -backend-config=backend.hcl
for name in dev prod; do
  echo "host = \\"$name.example.com\\"" > infra/vars/$name.tfvars
  terraform -chdir=infra workspace new shop-$name
  echo yes | make apply ENV=$name
done
nyl discover --kind Terraform --write
"""
TERRAGRUNT_REPOSITORY = """
git init -q -b main && echo .terragrunt-cache/ > .gitignore && mkdir -p live/prod/app modules/app
cat > root.hcl <<END
terraform_binary = "terraform"
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = { path = "$(mktemp -d)/app.tfstate" }
}
END
cat > live/prod/app/terragrunt.hcl <<'END'
include "root" { path = find_in_parent_folders("root.hcl") }
terraform { source = "../../../modules/app" }
inputs = { release = "v1" }
END
cat > modules/app/main.tf <<'END'
variable "release" {}
resource "terraform_data" "app" { input = var.release }
END
"""
LATER_SCRIPT = """
echo 'output "host" { value = var.host }' >> infra/main.tf
echo '  outputs: {host: {type: string}}' >> units/infra.yaml
cat > units/publish.yaml <<END
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {name: publish}
spec:
  command: echo \\$HOST >> $PWD/../published
  env: {values: {HOST: {fromUnit: {unit: infra, output: host}}}}
  %s
END
git add -A && git commit -qm 'Add nyl' && nyl state init -e dev && nyl reconcile -e dev
sed -i.bak 's/replicas: 1/replicas: 2/' environments/dev.yaml && git commit -qam 'Scale' && nyl reconcile -e dev
"""


def precedes_makefile(step: Step) -> bool:
    return not step.script.endswith("> Makefile")


@pytest.mark.long
def test_the_handwritten_unit_plans_no_changes_after_the_makefiles_apply(tmp_path: Path) -> None:
    terraform()
    makefile, *section = dropwhile(precedes_makefile, steps(ADOPTING))
    commit = Step("nyl validate && git add -A && git commit -qm 'Add nyl'")
    plans = [
        Step(f"nyl state init -e {name} && nyl plan -e {name}", "...\nIts plan has no changes.\n...")
        for name in ("dev", "prod")
    ]
    assert "disabled units" in follow(tmp_path, makefile, Step(MAKEFILE_MODULE), *section, commit, *plans)


@pytest.mark.long
def test_a_makefiles_later_script_runs_after_every_apply(tmp_path: Path) -> None:
    terraform()
    makefile, *section = dropwhile(precedes_makefile, steps(ADOPTING))
    [dependency] = re.findall(r"\| A later script .*`(dependsOn: .*?)`", (ROOT / ADOPTING).read_text())
    follow(
        tmp_path, makefile, Step(MAKEFILE_MODULE), *section, Step(LATER_SCRIPT % dependency.replace("NAME", "infra"))
    )
    assert (tmp_path / "published").read_text().split() == ["dev.example.com"] * 2


@pytest.mark.long
def test_module_is_adopted_without_changes(tmp_path: Path) -> None:
    terraform()
    adoption = takewhile(precedes_makefile, steps(ADOPTING))
    keep, compare = Step("cp ../*/app.tfstate ../before"), Step("cmp ../*/app.tfstate ../before")
    output = follow(tmp_path, Step(APPLIED_MODULE), keep, *adoption, compare)
    assert re.search(r"app +Terraform +executed", output)


@pytest.mark.long
def test_module_is_deployed(tmp_path: Path) -> None:
    terraform()
    output = follow(tmp_path, "docs/guide/terraform.md")
    assert re.search(r"network +Terraform +executed", output)


@pytest.mark.long
def test_terragrunt_repository_is_adopted(tmp_path: Path) -> None:
    terraform()
    tool("terragrunt")
    is_applied = Step("grep terraform_data ../*/app.tfstate")
    output = follow(tmp_path, Step(TERRAGRUNT_REPOSITORY), "docs/guide/terragrunt.md", is_applied)
    assert re.search(r"app +Terraform +executed", output)


@pytest.mark.long
def test_policies_deny_a_public_bucket_and_a_database_teardown(tmp_path: Path) -> None:
    terraform()
    tool("conftest")
    output = follow(tmp_path, "docs/guide/policies.md")
    violations = re.findall(r"\| FAIL - .* - terraform_data\.(.+)", output)
    assert violations == ["bucket must not be public", "database must not be deleted"]
    assert re.findall(r"storage +Terraform +(executed|failed)", output) == ["failed", "executed", "failed"]
