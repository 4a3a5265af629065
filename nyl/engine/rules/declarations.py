"""Decide whether a unit that leaves the ownership set is torn down, retained or released.

Suppose that one commit gives `db` the `deletionPolicy` Retain, and the next deletes its file. nyl's state may still
have the default, Teardown, because the environment skipped the first commit, or the unit was disabled or blocked. The
policy therefore comes from the unit's newest *declaration*, its YAML document in the source history:

1. `find_lineage` searches the history for the newest declarations. Each merged branch can have its own.
2. `decide_policy` reduces their policies to one.
3. `RecordedKinds.leaving_effect` combines that policy with what the unit's driver can do.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import cast

from msgspec import Struct, field

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.execution_key import defines_field
from nyl.engine.rules.lifecycle import is_permitted, is_tombstone
from nyl.project.units import DeletionPolicy, is_forward_only
from nyl.state.model.documents import Data, DeletionIntent, DeletionReason, DesiredUnit, LifecycleState, UnitIdentity
from nyl.units.driver import Capability, Driver, RecoveryPolicy, TearsDown
from nyl.units.registry import INSTALL_DRIVER, missing_driver_message

_FIELD = "deletionPolicy"


class Declaration(Struct, frozen=True):
    """A unit document in one commit, rendered for one environment. `policy` is None if it cannot be rendered."""

    name: str
    file: str
    policy: DeletionPolicy | None
    selected: bool = True
    """Whether the environment selects the unit by its labels."""
    labels: Mapping[str, str] = {}
    moved_from: tuple[str, ...] = ()
    templated: bool = False
    """Whether the spec has template tags."""
    enabled: bool = True


class Lineage(Struct, frozen=True):
    """The result of searching a commit's history for a unit."""

    newest: Mapping[str, Declaration] = {}
    """The last declaration on each merged branch, by commit."""
    removals: tuple[tuple[str, str], ...] = ()
    """Where the unit was removed: pairs of a commit of `newest` and its child, which does not declare the unit."""
    roots: tuple[str, ...] = ()
    """The commits without parents that the search reached without finding a declaration."""


def find_lineage(
    unit: str, graph: Mapping[str, Sequence[str]], declared: Callable[[str], Sequence[Declaration]]
) -> Lineage:
    """Search a history for a unit's newest declarations.

    `graph` maps commits to their parents, children first. `declared` returns a commit's documents of the unit's kind.
    It is called only for the commits since the environment last selected the unit, and their parents. For example:

        A  declares `db`                      1. The search goes back from C, and stops here.
        B  has `store` with `movedFrom: db`   2. It follows the unit forward again. This is the newest declaration.
        C  deletes `store`                    3. The removal is the pair (B, C).
    """
    tip = next(iter(graph))
    searched, last_selected = _search_back(unit, graph, declared)
    roots = tuple(commit for commit in searched if commit not in last_selected and not graph[commit])
    found = _follow_forward(unit, graph, declared, searched, last_selected)
    if tip in found:
        return Lineage(newest={tip: found[tip]}, roots=roots)

    disappearances = _disappearances(tip, graph, searched, found)
    newest = {parent: found[parent] for parent, _ in disappearances}
    # Suppose that main removes `db`, and then merges an older branch that still has it. The merge lacks `db` too, but
    # did not remove it. So prefer the commits whose first parent has the unit, and use the others if there are none.
    from_first_parents = [(parent, child) for parent, child in disappearances if graph[child][0] == parent]
    return Lineage(newest=newest, removals=tuple(from_first_parents or disappearances), roots=roots)


def selected_declaration(unit: str, declarations: Iterable[Declaration]) -> Declaration | None:
    """Return the declaration with the unit's name that the environment selects, even if it is disabled."""
    return _safest(each for each in declarations if each.selected and each.name == unit)


