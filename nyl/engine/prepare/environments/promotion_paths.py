"""Check a project's PromotionPaths without reading state.

For a path from `dev` to `prod`, `path_errors` checks that both exist and that the units of `dev` provide its values.
`source_errors` checks the path that `prod` names as its source, and `unused_path_warnings` finds one without effect.
"""

from collections.abc import Iterator, Set
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.text import did_you_mean, suggest
from nyl.engine.model.unit_graph import cycles_of
from nyl.engine.prepare.units.checks import KnownUnits, UnitLookup
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, EvidenceLevel, PromotionPath
lazy from nyl.project.parsing.values import ValidatedResource, resource_error


def path_errors(project: Project, environments: Set[str], units_of: UnitLookup) -> Iterator[NylError]:
    """Yield the errors in the PromotionPaths from or to `environments`.

    For a path from dev to prod, `units_of("dev")` returns dev's units, against which the path's `values` and `evidence`
    are checked. If it returns None, those checks are skipped. A path between two undeclared environments is reported
    whatever `environments` contains.
    """
    for path in project.promotion_paths.values():
        ends = {"from": path.from_environment, "to": path.to_environment}
        declared_ends = project.declared.keys() & ends.values()
        if declared_ends and declared_ends.isdisjoint(environments):
            continue
        for field, name in ends.items():
            if name not in declared_ends:
                fix = suggest(name, project.environments, "Environment")
                yield _spec_error(project, path, f"/{field}/environment", f"refers to unknown Environment {name}.", fix)
        if (units := units_of(path.from_environment)) is not None:
            yield from _selector_errors(project, path, units)
            yield from _evidence_errors(project, path, units)
    yield from _cycle_errors(project, environments)


def source_errors(project: Project, environment: Environment) -> Iterator[NylError]:
    """Yield an error if the environment's `source.fromPromotion` is not a path that leads to it."""
    name = environment.source.promotion_path
    incoming = [path.name for path in project.paths_to(environment.name)]
    if name is None or name in incoming:
        return
    problem = f"refers to unknown PromotionPath {name}."
    if path := project.promotion_paths.get(name):
        problem = f"refers to PromotionPath {name}, which leads to {path.to_environment}."
    fix = suggest(name, incoming, f"PromotionPath to {environment.name}")
    yield _spec_error(project, environment, "/source/fromPromotion/path", problem, fix).about(
        environment=environment.name
    )


def unused_path_warnings(project: Project, target: str, only: str | None = None) -> Iterator[Diagnostic]:
    """Warn about each PromotionPath to the environment `target` that provides neither its commit nor any values.

    This is not an error, because a team may use `nyl promote` as a gate. `only` limits the check to one path.
    """
    environment = project.environments.get(target)
    if environment is None:
        return
    for path in project.paths_to(target):
        if only is not None and path.name != only:
            continue
        provides_commit = environment.source.promotion_path == path.name
        if provides_commit or path.values:
            continue
        yield Diagnostic(
            Code.PROMOTION_UNUSED,
            f"PromotionPath {path.name} does not change what {target} deploys, because it has no values and "
            f"{target} does not take its commit from it.",
            f"set `source: {{fromPromotion: {{path: {path.name}}}}}` in Environment {target}, "
            "unless the path is only a gate",
            Severity.WARNING,
            target,
            location=path.location,
        )


def _spec_error(
    project: Project,
    resource: PromotionPath | Environment,
    pointer: str,
    problem: str,
    fix: str,
    code: Code = Code.PROMOTION_INVALID,
) -> NylError:
    """Return an error located at `pointer` in the resource's spec."""
    line_of = partial(project.resource_line, resource.location)
    subject = ValidatedResource(f"{type(resource).__name__} {resource.name}", resource.location.file, line_of)
    return resource_error(subject, f"/spec{pointer}", problem, fix, code)


def _selector_errors(project: Project, path: PromotionPath, units: KnownUnits) -> Iterator[NylError]:
    for name, selector in path.values.items():
        pointer = f"/values/{name}/select"
        output = selector.output
        if selector.unit not in units:
            problem = f"refers to {selector.unit}, which is not an enabled unit of Environment {path.from_environment}."
            yield _spec_error(project, path, f"{pointer}/unit", problem, suggest(selector.unit, units, "unit"))
        unit = units.get(selector.unit)
        if unit is None or output is None:
            continue
        if output not in unit.outputs:
            fix = did_you_mean(output, unit.outputs, f"add {output} to `spec.outputs` of {unit.name}")
            problem = f"refers to unknown output {output} of unit {unit.name}."
            yield _spec_error(project, path, f"{pointer}/output", problem, fix)
        elif unit.outputs[output].sensitive:
            fix = "pass the value through the secrets provider; sensitive outputs cannot be promoted"
            problem = f"refers to sensitive output {output} of unit {unit.name}."
            yield _spec_error(project, path, f"{pointer}/output", problem, fix)


def _evidence_errors(project: Project, path: PromotionPath, units: KnownUnits) -> Iterator[NylError]:
    source = project.environments[path.from_environment]
    # A unit that failed to render may declare attestations.
    declares_any = source.attestations or any(unit is None or unit.attestations for unit in units.values())
    if path.evidence is EvidenceLevel.ATTESTED and not declares_any:
        yield _spec_error(
            project,
            path,
            "/evidence",
            f"is `attested`, but Environment {source.name} and its units declare no attestations.",
            f"add `spec.attestations` to {source.name} or one of its units, or set `evidence: published`",
            Code.ATTESTATIONS_UNSUPPORTED,
        )


def _cycle_errors(project: Project, environments: Set[str]) -> Iterator[NylError]:
    paths = project.promotion_paths
    successors = {name: {after.name for after in project.paths_from(paths[name].to_environment)} for name in paths}
    for cycle in cycles_of(successors):
        route = [paths[name].from_environment for name in cycle]
        if not environments.isdisjoint(route):
            problem = f"creates a cycle of paths: {' → '.join(route)}."
            fix = f"remove or redirect PromotionPath {' or '.join(sorted(set(cycle)))}"
            yield _spec_error(project, paths[cycle[0]], "/to/environment", problem, fix)
