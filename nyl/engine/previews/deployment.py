"""`nyl preview up`: record a preview at HEAD, and reconcile it.

The first `up` creates the preview's state from an EnvironmentTemplate, and each later one renews its expiry. Usually
one reconcile is enough, but `_deploy` adds others so that no operator is needed:

1. Suppose that a Command's `claims` change from `db/a` to `db/b`. nyl tears a Command down with the spec of its last
   success, so after the deployment it could no longer delete `db/a`. The Command is therefore torn down first.
2. The commit is deployed, and removed units are torn down.
3. If step 2 finds that a Command was renamed without `movedFrom`, the old unit is torn down, and the new one runs
   again. Otherwise, another reconcile recreates any declared unit that step 2 has torn down.

`revival.py` computes the state changes for these steps. Each reconcile returns a `section` of a report, and the
sections are combined into one. `lookup`, which finds the approvers, is only passed on to each reconcile.
"""

from collections.abc import Iterator, Mapping, Set
from contextlib import closing, suppress
from functools import partial

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems, Severity
from nyl.core.sentences import Sentence, preview_command
from nyl.core.structs import replace
from nyl.core.text import enumerated, suggest
from nyl.engine.commands.deploy.reconcile import reconcile
from nyl.engine.model.activity import PreviewReport
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.environments.preview_templates import template_problems
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.sources import head_commit
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import preview_environment
from nyl.engine.prepare.states.previews import changed_error, check_name, describe_preview
from nyl.engine.prepare.states.states import States
from nyl.engine.previews import revival
from nyl.engine.previews.missing_producers import with_missing_producers
from nyl.engine.previews.records import combined, write_record
from nyl.engine.rules.plans.approvers import ApproverLookup
from nyl.engine.rules.resources.attempts import for_teardown
from nyl.engine.rules.resources.previews import DeployedScript, replaced_teardown_warning
from nyl.engine.run.transaction import LeaseHook, Transaction
from nyl.project.loading.discovery import Project
from nyl.project.resources import EnvironmentTemplate
from nyl.project.units import RenderedUnit
from nyl.state.init import InitRequest
from nyl.state.leasing.session import Session
from nyl.state.model.documents import PreviewRecord, TeardownRequested
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.units.publication.copies import check_same_place


def deploy_preview(
    workspace: Workspace, request: ReconcileRequest, lookup: ApproverLookup | None = None, template: str | None = None
) -> Report:
    """Create or update the one preview that the request selects. Errors become part of the report."""
    (name,) = request.selection.names
    states = States(workspace)
    preview = PreviewReport(name)
    try:
        check_name(states, name)
        if existing := _cached_state(states, name):
            preview = describe_preview(existing)
        section = _deploy(states, request, lookup, template, existing)
    except NylError as error:
        section = EnvironmentReport.failed(name, error)
    # `_deploy` adds the preview to the workspace's environments before it changes the state.
    may_have_changed = name in workspace.worktree.environments and name not in workspace.worktree.declared
    if may_have_changed:
        with suppress(NylError):  # the section reports an unavailable or unreadable state
            current = _refetch_state(states, name)
            preview = describe_preview(current) if current else PreviewReport(name)
    diagnostics = with_missing_producers(states, section)
    return Report(ReportKind.RECONCILE, (replace(section, diagnostics=diagnostics, preview=preview),))


