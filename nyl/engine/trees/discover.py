"""Find Argo CD Applications for `nyl discover`, convert each to a Release, and write the files.

For an Application `web`, the conversion writes a *draft*: a Release that reads the same charts and manifests. It
belongs to a new or existing *target*, the DeploymentTarget of the Application's cluster. The user later *switches* the
Application to the manifests that nyl renders. See docs/kubernetes/from-argocd.md.

`discover_applications` does all of this in memory, and `write_applications` then creates the files.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Severity
from nyl.core.text import enumerated
from nyl.engine.prepare.publications import open_carry_files, worktree_session
from nyl.engine.prepare.validation import tree_problems
from nyl.engine.prepare.workspace import Workspace
from nyl.git.config import shared_url
from nyl.kubernetes.adoption.applications import DeclaredApplicationSource, DirectoryOptions
from nyl.kubernetes.adoption.conversion import Conversion, convert
from nyl.kubernetes.adoption.drafts import Draft, ReviewNote
from nyl.kubernetes.adoption.outcomes import ConversionOutcome
from nyl.kubernetes.adoption.search import (
    ApplicationDocument,
    find_applications,
    image_updater_files,
    read_applications,
)
from nyl.kubernetes.adoption.sources import selects
from nyl.kubernetes.adoption.targets import TargetChoice
from nyl.kubernetes.adoption.trial import OverlaidTree, TrialRendering, yaml_files
from nyl.kubernetes.declared.groups import GROUP_FILE_STEM
from nyl.kubernetes.declared.session import RenderOptions, RenderSession
from nyl.kubernetes.rendering.selection import excluded_source_directories
from nyl.project.config import FILE_NAME, NEW_PROJECT
from nyl.project.editing.resources import Edit, apply_edit, check_creatable

_MAX_LISTED = 5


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


class _Problem(Struct, frozen=True):
    code: Code
    message: str
    fix: str


def discover_applications(workspace: Workspace, request: ApplicationsRequest) -> DiscoveredApplications:
    """Convert Applications in memory. Raises NylError for an invalid input or project."""
    untracked_inputs = open_carry_files(workspace)
    session = worktree_session(workspace, RenderOptions(offline=request.offline), untracked_inputs)
    try:
        documents = _documents(workspace, session, request)
        if not documents:
            return DiscoveredApplications()
        existing_problems = tree_problems(session.project, workspace.repository, session.tree)
        # `convert` calls this to check that its files would not break the project.
        first_new_error = partial(_first_new_error, workspace, session, existing_problems)
        conversion = convert(session, documents, _committed_text(workspace), request.target, first_new_error)
        warnings = (*_application_warnings(conversion.outcomes), *_project_warnings(conversion, request))
    finally:
        session.close()
    # A document without a name appears only in the warnings, under the name of its file.
    described = [_describe(outcome) for outcome in conversion.outcomes if outcome.document.name]
    return DiscoveredApplications(described, conversion.files, tuple(dict.fromkeys(warnings)))


def write_applications(workspace: Workspace, discovered: DiscoveredApplications) -> list[str]:
    """Create the files, and nyl.toml if the project's directory has none. Return their paths in the repository."""
    files = dict(discovered.files)
    if files and not (workspace.folder / FILE_NAME).is_file():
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
    """Return all YAML at HEAD. The conversion redacts secret values, unless they are already committed there."""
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
        problems = tree_problems(workspace.project_of(tree), workspace.repository, tree)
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


def _application_warnings(outcomes: Sequence[ConversionOutcome]) -> Iterator[Diagnostic]:
    """Yield one warning per distinct problem, with the Applications that have it, and the first one's location."""
    names_by_problem: dict[_Problem, list[str]] = {}
    first_locations: dict[_Problem, Location] = {}
    for outcome in outcomes:
        for problem, name, location in _problems_of(outcome):
            names_by_problem.setdefault(problem, []).append(name)
            first_locations.setdefault(problem, location)
    for problem, location in first_locations.items():
        names = enumerated(dict.fromkeys(names_by_problem[problem]), _MAX_LISTED)
        heading = f"Skipped {names}" if problem.code is Code.APPLICATION_SKIPPED else f"Review {names}"
        message = f"{heading}. {problem.message}"
        yield Diagnostic(problem.code, message, problem.fix, Severity.WARNING, location=location)


def _problems_of(outcome: ConversionOutcome) -> Iterator[tuple[_Problem, str, Location]]:
    """Yield each problem of one Application, with the name and location to report."""
    document = outcome.document
    if outcome.problem is not None:
        skipped = _Problem(Code.APPLICATION_SKIPPED, outcome.problem.message, outcome.problem.fix)
        yield skipped, document.name or document.location.file, document.location
    draft = outcome.draft
    if not draft:
        return
    for review in draft.reviews:
        message = review.problem
        fix = review.fix
        if review.disables:
            message += " The Release is disabled."
            fix += f"; then remove the Release from `source.exclude` in {draft.directory}/{GROUP_FILE_STEM}.yaml"
        yield _Problem(Code.APPLICATION_REVIEW, message, fix), document.name, Location(draft.file)


