"""Call driver hooks outside executions, converting unexpected exceptions to NYL-DRIVER-INVALID.

Expansion extends a spec before its references are parsed. Completion extends a resolved spec and is cached.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from threading import Lock
from typing import Any, TypeVar, cast

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.project.loading.discovery import Project
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.units.completion import Completes, Completion, Expands, Expansion
from nyl.units.driver import Driver, RecoveryPolicy, ResolvedUnit
from nyl.units.inputs import Inputs
from nyl.units.source_project import SourceProject

T = TypeVar("T")


def declared_inputs(unit: CheckedUnit) -> Inputs:
    """Return a checked unit's inputs."""
    return inputs_of(unit.rendered, unit.driver)


def inputs_of(unit: RenderedUnit, driver: Driver) -> Inputs:
    """Return an unchecked unit's inputs."""
    return call_driver_hook(unit, "the inputs", lambda: driver.inputs(unit.spec))


def recovery_policy(unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> RecoveryPolicy:
    """Return the recovery policy for an uncertain execution."""
    return call_driver_hook(unit.rendered, "the recovery policy", lambda: unit.driver.recovery(resolved_spec))


def call_driver_hook(unit: RenderedUnit, what: str, ask: Callable[[], T]) -> T:
    """Call a driver hook. Raises NYL-DRIVER-INVALID for any exception other than NylError."""
    try:
        return ask()
    except NylError:
        raise
    except Exception as error:
        raise NylError(
            Code.DRIVER_INVALID,
            f"The {unit.kind} driver failed to determine {what} of unit {unit.name}: {type(error).__name__}: {error}.",
            "report this to the maintainers of the driver; `nyl get kinds` shows its package",
            unit=unit.name,
            location=unit.location,
        ) from error


def expand_units(
    environment: str,
    rendering: Rendering,
    driver_of: Callable[[RenderedUnit], Driver],
    project: Project,
    problems: Problems,
) -> tuple[Rendering, Mapping[str, Expansion]]:
    """Return the rendering with expanded specs, and each unit's expansion.

    A unit that fails to expand is left unchanged, and its error is added to `problems`.
    """
    expansions: dict[str, Expansion] = {}
    for name, unit in rendering.units.items():
        driver = driver_of(unit)
        if not callable(getattr(driver, "expand", None)):
            continue
        try:
            expansions[name] = call_driver_hook(
                unit, "the expanded spec", partial(cast(Expands, driver).expand, unit.spec, project)
            )
        except NylError as error:
            cause, location = error.diagnostic, error.diagnostic.location or unit.location
            problems.add(
                NylError(cause.code, cause.message, cause.fix, environment=environment, unit=name, location=location)
            )
    if not expansions:
        return rendering, {}
    units = {
        name: replace(unit, spec=expansions[name].spec) if name in expansions else unit
        for name, unit in rendering.units.items()
    }
    return replace(rendering, units=units), expansions


CompletionOf = Callable[[CheckedUnit, Mapping[str, Any]], Completion | None]
"""Completes a resolved spec, or returns None if the result would have to be computed. Raises NylError."""


def unchanged_completion(unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion:
    """Return the completion of a unit whose driver adds nothing."""
    return Completion(spec)


def completions(environment: str, source: SourceProject | None) -> CompletionOf:
    """Return a function that computes completions."""
    return _Completions(environment, source, lambda driver, unit, project: driver.complete(unit, project))


def cached_completions(environment: str, source: SourceProject | None) -> CompletionOf:
    """Return a function that only looks up cached completions."""
    return _Completions(environment, source, lambda driver, unit, project: driver.recall(unit, project))


@dataclass
class _Completions:
    environment: str
    source: SourceProject | None
    ask: Callable[[Completes, ResolvedUnit, SourceProject], Completion | None]
    known: dict[tuple[str, str], Completion] = field(default_factory=dict)
    lock: Lock = field(default_factory=Lock)

    def __call__(self, unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion | None:
        source = self.source
        if source is None or not callable(getattr(unit.driver, "complete", None)):
            return unchanged_completion(unit, spec)
        driver, resolved = cast(Completes, unit.driver), unit.resolved(self.environment, spec)
        key = (unit.name, digest(spec))
        if key not in self.known:
            with self.lock:  # drivers need not complete units concurrently
                completion = call_driver_hook(unit.rendered, "the inputs", lambda: self.ask(driver, resolved, source))
            if completion is None:
                return None
            self.known[key] = completion
        return self.known[key]
