"""The manual lists the Python API, and the calls that it has shown still work."""

import inspect
import re
from operator import attrgetter
from pathlib import Path

import pytest

from nyl import api
from nyl.api import testing

ROOT = Path(__file__).parents[2]
RELEASED_PARAMETERS = {
    "Succeeded": "outputs artifacts",
    "Failed": "category retryable message",
    "Uncertain": "reason",
    "Planned": "text digest",
    "Inputs": "",
    "InputFiles": "globs",
    "Link": "name location target",
    "Location": "file",
    "SourceAnalysis": "source",
    "source_field": "pointer value",
    "ResolvedUnit": "environment name kind spec outputs timeout",
    "ExecutionContext.run": "self argv",
    "ExecutionContext.confirm": "self plan",
    "ExecutionContext.mask": "self secret",
    "ExecutionContext.stopping": "self",
    "SourceTree.read": "self path",
    "SourceTree.parse": "self namespace paths parser",
    "testing.driver_problems": "driver specs",
    "testing.execution_problems": "driver unit checkout",
    "testing.interruption_problems": "driver unit checkout",
    "testing.aftercare_problems": "driver unit checkout",
    "testing.secret_problems": "driver unit checkout secrets",
}
"""The calls in the manual of 0.13.0, with the parameters that a driver may pass by position."""
RELEASED_KEYWORDS = {
    "Failed": "started",
    "Planned": "resources document",
    "Inputs": "files private",
    "SourceAnalysis": "reads provides requires undeclared",
    "testing.execution_problems": "variables",
    "testing.interruption_problems": "variables",
}


@pytest.mark.parametrize("module", [api, testing])
def test_the_manual_lists_exactly_the_stable_names(module):
    page = (ROOT / "docs/reference/drivers.md").read_text()
    table = page.split(f"## `{module.__name__}`")[1].split("## ")[0]

    assert sorted(re.findall(r"`(\w+)`", table)) == sorted(module.__all__)


@pytest.mark.parametrize("name", RELEASED_PARAMETERS)
def test_a_released_call_passes_each_argument_to_the_same_parameter(name):
    positional = RELEASED_PARAMETERS[name].split()
    keywords = {keyword: keyword for keyword in RELEASED_KEYWORDS.get(name, "").split()}

    bound = inspect.signature(attrgetter(name)(api)).bind(*positional, **keywords)

    assert list(bound.arguments) == list(bound.arguments.values())


def test_entry_point_of_installed_hooks_is_a_file():
    assert (ROOT / "nyl/cli/main.py").is_file()