def _deploy(
    states: States,
    request: ReconcileRequest,
    lookup: ApproverLookup | None,
    template_name: str | None,
    existing: StateSnapshot | None,
) -> EnvironmentReport:
    workspace = states.workspace
    (name,) = request.selection.names
    commit = head_commit(workspace)
    template = _select_template(workspace.project_at(commit), template_name, existing)
    problems = _validate_template(states, commit, template, name)
    if any(problem.severity is Severity.ERROR for problem in problems):
        return EnvironmentReport(name, diagnostics=problems)
    record = PreviewRecord(template.name, commit, workspace.clock.now() + template.ttl, template.labels, template.spec)
    workspace.use_previews({name: replace(preview_environment(name, record), location=template.location)})
    project = workspace.project_at(commit)  # it now includes the preview
    if existing is None:
        _create_state(states, request, record)
    else:
        _check_publication_unmoved(existing, project)

    environment = workspace.worktree.environments[name]
    declared = {unit.name for unit in project.selected(environment)}
    units = project.render_adding(environment, Problems()).units

    def renew(transaction: Transaction, session: Session) -> None:
        """Once a reconcile has the lease, repeat the checks, and store the commit with a new expiry."""
        _check_template(session.snapshot, template.name)
        _check_publication_unmoved(session.snapshot, project)
        renewed = replace(record, expires_at=workspace.clock.now() + template.ttl)
        # `revive` withdraws the unfinished teardowns that would obstruct the deployment.
        write_record(transaction, session, "preview-up", renewed, (commit,), partial(revival.revive, declared=declared))

    request = replace(request, deletions=replace(request.deletions, teardown=True))  # as with --allow-teardown
    # 1. Tear down the Commands that give up a claim.
    claim_section = _tear_down_for_lost_claims(states, request, lookup, record, units, existing) if existing else None
    if claim_section is not None and _failed_before_run(claim_section):
        return claim_section  # deploying now would replace the specs that the teardowns need
    # 2. Deploy the commit.
    section = _reconcile_despite_removal(states, request, lookup, record, renew)
    # 3. Finish the work that one run cannot do.
    section = _with_follow_up_runs(states, request, lookup, section, declared, renew)
    if claim_section is not None:
        section = combined(claim_section, section)

    # Units are expected to leave a preview, and their results show the teardowns.
    diagnostics = (each for each in section.diagnostics if each.code is not Code.PLAN_UNITS_LEAVING)
    forgotten = _forgotten_teardown_warnings(existing, units, section) if existing else ()
    return replace(section, diagnostics=(*problems, *diagnostics, *forgotten), leaving=())


def _tear_down_for_lost_claims(
    states: States,
    request: ReconcileRequest,
    lookup: ApproverLookup | None,
    record: PreviewRecord,
    units: Mapping[str, RenderedUnit],
    snapshot: StateSnapshot,
) -> EnvironmentReport | None:
    """Tear down the Commands that give up a claim, in a run that executes no unit. Return None if there are none."""
    workspace = states.workspace

    def tear_down(names: frozenset[str]) -> EnvironmentReport:
        def request_teardowns(transaction: Transaction, session: Session) -> None:
            _check_template(session.snapshot, record.template)
            teardown_request = TeardownRequested(str(transaction.identity), workspace.clock.now(), "claims changed")
            changes = partial(revival.request_claim_teardowns, names=names, request=teardown_request)
            write_record(transaction, session, "preview-up", record, (record.source_commit,), changes)

        # Process only the deletions of `names`, even if other units depend on them.
        deletions = replace(request.deletions, only=True, dependents=True, scope=names)
        limited = replace(_with_approvals_of(request, names), deletions=deletions)
        return reconcile(workspace, limited, lookup, request_teardowns).environments[0]

    started = (document for ref in snapshot.runs.values() for document in ref.desired.values())
    if any(traits_of(document.unit).declares_claims and "claims" in document.spec for document in started):
        # An unfinished run has started a Command with claims, which reach the state only when that run is imported.
        # To import it, run a reconcile that has nothing to tear down.
        import_section = tear_down(frozenset())
        after_import = _refetch_state(states, snapshot.environment)
        if import_section.run is None or after_import is None:
            return import_section
        snapshot = after_import
    losing_claims = revival.commands_losing_claims(snapshot, units)
    return tear_down(losing_claims) if losing_claims else None


