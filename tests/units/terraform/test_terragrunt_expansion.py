"""The `expansion` and `outputs` blocks of Terragrunt 1.2. The expected values follow the source of 1.2.4."""

import json
import os
from pathlib import Path

import pytest

from nyl.units.terraform.analysis.checkout_tree import CheckoutTree
from nyl.units.terraform.analysis.terragrunt.config import TerragruntConfig
from nyl.units.terraform.analysis.terragrunt.dependencies import read_links
from nyl.units.terraform.analysis.terragrunt.directories import stack_units, unit_directories
from nyl.units.terraform.terragrunt.mock_edits import without_mock_values
from nyl.units.terraform.terragrunt.mocks import MockFiles
from tests.support.source_trees import tree_of
from tests.units.building import Bench

UNIT = "live/app/terragrunt.hcl"
PRODUCER = "live/db/terragrunt.hcl"
STACK = "live/terragrunt.stack.hcl"
LOCALS = 'locals {\nnames = ["web", "api"]\nby_name = { web = { on = true }, api = { on = false } }\n}\n'
BOTH = 'for_each = toset(["web", "api"])'
MOCKS = 'mock_outputs = { id = "mock" }'
OUTPUTS = 'outputs {\noutput "id" { mock_value = "mock" }\n}\n'
CONSUMER = 'dependency "db" { config_path = "../db" }\n'


def dependency(expansion: str, path: str = "../db-${each.key}", *lines: str) -> str:
    return "\n".join(['dependency "db" {', f"expansion {{ {expansion} }}", f'config_path = "{path}"', *lines, "}\n"])


def including(merge_strategy: str) -> str:
    return f'include "root" {{\npath = "../root.hcl"\nmerge_strategy = "{merge_strategy}"\n}}\n'


def targets(text: str, root: str = "") -> dict[str, str | None]:
    links = read_links({}, tree_of({UNIT: LOCALS + text, "live/root.hcl": root}), "live/app").found
    return {link.name.removeprefix("dependency "): link.target for link in links}


def removed_mocks(bench: Bench, files: dict[str, str]) -> MockFiles:
    for path, text in files.items():
        (bench.checkout / path).parent.mkdir(parents=True, exist_ok=True)
        (bench.checkout / path).write_text(text)
    config = TerragruntConfig(CheckoutTree(bench.checkout), "live/app", lambda _, default: default).evaluate()
    mocks = MockFiles(config, bench.checkout, bench.context)
    mocks.remove()
    return mocks


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (dependency(BOTH), {"db[web]": "live/db-web", "db[api]": "live/db-api"}),
        (dependency('for_each = { a = "../x" }', "${each.value}"), {"db[a]": "live/x"}),
        (dependency('for_each = { for name in ["a"] : name => "../x" }', "${each.value}"), {"db[a]": "live/x"}),
        (dependency("for_each = local.by_name", "../${each.key}", "enabled = each.value.on"), {"db[web]": "live/web"}),
        (dependency("count = 2", "../db-${count.index}"), {"db[0]": "live/db-0", "db[1]": "live/db-1"}),
        (
            dependency("count = length(local.names)", "../${local.names[count.index]}"),
            {"db[0]": "live/web", "db[1]": "live/api"},
        ),
        (dependency("count = 0", "../db"), {}),
        (dependency("for_each = toset([])"), {}),
        (dependency('count = run_cmd("x") == "" ? 0 : 1', "../db"), {"db": "live/db"}),
    ],
)
def test_each_instance_is_a_dependency(text: str, expected: dict[str, str]) -> None:
    assert targets(text) == expected


@pytest.mark.parametrize(
    "expansion",
    ['for_each = jsondecode(run_cmd("x"))', 'count = length(run_cmd("x"))', "count = 1000000", "count = -1"],
)
def test_an_unknown_expansion_has_an_unknown_directory(expansion: str) -> None:
    assert targets(dependency(expansion, "../db-${each.key}${count.index}")) == {"db": None}


def test_an_unknown_element_does_not_hide_the_known_ones() -> None:
    assert targets(dependency('for_each = toset(["web", run_cmd("x")])')) == {"db[web]": "live/db-web", "db": None}


@pytest.mark.parametrize(("merge_strategy", "expected"), [("shallow", {"db[web]": "live/new"}), ("deep", {})])
def test_an_included_block_is_merged_by_key(merge_strategy: str, expected: dict[str, str]) -> None:
    root = dependency(BOTH, "../db-${each.key}", 'enabled = each.key == "api"')
    unit = including(merge_strategy) + dependency('for_each = toset(["web"])', "../new")
    assert targets(unit, root) == {"db[api]": "live/db-api", **expected}


@pytest.mark.parametrize(
    ("enabled", "expected"),
    [
        ("true", "mock_outputs = {}"),
        ("false", MOCKS),
        ('each.key == "web"', 'mock_outputs = [{ id = "mock" }, {}][tobool(each.key == "web") == false ? 0 : 1]'),
    ],
)
def test_only_disabled_instances_keep_their_mocks(tmp_path: Path, enabled: str, expected: str) -> None:
    bench = Bench(tmp_path)
    removed_mocks(bench, {UNIT: dependency(BOTH, "../db-${each.key}", f"enabled = {enabled}", MOCKS)})
    assert expected in (bench.checkout / UNIT).read_text().splitlines()


