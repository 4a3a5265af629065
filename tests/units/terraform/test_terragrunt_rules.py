"""The rules for values that depend on Terragrunt's command, for optional dependencies, and for autoincludes."""

from pathlib import Path
from typing import Any

import pytest

from nyl.units.terraform.analysis.configuration import parse_module
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.terragrunt.dependencies import read_links
from nyl.units.terraform.analysis.values import ANY
from nyl.units.terraform.terragrunt.by_command import (
    ByCommand,
    ComparedVariables,
    assigned_variables,
    find_settings,
    remove_generated_files,
    variables_to_compare,
)
from nyl.units.terraform.terragrunt.mock_edits import MockEdit, choose_edits, optional_labels, without_mocks
from nyl.units.terraform.terragrunt.mocks import MockFiles
from nyl.units.terraform.terragrunt.relay import for_saved_plan, with_plan_file, without_logins
from tests.support.source_trees import tree_of
from tests.support.terraform.blocks import ONLY_PLANS, dependency, terraform
from tests.units.building import Bench
from tests.units.terraform.terragrunt_units import FILES, UNIT, config, discover

COMMAND = "get_terraform_command()"
IS_PLAN = f'{COMMAND} == "plan"'
AUTOINCLUDE = "live/app/terragrunt.autoinclude.hcl"


def settings(text: str, common: str = "") -> ByCommand:
    return find_settings(config(text, common))


@pytest.mark.parametrize(
    ("inputs", "expected"),
    [
        (f"{{ a = {IS_PLAN} ? 1 : 2, b = timestamp() }}", {"a"}),
        ("{ a = include.common.locals.is_plan, b = include.common.locals.time }", {"a"}),
        (f"{{ a = {{ plan = 1, apply = 2 }}[{COMMAND}] }}", {"a"}),
        (f'{{ a = run_cmd("size", {COMMAND}), b = run_cmd("date") }}', {"a"}),
        (f'{{ a = try(read_terragrunt_config("${{{COMMAND}}}.hcl").locals, {{}}).size }}', {"a"}),
        ('{ a = [for word in get_terraform_cli_args() : 1], b = "b" }', {"a"}),
        (f"merge({{ b = timestamp() }}, {IS_PLAN} ? {{ a = 1 }} : {{}})", {"a"}),
        (f"merge({{ a = {COMMAND} }}, {{ a = 1 }})", set()),
        (f'merge({{ a = {COMMAND} }}, jsondecode(run_cmd("x", {COMMAND})))', {"a", ANY}),
        (f'{{ a = {COMMAND} != "init" ? timestamp() : "" }}', set()),
        (f'{{ a = contains(get_terraform_commands_that_need_vars(), {COMMAND}) ? uuid() : "" }}', set()),
        (f'{{ a = {COMMAND} == "destroy" ? "" : timestamp() }}', set()),
        (f'{{ a = contains(["plan", "apply"], {COMMAND}) ? uuid() : "" }}', set()),
        (f'{{ a = contains(["validate", "plan"], {COMMAND}) }}', {"a"}),
    ],
)
def test_only_inputs_that_are_computed_from_the_command_are_compared(inputs: str, expected: set[str]) -> None:
    common = f"locals {{\nis_plan = {IS_PLAN}\ntime = timestamp()\n}}"
    assert settings(f"inputs = {inputs}", common).inputs == expected