def decide_policy(
    newest: Mapping[str, DeletionPolicy | None],
    recorded: Sequence[tuple[str, DeletionPolicy | None]],
    inherited: Callable[[str, str], bool],
) -> DeletionPolicy | None:
    """Return a unit's deletion policy, or None if it depends on a declaration that cannot be rendered.

    Suppose that the unit has Retain at commit R, and Teardown at commit T. `inherited(R, T)` returns whether the Retain
    is in the history of T, because T descends from R or the unit already had Retain where the two forked.

    * If it is, someone has changed Retain to Teardown, so Teardown applies.
    * If it is not, T never had the Retain, as in a rollback or on an old branch, so Retain applies.

    `newest` has the policies of the newest declarations, by commit. `recorded` has the source commit and the policy
    in nyl's state, which can play the part of R but not of T. A policy that cannot be rendered (None) is superseded
    in the same way as Retain.
    """
    teardown_commits = [commit for commit, policy in newest.items() if policy is DeletionPolicy.TEARDOWN]
    policies_in_force = set[DeletionPolicy | None]()
    for commit, policy in (*newest.items(), *recorded):
        if policy is DeletionPolicy.TEARDOWN:
            continue
        is_superseded = any(inherited(commit, later) for later in teardown_commits)
        if not is_superseded:
            policies_in_force.add(policy)
    if DeletionPolicy.RETAIN in policies_in_force:
        return DeletionPolicy.RETAIN
    return None if policies_in_force else DeletionPolicy.TEARDOWN


class RecordedKinds(Struct, frozen=True):
    """Decides how a unit in nyl's state is removed or retried, from the driver of its kind and its deletion policy.

    It also collects two results of a run's checks of the leaving units: callers fill `policies` and `warnings`.
    """

    driver_of: Callable[[UnitIdentity], Driver | None]
    """Returns None if the driver is not installed."""
    policies: dict[str, DeletionPolicy] = field(default_factory=dict)
    """The policies that a run took from newer declarations, by uid. They still apply after it rereads the state."""
    warnings: list[Diagnostic] = field(default_factory=list)
    """The warnings about units that the run retains although their declared policy is Teardown."""
    retries: bool = False
    """Whether every unit is retried automatically (`CONVERGE`), whatever its driver says, as in a preview."""

    def with_policy(self, document: DesiredUnit, policy: DeletionPolicy | None = None) -> DesiredUnit:
        """Return the document with `policy`, or else with its entry in `policies`."""
        policy = policy or self.policies.get(document.unit.uid or "")
        if policy is None:
            return document
        return _replace_policy(document, policy, tears_down=self.tears_down(document))

    def tears_down(self, document: DesiredUnit) -> bool:
        """Return whether the unit supports teardown. Assume that it does if its driver is missing."""
        driver = self.driver_of(document.unit)
        return driver is None or Capability.TEARDOWN in driver.capabilities(document.resolved_spec)

    def leaving_effect(self, document: DesiredUnit) -> LeavingEffect:
        """Return whether a leaving unit is torn down, kept as a tombstone, or released.

        If its deletion is already recorded, that record's `intent` decides whether the resources are destroyed.
        """
        document = self.with_policy(document)
        has_retain = policy_of(document.resolved_spec) is DeletionPolicy.RETAIN
        deletion = document.deletion
        if deletion is None:
            destroys = not has_retain and self.tears_down(document)
        else:
            destroys = deletion.intent is DeletionIntent.TEARDOWN
        if destroys:
            return LeavingEffect.TEARDOWN
        # DECOMMISSION is `nyl teardown --all`. It releases the units that it does not destroy, even those with Retain.
        if deletion is not None and deletion.reason is DeletionReason.DECOMMISSION:
            return LeavingEffect.RELEASE
        if has_retain:
            return LeavingEffect.RETAIN
        # `forwardOnly` forbids running a unit, such as a migration, at a commit older than its receipt's. Releasing the
        # unit would delete that receipt, and with it the check. A driver's own `forwardOnly` field has another meaning.
        if is_forward_only(document.spec) and not defines_field(self.driver_of(document.unit), "forwardOnly"):
            return LeavingEffect.RETAIN
        return LeavingEffect.RELEASE

    def reports_digest(self, document: DesiredUnit) -> bool:
        """Return whether the unit's driver is installed and reports change digests."""
        driver = self.driver_of(document.unit)
        return driver is not None and Capability.DIGEST in driver.capabilities(document.resolved_spec)

    def teardown_recovery(self, document: DesiredUnit) -> RecoveryPolicy:
        """Return the recovery policy for a failed or uncertain teardown. Raises NYL-KIND-UNKNOWN."""
        driver = self._driver(document)
        if Capability.TEARDOWN not in driver.capabilities(document.resolved_spec):
            return RecoveryPolicy.MANUAL
        if self.retries:
            return RecoveryPolicy.CONVERGE
        return cast(TearsDown, driver).teardown_recovery(document.resolved_spec)

    def recovery(self, document: DesiredUnit) -> RecoveryPolicy:
        """Return the recovery policy for an uncertain execution. Raises NYL-KIND-UNKNOWN."""
        return RecoveryPolicy.CONVERGE if self.retries else self._driver(document).recovery(document.resolved_spec)

    def _driver(self, document: DesiredUnit) -> Driver:
        driver = self.driver_of(document.unit)
        unit = document.unit
        if driver is None:
            raise NylError(
                Code.KIND_UNKNOWN,
                f"Cannot tear down unit {unit.name}: {missing_driver_message(unit.kind, unit.api_version)}.",
                Sentence(
                    f"{INSTALL_DRIVER}; or, to keep its resources, remove its declaration, reconcile, and run ",
                    command("state forget", unit.environment, unit=unit.name),
                ),
                environment=unit.environment,
                unit=unit.name,
            )
        return driver


