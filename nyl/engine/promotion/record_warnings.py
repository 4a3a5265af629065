"""Warn about a promotion's record, when it is stored and afterwards.

Suppose that `nyl promote` passes a version from dev, the *source*, to prod, the *target*. It calls `promotion_warnings`
with the `Search` and the `Promotion` from which `records.py` has built the record.

A failed attestation or a rollback *rejects* a version, in any environment that it passes through. A person can
*override* that with --allow-rejected or --ignore-attestation. Plans and reconciles call `rejected_promotions` to find
the rejections that have arrived since the promotion.
"""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Phrase, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.prepare.states.environment_lookup import declared_environment
from nyl.engine.prepare.states.states import States
from nyl.engine.promotion.decision import Promotion
from nyl.engine.promotion.refusals import rejection_notice
from nyl.engine.promotion.requirements import describe_rejection
from nyl.engine.promotion.search import PromoteRequest, Search
from nyl.engine.promotion.stages import Stages, skip_if_unreadable
from nyl.engine.promotion.states import SettledVersions, read_versions
from nyl.engine.promotion.values import lacking_values, without_values
from nyl.project.resources import Environment
from nyl.state.model.promotions import (
    PromotionRecord,
)
from nyl.state.model.snapshot import StateSnapshot


def omission_warnings(search: Search, record: PromotionRecord) -> Iterator[Diagnostic]:
    """Warn about each of the path's values that a record omits because its version lacks it."""
    path = without_values(search.path, record.values)
    version = search.version_of(record) if path.values else None
    if version is None:
        return
    subject = f"Version {record.source_commit[:12]} of {path.from_environment}"
    for name, reason in lacking_values(path, version).items():
        message = f"{subject} is promoted without the value {name}: {reason}."
        fix = f"no action is needed if the version is older than the value; otherwise, correct `spec.values.{name}`"
        yield Diagnostic(Code.PROMOTION_OMITTED, message, fix, Severity.WARNING, path.to_environment)


def promotion_warnings(search: Search, promotion: Promotion, record: PromotionRecord) -> Iterator[Diagnostic]:
    """Warn about omitted values, used or unmatched overrides, and a source that has undone the version or drifted."""
    path = search.path
    request = search.request
    source = search.path.from_environment
    # A rollback that repeats an earlier record gets no warnings about the version's history in the source.
    chosen = None if promotion.restored else promotion.state

    def warning(code: Code, message: str, fix: str) -> Diagnostic:
        return Diagnostic(code, message, fix, Severity.WARNING, path.to_environment)

    yield from omission_warnings(search, record)
    # Only --revision and --state-revision can select a version that the source has undone, as by reverting it.
    may_be_undone = request.names_version and not record.rollback
    if chosen and may_be_undone and (undone_message := search.undone_message(chosen)):
        fix = Sentence("check ", command("history", source), " before you deploy this commit")
        yield warning(Code.PROMOTE_ROLLBACK, undone_message, fix)
    if chosen and chosen.has_drift:
        message = f"Environment {source} drifted from the selected version at {chosen.drifts[-1].found.iso_seconds()}."
        fix = Sentence("check ", command("status", source), " before you deploy this commit")
        yield warning(Code.UNIT_DRIFTED, message, fix)
    if request.waives_evidence:
        message = f"--evidence published waives the attestations and soak time that {path.name} requires."
        yield warning(Code.PROMOTE_EVIDENCE_OVERRIDE, message, "omit --evidence to require them")
    if request.allows_rejected and promotion.overridden:
        reasons = enumerated(describe_rejection(each, source, record.source_commit) for each in promotion.overridden)
        option = Phrase("--allow-rejected", in_workflow="`allow-rejected`")
        message = Sentence(option, f" promotes commit {record.source_commit[:12]} although {reasons}.")
        yield warning(Code.PROMOTE_EVIDENCE_OVERRIDE, message, Sentence("omit ", option, " to refuse it"))
    applied_overrides = {(entry.scope, entry.name) for entry in record.ignored_attestations}
    for entry in request.ignored:
        if (entry.scope, entry.name) not in applied_overrides:
            yield warning(
                Code.ATTESTATION_IGNORED,
                f"--ignore-attestation {entry.scope}/{entry.name} matches no failed attestation of this version.",
                Sentence("check the name with ", command("get states", source)),
            )


def rejected_promotions(
    states: States, records: Iterable[PromotionRecord], snapshot: StateSnapshot, severity: Severity
) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each of an environment's records that has since been rejected.

    The records were checked when they were promoted, so a stage that cannot be read is skipped.
    """
    workspace = states.workspace

    def read(environment: Environment) -> SettledVersions:
        if environment.name == snapshot.environment:
            return SettledVersions(states.store(environment), snapshot)
        return read_versions(states, environment)

    stages = Stages(workspace, read)
    paths = workspace.worktree.promotion_paths
    for record in records:
        path = paths.get(record.path)
        if path is None or path.to_environment != snapshot.environment:
            continue
        with skip_if_unreadable():
            versions = stages.log(declared_environment(workspace, path.from_environment).name).states
            request = PromoteRequest(path.name)
            now = workspace.clock.now()
            search = Search(path, request, versions, snapshot.promotions, now, paths, stages)
            yield from rejection_notice(search, record, severity)
