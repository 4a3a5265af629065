"""Let a driver add to its unit's spec, through two optional hooks. For a KubernetesPublication, they do this:

* *Expansion*, before validation: `expand_units` lets the driver add project configuration to the spec, such as the
  `fromUnit` references in the unit's DeploymentTarget.
* *Completion*, once the references have values: `completer` lets the driver add the inputs that it has to compute,
  here by rendering the Releases. That can be slow, so `cached_completer` only reads the driver's cache.
"""

from collections.abc import Callable, Mapping
from functools import partial
from threading import Lock
from typing import Any, cast

from msgspec import Struct, field

from nyl.core.canonical import digest
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.units.units import CheckedUnit, call_driver_hook
from nyl.project.loading.discovery import Project
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.units.completion import Completes, Completion, Expands, Expansion
from nyl.units.driver import Driver, ResolvedUnit
from nyl.units.source_project import SourceProject

CompletionOf = Callable[[CheckedUnit, Mapping[str, Any]], Completion | None]
"""Completes a resolved spec. Only a `cached_completer` returns None, if it has no result. Raises NylError."""


def expand_units(
    environment: str,
    rendering: Rendering,
    driver_of: Callable[[RenderedUnit], Driver],
    project: Project,
    problems: Problems,
) -> tuple[Rendering, Mapping[str, Expansion]]:
    """Return the expanded rendering and each unit's expansion. If a hook fails, add its error to `problems`."""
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
            cause = error.diagnostic
            location = cause.location or unit.location
            problems.add(
                NylError(cause.code, cause.message, cause.fix, environment=environment, unit=name, location=location)
            )
    if not expansions:
        return rendering, {}
    expanded = {name: replace(rendering.units[name], spec=expansion.spec) for name, expansion in expansions.items()}
    return replace(rendering, units={**rendering.units, **expanded}), expansions


def expansion_errors(environment: str, rendering: Rendering, expansions: Mapping[str, Expansion]) -> list[NylError]:
    """Return the mistakes that drivers found in specs that they can still execute."""
    return [
        error.at(rendering.units[name].location).about(environment=environment, unit=name)
        for name, expansion in expansions.items()
        for error in expansion.errors
    ]


def completer(environment: str, source: SourceProject | None) -> CompletionOf:
    """Return a function that completes specs, however slow that is. Without `source`, it leaves them unchanged."""
    return _Completions(environment, source, lambda driver, unit, project: driver.complete(unit, project))


def cached_completer(environment: str, source: SourceProject | None) -> CompletionOf:
    """Like `completer`, but the function only looks up results in the driver's cache."""
    return _Completions(environment, source, lambda driver, unit, project: driver.recall(unit, project))


def unchanged_completion(unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion:
    """Return the completion of a unit whose driver adds nothing."""
    return Completion(spec)


class _Completions(Struct):
    """A `CompletionOf` that calls `hook`, and keeps each result in memory by unit name and spec digest."""

    environment: str
    source: SourceProject | None
    hook: Callable[[Completes, ResolvedUnit, SourceProject], Completion | None]
    results: dict[tuple[str, str], Completion] = {}
    lock: Lock = field(default_factory=Lock)

    def __call__(self, unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion | None:
        source = unit.recorded.project if unit.recorded else self.source
        if source is None or not callable(getattr(unit.driver, "complete", None)):
            return unchanged_completion(unit, spec)
        driver = cast(Completes, unit.driver)
        resolved = unit.resolved(self.environment, spec)
        key = (unit.name, digest(spec))
        if key not in self.results:
            with self.lock:  # a driver's hook need not be thread-safe
                completion = call_driver_hook(unit.rendered, "the inputs", lambda: self.hook(driver, resolved, source))
            if completion is None:
                return None
            self.results[key] = completion
        return self.results[key]