def test_an_enabled_instance_does_not_empty_the_mocks_of_a_disabled_one(tmp_path: Path) -> None:
    unit = including("deep") + dependency(BOTH, "../db-${each.key}", 'enabled = each.key == "web"')
    mocks = removed_mocks(Bench(tmp_path), {UNIT: unit, "live/root.hcl": dependency(BOTH, "../db", MOCKS)})
    assert mocks.undecided == {"db"}
    assert not mocks.decide({"db": True})


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        (f'expansion {{ {BOTH} }}\npath = "db/${{each.key}}"', ["/db/web", "/db/api"]),
        ('expansion { count = 2 }\npath = "db-${count.index}"', ["/db-0", "/db-1"]),
        (f'expansion {{ {BOTH} }}\npath = each.key\nenabled = each.key != "web"', ["/api"]),
        ("expansion { for_each = values.names }\npath = each.key", [""]),
        ('expansion { count = 0 }\npath = "db"', []),
        ('enabled = false\npath = "db"', []),
    ],
)
def test_a_stack_generates_each_enabled_instance_from_its_template(block: str, expected: list[str]) -> None:
    files = {STACK: f'unit "db" {{\nsource = "../catalog/db"\n{block}\n}}\n', "catalog/db/terragrunt.hcl": ""}
    units = stack_units(tree_of(files), list(files))
    assert [unit.directory.removeprefix("live/.terragrunt-stack") for unit in units] == expected
    assert unit_directories(tree_of(files), list(files)) == []


def test_each_instance_of_a_nested_stack_can_have_its_own_source() -> None:
    files = {
        STACK: f'stack "a" {{\nexpansion {{ {BOTH} }}\nsource = "../stacks/${{each.key}}"\npath = each.key\n}}\n',
        "stacks/web/terragrunt.stack.hcl": 'unit "a" { path = "cdn" }',
        "stacks/api/terragrunt.stack.hcl": 'unit "a" { path = "db" }',
    }
    assert [unit.directory for unit in stack_units(tree_of(files), list(files))] == [
        "live/.terragrunt-stack/web/.terragrunt-stack/cdn",
        "live/.terragrunt-stack/api/.terragrunt-stack/db",
    ]


@pytest.mark.parametrize(
    ("attribute", "expected"),
    [
        ('mock_value = "mock"', ""),
        ('mock_value = [\n"mock",\n]', "\n\n"),
        ("mock_value = <<E\nmock\nE", "\n\n"),
        ("mock_value = 1e3 # size", " # size"),
    ],
)
def test_a_mock_value_is_deleted_and_the_other_lines_stay(attribute: str, expected: str) -> None:
    text = 'inputs = { mock_value = 1 }\noutputs {\noutput "a" {\n%s\n}\noutput "b" {\n%s\nmock_strategy {}\n}\n}\n'
    assert without_mock_values((text % (attribute, attribute)).encode()).decode() == text % (expected, expected)


def test_a_mock_value_is_deleted_from_json() -> None:
    document = {"inputs": {"mock_value": 1}, "outputs": [{"output": {"id": {"mock_value": "mock"}}}]}
    edited = without_mock_values(json.dumps(document).encode(), is_json=True)
    assert json.loads(edited) == {**document, "outputs": [{"output": {"id": {}}}]}


@pytest.mark.parametrize(("text", "is_rejected"), [(OUTPUTS, True), ("inputs = { mock_value = 1 }\n", False)])
def test_a_mock_value_that_nyl_cannot_parse_becomes_an_unknown_argument(text: str, is_rejected: bool) -> None:
    assert (b"nyl_never_applies_mock_value =" in without_mock_values(f"{text}?".encode())) == is_rejected


@pytest.mark.parametrize("path", [PRODUCER, "common/db.hcl", "live/db/.terragrunt-stack/a/terragrunt.autoinclude.hcl"])
def test_a_producers_mock_values_are_removed_and_restored(tmp_path: Path, path: str) -> None:
    bench = Bench(tmp_path)
    own_dependency = f'dependency "net" {{ {MOCKS} }}\n'
    mocks = removed_mocks(bench, {UNIT: CONSUMER, path: OUTPUTS + own_dependency})
    assert mocks.are_removed
    assert (bench.checkout / path).read_text() == 'outputs {\noutput "id" {  }\n}\n' + own_dependency
    mocks.restore()
    assert (bench.checkout / path).read_text() == OUTPUTS + own_dependency


@pytest.mark.parametrize(
    "files", [{UNIT: "", PRODUCER: OUTPUTS}, {UNIT: CONSUMER, PRODUCER: "inputs = { mock_value = 1 }"}]
)
def test_nothing_is_removed_unless_a_dependency_can_read_a_mock_value(tmp_path: Path, files: dict[str, str]) -> None:
    assert not removed_mocks(Bench(tmp_path), files).are_removed


def test_an_edit_does_not_reach_terragrunts_shared_store(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    stored = tmp_path / "stored"
    stored.write_text(OUTPUTS)
    stored.chmod(0o444)
    (bench.checkout / PRODUCER).parent.mkdir(parents=True)
    os.link(stored, bench.checkout / PRODUCER)
    removed_mocks(bench, {UNIT: CONSUMER})
    assert "mock_value" not in (bench.checkout / PRODUCER).read_text()
    assert (bench.checkout / PRODUCER).stat().st_mode == stored.stat().st_mode
    assert stored.read_text() == OUTPUTS
