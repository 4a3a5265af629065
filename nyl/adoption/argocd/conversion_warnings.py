"""Warn about the conversion of Argo CD Applications to Releases in `nyl discover`.

The Application `web` becomes a *draft*, a Release that reads the same charts and manifests. The user later *switches*
`web` to the manifests that nyl renders. `application_warnings` reports each Application that was skipped or needs a
review, and `project_warnings` reports the risks for the whole repository.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.adoption.argocd.applications import DeclaredApplicationSource, DirectoryOptions
from nyl.adoption.argocd.conversion import Conversion
from nyl.adoption.argocd.drafts import Draft
from nyl.adoption.argocd.outcomes import ConversionOutcome
from nyl.adoption.argocd.search import image_updater_files
from nyl.adoption.argocd.sources import selects
from nyl.adoption.argocd.targets import TargetChoice
from nyl.adoption.argocd.trial import TrialRendering, yaml_files
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, Severity
from nyl.core.text import enumerated
from nyl.git.config import shared_url
from nyl.kubernetes.declared.groups import GROUP_FILE_STEM

_MAX_LISTED = 5


class _Problem(Struct, frozen=True):
    code: Code
    message: str
    fix: str


def application_warnings(outcomes: Sequence[ConversionOutcome]) -> Iterator[Diagnostic]:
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


def project_warnings(conversion: Conversion, *, is_export: bool) -> Iterator[Diagnostic]:
    """Yield the assumptions and risks that concern the whole conversion.

    `is_export` is set if the Applications come from a cluster.
    """
    if not conversion.files:
        return
    converted = [(item.draft, item.target) for item in conversion.outcomes if item.draft and item.target]
    drafts = [draft for draft, _ in converted]
    # `trial` opens the sources for test renders. It therefore has all Applications and this repository's URL.
    yield from _url_warnings(conversion.trial, drafts)
    for draft, target in converted:
        yield from _cluster_version_warnings(draft, target)
    # Unlike the repository's own files, an export from the cluster can contain secrets that are not in Git yet.
    if is_export:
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
