"""Write the YAML of the Releases and groups from which nyl generates the same Argo CD Applications as before.

Each Application becomes a Release, built as a `Draft`. A group (ApplicationGroup) has the settings that its Releases
share, such as the sync policy. A setting of one Application, such as `ignoreDifferences`, goes in the Release's
`applicationOverride`, which the group must allow.

The caller groups Applications with equal `group_settings`, completes each group with `group_spec`, and then calls
`group_text` and `release_text`.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from nyl.adoption.argocd.applications import Application, NotConvertible
from nyl.adoption.argocd.drafts import Draft, ReviewNote
from nyl.core.schemas import Validator
from nyl.core.yaml.writer import write
from nyl.kubernetes.catalog.applications import finalizers
from nyl.kubernetes.catalog.options import merged_options
from nyl.kubernetes.model.resources import ApplicationDeletionPolicy, ResourcePolicy, SyncDefaults
from nyl.project.parsing.kind_schemas import resource_spec_schema
from nyl.project.parsing.template_tags import has_template_tags

_CASCADE = finalizers(ApplicationDeletionPolicy.FOREGROUND)[0]
_DELETION_POLICIES = {_CASCADE: None, f"{_CASCADE}/foreground": None, f"{_CASCADE}/background": "Background"}
"""The `applicationDeletionPolicy` for each finalizer. None omits the field, whose default is `Foreground`."""
_HOOK_FINALIZERS = ("pre-delete-finalizer.argocd.argoproj.io", "post-delete-finalizer.argocd.argoproj.io")
_GENERATED_KEY = re.compile(
    r"argocd\.argoproj\.io/(tracking-id|installation-id|instance|refresh|hydrate|deletion-approved)"
    r"|notified\.notifications\.argoproj\.io|(kubectl\.kubernetes\.io|meta\.helm\.sh)/.*|app\.kubernetes\.io/instance"
)
"""Labels and annotations that are not copied. They record a tool's state, or the Application's previous owner.

A parent Application that still found its tracking label or annotation would prune the Application.
"""
_GENERATE_PATHS = "argocd.argoproj.io/manifest-generate-paths"
"""This annotation is not copied either, because its paths are not on the branch to which nyl publishes.

With the annotation, Argo CD 3.4.3 can also sync a change without running its hooks.
"""
_PLAIN = re.compile(r"[A-Za-z/][\w./=@+-]*(:[\w/][\w./=@+-]*)*", re.ASCII)
"""A string that needs no quotes inside `{...}` or `[...]`, such as `nginx:1.27`."""
_WIDTH = 120


def group_settings(application: Application, argocd_namespace: str) -> dict[str, Any]:
    """Return the settings that only a group can have. Raises NotConvertible for an invalid sync policy."""
    metadata = application.metadata
    policy = application.spec.sync_policy
    if Validator(resource_spec_schema("ApplicationGroup")).problems({"syncPolicy": policy}):
        fix = "compare it with `nyl schema ApplicationGroup`"
        raise NotConvertible("Its `syncPolicy` has an invalid or unsupported field.", fix)
    options = sorted(merged_options((), policy.get("syncOptions", [])))
    deletion_policies = (_DELETION_POLICIES[name] for name in metadata.finalizers if name in _DELETION_POLICIES)
    settings = {
        "applicationNamespace": metadata.namespace if metadata.namespace != argocd_namespace else None,
        "applicationDeletionPolicy": next(deletion_policies, "Orphan"),
        "syncDefaults": SyncDefaults.ARGOCD.value,
        "syncPolicy": {key: value for key, value in {**policy, "syncOptions": options}.items() if value != []},
        # If nyl generated the Namespace, it would be a new object that Argo CD can prune. Argo CD's own sync option
        # `CreateNamespace=true` still works.
        "namespace": {"create": False, "policy": ResourcePolicy.RETAIN.value},
    }
    return {key: value for key, value in settings.items() if value}


def metadata_reviews(application: Application) -> Iterator[ReviewNote]:
    """Yield a note for each of the Application's own settings that its Release does not reproduce."""
    metadata = application.metadata
    if not application.spec.destination.namespace:
        yield ReviewNote("It has no destination namespace, so the Release uses `default`.", "change it if necessary")
    if any(key.startswith("argocd-image-updater.argoproj.io/") for key in metadata.annotations):
        problem = "Argo CD Image Updater cannot change the images in a rendered tree."
        yield ReviewNote(problem, "make the images Release inputs, and remove the annotations", disables=True)
    for name in metadata.finalizers:
        if name not in _DELETION_POLICIES and not name.startswith(_HOOK_FINALIZERS):
            yield ReviewNote(f"The finalizer {name} is not kept.", "check whether its controller adds it again")


