"""The examples on the handwritten reference pages."""

import sys
import tomllib
from types import ModuleType

import pytest
import yaml

from nyl.project.config import load_config
from nyl.project.templating.jinja import TemplateEngine
from tests.driver_package.installed import laid_out_at
from tests.support.manual import blocks, code_block, follow
from tests.support.worlds.world import World

DRIVERS = "docs/reference/drivers.md"


def test_the_driver_deploys_a_unit(tmp_path):
    package = tomllib.loads(code_block(DRIVERS, "# pyproject.toml"))["project"]
    laid_out_at(tmp_path, package["name"], package["entry-points"]["nyl.drivers"])

    follow(tmp_path, DRIVERS, environ={"PYTHONPATH": f"{tmp_path}:{tmp_path}/project"})


@pytest.mark.slow
def test_the_drivers_warnings_are_reported(tmp_path):
    driver = code_block(DRIVERS, "# home_file.py").replace('(spec["file"],))', '(spec["file"],), discover=discover)')
    driver = driver.replace("result = ", 'context.warn("It is copied.", "read it"); result = ')
    (tmp_path / "home_file.py").write_text(f"{driver}\n{code_block(DRIVERS, 'def discover')}")
    laid_out_at(tmp_path, "home-file", {"files.example.com/v1": "home_file:drivers"})
    world = World(tmp_path).environment().write("units/motd.yaml", code_block(DRIVERS, "# units/motd.yaml"))
    world.environ["PYTHONPATH"] = str(tmp_path)
    world.write("motd.txt", "#include <news>").initialise()

    [warning] = world.report("validate").diagnostics
    assert (warning["code"], warning["severity"], warning["unit"]) == ("NYL-INPUT-UNTRACKED", "warning", "motd")
    assert "It is copied." in str(world.reconcile().diagnostics)


def test_the_driver_passes_its_conformance_test(tmp_path, monkeypatch):
    driver, tests = ModuleType("home_file"), {}
    monkeypatch.setitem(sys.modules, driver.__name__, driver)
    exec(code_block(DRIVERS, "# home_file.py"), vars(driver))
    exec(code_block(DRIVERS, "from datetime"), tests)

    tests["test_conforms"](tmp_path)


def test_the_state_has_the_files_and_commit_shown(tmp_path):
    follow(tmp_path, "docs/reference/state-format.md")


def test_the_template_renders_as_shown():
    template, rendered, _ = (block.text for block in blocks("docs/reference/templates.md"))
    values = {"domain": "example.com", "replicas": 3, "zones": ["a", "b"]}

    assert yaml.safe_load(TemplateEngine().at({"values": values}).render(template)) == yaml.safe_load(rendered)


def test_the_settings_are_valid():
    config = load_config(code_block("docs/reference/settings.md", "# nyl.toml").encode())

    assert config.unit_defaults == {"Command": {"timeout": "5m"}}
