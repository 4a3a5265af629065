"""Imports point from test files to scripts, and from both to the tests' helpers."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[1]
TEST_MODULE = re.compile(r"\b(test|soak)_\w+$")


def imports_in(directory):
    """Yield each file with a module of `tests` or `scripts` that it imports."""
    for file in sorted((ROOT / directory).rglob("*.py")):
        statements = r"(?m)^ *(?:lazy )?(?:from|import) ((?:tests|scripts)\b[\w.]*)(?: import (\([^)]*|.*))?"
        for module, names in re.findall(statements, file.read_text("utf-8")):
            yield file.relative_to(ROOT), module
            if (ROOT / module.replace(".", "/")).is_dir():
                yield from ((file.relative_to(ROOT), f"{module}.{name}") for name in re.findall(r"\w+", names))


def test_nothing_imports_a_test_file():
    imports = [*imports_in("tests"), *imports_in("scripts")]
    assert imports
    assert [(file, module) for file, module in imports if TEST_MODULE.search(module)] == []


def test_the_only_script_that_helpers_import_is_part_of_the_action():
    modules = {module for file, module in imports_in("tests") if not TEST_MODULE.match(file.stem)}
    assert {module for module in modules if module.startswith("scripts")} == {"scripts.action_digest"}