def group_spec(settings: Mapping[str, Any], drafts: Sequence[Draft]) -> dict[str, Any]:
    """Complete a group's settings with the metadata that its Applications share and the overrides that they need."""
    spec = dict(settings)
    for field in ("labels", "annotations"):
        first, *others = (_kept_metadata(draft.application)[field] for draft in drafts)
        shared = {key: value for key, value in first.items() if all(item.get(key) == value for item in others)}
        if shared:
            spec[field] = shared
    overrides = [_application_override(draft.application, spec) for draft in drafts]
    # For example, `metadata.labels` and `spec.ignoreDifferences`.
    paths = {f"{part}.{field}" for override in overrides for part, fields in override.items() for field in fields}
    if paths:
        allowed = sorted(f"{path}.*" if path.startswith("metadata.") else path for path in paths)
        spec["releaseCustomization"] = {"allowedPaths": allowed}
    return spec


def group_text(group: Mapping[str, Any], drafts: Sequence[Draft]) -> str:
    """Return a group's YAML. Its `source.exclude` lists the Releases that are disabled until their review.

    `group` is the whole document. Its last key must be `spec`, because `source` and its comment are appended as text.
    """
    excluded = ", ".join(f"/{draft.name}.yaml" for draft in drafts if not draft.enabled)
    source = f"  source:\n    exclude: [{excluded}]  # Remove a Release from this list after its review.\n"
    return documents_text([group]) + (source if excluded else "")


def release_text(draft: Draft, group: Mapping[str, Any]) -> str:
    """Return the YAML of a Release's file. `group` is the spec of its group."""
    override = _application_override(draft.application, group)
    fields = {
        "includeRaw": draft.includes,
        "additionalNamespaces": draft.namespaces,
        "argocd": {"applicationOverride": override} if override else None,
    }
    metadata = {"name": draft.name, "namespace": draft.application.namespace}
    release: dict[str, Any] = {"apiVersion": "k8s.nyl/v1", "kind": "Release", "metadata": metadata}
    if spec := {key: value for key, value in fields.items() if value}:
        release["spec"] = spec
    return documents_text([release, *draft.documents])


def documents_text(documents: Iterable[Mapping[str, Any]]) -> str:
    """Return compact YAML. Template tags such as `{{` are escaped, so that nyl does not evaluate them later."""
    return "---\n".join("".join(f"{line}\n" for line in _block_lines(document, 0)) for document in documents)


def _kept_metadata(application: Application) -> dict[str, dict[str, str]]:
    labels = _without_generated_keys(application.metadata.labels)
    annotations = _without_generated_keys(application.metadata.annotations)
    annotations.pop(_GENERATE_PATHS, None)
    return {"labels": labels, "annotations": annotations}


def _without_generated_keys(values: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in values.items() if not _GENERATED_KEY.fullmatch(key)}


def _application_override(application: Application, group: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Return the Application's `metadata` and `spec` fields that the spec of its `group` does not provide."""
    metadata = {}
    for field, values in _kept_metadata(application).items():
        unshared = {key: value for key, value in values.items() if key not in group.get(field, ())}
        if unshared:
            metadata[field] = unshared
    fields = {
        "ignoreDifferences": application.spec.ignore_differences or None,
        "info": application.spec.info or None,
        "revisionHistoryLimit": application.spec.revision_history_limit,
    }
    spec = {key: value for key, value in fields.items() if value is not None}
    override: dict[str, dict[str, Any]] = {"metadata": metadata, "spec": spec}
    return {part: value for part, value in override.items() if value}


def _block_lines(mapping: Mapping[str, Any], indent: int) -> Iterator[str]:
    """Yield one line per key, and several for a collection that is too long or is the document's `spec`."""
    for key, value in mapping.items():
        head = f"{' ' * indent}{_flow_style(key)}:"
        flow = _flow_style(value)
        is_document_spec = indent == 0 and key == "spec"
        prefers_block = is_document_spec or len(head) + len(flow) >= _WIDTH
        has_items = isinstance(value, Mapping | list) and bool(value)
        if not (prefers_block and has_items):
            yield f"{head} {flow}"
        elif isinstance(value, Mapping):
            yield from (head, *_block_lines(value, indent + 2))
        else:
            yield from (head, *(f"{' ' * indent}- {_flow_style(item)}" for item in value))


def _flow_style(value: Any) -> str:
    """Return a value as YAML on one line, such as `{name: api, ports: [80]}`."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{_flow_style(key)}: {_flow_style(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_flow_style, value))}]"
    text = write(value).strip()
    if not isinstance(value, str) or (text == value and _PLAIN.fullmatch(value)):
        return text
    quoted = json.dumps(value, ensure_ascii=not value.isprintable())
    # `{{` becomes `\x7B{`. YAML reads the escape as a brace, but the template engine no longer sees a tag.
    return re.sub(r"\{(?=[{%#])", r"\\x7B", quoted) if has_template_tags(quoted) else quoted