def _replace_policy(document: DesiredUnit, policy: DeletionPolicy, *, tears_down: bool) -> DesiredUnit:
    """Return the document with this deletion policy, which also applies to its pending deletion."""
    if policy is policy_of(document.resolved_spec) or not can_change_policy(document):
        return document
    deletion = document.deletion
    if deletion is not None:
        destroys = tears_down and policy is DeletionPolicy.TEARDOWN
        deletion = replace(deletion, intent=DeletionIntent.TEARDOWN if destroys else DeletionIntent.RETAIN)
    spec = {**document.spec, _FIELD: policy.value}
    resolved = {**document.resolved_spec, _FIELD: policy.value}
    return replace(document, spec=spec, resolved_spec=resolved, deletion=deletion)


def policy_of(spec: Data) -> DeletionPolicy:
    """Return a spec's deletion policy. Teardown is the default, and releases a unit that cannot be torn down."""
    return DeletionPolicy.RETAIN if spec.get(_FIELD) == DeletionPolicy.RETAIN else DeletionPolicy.TEARDOWN


def can_change_policy(document: DesiredUnit) -> bool:
    """Return whether a new declaration can still change a recorded unit's deletion policy.

    The policy is final in three cases:

    * The unit is a tombstone. The exception is a unit that a branch lacks but has not removed (`spared_since`).
    * The unit has no incarnation, because it has never run or was torn down.
    * Its teardown was requested or has started (`is_permitted`).
    """
    state_without_hold = document.hold.before if document.hold else document.lifecycle
    is_permanent_tombstone = state_without_hold is LifecycleState.RETAINED and spared_since(document) is None
    has_incarnation = document.unit.uid is not None
    is_final = is_permanent_tombstone or not has_incarnation or is_permitted(document)
    return not is_final


def spared_since(document: DesiredUnit) -> str | None:
    """Return the last deployed commit that declared a spared unit, or None if the unit is not spared.

    Suppose that a hotfix branches off before `db` was added. It lacks `db`, but did not remove it, so `db` is *spared*.
    It stays as a tombstone until a commit declares or removes it.
    """
    # nyl 0.3.0 does not clear the stored value when the unit returns, or is later removed with Retain. Ignore it then.
    if not is_tombstone(document) or policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return None
    return document.spared_since


