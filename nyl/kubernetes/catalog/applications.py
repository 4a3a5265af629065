"""Generate the catalog: the Argo CD Applications and AppProjects that deploy a target's rendered manifests.

A target publishes groups of Releases to a Git branch, for one cluster. The catalog is a directory on that branch with:

- an `application` for each Release, named by `ApplicationNames`, which syncs the Release's directory;
- a `namespace_application` for each Namespace whose owner is `Dedicated`, and thus not a Release;
- an `app_project` for each group whose AppProject nyl manages;
- the `catalog_application`, a parent that syncs the catalog directory, including its own manifest.

The caller applies each Release's overrides, and then `with_matching_diff` if the group defaults to server-side apply.
Finally, `unique_objects` removes duplicates, such as an AppProject that two groups share.
"""

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.kubernetes.model.layout import CATALOG_FOLDER, dedicated_folder, release_folder
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity
from nyl.kubernetes.model.resources import (
    ApplicationDeletionPolicy,
    ApplicationGroup,
    AppProjectDefinition,
    ArgoCDInstance,
    Cluster,
    DeploymentTarget,
    Destination,
    ProjectManagement,
    ProjectTemplate,
    ReleaseDocument,
    ResourcePolicy,
    SyncDefaults,
)

if TYPE_CHECKING:
    from nyl.project.templating.jinja import TemplateEngine

_API_VERSION = "argoproj.io/v1alpha1"
ANNOTATION = "argocd.argoproj.io/sync-options"
"""The annotation that sets sync options, such as `Prune=false`, on an individual resource."""
COMPARE_OPTIONS = "argocd.argoproj.io/compare-options"
DEFAULT_SYNC_OPTIONS = ("ApplyOutOfSyncOnly=true", "ServerSideApply=true")
"""Default options of a catalog Application, and of a group that does not set `syncDefaults`."""
_SYNC_OPTIONS = {
    SyncDefaults.SERVER_SIDE: DEFAULT_SYNC_OPTIONS,
    # These are Argo CD's defaults. They are written out so that `syncPolicy` is never empty: Argo CD would delete the
    # empty field from the live Application, which would leave the catalog OutOfSync.
    SyncDefaults.ARGOCD: ("ApplyOutOfSyncOnly=false", "ServerSideApply=false"),
}
_IGNORED_GENERATIONS = {
    "group": "*",
    "kind": "*",
    "jsonPointers": ["/metadata/generation", "/metadata/annotations/deprecated.daemonset.template.generation"],
}
"""An `ignoreDifferences` rule for Applications that Argo CD compares with a server-side dry run.

The dry run increments an object's generation for any difference. Without this rule, even a field that the user ignores
would leave the Application OutOfSync.
"""
_FINALIZER = "resources-finalizer.argocd.argoproj.io"
_POLICY_OPTION_VALUES = {ResourcePolicy.CONFIRM: "confirm", ResourcePolicy.RETAIN: "false"}
_FINALIZERS = {
    ApplicationDeletionPolicy.FOREGROUND: [_FINALIZER],
    ApplicationDeletionPolicy.BACKGROUND: [f"{_FINALIZER}/background"],
    ApplicationDeletionPolicy.ORPHAN: [],
}
_NAMESPACE_KIND = {"group": "", "kind": "Namespace"}
_NAME = re.compile(r"(?=.{1,253}\Z)[a-z0-9](?:[-a-z0-9]*[a-z0-9])?(?:\.[a-z0-9](?:[-a-z0-9]*[a-z0-9])?)*")
_AUTOMATED = {"automated": {"prune": True, "selfHeal": True}}


class CatalogContext(Struct, frozen=True):
    """The target settings needed to generate Applications."""

    target: DeploymentTarget
    cluster: Cluster
    """The destination cluster."""
    argocd: ArgoCDInstance
    argocd_cluster: Cluster
    """The cluster that runs Argo CD."""
    repository: str
    """The URL that Argo CD reads the published tree from."""
    values: Mapping[str, Any]
    """The target's values merged over its Cluster's values."""
    projects: Mapping[str, AppProjectDefinition]

    def published(self, folder: str) -> dict[str, Any]:
        """Return an Application source that recursively syncs a directory of the published tree."""
        publication = self.target.publication
        return {
            "repoURL": self.repository,
            "targetRevision": publication.revision,
            "path": "/".join(filter(None, (publication.prefix, folder))),
            "directory": {"recurse": True},
        }


