"""Read an environment's source commit and values from its promotion records.

A "path" is a PromotionPath resource, such as `dev-to-prod`. `nyl promote` stores one record per path in the state of
`prod`. The record has a source commit, values such as an image, and a `sequence` that counts the promotions to `prod`.

A reconcile of `prod` calls `recorded_source` to select the commit, and `confirm_promotion` once it has the lease, so
that a commit never runs with the values of another promotion. `Promotions` then supplies the values to its units.
"""

from collections.abc import Mapping
from typing import Any, Self

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.references import PromotionReference, substitute
from nyl.engine.model.results import Shipment
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.promotion_paths import source_errors
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source, promoted_source
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.rules.promotions.versions import records_of


class Promotions(Struct, frozen=True):
    """The records that the units' `fromPromotion` references read, by the name of their PromotionPath."""

    records: Mapping[str, PromotionRecord] = {}

    @classmethod
    def of(cls, prepared: PreparedEnvironment, stored: Mapping[str, PromotionRecord]) -> Self:
        """Use the `stored` records, but prefer the one that selected the source commit, whose values belong to it."""
        record = prepared.source.promotion
        if record is None:
            return cls(stored)
        records = {**stored, record.path: record}
        # The commit may predate a rename of the path, and its units then refer to the record by the old name.
        environment_at_commit = prepared.rendered.project.environments[prepared.name]
        if path_at_commit := environment_at_commit.source.promotion_path:
            records[path_at_commit] = record
        return cls(records)

    def values(self, unit: CheckedUnit) -> dict[str, Any]:
        """Return a unit's available promoted values, by the JSON pointers of their references in its spec."""
        if unit.recorded is not None:
            return dict(unit.recorded.promoted)
        return {
            reference.pointer: self.records[reference.path].values[reference.value].value
            for reference in unit.promotions
            if self._has(reference)
        }

    def spec(self, unit: CheckedUnit) -> Mapping[str, Any]:
        """Return a unit's spec with its promoted values, for hashing. `fromUnit` references remain."""
        return substitute(unit.rendered.spec, self.values(unit)) if unit.promotions else unit.rendered.spec

    def missing(self, unit: CheckedUnit) -> list[PromotionReference]:
        """Return a unit's references whose values have not been promoted."""
        if unit.recorded is not None:
            return []
        return [reference for reference in unit.promotions if not self._has(reference)]

    def missing_error(self, unit: CheckedUnit) -> NylError | None:
        """Return NYL-PROMOTION-MISSING if one of a unit's values has not been promoted."""
        missing = self.missing(unit)
        if not missing:
            return None
        values = ", ".join(sorted({f"{reference.value} through {reference.path}" for reference in missing}))
        first, *others = (command("promote", path=path) for path in sorted({each.path for each in missing}))
        fix = Sentence("run ", first, *(Sentence(" and ", other) for other in others))
        message = f"Unit {unit.name} waits for the promotion of {values}."
        return NylError(Code.PROMOTION_MISSING, message, fix, unit=unit.name)

    def _has(self, reference: PromotionReference) -> bool:
        return reference.path in self.records and reference.value in self.records[reference.path].values


class AssumedPromotion(Struct, frozen=True):
    """For `nyl plan --promote`, the state that a promotion would produce, and the command that would record it."""

    snapshot: StateSnapshot
    command: CommandLine
    warnings: tuple[Diagnostic, ...]
    value_shipments: tuple[Shipment, ...] = ()
    """If the path promotes values but no source commit, the commits between the previous values and the new ones."""


class PromotionChangedError(NylError):
    """A promotion landed between selecting the source commit and taking the lease."""


def source_path(project: Project, environment: Environment) -> PromotionPath | None:
    """Return the path that promotes an environment's source commit, if any."""
    name = environment.source.promotion_path
    return project.promotion_paths.get(name) if name else None


def with_renamed_path(
    project: Project, environment: Environment, records: Mapping[str, PromotionRecord]
) -> Mapping[str, PromotionRecord]:
    """Add the record of the path that promotes the source commit, if `records` has it only under an earlier name.

    If `release` was renamed to `ship`, a rollback then promotes the previous version through `ship`. With --source
    instead, it would keep the broken version's values.
    """
    path = source_path(project, environment)
    if path is None or path.name in records:
        return records
    under_earlier_names = records_of(path, records.values(), project.promotion_paths)  # newest first
    if not under_earlier_names:
        return records
    return {**records, path.name: replace(under_earlier_names[0], path=path.name)}


def upstream_environments(project: Project, environment: Environment) -> list[Environment]:
    """Return the environments that a commit passes, in order, before it is promoted to this one."""
    upstream = list[Environment]()
    while path := source_path(project, environment):
        earlier = project.environments.get(path.from_environment)
        if earlier is None or earlier in upstream:
            return []  # the project is invalid
        upstream.insert(0, earlier)
        environment = earlier
    return upstream


