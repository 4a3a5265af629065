"""Check what a driver declares about a spec, without executing a unit.

A driver's author supplies valid sample specs to `declaration_problems`. It calls the methods that take only a spec,
such as `capabilities`, `recovery` and `inputs`, and checks that their results are consistent and repeatable. Each
problem is a phrase whose subject is the driver, such as "reports change digests, but cannot plan".
"""

import copy
from collections.abc import Iterable, Mapping
from typing import Any, cast

from nyl.core.pointers import field_path, get, replace
from nyl.core.schemas import Validator
from nyl.units.driver import Capability, Driver, RecoveryPolicy, TearsDown
from nyl.units.inputs import Inputs
from nyl.units.protocol import CAPABILITY_METHODS, missing_methods, protocol_problems

_REFERENCE = {"fromUnit": {"unit": "producer", "output": "value"}}


def declaration_problems(driver: Driver, specs: Iterable[Mapping[str, Any]]) -> list[str]:
    """Check that a driver's schema, fields, capabilities, policies and inputs are consistent for valid specs."""
    problems = list(protocol_problems(driver, driver.api_version))
    if problems:
        return problems
    schema = driver.schema()
    if driver.schema() != schema:
        problems.append("returns a different schema on each call")
    validator = Validator(schema)
    seen_capabilities: set[Capability] = set()
    rejections: list[str] = []
    for spec in specs:
        schema_errors = [
            f"rejects `{field_path(error.pointer, root='spec')}` in a valid spec: {error.reason}"
            for error in validator.problems(spec)
        ]
        if schema_errors:
            rejections += schema_errors
            continue
        try:
            spec_problems, capabilities = _spec_problems(driver, spec)
            seen_capabilities |= capabilities
            problems += spec_problems + _variant_problems(driver, spec)
        except Exception as error:
            problems.append(f"raises {type(error).__name__} for a valid spec: {error}")
    # The capabilities of a rejected spec are unknown, and it may be the only spec that uses a method.
    if not rejections:
        problems += _unused_methods(driver, seen_capabilities)
    return list(dict.fromkeys(problems + rejections))


def _spec_problems(driver: Driver, spec: Mapping[str, Any]) -> tuple[list[str], frozenset[Capability]]:
    """Return the problems with one spec, and the capabilities that the driver declares for it."""
    before = copy.deepcopy(spec)
    problems = []
    capabilities = driver.capabilities(spec)
    if not isinstance(capabilities, frozenset | set) or not all(isinstance(item, Capability) for item in capabilities):
        problems.append(f"returns capabilities {capabilities!r} instead of a set of Capability members")
        return problems, frozenset()
    if driver.capabilities(spec) != capabilities:
        problems.append("returns different capabilities on each call")
    if Capability.DIGEST in capabilities and Capability.PLAN not in capabilities:
        problems.append("reports change digests, but cannot plan")
    if Capability.POLICY in capabilities and Capability.DIGEST not in capabilities:
        problems.append("has the capability policy, which requires the capability digest")
    problems += missing_methods(driver, capabilities)
    # `native` serves `nyl exec`. If that changes the state, the next execution requires the approval of its plan.
    if callable(getattr(driver, "native", None)) and not {Capability.PLAN, Capability.DIGEST} <= set(capabilities):
        problems.append("has method native, which requires the capabilities plan and digest")
    problems += _secret_problems(driver, spec)
    policy = driver.recovery(spec)
    if not isinstance(policy, RecoveryPolicy):
        problems.append(f"returns recovery policy {policy!r} instead of a RecoveryPolicy")
    if policy is RecoveryPolicy.INSPECT and Capability.INSPECT not in capabilities:
        problems.append("has recovery policy inspect, but not the capability inspect")
    if Capability.TEARDOWN in capabilities and callable(getattr(driver, "teardown_recovery", None)):
        problems += _teardown_policy_problems(cast(TearsDown, driver).teardown_recovery(spec))
    problems += _input_problems(spec, driver.inputs(spec), driver.inputs(spec))
    if spec != before:
        problems.append("modifies the spec")
    return problems, frozenset(capabilities)


