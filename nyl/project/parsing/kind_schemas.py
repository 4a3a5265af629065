"""The kinds of resources: their JSON Schemas, their names, and the errors for unknown ones.

`resource_schema("Environment")` loads `schemas/environment.json`. A spec that is a Jinja template cannot be validated
until it is rendered, so such a document has two partial schemas:

                          Without the spec            The rendered spec       The whole document
    A unit                envelope_schema             spec_schema             unit_schema
    An ApplicationGroup   resource_envelope_schema    resource_spec_schema    resource_schema
"""

import json
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import nearest, suggest
from nyl.project.resources import BUILT_IN_API_VERSIONS, BUNDLES, RESOURCES, UNITS
from nyl.project.units import UnitKind, UnitKinds

# These tables map each kind to the name of its file in `nyl/project/schemas`.
_RESOURCE_FILES = {
    "Environment": "environment",
    "EnvironmentGroup": "environment-group",
    "EnvironmentTemplate": "environment-template",
    "GitRepository": "git-repository",
    "Policy": "policy",
    "PromotionPath": "promotion-path",
}
_STATIC_FILES = {
    "Cluster": "cluster",
    "DeploymentTarget": "deployment-target",
    "ArgoCDInstance": "argocd-instance",
    "AppProjectDefinition": "app-project-definition",
}
_KUBERNETES_FILES = {**_STATIC_FILES, "ApplicationGroup": "application-group", "Release": "release"}
_BUNDLE_FILES = {
    "HelmChart": "helm-chart",
    "Kustomize": "kustomize",
    "RemoteManifest": "remote-manifest",
    "Component": "component",
}
"""The documents in a Release's *bundle*, which is its own file and those that it includes.

The `Component` schema applies to any `kind`, because that field then specifies a chart.
"""


@cache
def resource_schema(kind: str) -> Mapping[str, Any]:
    """Return the schema of a non-unit kind. Raises KeyError for other kinds."""
    return _load_schema({**_RESOURCE_FILES, **_KUBERNETES_FILES, **_BUNDLE_FILES}[kind])


@cache
def resource_envelope_schema(kind: str) -> Mapping[str, Any]:
    """Return the schema of a non-unit kind without its `spec`, which may be a template."""
    schema = resource_schema(kind)
    properties = {name: field for name, field in schema["properties"].items() if name != "spec"}
    return {**schema, "properties": properties}


@cache
def resource_spec_schema(kind: str) -> Mapping[str, Any]:
    """Return the schema of a non-unit kind's rendered spec."""
    schema = resource_schema(kind)
    return {**schema["properties"]["spec"], "$defs": schema["$defs"]}


@cache
def envelope_schema() -> Mapping[str, Any]:
    """Return the schema of a unit document without its spec."""
    return _load_schema("unit-envelope")


def spec_schema(kind: UnitKind) -> Mapping[str, Any]:
    """Return the schema of a unit's rendered spec, with common and kind-specific fields."""
    common = _load_schema("unit-common")
    specific = kind.schema
    return {
        **{key: value for key, value in specific.items() if key not in ("title", "$defs")},
        "type": "object",
        "additionalProperties": False,
        "properties": {**common["properties"], **specific.get("properties", {})},
        "required": list(specific.get("required", ())),
        "$defs": {**common["$defs"], **specific.get("$defs", {})},
    }


def unit_schema(kind: UnitKind) -> Mapping[str, Any]:
    """Return the schema of a complete unit document after rendering."""
    envelope = envelope_schema()
    spec = dict(spec_schema(kind))
    definitions = {**spec.pop("$defs"), **envelope["$defs"]}
    properties = {
        **envelope["properties"],
        "apiVersion": {"const": kind.api_version, "description": "The driver's API group and version."},
        "kind": {"const": kind.kind, "description": "The unit kind."},
        "spec": {"description": "The unit's configuration.", **spec},
    }
    return {**envelope, "title": kind.kind, "properties": properties, "$defs": definitions}


def shared_fields() -> frozenset[str]:
    """Return the spec fields that all units have, and that a driver therefore must not define.

    `attestations` and `forwardOnly` are left out, so that a driver that defined one before nyl did keeps working.
    """
    return frozenset(_load_schema("unit-common")["properties"]) - {"attestations", "forwardOnly"}


def settings_schema() -> Mapping[str, Any]:
    """Return the schema of nyl.toml, without the unit kinds. Only editors use it."""
    return _load_schema("settings")


