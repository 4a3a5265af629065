"""List the field paths of a JSON document or schema, such as `.spec.dependsOn[].unit`."""

from collections.abc import Iterator
from typing import Any

from jsonpointer import resolve_pointer


def document_fields(value: Any, path: str = "") -> Iterator[str]:
    """Yield the path of every key."""
    if isinstance(value, dict):
        for key, child in value.items():
            yield f"{path}.{key}"
            yield from document_fields(child, f"{path}.{key}")
    elif isinstance(value, list):
        for child in value:
            yield from document_fields(child, f"{path}[]")


def schema_fields(root: dict[str, Any]) -> set[str]:
    """Return the path of every property. The paths do not depend on how the schema shares its definitions."""

    def walk(schema: Any, path: str, references: frozenset[str]) -> Iterator[str]:
        if not isinstance(schema, dict):
            return
        reference = schema.get("$ref")
        if reference and reference not in references:
            yield from walk(resolve_pointer(root, reference.removeprefix("#")), path, references | {reference})
        for name, child in schema.get("properties", {}).items():
            yield f"{path}.{name}"
            yield from walk(child, f"{path}.{name}", references)
        for keyword, suffix in {"items": "[]", "additionalProperties": ".*", "then": "", "else": ""}.items():
            yield from walk(schema.get(keyword), path + suffix, references)
        for keyword in ("allOf", "anyOf", "oneOf"):
            for child in schema.get(keyword, ()):
                yield from walk(child, path, references)

    return set(walk(root, "", frozenset()))
