"""Explain why `nyl promote` refuses a version, and what the user can do about it.

Suppose that dev's newest version has failed the test `qa`, and a user promotes it to prod. `unqualified_error` reports
the failed test, and suggests repeating it.

The facts come from a `Search`. `search.path` is the PromotionPath, the resource that connects the *source* dev to prod.
`search.request` has the command's options, and is *automatic* if it names no version. `search.histories` reads the
project and the *records* of past promotions. If it is None, the advice that needs it is left out.

A version *qualifies* if it has no *rejection*, which is a failed test or prod's rollback from that version. It also
needs the *evidence* that the path requires: soak time and, at the level `attested` but not `published`, attestations.
"""

from collections.abc import Collection, Iterable, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Phrase, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.promotion.requirements import Requirements, describe_rejection, missing_evidence, retest_fix
from nyl.engine.promotion.search import Search
from nyl.engine.promotion.states import SettledVersion
from nyl.engine.promotion.unsettled import settling_step, unsettled_reason
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit
from nyl.engine.rules.promotions.overtaking import holds_to_add
from nyl.engine.rules.promotions.stages import unrecorded_commit_fix
from nyl.engine.rules.promotions.versions import FailedAttestation, Rejection, RolledBack
from nyl.engine.rules.rollbacks.advice import run_steps
from nyl.project.resources import EvidenceLevel, PromotionPath
from nyl.state.model.promotions import PromotionRecord


def unqualified_error(search: Search) -> NylError:
    """Explain why the newest version that matches the request does not qualify, or that no version matches."""
    source = search.path.from_environment
    choose_another = Sentence("choose a version from ", command("get states", source))
    if newest := search.newest_candidate:
        subject = f"The version of {source} at commit {newest.settled.source_commit[:12]}"
        message = f"{subject} does not qualify for {search.request.path}: {enumerated(search.obstacles(newest))}."
        code, fix = _code_and_fix(search, newest, choose_another)
    else:
        code = Code.PROMOTE_NO_EVIDENCE
        message, fix = _no_candidate(search, choose_another)
    # If dev has no current version, an automatic request should wait for one, so that advice replaces `fix`.
    is_source_unsettled = not search.request.names_version and search.source_versions.current is None
    if is_source_unsettled:
        settle = settling_step(search.source_versions)
        return NylError(code, f"{message} {unsettled_reason(search.source_versions)}", settle)
    return NylError(code, message, fix)


def _no_candidate(search: Search, choose_another: str) -> tuple[str, str]:
    request = search.request
    source = search.path.from_environment
    if request.state_revision is not None:
        return f"--state-revision {request.state_revision} does not identify a version of {source}.", choose_another
    if request.revision is None:
        newer = f" newer than that of promotion {search.path_record.sequence}" if search.path_record else ""
        return f"Environment {source} has no completely deployed version{newer}.", choose_another
    message = f"Environment {source} has no completely deployed version of source commit {request.revision}."
    pass_to_option = ", and pass its source commit to --revision or the first column to --state-revision"
    fix_in_github_workflow = f"start the workflow again, and set `revision` to a commit that {source} has deployed"
    fix = Sentence(Phrase(Sentence(choose_another, pass_to_option), in_workflow=fix_in_github_workflow))
    if search.histories and (how_to_record := unrecorded_commit_fix(search.histories.workspace.worktree, source)):
        return message, Sentence(how_to_record, "; otherwise, ", fix)
    return message, fix


def _code_and_fix(search: Search, version: SettledVersion, choose_another: str) -> tuple[Code, str]:
    """Return the code and fix for a version that does not qualify. The first matching cause decides."""
    source = search.path.from_environment
    commit = version.settled.source_commit
    is_automatic = not search.request.names_version
    promote_by_name = command("promote", path=search.path.name, revision=commit[:12], reason="TEXT")
    if is_automatic and search.goes_back(commit):  # The commit is older than the last promoted one.
        fix: str = Sentence(f"deploy a newer commit to {source}; to roll back on purpose, run ", promote_by_name)
        return Code.PROMOTE_ROLLBACK, fix
    source_has_moved_on = version.ended_at is not None  # The source has changed or drifted since this version.
    if rejections := search.blocking(search.rejections(version)):  # The request does not override these.
        failed_in_source = all(isinstance(one, FailedAttestation) and one.environment == source for one in rejections)
        can_retest = failed_in_source and not source_has_moved_on
        first_fix = retest_fix(source, version, rejections) if can_retest else choose_another
        return _rejection_code(rejections), Sentence(first_fix, "; ", _override_fix(search, commit))
    if overtaken := search.overtaken_holds(version):
        documents = search.source_versions.snapshot.desired
        is_rolled_back = any(is_rolled_back_unit(documents.get(unit)) for unit in overtaken)
        opening = "once the fix is merged, " if is_rolled_back else "to deploy the held change, "
        fix = Sentence(opening, run_steps(_held_change_steps(search, version, overtaken)))
        if holds := holds_to_add(overtaken):
            fix = Sentence("to promote only the other changes, first ", run_steps(holds), "; ", fix)
        return Code.PROMOTE_NO_EVIDENCE, fix
    evidence_level = search.requirements.level
    if evidence_level is EvidenceLevel.ATTESTED and not version.declared:  # The version declares no attestations.
        fix = Sentence(f"reconcile {source} at a commit that declares attestations, or ", choose_another)
    elif source_has_moved_on:
        fix = _ended_version_fix(search, version, choose_another)
    elif missing_evidence(version, Requirements(evidence_level, soak_time=None), search.now):  # A test is pending.
        fix = Sentence(retest_fix(source, version, rejections=()), ", or ", choose_another)
    elif is_automatic and search.undone_message(version):  # dev has since reverted the version's changes.
        fix = Sentence(f"wait for a newer version in {source}, or run ", promote_by_name)
    elif version.soaked_until(search.now) < search.now:  # The soak time stops while a run is unfinished.
        fix = Sentence("check the unfinished run with ", command("status", source), ", or ", choose_another)
    else:
        fix = Sentence("wait until the soak time ends, or ", choose_another)
    return Code.PROMOTE_NO_EVIDENCE, fix


