"""Find the operands of a module's conditions, and name their mutants."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass


@dataclass(frozen=True)
class Mutant:
    """One operand of a condition, replaced with `value`."""

    module: str
    number: int
    """Its position in the module: twice that of the operand, plus one if `value` is True."""
    function: str
    line: int
    operand: str
    value: bool

    @property
    def name(self) -> str:
        return f"{self.module}:{self.function}:{self.line}: {self.operand} -> {self.value}"


def mutants_of(module: str, source: str) -> list[Mutant]:
    """Return both mutants of each operand, except of the message in `condition and "message"`."""
    return [
        Mutant(module, 2 * position + value, function, node.lineno, ast.unparse(node), value)
        for position, (function, node) in enumerate(operands_of(ast.parse(source)))
        for value in (False, True)
        if not _is_text(node)
    ]


def operands_of(tree: ast.Module) -> list[tuple[str, ast.expr]]:
    """Return the operands of all conditions, each with the name of its function or method."""
    found = []
    for function in _functions(tree):
        conditions = _conditions(function)
        operands = {operand for condition in conditions for operand in _operands(condition)}
        found += [(function.name, operand) for operand in sorted(operands, key=_position)]
    return found


def _functions(scope: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from _functions(node)
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node


def _conditions(function: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[ast.expr]:
    returns_bool = isinstance(function.returns, ast.Name) and function.returns.id == "bool"
    for node in _walk(function):
        match node:
            case ast.If(test=test) | ast.While(test=test) | ast.IfExp(test=test):
                yield test
            case ast.comprehension(ifs=tests):
                yield from tests
            case ast.Return(value=ast.expr() as value) if returns_bool:
                yield value
            case ast.Call(func=ast.Name(id="any" | "all"), args=[ast.GeneratorExp(elt=element)]):
                yield element
            case ast.expr() if _is_boolean(node):
                yield node


def _walk(node: ast.AST) -> Iterator[ast.AST]:
    """Yield a node and its descendants, except assertions and choices between two texts."""
    is_message = isinstance(node, ast.IfExp) and _is_text(node.body) and _is_text(node.orelse)
    if is_message or isinstance(node, ast.Assert | ast.JoinedStr):
        return
    yield node
    for child in ast.iter_child_nodes(node):
        yield from _walk(child)


def _is_text(node: ast.expr) -> bool:
    return isinstance(node, ast.JoinedStr) or (isinstance(node, ast.Constant) and isinstance(node.value, str))


def _is_boolean(node: ast.expr) -> bool:
    """Return whether an expression is a condition wherever it stands. A default, such as `names or ()`, is not."""
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.BoolOp(op=ast.And()):
            return True
        case ast.BoolOp(values=values):
            return any(map(_is_boolean, values))
    return False


def _operands(condition: ast.expr) -> Iterator[ast.expr]:
    match condition:
        case ast.BoolOp(values=values):
            for value in values:
                yield from _operands(value)
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            yield from _operands(operand)
        case ast.Constant():
            pass
        case _:
            yield condition


def _position(node: ast.expr) -> tuple[int, ...]:
    return node.lineno, node.col_offset, node.end_lineno or 0, node.end_col_offset or 0
