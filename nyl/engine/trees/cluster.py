"""`nyl update cluster`: record a live cluster's version and APIs in its Cluster resource."""

from collections.abc import Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.text import suggest
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.direct.discovery import read_capabilities
from nyl.kubernetes.direct.kubectl import Kubectl
from nyl.kubernetes.model.resources import Cluster
from nyl.project.editing.fields import set_fields
from nyl.project.editing.resources import Edit, apply_edit

OPERATION = "update-cluster"


def update_cluster(workspace: Workspace, name: str, context: str | None) -> Report:
    """Write `spec.kubernetes` in the working tree. `context` overrides the Cluster's kubeconfig context.

    Raises NYL-CLUSTER-UNKNOWN and the errors of `read_capabilities` and `set_fields`, before writing.
    """
    cluster = _select(Declarations.of(workspace.worktree).clusters, name)
    context = cluster.context if context is None else context
    workspace.progress(None, "reading " + ("the current context" if context is None else f"the context {context}"))
    kubectl = Kubectl(workspace.environ, workspace.folder, workspace.cancellation, context)
    live = read_capabilities(kubectl, cluster.api_versions)
    file = cluster.location.file
    before = (workspace.root / file).read_bytes()
    fields: dict[tuple[str, ...], str | list[str]] = {
        ("spec", "kubernetes", "kubeVersion"): live.kube_version,
        ("spec", "kubernetes", "apiVersions"): list(live.api_versions),
    }
    after = set_fields(before, cluster.location, fields)
    if after != before:
        apply_edit(workspace.root, Edit(file, after))
    details = {
        "cluster": name,
        "kubeVersion": live.kube_version,
        "added": sorted({*live.api_versions} - {*cluster.api_versions}),
        "removed": sorted({*cluster.api_versions} - {*live.api_versions}),
        "files": [file] if after != before else [],
    }
    warnings = tuple(
        Diagnostic(
            Code.KUBECTL_WARNED,
            f"The API {api} is unavailable, so its entries were not updated.",
            f"repair the service that `kubectl get apiservices` reports, then run `nyl update cluster {name}` again",
            Severity.WARNING,
        )
        for api in live.unavailable
    )
    return Report(ReportKind.OPERATION, diagnostics=warnings, operation=OPERATION, details=details)


def _select(clusters: Mapping[str, Cluster], name: str) -> Cluster:
    if name not in clusters:
        raise NylError(Code.CLUSTER_UNKNOWN, f"Cluster {name} was not found.", suggest(name, clusters, "Cluster"))
    return clusters[name]