def application(
    context: CatalogContext, group: ApplicationGroup, release: ReleaseDocument, name: str, namespace: str
) -> Manifest:
    """Build the Application that syncs a Release's directory to `namespace`, before any override."""
    folder = release_folder(group.output_path, release.name)
    origin = f"Release {group.name}/{release.name}"
    metadata, spec = _metadata_and_spec(context, group, name, folder, namespace)
    return synthesized("Application", metadata, spec, origin, release.location)


def namespace_application(context: CatalogContext, group: ApplicationGroup, namespace: str) -> Manifest:
    """Build a `Dedicated` Namespace's Application with the group's policies. Raises NYL-RESOURCE-INVALID."""
    subject = f"the Application of Namespace {namespace}"
    name = checked_name(f"{context.target.name}-namespace-{namespace}", subject, group.location)
    metadata, spec = _metadata_and_spec(context, group, name, dedicated_folder(namespace), namespace)
    return synthesized("Application", metadata, spec, f"Namespace {namespace}", group.location)


def _metadata_and_spec(
    context: CatalogContext, group: ApplicationGroup, name: str, folder: str, namespace: str
) -> tuple[dict[str, Any], dict[str, Any]]:
    metadata = {
        "name": name,
        "namespace": group.application_namespace or context.argocd.namespace,
        "labels": dict(group.application_labels),
        "annotations": dict(group.application_annotations),
        "finalizers": finalizers(group.deletion_policy),
    }
    spec = {
        "project": project_name(context, group),
        "source": context.published(folder),
        "destination": {**destination(context.cluster.destination), "namespace": namespace},
        "syncPolicy": _sync_policy(group.sync_policy, group.sync_defaults),
    }
    return metadata, spec


def _sync_policy(declared: Mapping[str, Any], defaults: SyncDefaults = SyncDefaults.SERVER_SIDE) -> dict[str, Any]:
    """Add the default sync options to a declared sync policy."""
    return {**declared, "syncOptions": merged_options(_SYNC_OPTIONS[defaults], declared.get("syncOptions") or ())}


def catalog_application(context: CatalogContext) -> Manifest | None:
    """Build the parent Application, which syncs the catalog including itself. Return None if it is disabled.

    Target settings override the instance defaults per key; labels and annotations are merged. Raises
    NYL-RESOURCE-INVALID for an invalid name.
    """
    target = context.target
    argocd = context.argocd
    settings = _catalog_settings(target, argocd)
    name = catalog_name(target, argocd)
    if name is None:
        return None
    prune_policy = ResourcePolicy(settings.get("selfPrunePolicy", ResourcePolicy.CONFIRM))
    # `Orphan` adds no finalizer. This Application is one of its own resources, so with a finalizer, deleting it would
    # delete every workload and then wait for its own deletion.
    deletion = ApplicationDeletionPolicy(settings.get("applicationDeletionPolicy", ApplicationDeletionPolicy.ORPHAN))
    metadata = {
        "name": checked_name(name, f"the catalog Application of DeploymentTarget {target.name}", target.location),
        "namespace": argocd.namespace,
        "labels": _merge_field("labels", argocd.catalog_defaults, target.catalog),
        "annotations": with_options(
            _merge_field("annotations", argocd.catalog_defaults, target.catalog), policy_options(Prune=prune_policy)
        ),
        "finalizers": finalizers(deletion),
    }
    spec = {
        "project": settings.get("project") or "default",
        "source": context.published(CATALOG_FOLDER),
        "destination": {**destination(context.argocd_cluster.destination), "namespace": argocd.namespace},
        "syncPolicy": _sync_policy(settings.get("syncPolicy", _AUTOMATED) or {}),
    }
    return synthesized("Application", metadata, spec, f"the catalog of DeploymentTarget {target.name}", target.location)


def catalog_name(target: DeploymentTarget, argocd: ArgoCDInstance) -> str | None:
    """Return the catalog Application's name, or None if it is disabled."""
    settings = _catalog_settings(target, argocd)
    return str(settings.get("name") or f"{target.name}-catalog") if settings.get("enabled", True) else None


