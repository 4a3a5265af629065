"""Convert an Argo CD Application's Kustomize source.

`add_kustomization` adds a Kustomize document to a `Draft`, the Release being built. Without overrides, that document
points to the source directory. With overrides, such as `kustomize: {namePrefix: prod-}`, it needs a new kustomization.

Argo CD applies overrides by editing the source's kustomization. An overlay with the same settings is shorter, but can
give another result: it adds a second name prefix, where the edit replaces the first. nyl therefore builds both, and
uses a copy of the edited kustomization if they differ.
"""

import posixpath
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from nyl.adoption.argocd.applications import (
    DeclaredApplicationSource,
    KustomizeOptions,
    NotConvertible,
    read_mapping,
)
from nyl.adoption.argocd.drafts import Checkout, Draft, SourceAccess, repository_path
from nyl.adoption.argocd.search import KUSTOMIZATION_FILES
from nyl.core.diagnostics import NylError
from nyl.core.yaml.writer import write

_IMAGE = re.compile(r"(?:([^=]*)=)?((?:[^@]*/)?[^:@]*)(?::([^@]*))?(?:@(.*))?", re.DOTALL)
"""Splits `[name=]newName[:tag][@digest]`, such as `api=example.com/api:v2`."""
_PATH_FIELDS = re.compile(
    "resources|bases|components|crds|configurations|generators|transformers|validators|patchesStrategicMerge"
    "|path|files|envs?|valuesFile|additionalValuesFiles|chartHome"
)


def add_kustomization(
    draft: Draft, source: DeclaredApplicationSource, checkout: Checkout, access: SourceAccess
) -> None:
    """Add a source's Kustomize document, and a kustomization for its overrides. Raises NylError."""
    options = source.kustomize or KustomizeOptions()
    directory = repository_path("", source.path)
    draft.review_capabilities(options.kube_version, options.api_versions)
    overrides = _with_overrides({}, draft, source, checkout)
    is_remote = checkout.url is not None
    if is_remote and overrides:
        fix = "move the overrides to a kustomization in this repository that has the source as a remote base"
        raise NotConvertible("It overrides a kustomization in another repository or revision.", fix)
    if is_remote:
        path = f"{checkout.url}//{directory}?ref={source.target_revision}"
    elif overrides:
        content = _equivalent_kustomization(draft, source, checkout, access)
        path = posixpath.dirname(draft.add_file(KUSTOMIZATION_FILES[0], content))
    else:
        path = f"/{directory}"
    draft.add_document("Kustomize", {"name": draft.name}, {"path": path})


def _equivalent_kustomization(
    draft: Draft, source: DeclaredApplicationSource, checkout: Checkout, access: SourceAccess
) -> bytes:
    """Return a kustomization for the Release's directory that builds the same objects as Argo CD."""
    source_directory = repository_path("", source.path)
    release_file = draft.free_path(KUSTOMIZATION_FILES[0])
    paths = (posixpath.join(source_directory, name) for name in KUSTOMIZATION_FILES)
    source_file = next((path for path in paths if checkout.read(path) is not None), None)
    if source_file is None:
        raise NotConvertible(f"/{source_directory} has no kustomization.yaml.", "correct `spec.source.path`")
    original = read_mapping(checkout.read(source_file) or b"", source_file)
    edited = _with_overrides(original, draft, source, checkout)
    # Build the source as Argo CD does, with the edited kustomization in place of its file.
    expected = access.build(source_directory, {source_file: write(edited).encode()})
    release_directory = posixpath.dirname(release_file)
    base = posixpath.relpath(f"/{source_directory}", f"/{release_directory}")  # such as `../../../apps/web`
    overlay = _with_overrides({"resources": ["."]}, draft, source, checkout)  # `_relocated` turns "." into `base`.
    for candidate in (overlay, edited):
        content = write(_relocated(candidate, "", base, source_directory, checkout)).encode()
        with suppress(NylError):  # A candidate that does not build is not equivalent.
            if access.build(release_directory, {release_file: content}) == expected:
                return content
    fix = f"move the settings of `spec.source.kustomize` to {source_file}"
    raise NotConvertible("Its Kustomize overrides give another result outside the source directory.", fix)


