"""Keep a preview's manifests in one location from its first deployment until its teardown.

If a preview template sets `target: review`, the preview `pr-7` gets a copy of that DeploymentTarget, named `pr-7`.
`with_copy` records the copy's repository, branch and cluster in the spec of the unit that publishes it. Before a later
commit is used for the preview, `check_same_place` compares them, because a move would leave the old manifests behind.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.core.sentences import Sentence, preview_command
from nyl.core.text import enumerated
from nyl.git.config import comparable_url
from nyl.kubernetes.declared.declarations import collect_declarations, declared_target
from nyl.kubernetes.declared.targets import effective_target
from nyl.project.loading.discovery import Project
from nyl.units.publication.live import OWN_CLUSTER

COPY = "copy"
"""The generated spec field that describes a preview's copy."""
_LOCATION_KEYS = ("repository", "branch", "cluster", "destination")
_TEARDOWN_WAIT = {"strategy": "observe", "duration": "10m"}


def with_copy(spec: Mapping[str, Any], project: Project) -> Mapping[str, Any]:
    """Add the copy's description to its unit's spec. Raises NylError.

    The teardown always gets the strategy `observe`, which waits until the cluster has deleted the Argo CD Applications.
    """
    declared = spec.get("teardownWait") or {}
    wait = {**_TEARDOWN_WAIT, **declared} if declared.get("strategy") == "observe" else _TEARDOWN_WAIT
    return {**spec, "teardownWait": wait, COPY: _describe_copy(project, spec["target"])}


def check_same_place(spec: Mapping[str, Any], project: Project) -> None:
    """Raise NYL-PREVIEW-INVALID if `project` would move the copy. `spec` is the unit's spec from nyl's state."""
    preview = spec["target"]  # the copy has the preview's name
    if COPY not in spec or preview not in project.kubernetes.target_names():
        return
    current = _describe_copy(project, preview)
    changed = [key for key in _LOCATION_KEYS if not _is_same(key, spec[COPY][key], current[key])]
    if changed:
        location = declared_target(project, preview).location
        raise NylError(
            Code.PREVIEW_INVALID,
            f"{location}: this commit changes the {enumerated(changed)} of preview {preview}, whose published tree "
            "would remain.",
            Sentence("revert that change, or first remove the preview with ", preview_command("down", preview)),
            location=location,
        )


def _is_same(key: str, recorded: str, current: str) -> bool:
    # `in-cluster` and `https://kubernetes.default.svc` both refer to the cluster that runs Argo CD.
    if key == "destination" and recorded in OWN_CLUSTER and current in OWN_CLUSTER:
        return True
    return recorded == current


def _describe_copy(project: Project, name: str) -> dict[str, str]:
    target = declared_target(project, name)
    cluster = effective_target(collect_declarations(project, Problems()), target).cluster
    repository = target.publication.repository
    url = comparable_url(repository.url) if repository else ""  # "" is the project's repository
    destination = cluster.destination.server or cluster.destination.name or ""
    return {
        "of": target.copy_of or "",
        "repository": url,
        "branch": target.publication.revision,
        "cluster": cluster.name,
        "destination": destination,
    }
