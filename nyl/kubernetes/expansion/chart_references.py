"""Parse a reference to a Helm chart, and check that a remote one is pinned to one version.

`chart_reference` takes the `repository`, `name` and `version` of a HelmChart document. `component_reference` takes the
same parts as one string, such as `https://charts.example.com#web@1.2.3`, from the `kind` of a Component document.
"""

import re
from enum import StrEnum

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.refs import without_credentials
lazy from nyl.git.refs import check_ref_name, check_url

_GIT_PREFIX = "git+"
_LOCAL_PREFIXES = ("./", "../", "/")
_FULL_VERSION = re.compile(r"v?(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?")
_FULL_OR_SHORT_VERSION = re.compile(r"v?\d+(\.\d+){0,2}(-[0-9A-Za-z.-]+)?(\+[0-9A-Za-z.-]+)?")
_DIGEST = re.compile(r"(?:\A|@)(sha256:[0-9a-f]{64})\Z")
"""The digest at the end of a version: `1.2.3@sha256:…`, or only `sha256:…`."""
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_KIND_SEGMENT = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_CHART_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")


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


def chart_reference(
    repository: str | None, name: str | None, version: str | None, location: Location | None = None
) -> ChartReference:
    """Parse a chart's parts. Raises NYL-CHART-REFERENCE, and NYL-CHART-UNPINNED for an inexact remote version."""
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


def _parse_git(url: str, name: str, version: str, location: Location | None) -> ChartReference:
    reference = ChartReference(ChartOrigin.GIT, url, "" if name == "." else name.strip("/"), version)
    if _CONTROL_CHARACTER.search(name) or any(part in ("..", ".git") for part in reference.name.split("/")):
        message = f"{name!r} is not a valid directory in a Git repository"
        raise _malformed(message, "use a path relative to the repository root", location)
    if not version:
        raise _unpinned(reference, "has no version", "specify a tag or a full commit ID", location)
    try:
        check_url(url)
        check_ref_name(version)
    except NylError as error:
        raise error.at(location) from None
    return reference


def _check_url(url: str, location: Location | None) -> str:
    redacted = without_credentials(url)
    if any(ord(char) <= 32 or ord(char) == 127 for char in url):
        message = f"the chart repository URL {redacted!r} contains whitespace"
        raise _malformed(message, "remove the whitespace", location)
    if redacted != url and not url.startswith(("git+ssh://", "git+git@")):
        message = f"{_prefix(location)}the chart repository URL {redacted} contains credentials."
        fix = "remove them and use `helm repo add`, `helm registry login` or a Git credential helper"
        raise NylError(Code.URL_REFUSED, message, fix, location=location)
    return url


def _check_pinned(reference: ChartReference, location: Location | None) -> ChartReference:
    if reference.name and not _CHART_NAME.fullmatch(reference.name):
        raise _malformed(f"{reference.name!r} is not a valid chart name", "correct `name`", location)
    if not reference.version:
        raise _unpinned(reference, "has no version", "specify an exact version such as `1.2.3`", location)
    is_only_digest = reference.origin is ChartOrigin.OCI and reference.version == reference.digest
    # A short version such as `1.4` passes here. It is rejected after the download if Helm treated it as a range.
    if not (is_only_digest or is_single_version(reference.tag)):
        reason = f"has version {reference.version!r}, which is not an exact version"
        raise _unpinned(reference, reason, "specify an exact version such as `1.2.3`", location)
    return reference


def _malformed(message: str, fix: str, location: Location | None) -> NylError:
    return NylError(Code.CHART_REFERENCE, f"{_prefix(location)}{message}.", fix, location=location)


def _unpinned(reference: ChartReference, reason: str, fix: str, location: Location | None) -> NylError:
    return NylError(Code.CHART_UNPINNED, f"{_prefix(location)}the chart {reference} {reason}.", fix, location=location)


def _prefix(location: Location | None) -> str:
    return f"{location}: " if location else ""
