"""Parse the documents that a Release expands, and define the context and result of an expansion.

To expand a document is to replace it with the Kubernetes objects that it describes. `expandable` parses a document of
the Release's files (its "bundle") into a request, called a `Use`:

    HelmChart         ChartUse        renders the chart in `spec.chart`
    Component         ChartUse        renders the chart that its `kind` refers to, with its `spec` as the values
    Kustomize         KustomizeUse    builds the kustomization in `spec.path`
    RemoteManifest    RemoteUse       downloads the file at `spec.url`

A Component is any document with `apiVersion: components.k8s.nyl/v1`. An alias in nyl.toml makes another `apiVersion`
and `kind` represent a Component.
"""

import re
from collections.abc import Mapping, Sequence
from enum import StrEnum
from functools import cache
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, NylErrors
from nyl.core.schemas import Validator
from nyl.core.text import suggest
from nyl.git.refs import without_credentials
from nyl.kubernetes.model.manifests import Manifest
from nyl.project.files.trees import WholeTree
from nyl.project.parsing.values import ValidatedResource, resource_schema, schema_errors

_GIT_PREFIX = "git+"
_LOCAL_PREFIXES = ("./", "../", "/")
_FULL_VERSION = re.compile(r"v?(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?")
_FULL_OR_SHORT_VERSION = re.compile(r"v?\d+(\.\d+){0,2}(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?")
_DIGEST = re.compile(r"(?:\A|@)(sha256:[0-9a-f]{64})\Z")
"""The digest at the end of a version: `1.2.3@sha256:…`, or only `sha256:…`."""
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_KIND_SEGMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_CHART_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")
_BUNDLE_API = "k8s.nyl/v1"
_COMPONENT_API = "components.k8s.nyl/v1"
_OWN_GROUPS = {api.partition("/")[0]: api for api in (_BUNDLE_API, _COMPONENT_API)}
"""nyl's API groups, each with its supported `apiVersion`. No document of these groups can be sent to a cluster."""
_BUNDLE_KINDS = ("HelmChart", "Kustomize", "RemoteManifest")


class ExpansionProject(Struct, frozen=True):
    """The chart, component and alias settings of a Release's repository."""

    files: WholeTree
    folder: str
    """The directory of nyl.toml, relative to the repository root."""
    components_search_paths: tuple[str, ...] = ("components",)
    helm_chart_search_paths: tuple[str, ...] = ("charts",)
    aliases: Mapping[str, str] = {}
    """`<apiVersion>/<Kind>` -> Component kind."""


class ExpansionContext(Struct, frozen=True):
    """The settings passed to one Release's charts."""

    project: ExpansionProject
    namespace: str
    """The default namespace for charts."""
    kube_version: str | None = None
    api_versions: tuple[str, ...] = ()
    cluster: str | None = None
    """The Cluster's name, or None without a target."""
    only_inputs: bool = False
    """If True, no objects are rendered. The result only lists the files and downloads that rendering would read."""


class ExpandedRelease(Struct, frozen=True):
    """A Release's expanded objects, and everything that was read to produce them."""

    manifests: tuple[Manifest, ...]
    sources: Mapping[str, str] = {}
    """Every file of the project that was read: path in the repository -> hex SHA-256 of its bytes."""
    folders: frozenset[str] = frozenset()
    """Directories whose listing affects the result, including missing ones. Used for cache invalidation."""
    artifacts: Mapping[str, str] = {}
    """The hex SHA-256 of each download, by a key such as `@chart/<reference>`."""
    warnings: tuple[Diagnostic, ...] = ()
    links: Mapping[str, str] = {}
    """The target of each symlink that was followed, and '' for each path that was looked up and has no entry."""
    tools: tuple[str, ...] = ()
    """The programs whose versions affect the result."""


class ChartOrigin(StrEnum):
    """Where a chart comes from."""

    LOCAL = "local"  # ./charts/web
    SEARCHED = "searched"  # web, looked up in `helm_chart_search_paths`
    COMPONENT = "component"  # example.com/v1/Web, looked up in `components_search_paths`
    GIT = "git"  # git+https://example.com/charts.git#charts/web@v1
    OCI = "oci"  # oci://example.com/charts/web@1.2.3
    REPOSITORY = "repository"  # https://charts.example.com#web@1.2.3


