"""Predict whether Argo CD rejects an Application because its AppProject does not permit what it deploys.

For example, a project without a `clusterResourceWhitelist` forbids an Application that contains a Namespace.
`violations` checks one Application, and `permission_warnings` all those that nyl generates for a DeploymentTarget.
A violation is only a warning, because Argo CD's global projects can grant permissions that nyl cannot see.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.kubernetes.model.manifests import Manifest, ObjectIdentity

_ArgoSpec = Mapping[str, Any]
_DEFAULT_PROJECT: _ArgoSpec = {
    "sourceRepos": ["*"],
    "destinations": [{"server": "*", "namespace": "*"}],
    "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
}
"""The spec of the AppProject `default`, as Argo CD installs it."""


def permission_warnings(
    catalog: Collection[Manifest], argocd_namespace: str, objects_in: Callable[[str], Iterable[ObjectIdentity]]
) -> Iterator[Diagnostic]:
    """Warn about each Application in `catalog`, the generated Argo CD objects, that its AppProject forbids.

    An Application is skipped if its project is neither in `catalog` nor `default`. `objects_in` lists the objects under
    an Application's source path. An object without a namespace is treated as cluster-scoped.
    """
    project_specs = {"default": _DEFAULT_PROJECT}
    origins = {"default": "as installed by Argo CD"}
    for manifest in catalog:
        if manifest.value["kind"] == "AppProject" and isinstance(manifest.value["spec"], Mapping):
            project_specs[manifest.identity.name] = manifest.value["spec"]
            origins[manifest.identity.name] = str(manifest.location)
    for manifest in catalog:
        spec = manifest.value["spec"]
        if manifest.value["kind"] != "Application" or spec["project"] not in project_specs:
            continue
        project = project_specs[spec["project"]]
        origin = origins[spec["project"]]
        permits_all_objects = project is _DEFAULT_PROJECT
        objects = () if permits_all_objects else objects_in(spec["source"]["path"])
        field_by_violation = dict(violations(project, manifest, argocd_namespace, list(objects)))
        if field_by_violation:
            fields = ", ".join(f"`{field}`" for field in dict.fromkeys(field_by_violation.values()))
            yield Diagnostic(
                Code.ARGOCD_REJECTS,
                f"{manifest.location}: AppProject {spec['project']} ({origin}) does not permit Application "
                f"{manifest.identity.name} to use {', '.join(field_by_violation)}.",
                f"change the project's {fields} through the group's `spec.projectTemplate` or `spec.projectRef`",
                Severity.WARNING,
                location=manifest.location,
            )


def violations(
    project: _ArgoSpec, application: Manifest, argocd_namespace: str, objects: Collection[ObjectIdentity]
) -> Iterator[tuple[str, str]]:
    """Yield everything that an AppProject's spec forbids the Application to use, with the field that forbids it.

    An example is `("kind Namespace", "clusterResourceWhitelist")`.
    """
    spec = application.value["spec"]
    source_namespace = application.identity.namespace
    is_outside_argocd = source_namespace != argocd_namespace
    if is_outside_argocd and not _permits(_entries(project, "sourceNamespaces", str), source_namespace):
        yield f"source namespace {source_namespace}", "sourceNamespaces"
    url = spec["source"]["repoURL"]
    url_patterns = [_normalized_url(pattern) for pattern in _entries(project, "sourceRepos", str)]
    if not _permits(url_patterns, _normalized_url(url)):
        yield "the publication repository", "sourceRepos"
    destination = spec["destination"]
    entries = [entry for entry in _entries(project, "destinations", Mapping) if _may_be_cluster(entry, destination)]
    namespaces = [str(entry.get("namespace", "")) for entry in entries]
    for namespace in sorted({destination["namespace"], *(obj.namespace for obj in objects)} - {""}):
        if not _permits(namespaces, namespace):
            yield f"namespace {namespace} on {destination.get('server') or destination['name']}", "destinations"
    for obj in objects:
        if field := _denying_list(project, obj):
            yield f"kind {obj.kind}.{obj.group}".rstrip("."), field


def _permits(patterns: Collection[str], value: str) -> bool:
    """Check whether an AppProject's patterns permit a value. `!glob` denies its matches and permits the rest.

    nyl does not evaluate `/regex/` and `{a,b}`, with or without `!`, and assumes that they permit the value.
    """
    denials = [pattern[1:] for pattern in patterns if pattern.startswith("!")]
    if denials:
        return not any(fnmatchcase(value, pattern) for pattern in denials)
    has_unsupported_syntax = any(pattern.startswith("/") or "{" in pattern for pattern in patterns)
    return has_unsupported_syntax or any(fnmatchcase(value, pattern) for pattern in patterns)


def _entries(project: _ArgoSpec, field: str, entry_type: type) -> list[Any]:
    """Return a list field's well-formed entries. An AppProjectDefinition's manifest has no schema."""
    value = project.get(field)
    return [entry for entry in value if isinstance(entry, entry_type)] if isinstance(value, list) else []


def _normalized_url(url: str) -> str:
    return url.lower().replace("ssh://", "").replace(":", "/").removesuffix(".git")


def _may_be_cluster(entry: _ArgoSpec, destination: _ArgoSpec) -> bool:
    """Check whether an entry of the project's `destinations` may refer to the Application's cluster.

    If one has a `name` and the other a `server`, they are assumed to match, because only Argo CD can compare them.
    """
    return any(
        key not in destination or _permits([str(entry[key])], destination[key])
        for key in ("server", "name")
        if entry.get(key)
    )


def _denying_list(project: _ArgoSpec, obj: ObjectIdentity) -> str | None:
    """Return the whitelist or blacklist field that forbids the object, if any."""
    scope = "namespace" if obj.namespace else "cluster"
    whitelist = f"{scope}ResourceWhitelist"
    blacklist = f"{scope}ResourceBlacklist"
    # Without a whitelist, Argo CD permits all namespaced kinds, but no cluster-scoped ones.
    is_unrestricted = obj.namespace and project.get(whitelist) is None
    if not (is_unrestricted or _is_listed(project, whitelist, obj)):
        return whitelist
    return blacklist if _is_listed(project, blacklist, obj) else None


def _is_listed(project: _ArgoSpec, field: str, obj: ObjectIdentity) -> bool:
    for entry in _entries(project, field, Mapping):
        group = str(entry.get("group") or "")
        kind = str(entry.get("kind"))
        name = str(entry.get("name") or "*")
        if fnmatchcase(obj.group, group) and fnmatchcase(obj.kind, kind) and fnmatchcase(obj.name, name):
            return True
    return False