def _ended_version_fix(search: Search, version: SettledVersion, choose_another: str) -> str:
    """Return the fix for a version whose source has changed or drifted before it had enough evidence."""
    fix = choose_another
    if search.request.names_version:
        waive = ", or add `--evidence published --reason TEXT` to waive pending attestations and the soak time"
        # The workflow `nyl-promote` has no input that waives evidence.
        fix = Sentence(fix, Phrase(waive, in_workflow=""))
    if version.has_drift and search.requirements.soak_time:
        status = command("status", search.path.from_environment)
        return Sentence("repair the drift as ", status, " explains; otherwise, ", fix)
    return fix


def _held_change_steps(search: Search, version: SettledVersion, units: Collection[str]) -> list[CommandLine]:
    """Return the commands that deploy the changes to `units` in the source. Some may have been resumed already."""
    source = search.path.from_environment
    documents = search.source_versions.snapshot.desired
    held = [unit for unit in units if unit in documents and documents[unit].hold]
    has_removal = any(unit not in version.record.ownership for unit in units)
    reconcile = command("reconcile", source, allow_teardown=has_removal)
    return [command("resume", source, unit=held), reconcile] if held else [reconcile]


def unconfirmed_rollback_error(path: PromotionPath, last_promotion: PromotionRecord) -> NylError:
    """Refuse a rollback without a reason."""
    promotion = f"promotion {last_promotion.sequence} to {path.to_environment}"
    message = f"The requested version is older than that of {promotion}. A rollback requires a reason."
    fix = Phrase("repeat the command with --reason TEXT", in_workflow="start the workflow again with a `reason`")
    return NylError(Code.PROMOTE_ROLLBACK, message, Sentence(fix))


def paused_error(path: PromotionPath, rollback: PromotionRecord) -> NylError:
    """Refuse a promotion that follows a rollback, and lacks an explicit version or a reason."""
    promotion = f"promotion {rollback.sequence} to {path.to_environment}"
    message = f"Because {promotion} was a rollback, the next one requires an explicit version and a reason."
    listing = Sentence("from ", command("get states", path.from_environment))
    where = Phrase(listing, in_workflow=f"that {path.from_environment} has deployed")
    promote = command("promote", path=path.name, revision="COMMIT", reason="TEXT")
    fix = Sentence("choose a commit with a fix ", where, ", then run ", promote)
    return NylError(Code.PROMOTE_ROLLBACK, message, fix)


def rejected_error(search: Search, commit: str, rejections: Sequence[Rejection]) -> NylError:
    """Refuse a rollback to a commit that has been rejected since it was promoted."""
    path = search.path
    reasons = enumerated(describe_rejection(rejection, path.from_environment, commit) for rejection in rejections)
    message = f"Commit {commit[:12]} cannot be promoted to {path.to_environment}: {reasons}."
    return NylError(
        _rejection_code(rejections), message, Sentence("choose another commit; ", _override_fix(search, commit))
    )


def rejection_notice(search: Search, record: PromotionRecord, severity: Severity) -> tuple[Diagnostic, ...]:
    """Return a diagnostic if a record's version was rejected after it was promoted."""
    path = search.path
    commit = record.source_commit
    rejections = search.later_rejections(record)
    if not (rejections and search.histories):
        return ()
    reasons = enumerated(describe_rejection(each, path.from_environment, commit) for each in rejections)
    message = f"Commit {commit[:12]} is promoted to {path.to_environment}, but has since been rejected: {reasons}."
    fix = "promote a corrected version"
    # If an earlier promotion has an older commit than the rejected one, suggest promoting that commit again.
    past_promotions = search.histories.records_to_restore(path)
    if older := next((each for each in past_promotions if search.goes_back(each.source_commit)), None):
        withdraw = command("promote", path=path.name, revision=older.source_commit[:12], reason="TEXT")
        fix = Sentence("withdraw it with ", withdraw)
    fix = Sentence(fix, "; ", _override_fix(search, commit))
    return (Diagnostic(Code.PROMOTE_NO_EVIDENCE, message, fix, severity, path.to_environment),)


def _rejection_code(rejections: Iterable[Rejection]) -> Code:
    is_rolled_back = any(isinstance(rejection, RolledBack) for rejection in rejections)
    return Code.PROMOTE_ROLLBACK if is_rolled_back else Code.PROMOTE_NO_EVIDENCE


def _override_fix(search: Search, commit: str) -> str:
    promote = command("promote", path=search.path.name, revision=commit[:12], allow_rejected=True, reason="TEXT")
    return Sentence("to promote this commit anyway, run ", promote)
