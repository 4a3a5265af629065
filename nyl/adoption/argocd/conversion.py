"""Convert Argo CD Applications to project files in memory, for `nyl discover`.

Each Application has a `ConversionOutcome`, which `convert` fills in. An error skips only that Application: its outcome
then has a `problem` and no `draft`, so the later steps ignore it.

1. Validate the Application, and choose a *target*: the DeploymentTarget that deploys to its cluster.
2. Build a `Draft` of its Release. Put it in a *group*, a directory of Releases with the same Argo CD settings.
3. Render the draft once, as a *trial*. That reveals its namespaces and errors, and whether it deploys Applications.
4. Check the drafts together, for errors in the resulting project and for objects that two of them render.

A `ReviewNote` warns the user that a Release may differ from its Application. With `disables=True`, the Release is
written, but is not published until the user has reviewed it.
"""

import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from msgspec import Struct

from nyl.adoption.argocd.applications import (
    APPLICATION,
    APPLICATION_SET,
    Application,
    NotConvertible,
    parse_application,
)
from nyl.adoption.argocd.documents import group_settings, metadata_reviews, release_text
from nyl.adoption.argocd.drafts import Draft, ReviewNote
from nyl.adoption.argocd.outcomes import ConversionOutcome
from nyl.adoption.argocd.project_files import assign_group_directories, project_files
from nyl.adoption.argocd.search import ApplicationDocument
from nyl.adoption.argocd.secrets import PLACEHOLDER, without_secrets
from nyl.adoption.argocd.sources import add_sources
from nyl.adoption.argocd.targets import TargetChoice, choose_targets, cluster_of
from nyl.adoption.argocd.trial import TrialRendering
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.kubernetes.catalog.applications import ApplicationNames, checked_name
from nyl.kubernetes.declared.group_releases import source_files
from nyl.kubernetes.declared.session import RenderSession
from nyl.kubernetes.model.manifests import BUILT_IN_SCOPES, KEEP_LIVE_SECRET, KindScope, ObjectIdentity
from nyl.kubernetes.model.resources import ReleaseDocument
from nyl.kubernetes.rendering.selection import select_releases

_FLOAT_AS_INTEGER = b"%!d(float64="
"""The text that Helm renders when a template passes a float to `printf "%d"`."""
_PARENT_FIX = (
    "convert its children from kubectl's output with --applications; after they have moved, remove them from its "
    "source and run `nyl discover` again for its other objects"
)


class Conversion(Struct, frozen=True):
    """The result for each Application, and the files to create."""

    outcomes: Sequence[ConversionOutcome]
    files: Mapping[str, bytes]
    trial: TrialRendering


def convert(
    session: RenderSession,
    documents: Sequence[ApplicationDocument],
    committed: str,
    target: str | None,
    first_error: Callable[[Mapping[str, bytes]], Diagnostic | None],
) -> Conversion:
    """Convert the Applications that nyl does not generate yet. `target` comes from `--target`.

    Values that look like secrets are redacted, unless they appear in `committed`, the text of the YAML files at HEAD.
    `first_error` returns an error that adding a set of files would cause in the project.
    """
    outcomes = [_parsed(document, committed) for document in documents]
    applications = [outcome.application for outcome in outcomes if outcome.application]
    trial = TrialRendering(session, applications)  # knows this repository's URL, opens sources and renders all trials
    if not applications:
        return Conversion(outcomes, {}, trial)
    choices = choose_targets(applications, session.declarations, target, _publication_url(trial))
    for cluster, choice in choices.items():
        members = [item for item in outcomes if item.application and cluster_of(item.application) == cluster]
        _start_drafts(trial, choice, members)
    assign_group_directories(session, outcomes)
    for outcome in outcomes:
        if outcome.draft is not None:
            with outcome.skipping_on_error():
                add_sources(outcome.draft, trial.access)
    _render_drafts(session, trial, outcomes)

    def error_with(added: Sequence[ConversionOutcome]) -> Diagnostic | None:
        return first_error(dict(project_files(session, added)))

    _skip_invalid(accepted=[], candidates=[outcome for outcome in outcomes if outcome.draft], error_with=error_with)
    _review_shared_objects(outcomes)
    return Conversion(outcomes, dict(project_files(session, outcomes)), trial)


