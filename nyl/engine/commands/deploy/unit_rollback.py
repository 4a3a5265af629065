"""`nyl rollback --unit`: choose the earlier version of some units, and hold them.

Suppose that a release has broken `mailer`, which the test `smoke` reads. `commands/deploy/rollback.py` takes three
steps:

1. `choose_units` returns a `RollbackChoice`, whose `Restoration` has the version of `mailer` and the reader `smoke`.
2. `hold_units` holds `mailer`. Whatever interrupts the rollback from here on, no merge deploys the unit.
3. A reconcile of the deployed commit runs the two units. `run/restoring.py` gives them their recorded versions.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.incidents.deployment_history import DeploymentHistory
from nyl.engine.commands.incidents.incidents import open_history
from nyl.engine.commands.recovery.run_import import operate_after_import
from nyl.engine.model.requests import Restoration
from nyl.engine.model.selectors import named_units, no_such_unit
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.dead_runs import interrupted_reconciles
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.engine.rules.executions.rollback_holds import new_holds, restored_commit
from nyl.engine.rules.rollbacks.advice import refusal, run_steps
from nyl.engine.rules.rollbacks.choice import RollbackChoice, RollbackSpec, deployed_commit
from nyl.engine.rules.rollbacks.history import rollback_promotions
from nyl.engine.rules.rollbacks.unit_choice import (
    PastVersion,
    UnitSituation,
    changed_units,
    changed_values,
    choose_version,
    deployed_from,
    followers,
    revision_of,
)
from nyl.engine.run.resolving import read_rotations
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation
from nyl.git.config import Identity
from nyl.git.worktree.snapshots import is_snapshot_ref
from nyl.project.units import is_forward_only
from nyl.state.model.documents import DesiredUnit, Hold, LifecycleState
from nyl.state.model.lease import live_run
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.commands.deploy.version_origins import with_origins


def choose_units(
    invocation: Invocation, name: str, units: Sequence[str], revision: str | None, undone: str | None
) -> RollbackChoice:
    """Choose the rollback of some units, as `choose_version` does. Raises NYL-ROLLBACK-REFUSED and NYL-UNIT-UNKNOWN."""
    environment = invocation.workspace.worktree.environments[name]
    store = invocation.states.store(environment)
    snapshot = store.read()
    store.check_project(snapshot)
    now = invocation.workspace.clock.now()
    record = snapshot.environment_record
    running = live_run(snapshot.lease, snapshot.runs, now)
    commit = deployed_commit(environment, record.source_commit if record else None, running)
    deployed = {unit: _recorded_document(snapshot, unit) for unit in named_units(name, units)}
    history = open_history(invocation, environment, snapshot)
    situation = UnitSituation(name, deployed, snapshot.observed, partial(_versions, history, deployed))

    # The state lacks a dead run's changes. A repeated rollback has made its choice, and its reconcile imports them.
    is_held = all(map(restored_commit, deployed.values()))
    if any(not is_held or run.source_commit != commit for run in interrupted_reconciles(snapshot, now)):
        steps = run_steps([command("recover", name), situation.rollback(revision=revision)])
        fix = Clauses("make sure that the interrupted run has stopped", steps)
        raise refusal(name, "an interrupted run needs recovery first", fix)

    if revision is not None and _needs_origins(situation, snapshot, revision, undone):
        promotions = {run.revision.commit: history.promotions(run) for run in history.runs()}
        versions = with_origins(invocation.states, snapshot, list(situation.versions()), promotions)
        situation = replace(situation, versions=partial(iter, versions))
    version = choose_version(situation, revision, undone)
    if any(is_snapshot_ref(each.source_revision) for each in version.documents.values()):
        raise refusal(name, "that version was deployed from uncommitted files", "choose another with --revision")
    is_repeat = all(restored_commit(each) == version.state_commit for each in deployed.values())
    restored = list(deployed) if is_repeat else changed_units(version.documents, deployed)
    restoration = _restoration(invocation, invocation.prepare_at(name, commit), snapshot, version, restored)
    rollback = RollbackSpec(
        name,
        deployed=commit,
        sequence=snapshot.promotion_sequence,
        restored=revision_of(situation, version, revision),
        source=commit,
        units=(*restoration.units, *restoration.readers),
        is_repeat=is_repeat,
        restoration=restoration,
        undone=deployed[restored[0]].source_commit,
        undone_keys={unit: deployed[unit].execution_key for unit in restored},
    )
    observed = snapshot.observed.get(restored[0])
    deployed_at = observed.receipt.finished_at if observed and observed.receipt else None
    return RollbackChoice(rollback, steps=(), deployed_at=deployed_at, restored_at=version.at, earlier=None)


def _needs_origins(situation: UnitSituation, snapshot: StateSnapshot, commit: str, undone: str | None) -> bool:
    """Return whether a commit may be a version's origin. Finding those reads the whole history, and other states."""
    if all(restored_commit(each) and each.source_commit == commit for each in situation.deployed.values()):
        return False
    # Only a promoted value can make the commit of one version the origin of another.
    may_be_ambiguous = undone is None and bool(snapshot.promotions)
    return may_be_ambiguous or deployed_from(situation, commit) is None