def catalog_prunes(target: DeploymentTarget, argocd: ArgoCDInstance) -> bool:
    """Check whether the catalog Application is enabled and prunes automatically."""
    settings = _catalog_settings(target, argocd)
    automated = (settings.get("syncPolicy", _AUTOMATED) or {}).get("automated") or {}
    return bool(settings.get("enabled", True) and automated.get("prune") and automated.get("enabled", True))


def _catalog_settings(target: DeploymentTarget, argocd: ArgoCDInstance) -> dict[str, Any]:
    return {**argocd.catalog_defaults, **target.catalog}


def _merge_field(field: str, defaults: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, str]:
    return {**(defaults.get(field) or {}), **(overrides.get(field) or {})}


def app_project(context: CatalogContext, group: ApplicationGroup) -> Manifest | None:
    """Build a group's AppProject, or return None if it is managed outside nyl or is Argo CD's `default`.

    Raises NYL-RESOURCE-INVALID if `projectTemplate` allows no namespace, or if `projectRef` refers to a definition that
    is unknown or is not an AppProject in Argo CD's namespace.
    """
    if context.target.copy_of:  # The target is a preview's copy. An administrator creates the previews' AppProject.
        return None
    if group.project_template is not None:
        return _project_from_template(context, group, group.project_template)
    if group.project_ref is None:
        return None
    definition = _definition(context, group)
    return (
        _project_from_definition(context, definition) if definition.management is ProjectManagement.RENDERED else None
    )


def project_name(context: CatalogContext, group: ApplicationGroup) -> str:
    """Return the name of a group's AppProject. Raises NYL-RESOURCE-INVALID for an unknown `projectRef`."""
    if context.target.copy_of:  # Previews share an AppProject, named after the target of which they are copies.
        return context.target.copy_of
    if group.project_template is not None:
        return group.project_template.name
    return _defined_name(_definition(context, group)) if group.project_ref is not None else "default"


def _project_from_template(context: CatalogContext, group: ApplicationGroup, template: ProjectTemplate) -> Manifest:
    group_namespace = (group.destination_namespace,) if group.destination_namespace else ()
    namespaces = _unique((*template.destination_namespaces, *group_namespace))
    if not namespaces:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"`spec.projectTemplate` of ApplicationGroup {group.name} allows no namespace, so Argo CD would reject "
            "all its Applications.",
            "set `spec.projectTemplate.destinationNamespaces` or `spec.destinationNamespace`",
            location=group.location,
        )
    cluster = destination(context.cluster.destination)
    generated_kinds = (_NAMESPACE_KIND,) if group.namespace.create else ()
    source_namespaces = template.source_namespaces
    if source_namespaces is None:
        source_namespaces = (group.application_namespace or context.argocd.namespace,)
    spec: dict[str, Any] = {
        "sourceRepos": [context.repository],
        **({"sourceNamespaces": list(source_namespaces)} if source_namespaces else {}),
        "destinations": [{**cluster, "namespace": namespace} for namespace in namespaces],
        "clusterResourceWhitelist": _unique((*template.cluster_resource_whitelist, *generated_kinds)),
    }
    if template.namespace_resource_whitelist is not None:
        spec["namespaceResourceWhitelist"] = list(template.namespace_resource_whitelist)
    metadata = {"name": template.name, "namespace": context.argocd.namespace, "finalizers": template.finalizers}
    return _project_with_finalizer(metadata, spec, f"ApplicationGroup {group.name}", group.location)


def _project_from_definition(context: CatalogContext, definition: AppProjectDefinition) -> Manifest:
    manifest = definition.manifest
    declared = manifest.get("metadata") or {}
    namespace = context.argocd.namespace
    expected = {"apiVersion": _API_VERSION, "kind": "AppProject"}
    mismatches = [
        f"its {field} is {manifest[field]}, not {value}"
        for field, value in expected.items()
        if manifest.get(field, value) != value
    ]
    if declared.get("namespace", namespace) != namespace:
        mismatches.append(f"its namespace is {declared['namespace']}, but Argo CD runs in {namespace}")
    if mismatches:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"The manifest of AppProjectDefinition {definition.name} is not a valid AppProject for ArgoCDInstance "
            f"{context.argocd.name}: {', '.join(mismatches)}.",
            "correct `spec.manifest`",
            location=definition.location,
        )
    metadata = {**declared, "name": _defined_name(definition), "namespace": namespace}
    return _project_with_finalizer(
        metadata, manifest.get("spec") or {}, f"AppProjectDefinition {definition.name}", definition.location
    )


