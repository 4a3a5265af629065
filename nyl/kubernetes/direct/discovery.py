"""Read a live cluster's version and APIs in the form that Argo CD passes to Helm."""

import re
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor

import msgspec
from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.direct.kubectl import Kubectl, KubectlResult, KubectlVerb

_VERSION = re.compile(r"v?([0-9]+\.[0-9]+\.[0-9]+)")
_PARALLEL_REQUESTS = 8


class Capabilities(Struct, frozen=True):
    """A cluster's version, without a vendor suffix, and its sorted APIs, such as `apps/v1` and `apps/v1/Deployment`."""

    kube_version: str
    api_versions: tuple[str, ...]
    unavailable: tuple[str, ...]
    """The group versions whose extension API server is down."""


class _Version(Struct, rename="camel"):
    git_version: str


class _GroupVersion(Struct, rename="camel"):
    group_version: str


class _Group(Struct):
    versions: list[_GroupVersion]


class _Groups(Struct):
    groups: list[_Group]


class _Resource(Struct):
    kind: str
    verbs: list[str] | None = None

    @property
    def is_watchable(self) -> bool:
        """Whether Argo CD can track the resource. It does not report the others to charts."""
        return self.verbs == ["*"] or {"list", "watch"} <= set(self.verbs or ())


class _Resources(Struct):
    resources: list[_Resource] | None = None


def read_capabilities(kubectl: Kubectl, recorded: Collection[str]) -> Capabilities:
    """Query the cluster. For a group version that is down, reuse its entries from `recorded`, the APIs known so far.

    Raises NYL-KUBECTL-FAILED and the errors of `Kubectl.run`.
    """

    def get(path: str) -> KubectlResult:
        return kubectl.run(KubectlVerb.GET, b"", "--raw", path)

    reported = _decode(get("/version"), _Version).git_version
    version = _VERSION.match(reported)
    if version is None:
        raise _failure(f"the cluster reports the invalid version {reported!r}")
    names = [item.group_version for group in _decode(get("/apis"), _Groups).groups for item in group.versions]
    # `kubectl api-resources` would need one call, but lists each kind only in its preferred version.
    paths = {"v1": "/api/v1", **{name: f"/apis/{name}" for name in names}}
    with ThreadPoolExecutor(_PARALLEL_REQUESTS) as pool:
        results = dict(zip(paths, pool.map(get, paths.values()), strict=True))
    return _capabilities(f"v{version[1]}", results, recorded)


def _capabilities(version: str, results: Mapping[str, KubectlResult], recorded: Collection[str]) -> Capabilities:
    apis: set[str] = set()
    unavailable = []
    for group_version, result in results.items():
        if group_version != "v1" and "(ServiceUnavailable)" in result.failure:
            unavailable.append(group_version)
            # For `apps/v1`, keep that entry and its kinds, such as `apps/v1/Deployment`.
            apis.update(api for api in recorded if group_version in (api, api.rpartition("/")[0]))
            continue
        for resource in _decode(result, _Resources).resources or ():
            if resource.is_watchable:
                apis.update((group_version, f"{group_version}/{resource.kind}"))
    return Capabilities(version, tuple(sorted(apis)), tuple(unavailable))


def _decode[Document](result: KubectlResult, model: type[Document]) -> Document:
    if result.failure:
        raise _failure(result.failure)
    try:
        return msgspec.json.decode(result.stdout, type=model)
    except msgspec.DecodeError as error:
        raise _failure(f"the response is not a Kubernetes discovery document: {error}") from None


def _failure(reason: str) -> NylError:
    fix = "check the connection with `kubectl cluster-info`, or select another kubeconfig context with --context"
    return NylError(Code.KUBECTL_FAILED, f"Cannot read the cluster's version and APIs: {reason}", fix)
