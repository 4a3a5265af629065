"""Check an environment's rendered units before reading any state.

Suppose that `app` reads the output `host` of `db`. `check_units` makes three passes, and collects all errors:

1. It checks each unit's own settings, and parses its references. `db` becomes a producer of `app`.
2. It checks that each producer exists and declares what is required of it, here the output `host`.
3. It checks the units together: for duplicate claims, conflicting renames and dependency cycles.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.core.text import did_you_mean, suggest, with_article
from nyl.engine.model.references import (
    PromotionReference,
    Reference,
    Requirement,
    check_reference,
    check_requirement,
    read_promotion_references,
    read_references,
    read_requirements,
    unknown_producer_error,
    unreadable_producer_error,
)
from nyl.engine.model.traits import traits_of
from nyl.engine.model.unit_graph import collect_cycles
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.resources import Environment, PromotionPath
from nyl.project.templating.units import check_moved_from
from nyl.project.units import ApprovalBinding, DeletionPolicy, RenderedUnit, UnitAddress
from nyl.units.admission import secret_keys
from nyl.units.allow_lists import check_admission
from nyl.units.completion import Expansion
from nyl.units.driver import Capability, Driver

if TYPE_CHECKING:
    from nyl.project.unreadable import Unreadable

KnownUnits = Mapping[str, RenderedUnit | None]
"""Enabled units by name, with None for those that failed to render."""

UnitLookup = Callable[[str], KnownUnits | None]
"""Returns a named environment's units, or None if it does not exist."""


class ReferenceScope(Struct, frozen=True):
    """Everything that a reference can refer to, apart from the environment's rendered units."""

    others: UnitLookup
    """Looks up the units of another environment."""
    environments: Iterable[str] = ()
    """The names of the declared environments, for suggestions in errors."""
    broken: Iterable[str] = ()
    """This environment's units that failed to render."""
    unreadable: Callable[[str], Sequence[Unreadable]] = lambda _: ()
    """Returns the documents with a given name that nyl could not read."""
    paths: Mapping[str, PromotionPath] = {}
    """The project's PromotionPaths by name, for `fromPromotion` references."""


class _PossibleProducers(Struct, frozen=True):
    """The units that one environment's units can refer to: its `own`, and those of the other environments."""

    own: KnownUnits
    scope: ReferenceScope

    def in_environment_of(self, address: UnitAddress) -> KnownUnits | None:
        if address.environment:
            return self.scope.others(address.environment)
        return self.own


def check_units(
    environment: Environment,
    units: Mapping[str, RenderedUnit],
    driver_of: Callable[[RenderedUnit], Driver],
    scope: ReferenceScope,
    problems: Problems,
    expansions: Mapping[str, Expansion] = frozendict(),
) -> dict[str, CheckedUnit]:
    """Check an environment's enabled units and their references, adding every error to `problems`.

    A reference may name one of `units`, or something in `scope`. Units with errors are returned too.
    `expansions` has, by unit, the additions that its driver made from the project's configuration, such as claims.
    """
    producers = _PossibleProducers(own={**dict.fromkeys(scope.broken), **units}, scope=scope)

    def report(problem: NylError) -> None:
        problems.add(problem.about(environment=environment.name))

    checked: dict[str, CheckedUnit] = {}
    for name, unit in units.items():
        driver = driver_of(unit)
        for problem in _setting_errors(environment, unit, driver):
            report(problem)
        checked[name] = _with_references(unit, driver, environment.name, scope.paths, report)
    for consumer in checked.values():
        required_types = expansions[consumer.name].types if consumer.name in expansions else {}
        _check_producers(consumer, environment, producers, required_types, report)
        if required_attestations := tuple(_check_requirements(consumer, environment, producers, report)):
            checked[consumer.name] = replace(consumer, requirements=required_attestations)
    for problem in (*_check_claims(units, expansions), *check_moved_from(units)):
        report(problem)
    producers_by_unit = {name: unit.needs for name, unit in checked.items()}
    # `derived` has the producers that come from Terragrunt's `dependency` blocks, which a cycle's fix then mentions.
    with_terragrunt_dependencies = {name for name, unit in units.items() if unit.derived}
    collect_cycles(producers_by_unit, "Units", problems, with_terragrunt_dependencies=with_terragrunt_dependencies)
    return checked


