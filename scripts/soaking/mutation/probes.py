"""Import the guard modules with a probe around each operand, so that a mutant needs no edit and no new process.

The probes of pytest and of every nyl that it forks share one memory-mapped file. It names the active mutant, and has a
flag for each mutant that would have changed its operand's value.
"""

import ast
import mmap
import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType
from typing import Any

from scripts.soaking.mutation.conditions import Mutant, operands_of
from scripts.soaking.mutation.guards import GUARDS

ROOT = Path(__file__).resolve().parents[3]


def _source(module: str) -> Path:
    in_engine = ROOT / "nyl/engine" / f"{module}.py"
    return in_engine if in_engine.exists() else ROOT / "nyl" / f"{module}.py"


SOURCES = {module: _source(module) for module in GUARDS}

_FLAGS_PER_MODULE = 2048
_HEADER = 4
_OFFSETS = {module: _HEADER + position * _FLAGS_PER_MODULE for position, module in enumerate(GUARDS)}
_NO_FLAGS = b"0" * (_FLAGS_PER_MODULE * len(GUARDS))
_SET = ord("1")


class Probes:
    """The shared file, and the import hook that connects the guard modules to it."""

    def __init__(self, path: Path) -> None:
        if not path.exists():
            path.write_bytes(bytes(_HEADER) + _NO_FLAGS)
        with path.open("r+b") as file:
            self._memory = mmap.mmap(file.fileno(), 0)
        self._active = memoryview(self._memory)[:_HEADER].cast("I")

    def install(self) -> None:
        """Add probes to the guard modules that this process imports from now on."""
        sys.meta_path.insert(0, self)

    def activate(self, mutant: Mutant | None) -> None:
        self._active[0] = _OFFSETS[mutant.module] + mutant.number if mutant else 0

    def take_reached(self) -> dict[str, int]:
        """Return the mutants that would have changed a value since the last call, as a bit set for each module."""
        flags = {module: self._memory[start : start + _FLAGS_PER_MODULE] for module, start in _OFFSETS.items()}
        self._memory[_HEADER:] = _NO_FLAGS
        return {module: int(digits[::-1], 2) for module, digits in flags.items() if _SET in digits}

    def probe(self, offset: int, value: Any) -> Any:
        """Return an operand's value, or the opposite if that mutant is active."""
        opposite = not value
        self._memory[offset + opposite] = _SET
        return opposite if self._active[0] == offset + opposite else value

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        module = name.removeprefix("nyl.").removeprefix("engine.").replace(".", "/")
        spec = PathFinder.find_spec(name, path) if module in SOURCES else None
        if spec is None or Path(spec.origin).resolve() != SOURCES[module]:
            return None
        spec.loader = _Loader(name, spec.origin, self, _OFFSETS[module])
        return spec


def install_inherited() -> None:
    """In the warm process, install the probes of the pytest process that started it."""
    Probes(Path(os.environ["NYL_TEST_PROBES"])).install()


class _Loader(SourceFileLoader):
    def __init__(self, name: str, path: str, probes: Probes, offset: int) -> None:
        super().__init__(name, path)
        self._probes = probes
        self._offset = offset

    def get_code(self, name: str) -> CodeType:
        tree = ast.parse(self.get_data(self.path))
        offsets = {node: self._offset + 2 * position for position, (_, node) in enumerate(operands_of(tree))}
        assert 2 * len(offsets) <= _FLAGS_PER_MODULE, f"{name} has too many conditions"
        probed = ast.fix_missing_locations(_Probed(offsets).visit(tree))
        return compile(probed, self.path, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__probe__"] = self._probes.probe
        super().exec_module(module)


class _Probed(ast.NodeTransformer):
    def __init__(self, offsets: dict[ast.expr, int]) -> None:
        self._offsets = offsets

    def visit(self, node: ast.AST) -> ast.AST:
        self.generic_visit(node)
        if node not in self._offsets:
            return node
        call = ast.Call(ast.Name("__probe__", ast.Load()), [ast.Constant(self._offsets[node]), node], [])
        return ast.copy_location(call, node)