def recorded_source(states: States, environment: Environment, *, required: bool) -> Source:
    """Return the commit that was last promoted through the path in `spec.source`. Raises the state's read errors.

    If there was no promotion and one is `required`, raise NYL-PROMOTION-MISSING. If none is required, fall back to the
    commit of the last reconcile, and then to HEAD.
    """
    workspace = states.workspace
    store = states.store(environment)
    path = environment.source.promotion_path or ""  # Callers pass only an environment that has a path.
    path_error = next(source_errors(workspace.worktree, environment), None)
    if path_error is not None:
        raise path_error
    try:
        snapshot = store.read(cached=True)
    except NylError as error:
        # If no promotion is required, an unreadable state falls back to HEAD below. An unavailable remote does not.
        if required or workspace.head is None or error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
            raise
        return Source(workspace.head)  # The caller's own read of the state reports the error.
    store.check_project(snapshot)
    if path in snapshot.promotions:
        return promoted_source(workspace, environment, snapshot.promotions[path])
    if not required and (commit := _last_reconciled(snapshot) or workspace.head):
        return Source(SourceRemote(workspace).revision(commit))
    raise NylError(
        Code.PROMOTION_MISSING,
        f"Environment {environment.name} has no source commit: no version has been promoted through {path} yet.",
        Sentence("run ", command("promote", path=path)),
        environment=environment.name,
    )


def _last_reconciled(snapshot: StateSnapshot) -> str | None:
    runs = [ref.record for ref in snapshot.runs.values() if ref.record.operation == "reconcile"]
    latest = max(runs, key=lambda run: run.started_at, default=snapshot.environment_record)
    return latest.source_commit if latest else None


def confirm_promotion(prepared: PreparedEnvironment, snapshot: StateSnapshot) -> None:
    """Raise PromotionChangedError if the record that selected the source commit has been replaced.

    `snapshot` is the state as read under the lease. A run whose commit does not come from a promotion is not checked.
    """
    path = prepared.environment.source.promotion_path
    source = prepared.source
    uses_source_or_worktree_option = bool(source.override or source.snapshot)
    if path is None or uses_source_or_worktree_option:
        return
    if snapshot.promotions.get(path) == source.promotion:
        return
    raise PromotionChangedError(
        Code.STATE_CONTENDED,
        f"Another version was promoted to {prepared.name} after this command selected its source commit.",
        "run the command again",
        environment=prepared.name,
    )


def applied_sequence(prepared: PreparedEnvironment, snapshot: StateSnapshot) -> int | None:
    """Return the sequence of the newest promotion that this reconcile will apply.

    The result is None if there is no promotion, or if the run overrides the promoted commit, as with --source.
    """
    if prepared.source.restoration is not None or prepared.keeps_commit:  # Its units keep their recorded values.
        return None
    if prepared.environment.source.promotion_path is not None and prepared.source.promotion is None:
        return None
    return max((record.sequence for record in snapshot.promotions.values()), default=None)


def unapplied_records(prepared: PreparedEnvironment, snapshot: StateSnapshot) -> list[PromotionRecord]:
    """Return the records that a reconcile would apply for the first time."""
    stored = snapshot.environment_record
    newest_to_apply = applied_sequence(prepared, snapshot) or 0
    last_applied = (stored.applied_promotion_sequence if stored else None) or 0
    return [record for record in snapshot.promotions.values() if last_applied < record.sequence <= newest_to_apply]


def unpromoted_values_notice(prepared: PreparedEnvironment, declared: Environment) -> tuple[Diagnostic, ...]:
    """Explain why a promoted environment's plan lacks the edits to its values. `declared` is the working tree's."""
    record = prepared.source.promotion
    if record is None or declared.values == prepared.environment.values:
        return ()
    name = prepared.name
    message = (
        f"The values of {name} in your checkout differ from those at the promoted commit "
        f"{prepared.source.commit[:12]}. Edits reach {name} only through promotion."
    )
    fix = Sentence(
        "commit the edit, deploy it to the source environment, then run ",
        command("promote", path=record.path),
        "; to preview the commit, run ",
        command("plan", name, source="HEAD"),
    )
    return (Diagnostic(Code.PROMOTION_NEEDED, message, fix, Severity.WARNING, name),)


def restores_promoted_commit(prepared: PreparedEnvironment, snapshot: StateSnapshot) -> bool:
    """Return whether the run deploys the promoted commit although the state records another one.

    That is the case after a hotfix with --source, and also in the first run after the promotion of a new commit.
    """
    source = prepared.source
    stored = snapshot.environment_record
    return source.promotion is not None and stored is not None and stored.source_commit != source.commit
