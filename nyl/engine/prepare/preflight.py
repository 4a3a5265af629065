"""Check an environment's references, cycles, admission, policies and claims before reading any state."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.core.wording import with_article
from nyl.engine.model.references import (
    PromotionReference,
    Reference,
    check_reference,
    collect_cycles,
    read_references,
    unknown_producer_error,
    unreadable_producer_error,
)
from nyl.engine.model.requirements import Requirement, check_requirement, read_requirements
from nyl.engine.prepare.promotion_references import checked_promotions
from nyl.project.resources import Environment, PromotionPath
from nyl.project.templating.units import check_moved_from
from nyl.project.units import ApprovalBinding, DeletionPolicy, RenderedUnit, UnitAddress
from nyl.units.admission import check_admission, secret_keys
from nyl.units.completion import Expansion
from nyl.units.driver import Capability, Driver, ResolvedUnit

if TYPE_CHECKING:
    from nyl.project.unreadable import Unreadable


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
    def reports_digest(self) -> bool:
        """Whether the driver reports change digests."""
        return Capability.DIGEST in self.driver.capabilities(self.rendered.spec)

    def located(self, error: NylError) -> NylError:
        """Attribute an error to this unit, using the unit's location unless the error has one."""
        cause = error.diagnostic
        location = cause.location or self.rendered.location
        return NylError(cause.code, cause.message, cause.fix, unit=self.name, location=location)

    def resolved(self, environment: str, spec: Mapping[str, Any]) -> ResolvedUnit:
        """Return the unit as its driver sees it, with the resolved `spec`."""
        rendered = self.rendered
        return ResolvedUnit(environment, rendered.name, rendered.kind, spec, rendered.outputs, rendered.timeout)


class ReferenceScope(Struct, frozen=True):
    """Possible reference targets other than the environment's rendered units."""

    others: Renderings
    environments: Iterable[str] = ()
    broken: Iterable[str] = ()
    """This environment's units that failed to render."""
    unreadable: Callable[[str], Sequence["Unreadable"]] = lambda _: ()
    """The unreadable documents with a given name."""
    paths: Mapping[str, PromotionPath] = {}


def check_units(
    environment: Environment,
    units: Mapping[str, RenderedUnit],
    driver_of: Callable[[RenderedUnit], Driver],
    nameable: ReferenceScope,
    problems: Problems,
    expansions: Mapping[str, Expansion] = MappingProxyType({}),
) -> dict[str, CheckedUnit]:
    """Check an environment's enabled units and their references, adding every error to `problems`."""
    own: KnownUnits = {**dict.fromkeys(nameable.broken), **units}
    checked: dict[str, CheckedUnit] = {}

    def report(problem: NylError) -> None:
        problems.add(problem.about(environment=environment.name))

    for name, unit in units.items():
        driver = driver_of(unit)
        for problem in _policy_problems(environment, unit, driver):
            report(problem)
        references = tuple(read_references(unit, driver.reference_fields, report))
        named = (*unit.depends_on, *(reference.producer for reference in references))
        addresses = {address.seen_from(environment.name) for address in named}
        checked[name] = CheckedUnit(
            unit,
            driver,
            references,
            frozenset(address.unit for address in addresses if address.environment is None),
            frozenset(address for address in addresses if address.environment is not None),
            promotions=tuple(
                checked_promotions(unit, driver.reference_fields, environment.name, nameable.paths, report)
            ),
        )
    for consumer in checked.values():
        types = expansions[consumer.name].types if consumer.name in expansions else {}
        _check_producers(consumer, environment, _Targets(own, nameable, types), report)
        if requirements := tuple(_check_requirements(consumer, environment, own, nameable.others, report)):
            checked[consumer.name] = replace(consumer, requirements=requirements)
    for problem in (*check_claims(units, expansions), *check_moved_from(units)):
        report(problem)
    collect_cycles({name: unit.needs for name, unit in checked.items()}, "Units", problems)
    return checked


class _Targets(Struct, frozen=True):
    own: KnownUnits
    nameable: ReferenceScope
    types: Mapping[str, str]
    """Pointer of a reference -> the type that its value must have."""


