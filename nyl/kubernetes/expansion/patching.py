"""Apply the patches, labels and annotations of a document, such as a HelmChart, to the objects that it produces.

    patches: [{target: {kind: Deployment, name: web-.*}, patch: {spec: {replicas: 3}}}]

nyl selects the objects by the regular expressions in `target`, and handles `$patch: delete`. Kustomize applies any
other patch. The helpers raise ValueError with a reason, which `apply_patches` reports with the patch's position.
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.core.yaml.writer import write
from nyl.kubernetes.expansion.kustomize import Kustomize
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.yaml_reading import read_manifests, read_values

_TEMPORARY_NAME = "nyl-unnamed-"
"""Starts the temporary name of an object that has none, because Kustomize requires names."""


def apply_patches(
    manifests: Sequence[Manifest], patches: Sequence[Mapping[str, Any]], namespace: str, kustomize: Kustomize
) -> list[Manifest]:
    """Apply `spec.patches` in order. `namespace` is assumed for objects without one. Raises NYL-PATCH-FAILED."""
    objects = dict(enumerate(manifests))
    for number, entry in enumerate(patches):
        field = f"spec.patches[{number}]"
        try:
            patch = _parse_patch(entry["patch"], field)
            matched = [index for index, item in objects.items() if _matches(item.value, entry["target"], namespace)]
            if not matched:
                names = _names_of_kind(objects.values(), entry["target"].get("kind", ".*"), namespace)
                raise ValueError("its target matches no object" + (f" (found: {names})" if names else ""))
            if isinstance(patch, dict) and patch.get("$patch") == "delete":
                for index in matched:
                    del objects[index]
                continue
            values = _patch_with_kustomize([objects[index].value for index in matched], patch, kustomize)
        except ValueError as error:
            fix = "correct its `target` or `patch`; run `nyl render` without it to see the objects"
            raise NylError(Code.PATCH_FAILED, f"cannot apply `{field}`: {str(error).rstrip('.')}.", fix) from None
        for index, value in zip(matched, values, strict=True):
            provenance = (*objects[index].provenance, f"patched by {field}")
            objects[index] = replace(objects[index], value=value, provenance=provenance)
    return list(objects.values())


def inherit_metadata(manifest: Manifest, parent: Manifest) -> Manifest:
    """Add the parent's labels and annotations. The object's own entries take precedence."""
    for key in ("labels", "annotations"):
        metadata = manifest.value.get("metadata") or {}
        inherited = parent.value["metadata"].get(key)
        own = metadata.get(key) or {}
        if inherited and isinstance(own, dict):
            manifest = replace(manifest, value={**manifest.value, "metadata": {**metadata, key: inherited | own}})
    return manifest


def _parse_patch(patch: Any, field: str) -> Any:
    try:
        documents = read_values(patch.encode(), f"{field}.patch") if isinstance(patch, str) else [patch]
    except NylError as error:
        raise ValueError(error.diagnostic.message) from None
    if len(documents) != 1 or not isinstance(documents[0], dict | list):
        raise ValueError("the patch must be one mapping or one list of operations")
    return documents[0]


def _matches(value: Mapping[str, Any], target: Mapping[str, str], namespace: str) -> bool:
    metadata = value.get("metadata") or {}
    group, _, version = value["apiVersion"].rpartition("/")
    fields = {
        "group": group,
        "version": version,
        "kind": value["kind"],
        "name": metadata.get("name") or metadata.get("generateName") or "",
        "namespace": metadata.get("namespace") or namespace,
    }
    try:
        return all(re.fullmatch(pattern, fields[field]) for field, pattern in target.items())
    except re.error as error:
        raise ValueError(f"{error.pattern!r} is not a valid regular expression: {error}") from None


def _names_of_kind(manifests: Iterable[Manifest], kind: str, namespace: str) -> str:
    similar = (
        item.value.get("metadata") or {} for item in manifests if _matches(item.value, {"kind": kind}, namespace)
    )
    return enumerated(metadata["name"] for metadata in similar if "name" in metadata)


def _patch_with_kustomize(
    values: Sequence[Mapping[str, Any]], patch: Any, kustomize: Kustomize
) -> list[dict[str, Any]]:
    """Apply a strategic merge patch (a mapping) or a JSON patch (a list) to all `values`, keeping their order."""
    # Kustomize rejects duplicates, so identical objects are patched once and share the result.
    keys = [json.dumps(value, sort_keys=True) for value in values]
    distinct = dict(zip(keys, values, strict=True))
    if isinstance(patch, dict):
        # Give the patch the form of a whole object. The `target` below, not the patch's name, selects the objects.
        default_type = {"apiVersion": values[0]["apiVersion"], "kind": values[0]["kind"]}
        patch = _with_name({**default_type, **patch}, 0)
    kustomization = {
        "resources": ["objects.yaml"],
        "patches": [{"target": {"name": ".*"}, "path": "patch.yaml"}],
        "sortOptions": {"order": "fifo"},
    }
    files = {
        "kustomization.yaml": write(kustomization),
        "patch.yaml": write(patch) if isinstance(patch, dict) else json.dumps(patch, ensure_ascii=False),
        "objects.yaml": "---\n".join(write(_with_name(value, index)) for index, value in enumerate(distinct.values())),
    }
    output = kustomize.build({name: text.encode() for name, text in files.items()}, "")
    results = [item.value for item in read_manifests(output.decode(), "the patched objects")]
    if len(results) != len(distinct):
        raise ValueError("kustomize removed an object; use `$patch: delete` for that")
    for result in results:
        if result["metadata"]["name"].startswith(_TEMPORARY_NAME):
            del result["metadata"]["name"]
    patched = dict(zip(distinct, results, strict=True))
    return [patched[key] for key in keys]


def _with_name(value: Mapping[str, Any], index: int) -> dict[str, Any]:
    metadata = value.get("metadata", {})
    if not isinstance(metadata, dict):
        raise ValueError("`metadata` must be a mapping")
    return {**value, "metadata": {**metadata, "name": metadata.get("name") or f"{_TEMPORARY_NAME}{index}"}}