def _project_warnings(conversion: Conversion, request: ApplicationsRequest) -> Iterator[Diagnostic]:
    """Yield the assumptions and risks that concern the whole conversion.

    `conversion.trial` has test-rendered the drafts. It also has all Applications, and knows this repository's URL.
    """
    if not conversion.files:
        return
    converted = [(item.draft, item.target) for item in conversion.outcomes if item.draft and item.target]
    drafts = [draft for draft, _ in converted]
    yield from _url_warnings(conversion.trial, drafts)
    for draft, target in converted:
        yield from _cluster_version_warnings(draft, target)
    # Unlike the repository's own files, an export from the cluster can contain secrets that are not in Git yet.
    if request.export:
        yield from _inline_value_warnings(drafts)
    yield from _sync_warnings(conversion)
    if updaters := image_updater_files(yaml_files(conversion.trial.session.tree)):
        message = (
            f"The ImageUpdater in {enumerated(updaters, _MAX_LISTED)} will stop updating an Application when you "
            "switch it, because Argo CD Image Updater cannot change a rendered tree."
        )
        fix = "write the deployed images into the Release, and update them from CI or with Renovate"
        yield _review_warning(message, fix)


def _cluster_version_warnings(draft: Draft, target: TargetChoice) -> Iterator[Diagnostic]:
    has_chart = any(document["kind"] == "HelmChart" for document in draft.documents)
    declared = target.existing  # None for a target that the conversion creates
    knows_version = declared and declared.cluster.kube_version
    if has_chart and not knows_version:
        cluster = declared.cluster.name if declared else target.name
        message = f"The Cluster {cluster} has no Kubernetes version or APIs, so its charts may render differently."
        yield _review_warning(message, f"run `nyl update cluster {cluster}` before you publish")


def _url_warnings(trial: TrialRendering, drafts: Sequence[Draft]) -> Iterator[Diagnostic]:
    """Warn if nyl has guessed which URL is this repository, as in a fork, or if Argo CD will need another URL."""
    if trial.assumed_url:
        message = f"Assuming that {trial.assumed_url} is this repository, because its paths exist here."
        yield _review_warning(message, "if it is another repository, run `nyl discover` in a clone of that one")
        return
    for url in {source.url for draft in drafts for source in draft.application.sources}:
        if not trial.is_own(url) or url.startswith("https:"):
            continue
        # The generated Applications use the URL that is the same in every clone, which turns SSH into HTTPS. An HTTPS
        # URL keeps its protocol, and gets no warning.
        if shared_url(url) != url:
            message = f"Argo CD reads {url}, but the generated Applications read {shared_url(url)}."
            fix = "allow that URL in Argo CD's credentials and projects, or set the target's `publication.repository`"
            yield _review_warning(message, fix)


def _inline_value_warnings(drafts: Sequence[Draft]) -> Iterator[Diagnostic]:
    if copied := [draft.name for draft in drafts if _has_inline_values(draft.application.sources)]:
        message = f"Inline values of {enumerated(copied, _MAX_LISTED)} were copied from the input."
        yield _review_warning(message, "check the new files for secrets with unusual names before you commit them")


def _has_inline_values(sources: Sequence[DeclaredApplicationSource]) -> bool:
    for source in sources:
        helm = source.helm
        if helm and (helm.values or helm.values_object or helm.parameters):
            return True
        if source.kustomize and source.kustomize.patches:
            return True
    return False


def _sync_warnings(conversion: Conversion) -> Iterator[Diagnostic]:
    """Warn about live Applications that would try to apply the new files."""
    for application in conversion.trial.applications:
        for source in application.sources:
            directory_options = source.directory
            if directory_options is None or not conversion.trial.is_own(source.url):
                continue
            if path := _first_synced_file(source.path, directory_options, conversion.files):
                message = f"The Application {application.metadata.name} would sync new files such as {path}."
                yield _review_warning(message, "add them to its `directory.exclude` before you push")


def _first_synced_file(directory: str, options: DirectoryOptions, files: Mapping[str, bytes]) -> str | None:
    prefix = "".join(f"{part}/" for part in directory.split("/") if part not in ("", "."))
    return next((path for path in files if path.startswith(prefix) and selects(options, path[len(prefix) :])), None)


def _review_warning(message: str, fix: str) -> Diagnostic:
    return Diagnostic(Code.APPLICATION_REVIEW, message, fix, Severity.WARNING)
