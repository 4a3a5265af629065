"""Refuse to resume a rolled-back unit while its source still has the version that the rollback undid.

Suppose that `mailer` is rolled back from v2 to v1. `check_fixed` collects three versions for the rule in
`rules/rollbacks/unit_fixes.py`:

    restored    v1, from the unit's present document
    undone      v2, from its last document before the hold, in the history of nyl's state
    declared    its version at the commit that the next job would deploy

If one of them is unknown, the unit is resumed, because a person has asked for that.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing, suppress

from msgspec import Struct

from nyl.core import pointers
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.references import substitute
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.environments.read_files import reads_at
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.source_branch import newer_tips
from nyl.engine.prepare.repository.sources import decide_source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.executions.rollback_holds import has_restored_version, rollback_hold, rollback_start
from nyl.engine.rules.rollbacks.unit_fixes import FileKey, changed_files, may_be_fixed, unfixed_error
from nyl.engine.run.own_inputs import unit_version
from nyl.engine.source_commit.branch_tips import latest_state_commit
from nyl.engine.source_commit.sops_changes import SopsChanges, UnitFile
from nyl.project.resources import Environment
from nyl.state.model.documents import Data, DesiredUnit, InputRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec


class _RolledBackUnit(Struct, frozen=True):
    """What nyl's state and its history record about a rolled-back unit."""

    name: str
    restored: DesiredUnit
    undone: DesiredUnit
    has_run: bool
    """Whether an earlier version has replaced the undone one. If not, resuming only withdraws the rollback."""
    reads: Mapping[str, str]
    """The files and patterns that either version's script read outside its `spec.files`."""


def check_fixed(workspace: Workspace, environment: Environment, snapshot: StateSnapshot, units: Iterable[str]) -> None:
    """Raise NYL-UNIT-HELD if a rollback holds one of the units, and the source has changed none that it restored."""
    rollbacks = {hold.units for unit in units if (hold := rollback_hold(snapshot, unit))}
    invocation = Invocation.unrendered(workspace)
    with closing(invocation.sources):
        for restored in sorted(rollbacks):
            try:
                commit = _unfixed_commit(invocation, environment, snapshot, restored)
            except NylError:
                continue
            if commit is not None:
                raise unfixed_error(environment, restored, commit)


def _unfixed_commit(
    invocation: Invocation, environment: Environment, snapshot: StateSnapshot, names: Sequence[str]
) -> str | None:
    """Return the commit that the next job would deploy, if it is known to undo the rollback of these units."""
    history = SettledVersions(invocation.states.store(environment), snapshot)
    units = [unit for name in names if (unit := _read_rollback(history, name))]
    if len(units) < len(names) or not any(unit.has_run for unit in units):
        return None
    workspace = invocation.workspace
    commit = _next_commit(workspace, environment, snapshot, units[0].undone.source_commit)
    prepared = invocation.prepare_at(environment.name, commit)
    promotions = Promotions.of(prepared, snapshot.promotions)
    if any(_may_be_fixed(workspace, prepared, promotions, unit) for unit in units):
        return None
    return commit


def _read_rollback(history: SettledVersions, name: str) -> _RolledBackUnit | None:
    """Find a unit's rollback in the history. Return None if it has no earlier document under this name."""
    reader = history.reader
    documents = (reader.read(codec.DESIRED_UNIT, each, each.paths.desired(name)) for each in history.desired)
    start = rollback_start(documents)
    if start is None:
        return None
    held, undone = start
    now = history.snapshot.observed.get(name)
    results = (reader.observed(each, name) for each in history.observed)
    before_hold = next((each for each in results if not has_restored_version(held, each)), None)
    receipts = [each.receipt for each in (before_hold, now) if each and each.receipt]
    reads = {path: blob for receipt in receipts for path, blob in receipt.reads.items()}
    return _RolledBackUnit(name, history.snapshot.desired[name], undone, has_restored_version(held, now), reads)


def _next_commit(workspace: Workspace, environment: Environment, snapshot: StateSnapshot, undone: str) -> str:
    """Return the commit that a job would deploy now. This checkout may be outdated, or have an unmerged fix."""
    if promotion := snapshot.promotions.get(environment.source.promotion_path or ""):
        return promotion.source_commit
    remote = SourceRemote(workspace)
    if environment.source.commit is not None:
        return decide_source(workspace, _on_default_branch(workspace, environment), override=None).commit
    try:
        commit = decide_source(workspace, environment, override=None).commit
    except NylError as error:
        if error.diagnostic.code is not Code.SOURCE_UNREACHABLE:
            raise
        commit = remote.revision(undone)  # The checkout's branch deploys nothing, so follow that of the broken release.
    return next(iter(newer_tips(remote, environment, commit, latest_state_commit(snapshot))), commit)


def _on_default_branch(workspace: Workspace, environment: Environment) -> Environment:
    """Return an environment as the default branch declares it, with the newest pin in `source.commit`."""
    remote = SourceRemote(workspace)
    for tip in remote.tips(remote.default_pattern).values():
        return workspace.project_at(tip).environments.get(environment.name, environment)
    return environment


def _may_be_fixed(
    workspace: Workspace, prepared: PreparedEnvironment, promotions: Promotions, unit: _RolledBackUnit
) -> bool:
    checked = prepared.units.get(unit.name)
    if checked is None or unit.restored.deletion is not None:  # Resuming it leads to its teardown.
        return True
    if prepared.has_fingerprint(unit.name):  # A publication, for example, can depend on any file.
        return True

    def version(spec: Data, inputs: InputRecord, commit: str) -> UnitVersion:
        listed = unit_version(checked.driver, spec, inputs)
        return replace(listed, files={**_unlisted_files(workspace, unit.reads, commit), **listed.files})

    def recorded_version(document: DesiredUnit) -> UnitVersion:
        spec = _with_recorded_values(document, (reference.pointer for reference in checked.promotions))
        return version(spec, document.inputs, document.source_commit)

    declared = version(promotions.spec(checked), prepared.inputs[unit.name].record, prepared.source.commit)
    undone = recorded_version(unit.undone)
    reader = SopsChanges(workspace, prepared)
    changed = (UnitFile(*file) for file in changed_files(undone, declared) if file in declared.files)
    sops_files = {file for file in changed if reader.in_source(unit.name, file).versions}
    return may_be_fixed(declared, undone=undone, restored=recorded_version(unit.restored), sops_files=sops_files)


def _with_recorded_values(document: DesiredUnit, references: Iterable[str]) -> Data:
    """Return a document's spec with the values of the references at these JSON pointers, if it has them."""
    values = {}
    for pointer in references:
        with suppress(KeyError):
            values[pointer] = pointers.get(document.resolved_spec, pointer)
    spec: Data = substitute(document.spec, values)
    return spec


def _unlisted_files(workspace: Workspace, reads: Mapping[str, str], commit: str) -> dict[FileKey, tuple[str, bool]]:
    """Return the files of `reads` in a commit, with their blob IDs in place of digests."""
    if not reads:
        return {}
    content = workspace.content(SourceRemote(workspace).revision(commit))
    return {(MAIN, content.name_of(path)): (blob, False) for path, blob in reads_at(reads, content.entries).items()}
