"""Decide which arguments of a module can refer to a file, without evaluating them.

In `name = "app-${var.environment}"`, the value can be a path only if the variable contains a slash. The scan skips the
argument otherwise, so its result is the same for `dev` and `prod`, and one cached result serves both.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cache, partial
from typing import TypeAlias

from msgspec import Struct

from nyl.core.structs import replace
from nyl.units.terraform.analysis.configuration import Module
from nyl.units.terraform.analysis.syntax import Expression, HclBlock
from nyl.units.terraform.analysis.values import Choice, Value

COMMAND_ARGUMENTS = ("command", "commands", "program", "interpreter", "args", "working_dir")
NOT_READ = ("description", "tags", "output_path", "destination", "inline")
"""Arguments whose paths the tool does not read."""
_PATH_ARGUMENT = re.compile(
    r"(^|_)(dir|directory|folder|root|path|file|filename|dockerfile|source|chart|context|script)s?$"
)
_Reference: TypeAlias = tuple[str | None, ...]
"""A name and the attributes that follow it, with None for an index or a computed name."""


class Relevance(IntEnum):
    """The most that evaluating an expression can contribute to a unit's inputs."""

    NONE = 0
    PATH = 1
    """The value may contain a slash, or a key such as `source_dir` that marks its value as a path."""
    READ = 2
    """The evaluation may read a file or load a module, or cannot be predicted."""


class _Operands(Struct, frozen=True, cache_hash=True):
    """The relevance of an expression's own literals and calls, and the values that it refers to."""

    relevance: Relevance = Relevance.NONE
    references: frozenset[_Reference] = frozenset()


class _BlockOperands(Struct, frozen=True):
    block: HclBlock
    attributes: Mapping[str, _Operands]
    """Each includes the `for_each` arguments that apply to it."""
    nested: tuple["_BlockOperands", ...]
    whole: _Operands


@cache
def expects_path(argument: str) -> bool:
    """Return whether an argument's name suggests that its value is a path."""
    return argument in COMMAND_ARGUMENTS or _PATH_ARGUMENT.search(argument) is not None


def relevance_of(value: Value) -> Relevance:
    """Return whether a value may contain a path."""
    if isinstance(value, dict):
        return Relevance.PATH if any(map(_is_path_key, value)) else relevance_of(list(value.values()))
    if isinstance(value, list | Choice):
        return max(map(relevance_of, value.options if isinstance(value, Choice) else value), default=Relevance.NONE)
    return Relevance.PATH if isinstance(value, str) and "/" in value else Relevance.NONE


class ModuleReferences:
    """The operands of a module's arguments. All calls of the module share them."""

    def __init__(self, module: Module) -> None:
        self.blocks = [_block_operands(block, _Operands()) for block in module.blocks]
        self.addresses = {(block.type, *block.labels): index for index, block in enumerate(module.blocks)}
        self.resource_types = {label for block in module.of_type("resource") for label in block.labels[:1]}
        self.locals = {
            name: operands
            for each in self.blocks
            if each.block.type == "locals"
            for name, operands in each.attributes.items()
        }


