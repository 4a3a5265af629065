"""Decide whether the teardowns of two Commands, or "scripts", would delete the same resources.

Suppose that a commit renames `db` to `store` without `movedFrom`, and both have `teardown: dropdb shop`. Tearing down
`db` would delete the database that `store` now uses. `store` is a "twin" of `db`, which stops that teardown.

`has_same_teardown` recognizes a twin among the declared scripts. If both have claims, these decide. Otherwise nyl
guesses that scripts with equal "teardown inputs" (`teardown`, `values` and `env`) are twins. The exception is a script
whose two "steps", `command` and `teardown`, both read a name that differs: the unit's or the environment's. With
`createdb $NYL_UNIT` and `dropdb $NYL_UNIT`, `db` and `store` have separate databases.

The guess misses a rename that also changes the teardown inputs, or whose steps both use `$NYL_UNIT` only for a log
file. No regular expression can determine what a script deletes, so such a case calls for `claims`, not for a new rule.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Set
from functools import partial
from typing import Any

from nyl.core.canonical import digest
from nyl.engine.rules.resources.attempts import teardown_inputs
from nyl.engine.rules.resources.claims import named_claims, shared_resource
from nyl.project.units import UnitAddress
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit

_MESSAGE = re.compile(
    r"(?<!\$\()(?<!`)"  # not at the start of a command substitution, as in `drop $(printf db_%s $NYL_UNIT)`
    r"\b(?:echo|printf)\b[^|\n]*?"  # the program and its arguments
    r"(?:;|&&|\|\||\|\s*(?:tee|logger)\b|$)",  # the statement's end, or a pipe to a log but not to another program
    re.MULTILINE,
)
"""A log message, such as `echo removing $NYL_UNIT`, whose names select no resource. `echo x > file` matches too."""


def has_same_teardown(leaving: DesiredUnit, address: UnitAddress, spec: Data, declared: Set[str]) -> bool:
    """Return whether a leaving script's teardown would delete any resource of the script at `address`.

    `spec` is that script's spec, with its references to other units unresolved. `declared` lists the units that the
    leaving script's environment still declares.
    """
    if have_claims(leaving.spec, spec):
        return not are_separate(leaving.spec, spec)
    same_reference = partial(
        _may_read_same_value,
        old_environment=leaving.unit.environment,
        new_environment=address.environment,
        declared=declared,
    )
    has_equal_inputs = _equal(teardown_inputs(leaving.spec), teardown_inputs(spec), same_reference)
    return has_equal_inputs and not reads_own_name(leaving, address)


def have_claims(one: Data, other: Data) -> bool:
    """Return whether two scripts' specs both have claims."""
    return "claims" in one and "claims" in other


def are_separate(one: Data, other: Data) -> bool:
    """Return whether two scripts' specs both have claims, and none in common."""
    return have_claims(one, other) and shared_resource(named_claims(one), named_claims(other)) is None


def teardown_digest(document: DesiredUnit, observed: ObservedUnit | None) -> str | None:
    """Return a digest of a recorded script's teardown inputs and outputs, or None if it has no outputs.

    `removal/evidence/twins.py` compares these digests to find twins among scripts that were deployed at the same time.
    Only equal outputs show that two such scripts manage the same resources.
    """
    if observed is None or observed.receipt is None or not observed.receipt.outputs:
        return None
    return digest([teardown_inputs(document.resolved_spec), observed.receipt.outputs])


def reads_own_name(leaving: DesiredUnit, other: UnitAddress) -> bool:
    """Return whether both steps read the name of the unit or of its environment, and `other` has a different one."""
    if leaving.unit.name != other.unit and both_steps_read(leaving.spec, "NYL_UNIT"):
        return True
    return leaving.unit.environment != other.environment and both_steps_read(leaving.spec, "NYL_ENVIRONMENT")


def teardown_reads(spec: Data, variable: str) -> bool:
    """Return whether a script's teardown uses a variable for more than a message."""
    return any(variable in _MESSAGE.sub("", text) for text in _strings(teardown_inputs(spec)))


def both_steps_read(spec: Data, variable: str) -> bool:
    """Return whether a variable can select the resources that a script creates and deletes."""
    # `echo` is a common way to create a resource, so only the teardown's messages are ignored.
    command = _strings([spec.get(name) for name in ("command", "values", "env")])
    return any(variable in text for text in command) and teardown_reads(spec, variable)


def _strings(value: Any) -> Iterator[str]:
    """Yield the strings in a nested value."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _strings(item)


def _equal(old: Any, new: Any, same_reference: Callable[[Data, Data], bool]) -> bool:
    """Compare two nested values, and leave their `fromUnit` references to `same_reference`."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        if isinstance(old.get("fromUnit"), Mapping) and isinstance(new.get("fromUnit"), Mapping):
            return same_reference(old["fromUnit"], new["fromUnit"])
        return old.keys() == new.keys() and all(_equal(old[key], new[key], same_reference) for key in old)
    if isinstance(old, list | tuple) and isinstance(new, list | tuple):
        return len(old) == len(new) and all(_equal(*pair, same_reference) for pair in zip(old, new, strict=True))
    return bool(old == new)


def _may_read_same_value(
    old: Data, new: Data, *, old_environment: str, new_environment: str | None, declared: Set[str]
) -> bool:
    """Return whether a reference of the leaving script and one of its possible twin may read the same value."""
    if any(old.get(field) != new.get(field) for field in ("output", "artifact", "pointer")):
        return False
    old_producer = UnitAddress(old["unit"], old.get("environment", old_environment))
    new_producer = UnitAddress(new["unit"], new.get("environment", new_environment))
    # Equal references count even in different environments, because the producer may have moved too.
    if old == new or old_producer == new_producer:
        return True
    # A producer that is no longer declared may have been renamed or moved too.
    return old_producer.environment == old_environment and old_producer.unit not in declared