@pytest.mark.parametrize(("command", "expected"), [("plan", {"a"}), ("init", set()), ("destroy", set())])
def test_outputs_that_a_command_skips_are_compared(command: str, expected: set[str]) -> None:
    text = dependency(f'skip_outputs = {COMMAND} == "{command}"') + "inputs = { a = dependency.net.outputs.id }"
    assert settings(text).inputs == expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (f'arguments = concat(["-var=a=${{uuid()}}"], {IS_PLAN} ? ["-lock=false"] : [])', ByCommand()),
        (f"env_vars = {{ AWS_PROFILE = {COMMAND} }}", ByCommand()),
        (f"env_vars = {{ TF_VAR_a = {COMMAND} }}", ByCommand(inputs=frozenset("a"))),
        (f'arguments = ["-var=a=${{{COMMAND}}}", "-var", "b=${{{COMMAND}}}"]', ByCommand(options=frozenset("ab"))),
        (f'arguments = {IS_PLAN} ? ["-var", "a=1"] : []', ByCommand(options=frozenset("a"))),
        (f'arguments = ["-var-file=${{{COMMAND}}}"]', ByCommand(has_var_files=True)),
        (f"optional_var_files = [{COMMAND}]", ByCommand(has_var_files=True)),
        (f'arguments = split(" ", run_cmd("x", {COMMAND}))', ByCommand(options=frozenset(ANY), has_var_files=True)),
    ],
)
def test_only_the_variables_of_extra_arguments_are_compared(line: str, expected: ByCommand) -> None:
    assert settings(terraform("extra_arguments", f"commands = [{COMMAND}]", line)) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f'generate "a" {{\npath = "a.tf"\ncontents = {COMMAND}\n}}', {"a.tf"}),
        (f'generate "a" {{\npath = "a.tf"\ncontents = timestamp()\n}}\nlocals {{ a = {COMMAND} }}', set()),
        (f'generate "a" {{\npath = "kubeconfig"\ncontents = {COMMAND}\n}}', set()),
        (f'generate = {{ a = {{ path = "a.tf", disable = {IS_PLAN} }} }}', {"a.tf"}),
        (f"terraform {{ source = {COMMAND} }}", {"*.tf", "*.tf.json", "*.tofu", "*.tofu.json"}),
        (f'include "a" {{ path = {COMMAND} }}', {"*.tf", "*.tf.json", "*.tofu", "*.tofu.json"}),
    ],
)
def test_only_modules_that_are_computed_from_the_command_are_compared(text: str, expected: set[str]) -> None:
    assert settings(text).files == expected


def test_a_configuration_that_does_not_read_the_command_is_evaluated_once() -> None:
    unit = config("inputs = { a = timestamp() }")
    assert unit.traced("plan", "apply") is unit


def test_variables_without_an_effect_are_not_compared() -> None:
    text = b'variable "a" {}\nvariable "b" {}\nvariable "c" {}\nvariable "e" { ephemeral = true }'
    found = ByCommand(inputs=frozenset("abcde"), options=frozenset(ANY))
    compared = variables_to_compare(found, parse_module({"a.tf": text}, "tofu"), ["b"], ["c"], [])
    assert compared == ComparedVariables(frozenset("a"), frozenset("ab"), frozenset("e"))
    unparsed = parse_module({"a.tf": b"?"}, "tofu")
    assert variables_to_compare(ByCommand(inputs=frozenset(ANY)), unparsed, [], [], ["a"]).inputs == {"a"}


def test_variable_files_and_options_override_inputs(tmp_path: Path) -> None:
    (tmp_path / "terraform.tfvars").write_text("a = 1")
    (tmp_path / "b.json").write_text('{"b": 1}')
    assert assigned_variables(tmp_path, ["-var-file=b.json", "-var=c=1", "-var-file=gone"]) == {"a", "b", "c"}


def test_only_generated_modules_are_removed_before_an_apply(tmp_path: Path) -> None:
    for name in ("a.tf", "a.tfvars"):
        (tmp_path / name).write_text("# Generated by Terragrunt. Sig: nIlQXj57tbuaRZEa\n")
    (tmp_path / "main.tf").touch()
    remove_generated_files(tmp_path, ["*"])
    assert {file.name for file in tmp_path.iterdir()} == {"a.tfvars", "main.tf"}


def call(*arguments: str, generated: Any = (), **variables: str) -> dict[str, Any]:
    record = {"arguments": list(arguments), "variables": variables, "generated": dict(generated)}
    return {**record, "files": {}, "by_command": []}


@pytest.mark.parametrize(("is_teardown", "is_rollback"), [(False, False), (True, False), (False, True)])
def test_other_values_for_apply_stop_it_except_in_a_teardown_or_rollback(is_teardown: bool, is_rollback: bool) -> None:
    plan = call(generated={"a.tf": "1", "b.tf": "1", "c.tfvars": "1"}, TF_VAR_a="1", TF_VAR_e="1")
    apply = call("saved", generated={"b.tf": "1"}, TF_VAR_a="2", TF_VAR_e="2")
    names = {"shared": ["TF_VAR_a"], "options": [], "by_command": ["TF_VAR_a"], "ephemeral": ["TF_VAR_e"]}
    checked = for_saved_plan(apply, plan, is_teardown=is_teardown, is_rollback=is_rollback, **names)
    assert checked["by_command"] == ([] if is_teardown or is_rollback else ["the variable `a`", "the file a.tf"])
    assert (checked["unplanned"], checked["variables"]) == ([], {"TF_VAR_a": "1", "TF_VAR_e": "2"})


