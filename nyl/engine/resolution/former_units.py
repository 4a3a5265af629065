"""Keep a hotfix or a rollback from running a removed unit as if it were new.

A *former unit* is one that was released, or moved to another environment. An older source commit may still declare it.
Suppose that a one-off script ran in version 1 and was removed in version 2. A hotfix of version 1 declares the script
again, and the state no longer has its receipt, so it would run a second time. `recall_former_units` therefore restores
the receipt from the state's history. A moved unit is skipped instead, and its consumers read it in its new environment.

nyl cannot tell a one-off script from a script that deploys something. If version 2 replaced the script with a *newer
unit*, a rollback that skips the script leaves version 2 live. `skipped_scripts` therefore reports each such script.

`Forks` compares the source commit's history with that of another commit, such as the one that removed a unit.
"""

from collections.abc import Collection, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.stops import Cause
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.resolution.foreign_producers import ForeignProducers
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import Decision, DecisionStatus, blocked
from nyl.engine.rules.removal.former_units import former_units, without_recorded
from nyl.engine.rules.removal.lifecycle import is_recorded_as_declared, mark_active
from nyl.engine.rules.resources.attempts import may_exist
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.forks import Forks
from nyl.project.units import is_forward_only
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import FormerUnit
from nyl.state.model.renaming import Renaming
from nyl.state.storage.snapshot_reader import read_at_commits
from nyl.state.store import StateStore


def recall_former_units(
    prepared: PreparedEnvironment,
    ledger: Ledger,
    store: StateStore,
    forks: Forks,
    foreign: ForeignProducers,
    reapplied: Collection[str],
) -> dict[str, Resolution]:
    """Prepare the former units that the source commit declares, before nyl *resolves* units (decides which run).

    * A released unit gets its record back in the ledger. It is then resolved like any other unit.
    * A moved unit, or a released one whose record cannot be read, is resolved here. The result has those resolutions.
    * For `skipped_scripts`, `ledger.replacements` gets each script that a rollback brings back, with the newer units
      that may have replaced it, as in `{"job": ("service",)}`.

    `foreign` reads the units of other environments, and `reapplied` has the units that --reapply selects.
    """
    resolutions = {}
    newer_units = _newer_units(prepared, ledger)
    rolled_back_scripts = list(_removed_scripts_with_records(prepared, ledger, forks, newer_units))
    for name, former in _still_declared(prepared, ledger, forks):
        if former.moved_to is not None:
            resolutions[name] = _resolve_moved(prepared.name, name, former, forks, foreign)
            continue
        try:
            _restore(ledger, store, name, former)
        except NylError as error:
            # Without its receipt, the script would run a second time.
            why = f"it has run before, and its record cannot be read: {error.diagnostic.message}"
            resolutions[name] = _blocked_without_record(prepared.name, name, why)
            continue
        # `skipped_scripts` reports only rollbacks. A hotfix is on a branch that has diverged from the removal's commit.
        is_hotfix = forks.is_diverged(former.removed_at)
        if not is_hotfix:
            rolled_back_scripts.append(name)
    ledger.note_replacements(rolled_back_scripts, newer_units)
    # With --reapply, a unit that would be skipped or blocked here runs as a new unit.
    return {name: resolution for name, resolution in resolutions.items() if name not in reapplied}