def _reconcile_despite_removal(
    states: States, request: ReconcileRequest, lookup: ApproverLookup | None, record: PreviewRecord, renew: LeaseHook
) -> EnvironmentReport:
    """Reconcile the preview. If it was removed while this run waited for the lease, create it again and retry once."""
    (name,) = request.selection.names
    (section,) = reconcile(states.workspace, request, lookup, renew).environments
    if _was_removed(section):
        _create_state(states, request, record)
        (section,) = reconcile(states.workspace, request, lookup, renew).environments
    if _was_removed(section):
        raise changed_error(name, how="removed")
    return section


def _with_follow_up_runs(
    states: States,
    request: ReconcileRequest,
    lookup: ApproverLookup | None,
    section: EnvironmentReport,
    declared: Set[str],
    renew: LeaseHook,
) -> EnvironmentReport:
    """Replace renamed Commands, or recreate torn-down units, and add those runs to the deployment's `section`."""
    workspace = states.workspace
    if renamed := _renamed_in(states, section, declared):
        teardown_section = _tear_down_renamed(workspace, _with_approvals_of(request, renamed), lookup, declared)
        redeployed = reconcile(workspace, _with_approvals_of(request, declared), lookup, renew).environments[0]
        return combined(combined(section, teardown_section), redeployed)
    if _needs_recreation(section):
        return combined(section, reconcile(workspace, request, lookup).environments[0])
    return section


def _needs_recreation(section: EnvironmentReport) -> bool:
    """Return whether a run without failures has torn down a unit that is still declared.

    That follows a change of kind or an interrupted removal. A run does not recreate such a unit, and reports the
    remaining work in `exit_hints`, which a reconcile uses for no other purpose.
    """
    has_failure = any(row.verdict in (Result.FAILED, Result.UNCERTAIN) for row in section.units)
    return bool(section.exit_hints) and not has_failure


def _renamed_in(states: States, section: EnvironmentReport, declared: Set[str]) -> Set[str]:
    """Return the removed Commands whose teardown a run skipped, because a declared unit has the same resources."""
    if not any(row.stop and row.stop.cause is Cause.SHARED_RESOURCES for row in section.units):
        return frozenset()
    snapshot = _refetch_state(states, section.environment)
    return revival.renamed_commands(snapshot, declared).keys() if snapshot else frozenset()


def _tear_down_renamed(
    workspace: Workspace, request: ReconcileRequest, lookup: ApproverLookup | None, declared: Set[str]
) -> EnvironmentReport:
    """Tear down the Commands that were renamed without `movedFrom`, in a run that executes no unit."""

    def request_teardowns(transaction: Transaction, session: Session) -> None:
        record = session.snapshot.record.preview
        assert record is not None
        teardown_request = TeardownRequested(str(transaction.identity), workspace.clock.now(), "renamed")
        changes = partial(revival.request_renamed_teardowns, declared=declared, request=teardown_request)
        write_record(transaction, session, "preview-up", record, changes=changes)

    request = replace(request, deletions=replace(request.deletions, only=True))
    return reconcile(workspace, request, lookup, request_teardowns).environments[0]


def _forgotten_teardown_warnings(
    before: StateSnapshot, units: Mapping[str, RenderedUnit], section: EnvironmentReport
) -> Iterator[Diagnostic]:
    """Warn about each Command whose teardown this deployment has replaced. The one in `before` will never run."""
    for row in section.units:
        if row.verdict not in (Result.EXECUTED, Result.RECOVERED):
            continue
        unit = units.get(row.unit)
        if unit is None or not traits_of(unit).tears_down_last_success:
            continue
        for name in before.desired.keys() & {unit.name, *unit.former_names}:
            observed = before.observed.get(name)
            deployed = DeployedScript(for_teardown(before.desired[name], observed), observed)
            if warning := replaced_teardown_warning(deployed, unit):
                yield warning


def _with_approvals_of(request: ReconcileRequest, units: Set[str]) -> ReconcileRequest:
    """Keep only the approvals of these units, because a run rejects those of units that it does not process."""
    kept: list[str] = []
    for approval in request.approval.units:  # such as `db` or `pr-7/db=DIGEST`
        address, _, _digest = approval.partition("=")
        _environment, _, unit = address.rpartition("/")
        if unit in units:
            kept.append(approval)
    return replace(request, approval=replace(request.approval, units=tuple(kept)))


