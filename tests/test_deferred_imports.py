"""An import inside a function fails only in the tests that call it, and mypy does not check the tests."""

import ast
from pathlib import Path


def imports_of_nyl(file):
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import | ast.ImportFrom):
            statement = ast.unparse(node)
            if statement.startswith(("from nyl", "import nyl")):
                yield statement


def test_the_support_code_imports_only_names_that_exist():
    files = Path(__file__).with_name("support").rglob("*.py")
    imports = [compile(statement, file, "exec") for file in files for statement in imports_of_nyl(file)]
    assert imports
    for statement in imports:
        exec(statement, {})
