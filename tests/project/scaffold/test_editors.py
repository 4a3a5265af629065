"""The schemas and settings for editors."""

import json
import re
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from jsonschema import Draft7Validator
from msgspec.structs import fields

from nyl.core.diagnostics import NylError
from nyl.engine.model.references import _FROM_UNIT_FIELDS
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.editor_schemas import configuration_schema
from nyl.project.scaffold.editors import RESOURCES_SCHEMA, SETTINGS_SCHEMA, write_schemas
from nyl.project.toml_reader import SECTION_KEYS
from nyl.units.registry import DriverRegistry
from tests.support.editors import schema_errors, unit_kinds
from tests.support.worlds.world import World

ROOT = Path(__file__).parents[3]
UNIT = "apiVersion: units.gitops.nyl/v1\nkind: Command\nmetadata: {name: a}\nspec: "
COMMAND = UNIT + "\n  command: a\n  "
ENVIRONMENT = "apiVersion: gitops.nyl/v1\nkind: Environment\nmetadata: {name: a}\nspec: "


@pytest.mark.slow
def test_examples_and_starter_files_match_the_schema_before_templating() -> None:
    examples = [path for path in (ROOT / "examples").rglob("*.yaml") if path.parent.name != "templates"]
    paths = [*examples, *(ROOT / "nyl/project/scaffold").rglob("*.yaml")]
    assert len(paths) > 40
    assert not {path: errors for path in paths if (errors := schema_errors(path.read_text()))}


@pytest.mark.parametrize(
    "text",
    [
        COMMAND + "enabled: '{{ a | native }}'\n  deletionPolicy: '{{ b }}'\n  env: {passthrough: '{{ c | native }}'}",
        COMMAND + "timeout: 1d2h30m",
        COMMAND + "timeout: '{{ values.minutes }}m'",
        COMMAND + "values: {a: [{fromUnit: {" + ", ".join(f"{name}: b" for name in sorted(_FROM_UNIT_FIELDS)) + "}}]}",
        COMMAND + "values: {a: {fromUnit: '{{ b | native }}'}, c: {fromUnit: {unit: d, '{{ e }}': f}}}",
        COMMAND + "values: {a: {fromPromotion: {value: b}}, from_unit: kg, fromProduction: {value: c}}",
        UNIT + "'{{ values.spec | native }}'",
        UNIT,
        UNIT + "{command: [sleep, 5, {fromUnit: {unit: b, output: c}}], dependsOn: null}",
        ENVIRONMENT + "{values: null}",
        "apiVersion: example.com/v1\nkind: Environment\n---\nkind: Command\n---\n[a]\n---\n",
    ],
)
def test_templates_references_and_other_documents_are_accepted(text: str) -> None:
    assert not schema_errors(text)


@pytest.mark.parametrize(
    "text",
    [
        COMMAND + "comand: [a]",
        UNIT + "{files: [a]}",
        COMMAND + "deletionPolicy: Retian",
        COMMAND + "timeout: 5 minutes",
        COMMAND + "timeout: 0s",
        COMMAND + "env: {pasthrough: [A]}",
        COMMAND + "files: [{fromUnit: {unit: b, output: c}}]",
        COMMAND + "env: {values: {A: {fromUnit: {unit: b, ouput: c}}}}",
        COMMAND + "values: {a: [{b: {fromPromotion: {path: c, vlaue: d}}}]}",
        COMMAND + "values: {a: {fromUnti: {unit: b, output: c}}}",
        UNIT + "{command: [a, {fromUnit: {unti: b, output: c}}]}",
        ENVIRONMENT + "{values: {a: {fromUnit: {unit: b, ouput: c}}}}",
        UNIT.replace("Command", "Comand"),
        UNIT.replace("units.", "unit."),
        ENVIRONMENT + "{allowUnprotectedSource: '{{ a | native }}'}",
    ],
)
def test_mistakes_are_reported(text: str) -> None:
    assert schema_errors(text)


