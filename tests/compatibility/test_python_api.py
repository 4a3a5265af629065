"""The Python API is complete, the manual lists it, and the calls that it has shown still work."""

import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from operator import attrgetter
from pathlib import Path
from typing import get_args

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
INTERNAL_TYPES = {
    *("OutputLoss", "PlanSection", "Volume"),  # in the fields that are marked "Internal"
    *("Project", "SourceProject"),  # for the kinds that render the project's resources
    *("CacheTable", "Masker", "Recording", "RunnerValues", "TreeListing"),  # a driver at most passes them on
    "Exit",  # `Code.exit`, which only the command line uses
}


def annotations_of(value) -> Iterator[object]:
    """Yield the types of a function's parameters and result, or of a class's public fields, methods and properties."""
    if inspect.isfunction(value):
        yield from get_annotations(value, format=Format.FORWARDREF).values()
    elif inspect.isclass(value):
        yield from (
            kind for name, kind in get_annotations(value, format=Format.FORWARDREF).items() if not name.startswith("_")
        )
        for name, member in vars(value).items():
            if not name.startswith("_"):
                yield from annotations_of(member.fget if isinstance(member, property) else member)
    else:
        yield from get_args(value)  # a union, such as `Outcome`


def test_each_type_that_a_driver_constructs_or_compares_is_exported():
    exported = {name: getattr(module, name) for module in (api, testing) for name in module.__all__}
    sources = "".join(path.read_text() for path in (ROOT / "nyl").rglob("*.py"))
    own_classes = set(re.findall(r"(?m)^class ([A-Z]\w*)", sources))

    # Some annotations name a type which only the type checker imports, so compare their text.
    annotations = " ".join(repr(kind) for value in exported.values() for kind in annotations_of(value))
    used_classes = own_classes & set(re.findall(r"\w+", annotations))

    assert used_classes - exported.keys() == INTERNAL_TYPES


@pytest.mark.parametrize("pattern", ["docs/**/*.md", "examples/**/*.py", "tests/driver_package/**/*.py"])
def test_drivers_import_only_the_api(pattern):
    text = "\n".join(path.read_text() for path in ROOT.glob(pattern))
    imports = re.findall(r"(?m)^\s*((?:from|import) nyl\b.*)", text)

    assert imports
    assert [line for line in imports if not re.match(r"\w+ nyl\.api\b|from nyl import api$", line)] == []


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
