"""Match a unit's `fromPromotion` references to the PromotionPaths that lead to its environment."""

from collections.abc import Callable, Iterator, Mapping, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.core.wording import did_you_mean, suggest
from nyl.engine.model.references import PromotionReference, read_promotion_references
from nyl.project.resources import PromotionPath
from nyl.project.units import RenderedUnit


def checked_promotions(
    unit: RenderedUnit,
    fields: Sequence[str],
    environment: str,
    paths: Mapping[str, PromotionPath],
    report: Callable[[NylError], None],
) -> Iterator[PromotionReference]:
    """Yield the valid references, each with its path, and report the invalid ones."""
    for reference in read_promotion_references(unit, fields, report):
        try:
            yield replace(reference, path=_path_of(reference, unit, environment, paths))
        except NylError as error:
            report(error)


def _path_of(
    reference: PromotionReference, unit: RenderedUnit, environment: str, paths: Mapping[str, PromotionPath]
) -> str:
    def invalid(problem: str, fix: str) -> NylError:
        message = f"The reference at `{field_path(reference.pointer, 'spec')}` of unit {unit.name} {problem}."
        return NylError(Code.PROMOTION_INVALID, message, fix, unit=unit.name, location=unit.location)

    named, value = reference.path, reference.value
    if named and named not in paths:
        raise invalid(f"uses PromotionPath {named}, which was not found", suggest(named, paths, "PromotionPath"))
    incoming = [path for path in paths.values() if path.to_environment == environment and named in ("", path.name)]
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
