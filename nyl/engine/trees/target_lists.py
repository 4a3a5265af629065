"""`nyl get targets` and `nyl get inputs`: list the DeploymentTargets, and the values that their Releases receive."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.trees.commands import target_trees
from nyl.engine.trees.requests import TreeRequest
from nyl.git.config import shared_url
from nyl.git.project_remote import project_url
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.groups import render_groups
from nyl.kubernetes.declared.session import RenderOptions
from nyl.kubernetes.declared.targets import effective_target
from nyl.kubernetes.inputs.reading import InputSource
from nyl.kubernetes.inputs.sources import UNKNOWN as UNRESOLVED_UNIT_VALUES
from nyl.kubernetes.model.resources import Publication
from nyl.kubernetes.rendering.selection import select_releases


@dataclass(frozen=True)
class ListedTarget:
    """A declared target."""

    target: str
    cluster: str
    repository: str
    """The publication repository's URL; empty if it is the project's repository and has no remote."""
    revision: str
    prefix: str
    groups: Sequence[str]
    """The selected and enabled ApplicationGroups."""
    file: str


@dataclass(frozen=True)
class ListedInput:
    """A Release's effective input on a target.

    `detail` says where the value comes from: a file and a JSON Pointer, or a unit reference, which is not resolved.
    Tables show the value as JSON, the format of `--input`.
    """

    release: str
    input: str
    source: InputSource
    detail: str
    value: Any = field(metadata={"json": True})


def list_targets(workspace: Workspace) -> list[ListedTarget]:
    """List the working tree's targets. Raises all errors in their references and groups together."""
    declarations = Declarations.of(workspace.worktree)
    own_url = project_url(workspace.repository) or ""
    problems = Problems()
    found = []
    for _, target in sorted(declarations.targets.items()):
        try:
            effective = effective_target(declarations, target)
        except NylError as error:
            problems.add(error)
            continue
        groups = render_groups(declarations, effective, problems)
        publication = target.publication
        found.append(
            ListedTarget(
                target=target.name,
                cluster=target.cluster,
                repository=_publication_url(publication, own_url),
                revision=publication.revision,
                prefix=publication.prefix,
                groups=tuple(name for name, group in groups.items() if group.enabled),
                file=str(target.location),
            )
        )
    problems.raise_any()
    return found


def list_inputs(workspace: Workspace, target: str | None, *, offline: bool) -> list[ListedInput]:
    """List the inputs of a target's Releases, sorted by Release and then in declaration order.

    Raises NYL-TARGET-UNKNOWN, or the same group and input errors as rendering.
    """
    request = TreeRequest(target, RenderOptions(offline=offline))
    with target_trees(workspace, request) as trees:
        inputs = select_releases(trees.session, trees.target).inputs(
            open_published_tree=lambda: trees.publication.folder,  # for an input that is bound to a published file
            units=UNRESOLVED_UNIT_VALUES,  # lists a unit's output as its reference, without reading it
        )
    for warning in inputs.warnings:
        workspace.listener(warning)
    return [
        ListedInput(str(address), name, entry.source, entry.detail, entry.value)
        for address in sorted(inputs.effective)
        for name, entry in inputs.effective[address].items()
    ]


def _publication_url(publication: Publication, own_url: str) -> str:
    """Return the URL to which a target publishes. `own_url` loses its credentials, and becomes HTTPS if it can."""
    return publication.repository.url if publication.repository else shared_url(own_url)
