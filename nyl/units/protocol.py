"""Check that a driver from another package implements the driver protocol, when it loads and whenever it answers."""

import json
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.pointers import split
from nyl.core.schemas import flaws
from nyl.project.parsing.kind_schemas import shared_fields
from nyl.units.driver import Capability, RecoveryPolicy
from nyl.units.inputs import Inputs

_METHODS = ("schema", "capabilities", "recovery", "inputs", "execute")
_MAX_TIMEOUT = timedelta(days=7)

CAPABILITY_METHODS: Mapping[str, tuple[str, ...]] = {
    "plan": ("plan", "plan_teardown"),
    "teardown": ("teardown", "teardown_recovery"),
    "verify": ("verify",),
    "inspect": ("inspect",),
}
"""The methods that a driver with a capability must have."""


def missing_methods(driver: Any, capabilities: Iterable[str]) -> list[str]:
    """Describe each method that the capabilities require but the driver lacks."""
    return [
        f"has capability {capability}, but no method {name}"
        for capability in sorted(capabilities)
        for name in CAPABILITY_METHODS.get(capability, ())
        if not callable(getattr(driver, name, None))
    ]


def protocol_problems(driver: Any, api_version: str) -> tuple[str, ...]:
    """Return a driver's protocol violations as clauses, such as `has no method inputs`."""
    problems = [f"has no method {name}" for name in _METHODS if not callable(getattr(driver, name, None))]
    problems += _attribute_problems(driver)
    declared = getattr(driver, "api_version", None)
    if declared != api_version:
        problems.append(f"has api_version {declared!r}, but its entry point is named {api_version!r}")
    if not problems:
        problems += _schema_problems(driver)
    return tuple(problems)


def _attribute_problems(driver: Any) -> list[str]:
    kind = getattr(driver, "kind", None)
    version = getattr(driver, "behavior_version", None)
    timeout = getattr(driver, "default_timeout", None)
    problems = []
    if not (isinstance(kind, str) and kind.isidentifier()):
        problems.append(f"has kind {kind!r}, which is not a valid identifier")
    if not isinstance(version, int) or isinstance(version, bool) or version < 1:
        problems.append(f"has behavior_version {version!r}, which must be a positive integer")
    if not isinstance(timeout, timedelta) or not timedelta(0) < timeout <= _MAX_TIMEOUT:
        problems.append(f"has default_timeout {timeout!r}, which must be a positive timedelta of at most 7 days")
    for name in ("reference_fields", "neutral_fields"):
        value = getattr(driver, name, None)
        if not isinstance(value, tuple | list) or not all(isinstance(item, str) for item in value):
            problems.append(f"has {name} {value!r}, which must be a tuple of strings")
    return problems


def _schema_problems(driver: Any) -> list[str]:
    try:
        schema = driver.schema()
    except Exception as error:
        return [f"raises {type(error).__name__} in `schema()`: {error}"]
    if not isinstance(schema, Mapping) or not isinstance(schema.get("properties", {}), Mapping):
        return ["has a schema that is not a mapping with `properties`"]
    try:
        json.dumps(schema, allow_nan=False)
    except (TypeError, ValueError) as error:
        return [f"has a schema that is not JSON-serializable: {error}"]
    shared = sorted(shared_fields() & set(schema.get("properties", {})))
    problems = [f"redefines the common field {name} in its schema" for name in shared]
    problems += [f"has a schema that is invalid at {flaw.pointer or '/'}: {flaw.reason}" for flaw in flaws(schema)]
    return problems + _field_problems(driver, set(schema.get("properties", {})))


def _field_problems(driver: Any, fields: set[str]) -> list[str]:
    """Report `reference_fields` and `neutral_fields` that are not in the schema."""
    problems = [
        f"has neutral field {name}, which is not in its schema" for name in driver.neutral_fields if name not in fields
    ]
    expands = callable(getattr(driver, "expand", None))  # `expand` can add fields that users cannot set
    for pointer in driver.reference_fields:
        try:
            first = next(iter(split(pointer)), None)
        except ValueError:
            problems.append(f"has reference field {pointer!r}, which is not a JSON pointer such as '/values'")
            continue
        if first not in fields and not expands:
            problems.append(f"has reference field {pointer!r}, which is not in its schema")
    return problems


class GuardedDriver:
    """A proxy that raises NYL-DRIVER-INVALID if a driver's declarations fail or have the wrong type.

    Operations on units pass through unchanged, because `nyl.units.execution` validates their outcomes.
    """

    def __init__(self, driver: Any, package: str) -> None:
        self._driver = driver
        self._package = package

    def __getattr__(self, name: str) -> Any:
        # `secrets` is optional, and callers test for it. The proxy must therefore have it only if the driver does.
        attribute = getattr(self._driver, name)
        return self._secrets if name == "secrets" and callable(attribute) else attribute

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        """Return the driver's capabilities, checking that it implements their methods."""
        result = self._call("capabilities", lambda: [Capability(name) for name in self._driver.capabilities(spec)])
        missing = missing_methods(self._driver, result)
        if missing:
            raise self._invalid("; ".join(missing))
        return frozenset(result)

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Return the recovery policy for an uncertain execution."""
        return self._call("recovery", lambda: RecoveryPolicy(self._driver.recovery(spec)))

    def teardown_recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        """Return the recovery policy for an uncertain teardown."""
        return self._call("teardown_recovery", lambda: RecoveryPolicy(self._driver.teardown_recovery(spec)))

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        """Return the sources and files that the unit reads."""
        result = self._call("inputs", lambda: self._driver.inputs(spec))
        if not isinstance(result, Inputs):
            raise self._invalid(f"returned {result!r} instead of Inputs")
        return result

    def _secrets(self, spec: Mapping[str, Any]) -> tuple[str, ...]:
        result = self._call("secrets", lambda: self._driver.secrets(spec))
        if not isinstance(result, tuple | list) or not all(isinstance(key, str) for key in result):
            raise self._invalid(f"returned secrets {result!r} instead of a tuple of keys")
        return tuple(result)

    def _call[ResultT](self, method: str, call: Callable[[], ResultT]) -> ResultT:
        try:
            return call()
        except NylError:
            raise
        except Exception as error:
            raise self._invalid(f"failed in `{method}()`: {type(error).__name__}: {error}") from error

    def _invalid(self, problem: str) -> NylError:
        return NylError(
            Code.DRIVER_INVALID,
            f"The {self._driver.kind} driver in package {self._package} {problem}.",
            "install a package version that is compatible with this version of nyl, or report the error to its authors",
        )
