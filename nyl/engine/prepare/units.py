"""Describe a validated unit, and query its driver outside an execution.

A `CheckedUnit` is a rendered unit with its driver and producers. Most functions answer one question about it, such as
`inputs_of`. The others call a driver's two optional hooks, shown here for a KubernetesPublication:

* *Expansion*, before validation: `expand_units` lets the driver add project configuration to the spec, such as the
  `fromUnit` references in the unit's DeploymentTarget.
* *Completion*, once the references have values: `completions` lets the driver add the inputs that it has to compute,
  here by rendering the Releases. That can be slow, so `cached_completions` only reads the driver's cache.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from threading import Lock
from typing import TYPE_CHECKING, Any, TypeVar, cast

from msgspec import Struct, field

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.model.references import PromotionReference, Reference, Requirement
from nyl.project.loading.discovery import Project
from nyl.project.resources import UNITS
from nyl.project.templating.units import Rendering
from nyl.project.units import SCRIPT_KIND, TERRAFORM_KINDS, RenderedUnit, UnitAddress
from nyl.units.admission import secret_keys
from nyl.units.completion import Completes, Completion, Expands, Expansion
from nyl.units.driver import Capability, Driver, RecoveryPolicy, ResolvedUnit
from nyl.units.inputs import Inputs
from nyl.units.source_project import SourceProject

if TYPE_CHECKING:
    from nyl.state.model.documents import UnitIdentity
    from nyl.units.source_analysis import AnalyzesSource, SourceAnalysis

T = TypeVar("T")

KnownUnits = Mapping[str, RenderedUnit | None]
"""Enabled units by name, with None for those that failed to render."""

Renderings = Callable[[str], KnownUnits | None]
"""Returns another environment's units, or None if it does not exist."""


class CheckedUnit(Struct, frozen=True):
    """A validated unit and its dependencies."""

    rendered: RenderedUnit
    driver: Driver
    references: tuple[Reference, ...]
    needs: frozenset[str]
    """Units of the same environment that must be current first."""
    foreign: frozenset[UnitAddress]
    """Units of other environments that must be current first."""
    promotions: tuple[PromotionReference, ...] = ()
    requirements: tuple[Requirement, ...] = ()
    """The attestations that its producers must pass first."""

    @property
    def name(self) -> str:
        """The unit's name."""
        return self.rendered.name

    @property
    def required(self) -> frozenset[UnitAddress]:
        """The producers without which the unit cannot run.

        This omits the *inferred* ones, whose resources the unit merely reads, as with `terraform_remote_state`.
        """
        producers = self.foreign.union(map(UnitAddress, self.needs))
        return producers.difference(self.rendered.inferred)

    @property
    def requested_secrets(self) -> frozenset[str]:
        """The keys of the secrets that the unit or its driver reads."""
        return frozenset({*self.rendered.secrets.values(), *secret_keys(self.driver, self.rendered.spec)})

    @property
    def is_script(self) -> bool:
        """Whether the unit is a Command, whose effects nyl cannot plan."""
        return self.rendered.kind == SCRIPT_KIND

    @property
    def reports_digest(self) -> bool:
        """Whether the driver reports change digests."""
        return Capability.DIGEST in self.driver.capabilities(self.rendered.spec)

    @property
    def supports_policies(self) -> bool:
        """Whether policies can check the unit's plans."""
        return Capability.POLICY in self.driver.capabilities(self.rendered.spec)

    @property
    def can_recheck(self) -> bool:
        """Whether its driver can report the attestations of an existing receipt again during a reconcile."""
        return hasattr(self.driver, "recheck_attestations")

    def located(self, error: NylError) -> NylError:
        """Attribute an error to this unit, using the unit's location unless the error has one."""
        cause = error.diagnostic
        location = cause.location or self.rendered.location
        return NylError(cause.code, cause.message, cause.fix, unit=self.name, location=location)

    def resolved(self, environment: str, spec: Mapping[str, Any]) -> ResolvedUnit:
        """Return the unit as its driver sees it, with the resolved `spec`."""
        rendered = self.rendered
        return ResolvedUnit(environment, rendered.name, rendered.kind, spec, rendered.outputs, rendered.timeout)


CompletionOf = Callable[[CheckedUnit, Mapping[str, Any]], Completion | None]
"""Completes a resolved spec, or returns None if the result would have to be computed. Raises NylError."""