class Pruner:
    """Removes the irrelevant arguments from the blocks of one module call. It follows references as `Scope` does.

    `variable` and `workspace` return the relevance of the values that the caller supplies.
    """

    def __init__(
        self,
        references_of: Callable[[Module], ModuleReferences],
        module: Module,
        variable: Callable[[str], Relevance],
        workspace: Callable[[], Relevance],
    ) -> None:
        self._references_of = references_of
        self._module = references_of(module)
        self._variable = variable
        self._workspace = workspace
        self._children: dict[int, list[Pruner]] = {}
        self._known: dict[_Operands, Relevance] = {}

    def call(self, index: int, modules: Sequence[Module]) -> list["Pruner"]:
        """Return a pruner for each module that the block at `index` has loaded."""
        argument = partial(self._attribute, index)
        self._children[index] = [Pruner(self._references_of, module, argument, self._workspace) for module in modules]
        return self._children[index]

    def prune(self, index: int, *, is_consumer: bool) -> HclBlock | None:
        """Return the relevant part of a top-level block. Only a consumer's paths count, but every block's reads do."""
        return self._prune(self._module.blocks[index], Relevance.PATH if is_consumer else Relevance.READ)

    def _prune(self, operands: _BlockOperands, threshold: Relevance) -> HclBlock | None:
        if self._relevance(operands.whole) < threshold:
            return None
        attributes = {
            name: expression
            for name, expression in operands.block.attributes.items()
            if name in ("for_each", "iterator")
            or (threshold is Relevance.PATH and expects_path(name))
            or self._relevance(operands.attributes[name]) >= (Relevance.READ if name in NOT_READ else threshold)
        }
        nested = (self._prune(each, threshold) for each in operands.nested)
        return replace(operands.block, attributes=attributes, blocks=tuple(filter(None, nested)))

    def _relevance(self, operands: _Operands | None) -> Relevance:
        if operands is None:
            return Relevance.NONE
        if operands not in self._known:
            self._known[operands] = Relevance.READ  # The value of a reference cycle depends on where it is entered.
            self._known[operands] = max([operands.relevance, *map(self._follow, sorted(operands.references, key=str))])
        return self._known[operands]

    def _attribute(self, index: int, name: str | None) -> Relevance:
        """Return the relevance of one attribute of a top-level block, or of all of them."""
        attributes = self._module.blocks[index].attributes
        if name is None:
            return max(map(self._relevance, attributes.values()), default=Relevance.NONE)
        return self._relevance(attributes.get(name))

    def _follow(self, reference: _Reference) -> Relevance:
        """Follow a reference. It may also name a loop variable, whose collection is among the same operands."""
        match reference:
            case ["path", *_]:
                return Relevance.PATH
            case ["terraform" | "tofu", *_]:
                return self._workspace()
            case ["local", str(name), *_]:
                return self._relevance(self._module.locals.get(name))
            case ["var", str(name), *_]:
                index = self._module.addresses.get(("variable", name))
                if index is None:
                    return Relevance.NONE
                settings = (self._attribute(index, setting) for setting in ("default", "nullable", "type"))
                return max(self._variable(name), *settings)
            case ["module", str(name), *rest]:
                return self._object(("module", name), rest)
            case ["data", str(kind), str(name), *rest]:
                return self._object(("data", kind, name), rest)
            case ["local" | "var" | "module" | "data", *_]:
                return Relevance.READ
            case [str(kind), str(name), *rest]:
                return self._object(("resource", kind, name), rest)
        return Relevance.READ if reference[0] in self._module.resource_types else Relevance.NONE

    def _object(self, address: tuple[str, ...], rest: Sequence[str | None]) -> Relevance:
        index = self._module.addresses.get(address)
        if index is None:
            return Relevance.NONE
        is_repeated = bool(self._module.blocks[index].attributes.keys() & {"count", "for_each"})
        name = next(iter(rest[1:] if is_repeated else rest), None)
        if address[0] != "module":
            return self._attribute(index, name)
        if index not in self._children:
            # A reference would load a local module, and the order of loading can matter.
            return Relevance.NONE if _is_remote(self._module.blocks[index].block) else Relevance.READ
        return max(child._output(name) for child in self._children[index])

    def _output(self, name: str | None) -> Relevance:
        outputs = (
            index
            for address, index in self._module.addresses.items()
            if address[0] == "output" and (name is None or address[1:] == (name,))
        )
        return max((self._attribute(index, "value") for index in outputs), default=Relevance.NONE)


def _is_remote(call: HclBlock) -> bool:
    kind, source, *_ = call.attributes.get("source", ("", None))
    return kind == "literal" and isinstance(source, str) and source[:1].isalnum()


def _is_path_key(key: object) -> bool:
    return not isinstance(key, str) or "/" in key or expects_path(key)


def _block_operands(block: HclBlock, outer: _Operands) -> _BlockOperands:
    if "for_each" in block.attributes:
        outer = _combine([outer, *_operands(block.attributes["for_each"])])
    attributes = {name: _combine([outer, *_operands(expression)]) for name, expression in block.attributes.items()}
    nested = tuple(_block_operands(each, outer) for each in block.blocks)
    names = _Operands(Relevance.PATH if any(map(expects_path, attributes)) else Relevance.NONE)
    whole = _combine([names, *attributes.values(), *(each.whole for each in nested)])
    return _BlockOperands(block, attributes, nested, whole)


def _combine(parts: Iterable[_Operands]) -> _Operands:
    relevance = Relevance.NONE
    references = frozenset[_Reference]()
    for part in parts:
        relevance = max(relevance, part.relevance)
        references = references | part.references
    return _Operands(relevance, references)


def _operands(expression: Expression) -> Iterator[_Operands]:
    attributes: _Reference = ()
    while expression[0] == "get":
        _, _, expression, key = expression
        is_name = key[0] == "literal" and isinstance(key[1], str)
        attributes = (key[1] if is_name else None, *attributes)
        yield from () if is_name else _operands(key)
    kind, detail, *operands = expression
    if kind == "name":
        yield _Operands(references=frozenset([(detail, *attributes)]))
    elif relevance := _own_relevance(kind, detail, operands):
        yield _Operands(relevance)
    for operand in operands:
        yield from _operands(operand)


def _own_relevance(kind: str, detail: Value, operands: Sequence[Expression]) -> Relevance:
    if kind == "literal":
        return relevance_of(detail)
    if kind == "call" and (detail[0].startswith("file") or detail[0] == "templatefile"):
        return Relevance.READ
    keys = operands[::2] if kind == "map" else operands[3:] if kind == "for" else ()
    has_path_key = any(key[0] != "literal" or _is_path_key(key[1]) for key in keys)
    return Relevance.PATH if has_path_key or (kind == "call" and detail[0] == "abspath") else Relevance.NONE
