"""A plan stops if it would name a resource after the checkout. In these tests, that directory is `checkout`."""

import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from nyl.units.outcomes import Failed, Planned, Removed
from nyl.units.terraform import checkout_name, lazy_plan
from nyl.units.terraform.analysis import scan
from nyl.units.terraform.analysis.variables import RootVariables
from nyl.units.terraform.checkout_name import adds_checkout_name
from tests.support.source_trees import tree_of
from tests.support.terraform.blocks import output, terraform
from tests.units.terraform.modules import LOCAL, Module
from tests.units.terraform.terragrunt_units import Terragrunt

NAME = 'basename(abspath("../.."))'
BUCKET = f'"${{{NAME}}}-backups"'
REPOSITORY = "${basename(get_repo_root())}"
COMMANDS = "commands = get_terraform_commands_that_need_vars()"


def resource(expression: str, name: str = "box") -> str:
    return f'resource "terraform_data" "{name}" {{ input = {expression} }}\n'


def deployed(module: Module) -> Any:
    module.applied()
    return module.resources()["box"]["attributes"]["input"]["value"]


def failure(outcome: object) -> str:
    assert isinstance(outcome, Failed), outcome
    assert not outcome.started
    return outcome.message


@pytest.fixture
def tofu(tmp_path: Path, shared: Path) -> Module:
    return Module(tmp_path / "unit", "tofu", shared=shared)


@pytest.mark.parametrize(
    ("expression", "is_found"),
    [
        ("basename(dirname(path.cwd))", True),
        ('basename(abspath("${path.module}/../"))', True),
        ('basename(trimsuffix(path.cwd, "app"))', True),
        ("basename(abspath(var.root))", True),
        ("basename(x.y.z ? path.cwd : dirname(path.cwd))", True),
        ("basename(path.cwd)", False),
        ("basename(abspath(path.module))", False),
        ('split("/", path.cwd)[3]', False),
        ('var.root != "" ? var.root : basename(dirname(path.cwd))', False),
    ],
)
def test_only_the_name_of_the_repository_root_is_found(expression: str, is_found: bool) -> None:
    tree = tree_of({"app/main.tf": output(expression) + 'variable "root" { default = ".." }'})
    found = scan.checkout_name_calls(tree, "app", "tofu", RootVariables({}, []))
    assert list(map(str, found)) == (["app/main.tf:2"] if is_found else [])


@pytest.mark.parametrize(
    ("before", "after", "stops"),
    [
        (None, "tree-backups", True),
        ("shop-backups", "tree-backups", True),
        (None, {"names": ["STTREEPROD"]}, True),
        (None, "/tree/db/password", True),
        ("tree-backups", ["tree-backups", "tree-logs"], True),
        ("tree-backups", "tree-backups", False),
        ("tree-backups", "arn:aws:s3:::tree-backups/*", False),
        ("tree-backups", None, False),
        (None, "/tmp/slot/tree/infra/app.zip", False),
        (None, "https://github.com/acme/shop/tree/main/infra", False),
        (None, {"street": 1}, False),
        (None, ["store-high-street", "High Street", "shop-braintree-webhook"], False),
        (None, "street-tree", True),
    ],
)
def test_only_a_new_word_with_the_name_counts(before: Any, after: Any, stops: bool) -> None:
    change = {"before": before, "after": after}
    root = Path("/tmp/slot/tree")
    assert adds_checkout_name({"resource_changes": [{"mode": "managed", "change": change}]}, root) is stops
    assert adds_checkout_name({"output_changes": {"name": change}}, root) is stops
    assert not adds_checkout_name({"resource_changes": [{"mode": "data", "change": change}]}, root)


@pytest.mark.tools
def test_a_resource_is_not_renamed_after_the_checkout(either: Module) -> None:
    either.write(LOCAL + resource('"shop-backups"'))
    either.applied()
    either.write(LOCAL + resource(BUCKET))
    for outcome in (either.look(), either.apply()):
        assert "repository's directory (infra/db/main.tf:4), which is `checkout`" in failure(outcome)
    assert either.resources()["box"]["attributes"]["input"]["value"] == "shop-backups"