def _setting_errors(environment: Environment, unit: RenderedUnit, driver: Driver) -> Iterator[NylError]:
    """Yield the errors in a unit's settings that its environment or its kind does not allow."""
    # The Environment's `spec.admission` limits the variables and secrets that units may request.
    denied = check_admission(unit, environment.name, environment.admission, secret_keys(driver, unit.spec))
    if denied is not None:
        yield denied
    if traits_of(unit).publishes_manifests:
        yield from _preview_target_errors(environment, unit)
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
            "sets `spec.approval.requireDigest`, but its approvals bind to its inputs instead of a plan",
            "set `spec.approval.bind: plan`, or remove `spec.approval.requireDigest`",
        )
    if unit.deletion_policy is DeletionPolicy.TEARDOWN and Capability.TEARDOWN not in capabilities:
        yield _invalid(
            unit,
            f"sets `spec.deletionPolicy: Teardown`, but is {with_article(unit.kind)} that cannot be torn down",
            "set `spec.deletionPolicy: Retain`, or remove the field",
        )


def _preview_target_errors(environment: Environment, unit: RenderedUnit) -> Iterator[NylError]:
    """Check which DeploymentTarget a KubernetesPublication publishes.

    If a preview's template sets `spec.target`, the preview gets a copy of that target under its own name. The preview
    may publish only that copy, and a declared environment must not publish it.
    """
    target = unit.spec["target"]
    if not environment.is_preview:
        if "copy" in unit.spec:  # The driver adds this field if the target is a copy.
            yield _invalid(unit, f"publishes the target of preview {target}", "publish a declared DeploymentTarget")
        return
    has_own_copy = "target" in environment.document["spec"]
    if not has_own_copy or target != environment.name:
        yield _invalid(
            unit,
            f"publishes DeploymentTarget {target}, but a preview can publish only its own copy of a target",
            "set `spec.target` in the EnvironmentTemplate and `target: '{{ environment.metadata.name }}'` in the unit, "
            "or leave the unit out of the template's `spec.unitSelector`",
        )


def _invalid(unit: RenderedUnit, problem: str, fix: str) -> NylError:
    message = f"Unit {unit.name} {problem}."
    return NylError(Code.RESOURCE_INVALID, message, fix, unit=unit.name, location=unit.location)


def _with_references(
    unit: RenderedUnit,
    driver: Driver,
    environment: str,
    paths: Mapping[str, PromotionPath],
    report: Callable[[NylError], None],
) -> CheckedUnit:
    """Parse a unit's references and collect its producers, without checking that the producers exist."""
    references = tuple(read_references(unit, driver.reference_fields, report))
    producers = (*unit.depends_on, *(reference.producer for reference in references))
    addresses = {address.seen_from(environment) for address in producers}
    needs = frozenset(address.unit for address in addresses if address.environment is None)
    foreign = frozenset(address for address in addresses if address.environment is not None)
    promotions = tuple(_checked_promotions(unit, driver.reference_fields, environment, paths, report))
    return CheckedUnit(unit, driver, references, needs, foreign, promotions)


def _checked_promotions(
    unit: RenderedUnit,
    fields: Sequence[str],
    environment: str,
    paths: Mapping[str, PromotionPath],
    report: Callable[[NylError], None],
) -> Iterator[PromotionReference]:
    """Yield the valid `fromPromotion` references with their PromotionPath filled in, and report the invalid ones."""
    for reference in read_promotion_references(unit, fields, report):
        try:
            yield replace(reference, path=_promotion_path_of(reference, unit, environment, paths))
        except NylError as error:
            report(error)


