"""Warn if the source commit takes back changes that were deployed with --source.

Suppose that a hotfix of `db` was deployed with --source, and that `main` replaces it without having merged it.
`find_ended_override` lists `db` as a unit that goes back. A commit that was deployed with --source is an *override*:
either such a hotfix, or a rollback.

The warning also covers a hotfix whose lines `main` has rewritten, which `hotfixes.py` does not stop.
"""

from collections.abc import Collection

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.rollbacks.hotfixes import goes_back
from nyl.state.model.commit_message import has_source_override
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.former_names import former_names
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore
lazy from nyl.engine.source_commit.hotfix_comparison import HotfixComparison


class EndedOverride(Struct, frozen=True):
    """A commit that was deployed with --source, and whose changes the source commit takes back."""

    commit: str
    units: tuple[str, ...]
    """The units that go back, such as "db" or "cache (leaves)"."""
    is_readable: bool


def find_ended_override(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot
) -> EndedOverride | None:
    """Return the override, such as a hotfix, if units lose changes that it has deployed."""
    record = snapshot.environment_record
    if record is None or record.source_commit == prepared.source.commit:
        return None
    if not _was_deployed_with_source_option(prepared, store, snapshot):
        return None
    comparison = HotfixComparison(workspace, prepared, snapshot)
    if comparison.is_merged(record.source_commit):
        return None
    affected_units = []
    for unit in record.ownership:
        desired = snapshot.desired.get(unit)
        if desired is None:
            continue
        description = _describe_loss(prepared, desired, record.ownership)
        # If the source contains the commit that last deployed this unit, the unit has no hotfix to lose.
        if not description or comparison.is_merged(desired.source_commit):
            continue
        names = (_renamed_to(prepared, desired, record.ownership) or unit, unit, *reversed(former_names(desired)))
        if goes_back(comparison.outcomes(names, desired.source_commit)):
            affected_units.append(description)
    if not affected_units:
        return None
    return EndedOverride(record.source_commit, tuple(affected_units), comparison.exists(record.source_commit))


def find_ended_hotfix(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot
) -> EndedOverride | None:
    """Like `find_ended_override`, but return None if the override is a rollback rather than a hotfix.

    Call this for a commit that someone proposes to deploy: in a pull request, a promotion or a plan with --source.
    """
    # A rollback to commit A records a pause whose `restored_commit` and `current_commit` are both A. They differ after
    # a later hotfix. They also differ after a rollback with --unit, because no commit is then current for all units.
    pause = snapshot.pause
    is_at_rollback = pause is not None and pause.current_commit == pause.restored_commit
    if is_at_rollback:
        return None
    return find_ended_override(workspace, prepared, store, snapshot)


def hotfix_loss_warnings(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Warn if a proposed commit would take back a hotfix."""
    hotfix = find_ended_hotfix(workspace, prepared, store, snapshot)
    return (override_warning(prepared, hotfix),) if hotfix else ()


def override_warning(prepared: PreparedEnvironment, override: EndedOverride) -> Diagnostic:
    """Build NYL-SOURCE-OVERRIDE-ENDED. In a plan file, it records that the plan has shown the removal of a hotfix."""
    name = prepared.name
    commit = override.commit[:12]
    promotion_path = prepared.environment.source.promotion_path
    how_to_merge = "merge it"
    if promotion_path:
        how_to_merge = Sentence("merge it and run ", command("promote", path=promotion_path))
    fix: str = Sentence("to keep that commit, ", how_to_merge, ", or run ", command("reconcile", name, source=commit))
    if prepared.source.override is not None:  # this run has --source too
        fix = "to keep its changes, choose a commit that contains them"
    warning = Diagnostic(
        Code.SOURCE_OVERRIDE_ENDED,
        f"{name} returns from commit {commit}, which was deployed with --source, to {prepared.source.commit[:12]}. "
        f"These units go back: {', '.join(override.units)}.",
        Sentence(fix, "; ignore this if you have reworked or discarded it"),
        Severity.WARNING,
        name,
    )
    if not override.is_readable:
        return replace(warning, fix="nyl cannot read that commit, so check that the source has its changes")
    return warning


def _describe_loss(prepared: PreparedEnvironment, desired: DesiredUnit, recorded_units: Collection[str]) -> str | None:
    """Return a unit's entry in the warning, such as "db (leaves)", or None if the source at most renames it."""
    name = desired.unit.name
    if name in prepared.units:
        return None if declares_as_recorded(prepared, desired) else name
    new_name = _renamed_to(prepared, desired, recorded_units)
    if new_name is None:
        return f"{name} (leaves)"
    new_spec = prepared.units[new_name].rendered.spec
    has_same_spec = {**desired.spec, "movedFrom": None} == {**new_spec, "movedFrom": None}
    has_same_files = desired.inputs.files == prepared.inputs[new_name].record.files
    if has_same_spec and has_same_files:
        return None
    return f"{name} (renamed to {new_name})"


def _renamed_to(prepared: PreparedEnvironment, desired: DesiredUnit, recorded_units: Collection[str]) -> str | None:
    """Return the new unit in the source that shares a current or former name with a recorded unit, if any."""
    known_names = {desired.unit.name, *former_names(desired)}
    for name, unit in prepared.units.items():
        is_new = name not in recorded_units
        if is_new and known_names.intersection((name, *unit.rendered.former_names)):
            return name
    return None


def _was_deployed_with_source_option(prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot) -> bool:
    """Return whether --source selected the deployed commit, which differs from the source commit. Does not fetch."""
    if snapshot.override is not None:
        return True
    # Earlier nyl releases did not record `override`, so look for two other signs.
    # 1. The source commit is from a promotion that was already applied.
    #    Only --source can have deployed another commit since.
    promotion = prepared.source.promotion
    record = snapshot.environment_record
    if promotion is not None and record is not None and promotion.sequence <= (record.applied_promotion_sequence or 0):
        return True
    # 2. The message of the deployment's transition commit mentions --source. A shallow clone may lack that commit.
    access = store.access
    record_path = f":(top,literal){access.paths.environment}"
    message = access.repository.git("log", "-1", "--format=%B", snapshot.desired_commit, "--", record_path).stdout
    return has_source_override(message.decode(errors="replace"))


def declares_as_recorded(prepared: PreparedEnvironment, desired: DesiredUnit) -> bool:
    """Return whether the source commit declares a unit with its recorded spec and files."""
    unit = prepared.units.get(desired.unit.name)
    if unit is None or desired.spec != unit.rendered.spec:
        return False
    return desired.inputs.files == prepared.inputs[unit.name].record.files
