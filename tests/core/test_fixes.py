"""Every fix reads on from `fix: ` as an imperative in lower case without a full stop, and its commands are typed."""

import ast
import re

import pytest

from nyl.cli.shared.local_commands import LOCAL_COMMANDS
from tests.support.fixes import NYL, literal_fixes, texts_in

pytestmark = pytest.mark.slow

WITH_WORKFLOW = {"promote"}
"""The other commands that have a workflow also take --local."""
UNTYPED_COMMAND = re.compile(rf"`nyl (?:{'|'.join(LOCAL_COMMANDS | WITH_WORKFLOW)}) (?:-e|{{}})")
"""A command for an environment or a path. A mere mention, such as `nyl plan`, is not a step to run."""
HELP_TEXTS = NYL / "cli/shared/usage.py"


def untyped_commands(source: str) -> list[int]:
    """The lines of the strings, other than docstrings, help texts and patterns, that have a command in backticks."""
    nodes = list(ast.walk(ast.parse(source)))
    exempt = {node.value for node in nodes if isinstance(node, ast.Expr)}
    exempt |= {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "help"}
    exempt |= {node.args[0] for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) == "re.compile"}
    strings = (node for node in nodes if isinstance(node, ast.Constant | ast.JoinedStr) and node not in exempt)
    return sorted({node.lineno for node in strings if any(map(UNTYPED_COMMAND.search, texts_in(node)))})


def test_fixes_are_imperatives_in_lower_case_without_a_full_stop() -> None:
    fixes = list(literal_fixes())
    assert len(fixes) > 50
    assert [fix for fix in fixes if fix[0].isupper() or fix.endswith(".")] == []


@pytest.mark.long
def test_commands_in_messages_are_typed() -> None:
    """Only `Sentence("run ", command("plan", name))` gets --local, and becomes a workflow on GitHub."""
    assert untyped_commands('fix = f"run `nyl plan -e {name}`"\nfix = f"run `nyl promote {path}`"') == [1, 2]
    files = sorted(set(NYL.rglob("*.py")) - {HELP_TEXTS})
    assert [f"{file}:{line}" for file in files for line in untyped_commands(file.read_text())] == []
