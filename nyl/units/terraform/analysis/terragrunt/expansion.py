"""Evaluate an `expansion` block, with which Terragrunt 1.2 repeats a `dependency`, `unit` or `stack` block.

    dependency "db" {
      expansion { for_each = toset(["web", "api"]) }
      config_path = "../db-${each.key}"
    }

This block has the instances `db[web]` and `db[api]`.
"""

from collections.abc import Callable
from functools import partial

from nyl.units.terraform.analysis.evaluation import Frame, Scope
from nyl.units.terraform.analysis.syntax import Expression, HclBlock
from nyl.units.terraform.analysis.values import ANY, Value, is_known, text

_MAX_COUNT = 1000
"""A larger `count` is treated as unknown, to bound the time of the analysis."""


def block_instances(scope: Scope, block: HclBlock) -> dict[str | None, Callable[[str], Value]]:
    """Return a function `get(name)` for each instance of a block, by key. It returns an attribute or None.

    A block without an `expansion` has the key None. A key that contains `ANY` stands for any number of instances.
    """
    expansions = block.nested("expansion")
    if not expansions:
        return {None: lambda name: scope.attribute(block, name) if name in block.attributes else None}
    frame = Frame((block.location.file,))
    instances = _iterators(scope, expansions[0], frame)
    return {key: partial(_attribute, scope, block, frame.bind(names)) for key, names in instances.items()}


def _attribute(scope: Scope, block: HclBlock, frame: Frame, name: str) -> Value:
    return scope.evaluate(block.attributes[name], frame) if name in block.attributes else None


def _iterators(scope: Scope, expansion: HclBlock, frame: Frame) -> dict[str, dict[str, Value]]:
    """Return the value of `each` or `count` for each key."""
    if "for_each" in expansion.attributes:
        collection = scope.evaluate(expansion.attributes["for_each"], frame)
        if isinstance(collection, dict):
            return {key: {"each": {"key": key, "value": value}} for key, value in collection.items()}
    elif "count" in expansion.attributes:
        count = _count(scope, expansion.attributes["count"], frame)
        if count.isdecimal() and int(count) <= _MAX_COUNT:
            return {str(index): {"count": {"index": index}} for index in range(int(count))}
    return {ANY: {"each": ANY, "count": ANY}}


def _count(scope: Scope, expression: Expression, frame: Frame) -> str:
    """Return a `count` as text. The evaluator has no `length`, which most counts call."""
    match expression:
        case ["call", ["length", _], operand]:
            collection = scope.evaluate(operand, frame)
            has_known_keys = isinstance(collection, dict) and all(map(is_known, collection))
            return str(len(collection)) if isinstance(collection, list) or has_known_keys else ANY
    return text(scope.evaluate(expression, frame))