def _secret_problems(driver: Driver, spec: Mapping[str, Any]) -> list[str]:
    secrets = getattr(driver, "secrets", None)
    if not callable(secrets):
        return []
    keys = secrets(spec)
    if not isinstance(keys, tuple | list) or not all(isinstance(key, str) for key in keys):
        return [f"returns secrets {keys!r} instead of a tuple of keys"]
    return [] if secrets(spec) == keys else ["returns different secret keys on each call"]


def _unused_methods(driver: Driver, seen_capabilities: set[Capability]) -> list[str]:
    """Report methods that nyl never calls, such as `verify` if no spec has the capability of that name."""
    return [
        f"has method {main_method}, but no spec has capability {capability}"
        for capability, (main_method, *_) in CAPABILITY_METHODS.items()
        if capability not in seen_capabilities and callable(getattr(driver, main_method, None))
    ]


def _teardown_policy_problems(policy: object) -> list[str]:
    if policy in (RecoveryPolicy.CONVERGE, RecoveryPolicy.MANUAL):
        return []
    return [f"returns teardown recovery policy {policy!r} instead of converge or manual"]


def _input_problems(spec: Mapping[str, Any], inputs: Inputs, again: Inputs) -> list[str]:
    if not isinstance(inputs, Inputs):
        return [f"returns {inputs!r} instead of Inputs"]
    problems = [] if inputs == again else ["returns different inputs on each call"]
    # A source is a spec field that refers to files. It is identified by its JSON Pointer, such as `/context`.
    pointers = {source.pointer for source in inputs.sources}
    problems += [
        f"declares source {pointer}, which is not in the spec" for pointer in pointers if not _has(spec, pointer)
    ]
    for files in inputs.files:
        is_in_project_directory = files.source == ""
        if not is_in_project_directory and files.source not in pointers:
            problems.append(f"reads files from undeclared source {files.source}")
    return problems


def _variant_problems(driver: Driver, spec: Mapping[str, Any]) -> list[str]:
    """Edit a spec in three ways that must not affect the declarations: key order, neutral fields and references."""
    inputs = driver.inputs(spec)
    problems = []
    if _declarations(driver, _reverse_keys(spec)) != _declarations(driver, spec):
        problems.append("depends on the order of keys in the spec")
    # A neutral field, such as an image's `cache`, is excluded from the execution key.
    for name in driver.neutral_fields:
        can_omit = name in spec and name not in driver.schema().get("required", ())
        without_field = {key: value for key, value in spec.items() if key != name}
        if can_omit and driver.inputs(without_field) != inputs:
            problems.append(f"has inputs that depend on neutral field {name}, which must not affect the execution key")
    # nyl also calls the driver before it has replaced references such as `fromUnit` with their values.
    for pointer in driver.reference_fields:
        if not _has(spec, pointer):
            continue
        unresolved = replace(spec, pointer, _with_references(get(spec, pointer)))
        try:
            unresolved_inputs = driver.inputs(unresolved)
            driver.capabilities(unresolved)
        except Exception as error:
            problems.append(f"raises {type(error).__name__} when {pointer} has unresolved references: {error}")
        else:
            if unresolved_inputs.sources != inputs.sources:
                problems.append(f"declares different sources when {pointer} has unresolved references")
    return problems


def _with_references(value: Any) -> Any:
    """Replace every leaf value with an unresolved reference."""
    if isinstance(value, Mapping) and value:
        return {key: _with_references(item) for key, item in value.items()}
    if isinstance(value, list) and value:
        return [_with_references(item) for item in value]
    return _REFERENCE


def _declarations(driver: Driver, spec: Mapping[str, Any]) -> tuple[object, ...]:
    """Return the driver's declarations in a form that can be compared regardless of order."""
    inputs = driver.inputs(spec)
    unordered_inputs = frozenset(inputs.sources), frozenset(inputs.files), inputs.fingerprint, inputs.private
    return frozenset(driver.capabilities(spec)), driver.recovery(spec), unordered_inputs


def _reverse_keys(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _reverse_keys(value[key]) for key in reversed(list(value))}
    return [_reverse_keys(item) for item in value] if isinstance(value, list | tuple) else value


def _has(spec: Mapping[str, Any], pointer: str) -> bool:
    try:
        get(spec, pointer)
    except KeyError, ValueError:
        return False
    return True
