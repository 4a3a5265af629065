"""Keep a preview's objects in its own namespaces and hosts, and make sure that Argo CD can delete them unattended.

For the preview `pr-7`, every namespace must end with `-pr-7`, every host must contain `pr-7`, and cluster-scoped
objects such as CRDs are rejected. `PreviewScope.manifests` checks this for the rendered objects of one Release.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.kubernetes.catalog.options import SYNC_OPTIONS, split_options
from nyl.kubernetes.declared.group_releases import GroupRelease
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, DELETE_HOOKS, KindScope, Manifest, kind_of
from nyl.kubernetes.model.resources import NamespaceOwnerKind

_NAME_TEMPLATE = "{{ target.metadata.name }}"
_CONFIRMATIONS = {"Prune=confirm", "Delete=confirm"}
_PROTECTIONS = {"Prune=false", "Delete=false"}
_DESELECT = "leave its ApplicationGroup out of the target's `applicationGroupSelector`"
_ANY_HOST = "*"
_TRAEFIK_MATCHER = re.compile(r"Host(?:SNI)?\(([^)]*)\)")


class PreviewScope(Struct, frozen=True):
    """The preview that a Release is rendered for."""

    name: str
    external: tuple[str, ...]
    """The namespaces that the Release's group declares as `External`."""

    @classmethod
    def of(cls, name: str, release: GroupRelease) -> PreviewScope:
        """Return a Release's scope in the preview `name`."""
        owners = release.group.shared_namespaces.items()
        return cls(name, tuple(namespace for namespace, owner in owners if owner.kind is NamespaceOwnerKind.EXTERNAL))

    def manifests(self, manifests: Iterable[Manifest], namespaces: Iterable[str], at: Location) -> tuple[Manifest, ...]:
        """Return the objects to publish for the Release at `at`, which uses `namespaces`. Raises NYL-PREVIEW-INVALID.

        Delete hooks are omitted, because one that outlives its namespace would block the removal.
        """
        kept = tuple(_without_deletion_obstacles(each) for each in manifests if not _runs_only_on_deletion(each))
        problems = Problems()
        for namespace in namespaces:
            for error in self._namespace_errors(namespace, at):
                problems.add(error)
        problems.raise_any()  # The Release's objects would only repeat these errors.
        for manifest in kept:
            for error in (*self._scope_errors(manifest), *self._host_errors(manifest)):
                problems.add(error)
        problems.raise_any()
        return kept

    def _namespace_errors(self, namespace: str, at: Location) -> Iterator[NylError]:
        if not self._owns(namespace):
            fix = (
                f"end the namespace with `-{_NAME_TEMPLATE}`, as in the group's `destinationNamespace`, or {_DESELECT}"
            )
            yield _error(at, f"the Release uses the namespace {namespace}, which {self._does_not_belong}", fix)
        elif namespace in self.external:
            problem = f"the namespace {namespace} is `External`, so it would remain after preview {self.name}"
            yield _error(at, problem, "give it a `Release` or `Dedicated` owner in the group's `sharedNamespaces`")

    def _scope_errors(self, manifest: Manifest) -> Iterator[NylError]:
        """Reject an object outside the preview's namespaces. Argo CD checks the kinds whose scope nyl does not know."""
        kind = kind_of(manifest.value)
        metadata = _field(manifest.value, "metadata")
        namespace = metadata.get("namespace") or manifest.namespace
        subject = _describe(manifest)
        if kind == ("", "Namespace"):
            if not self._owns(str(metadata.get("name"))):
                yield _error(
                    manifest.location, f"{subject} {self._does_not_belong}", f"end its name with `-{_NAME_TEMPLATE}`"
                )
            elif protection := _protection(manifest):
                problem = f"{subject} has `{protection}`, so it would remain after preview {self.name}"
                yield _error(manifest.location, problem, "omit that annotation in previews")
        elif BUILT_IN_SCOPES.get(kind) is KindScope.CLUSTER:
            problem = f"{subject} is cluster-scoped, so preview {self.name} would share it with other environments"
            yield _error(manifest.location, problem, f"omit the object in previews, or {_DESELECT}")
        elif namespace and not self._owns(str(namespace)):
            problem = f"{subject} is in the namespace {namespace}, which {self._does_not_belong}"
            yield _error(manifest.location, problem, "remove the namespace, so that the object uses the Release's")

    def _host_errors(self, manifest: Manifest) -> Iterator[NylError]:
        for host in dict.fromkeys(map(str, _hosts(manifest.value))):
            if self.name not in host:
                served = "every host" if host == _ANY_HOST else host
                problem = f"{_describe(manifest)} serves {served}, so preview {self.name} could take others' traffic"
                yield _error(manifest.location, problem, f"set a host that contains `{_NAME_TEMPLATE}`")

    def _owns(self, namespace: str) -> bool:
        return namespace.endswith(f"-{self.name}")

    @property
    def _does_not_belong(self) -> str:
        return f"does not belong to preview {self.name}"