class ChartReference(Struct, frozen=True):
    """A parsed chart reference."""

    origin: ChartOrigin
    base: str
    """A local path, a name or relative path that is searched for, or the URL of a repository."""
    name: str = ""
    """The chart name in a chart repository, or the directory in a Git repository ('' for its root)."""
    version: str = ""
    """An exact version with an optional `@sha256:…`, a Git tag or a full commit ID. Empty for local charts."""

    @property
    def digest(self) -> str:
        """The `sha256:…` part of the version, or ''."""
        return match[1] if (match := _DIGEST.search(self.version)) else ""

    @property
    def tag(self) -> str:
        """The version without its digest."""
        return _DIGEST.sub("", self.version)

    @property
    def is_remote(self) -> bool:
        """Whether the chart is not in the Release's own repository."""
        return self.origin in (ChartOrigin.GIT, ChartOrigin.OCI, ChartOrigin.REPOSITORY)

    def __str__(self) -> str:
        base = f"{_GIT_PREFIX}{self.base}" if self.origin is ChartOrigin.GIT else self.base
        return base + (f"#{self.name}" if self.name else "") + (f"@{self.version}" if self.version else "")


class ChartUse(Struct, frozen=True):
    """A request to render a chart."""

    title: str
    """The document's name in provenance and errors, such as `HelmChart web`."""
    reference: ChartReference
    release: str
    namespace: str | None
    values: Mapping[str, Any]
    patches: Sequence[Mapping[str, Any]] = ()
    value_files: Sequence[str] = ()
    ignores_missing_value_files: bool = False
    skips_crds: bool = False


class RemoteUse(Struct, frozen=True):
    """A request to include the objects of a remote file."""

    title: str
    url: str
    sha256: str
    patches: Sequence[Mapping[str, Any]] = ()


class KustomizeUse(Struct, frozen=True):
    """A request to build a kustomization."""

    title: str
    path: str
    patches: Sequence[Mapping[str, Any]] = ()


Use = ChartUse | RemoteUse | KustomizeUse


def is_expandable(manifest: Manifest, aliases: Mapping[str, str]) -> bool:
    """Check whether a document uses one of nyl's API groups or an alias. Unlike `expandable`, it does not parse."""
    api = manifest.value["apiVersion"]
    return api.partition("/")[0] in _OWN_GROUPS or bool(aliases and f"{api}/{manifest.value['kind']}" in aliases)


def expandable(manifest: Manifest, aliases: Mapping[str, str]) -> Use | None:
    """Parse a document into the request to expand it, or return None for an ordinary object such as a Deployment.

    Raises NYL-RESOURCE-INVALID, NYL-URL-REFUSED and the errors of `chart_reference`.
    """
    api = manifest.value.get("apiVersion")
    kind = manifest.value.get("kind")
    if not isinstance(api, str) or not isinstance(kind, str):
        return None
    alias = aliases.get(f"{api}/{kind}")
    if alias is not None:
        return _component(manifest, {**manifest.value, "apiVersion": _COMPONENT_API, "kind": alias}, f"{api}/{kind}")
    if api == _COMPONENT_API:
        return _component(manifest, manifest.value, kind)
    if api != _BUNDLE_API:
        _reject_unsupported_api(manifest, api, kind)
        return None
    if kind == "HelmChart":
        return _helm_chart(manifest)
    if kind == "Kustomize":
        _check_schema(manifest, manifest.value, kind, kind)
        spec = manifest.value["spec"]
        return KustomizeUse(f"{kind} {manifest.identity.name}", spec["path"], spec.get("patches", ()))
    if kind == "RemoteManifest":
        return _remote(manifest)
    location = manifest.location
    raise NylError(
        Code.RESOURCE_INVALID,
        f"{location}: kind {kind} ({_BUNDLE_API}) is not supported in a Release bundle.",
        suggest(kind, _BUNDLE_KINDS, "kind"),
        location=location,
    )


def chart_reference(
    repository: str | None, name: str | None, version: str | None, location: Location | None = None
) -> ChartReference:
    """Parse `spec.chart`. Raises NYL-CHART-REFERENCE, and NYL-CHART-UNPINNED for an inexact remote version."""
    if repository is None or repository.startswith(_LOCAL_PREFIXES) or repository == ".":
        return _parse_local(repository, name, version, location)
    base = _check_url(repository, location)
    name = name or ""
    version = version or ""
    if base.startswith(_GIT_PREFIX):
        return _parse_git(base.removeprefix(_GIT_PREFIX), name, version, location)
    if base.startswith("oci://"):
        return _check_pinned(ChartReference(ChartOrigin.OCI, base.rstrip("/"), name, version), location)
    if base.startswith(("https://", "http://")):
        if not name:
            raise _malformed(f"the chart repository {base} requires a chart name", "add `name`", location)
        return _check_pinned(ChartReference(ChartOrigin.REPOSITORY, base.rstrip("/"), name, version), location)
    message = f"the chart repository {base!r} is neither a local path nor git+…, oci://… or https://…"
    raise _malformed(message, "use one of these forms, or `name: ./charts/web` for a local chart", location)