def test_the_variable_options_of_an_apply_are_compared_and_dropped() -> None:
    plan = call("-var=a=1", "-var=b=1", "-var=time=1", "-var-file=both", "-var-file=plan", "-var-file=own")
    apply = call("-var", "a=1", "-var=b=2", "-var=time=2", "-var-file=both", "-var-file=x", "-json")
    checked = with_plan_file(apply, plan, appended=["-var-file=own", "saved"], names=["a", "b"])
    assert checked["by_command"] == ["the variable `b`", "the variable file x"]
    assert checked["arguments"] == ["-json", "-var-file=own", "saved"]


@pytest.mark.parametrize(
    ("text", "is_ignored"),
    [
        ('provider "aws" {\n assume_role {\n  tags = {\n   a = "VALUE"\n  }\n }\n}', True),
        ('# for VALUE\nprovider "aws" {\n profile = "VALUE"\n}', True),
        ('terraform {\n backend "s3" {\n  assume_role = { role_arn = "VALUE" }\n }\n}', True),
        ('provider "aws" {\n assume_role {\n }\n region = "VALUE"\n}', False),
        ('provider "aws" {\n default_tags {\n  tags = {\n   profile = "VALUE"\n  }\n }\n}', False),
        ('provider "aws" {\n}\nresource "aws_eks_cluster" "a" {\n role_arn = "VALUE"\n}', False),
        ("locals {\n script = <<E\n#!/bin/VALUE\nE\n}", False),
    ],
)
def test_a_generated_file_may_differ_only_in_its_logins(text: str, is_ignored: bool) -> None:
    assert (b"VALUE" not in without_logins(text.encode())) == is_ignored


@pytest.mark.parametrize(
    ("enabled", "is_optional"), [("true", False), ("false", True), ('run_cmd("x")', True), (f"!({IS_PLAN})", False)]
)
def test_only_a_dependency_that_may_be_disabled_for_apply_too_is_optional(enabled: str, is_optional: bool) -> None:
    traced = config(dependency(f"enabled = {enabled}")).traced("plan", "apply")
    assert bool(optional_labels(traced.dependencies)) == is_optional


def removed_mocks(bench: Bench, files: dict[str, str]) -> MockFiles:
    for path, text in files.items():
        (bench.checkout / path).parent.mkdir(parents=True, exist_ok=True)
        (bench.checkout / path).write_text(text)
    unit = TerragruntConfig(tree_of(files), "live/app", lambda _, default: default).evaluate()
    mocks = MockFiles(unit, bench.checkout, bench.context)
    mocks.remove()
    return mocks


def test_a_dependency_that_a_teardown_enables_has_no_mocks(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    removed_mocks(bench, {UNIT: dependency(f'enabled = {COMMAND} == "destroy"')})
    assert '"mock"' not in (bench.checkout / UNIT).read_text()


@pytest.mark.parametrize(("command", "expected"), [("render", {"net"}), ("init", set())])
def test_render_is_not_trusted_if_it_may_differ_from_a_plan(tmp_path: Path, command: str, expected: set[str]) -> None:
    text = dependency(f'enabled = run_cmd("x") && {COMMAND} != "{command}"')
    assert removed_mocks(Bench(tmp_path), {UNIT: text}).unknown_to_render == expected


def test_an_autoinclude_does_not_hide_that_the_command_enables_a_dependency(tmp_path: Path) -> None:
    files = {UNIT: dependency(f'enabled = {COMMAND} != "render"'), AUTOINCLUDE: 'dependency "net" { enabled = false }'}
    assert removed_mocks(Bench(tmp_path), files).unknown_to_render == {"net"}


def test_terragrunt_decides_whether_an_autoinclude_disables_a_dependency(tmp_path: Path) -> None:
    files = {UNIT: dependency(), AUTOINCLUDE: 'dependency "net" { enabled = false }'}
    assert removed_mocks(Bench(tmp_path), files).undecided == {"net"}


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        ('dependency "net" { config_path = "../a" }', MockEdit.CONDITIONAL),
        ('dependency "net" { enabled = true }', MockEdit.FORBID),
        (dependency(), MockEdit.FORBID),
        ("dependency ?", MockEdit.FORBID),
    ],
)
def test_mocks_are_conditional_only_if_no_other_block_can_override_them(other: str, expected: MockEdit) -> None:
    texts = {Path("a.hcl"): dependency("enabled = false").encode(), Path("b.hcl"): other.encode()}
    assert choose_edits(texts, {"net"}) == {"net": expected}


