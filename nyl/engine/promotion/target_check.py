"""Check that a promotion's target would validate with the new record."""

from collections.abc import Iterator, Mapping
from contextlib import closing

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.pointers import field_path
from nyl.core.wording import with_article
from nyl.engine.context.workspace import Workspace
from nyl.engine.prepare.environment import PreparedEnvironment, render_environment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.prepare.promoted import Promotions
from nyl.engine.prepare.source_commit import Source, decide_source, promoted_source
from nyl.kubernetes.inputs.declarations import describe_input_value, has_type
from nyl.project.resources import Environment
from nyl.project.units import COMMON_REFERENCE_FIELDS
from nyl.state.model.promotions import PromotionRecord

_UNRELATED = (Code.REMOTE_UNAVAILABLE, Code.RUN_CANCELLED)


def check_target(
    workspace: Workspace, environment: Environment, record: PromotionRecord, records: Mapping[str, PromotionRecord]
) -> None:
    """Validate the target as its next reconcile would, after `record` joins its stored `records`.

    Raises NYL-PROMOTION-INVALID for each problem. Values of other paths may still be missing.
    """
    records = {**records, record.path: record}
    source = _source(workspace, environment, records) or Source(record.source_commit)
    try:
        prepared = _prepare(workspace, environment, source)
    except NylError as error:
        if error.diagnostic.code in _UNRELATED:
            raise
        causes = list(error.diagnostics)
    else:
        promotions = Promotions.of(prepared, records)
        units = prepared.units.values()
        causes = [found.diagnostic for unit in units for found in _value_errors(prepared, unit, promotions, record)]
    problems = Problems()
    for cause in causes:
        problems.add(
            NylError(
                Code.PROMOTION_INVALID,
                f"Environment {environment.name} does not validate at commit {source.commit[:12]}: {cause.message}",
                cause.fix,
                environment=environment.name,
                unit=cause.unit,
                location=cause.location,
            )
        )
    problems.raise_any()


def _source(workspace: Workspace, environment: Environment, records: Mapping[str, PromotionRecord]) -> Source | None:
    path = environment.source.promotion_path
    if path is None:
        return decide_source(workspace, environment, None)
    return promoted_source(workspace, environment, records[path]) if path in records else None


def _prepare(workspace: Workspace, environment: Environment, source: Source) -> PreparedEnvironment:
    invocation = Invocation.unrendered(workspace)
    with closing(invocation.sources):
        invocation.rendered = {environment.name: render_environment(workspace, environment, source, invocation.sources)}
        return invocation.prepare(environment.name)


def _value_errors(
    prepared: PreparedEnvironment, unit: CheckedUnit, promotions: Promotions, record: PromotionRecord
) -> Iterator[NylError]:
    values, types = promotions.values(unit), _required_types(prepared, unit)
    for reference in unit.promotions:
        if promotions.records.get(reference.path) is not record:
            continue
        pointer = reference.pointer
        if pointer not in values:
            problem = "is no longer declared"
        elif pointer in types and not has_type(values[pointer], types[pointer]):
            problem = f"must be {with_article(types[pointer])}, not {describe_input_value(values[pointer])}"
        else:
            continue
        message = f"The value {reference.value} for `{field_path(pointer, 'spec')}` of unit {unit.name} {problem}."
        fix = f"correct `spec.values.{reference.value}` of PromotionPath {record.path}, or promote another version"
        yield unit.located(NylError(Code.PROMOTION_INVALID, message, fix))


def _required_types(prepared: PreparedEnvironment, unit: CheckedUnit) -> Mapping[str, str]:
    """Return the types of Release inputs and of the mapping fields that one reference may replace, by pointer."""
    fields = unit.driver.schema().get("properties", {}).items()
    mappings = (f"/{name}" for name, schema in fields if isinstance(schema, Mapping) and schema.get("type") == "object")
    expansion = prepared.rendered.expansions.get(unit.name)
    return {**dict.fromkeys((*COMMON_REFERENCE_FIELDS, *mappings), "object"), **(expansion.types if expansion else {})}