def _project_with_finalizer(
    metadata: Mapping[str, Any], spec: Mapping[str, Any], origin: str, at: Location
) -> Manifest:
    """Build an AppProject whose deletion waits for its Applications. Argo CD needs the project to delete them."""
    kept = _unique((*(metadata.get("finalizers") or ()), _FINALIZER))
    return synthesized("AppProject", {**metadata, "finalizers": kept}, spec, origin, at)


def _definition(context: CatalogContext, group: ApplicationGroup) -> AppProjectDefinition:
    definition = context.projects.get(group.project_ref or "")
    if definition is None:
        raise NylError(
            Code.RESOURCE_INVALID,
            f"`spec.projectRef` of ApplicationGroup {group.name} refers to unknown AppProjectDefinition "
            f"{group.project_ref}.",
            "add the AppProjectDefinition, or correct the reference",
            location=group.location,
        )
    return definition


def _defined_name(definition: AppProjectDefinition) -> str:
    metadata: Mapping[str, Any] = definition.manifest.get("metadata") or {}
    return str(metadata.get("name") or definition.name)


def destination(cluster: Destination) -> dict[str, str]:
    """Return the Argo CD `destination` fields for a cluster."""
    return {"server": cluster.server} if cluster.server is not None else {"name": cluster.name or ""}


def synthesized(kind: str, metadata: Mapping[str, Any], spec: Mapping[str, Any], origin: str, at: Location) -> Manifest:
    """Build an Argo CD object without empty metadata fields. `origin` appears in a comment in the published file."""
    value = {
        "apiVersion": _API_VERSION,
        "kind": kind,
        "metadata": {key: item for key, item in metadata.items() if item},
        "spec": spec,
    }
    return Manifest(value, (f"synthesized {kind} of {origin}",), at)


def unique_objects(manifests: Iterable[Manifest]) -> tuple[list[Manifest], list[NylError]]:
    """Deduplicate catalog objects, and return an error for each name with conflicting contents."""
    by_identity: dict[ObjectIdentity, Manifest] = {}
    problems = []
    for manifest in manifests:
        first = by_identity.setdefault(manifest.identity, manifest)
        if first.value != manifest.value:
            problems.append(_conflict(first, manifest))
    return list(by_identity.values()), problems


def _conflict(first: Manifest, second: Manifest) -> NylError:
    return NylError(
        Code.CATALOG_CONFLICT,
        f"{first.identity} is generated twice with different contents: {_origin(first)} and {_origin(second)}.",
        "rename one of them, for example with `spec.applicationNameTemplate` in its ApplicationGroup",
        location=second.location,
    )


def _origin(manifest: Manifest) -> str:
    return f"{manifest.provenance[0]} ({manifest.location})"


def merged_options(options: Iterable[str], others: Iterable[str]) -> list[str]:
    """Merge `Name=value` options in order. One in `others` replaces one in `options` with the same name."""
    by_key = {_option_name(option): option for option in options}
    by_key |= {_option_name(option): option for option in others}
    return list(by_key.values())


def _option_name(option: str) -> str:
    return option.partition("=")[0].strip()


def finalizers(policy: ApplicationDeletionPolicy) -> list[str]:
    """Return the Application finalizers that implement a deletion policy."""
    return list(_FINALIZERS[policy])


def policy_options(**policies: ResourcePolicy) -> list[str]:
    """Convert policies to sync options: `Prune=ResourcePolicy.CONFIRM` becomes `["Prune=confirm"]`."""
    return [
        f"{name}={_POLICY_OPTION_VALUES[policy]}"
        for name, policy in policies.items()
        if policy in _POLICY_OPTION_VALUES
    ]


def with_options(annotations: Mapping[str, str], options: Iterable[str], key: str = ANNOTATION) -> dict[str, str]:
    """Add options to one of a resource's annotations. Existing options take precedence."""
    text = ",".join(merged_options(options, split_options(annotations.get(key, ""))))
    return {**annotations, key: text} if text else dict(annotations)


def split_options(annotation: object) -> list[str]:
    """Split the value of an annotation that is a comma-separated list."""
    return [option.strip() for option in str(annotation).split(",") if option.strip()]


