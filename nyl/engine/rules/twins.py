"""Decide whether the teardowns of two scripts would delete the same resources."""

import re
from collections.abc import Callable, Mapping, Set
from functools import partial
from typing import Any

from nyl.core.canonical import digest
from nyl.engine.rules.attempts import TEARDOWN_INPUTS
from nyl.project.units import UnitAddress
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit

_MESSAGE = re.compile(r"\b(?:echo|printf)\b.*?(?:;|&&|\\n|$)")
"""A shell statement that prints. A name in a log message selects no resource."""


def has_same_teardown(leaving: DesiredUnit, address: UnitAddress, spec: Data, declared: Set[str]) -> bool:
    """Compare a leaving script with the unresolved `spec` of the one at `address`.

    `declared` lists the units of the leaving script's environment.
    """
    same_reference = partial(_may_be_same_producer, leaving.unit.environment, address, declared)
    return _equal(_inputs(leaving.spec), _inputs(spec), same_reference) and not reads_own_name(leaving, address)


def result_of(document: DesiredUnit, observed: ObservedUnit | None) -> str | None:
    """Return a digest of a recorded script's teardown inputs and outputs, or None if it has no outputs."""
    if observed is None or observed.receipt is None or not observed.receipt.outputs:
        return None
    return digest([_inputs(document.resolved_spec), observed.receipt.outputs])


def reads_own_name(leaving: DesiredUnit, other: UnitAddress) -> bool:
    """Return whether equal inputs select different resources, because they read a name in which the units differ."""
    text = _MESSAGE.sub("", str(_inputs(leaving.spec)))
    if "NYL_UNIT" in text and leaving.unit.name != other.unit:
        return True
    return "NYL_ENVIRONMENT" in text and leaving.unit.environment != other.environment


def _inputs(spec: Data) -> dict[str, Any]:
    return {name: spec[name] for name in TEARDOWN_INPUTS if spec.get(name)}


def _equal(old: Any, new: Any, same_reference: Callable[[Data, Data], bool]) -> bool:
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        if isinstance(old.get("fromUnit"), Mapping) and isinstance(new.get("fromUnit"), Mapping):
            return same_reference(old["fromUnit"], new["fromUnit"])
        return old.keys() == new.keys() and all(_equal(old[key], new[key], same_reference) for key in old)
    if isinstance(old, list | tuple) and isinstance(new, list | tuple):
        return len(old) == len(new) and all(_equal(*pair, same_reference) for pair in zip(old, new, strict=True))
    return bool(old == new)


def _may_be_same_producer(environment: str, twin: UnitAddress, declared: Set[str], old: Data, new: Data) -> bool:
    """Compare two references. A producer that is no longer declared may have been renamed or moved too."""
    if any(old.get(field) != new.get(field) for field in ("output", "artifact", "pointer")):
        return False
    before = UnitAddress(old["unit"], old.get("environment", environment))
    after = UnitAddress(new["unit"], new.get("environment", twin.environment))
    has_left = before.environment == environment and before.unit not in declared
    return old == new or before == after or has_left
