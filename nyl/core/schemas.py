"""JSON Schema validation with readable messages.

    [problem] = Validator(schema).problems({"dependsOn": "db"})
    problem.message("spec")  # `spec.dependsOn` must be a list, not 'db'.
    problem.fix              # write `dependsOn: [db]`

The `jsonschema` library finds the violations, and `_problems_from` translates each of its errors. Each
`error` is a `jsonschema.ValidationError`: `validator` is the violated keyword, such as `minimum`, `validator_value` is
that keyword's setting, and `instance` is the user's value. For `oneOf` and `anyOf`, `context` has the errors of the
alternatives. A `Corrector` suggests edits that the schema accepts, such as the field that a typo was meant to be.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import starmap
from typing import Any

lazy from jsonschema import Draft202012Validator

from nyl.core.pointers import field_path, join, split
lazy from nyl.core.corrections import Corrector
lazy from nyl.core.schema_messages import CUSTOM_REASON, fix_for, reason_for
lazy from nyl.core.stray_text import NO_BREAK_SPACE, has_no_break_space


@dataclass(frozen=True)
class SchemaProblem:
    """A violation: a JSON pointer and a phrase such as `must be a string`. Show it with `message` and `fix`.

    The field at `pointer` is unknown, or the mapping there lacks a field, or else its key or value is invalid.
    """

    pointer: str
    reason: str
    correction: Callable[[], str] = field(default=lambda: "", compare=False, repr=False)
    """Computes `fix` on demand, because callers discard some problems without showing them.

    For example, they discard the type error of a reference to another unit's output, which is not resolved yet.
    """
    is_unknown_field: bool = field(default=False, compare=False)
    """Whether the schema does not allow the field at `pointer`."""
    hint: str = field(default="", compare=False)
    """For an unknown field, a phrase such as "did you mean `count`?", or a list of the valid fields."""
    is_missing_field: bool = field(default=False, compare=False)
    """Whether the mapping at `pointer` lacks a field that `required` or `dependentRequired` lists."""
    required_field: str | None = field(default=None, compare=False)
    """The missing field's name. It is set only for `required`."""
    finds_intended_field: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)
    """Computes whether an unknown field can be renamed to a valid one, or moved under one."""

    @property
    def suggests_removal(self) -> bool:
        """Whether the field is unknown, and `fix` can only suggest removing it."""
        return self.is_unknown_field and not self._has_no_break_space and not self.finds_intended_field()

    @property
    def _has_no_break_space(self) -> bool:
        """Whether a key in `pointer` has U+00A0, which looks like a space and is often pasted from a web page."""
        return any(map(has_no_break_space, split(self.pointer)))

    @property
    def fix(self) -> str:
        """The correction, such as "write `dependsOn: [db]`"."""
        if self._has_no_break_space:
            return NO_BREAK_SPACE.fix
        return self.correction()

    def message(self, root: str = "") -> str:
        """Describe the problem in a sentence. `root` is the validated value's field path, such as `spec`."""
        path = field_path(self.pointer, root)
        if self.is_unknown_field:
            text = f"Unknown field `{path}`. {self.hint[:1].upper()}{self.hint[1:]}".rstrip()
        elif self.required_field is not None:
            missing = join(self.pointer, self.required_field)
            text = f"Missing required field `{field_path(missing, root)}`"
        else:
            text = f"`{path}` {self.reason}" if path else f"The document {self.reason}"
        return text if text.endswith((".", "?")) else f"{text}."


class Validator:
    """Checks values against one schema (draft 2020-12), which is compiled on first use."""

    def __init__(self, schema: Mapping[str, Any]) -> None:
        self._schema = schema
        self._compiled: Any = None

    def problems(self, value: Any) -> list[SchemaProblem]:
        """Return all violations, sorted by pointer."""
        if self._compiled is None:
            self._compiled = _compile(self._schema)
        if self._compiled.is_valid(value):
            return []
        errors = _only_type_errors_where_mistyped(list(self._compiled.iter_errors(value)))
        problems = {problem for error in errors for problem in _problems_from(error, self._corrector)}
        problems = _without_falsely_missing_fields(problems)
        return sorted(problems, key=lambda problem: (problem.pointer, problem.reason))

    def _corrector(self) -> Corrector:
        return Corrector(self._schema, lambda part, schema: self._compiled.evolve(schema=schema).is_valid(part))


def flaws(schema: Mapping[str, Any]) -> list[SchemaProblem]:
    """Return the mistakes in a schema itself, according to the draft 2020-12 metaschema."""
    return Validator(Draft202012Validator.META_SCHEMA).problems(schema)


def _compile(schema: Mapping[str, Any]) -> Any:
    return Draft202012Validator(schema)


def _only_type_errors_where_mistyped(errors: list[Any]) -> list[Any]:
    """Drop the other errors of a value with the wrong type, for which keywords such as `not` are misleading."""
    mistyped = {tuple(error.absolute_path) for error in errors if error.validator == "type"}
    return [error for error in errors if error.validator == "type" or tuple(error.absolute_path) not in mistyped]