def _check_producers(
    unit: CheckedUnit, environment: Environment, targets: _Targets, report: Callable[[NylError], None]
) -> None:
    references: dict[UnitAddress, list[Reference]] = {}
    for reference in unit.references:
        references.setdefault(reference.producer.seen_from(environment.name), []).append(reference)
    for address in sorted({UnitAddress(need) for need in unit.needs} | unit.foreign, key=str):
        nameable = targets.nameable
        producers = nameable.others(address.environment) if address.environment else targets.own
        if producers is None or address.unit not in producers:
            report(
                unreadable_producer_error(unit.rendered, environment, nameable.unreadable(address.unit))
                or unknown_producer_error(address, unit.rendered, environment.name, producers, nameable.environments)
            )
            continue
        producer = producers[address.unit]
        if producer is not None:
            for reference in references.get(address, ()):
                try:
                    check_reference(reference, unit.rendered, producer, targets.types.get(reference.pointer))
                except NylError as error:
                    report(error)


def _check_requirements(
    unit: CheckedUnit, environment: Environment, own: KnownUnits, others: Renderings, report: Callable[[NylError], None]
) -> Iterator[Requirement]:
    for requirement in read_requirements(environment.name, unit.rendered, unit.references):
        address = requirement.producer
        producer = ((others(address.environment) or {}) if address.environment else own).get(address.unit)
        try:
            yield check_requirement(requirement, unit.rendered, producer) if producer else requirement
        except NylError as error:
            report(error)


def check_claims(units: Mapping[str, RenderedUnit], expansions: Mapping[str, Expansion]) -> Iterator[NylError]:
    """Yield NYL-RESOURCE-CLAIMED for each unit that repeats the claim of an alphabetically earlier unit."""
    owners: dict[str, str] = {}
    for name in sorted(expansions):
        for claim in expansions[name].claims:
            owner = owners.setdefault(claim, name)
            if owner == name:
                continue
            unit, other = units[name], units[owner]
            yield NylError(
                Code.RESOURCE_CLAIMED,
                f"Unit {name} claims {claim}, which unit {owner} ({other.location}) already claims.",
                "remove one of the two units, or give each a separate resource",
                unit=name,
                location=unit.location,
            )


def _policy_problems(environment: Environment, unit: RenderedUnit, driver: Driver) -> Iterator[NylError]:
    denied = check_admission(unit, environment.name, environment.admission, secret_keys(driver, unit.spec))
    if denied is not None:
        yield denied
    if unit.approval is None and unit.deletion_policy is None:
        return
    capabilities = driver.capabilities(unit.spec)
    binds_plan = unit.approval is not None and unit.approval.bind is ApprovalBinding.PLAN
    if binds_plan and Capability.DIGEST not in capabilities:
        yield _invalid(
            unit,
            f"sets `spec.approval.bind: plan`, but is {with_article(unit.kind)} that does not produce a plan digest",
            "remove `spec.approval.bind`, or add `spec.plan` if the unit is a Command",
        )
    if unit.approval is not None and unit.approval.destructive_only and Capability.DIGEST not in capabilities:
        yield _invalid(
            unit,
            f"sets `spec.approval.when: destructive`, but is {with_article(unit.kind)} that does not produce a plan",
            "remove `spec.approval.when` to require approval for every execution",
        )
    if unit.approval is not None and unit.approval.require_digest and not binds_plan:
        yield _invalid(
            unit,
            "sets `spec.approval.requireDigest`, but its approvals bind to the execution key instead of a plan",
            "set `spec.approval.bind: plan`, or remove `spec.approval.requireDigest`",
        )
    if unit.deletion_policy is DeletionPolicy.TEARDOWN and Capability.TEARDOWN not in capabilities:
        yield _invalid(
            unit,
            f"sets `spec.deletionPolicy: Teardown`, but is {with_article(unit.kind)} that cannot be torn down",
            "set `spec.deletionPolicy: Retain`, or remove the field",
        )


def _invalid(unit: RenderedUnit, problem: str, fix: str) -> NylError:
    message = f"Unit {unit.name} {problem}."
    return NylError(Code.RESOURCE_INVALID, message, fix, unit=unit.name, location=unit.location)


def environment_dependencies(units: Iterable[CheckedUnit]) -> frozenset[str]:
    """Return the environments that an environment's units depend on."""
    return frozenset(
        address.environment for unit in units for address in unit.foreign if address.environment is not None
    )