def _parsed(document: ApplicationDocument, committed: str) -> ConversionOutcome:
    outcome = ConversionOutcome(document, problem=document.problem.diagnostic if document.problem else None)
    if outcome.problem is None:
        with outcome.skipping_on_error():
            checked_name(document.name, "the Application", None)
            # Validate the original too, because redaction would hide that a URL contains credentials.
            parse_application(document.value)
            value, outcome.secrets = without_secrets(document.value, committed)
            outcome.application = parse_application(value)
    return outcome


def _publication_url(trial: TrialRendering) -> str | None:
    """Return a new target's `repoURL`: None to use the project's remote, or else this repository's guessed URL."""
    if trial.remote_url:
        return None
    return trial.assumed_url or "."  # Git reads `.` as the path of this clone.


def _start_drafts(trial: TrialRendering, choice: TargetChoice, outcomes: Sequence[ConversionOutcome]) -> None:
    """Create an empty draft for each new Application of one cluster.

    If several documents declare the same Application, only the first gets a draft. If their specs differ, none does.
    """
    already_generated = set(_generated_applications(trial.session, choice))
    by_name: dict[tuple[str, str], list[ConversionOutcome]] = {}
    for outcome in outcomes:
        assert outcome.application is not None
        key = (outcome.application.metadata.namespace or choice.argocd_namespace, outcome.document.name)
        outcome.target = choice
        if key not in already_generated and not _reads_publication(trial, outcome.application):
            by_name.setdefault(key, []).append(outcome)
    for first, *duplicates in by_name.values():
        application = first.application
        assert application is not None
        try:
            if choice.problem is not None:
                raise choice.problem
            _check_same_spec(application, duplicates)
            first.settings = group_settings(application, choice.argocd_namespace)
        except NylError as error:
            for outcome in (first, *duplicates):
                outcome.skip(error)
        else:
            first.draft = _empty_draft(application, first.secrets)


def _check_same_spec(application: Application, duplicates: Sequence[ConversionOutcome]) -> None:
    differing = [
        item.document.location for item in duplicates if item.application and item.application.spec != application.spec
    ]
    if differing:
        fix = "convert one cluster at a time with `nyl discover DIR --target NAME`"
        raise NotConvertible(f"It is declared differently in {enumerated(differing, 3)}.", fix)


def _empty_draft(application: Application, redacted_fields: Sequence[str]) -> Draft:
    draft = Draft(application, directory="", reviews=list(metadata_reviews(application)))
    if redacted_fields:
        problem = f"Values that look like secrets were replaced with {PLACEHOLDER}: {enumerated(redacted_fields)}."
        fix = f"restore the values that are not secret, or refer to a Secret in the cluster; {KEEP_LIVE_SECRET}"
        draft.reviews.append(ReviewNote(problem, fix, disables=True))
    return draft