@pytest.mark.parametrize(
    "text", [dependency(), dependency(ONLY_PLANS), 'dependency "net" { mock_outputs = { id = "mock" } }']
)
def test_forbidden_mocks_are_allowed_for_no_command(text: str) -> None:
    [block] = parse_module({"a.tf": without_mocks(text.encode(), {"net": MockEdit.FORBID})}, "tofu").blocks
    assert list(block.attributes["mock_outputs_allowed_terraform_commands"]) == ["list", None, ("literal", "none")]
    assert "mock_outputs" in block.attributes


@pytest.mark.parametrize(("is_shared", "undecided"), [(False, set()), (True, {"net"})])
def test_a_disabled_dependency_does_not_free_the_mocks_of_another_with_its_label(
    tmp_path: Path, is_shared: bool, undecided: set[str]
) -> None:
    reads = 'locals { a = read_terragrunt_config("../a.hcl") }' if is_shared else ""
    files = {UNIT: dependency("enabled = false") + reads, "live/a.hcl": dependency()}
    bench = Bench(tmp_path)
    mocks = removed_mocks(bench, files)
    assert not mocks.decide({"net": False})
    assert mocks.undecided == undecided
    assert ((bench.checkout / UNIT).read_text() == files[UNIT]) != is_shared


def test_a_dependency_that_an_autoinclude_redirects_has_both_targets() -> None:
    tree = tree_of({**FILES, UNIT: dependency().replace("../net", "../old"), AUTOINCLUDE: dependency()})
    links = read_links({}, tree, "live/app").found
    assert [(link.target, link.location.file) for link in links] == [("live/net", AUTOINCLUDE), ("live/old", UNIT)]


@pytest.mark.parametrize(
    ("unit", "autoinclude", "targets"),
    [
        (dependency("enabled = true"), dependency("enabled = false"), ["live/net"]),
        (dependency("enabled = false"), dependency("enabled = true"), ["live/net"]),
        (dependency(), dependency(), ["live/net"]),
        (dependency("enabled = false"), dependency("enabled = false"), []),
        (
            dependency("enabled = feature.net.value") + 'feature "net" { default = true }',
            'feature "net" { default = false }',
            ["live/net"],
        ),
    ],
)
def test_an_autoinclude_never_removes_a_dependency(unit: str, autoinclude: str, targets: list[str]) -> None:
    tree = tree_of({**FILES, UNIT: unit, AUTOINCLUDE: autoinclude})
    assert [link.target for link in read_links({}, tree, "live/app").found] == targets
    assert discover(unit, {AUTOINCLUDE: autoinclude}).has_outside_inputs == bool(targets)


def test_terragrunt_decides_whether_an_autoinclude_enables_a_dependency(tmp_path: Path) -> None:
    files = {UNIT: dependency("enabled = false"), AUTOINCLUDE: 'dependency "net" { enabled = true }'}
    assert removed_mocks(Bench(tmp_path), files).undecided == {"net"}


def test_an_autoinclude_is_merged_last_with_its_own_locals_and_includes() -> None:
    unit = 'locals { name = "unit" }\nterraform { source = "../../modules/other" }'
    text = 'include { path = "../../common/b.hcl" }\nlocals { name = "a" }\n'
    files = {
        AUTOINCLUDE: text + 'inputs = { a = file("../../data/${local.name}.json") }',
        "common/b.hcl": 'terraform { source = "../../modules/b" }',
    }
    found = discover(unit, files)
    modules = {"modules/b/main.tf", "modules/other/main.tf"}  # Terragrunt 1.0 deploys the latter
    assert (found.required, found.warnings) == ({UNIT, *files, "data/a.json", *modules}, ())
    merged = TerragruntConfig(tree_of({UNIT: unit, **files}), "live/app", lambda _, default: default)
    assert merged.includes == ["common/b.hcl"]