def test_the_settings_schema_has_the_keys_that_nyl_reads() -> None:
    schema = configuration_schema(unit_kinds())
    keys: dict[str, Any] = {name: set(section["properties"]) for name, section in schema["properties"].items()}
    assert keys.pop("github") == {field.name for field in fields(GitHubSettings)}
    assert "Terraform" in keys.pop("units")
    assert keys == {name: set(known) for name, known in SECTION_KEYS.items()}
    assert Draft7Validator(schema).is_valid({"units": {"Terraform": {"lockTimeout": "1m"}}})
    assert not Draft7Validator(schema).is_valid({"units": {"Terraform": {"lockTimout": "1m"}}})
    assert Draft7Validator(schema).is_valid({"orchestration": {"lease_grace": "1h30m"}})
    assert not Draft7Validator(schema).is_valid({"orchestration": {"lease_grace": "5 minutes"}})


def test_a_default_supplies_a_required_field(tmp_path: Path) -> None:
    (tmp_path / "nyl.toml").write_text("[units.Command]\ncommand = 'make'")
    write_schemas(tmp_path, "", DriverRegistry())
    validator = Draft7Validator(json.loads((tmp_path / RESOURCES_SCHEMA).read_text()))
    assert validator.is_valid(yaml.safe_load(UNIT + "{files: [a]}"))


def test_schemas_are_written_for_invalid_settings(tmp_path: Path) -> None:
    (tmp_path / "nyl.toml").write_text("unknown = 1")
    assert SETTINGS_SCHEMA in write_schemas(tmp_path, "", DriverRegistry()).written


@pytest.mark.slow
def test_init_connects_a_project_in_a_subdirectory(tmp_path: Path) -> None:
    world = World(tmp_path)
    assert "git add . ../.vscode/settings.json &&" in world.nyl("init", "infra", cwd=world.root).stdout
    [(schema, patterns)] = json.loads((world.root / ".vscode/settings.json").read_text())["yaml.schemas"].items()
    assert (schema, patterns[0]) == (f"./infra/{RESOURCES_SCHEMA}", "infra/**/*.yaml")
    project = world.root / "infra"
    for path in (project / "nyl.toml", *project.rglob("*.yaml")):
        [name] = re.findall(r"^#.*schema[= ](\S+)$", path.read_text(), re.MULTILINE)
        assert "draft-07" in json.loads((path.parent / name).read_text())["$schema"]
    assert world.nyl("update", "schemas", cwd=project).stdout == "the schemas are up to date\n"


def test_existing_settings_are_kept_and_outdated_schemas_are_replaced(tmp_path: Path) -> None:
    settings = tmp_path / ".vscode/settings.json"
    settings.parent.mkdir()
    settings.write_text("// mine\n{}")
    first = write_schemas(tmp_path, "", DriverRegistry())
    assert first.written == (RESOURCES_SCHEMA, SETTINGS_SCHEMA, ".taplo.toml")
    assert settings.read_text() == "// mine\n{}"
    [rule] = tomllib.loads((tmp_path / ".taplo.toml").read_text())["rule"]
    assert rule == {"include": ["nyl.toml"], "schema": {"path": f"./{SETTINGS_SCHEMA}"}}

    settings.write_text(first.missing_settings[".vscode/settings.json"])
    (tmp_path / SETTINGS_SCHEMA).write_text("{}")
    second = write_schemas(tmp_path, "", DriverRegistry())
    assert (second.written, second.missing_settings) == ((SETTINGS_SCHEMA,), {})


def test_schemas_are_not_written_through_a_symlink(tmp_path: Path) -> None:
    (tmp_path / "project").mkdir()
    (tmp_path / "project/.nyl-schemas").symlink_to(tmp_path)
    with pytest.raises(NylError, match="symlink"):
        write_schemas(tmp_path / "project", "", DriverRegistry())