class _Completions(Struct):
    """A `CompletionOf` that calls `hook`, and keeps each result in memory by unit name and spec digest."""

    environment: str
    source: SourceProject | None
    hook: Callable[[Completes, ResolvedUnit, SourceProject], Completion | None]
    results: dict[tuple[str, str], Completion] = {}
    lock: Lock = field(default_factory=Lock)

    def __call__(self, unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion | None:
        source = self.source
        if source is None or not callable(getattr(unit.driver, "complete", None)):
            return unchanged_completion(unit, spec)
        driver = cast(Completes, unit.driver)
        resolved = unit.resolved(self.environment, spec)
        key = (unit.name, digest(spec))
        if key not in self.results:
            with self.lock:  # drivers need not complete units concurrently
                completion = call_driver_hook(unit.rendered, "the inputs", lambda: self.hook(driver, resolved, source))
            if completion is None:
                return None
            self.results[key] = completion
        return self.results[key]


def environment_dependencies(units: Iterable[CheckedUnit]) -> frozenset[str]:
    """Return the environments that an environment's units depend on."""
    return frozenset(
        address.environment for unit in units for address in unit.foreign if address.environment is not None
    )


def is_terraform(unit: "RenderedUnit | UnitIdentity") -> bool:
    """Return whether a unit is of the kind Terraform or OpenTofu."""
    return unit.api_version == UNITS and unit.kind in TERRAFORM_KINDS


def is_terragrunt(unit: RenderedUnit) -> bool:
    """Return whether a unit runs through Terragrunt."""
    return is_terraform(unit) and bool(unit.spec.get("terragrunt"))


def source_analysis(unit: RenderedUnit, driver: Driver) -> "SourceAnalysis | None":
    """Return the functions with which a driver analyzes a unit's source, if it has any."""
    if not hasattr(driver, "source_analysis"):
        return None
    return call_driver_hook(
        unit, "the dependencies", partial(cast("AnalyzesSource", driver).source_analysis, unit.spec)
    )


def analyzes_sources(units: Iterable[RenderedUnit], driver_of: Callable[[RenderedUnit], Driver]) -> bool:
    """Return whether any driver looks for dependencies in its unit's files. If not, callers skip loading that code."""
    return any(hasattr(driver_of(unit), "source_analysis") for unit in units)


def requires_directories(rendering: Rendering, driver_of: Callable[[RenderedUnit], Driver]) -> bool:
    """Return whether any unit can depend on others by their directories, as with Terragrunt's `dependency` blocks."""
    analyses = (source_analysis(unit, driver_of(unit)) for unit in rendering.units.values())
    return any(analysis and analysis.requires for analysis in analyses)


def declared_inputs(unit: CheckedUnit) -> Inputs:
    """Like `inputs_of`, for a `CheckedUnit`."""
    return inputs_of(unit.rendered, unit.driver)


def inputs_of(unit: RenderedUnit, driver: Driver) -> Inputs:
    """Return the sources and file globs that a driver declares for a unit."""
    return call_driver_hook(unit, "the inputs", lambda: driver.inputs(unit.spec))


def call_driver_hook(unit: RenderedUnit, what: str, ask: Callable[[], T]) -> T:
    """Call `ask`, which determines `what` for a unit. Any exception but NylError becomes NYL-DRIVER-INVALID."""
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


def recovery_policy(unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> RecoveryPolicy:
    """Return the recovery policy for an uncertain execution."""
    return call_driver_hook(unit.rendered, "the recovery policy", lambda: unit.driver.recovery(resolved_spec))


def needs_approval_to_rerun(unit: CheckedUnit) -> bool:
    """Return whether a current unit runs again only with an approval."""
    # With CONVERGE, nyl runs even an uncertain unit again automatically.
    is_safe_to_repeat = recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.CONVERGE
    return not is_safe_to_repeat or unit.rendered.approval is not None


def expand_units(
    environment: str,
    rendering: Rendering,
    driver_of: Callable[[RenderedUnit], Driver],
    project: Project,
    problems: Problems,
) -> tuple[Rendering, Mapping[str, Expansion]]:
    """Return the expanded rendering and each unit's expansion. A unit that fails stays unchanged; see `problems`."""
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
    units = {
        name: replace(unit, spec=expansions[name].spec) if name in expansions else unit
        for name, unit in rendering.units.items()
    }
    return replace(rendering, units=units), expansions


def expansion_errors(environment: str, rendering: Rendering, expansions: Mapping[str, Expansion]) -> list[NylError]:
    """Return the mistakes that drivers found in specs that they can still execute."""
    return [
        error.at(rendering.units[name].location).about(environment=environment, unit=name)
        for name, expansion in expansions.items()
        for error in expansion.errors
    ]


def completions(environment: str, source: SourceProject | None) -> CompletionOf:
    """Return a function that completes specs, however slow that is. Without `source`, it leaves them unchanged."""
    return _Completions(environment, source, lambda driver, unit, project: driver.complete(unit, project))


def cached_completions(environment: str, source: SourceProject | None) -> CompletionOf:
    """Like `completions`, but the function only looks up results in the driver's cache."""
    return _Completions(environment, source, lambda driver, unit, project: driver.recall(unit, project))


def unchanged_completion(unit: CheckedUnit, spec: Mapping[str, Any]) -> Completion:
    """Return the completion of a unit whose driver adds nothing."""
    return Completion(spec)