def component_reference(kind: str, location: Location | None = None) -> ChartReference:
    """Parse a Component kind, `<apiVersion>/<Kind>` or `<base>[#<name>][@<version>]`. `ChartOrigin` has examples."""
    if "://" not in kind and not kind.startswith(_GIT_PREFIX):
        if not all(_KIND_SEGMENT.fullmatch(part) for part in kind.split("/")):
            message = (
                f"the Component kind {kind!r} must have the form `<apiVersion>/<Kind>` or `<base>#<name>@<version>`"
            )
            raise _malformed(message, "write a kind such as `example.com/v1/Web`", location)
        return ChartReference(ChartOrigin.COMPONENT, kind)
    base, _, fragment = kind.partition("#")
    if fragment:
        name, version = _split_version(fragment)
    else:
        name = ""
        base, version = _split_version(base)
    return chart_reference(base, name or None, version or None, location)


def is_exact_version(version: str) -> bool:
    """Check for a full semantic version, such as `1.4.0`, which Helm never treats as a range."""
    return _FULL_VERSION.fullmatch(version) is not None


def is_single_version(version: str) -> bool:
    """Like `is_exact_version`, but also accept a short version such as `1.4`.

    A chart can have the version `1.4`. If the repository has no such chart, Helm treats `1.4` as a range.
    """
    return _FULL_OR_SHORT_VERSION.fullmatch(version) is not None


def _split_version(text: str) -> tuple[str, str]:
    """Split `web@1.2.3`, `web@sha256:…` or `web@1.2.3@sha256:…` after `web`. A missing version is ''."""
    without_digest = _DIGEST.sub("", text)
    has_tag = "@" in without_digest.rpartition("/")[2]
    at = without_digest.rfind("@") if has_tag else text.rfind("@")
    # An @ before the last slash belongs to a host or a directory.
    if at <= text.rfind("/"):
        return text, ""
    return text[:at], text[at + 1 :]


def _component(manifest: Manifest, value: Mapping[str, Any], kind: str) -> ChartUse:
    _check_schema(manifest, value, "Component", f"Component {kind}")
    metadata = value["metadata"]
    reference = component_reference(value["kind"], manifest.location)
    title = f"Component {kind} {metadata['name']}"
    return ChartUse(title, reference, metadata["name"], metadata.get("namespace"), value.get("spec", {}))


def _check_schema(manifest: Manifest, value: Mapping[str, Any], schema: str, title: str) -> None:
    problems = _validator(schema).problems(value)
    if not problems:
        return
    metadata = value.get("metadata")
    name = metadata.get("name") if isinstance(metadata, Mapping) else None
    location = manifest.location
    subject = ValidatedResource(f"{title} {name}" if name else title, location.file, lambda _: location.line)
    raise NylErrors(schema_errors(problems, subject))


@cache
def _validator(schema: str) -> Validator:
    return Validator(resource_schema(schema))


def _reject_unsupported_api(manifest: Manifest, api: str, kind: str) -> None:
    supported = _OWN_GROUPS.get(api.partition("/")[0])
    if supported is None:
        return
    location = manifest.location
    message = f"{location}: the {kind} document has the unsupported apiVersion {api}."
    raise NylError(Code.RESOURCE_INVALID, message, f"write `apiVersion: {supported}`", location=location)


def _helm_chart(manifest: Manifest) -> ChartUse:
    value = manifest.value
    _check_schema(manifest, value, "HelmChart", "HelmChart")
    metadata = value["metadata"]
    spec = value["spec"]
    chart = spec["chart"]
    reference = chart_reference(chart.get("repository"), chart.get("name"), chart.get("version"), manifest.location)
    title = f"HelmChart {metadata['name']}"
    return ChartUse(
        title,
        reference,
        metadata["name"],
        metadata.get("namespace"),
        spec.get("values", {}),
        spec.get("patches", ()),
        spec.get("valueFiles", ()),
        spec.get("ignoreMissingValueFiles", False),
        spec.get("skipCrds", False),
    )