def _generated_applications(session: RenderSession, choice: TargetChoice) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Application that an existing target generates.

    An earlier `nyl discover` lists the Releases that await review in their group's `source.exclude`. They count too.
    """
    if choice.existing is None:
        return
    selection = select_releases(session, choice.existing.target)
    local_releases = session.declarations.releases
    releases = [(release.group, release.document) for release in selection.releases.values()]
    for group in selection.groups.values():
        if not group.source.is_remote:
            files = source_files(replace(group.source, exclude=()), local_releases)
            releases += [(group, local_releases[file]) for file in files]
    names = ApplicationNames(choice.existing.context)
    for group, release in releases:
        yield group.application_namespace or choice.argocd_namespace, names.of(group, release)


def _reads_publication(trial: TrialRendering, application: Application) -> bool:
    """Check whether the Application syncs a location that a target publishes, and so comes from nyl."""
    return any(
        source.target_revision == target.publication.revision
        and f"{source.path}/".startswith(posixpath.join(target.publication.prefix, ""))
        and trial.may_be_repository(source.url, target.publication.repository)
        for target in trial.session.declarations.targets.values()
        for source in application.sources
    )


def _render_drafts(session: RenderSession, trial: TrialRendering, outcomes: Sequence[ConversionOutcome]) -> None:
    def render(outcome: ConversionOutcome) -> None:
        with outcome.skipping_on_error():
            _render_and_review(trial, outcome)

    with ThreadPoolExecutor(session.options.concurrency) as pool:
        list(pool.map(render, outcomes))
    if session.cancellation.cancelled:
        raise NylError(Code.RUN_CANCELLED, "Discovery was cancelled; nothing was written.", "run the command again")


def _render_and_review(trial: TrialRendering, outcome: ConversionOutcome) -> None:
    """Render a draft, record its objects and namespaces, and add a review note for each problem."""
    draft = outcome.draft
    target = outcome.target
    if draft is None or target is None:
        return
    metadata = {"name": draft.name, "namespace": draft.application.namespace}
    release = ReleaseDocument(
        draft.name,
        metadata["namespace"],
        inputs={},
        location=Location(draft.file, 1),
        index=0,
        document={"metadata": metadata},
    )
    files = {**draft.files, draft.file: release_text(draft, {}).encode()}
    try:
        rendered = trial.render(release, files, target.existing.cluster if target.existing else None)
    except NylError as error:
        fix = f"run `nyl render {draft.file}` and follow its advice"
        draft.reviews.append(ReviewNote(f"It does not render: {error.diagnostic.message}", fix, disables=True))
        return
    outcome.objects = [file.identity for file in rendered.release.files.values() if file.identity]
    if any((item.group, item.kind) in (APPLICATION, APPLICATION_SET) for item in outcome.objects):
        outcome.skip(NotConvertible("It deploys Applications or ApplicationSets.", _PARENT_FIX))
        return
    namespaces = {item.namespace for item in outcome.objects if not _is_cluster_scoped(item)}
    draft.namespaces = sorted(namespaces - {"", draft.application.namespace})
    for warning in rendered.release.warnings:
        if warning.code is Code.TREE_SECRET:
            draft.reviews.append(ReviewNote(warning.message, warning.fix))
    if _FLOAT_AS_INTEGER in rendered.bodies:
        problem = "The chart formats a number as an integer, which Helm passes as a float."
        draft.reviews.append(
            ReviewNote(problem, "apply `int` to the value in the chart, or patch the object", disables=True)
        )


def _skip_invalid(
    accepted: Sequence[ConversionOutcome],
    candidates: Sequence[ConversionOutcome],
    error_with: Callable[[Sequence[ConversionOutcome]], Diagnostic | None],
) -> None:
    """Skip each candidate that makes the project invalid when it is added to the earlier ones.

    The candidates are bisected, because an error's location does not always identify the Application that causes it.
    """
    error = error_with([*accepted, *candidates]) if candidates else None
    if error is None:
        return
    if len(candidates) == 1:
        fix = "correct the cause and run the command again, or keep this Application"
        candidates[0].skip(NotConvertible(f"Its Release cannot be added to the project: {error.message}", fix))
        return
    middle = len(candidates) // 2
    _skip_invalid(accepted, candidates[:middle], error_with)
    _skip_invalid([*accepted, *candidates[:middle]], candidates[middle:], error_with)


def _is_cluster_scoped(identity: ObjectIdentity) -> bool:
    return BUILT_IN_SCOPES.get((identity.group, identity.kind)) is KindScope.CLUSTER


def _review_shared_objects(outcomes: Sequence[ConversionOutcome]) -> None:
    """Disable a Release that renders the same object as an earlier Release, because a target allows one owner."""
    owners: dict[tuple[str, ObjectIdentity], str] = {}
    for outcome in outcomes:
        draft = outcome.draft
        target = outcome.target
        if draft is None or target is None or not draft.enabled:
            continue
        keys = [
            (target.name, _with_effective_namespace(item, draft.application.namespace))
            for item in outcome.objects
            if not item.is_generated
        ]
        shared = [
            f"{identity} (also in {owners[name, identity]})" for name, identity in keys if (name, identity) in owners
        ]
        if shared:
            problem = f"It shares objects with other Applications: {enumerated(shared, 3)}."
            draft.reviews.append(ReviewNote(problem, "remove the objects from one of them", disables=True))
        else:
            owners |= dict.fromkeys(keys, draft.name)


def _with_effective_namespace(identity: ObjectIdentity, default: str) -> ObjectIdentity:
    namespace = "" if _is_cluster_scoped(identity) else identity.namespace or default
    return ObjectIdentity(identity.group, identity.kind, namespace, identity.name)