def with_matching_diff(application: Manifest) -> Manifest:
    """Turn on Argo CD's server-side diff for an Application that uses server-side apply.

    Argo CD then compares each live object with a dry run of the apply. Its local diff would report defaults inside
    lists, such as those of `volumeClaimTemplates`, as OutOfSync forever. Compare options that the Application already
    has take precedence.
    """
    metadata = application.value["metadata"]
    spec = application.value["spec"]
    if "ServerSideApply=true" not in spec["syncPolicy"]["syncOptions"]:
        return application
    rules = spec.get("ignoreDifferences") or []
    options = [
        # A `managedFieldsManagers` rule needs the local diff. Argo CD drops the ignored manager's fields from the live
        # object but not from the dry run, so the two would differ.
        "ServerSideDiff=false" if _ignores_managers(rules) else "ServerSideDiff=true",
        # Without this option, Argo CD attributes every field that the manifest does not set to a webhook, and ignores
        # it. If you removed a field that has a default, Argo CD would see no difference and never apply the removal.
        "IncludeMutationWebhook=true",
    ]
    metadata = {**metadata, "annotations": with_options(metadata.get("annotations") or {}, options, COMPARE_OPTIONS)}
    if isinstance(rules, list):
        spec = {**spec, "ignoreDifferences": _unique((*rules, _IGNORED_GENERATIONS))}
    return replace(application, value={**application.value, "metadata": metadata, "spec": spec})


def _ignores_managers(rules: object) -> bool:
    """Check whether `ignoreDifferences` selects fields by manager. A Release's override may set it to any type."""
    if not isinstance(rules, list):
        return False
    return any(isinstance(rule, Mapping) and rule.get("managedFieldsManagers") for rule in rules)


class ApplicationNames:
    """Generates a target's Application names. `context` has the `values`, `cluster` and `target` variables."""

    def __init__(self, context: Mapping[str, Any]) -> None:
        self._context = context
        self._engine: TemplateEngine | None = None

    def of(self, group: ApplicationGroup, release: ReleaseDocument) -> str:
        """Return the rendered `applicationNameTemplate`, or else the Release name.

        The template also receives `release` and `group`. Raises NYL-TEMPLATE-INVALID and NYL-RESOURCE-INVALID.
        """
        template = group.application_name_template
        name = release.name if template is None else self._render(template, group, release).strip()
        return checked_name(name, f"the Application of Release {group.name}/{release.name}", release.location)

    def _render(self, template: str, group: ApplicationGroup, release: ReleaseDocument) -> str:
        from nyl.project.templating.jinja import TemplateEngine, TemplateFailed, TemplateRules

        if self._engine is None:
            names = "`values`, `release`, `group`, `cluster` and `target`"
            self._engine = TemplateEngine(TemplateRules("the target's `values`", names))
        try:
            return str(self._engine.at(self._variables(group, release)).render(template))
        except TemplateFailed as error:
            raise NylError(
                Code.TEMPLATE_INVALID,
                f"{group.location}: cannot render `spec.applicationNameTemplate` of ApplicationGroup {group.name} for "
                f"Release {release.name}: {error.reason}.",
                error.fix,
                location=group.location,
            ) from None

    def _variables(self, group: ApplicationGroup, release: ReleaseDocument) -> dict[str, Any]:
        metadata = release.document.get("metadata") or {"name": release.name, "namespace": release.namespace}
        return {
            **self._context,
            "release": {"name": release.name, "namespace": release.namespace, "metadata": metadata},
            "group": {"name": group.name, "metadata": {"name": group.name, "labels": group.labels}},
        }


def checked_name(name: str, what: str, location: Location | None) -> str:
    """Return the name if it is a valid Kubernetes object name. Raises NYL-RESOURCE-INVALID."""
    if _NAME.fullmatch(name):
        return name
    raise NylError(
        Code.RESOURCE_INVALID,
        f"The name {name!r} of {what} is not a valid Kubernetes name.",
        "use at most 253 lowercase letters, digits, dots and hyphens",
        location=location,
    )


def _unique(items: Iterable[Any]) -> list[Any]:
    unique: list[Any] = []
    for item in items:
        if item not in unique:
            unique.append(item)
    return unique