def _promotion_path_of(
    reference: PromotionReference, unit: RenderedUnit, environment: str, paths: Mapping[str, PromotionPath]
) -> str:
    """Return the one PromotionPath that provides a reference's value. The reference need not specify the path."""

    def invalid(problem: str, fix: str) -> NylError:
        message = f"The reference at `{field_path(reference.pointer, 'spec')}` of unit {unit.name} {problem}."
        return NylError(Code.PROMOTION_INVALID, message, fix, unit=unit.name, location=unit.location)

    named = reference.path
    value = reference.value
    if named and named not in paths:
        raise invalid(f"uses PromotionPath {named}, which was not found", suggest(named, paths, "PromotionPath"))
    incoming = [path for path in paths.values() if path.to_environment == environment]
    if named:
        incoming = [path for path in incoming if path.name == named]
    if not incoming:
        raise invalid(
            f"uses PromotionPath {named}, which leads to {paths[named].to_environment}, not to {environment}"
            if named
            else f"reads the promoted value {value}, but no PromotionPath leads to {environment}",
            f"use a PromotionPath with `to: {{environment: {environment}}}`, or use the reference only in other "
            "environments",
        )
    providers = sorted(path.name for path in incoming if value in path.values)
    if not providers:
        names = " or ".join(path.name for path in incoming)
        known = {name for path in incoming for name in path.values}
        fix = did_you_mean(value, known, f"add {value} to `spec.values` of {names}")
        raise invalid(f"reads the value {value}, which is not declared by PromotionPath {names}", fix)
    if len(providers) > 1:
        problem = f"is ambiguous: PromotionPaths {', '.join(providers)} each declare the value {value}"
        raise invalid(problem, f"choose one, such as `path: {providers[0]}`")
    return providers[0]


def _check_producers(
    unit: CheckedUnit,
    environment: Environment,
    producers: _PossibleProducers,
    required_types: Mapping[str, str],
    report: Callable[[NylError], None],
) -> None:
    """Report each required producer that does not exist, and each reference that its producer cannot satisfy.

    `required_types` has the type that a reference's value must have, by the reference's JSON pointer.
    """
    scope = producers.scope
    references: dict[UnitAddress, list[Reference]] = {}
    for reference in unit.references:
        references.setdefault(reference.producer.seen_from(environment.name), []).append(reference)
    for address in sorted(unit.required, key=str):
        known = producers.in_environment_of(address)
        if known is None or address.unit not in known:
            found_in = _declared_environment_with(address, scope) if environment.is_preview else None
            report(
                unreadable_producer_error(unit.rendered, environment, scope.unreadable(address.unit))
                or unknown_producer_error(address, unit.rendered, environment.name, known, scope.environments, found_in)
            )
            continue
        producer = known[address.unit]
        if producer is None:  # It failed to render.
            continue
        for reference in references.get(address, ()):
            try:
                check_reference(reference, unit.rendered, producer, required_types.get(reference.pointer))
            except NylError as error:
                report(error)


def _declared_environment_with(address: UnitAddress, scope: ReferenceScope) -> str | None:
    """For a producer that a preview lacks, return the first declared environment that has it."""
    if address.environment is not None:
        return None
    return next((name for name in sorted(scope.environments) if address.unit in (scope.others(name) or ())), None)


def _check_requirements(
    unit: CheckedUnit, environment: Environment, producers: _PossibleProducers, report: Callable[[NylError], None]
) -> Iterator[Requirement]:
    """Yield the attestations that a unit requires of its producers, and report the invalid requirements."""
    for requirement in read_requirements(environment.name, unit.rendered, unit.references):
        address = requirement.producer
        known = producers.in_environment_of(address) or {}
        producer = known.get(address.unit)
        try:
            yield check_requirement(requirement, unit.rendered, producer) if producer else requirement
        except NylError as error:
            report(error)


def _check_claims(units: Mapping[str, RenderedUnit], expansions: Mapping[str, Expansion]) -> Iterator[NylError]:
    """Yield NYL-RESOURCE-CLAIMED for each unit that repeats the claim of an alphabetically earlier unit."""
    owners: dict[str, str] = {}
    for name in sorted(expansions):
        for claim in expansions[name].claims:
            owner = owners.setdefault(claim, name)
            if owner == name:
                continue
            message = f"Unit {name} claims {claim}, which unit {owner} ({units[owner].location}) already claims."
            fix = "remove one of the two units, or give each a separate resource"
            yield NylError(Code.RESOURCE_CLAIMED, message, fix, unit=name, location=units[name].location)
