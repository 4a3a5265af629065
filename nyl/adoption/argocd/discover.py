"""Find Argo CD Applications for `nyl discover`, convert each to a Release, and write the files.

For an Application `web`, the conversion writes a *draft*: a Release that reads the same charts and manifests. It
belongs to a new or existing *target*, the DeploymentTarget of the Application's cluster.

`discover_applications` works in memory, and `write_applications` creates the files. See docs/kubernetes/from-argocd.md.
"""

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.adoption.argocd.conversion import convert
from nyl.adoption.argocd.conversion_warnings import application_warnings, project_warnings
from nyl.adoption.argocd.drafts import ReviewNote
from nyl.adoption.argocd.outcomes import ConversionOutcome
from nyl.adoption.argocd.search import ApplicationDocument, find_applications, read_applications
from nyl.adoption.argocd.trial import OverlaidTree, yaml_files
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.engine.prepare.environments.validation import kubernetes_errors
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import open_carry_files, worktree_session
from nyl.kubernetes.declared.session import RenderOptions, RenderSession
from nyl.kubernetes.rendering.selection import excluded_source_directories
from nyl.project.config import FILE_NAME, NEW_PROJECT
from nyl.project.editing.resources import Edit, apply_edit, check_creatable


class ApplicationsRequest(Struct, frozen=True):
    """The arguments of `nyl discover` that concern Applications. `directory` is inside the working tree."""

    directory: Path
    export: tuple[str, bytes] | None = None
    """The name and content of the file given with `--applications`."""
    target: str | None = None
    offline: bool = False


class DiscoveredApplications(Struct, frozen=True):
    """The JSON description of each Application, the files to create, and the warnings."""

    applications: Sequence[Mapping[str, Any]] = ()
    files: Mapping[str, bytes] = {}
    warnings: tuple[Diagnostic, ...] = ()


def discover_applications(workspace: Workspace, request: ApplicationsRequest) -> DiscoveredApplications:
    """Convert Applications in memory. Raises NylError for an invalid input or project."""
    untracked_inputs = open_carry_files(workspace)  # untracked files that a target publishes, such as a build's result
    session = worktree_session(workspace, RenderOptions(offline=request.offline), untracked_inputs)
    try:
        documents = _documents(workspace, session, request)
        if not documents:
            return DiscoveredApplications()
        existing_problems = kubernetes_errors(session.project, workspace.repository, session.tree)
        # `convert` calls this to check that its files would not break the project.
        first_new_error = partial(_first_new_error, workspace, session, existing_problems)
        conversion = convert(session, documents, _committed_text(workspace), request.target, first_new_error)
        warnings = (
            *application_warnings(conversion.outcomes),
            *project_warnings(conversion, is_export=bool(request.export)),
        )
    finally:
        session.close()
    # A document without a name appears only in the warnings, under the name of its file.
    described = [_describe(outcome) for outcome in conversion.outcomes if outcome.document.name]
    return DiscoveredApplications(described, conversion.files, tuple(dict.fromkeys(warnings)))


def write_applications(workspace: Workspace, discovered: DiscoveredApplications) -> list[str]:
    """Create the files, and nyl.toml if the project's directory has none. Return their paths in the repository."""
    files = dict(discovered.files)
    if files and not (workspace.folder / FILE_NAME).is_file():
        # Without a nyl.toml, the project's directory is the repository's root.
        files = {FILE_NAME: NEW_PROJECT, **files}
    for path, content in files.items():
        apply_edit(workspace.root, Edit(path, content))
    return list(files)


def _documents(workspace: Workspace, session: RenderSession, request: ApplicationsRequest) -> list[ApplicationDocument]:
    if request.export is None:
        directory = "/".join(request.directory.relative_to(workspace.root.resolve()).parts)
        return find_applications(session.tree, directory, excluded_source_directories(session))
    name, data = request.export
    if documents := read_applications(data, name):
        return documents
    fix = "pass the output of `kubectl get applications -A -o yaml`"
    raise NylError(Code.MANIFEST_INVALID, f"{name} contains no Argo CD Application.", fix, location=Location(name))


def _committed_text(workspace: Workspace) -> str:
    """Return all YAML at HEAD as one text. The conversion redacts a secret value unless this text already has it."""
    files = yaml_files(workspace.head_files) if workspace.head_files else {}
    return b"\n".join(files.values()).decode(errors="replace")


def _first_new_error(
    workspace: Workspace, session: RenderSession, existing: Collection[Diagnostic], files: Mapping[str, bytes]
) -> Diagnostic | None:
    """Return the first error that adding the files would cause. `existing` are the project's problems without them."""
    tree = OverlaidTree(session.tree, files)
    try:
        for path in files:
            check_creatable(workspace.root, path)
        problems = kubernetes_errors(workspace.project_of(tree), workspace.repository, tree)
    except NylError as error:
        return error.diagnostic
    return next((each for each in problems if each.severity is Severity.ERROR and each not in existing), None)


def _describe(outcome: ConversionOutcome) -> dict[str, Any]:
    draft = outcome.draft
    problem = outcome.problem
    reviews: Sequence[ReviewNote] = ()
    if draft:
        status = "converted" if draft.enabled else "disabled"  # a disabled Release needs an edit first
        reviews = draft.reviews
    elif problem:
        status = "skipped"
        reviews = [ReviewNote(problem.message, problem.fix, disables=True)]
    else:
        status = "covered"  # a target already has the Application
    return {
        "name": outcome.document.name,
        "status": status,
        "target": outcome.target.name if outcome.target and not problem else None,
        "file": draft.file if draft else None,
        "review": [{"problem": item.problem, "fix": item.fix, "disables": item.disables} for item in reviews],
    }
