"""Describe a validated unit, and query its driver outside an execution.

A `CheckedUnit` is a rendered unit with its driver and its producers. Each function answers one question about a unit.
For example, `inputs_of` asks the Terraform driver which files `db` reads. A driver may come from another package, so
`call_driver_hook` turns its unexpected exceptions into errors that name the driver and the unit.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.references import PromotionReference, Reference, Requirement
from nyl.engine.model.traits import DriverTraits, traits_of
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.units.admission import secret_keys
from nyl.units.driver import Capability, Driver, RecoveryPolicy, ResolvedUnit
from nyl.units.inputs import Inputs
lazy from nyl.units.source_analysis import SourceAnalysis

if TYPE_CHECKING:
    from nyl.units.source_analysis import AnalyzesSource
    from nyl.units.source_project import SourceProject


class RecordedVersion(Struct, frozen=True):
    """The origin of a unit that runs as nyl's state records it, and not as the run's source commit declares it."""

    commit: str
    project: SourceProject | None
    promoted: Mapping[str, Any]
    """The promoted values that the unit had, by the JSON pointers of their references."""


class CheckedUnit(Struct, frozen=True):
    """A validated unit and its dependencies."""

    rendered: RenderedUnit
    driver: Driver
    references: tuple[Reference, ...]
    needs: frozenset[str]
    """The producers in the same environment."""
    foreign: frozenset[UnitAddress]
    """The producers in other environments."""
    promotions: tuple[PromotionReference, ...] = ()
    """The `fromPromotion` references, which read values that were promoted to this environment."""
    requirements: tuple[Requirement, ...] = ()
    """The attestations that its producers must pass first."""
    recorded: RecordedVersion | None = None
    """Set for a rolled-back unit that the run executes, and during its rollback for its readers and producers."""

    @property
    def name(self) -> str:
        """The unit's name."""
        return self.rendered.name

    @property
    def required(self) -> frozenset[UnitAddress]:
        """The producers, in any environment, without which the unit cannot run.

        This omits the *inferred* ones, whose resources the unit merely reads, as with `terraform_remote_state`.
        """
        producers = self.foreign.union(map(UnitAddress, self.needs))
        return producers.difference(self.rendered.inferred)

    @property
    def requested_secrets(self) -> frozenset[str]:
        """The keys of the secrets that the unit or its driver reads."""
        return frozenset({*self.rendered.secrets.values(), *secret_keys(self.driver, self.rendered.spec)})

    @property
    def traits(self) -> DriverTraits:
        """The traits of the unit's kind."""
        return traits_of(self.rendered)

    @property
    def has_plan(self) -> bool:
        """Whether the driver can plan the unit. An approval of its execution can then have the plan's digest."""
        return Capability.PLAN in self.driver.capabilities(self.rendered.spec)

    @property
    def reports_digest(self) -> bool:
        """Whether the driver's execution submits its plan or compares it with the approved digest."""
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


def environment_dependencies(units: Iterable[CheckedUnit]) -> frozenset[str]:
    """Return the environments that an environment's units depend on."""
    return frozenset(
        address.environment for unit in units for address in unit.foreign if address.environment is not None
    )


def is_terraform(unit: RenderedUnit) -> bool:
    """Return whether a unit is of the kind Terraform or OpenTofu, for code that reads or runs its module."""
    return traits_of(unit).has_terraform_state


def is_terragrunt(unit: RenderedUnit) -> bool:
    """Return whether a unit runs through Terragrunt."""
    return is_terraform(unit) and bool(unit.spec.get("terragrunt"))


def source_analysis(unit: RenderedUnit, driver: Driver) -> SourceAnalysis | None:
    """Return the functions with which a driver analyzes a unit's source, if it has any."""
    if not hasattr(driver, "source_analysis"):
        return None
    return call_driver_hook(
        unit, "the dependencies", partial(cast("AnalyzesSource", driver).source_analysis, unit.spec)
    )


def analyzes_sources(units: Iterable[RenderedUnit], driver_of: Callable[[RenderedUnit], Driver]) -> bool:
    """Return whether any driver looks for dependencies in its unit's files. If not, callers skip loading that code."""
    return any(hasattr(driver_of(unit), "source_analysis") for unit in units)


def has_directory_dependencies(rendering: Rendering, driver_of: Callable[[RenderedUnit], Driver]) -> bool:
    """Return whether any unit can depend on others by their directories, as with Terragrunt's `dependency` blocks."""
    analyses = (source_analysis(unit, driver_of(unit)) for unit in rendering.units.values())
    return any(analysis and analysis.requires for analysis in analyses)


def declared_inputs(unit: CheckedUnit) -> Inputs:
    """Like `inputs_of`, for a `CheckedUnit`."""
    return inputs_of(unit.rendered, unit.driver)


def inputs_of(unit: RenderedUnit, driver: Driver) -> Inputs:
    """Return the sources and file globs that a driver declares for a unit."""
    return call_driver_hook(unit, "the inputs", lambda: driver.inputs(unit.spec))


def call_driver_hook[T](unit: RenderedUnit, what: str, ask: Callable[[], T]) -> T:
    """Call `ask`, which determines `what` for a unit. Any exception but NylError becomes NYL-DRIVER-INVALID."""
    try:
        return ask()
    except NylError:
        raise
    except Exception as error:
        cause = f"{type(error).__name__}: {error}"
        message = f"The {unit.kind} driver failed to determine {what} of unit {unit.name}: {cause}."
        fix = "report this to the maintainers of the driver; `nyl get kinds` shows its package"
        raise NylError(Code.DRIVER_INVALID, message, fix, unit=unit.name, location=unit.location) from error


def recovery_policy(unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> RecoveryPolicy:
    """Return the recovery policy for an uncertain execution."""
    return call_driver_hook(unit.rendered, "the recovery policy", lambda: unit.driver.recovery(resolved_spec))


def waits_only_offline(unit: CheckedUnit) -> bool:
    """Return whether a changed unit needs `--approve UNIT` in a --local run only because it could undo a deployment."""
    approval = unit.rendered.approval
    always_needs_approval = approval is not None and not approval.destructive_only
    if always_needs_approval or unit.traits.has_terraform_state:
        return False
    return recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.CONVERGE


def needs_approval_to_rerun(unit: CheckedUnit) -> bool:
    """Return whether running a current unit again, as with --reapply, needs an approval."""
    # Only a unit with the recovery policy CONVERGE is known to be safe to run twice.
    is_safe_to_repeat = recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.CONVERGE
    return not is_safe_to_repeat or unit.rendered.approval is not None