def _remote(manifest: Manifest) -> RemoteUse:
    value = manifest.value
    _check_schema(manifest, value, "RemoteManifest", "RemoteManifest")
    spec = value["spec"]
    if without_credentials(spec["url"]) != spec["url"]:
        location = manifest.location
        message = (
            f"{location}: RemoteManifest {value['metadata']['name']}: `spec.url` contains credentials, which would be "
            "published."
        )
        raise NylError(
            Code.URL_REFUSED,
            message,
            "remove the credentials, or commit the file to the repository if it is private",
            location=location,
        )
    title = f"RemoteManifest {value['metadata']['name']}"
    return RemoteUse(title, spec["url"], spec["digest"].removeprefix("sha256:"), spec.get("patches", ()))


def _parse_local(
    repository: str | None, name: str | None, version: str | None, location: Location | None
) -> ChartReference:
    path = f"{repository}/{name}" if repository and name else (repository or name)
    if path and _CONTROL_CHARACTER.search(path):
        raise _malformed(f"the chart path {path!r} contains control characters", "rename the directory", location)
    if not path:
        raise _malformed("`spec.chart` has neither a name nor a repository", "add `name: ./charts/web`", location)
    if version:
        message = f"the local chart {path} cannot specify a version, because it is read from the source commit"
        raise _malformed(message, "remove `version`", location)
    if path.startswith(_LOCAL_PREFIXES) or path == ".":
        return ChartReference(ChartOrigin.LOCAL, path)
    if not _CHART_NAME.fullmatch(path) or ".." in path.split("/"):
        message = f"the chart name {path!r} must be a plain name or a path that starts with ./ or /"
        raise _malformed(message, "write a name such as `web` or a path such as `./charts/web`", location)
    return ChartReference(ChartOrigin.SEARCHED, path)


def _malformed(message: str, fix: str, location: Location | None) -> NylError:
    where = f"{location}: " if location else ""
    return NylError(Code.CHART_REFERENCE, f"{where}{message}.", fix, location=location)


def _check_url(url: str, location: Location | None) -> str:
    redacted = without_credentials(url)
    if any(ord(char) <= 32 or ord(char) == 127 for char in url):
        raise _malformed(
            f"the chart repository URL {redacted!r} contains whitespace", "remove the whitespace", location
        )
    if redacted != url and not url.startswith(("git+ssh://", "git+git@")):
        raise NylError(
            Code.URL_REFUSED,
            f"{f'{location}: ' if location else ''}the chart repository URL {redacted} contains credentials.",
            "remove them and use `helm repo add`, `helm registry login` or a Git credential helper",
            location=location,
        )
    return url


def _parse_git(url: str, name: str, version: str, location: Location | None) -> ChartReference:
    from nyl.git.refs import check_ref_name, check_url

    reference = ChartReference(ChartOrigin.GIT, url, "" if name == "." else name.strip("/"), version)
    if _CONTROL_CHARACTER.search(name) or any(part in ("..", ".git") for part in reference.name.split("/")):
        raise _malformed(
            f"{name!r} is not a valid directory in a Git repository",
            "use a path relative to the repository root",
            location,
        )
    if not version:
        raise _unpinned(reference, "has no version", "specify a tag or a full commit ID", location)
    try:
        check_url(url)
        check_ref_name(version)
    except NylError as error:
        raise error.at(location) from None
    return reference


def _unpinned(reference: ChartReference, reason: str, fix: str, location: Location | None) -> NylError:
    where = f"{location}: " if location else ""
    return NylError(Code.CHART_UNPINNED, f"{where}the chart {reference} {reason}.", fix, location=location)


def _check_pinned(reference: ChartReference, location: Location | None) -> ChartReference:
    if reference.name and not _CHART_NAME.fullmatch(reference.name):
        raise _malformed(f"{reference.name!r} is not a valid chart name", "correct `name`", location)
    if not reference.version:
        raise _unpinned(reference, "has no version", "specify an exact version such as `1.2.3`", location)
    is_only_digest = reference.origin is ChartOrigin.OCI and reference.version == reference.digest
    if not (is_only_digest or is_single_version(reference.tag)):
        reason = f"has version {reference.version!r}, which is not an exact version"
        raise _unpinned(reference, reason, "specify an exact version such as `1.2.3`", location)
    return reference