def _relocated(value: Any, field: str, base: str, directory: str, checkout: Checkout) -> Any:
    """Rewrite a kustomization of `directory` for use elsewhere: `app.yaml` becomes `<base>/app.yaml`.

    `field` is the key under which `value` appears, or "" at the top level. Only existing paths under the keys in
    `_PATH_FIELDS` are rewritten, so a URL is kept.
    """
    if isinstance(value, dict):
        return {key: _relocated(item, key, base, directory, checkout) for key, item in value.items()}
    if isinstance(value, list):
        return [_relocated(item, field, base, directory, checkout) for item in value]
    if not isinstance(value, str) or not _PATH_FIELDS.fullmatch(field):
        return value
    key, separator, path = value.rpartition("=")  # A generator's `files` can have the form `key=path`.
    if path.startswith("/") or not _exists(checkout, directory, path):
        return value
    return key + separator + posixpath.normpath(posixpath.join(base, path))


def _exists(checkout: Checkout, directory: str, relative: str) -> bool:
    path = posixpath.normpath(posixpath.join("/", directory, relative)).lstrip("/")
    return checkout.exists(path)


def _with_overrides(
    original: Mapping[str, Any], draft: Draft, source: DeclaredApplicationSource, checkout: Checkout
) -> dict[str, Any]:
    """Return the `original` kustomization with the source's overrides, applied as `kustomize edit` does."""
    options = source.kustomize or KustomizeOptions()
    directory = repository_path("", source.path)
    labels = {key: draft.substitute(value, source) for key, value in options.common_labels.items()}
    annotations = {
        key: draft.substitute(value, source) if options.common_annotations_envsubst else value
        for key, value in options.common_annotations.items()
    }
    components = [path for path in options.components if path not in _listed(original, "components")]
    if options.ignore_missing_components:
        components = [path for path in components if _exists(checkout, directory, path)]
    changes: dict[str, Any] = {
        "namePrefix": options.name_prefix,
        "nameSuffix": options.name_suffix,
        "namespace": options.namespace,
        "images": _images(original, [draft.substitute(image, source) for image in options.images]),
        "replicas": _replicas(original, options),
    }
    if annotations:
        changes["commonAnnotations"] = {**(original.get("commonAnnotations") or {}), **annotations}
    if options.patches:
        changes["patches"] = [*_listed(original, "patches"), *options.patches]
    if components:
        changes["components"] = [*_listed(original, "components"), *components]
    if labels and options.label_without_selector:
        label_entry = {"pairs": labels, "includeTemplates": options.label_include_templates}
        changes["labels"] = [*_listed(original, "labels"), label_entry]
    elif labels:
        changes["commonLabels"] = {**(original.get("commonLabels") or {}), **labels}
    return {**original, **{key: value for key, value in changes.items() if value}}


def _listed(kustomization: Mapping[str, Any], field: str) -> list[Any]:
    value = kustomization.get(field)
    return value if isinstance(value, list) else []


def _by_name(kustomization: Mapping[str, Any], field: str) -> dict[str, dict[str, Any]]:
    return {str(entry.get("name")): entry for entry in _listed(kustomization, field) if isinstance(entry, dict)}


def _replicas(original: Mapping[str, Any], options: KustomizeOptions) -> list[dict[str, Any]]:
    entries = _by_name(original, "replicas")
    for replica in options.replicas:
        if not str(replica.count).isdecimal():
            raise NotConvertible(f"The replica count of {replica.name} is not a number.", "correct it")
        entries[replica.name] = {"name": replica.name, "count": int(replica.count)}
    return list(entries.values()) if options.replicas else []


def _images(original: Mapping[str, Any], images: list[str]) -> list[dict[str, Any]]:
    """Return the kustomization's `images` with the overrides in `images`, or [] if there is no override."""
    entries = _by_name(original, "images")
    for image in images:
        name, new_name, tag, digest = _IMAGE.findall(image)[0]
        if not name:  # `api:v2` selects the image `api`, and does not rename it.
            name, new_name = new_name, ""
        previous = entries.get(name, {})
        entry = {"name": name}
        for key, part in (("newName", new_name), ("newTag", tag), ("digest", digest)):
            value = previous.get(key) if part == "*" else part  # `api=*:v2` keeps the previous `newName`.
            if value:
                entry[key] = value
        entries[name] = entry
    return [entries[name] for name in sorted(entries)] if images else []