@pytest.mark.tools
def test_a_local_module_is_evaluated_with_the_units_variables(tofu: Module) -> None:
    tofu.write(LOCAL + 'variable "root" {}\nmodule "m" {\nsource = "../names"\nroot = abspath(var.root)\n}')
    tofu.write('variable "root" {}\n' + resource("basename(var.root)"), "infra/names/main.tf")
    assert "(infra/names/main.tf:2)" in failure(tofu.look(root="../.."))
    assert isinstance(tofu.look(root=".."), Planned)


@pytest.mark.tools
def test_an_unused_fallback_is_deployed(tofu: Module) -> None:
    tofu.write(LOCAL + resource(f'[coalesce("shop", {NAME}), path.cwd]'))
    assert deployed(tofu) == ["shop", str(tofu.checkout / "infra/db")]


@pytest.mark.tools
@pytest.mark.parametrize(
    ("expression", "value", "evaluations"), [('"checkout"', "checkout", 0), ("basename(path.cwd)", "db", 1)]
)
def test_other_modules_do_not_read_the_plan(tofu: Module, expression: str, value: str, evaluations: int) -> None:
    tofu.write(LOCAL + resource(expression))
    with (
        patch.object(checkout_name, "checkout_name_calls", wraps=scan.checkout_name_calls) as evaluate,
        patch.object(checkout_name, "adds_checkout_name") as read_plan,
    ):
        assert deployed(tofu) == value
    assert (evaluate.call_count, read_plan.call_count) == (evaluations, 0)


@pytest.mark.tools
def test_a_unit_that_has_the_name_can_change_and_be_torn_down(tofu: Module) -> None:
    tofu.write(LOCAL + resource(BUCKET))
    with patch.object(lazy_plan, "check_checkout_name"):  # as an earlier release deployed it
        tofu.applied()
    tofu.write(LOCAL + resource(f"[{BUCKET}, 2]") + resource(f'"arn:${{{BUCKET}}}/*"', "policy"))
    assert deployed(tofu) == ["checkout-backups", 2]
    tofu.write(LOCAL + resource(NAME))
    assert isinstance(tofu.destroy(), Removed)


@pytest.mark.tools
@pytest.mark.parametrize(
    "block",
    [
        terraform("extra_arguments", COMMANDS, f'arguments = ["-var=size={REPOSITORY}"]'),
        terraform("extra_arguments", COMMANDS, f'env_vars = {{ TF_VAR_size = "{REPOSITORY}" }}'),
        terraform(
            "before_hook", COMMANDS, f"""execute = ["sh", "-c", "echo 'size = \\"{REPOSITORY}\\"' > a.auto.tfvars"]"""
        ),
    ],
    ids=["argument", "variable", "hook"],
)
def test_terragrunt_does_not_pass_the_name_to_a_resource(tmp_path: Path, block: str) -> None:
    module = Terragrunt(tmp_path / "unit")
    subprocess.run(["git", "init", "-q"], cwd=module.checkout, check=True)
    module.configure(block)
    assert "repository's directory (infra/db/terragrunt.hcl:6)" in module.failure()


@pytest.mark.tools
def test_a_hook_may_print_the_name(tmp_path: Path) -> None:
    module = Terragrunt(tmp_path / "unit")
    subprocess.run(["git", "init", "-q"], cwd=module.checkout, check=True)
    module.configure(
        terraform("before_hook", COMMANDS, f'execute = ["echo", "in {REPOSITORY}"]') + "inputs = { size = 1 }"
    )
    assert deployed(module) == "1"
    assert "in checkout" in module.text


@pytest.mark.tools
def test_terragrunts_copy_of_a_module_may_use_its_own_directory(tmp_path: Path) -> None:
    module = Terragrunt(tmp_path / "unit")
    too_long_for_a_path = f"{'a' * 5000}/b"
    module.write(LOCAL + resource(f'["checkout", basename(path.cwd), "{too_long_for_a_path}"]'))
    module.configure("")
    assert deployed(module)[0] == "checkout"