def schema_of(kind: str | None, kinds: UnitKinds) -> Mapping[str, Any]:
    """Return the schema for `nyl schema KIND`, or one for all kinds if `kind` is None. Raises NYL-KIND-UNKNOWN."""
    unit_versions = {name: version for version in sorted(kinds.groups()) for name in kinds.names(version)}
    if kind is None:
        names = (*_RESOURCE_FILES, *_KUBERNETES_FILES, "HelmChart", "Kustomize", "RemoteManifest")
        schemas = [resource_schema(name) for name in names]
        schemas += [_installed_schema(version, name, kinds) for name, version in unit_versions.items()]
        return _schema_by_kind(schemas)
    non_unit_kinds = (*_RESOURCE_FILES, *_KUBERNETES_FILES, *_BUNDLE_FILES)
    if kind in non_unit_kinds:
        return resource_schema(kind)
    if kind in unit_versions:
        return _installed_schema(unit_versions[kind], kind, kinds)
    known = [*non_unit_kinds, *unit_versions]
    raise NylError(Code.KIND_UNKNOWN, f"Unknown kind `{kind}`.", suggest(kind, known, "kind"))


def _installed_schema(api_version: str, name: str, kinds: UnitKinds) -> Mapping[str, Any]:
    kind = kinds.find(api_version, name)
    if kind is None:
        raise NylError(Code.KIND_UNKNOWN, f"The driver for {name} is not installed.", "install the driver's package")
    return unit_schema(kind)


def _schema_by_kind(schemas: list[Mapping[str, Any]]) -> Mapping[str, Any]:
    """Combine schemas, selected by `kind`. Each gets an `$id`, so that its references resolve to its own `$defs`."""
    branches = [
        {
            "if": {"properties": {"kind": schema["properties"]["kind"]}},
            "then": {"$id": f"nyl:{schema['title']}", **schema},
        }
        for schema in schemas
    ]
    names = [schema["title"] for schema in schemas]
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "nyl resource",
        "type": "object",
        "required": ["apiVersion", "kind", "metadata"],
        "properties": {"kind": {"enum": names}},
        "allOf": branches,
    }


@cache
def _load_schema(name: str) -> Mapping[str, Any]:
    text = (Path(__file__).parents[1] / "schemas" / f"{name}.json").read_text("utf-8")
    schema: Mapping[str, Any] = json.loads(text)
    return schema


def resource_kinds() -> tuple[str, ...]:
    """Return the kinds of `gitops.nyl/v1`."""
    return tuple(_RESOURCE_FILES)


def kubernetes_kinds() -> tuple[str, ...]:
    """Return the kinds that configure Kubernetes rendering."""
    return tuple(_KUBERNETES_FILES)


def static_kinds() -> tuple[str, ...]:
    """Return those `kubernetes_kinds` that cannot contain templates: all but ApplicationGroup and Release."""
    return tuple(_STATIC_FILES)


def bundle_kinds() -> tuple[str, ...]:
    """Return the kinds that expand to other objects in a Release's bundle."""
    return tuple(_BUNDLE_FILES)


def unknown_kind(kind: object, api_version: str, known: tuple[str, ...], location: Location) -> NylError:
    """Return the error for a kind that is not among the `known` kinds of its API group."""
    problem = f"unknown kind `{kind}`" if isinstance(kind, str) else "missing or invalid `kind`"
    message = f"{location}: {problem} for API version {api_version}."
    if not known:  # No installed driver provides this API version.
        fix = "install the driver's package, or use a kind from `nyl get kinds`"
    elif expected := _api_version_of(kind):
        fix = f"use `apiVersion: {expected}` for this kind"
    elif api_version == RESOURCES and nearest(str(kind), known) is None:
        # No known kind is similar, so it may be a unit with the wrong `apiVersion`.
        fix = f"use `apiVersion: {UNITS}` for a unit, or {suggest(str(kind), known, 'kind')}"
    else:
        fix = suggest(str(kind), known, "kind")
    return NylError(Code.KIND_UNKNOWN, message, fix, location=location)


def unknown_group_fix(kind: str, api_version: str) -> str:
    """Return the fix for an unknown API version that resembles one of nyl's."""
    closest = nearest(api_version, BUILT_IN_API_VERSIONS)
    expected = _api_version_of(kind)
    if not expected:
        # `kind` is not built in, and the API version `BUNDLES` has only built-in kinds, so never suggest that one.
        expected = closest if closest and closest != BUNDLES else UNITS
    return f"write `apiVersion: {expected}`, or use another API group if the document is not meant for nyl"


def _api_version_of(kind: object) -> str | None:
    """Return the API version of a built-in non-unit kind."""
    if kind not in (*resource_kinds(), *kubernetes_kinds(), *bundle_kinds()) or kind == "Component":
        return None
    versions = resource_schema(str(kind))["properties"]["apiVersion"]
    return str(versions["const"] if "const" in versions else versions["enum"][0])