def skipped_scripts(ledger: Ledger, resolutions: Mapping[str, Resolution], *, is_run: bool) -> Iterator[Diagnostic]:
    """Yield a warning for each script that a rollback skips.

    `is_run` is true after a reconcile, and makes the warning an error if newer units may have replaced the script.

    Scripts that are blocked, or that --unit leaves out, are reported too. A later run could not report them, because
    their restored receipts look like ordinary ones once this run has stored them.
    """
    environment = ledger.snapshot.environment
    for name, newer in sorted(ledger.replacements.items()):
        resolution = resolutions[name]
        if _has_run_or_will_run(ledger, name, resolution):
            continue
        # A unit that is skipped for `forwardOnly: true` has its own warning.
        if resolution.is_skipped:
            continue
        caveat = "" if resolution.status is DecisionStatus.CURRENT else " unless its inputs differ"
        message = f"the rollback skips unit {name}{caveat}, because it ran before it was removed"
        if newer:
            message += f"; if {enumerated(newer)} replaced it, the newer version stays live"
        run = command("reconcile", environment, unit=name, reapply=True, approve=name, reason=REASON)
        when = "" if is_run else " after the rollback"
        fix = Sentence(f"if {name} deploys something, run ", run, f"{when}; a one-off script needs no action")
        severity = Severity.ERROR if newer and is_run else Severity.WARNING
        yield Diagnostic(Code.UNIT_SKIPPED, message, fix, severity, environment, name)


def _has_run_or_will_run(ledger: Ledger, name: str, resolution: Resolution) -> bool:
    """Return whether a unit has a new result in this run, is ready, or only lacks an approval."""
    # A record that `_restore` copied from the history is not a new result.
    restored_or_stored = ledger.restored.get(name, ledger.snapshot.observed.get(name))
    has_new_result = ledger.observed_of(name) != restored_or_stored
    return has_new_result or resolution.status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)


def _newer_units(prepared: PreparedEnvironment, ledger: Ledger) -> tuple[str, ...]:
    """Return the recorded units that the source commit lacks and that may have deployed something.

    Units whose removal is already recorded are left out. So are units with `forwardOnly: true`, which a rollback keeps.
    """
    newer = []
    for name, document in sorted(ledger.documents.items()):
        if name in prepared.units:
            continue
        is_removal_recorded = not is_recorded_as_declared(document)
        if is_removal_recorded:
            continue
        if may_exist(document, ledger.observed_of(name)) and not is_forward_only(document.spec):
            newer.append(name)
    return tuple(newer)


def _removed_scripts_with_records(
    prepared: PreparedEnvironment, ledger: Ledger, forks: Forks, newer: Collection[str]
) -> Iterator[str]:
    """Yield the scripts that a rollback brings back, and that were removed but not released yet.

    Suppose that version 2 replaces the script `job` with one of the `newer` units. Its run deploys that unit, but is
    cancelled before it releases `job`. A rollback to version 1 then finds `job` current, and skips it.
    """
    record = ledger.snapshot.environment_record
    if record is None or not newer:
        return
    recorded = ledger.documents
    newer_commits = {recorded[name].source_commit for name in newer}
    # `record.ownership` lists the units that the last recorded run declared, so it lacks a removed script. But if the
    # run of version 2 died, the list is from before the removal, and any script may have been removed.
    imported_from_dead_runs = ledger.takeover.touched
    is_ownership_outdated = any(name in imported_from_dead_runs for name in newer)
    for name, unit in prepared.units.items():
        may_have_been_removed = is_ownership_outdated or name not in record.ownership
        if not may_have_been_removed:
            continue
        if name not in recorded or not unit.traits.runs_scripts:
            continue
        document = recorded[name]
        # A script with a teardown is normally torn down, not released. A forward-only script has its own warning.
        if "teardown" in document.spec or is_forward_only(document.spec):
            continue
        # Check that the source is older than a newer unit's commit, and that this commit lacks the script.
        if any(forks.rolls_back_removal(document, commit) for commit in newer_commits):
            yield name


def _still_declared(prepared: PreparedEnvironment, ledger: Ledger, forks: Forks) -> Iterator[tuple[str, FormerUnit]]:
    """Yield each former unit that the source commit still declares, with the name that it has there."""
    taken_names = _names_in_use(ledger)
    oldest_first = without_recorded(former_units(ledger.snapshot), ledger.documents)
    # If several former units had one name, the newest gets it.
    for former in reversed(oldest_first):
        name = _name_in_source(prepared, former, taken_names)
        if name is None:
            continue
        # A unit that was added again on purpose is a new one, and runs.
        if forks.adds_again(former):
            continue
        taken_names.add(name)
        yield name, former


