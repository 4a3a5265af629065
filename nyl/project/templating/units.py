"""Render an environment's units: evaluate the templates in their specs, such as `{{ environment.metadata.name }}`.

`render_units` takes each validated spec from the disk cache, or renders it. It then calls `rendered_unit`, which reads
the fields that all kinds share, such as `dependsOn` and `timeout`. `check_moved_from` checks the renames in the result.
"""

import hashlib
import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Any, Protocol

from msgspec import Struct

from nyl import __version__
from nyl.core.cache import Cache, CacheTable
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems
from nyl.project.resources import Environment
from nyl.project.templating.problems import ValueProblem, report_problems
from nyl.project.units import (
    ApprovalBinding,
    ApprovalPolicy,
    DeletionPolicy,
    OutputDeclaration,
    RenderedKind,
    RenderedUnit,
    UnitAddress,
    UnitDocument,
    UnitKind,
    moved_from,
)
lazy from nyl.core.clock import parse_duration
lazy from nyl.project.templating.specs import render_specs

_EMPTY: Mapping[str, Any] = {}
_CACHE_FORMAT = 2
"""Part of the cache's version, so increasing it invalidates the cached specs."""
_SpecAndWarnings = tuple[Mapping[str, Any] | None, tuple[ValueProblem, ...]]
"""The spec is None if it is empty after rendering."""


class Rendering(Struct, frozen=True):
    """The units of an environment. The sets of names are disjoint; only `units` take part in a run."""

    units: Mapping[str, RenderedUnit]
    empty: frozenset[str] = frozenset()
    """Selected units whose rendered spec is empty."""
    disabled: frozenset[str] = frozenset()
    """Selected units with `enabled: false`."""
    broken: frozenset[str] = frozenset()
    """Selected units that failed to render or validate."""
    warnings: tuple[Diagnostic, ...] = ()


class _SpecTexts(Protocol):
    """Provides spec texts on a cache miss."""

    def spec_texts(self, documents: Sequence[UnitDocument]) -> list[str]:
        """Return each document's spec text, in order."""


def rendered_kind(kind: UnitKind, defaults: Mapping[str, Any]) -> RenderedKind:
    """Combine a kind with its defaults from nyl.toml."""
    parts = [kind.api_version, kind.kind, kind.schema_digest, defaults]
    return RenderedKind(kind, defaults, _digest(parts))


def render_units(
    environment: Environment,
    selected: Iterable[UnitDocument],
    kinds: Mapping[tuple[str, str], RenderedKind],
    texts: _SpecTexts,
    cache: Cache,
    problems: Problems,
) -> Rendering:
    """Render the selected units, and add all errors to `problems`."""
    documents = _index_by_name(environment, selected, problems)
    specs = _cached_specs(environment, documents.values(), kinds, texts, cache, problems)
    units = {}
    empty = set()
    disabled = set()
    warnings: list[Diagnostic] = []
    for name, document in documents.items():
        if name not in specs:
            continue
        spec, value_problems = specs[name]
        if value_problems:
            start = Location(document.location.file, document.spec_line)
            warnings += report_problems(value_problems, start, environment.name, name)
        if spec is None:
            empty.add(name)
        elif spec.get("enabled", True):
            kind = kinds[document.api_version, document.kind].kind
            units[name] = rendered_unit(document, spec, kind)
        else:
            disabled.add(name)
    broken = documents.keys() - specs.keys()
    return Rendering(units, frozenset(empty), frozenset(disabled), frozenset(broken), tuple(warnings))


def _index_by_name(
    environment: Environment, selected: Iterable[UnitDocument], problems: Problems
) -> dict[str, UnitDocument]:
    by_name: dict[str, UnitDocument] = {}
    for document in selected:
        first = by_name.setdefault(document.name, document)
        if first is not document:
            problems.add(
                NylError(
                    Code.NAME_TAKEN,
                    f"{document.location}: Environment {environment.name} selects two units named {document.name}; "
                    f"the other is at {first.location}.",
                    "rename one unit, or change its labels so that the environment selects only one",
                    environment=environment.name,
                    unit=document.name,
                    location=document.location,
                )
            )
    return dict(sorted(by_name.items()))


