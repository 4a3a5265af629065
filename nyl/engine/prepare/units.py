"""Check an environment's rendered units before reading any state, and query their drivers outside executions.

A unit passes through these steps, shown here for a KubernetesPublication:

1. *Expansion*: `expand_units` lets the driver add project configuration to the spec, such as the `fromUnit` references
   in the unit's DeploymentTarget.
2. `check_units` checks the unit's settings, references, claims and cycles, and returns a `CheckedUnit`.
3. *Completion*: once the references have values, `completions` lets the driver add the inputs that it has to compute,
   here by rendering the Releases. That can be slow, so `cached_completions` only reads the driver's cache.

Both hooks are optional. The other public functions answer single questions about a unit, such as its inputs, mostly by
querying its driver. `call_driver_hook` turns an unexpected exception in a hook into NYL-DRIVER-INVALID.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from threading import Lock
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeVar, cast

from msgspec import Struct, field

from nyl.core.canonical import digest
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
from nyl.engine.model.unit_graph import collect_cycles
from nyl.project.loading.discovery import Project
from nyl.project.resources import UNITS, Environment, PromotionPath
from nyl.project.templating.units import Rendering, check_moved_from
from nyl.project.units import (
    PUBLICATION_KIND,
    SCRIPT_KIND,
    TERRAFORM_KINDS,
    ApprovalBinding,
    DeletionPolicy,
    RenderedUnit,
    UnitAddress,
)
from nyl.units.admission import check_admission, secret_keys
from nyl.units.completion import Completes, Completion, Expands, Expansion
from nyl.units.driver import Capability, Driver, RecoveryPolicy, ResolvedUnit
from nyl.units.inputs import Inputs
from nyl.units.source_project import SourceProject

if TYPE_CHECKING:
    from nyl.project.unreadable import Unreadable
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


class ReferenceScope(Struct, frozen=True):
    """Everything that a reference can refer to, apart from the environment's rendered units."""

    others: Renderings
    environments: Iterable[str] = ()
    """The names of the declared environments, for suggestions in errors."""
    broken: Iterable[str] = ()
    """This environment's units that failed to render."""
    unreadable: Callable[[str], Sequence["Unreadable"]] = lambda _: ()
    """Returns the documents with a given name that nyl could not read."""
    paths: Mapping[str, PromotionPath] = {}
    """The project's PromotionPaths by name, for `fromPromotion` references."""


class _Producers(Struct, frozen=True):
    """The possible producers for the units of one environment: its `own` units, and those of the others."""

    own: KnownUnits
    scope: ReferenceScope

    def in_environment_of(self, address: UnitAddress) -> KnownUnits | None:
        if address.environment:
            return self.scope.others(address.environment)
        return self.own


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


def check_units(
    environment: Environment,
    units: Mapping[str, RenderedUnit],
    driver_of: Callable[[RenderedUnit], Driver],
    nameable: ReferenceScope,
    problems: Problems,
    expansions: Mapping[str, Expansion] = MappingProxyType({}),
) -> dict[str, CheckedUnit]:
    """Check an environment's enabled units and their references, adding every error to `problems`.

    A reference may name one of `units`, or something in `nameable`, such as another environment's unit or a
    PromotionPath. Units with errors are returned too.
    """
    producers = _Producers(own={**dict.fromkeys(nameable.broken), **units}, scope=nameable)

    def report(problem: NylError) -> None:
        problems.add(problem.about(environment=environment.name))

    checked: dict[str, CheckedUnit] = {}
    for name, unit in units.items():
        driver = driver_of(unit)
        for problem in _setting_errors(environment, unit, driver):
            report(problem)
        checked[name] = _with_references(unit, driver, environment.name, nameable.paths, report)
    for consumer in checked.values():
        required_types = expansions[consumer.name].types if consumer.name in expansions else {}
        _check_producers(consumer, environment, producers, required_types, report)
        if requirements := tuple(_check_requirements(consumer, environment, producers, report)):
            checked[consumer.name] = replace(consumer, requirements=requirements)
    for problem in (*_check_claims(units, expansions), *check_moved_from(units)):
        report(problem)
    needs = {name: unit.needs for name, unit in checked.items()}
    # `derived` has the producers that come from Terragrunt's `dependency` blocks, which a cycle's fix then mentions.
    with_terragrunt_dependencies = {name for name, unit in units.items() if unit.derived}
    collect_cycles(needs, "Units", problems, with_terragrunt_dependencies=with_terragrunt_dependencies)
    return checked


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


def _preview_target_errors(environment: Environment, unit: RenderedUnit) -> Iterator[NylError]:
    """Check which DeploymentTarget a KubernetesPublication publishes.

    If a preview's template sets `spec.target`, the preview gets a copy of that target under its own name. The preview
    may publish only that copy, and a declared environment must not publish it.
    """
    target = unit.spec["target"]
    if not environment.is_preview:
        if "copy" in unit.spec:  # Expansion adds this field if the target is a copy.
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


def _setting_errors(environment: Environment, unit: RenderedUnit, driver: Driver) -> Iterator[NylError]:
    """Yield the errors in a unit's settings that its environment or its kind does not allow."""
    # The Environment's `spec.admission` limits the variables and secrets that units may request.
    denied = check_admission(unit, environment.name, environment.admission, secret_keys(driver, unit.spec))
    if denied is not None:
        yield denied
    if (unit.api_version, unit.kind) == (UNITS, PUBLICATION_KIND):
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


def _invalid(unit: RenderedUnit, problem: str, fix: str) -> NylError:
    message = f"Unit {unit.name} {problem}."
    return NylError(Code.RESOURCE_INVALID, message, fix, unit=unit.name, location=unit.location)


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
    producers: _Producers,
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
            owner = _declared_owner(address, scope) if environment.is_preview else None
            report(
                unreadable_producer_error(unit.rendered, environment, scope.unreadable(address.unit))
                or unknown_producer_error(address, unit.rendered, environment.name, known, scope.environments, owner)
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


def _declared_owner(address: UnitAddress, scope: ReferenceScope) -> str | None:
    """For a producer that a preview lacks, return the first declared environment that has it."""
    if address.environment is not None:
        return None
    return next((name for name in sorted(scope.environments) if address.unit in (scope.others(name) or ())), None)


def _check_requirements(
    unit: CheckedUnit, environment: Environment, producers: _Producers, report: Callable[[NylError], None]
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
            unit = units[name]
            other = units[owner]
            yield NylError(
                Code.RESOURCE_CLAIMED,
                f"Unit {name} claims {claim}, which unit {owner} ({other.location}) already claims.",
                "remove one of the two units, or give each a separate resource",
                unit=name,
                location=unit.location,
            )