def _names_in_use(ledger: Ledger) -> set[str]:
    """Return the names under which a restored record would overwrite another unit, a hold or a dead run's work."""
    names: set[str] = set()
    for name, document in ledger.documents.items():
        has_been_created = bool(document.unit.uid)
        if has_been_created or ledger.is_held(name):
            names.add(name)
    names.update(ledger.takeover.pending)  # units with a dead run's result that is not imported yet
    names.update(ledger.dropped)  # units whose records this run deletes
    return names


def _name_in_source(prepared: PreparedEnvironment, former: FormerUnit, taken_names: Collection[str]) -> str | None:
    """Return the name under which the source declares a former unit. A unit of another kind is a different one."""
    kind = (former.unit.api_version, former.unit.kind)
    for name in former.names:
        if prepared.kinds.get(name) == kind and name not in taken_names:
            return name
    return None


def _restore(ledger: Ledger, store: StateStore, name: str, former: FormerUnit) -> None:
    """Copy a released unit's record and artifacts from the state's history into the ledger, under `name`."""
    desired_commit = str(former.desired_commit)
    observed_commit = str(former.observed_commit)
    name_at_release = former.unit.name
    store.access.fetch_earlier((desired_commit, observed_commit))
    state = read_at_commits(store.access, desired_commit, observed_commit, f"at commit {desired_commit}")
    receipt = state.observed[name_at_release].receipt
    assert receipt is not None
    artifacts = {artifact: ledger.stored_artifact(state, name_at_release, artifact) for artifact in receipt.artifacts}
    if name != name_at_release:
        state = Renaming(state.environment, {name_at_release: name}).snapshot(state)
    ledger.restore(mark_active(state.desired[name]), Checkpoint(state.observed[name], artifacts))


def _resolve_moved(
    environment: str, name: str, former: FormerUnit, forks: Forks, foreign: ForeignProducers
) -> Resolution:
    """Skip a moved unit. Its record stays where it is, so that this environment can never tear it down."""
    found = foreign.moved(former)
    if found is None:
        why = f"it was moved to {former.moved_to}, which no longer records it"
        return _blocked_without_record(environment, name, why)
    address, producer = found
    why = f"it was moved to {address.environment}"
    # If a hotfix has changed the unit, skipping it would silently drop that change, so the unit is blocked instead.
    # `is_older` returns None if the Git history is unavailable, which does not count as a change.
    is_changed_in_source = forks.is_older(name, former.removed_at) is False
    if is_changed_in_source:
        fix = f"undo the change to {name} on this branch, and make it in a commit that {address.environment} deploys"
        return _blocked(environment, name, f"{why}, and the source commit changes it", fix)
    if isinstance(producer, Unavailable):
        fix = producer.fix or Sentence("run ", command("reconcile", str(address.environment)), " until it is current")
        return _blocked(environment, name, f"{why}, and {producer.reason}", fix)
    message = f"unit {name} does not run in {environment}, because {why}; its consumers read {address}"
    warning = Diagnostic(Code.UNIT_MOVED, message, "no action is needed", Severity.WARNING, environment, name)
    decision = Decision(DecisionStatus.CURRENT, f"moved to {address.environment}")
    return Resolution(decision, producer.receipt.execution_key, warnings=(warning,), moved=producer)


def _blocked_without_record(environment: str, name: str, why: str) -> Resolution:
    """Block a unit that has run before, but whose record was not found."""
    run = command("reconcile", environment, unit=name, reapply=True, reason=REASON)
    fix = Sentence(f"deploy a commit that does not declare {name}; or, to run it as a new unit, run ", run)
    return _blocked(environment, name, why, fix)


def _blocked(environment: str, name: str, why: str, fix: str) -> Resolution:
    message = f"unit {name} is blocked: {why}"
    warning = Diagnostic(Code.DEPENDENCY_UNAVAILABLE, message, fix, Severity.WARNING, environment, name)
    return Resolution(blocked(Cause.ERROR, why), warnings=(warning,))