def without_protection(application: Manifest) -> Manifest:
    """Remove the sync options with which an Application would keep its objects, or wait for a confirmation."""
    spec = application.value["spec"]
    options = [each for each in spec["syncPolicy"]["syncOptions"] if each not in _CONFIRMATIONS | _PROTECTIONS]
    spec = {**spec, "syncPolicy": {**spec["syncPolicy"], "syncOptions": options}}
    return replace(application, value={**application.value, "spec": spec})


def _runs_only_on_deletion(manifest: Manifest) -> bool:
    # `DELETE_HOOKS` maps `argocd.argoproj.io/hook`, and then `helm.sh/hook`, to their delete events. The first
    # annotation that is set decides, because Argo CD ignores Helm's if an object has both.
    for key, deletions in DELETE_HOOKS.items():
        if events := split_options(manifest.annotation(key)):
            return deletions.issuperset(events)
    return False


def _without_deletion_obstacles(manifest: Manifest) -> Manifest:
    """Remove hook events such as `post-delete`, and sync options such as `Delete=confirm`, from the annotations."""
    for key, unwanted in {**DELETE_HOOKS, SYNC_OPTIONS: _CONFIRMATIONS}.items():
        options = split_options(manifest.annotation(key))
        if unwanted.isdisjoint(options):
            continue
        metadata = manifest.value["metadata"]
        annotations = {**metadata["annotations"], key: ",".join(each for each in options if each not in unwanted)}
        if not annotations[key]:
            del annotations[key]
        manifest = replace(manifest, value={**manifest.value, "metadata": {**metadata, "annotations": annotations}})
    return manifest


def _protection(manifest: Manifest) -> str | None:
    if manifest.annotation("helm.sh/resource-policy") == "keep":
        return "helm.sh/resource-policy: keep"
    return next((each for each in split_options(manifest.annotation(SYNC_OPTIONS)) if each in _PROTECTIONS), None)


def _hosts(value: Mapping[str, Any]) -> list[Any]:
    """Return the hosts for which an Ingress or a route receives traffic from outside its namespace."""
    spec = _field(value, "spec")
    match kind_of(value):
        case ("networking.k8s.io", "Ingress"):
            # A rule without a host, or an Ingress without rules, serves every host.
            return [_field(rule).get("host") or _ANY_HOST for rule in _items(spec, "rules") or [{}]]
        case ("gateway.networking.k8s.io", "HTTPRoute" | "GRPCRoute" | "TLSRoute"):
            # Without hostnames, a route serves every host of its parent, such as a Gateway in another namespace.
            parent_has_namespace = any(_field(parent).get("namespace") for parent in _items(spec, "parentRefs"))
            return _items(spec, "hostnames") or ([_ANY_HOST] if parent_has_namespace else [])
        case ("route.openshift.io", "Route"):
            return [spec["host"]] if spec.get("host") else []
        case ("networking.istio.io", "VirtualService"):
            # The gateway `mesh` stands for traffic within the service mesh.
            return _items(spec, "hosts") if any(each != "mesh" for each in _items(spec, "gateways")) else []
        case ("traefik.io", "IngressRoute" | "IngressRouteTCP"):
            return [host for route in _items(spec, "routes") for host in _traefik_hosts(_field(route).get("match"))]
    return []


def _traefik_hosts(rule: object) -> list[str]:
    """Return the hosts in a rule such as "Host(`a.com`) || Host(`b.com`)". A rule that has none serves every host."""
    argument_lists = _TRAEFIK_MATCHER.findall(str(rule)) or [_ANY_HOST]
    return [host.strip('`" ') for arguments in argument_lists for host in arguments.split(",")]


def _field(value: Any, key: str | None = None) -> Mapping[str, Any]:
    """Return a mapping or its field. Any other value counts as empty, because only the API server validates it."""
    found = value if key is None else value.get(key)
    return found if isinstance(found, Mapping) else {}


def _items(value: Mapping[str, Any], key: str) -> list[Any]:
    found = value.get(key)
    return found if isinstance(found, list) else []


def _describe(manifest: Manifest) -> str:
    metadata = _field(manifest.value, "metadata")
    template = f" (from {manifest.helm_source})" if manifest.helm_source else ""
    return f"{manifest.value['kind']} {metadata.get('name') or metadata.get('generateName')}{template}"


def _error(location: Location, problem: str, fix: str) -> NylError:
    return NylError(Code.PREVIEW_INVALID, f"{location}: {problem}.", fix, location=location)