def _cached_state(states: States, name: str) -> StateSnapshot | None:
    found = states.preview(name)
    if found is None:
        return None
    _store, snapshot = found
    return snapshot


def _refetch_state(states: States, name: str) -> StateSnapshot | None:
    states.invalidate()
    return _cached_state(states, name)


def _failed_before_run(section: EnvironmentReport) -> bool:
    """Return whether a reconcile failed before it had a run ID, for another reason than the preview's removal."""
    return section.run is None and not _was_removed(section)


def _was_removed(section: EnvironmentReport) -> bool:
    return section.run is None and any(problem.code is Code.STATE_MISSING for problem in section.diagnostics)


def _select_template(
    project: Project, template_name: str | None, existing: StateSnapshot | None
) -> EnvironmentTemplate:
    """Select the given template, or else the preview's recorded one or the only one. Raises NYL-PREVIEW-INVALID."""
    templates = project.templates
    recorded = existing.record.preview if existing else None
    if not templates:
        fix = "merge the branch that has one, or commit one; `nyl schema EnvironmentTemplate` prints its fields"
        raise NylError(Code.PREVIEW_INVALID, "HEAD declares no EnvironmentTemplate.", fix)
    if template_name is None and recorded and recorded.template in templates:
        template_name = recorded.template
    if template_name is None and len(templates) > 1:
        fix = f"choose one with --template: {enumerated(sorted(templates))}"
        raise NylError(Code.PREVIEW_INVALID, "HEAD declares several EnvironmentTemplates.", fix)
    template_name = next(iter(templates)) if template_name is None else template_name
    if template_name not in templates:
        fix = suggest(template_name, templates, "EnvironmentTemplate")
        raise NylError(Code.PREVIEW_INVALID, f"EnvironmentTemplate {template_name} was not found at HEAD.", fix)
    if existing:
        _check_template(existing, template_name)
    return templates[template_name]


def _check_template(snapshot: StateSnapshot, template: str) -> None:
    name = snapshot.environment
    record = snapshot.record.preview
    if record and record.template != template:
        raise NylError(
            Code.PREVIEW_INVALID,
            f"Preview {name} belongs to EnvironmentTemplate {record.template}, not to {template}.",
            Sentence("choose another name, or remove it first with ", preview_command("down", name)),
            environment=name,
        )


def _check_publication_unmoved(snapshot: StateSnapshot, project: Project) -> None:
    """Raise NYL-PREVIEW-INVALID if the commit would publish the preview's Kubernetes manifests in another location.

    A later teardown would miss those in the old one. A unit without a uid has never run, or was torn down.
    """
    for documents in (snapshot.desired, *(run.desired for run in snapshot.runs.values())):
        for document in documents.values():
            if traits_of(document.unit).publishes_manifests and document.unit.uid:
                check_same_place(document.spec, project)


def _validate_template(states: States, commit: str, template: EnvironmentTemplate, name: str) -> tuple[Diagnostic, ...]:
    workspace = states.workspace
    tree = partial(workspace.content(commit).source_tree, workspace.objects, workspace.cache)
    return template_problems(workspace, workspace.project_at(commit), template, tree, name, states)


def _create_state(states: States, request: ReconcileRequest, record: PreviewRecord) -> None:
    """Create the state, unless the units are invalid. It has an expiry from its first commit, in case of a crash."""
    workspace = states.workspace
    (name,) = request.selection.names
    identity = commit_identity(workspace, request.author)
    invocation = open_invocation(workspace, request.selection, request.source, identity)
    with closing(invocation.sources):
        store = states.store(invocation.prepare(name).environment)
    try:
        store.initialize(InitRequest(identity, runner_name(workspace.environ), nyl.__version__, preview=record))
    except NylError:
        states.invalidate()
        if states.preview(name) is None:  # otherwise, a concurrent `up` has created the state
            raise
