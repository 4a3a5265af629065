"""Follow the pages on Terraform, Terragrunt and policies."""

import re
from pathlib import Path

import pytest

from tests.support.manual import Step, follow, steps
from tests.support.tools import terraform, tool


@pytest.mark.long
def test_module_is_adopted_without_changes(tmp_path: Path) -> None:
    terraform()
    sample, *adoption = steps("docs/getting-started/adopting.md")
    keep, compare = Step("cp ../*/app.tfstate ../before"), Step("cmp ../*/app.tfstate ../before")
    output = follow(tmp_path, sample, keep, *adoption, compare)
    assert re.search(r"app +Terraform +executed", output)


@pytest.mark.long
def test_module_is_deployed_and_its_state_is_claimed(tmp_path: Path) -> None:
    terraform()
    output = follow(tmp_path, "docs/guide/terraform.md", "docs/guide/terraform-problems.md")
    assert re.search(r"network +Terraform +executed", output)


@pytest.mark.long
def test_terragrunt_repository_is_adopted(tmp_path: Path) -> None:
    terraform()
    tool("terragrunt")
    output = follow(tmp_path, "docs/guide/terragrunt.md", Step("grep terraform_data ../*/app.tfstate"))
    assert re.search(r"app +Terraform +executed", output)


@pytest.mark.long
def test_policies_deny_a_public_bucket_and_a_database_teardown(tmp_path: Path) -> None:
    terraform()
    tool("conftest")
    output = follow(tmp_path, "docs/guide/policies.md")
    violations = re.findall(r"\| FAIL - .* - terraform_data\.(.+)", output)
    assert violations == ["bucket must not be public", "database must not be deleted"]
    assert re.findall(r"storage +Terraform +(executed|failed)", output) == ["failed", "executed", "failed"]