def _recorded_document(snapshot: StateSnapshot, unit: str) -> DesiredUnit:
    if unit in snapshot.desired:
        return snapshot.desired[unit]
    trees = [name for name, each in snapshot.desired.items() if traits_of(each.unit).publishes_manifests]
    if not trees:
        raise no_such_unit(snapshot.environment, unit, snapshot.desired)
    whole_tree = command("rollback", snapshot.environment, unit=trees[0] if len(trees) == 1 else "<publication>")
    for_release = Clauses(
        "to restore one Release, roll back the unit that builds its image, or merge a revert",
        Sentence("to restore and hold its whole tree, run ", whole_tree),
    )
    problem = no_such_unit(snapshot.environment, unit, snapshot.desired).diagnostic
    raise NylError(problem.code, problem.message, Clauses(problem.fix, for_release), environment=snapshot.environment)


def _versions(history: DeploymentHistory, deployed: Mapping[str, DesiredUnit]) -> Iterator[PastVersion]:
    for run in history.runs():
        documents = {unit: each for unit in deployed if (each := history.deployed_document(unit, run))}
        # An earlier unit of the same name was torn down, and had other resources.
        if any(unit not in documents or documents[unit].unit.uid != now.unit.uid for unit, now in deployed.items()):
            continue
        is_paused = run.pause is not None or bool(rollback_promotions(history.promotions(run).values()))
        follows_rollback = is_paused or any(map(restored_commit, documents.values()))
        at = max(history.finished_at(unit, run) for unit in documents)
        yield PastVersion(run.revision.commit, run.source_commit, at, documents, follows_rollback)


def _restoration(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    snapshot: StateSnapshot,
    version: PastVersion,
    restored: Sequence[str],
) -> Restoration:
    """Add the units that the restored ones affect. `prepared` is the environment at its deployed commit."""
    for unit in restored:
        if unit not in prepared.units:
            fix = Sentence("to undo the release that removed it, run ", command("rollback", prepared.name))
            raise refusal(prepared.name, f"the deployed commit does not declare {unit}", fix)
    needs = {name: unit.needs for name, unit in prepared.units.items()}
    readers, forward_only = followers(prepared.order, needs, snapshot.desired, restored)
    # If a rotation is merged but not deployed, the restored units get the new password. So must its other users.
    if rotations := read_rotations(invocation, replace(prepared, restoring=frozenset(restored)), snapshot):
        rotated = rotations.redeployed_with([*restored, *readers]).difference(restored)
        readers, _ = followers(prepared.order, needs, snapshot.desired, [*restored, *rotated])
        readers += sorted(rotated)
    migrations = _readers_of_promoted_values(prepared, snapshot, {unit: version.documents[unit] for unit in restored})
    return Restoration(
        version.state_commit, tuple(restored), tuple(readers), tuple(sorted({*forward_only, *migrations}))
    )


def _readers_of_promoted_values(
    prepared: PreparedEnvironment, snapshot: StateSnapshot, restored: Mapping[str, DesiredUnit]
) -> Iterator[str]:
    """Yield the forward-only units that read a promoted value which goes back. Their next version needs the fix."""
    going_back = set[tuple[str, str]]()
    for name, document in restored.items():
        values = {each.pointer: (each.path, each.value) for each in prepared.units[name].promotions}
        going_back.update(values[pointer] for pointer in changed_values(document, snapshot.desired[name], values))
    for name, unit in prepared.units.items():
        recorded = snapshot.desired.get(name)
        if recorded is None or recorded.lifecycle is not LifecycleState.ACTIVE or not is_forward_only(recorded.spec):
            continue
        if any((each.path, each.value) in going_back for each in unit.promotions):
            yield name


def hold_units(workspace: Workspace, rollback: RollbackSpec, reason: str, author: Identity | None) -> RollbackSpec:
    """Hold a rollback's units, and return it with the commit that is deployed now, which another team may have changed.

    Raises NYL-SOURCE-SUPERSEDED if one of the units has changed since the plan, and the errors of a state operation.
    """
    restoration = rollback.restoration
    assert restoration is not None

    def hold(snapshot: StateSnapshot, actor: Actor, _imported: object) -> StateChange:
        _check_unchanged(snapshot, rollback, restoration)
        documents = new_holds(snapshot.desired, restoration, Hold(str(actor.identity), actor.at, reason))
        entries = {unit: {"result": "held", "reason": reason} for unit in documents}
        return StateChange(DraftTransition(desired=documents, summary={"units": entries}), f"{len(documents)} held")

    # A repeated rollback needs no lease here. After a broken lease, it could get none without `nyl recover`.
    snapshot = state_of(workspace, rollback.environment).read()
    held = (*restoration.units, *restoration.forward_only)
    if any(restored_commit(snapshot.desired.get(unit)) != restoration.state_commit for unit in held):
        operate_after_import(workspace, StateOperation("hold", rollback.environment, author), hold)
        snapshot = state_of(workspace, rollback.environment).read()
    assert snapshot.environment_record is not None
    commit = snapshot.environment_record.source_commit
    return replace(rollback, deployed=commit, source=commit)


def _check_unchanged(snapshot: StateSnapshot, rollback: RollbackSpec, restoration: Restoration) -> None:
    for unit in (*restoration.units, *restoration.forward_only):
        document = snapshot.desired.get(unit)
        if document is not None and unit in restoration.forward_only:
            continue
        if restored_commit(document) == restoration.state_commit:  # An earlier attempt may have restored it.
            continue
        is_resumed = rollback.is_repeat  # The hold that the plan found has ended since.
        if document is None or is_resumed or document.execution_key != rollback.undone_keys.get(unit):
            again = command("rollback", rollback.environment, unit=restoration.units)
            message = f"Unit {unit} has changed since the rollback was planned. This run made no changes."
            fix = Sentence("if it is still broken, run ", again)
            raise NylError(Code.SOURCE_SUPERSEDED, message, fix, environment=rollback.environment)
