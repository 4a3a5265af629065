"""The schemas that editors get: valid themselves, and in step with what discovery accepts."""

from collections.abc import Iterator, Mapping
from typing import Any

import pytest
from jsonschema import Draft202012Validator

from nyl.core.diagnostics import Location, NylError
from nyl.core.yaml.io import load_documents
from nyl.project.parsing.envelope_scan import UNIT_KINDS
from nyl.project.parsing.kind_schemas import bundle_kinds, kubernetes_kinds, resource_kinds, schema_of, unknown_kind
from nyl.units.registry import DriverRegistry
from tests.project.builders import ENVIRONMENT, UNIT, Kinds
from tests.support.kubernetes.project import CLUSTER, GROUP, PROJECT_DEFINITION, RELEASE, TARGET


@pytest.mark.parametrize("kind", [*resource_kinds(), *kubernetes_kinds(), *bundle_kinds(), "Command", "Image", None])
def test_every_schema_is_a_valid_schema(kind: str | None) -> None:
    Draft202012Validator.check_schema(schema_of(kind, Kinds()))


ARGOCD = "apiVersion: k8s.gitops.nyl/v1\nkind: ArgoCDInstance\nmetadata: {name: central}\nspec: {namespace: argocd}\n"


@pytest.mark.parametrize("text", [ENVIRONMENT, UNIT, CLUSTER, TARGET, GROUP, ARGOCD, PROJECT_DEFINITION, RELEASE])
def test_the_schema_of_everything_accepts_each_kind(text: str) -> None:
    validator = Draft202012Validator(schema_of(None, Kinds()))
    document = load_documents(text.encode(), "x")[0].value
    assert validator.is_valid(document)
    assert not validator.is_valid({**document, "spec": {"unknown": 1}})
    assert not validator.is_valid({**document, "kind": "Other"})


def test_an_unknown_kind_suggests_the_closest_match() -> None:
    with pytest.raises(NylError) as caught:
        schema_of("Enviroment", Kinds())
    assert "Environment" in caught.value.diagnostic.fix


def undescribed(schema: Any, definitions: Mapping[str, Any], path: str) -> Iterator[str]:
    """Yield the fields without a description, either directly or in the definition they refer to."""
    if not isinstance(schema, Mapping):
        return
    for name, field in schema.get("properties", {}).items():
        if field is False:  # a forbidden field
            continue
        referenced = definitions.get(field.get("$ref", "").removeprefix("#/$defs/"), {})
        if not (field.get("description") or referenced.get("description")):
            yield f"{path}.{name}"
        yield from undescribed(field, definitions, f"{path}.{name}")
    for name, definition in schema.get("$defs", {}).items():
        yield from undescribed(definition, definitions, name)
    branches = [branch for key in ("allOf", "anyOf", "oneOf") for branch in schema.get(key, ())]
    for child in (schema.get("items"), schema.get("additionalProperties"), *branches):
        yield from undescribed(child, definitions, path)


@pytest.mark.parametrize("kind", [*resource_kinds(), *kubernetes_kinds(), *bundle_kinds(), *UNIT_KINDS])
def test_every_field_has_a_description(kind: str) -> None:
    schema = schema_of(kind, DriverRegistry())
    assert list(undescribed(schema, schema.get("$defs", {}), kind)) == []


def test_a_kind_of_an_api_version_without_drivers_suggests_installing_one() -> None:
    error = unknown_kind("Database", "example.com/v1", (), Location("db.yaml", 2))
    assert error.diagnostic.fix.startswith("install the driver's package")