def _without_falsely_missing_fields(problems: set[SchemaProblem]) -> set[SchemaProblem]:
    """Drop the missing fields of a mapping that has a key with a no-break space (U+00A0).

    If `command` is pasted with such a space, it is reported as unknown. Also calling it missing would be confusing.
    """
    unknown_paths = (split(problem.pointer) for problem in problems if problem.is_unknown_field)
    mappings = {join("", *parents) for *parents, key in unknown_paths if has_no_break_space(key)}
    return {problem for problem in problems if not (problem.is_missing_field and problem.pointer in mappings)}


def _problems_from(error: Any, make_corrector: Callable[[], Corrector]) -> Iterator[SchemaProblem]:
    """Translate one error. It can contain several problems, such as one per unknown field.

    Each problem gets its fix as a lambda, so that `SchemaProblem.fix` can compute it on demand.
    """
    pointer = join("", *error.absolute_path)
    value = error.instance
    schema = error.schema

    def unknown_field_problem(name: str) -> SchemaProblem:
        hint = _unknown_hint(make_corrector().similar_field(name, value[name], schema), schema.get("properties", {}))
        reason = "is not a known field" + (f"; {hint}" if hint else "")
        return SchemaProblem(
            join(pointer, name),
            reason,
            lambda: make_corrector().unknown_field(name, value, schema),
            is_unknown_field=True,
            hint=hint,
            finds_intended_field=lambda: make_corrector().intended_field(name, value, schema) is not None,
        )

    def missing_field_problem(name: str, reason: str) -> SchemaProblem:
        return SchemaProblem(
            pointer,
            reason,
            lambda: make_corrector().missing_field(name, value, _schema_with_fields(error)),
            is_missing_field=True,
            required_field=name if error.validator == "required" else None,
        )

    # For an invalid key, the schema path ends like `propertyNames/pattern` or `propertyNames/then/pattern`.
    enclosing_keywords = list(error.absolute_schema_path)[-3:-1]
    is_invalid_key = "propertyNames" in enclosing_keywords and isinstance(value, str)
    if is_invalid_key:
        yield SchemaProblem(join(pointer, value), reason_for(error), lambda: make_corrector().wrong_key(value, schema))
    elif error.validator == "additionalProperties" and error.validator_value is False:
        yield from map(unknown_field_problem, _unknown_fields(value, schema))
    elif alternative_errors := _closest_alternative_errors(error):
        for inner in alternative_errors:
            yield from _problems_from(inner, make_corrector)
    elif error.validator in ("required", "dependentRequired"):
        yield from starmap(missing_field_problem, _missing_fields(error))
    elif error.validator == "type" and isinstance(value, str) and has_no_break_space(value):
        # With a no-break space after the colon, YAML reads `key: value` as one string instead of a mapping.
        yield SchemaProblem(pointer, reason_for(error), lambda: NO_BREAK_SPACE.fix)
    else:
        yield SchemaProblem(pointer, reason_for(error), lambda: fix_for(error, make_corrector()))


def _missing_fields(error: Any) -> Iterator[tuple[str, str]]:
    """Yield each missing field with its reason."""
    if error.validator == "required":
        yield from (
            (name, f"is missing the required field {name}")
            for name in error.validator_value
            if name not in error.instance
        )
        return
    for name, needed in error.validator_value.items():
        for other in needed:
            if name in error.instance and other not in error.instance:
                yield other, f"is missing the field {other}, which {name} requires"


def _schema_with_fields(error: Any) -> Any:
    """Return the schema with the `properties`. An alternative such as `{required: [a]}` leaves them to its parent."""
    return error.schema if "properties" in error.schema or error.parent is None else error.parent.schema


def _unknown_fields(instance: Mapping[str, Any], schema: Mapping[str, Any]) -> Iterator[str]:
    known = schema.get("properties", {})
    patterns = schema.get("patternProperties", {})
    for name in instance:
        if name not in known and not any(re.search(pattern, name) for pattern in patterns):
            yield name


def _unknown_hint(similar: str | None, valid: Mapping[str, Any]) -> str:
    if similar:
        return f"did you mean `{similar}`?"
    return f"valid fields: {', '.join(sorted(valid))}" if valid else ""


def _closest_alternative_errors(error: Any) -> list[Any]:
    """For `oneOf` and `anyOf`, return the errors of the alternative that has the right type and the fewest errors.

    Return no errors if `error` itself should be reported: for another keyword, a custom reason, or no such alternative.
    """
    if error.validator not in ("oneOf", "anyOf") or CUSTOM_REASON in error.schema:
        return []
    by_alternative: dict[int, list[Any]] = {}
    for inner in error.context:
        alternative_index = inner.schema_path[0]
        by_alternative.setdefault(alternative_index, []).append(inner)
    candidates = [errors for errors in by_alternative.values() if not _rejects_whole_value(errors, error)]
    return min(candidates, key=len, default=[])


def _rejects_whole_value(alternative_errors: list[Any], outer: Any) -> bool:
    """Return whether an alternative expects another type or constant for the value itself, not for a part of it."""
    depth = len(outer.absolute_path)
    keywords = (inner.validator for inner in alternative_errors if len(inner.absolute_path) == depth)
    return any(keyword in ("type", "const", "enum") for keyword in keywords)
