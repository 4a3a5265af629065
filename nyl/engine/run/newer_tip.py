"""Limit a run that is behind the tip of its branch to the work that the tip still wants.

For example, one commit removes the unit `cache` and the next one restores it. If the first commit's job starts late,
it must not tear `cache` down. `check_tip` raises NYL-SOURCE-SUPERSEDED before any unit starts.

A job whose work no newer commit undoes continues. However, a unit that the tip changes again may not delete or replace
resources, and if the tip is invalid, no unit may. `reviews.py` applies these limits.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache, partial
from itertools import pairwise
from typing import Any

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.pointers import get
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.prepare.branch_history import BranchHistory
from nyl.engine.prepare.checkouts import SlotPool
from nyl.engine.prepare.environment import PreparedEnvironment, prepare_environment, render_environment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.unit_versions import UnitVersions
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.removal.removal_checks import deletion_policies
from nyl.engine.removal.teardowns import LifecycleWork
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.resolution.source_checks import newer_tip
from nyl.engine.rules.ancestry import (
    Execution,
    PendingWork,
    TipUnits,
    UnitVersion,
    missing_changes,
    reverted_changes,
    superseded_error,
    tip_warning,
    undone_work,
)
from nyl.engine.rules.attempts import last_success
from nyl.engine.rules.decision import DecisionStatus, key_for_receipt
from nyl.engine.rules.execution_key import (
    dependency_keys,
    with_dependency_keys,
    without_reruns,
)
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import Kind, is_permitted
from nyl.engine.rules.reverted_lines import Changes, reverted_lines
from nyl.engine.run.own_inputs import OwnInputs, own_inputs, unit_version
from nyl.project.units import DeletionPolicy, RenderedUnit, UnitAddress
from nyl.state.model.documents import DesiredUnit

_RUNS = (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)


def check_tip(
    invocation: Invocation,
    own: OwnInputs,
    resolver: Resolver,
    lifecycle: LifecycleWork,
    slots: SlotPool | None,
    only: frozenset[str] | None,
) -> "NewerTip | None":
    """Return the newer tip if a run with work is behind it. Raises NYL-SOURCE-SUPERSEDED.

    `only` lists the units that the run may execute. A run that is limited to some units deletes none.
    """
    ledger = resolver.ledger
    statuses = {name: each.status for name, each in resolver.resolutions.items() if only is None or name in only}
    # A blocked unit may run once a ready one has finished.
    pending = (*_RUNS, DecisionStatus.BLOCKED) if any(status in _RUNS for status in statuses.values()) else ()
    executions = [name for name, status in statuses.items() if status in pending]
    deletions = {
        name: document
        for name, document in lifecycle.outside(ledger).items()
        if not (only or ledger.is_held(name) or is_permitted(document))
    }
    if not (executions or deletions or ledger.renames):
        return None
    commit = newer_tip(invocation.workspace, own.prepared, ledger.snapshot)
    if commit is None:
        return None
    teardowns = [each for each in deletions.values() if lifecycle.kinds.leaving_effect(each) is LeavingEffect.TEARDOWN]
    tip = NewerTip(invocation, own, ledger, slots, commit)
    tip.check(executions, deletions, teardowns)
    return tip


class NewerTip:
    """The tip of the source commit's branch. Environments are prepared at either commit when first needed."""

    def __init__(
        self, invocation: Invocation, own: OwnInputs, ledger: Ledger, slots: SlotPool | None, commit: str
    ) -> None:
        self.commit = commit
        self._invocation = invocation
        self._own = own
        self._ledger = ledger
        self._slots = slots
        self._name = own.prepared.name
        self._source = own.prepared.source.commit
        self._at = cache(self._load)
        self._valid_at = cache(self._load_valid)
        self._versions = UnitVersions(invocation.workspace, self._name)
        self._fingerprinted = cache(self._fingerprint_digest)
        self._differs = cache(self._compare)
        self._error: NylError | None = None

    def check(self, executions: list[str], deletions: Mapping[str, DesiredUnit], teardowns: list[DesiredUnit]) -> None:
        """Raise NYL-SOURCE-SUPERSEDED if the tip undoes any of this work, or a commit before it has reverted any.

        A tip that is invalid and reverts nothing only limits the run.
        """
        leaving = {name: (document.unit.api_version, document.unit.kind) for name, document in deletions.items()}
        self._check_tip(executions, leaving, teardowns)
        # A unit that runs only for a producer, for drift or for a retry has no change that a commit could revert.
        changed = [name for name in executions if not self._is_deployed(self._own, name)]
        if changed or leaving or self._ledger.renames:
            self._check_history(changed, leaving)

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """A warning if the tip is invalid."""
        if self._error is None:
            return ()
        message = (
            f"Source commit {self._source} is behind {self.commit}, which is invalid, so this run deletes and replaces "
            f"no resources in {self._name}: {self._error.diagnostic.message}"
        )
        return (tip_warning(self._name, message),)

    @property
    def deletion_refusal(self) -> str:
        """Why no unit may leave, or ""."""
        return self._waits("is invalid") if self._error else ""

    def destruction_refusal(self, unit: str) -> str:
        """Return why a unit must not delete or replace resources, or ""."""
        if self._error is None and self._differs(UnitAddress(unit, self._name)):
            return self._waits(f"differs from {self._source} in this unit or its producers")
        return self.deletion_refusal

    def _waits(self, because: str) -> str:
        return f"it waits for the run of the newer commit {self.commit}, which {because}"

    def _check_tip(self, executions: list[str], leaving: Mapping[str, Kind], teardowns: list[DesiredUnit]) -> None:
        try:
            tip = self._at(self._name, self.commit)
            declared = self._declarations(tip, teardowns)
        except NylError as error:
            self._error = error
            return
        work = PendingWork({name: self._execution(name, tip) for name in executions}, leaving, self._ledger.renames)
        if tip is None:
            raise superseded_error(self._name, self._source, self.commit, [f"no longer declares {self._name}"])
        undone = undone_work(work, declared)
        if undone:
            raise superseded_error(self._name, self._source, self.commit, undone)

    def _check_history(self, changed: list[str], leaving: Mapping[str, Kind]) -> None:
        """Look for a revert in each later commit. Declarations are read even if the rest of the project is invalid."""
        history = BranchHistory(self._invocation.workspace, self._source, self.commit, self._input_files(changed))
        earlier = cache(partial(self._undeployed_commits, history))
        own_former_names = _former_names(self._own.prepared)
        for index, commit in enumerate(history.later):
            units = self._units_at(commit)
            kinds = {name: (unit.api_version, unit.kind) for name, unit in units.items()}
            former_names = {name for unit in units.values() for name in unit.former_names} - own_former_names
            between = history.later[:index]
            compared = {name: self._compare_at(commit, name, kinds.get(name), earlier, between) for name in changed}
            executions = {name: execution for name, execution in compared.items() if execution}
            work = PendingWork(executions, leaving, self._ledger.renames)
            if undone := undone_work(work, TipUnits(kinds, former_names)):
                raise superseded_error(self._name, self._source, commit, undone)

    def _input_files(self, names: list[str]) -> set[str] | None:
        """Return the files of the units' deployed, new and tip versions, or None if a fingerprint may read any."""
        if any(self._own.has_fingerprint(self._own.prepared.units[name]) for name in names):
            return None
        versions = [version for name in names for version in (self._own.version(name), self._deployed_version(name))]
        # A revert may edit a file that was renamed after the source commit.
        versions += [self._versions.version(name, self.commit) for name in names if name in self._units_at(self.commit)]
        return {path for version in versions if version for _, path in version.files}

    def _compare_at(
        self, commit: str, name: str, later_kind: Kind | None, earlier: Callable[[str], list[str]], between: list[str]
    ) -> Execution | None:
        """Compare a changed unit with its version at a later commit. Return None if that cannot be a revert."""
        kind = self._own.prepared.kinds[name]
        if later_kind != kind:
            return Execution(kind, False, False) if self._reverts_addition(commit, name) else None
        source = self._versions.version(name, self._source)
        later = self._versions.version(name, commit)
        digest = self._fingerprinted(commit, name)
        has_other_digest = digest not in (None, self._fingerprinted(self._source, name))
        if later == source and not has_other_digest:
            return None
        if has_other_digest and any(self._fingerprinted(each, name) == digest for each in earlier(name)):
            return Execution(kind, unchanged_at_source=False, unchanged_at_tip=True)
        versions = [self._versions.version(name, each) for each in earlier(name) if name in self._units_at(each)]
        if self._is_new(name):
            versions.append(UnitVersion())
        # The receipt also covers a deployed version that is not among the earlier commits, such as a hotfix.
        execution = self._execution(name, self._valid_at(commit))
        reverted = execution.reverted or reverted_changes(versions, source, later)
        return replace(execution, reverted=reverted or self._reverted_lines(name, earlier(name), between, commit))

    def _reverted_lines(self, name: str, earlier: list[str], between: list[str], commit: str) -> tuple[str, ...]:
        """Return the files and fields in which a commit undoes the lines of an undeployed commit.

        Any file may be an input of a unit with a fingerprint, if it was changed together with the unit's digest.
        """
        has_fingerprint = self._own.has_fingerprint(self._own.prepared.units[name])

        def is_readable(each: str) -> bool:
            return self._fingerprinted(each, name) is not None if has_fingerprint else name in self._units_at(each)

        def changes_unit(before: str, after: str) -> bool:
            return not has_fingerprint or self._fingerprinted(before, name) != self._fingerprinted(after, name)

        def version(each: str) -> UnitVersion:
            declared = self._versions.version(name, each)
            return replace(declared, files=self._versions.whole_tree(each).files) if has_fingerprint else declared

        previous = next(filter(is_readable, reversed(between)), self._source)
        if not (is_readable(commit) and changes_unit(previous, commit)):
            return ()
        commits = [*filter(is_readable, reversed(earlier)), self._source]
        pending = [(version(old), version(new)) for old, new in pairwise(commits) if changes_unit(old, new)]
        changes = Changes(version(commits[0]), version(self._source), pending, (version(previous), version(commit)))
        return reverted_lines(changes, cache(self._content))

    def _content(self, oid: str) -> bytes:
        """A submodule's commit is not in the repository, so its ID stands for its content."""
        return self._own.objects.read(oid) if self._own.objects.exists(oid) else oid.encode()

    def _reverts_addition(self, commit: str, name: str) -> bool:
        """A commit that lacks a new unit has removed it, unless it is invalid and may only have broken its file."""
        if not self._is_new(name):
            return False
        file = self._own.prepared.units[name].rendered.location.file
        return file not in self._invocation.workspace.listing(commit) or self._valid_at(commit) is not None

    def _is_new(self, name: str) -> bool:
        return self._deployed_version(name) == UnitVersion()

    def _undeployed_commits(self, history: BranchHistory, name: str) -> list[str]:
        """Return the commits before the source commit, back to the first that has a unit's deployed version."""
        recorded = self._ledger.desired_of(name)
        succeeded = last_success(recorded, self._ledger.observed_of(name)) if recorded else None
        commits = []
        for commit in history.earlier(succeeded.source_commit if succeeded else None):
            commits.append(commit)
            if self._is_new(name) and name not in self._units_at(commit):
                break
            if self._is_deployed(self._valid_at(commit), name):
                break
        return commits

    def _fingerprint_digest(self, commit: str, name: str) -> str | None:
        """Return the digest of a unit that has a fingerprint, whose spec and files do not show every change."""
        if not self._own.has_fingerprint(self._own.prepared.units[name]):
            return None
        own = self._valid_at(commit)
        if own is None or name not in own.prepared.units:
            return None
        unit = own.prepared.units[name]
        return own.digest(unit, _recorded_values(unit, self._ledger.desired_of(name)))

    def _units_at(self, commit: str) -> Mapping[str, RenderedUnit]:
        with suppress(NylError):  # a unit's driver may not be installed
            return self._versions.units_at(commit)
        return {}

    def _load_valid(self, commit: str) -> OwnInputs | None:
        with suppress(NylError):
            return self._at(self._name, commit)
        return None

    def _load(self, name: str, commit: str) -> OwnInputs | None:
        """Prepare an environment at a commit, or return None if it is not declared there. Raises NylError."""
        if (name, commit) == (self._name, self._source):
            return self._own
        workspace = self._invocation.workspace
        project = workspace.project_at(commit)
        if name not in project.environments:
            return None

        def units_of(other: str) -> Mapping[str, RenderedUnit] | None:
            return project.render(project.environments[other]).units if other in project.environments else None

        declared = workspace.worktree.environments.get(name, project.environments[name])
        rendered = render_environment(workspace, declared, Source(commit, is_proposal=True), self._invocation.sources)
        prepared = prepare_environment(workspace, rendered, units_of)
        return own_inputs(self._invocation, prepared, self._slots, self._own.promotions)

    def _declarations(self, tip: OwnInputs | None, teardowns: list[DesiredUnit]) -> TipUnits:
        if tip is None:
            return TipUnits({})
        prepared = tip.prepared
        absent = [document for document in teardowns if document.unit.name not in prepared.units]
        policies = deletion_policies(
            self._invocation.workspace, prepared.environment, self.commit, absent, self._source
        )
        return TipUnits(
            prepared.kinds,
            _former_names(prepared) - _former_names(self._own.prepared),
            {name for name, policy in policies.items() if policy is DeletionPolicy.RETAIN},
        )

    def _compare(self, address: UnitAddress) -> bool:
        """Return whether the two commits differ in the own inputs of a unit or of a producer that it reads."""
        environment = address.environment or self._name
        name = address.unit
        try:
            source = self._at(environment, self._source)
            tip = self._at(environment, self.commit)
        except NylError:
            return True
        if source is None or tip is None or name not in source.prepared.units or name not in tip.prepared.units:
            return True
        unit = source.prepared.units[name]
        recorded = self._ledger.desired_of(name) if environment == self._name else None
        values = _recorded_values(unit, recorded) if source.has_fingerprint(unit) else None
        digest = source.digest(unit, values)
        if digest is None or digest != tip.digest(tip.prepared.units[name], values):
            return True
        producers = {reference.producer for reference in unit.references}
        return any(self._differs(UnitAddress(each.unit, each.environment or environment)) for each in producers)

    def _execution(self, name: str, tip: OwnInputs | None) -> Execution:
        kind = self._own.prepared.kinds[name]
        reverted = tuple[str, ...]()
        deployed = self._deployed_version(name)
        if tip is not None and tip.prepared.kinds.get(name) == kind and deployed is not None:
            reverted = missing_changes(deployed, self._own.version(name), tip.version(name))
        return Execution(kind, self._is_deployed(self._own, name), self._is_deployed(tip, name), reverted)

    def _deployed_version(self, name: str) -> UnitVersion | None:
        """Return the version of a unit's receipt, or None if its desired document was not kept."""
        observed = self._ledger.observed_of(name)
        recorded = self._ledger.desired_of(name)
        if not (observed and observed.receipt and recorded):
            return UnitVersion()
        driver = self._own.prepared.units[name].driver
        succeeded = last_success(recorded, observed)
        if succeeded is None or succeeded.unit.kind != driver.kind:
            return None
        return unit_version(driver, succeeded.spec, succeeded.inputs)

    def _is_deployed(self, own: OwnInputs | None, name: str) -> bool:
        """Return whether a unit would have its receipt's execution key if its producers had not changed."""
        observed = self._ledger.observed_of(name)
        recorded = self._ledger.desired_of(name)
        if own is None or name not in own.prepared.units or not (observed and observed.receipt and recorded):
            return False
        recorded = last_success(recorded, observed) or recorded
        unit = own.prepared.units[name]
        keys = dependency_keys(recorded.resolved_spec)
        values = _recorded_values(unit, recorded)
        if values is None:
            return False
        try:
            spec, inputs = own.evaluate(unit, values)
        except NylError:
            return False
        spec = with_dependency_keys(spec, lambda address: keys.get(address, ""))
        if unit.rendered.derived:
            spec = without_reruns(spec, [""])  # see `as_last_executed`
        return key_for_receipt(unit.driver, spec, inputs, observed.receipt, recorded) == observed.receipt.execution_key


def _former_names(prepared: PreparedEnvironment) -> set[str]:
    return {name for unit in prepared.units.values() for name in unit.rendered.former_names}


def _recorded_values(unit: CheckedUnit, recorded: DesiredUnit | None) -> dict[str, Any] | None:
    """Return the values that a unit's references had in its last execution, or None if it has other references now."""
    pointers = [reference.pointer for reference in unit.references]
    if recorded is None:
        return None if pointers else {}
    try:
        if any(get(recorded.spec, pointer) != get(unit.rendered.spec, pointer) for pointer in pointers):
            return None
        return {pointer: get(recorded.resolved_spec, pointer) for pointer in pointers}
    except KeyError:
        return None