def _cached_specs(
    environment: Environment,
    documents: Collection[UnitDocument],
    kinds: Mapping[tuple[str, str], RenderedKind],
    texts: _SpecTexts,
    cache: Cache,
    problems: Problems,
) -> dict[str, _SpecAndWarnings]:
    """Return the valid specs by unit name, rendering only the cache misses."""
    table = CacheTable[_SpecAndWarnings](cache, "renderings", f"{__version__}/{_CACHE_FORMAT}", _SpecAndWarnings)
    environment_digest = _digest([environment.values, environment.document])
    keys = {}
    for document in documents:
        kind = kinds[document.api_version, document.kind]
        # A spec without templates is the same in every environment, so they share its cache entry.
        environment_key = environment_digest if document.templated else "-"
        keys[document.name] = f"{document.spec_digest}:{environment_key}:{kind.digest}"
    cached = table.get_many(keys.values())
    specs = {name: cached[key] for name, key in keys.items() if key in cached}
    if missing := [document for document in documents if document.name not in specs]:
        warnings: dict[str, tuple[ValueProblem, ...]] = {}
        rendered = render_specs(environment, missing, texts.spec_texts(missing), kinds, problems, warnings)
        fresh = {name: (spec, warnings.get(name, ())) for name, spec in rendered.items()}
        table.put_many({keys[name]: spec for name, spec in fresh.items()})
        specs.update(fresh)
    return specs


def _digest(value: Any) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True, separators=(",", ":")).encode()).hexdigest()


def rendered_unit(document: UnitDocument, spec: Mapping[str, Any], kind: UnitKind) -> RenderedUnit:
    """Build a RenderedUnit from a validated spec."""
    policy = spec.get("deletionPolicy")
    env = spec.get("env", _EMPTY)
    outputs = {name: _output(output) for name, output in spec["outputs"].items()} if "outputs" in spec else {}
    depends_on = tuple([_address(entry) for entry in spec["dependsOn"]]) if "dependsOn" in spec else ()
    former_names = moved_from(spec)
    return RenderedUnit(
        api_version=document.api_version,
        kind=document.kind,
        name=document.name,
        labels=document.labels,
        location=document.location,
        spec=spec,
        enabled=spec.get("enabled", True),
        outputs=outputs,
        depends_on=depends_on,
        approval=approval_policy(spec),
        deletion_policy=DeletionPolicy(policy) if policy is not None else None,
        timeout=_timeout(spec["timeout"]) if "timeout" in spec else kind.default_timeout,
        passthrough=tuple(env.get("passthrough", ())),
        secrets=env.get("secrets", _EMPTY),
        moved_from=former_names[-1] if former_names else None,
    )


def _output(value: Mapping[str, Any]) -> OutputDeclaration:
    return OutputDeclaration(
        value["type"], value.get("sensitive", False), value.get("description", ""), value.get("nullable", False)
    )


def _address(value: Any) -> UnitAddress:
    return UnitAddress(value) if isinstance(value, str) else UnitAddress(value["unit"], value.get("environment"))


def approval_policy(spec: Mapping[str, Any]) -> ApprovalPolicy | None:
    """Return a validated spec's approval policy, if it has one."""
    value = spec.get("approval")
    if value is None:
        return None
    if isinstance(value, str):  # the short form, `approval: manual`
        return ApprovalPolicy()
    binding = ApprovalBinding(value.get("bind", "key"))
    return ApprovalPolicy(binding, value.get("requireDigest", False), value.get("when") == "destructive")


def _timeout(value: str) -> timedelta:
    return parse_duration(value)


def check_moved_from(units: Mapping[str, RenderedUnit]) -> Iterator[NylError]:
    """Yield NYL-MOVE-INVALID for each `movedFrom` that has the name of a declared unit, or is used twice."""
    successors: dict[str, RenderedUnit] = {}
    moves = [(unit, old) for _, unit in sorted(units.items()) for old in unit.former_names]
    for unit, old in moves:
        first = successors.setdefault(old, unit)
        if old == unit.name:
            yield move_error(
                unit, old, "that is its own name", "set `spec.movedFrom` to the previous name, or remove it"
            )
        elif old in units:
            fix = f"remove the declaration of {old}, or remove `spec.movedFrom` if they are separate units"
            yield move_error(unit, old, f"{old} is still declared ({units[old].location})", fix)
        elif first is not unit:
            problem = f"unit {first.name} ({first.location}) is also moved from {old}"
            yield move_error(unit, old, problem, "keep `spec.movedFrom` on only one of the two units")


def move_error(unit: RenderedUnit, old: str, problem: str, fix: str) -> NylError:
    """Return the NYL-MOVE-INVALID error for a unit's `movedFrom`."""
    message = f"{unit.location}: cannot rename unit {old} to {unit.name}: {problem}."
    return NylError(Code.MOVE_INVALID, message, fix, unit=unit.name, location=unit.location)
