"""Find the fixes of errors in nyl's source code."""

import ast
from collections.abc import Iterator
from pathlib import Path

NYL = Path(__file__).parents[2] / "nyl"


def literal_fixes() -> Iterator[str]:
    """The literal fixes in the code that creates errors and diagnostics."""
    for file in sorted(NYL.rglob("*.py")):
        source = file.read_bytes()
        if b"NylError(" not in source and b"Diagnostic(" not in source:
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and getattr(node.func, "id", "") in ("NylError", "Diagnostic"):
                yield from (text for argument in node.args[2:3] for text in texts_in(argument))


def texts_in(node: ast.expr) -> Iterator[str]:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else "{}" for part in node.values)
    elif isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Sentence":
        yield "".join(next(texts_in(part), "{}") for part in node.args)