def _search_back(
    unit: str, graph: Mapping[str, Sequence[str]], declared: Callable[[str], Sequence[Declaration]]
) -> tuple[list[str], dict[str, Declaration]]:
    """Go back from the tip until each branch reaches a commit at which the environment selects the unit.

    Return the visited commits, children first, and the declarations at which the search stopped.
    """
    searched = list[str]()
    found = dict[str, Declaration]()
    open_branches = {next(iter(graph))}  # the next commit of each branch that has not reached a declaration yet
    ancestors_of_found = set[str]()
    for commit, parents in graph.items():
        if not open_branches:
            break
        open_branches.discard(commit)
        if commit in ancestors_of_found:
            ancestors_of_found.update(parents)
            continue
        searched.append(commit)
        if declaration := selected_declaration(unit, declared(commit)):
            found[commit] = declaration
            ancestors_of_found.update(parents)
        else:
            open_branches.update(parents)
    return searched, found


def _follow_forward(
    unit: str,
    graph: Mapping[str, Sequence[str]],
    declared: Callable[[str], Sequence[Declaration]],
    searched: Sequence[str],
    last_selected: Mapping[str, Declaration],
) -> dict[str, Declaration]:
    """Add the unit's declarations in the later commits, in which it was renamed or the environment deselected it."""
    found = dict(last_selected)
    for commit in reversed(searched):
        if commit in found or not declared(commit):
            continue
        parents = {parent: declared(parent) for parent in graph[commit]}
        if continuation := _continuation(unit, declared(commit), parents, found):
            found[commit] = continuation
    return found


def _continuation(
    unit: str,
    declarations: Sequence[Declaration],
    parents: Mapping[str, Sequence[Declaration]],
    found: Mapping[str, Declaration],
) -> Declaration | None:
    """Find a renamed or deselected unit among a commit's `declarations`, by comparing them with the parent commits.

    `parents` has the documents of the commit's parents, and `found` the unit's declarations that are known so far.
    """
    previous = list[Declaration]()
    other_units = list[Declaration]()
    for parent, documents in parents.items():
        # `_search_back` skips the ancestors of a declaration, so `found` can lack a parent that selects the unit.
        own = found.get(parent) or selected_declaration(unit, documents)
        if own is not None:
            previous.append(own)
        other_units += [each for each in documents if each != own]
    matches = (new for new in declarations if any(_is_same_unit(new, old, other_units) for old in previous))
    return _safest(matches)


def _is_same_unit(new: Declaration, old: Declaration, other_units: Iterable[Declaration]) -> bool:
    """Return whether `new` declares the same unit as `old`. `other_units` are the rest of the parents' documents."""
    if new == old:
        return True
    if new.name != old.name:
        # A rename counts if the environment selects the new name. Otherwise it counts only to keep a Retain policy.
        return old.name in new.moved_from and (new.selected or new.policy is DeletionPolicy.RETAIN)
    # dev and prod can each have a document named `db`. If dev's is deleted, prod's must not count as its continuation.
    # `new` is taken for such a namesake if it has the namesake's labels or file.
    namesakes = [other for other in other_units if other.name == new.name]
    if any(other.labels == new.labels for other in namesakes):
        return False
    if any(other.file == new.file for other in namesakes):
        # If the file contained both units, `new` could be either. It may then add Retain, but must not remove it.
        return new.file == old.file and new.policy is not DeletionPolicy.TEARDOWN
    return True


def _disappearances(
    tip: str, graph: Mapping[str, Sequence[str]], searched: Iterable[str], found: Mapping[str, Declaration]
) -> list[tuple[str, str]]:
    """Return the pairs (parent, child) nearest to the tip in which the parent has the unit and the child lacks it."""
    reached = {tip}
    edges = list[tuple[str, str]]()
    for commit in searched:
        if commit in reached and commit not in found:
            reached.update(graph[commit])
            edges += [(parent, commit) for parent in graph[commit] if parent in found]
    return edges


def _safest(declarations: Iterable[Declaration]) -> Declaration | None:
    """Choose one declaration, preferring any policy to Teardown."""
    return min(declarations, key=lambda each: each.policy is DeletionPolicy.TEARDOWN, default=None)
