"""Limit a pull request's plan to the units that it affects, in the environments that have no state.

Without a state, every unit has work, so this module compares the units with the base branch instead. Suppose that `dns`
reads an output of `app`, which reads an output of `db`. If a pull request changes `app`, all three are planned: `dns`
because its input may change, and `db` because its plan provides the output. The other consumers of `db` are omitted.

A unit that only reads another's remote state does not count as a consumer here. Its plan reads the stored Terraform
state, so it neither needs the other unit's plan nor can show the effect of that plan.

`unaffected_units` finds the units to omit, and `without_units` then removes them from an environment.
"""

from collections.abc import Collection, Iterable, Mapping, Set

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.planning import base_branch
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.scaffold.existing_workflows import nyl_workflow_paths
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.units import UnitAddress
from nyl.state.storage.errors import NotInitialized

_Producers = Mapping[UnitAddress, Set[UnitAddress]]
"""Unit -> the units without which it cannot be planned. Producers come before their consumers."""


def unaffected_units(invocation: Invocation, base: str) -> frozenset[UnitAddress]:
    """Return the units that a pull request onto commit `base` need not plan. In case of doubt, a unit is planned.

    The result never includes a unit of an environment that has a state, or a producer of such a unit.
    """
    if changes_setup(invocation.workspace, base):
        return frozenset()
    producers: dict[UnitAddress, Set[UnitAddress]] = {}
    changed = set[UnitAddress]()
    with_state = set[UnitAddress]()
    for name in invocation.order:
        try:
            prepared = invocation.prepare(name)
        except NylError:
            continue  # its plan reports the error
        producers_by_unit = required_producers(prepared)
        producers |= producers_by_unit
        changed.update(UnitAddress(unit, name) for unit in _changed_units(invocation, prepared, base))
        if _may_have_state(invocation, prepared):
            with_state.update(producers_by_unit.keys())
    return frozenset(producers.keys() - units_to_plan(producers, changed, always=with_state))


def required_producers(prepared: PreparedEnvironment) -> _Producers:
    """Return the producers of an environment's units. Addresses name the environment, even if it is the unit's own."""
    name = prepared.name
    producers = {}
    for unit in prepared.order:
        required = prepared.units[unit].required
        producers[UnitAddress(unit, name)] = {UnitAddress(each.unit, each.environment or name) for each in required}
    return producers


def units_to_plan(producers: _Producers, changed: Set[UnitAddress], always: Set[UnitAddress]) -> set[UnitAddress]:
    """Return the `changed` units with their consumers, the units in `always`, and the producers of all these."""
    planned = set(changed)
    # The units are in dependency order, so one pass finds the indirect consumers, and one in reverse the producers.
    for unit, required in producers.items():
        if any(producer in planned for producer in required):
            planned.add(unit)
    planned |= always
    for unit in reversed(list(producers)):
        if unit in planned:
            planned |= producers[unit]
    return planned


def without_units(prepared: PreparedEnvironment, omitted: Collection[str]) -> PreparedEnvironment:
    """Return an environment without some units, which the others must not require."""
    order = tuple(name for name in prepared.order if name not in omitted)
    expansions = {name: each for name, each in prepared.rendered.expansions.items() if name not in omitted}
    return replace(
        prepared,
        rendered=replace(prepared.rendered, expansions=expansions),
        order=order,
        units={name: _without_producers(prepared.units[name], omitted) for name in order},
        contents={name: prepared.contents[name] for name in order},
        inputs={name: prepared.inputs[name] for name in order},
    )


def changes_setup(workspace: Workspace, base: str) -> bool:
    """Return whether the pull request may change nyl.toml, or the workflows and actions that run nyl."""
    try:
        return _setup_differs(workspace, base)
    except NylError:
        return True


def _without_producers(unit: CheckedUnit, omitted: Collection[str]) -> CheckedUnit:
    """Return a unit that no longer lists the `omitted` units of its environment as producers."""

    def kept(addresses: Iterable[UnitAddress]) -> tuple[UnitAddress, ...]:
        # An address without an environment refers to the unit's own.
        return tuple(each for each in addresses if each.environment is not None or each.unit not in omitted)

    # An omitted producer is not required: the unit only reads its resources, such as a remote state. It is listed in
    # `followed`, `inferred`, `depends_on` and `needs`, so remove it from all four.
    old = unit.rendered
    rendered = replace(old, depends_on=kept(old.depends_on), followed=kept(old.followed), inferred=kept(old.inferred))
    return replace(unit, rendered=rendered, needs=unit.needs.difference(omitted))


def _may_have_state(invocation: Invocation, prepared: PreparedEnvironment) -> bool:
    """Return False only if an environment's state was never initialized. An unreadable state may exist."""
    try:
        invocation.states.store(prepared.environment).read(cached=True)
    except NylError as error:
        return not isinstance(error, NotInitialized)
    return True


def _setup_differs(workspace: Workspace, base: str) -> bool:
    proposal = base_branch.proposed_commit(workspace)
    if proposal is None or not SourceRemote(workspace).has_commit(base):
        return True
    running_workflow = workspace.environ.get("GITHUB_WORKFLOW_REF", "")
    paths = {workspace.config.file}
    for commit in (base, proposal):
        paths |= nyl_workflow_paths(github_files(workspace.tree_at(commit)), running_workflow)

    def object_id(commit: str, path: str) -> str | None:
        return workspace.objects.resolve(f"{commit}:{path}", peel="")

    return any(object_id(base, path) != object_id(proposal, path) for path in paths)


def _changed_units(invocation: Invocation, new: PreparedEnvironment, base: str) -> Collection[str]:
    """Return the units whose plan or policy results may differ from those at `base`."""
    try:
        old = _environment_at_base(invocation, new, base)
        if old is None:
            return new.order
        changed = base_branch.changed_declarations(old, new)
        changed |= base_branch.units_with_changed_secrets(invocation.workspace, new, base)
        changed |= _units_with_changed_policies(invocation, new)
    except NylError:
        return new.order
    # A `fingerprint` command can be slow, so only the units that still look unchanged run theirs.
    for name in new.order:
        if name not in changed and _fingerprint_may_differ(invocation, old, new, name):
            changed.add(name)
    return changed


def _environment_at_base(invocation: Invocation, new: PreparedEnvironment, base: str) -> PreparedEnvironment | None:
    """Return an environment as the base deploys it, or None if all its units count as changed. Raises NylError."""
    workspace = invocation.workspace
    before = workspace.project_at(base).environments.get(new.name)
    after = workspace.worktree.environments[new.name]
    if before is None:
        return None  # The pull request adds the environment.
    # These settings affect every unit: `source` selects the commit, `state` locates the receipts, the labels select
    # policies, and `admission` limits the credentials.
    if any(getattr(before, field) != getattr(after, field) for field in ("source", "state", "labels", "admission")):
        return None
    # `is_proposal` means that the environment is planned at the pull request's commit. If it is pinned to another
    # commit, for example, the base deploys that commit too.
    if not new.source.is_proposal:
        return new
    return base_branch.prepare_at_commit(workspace, invocation.sources, new.name, base)


def _units_with_changed_policies(invocation: Invocation, prepared: PreparedEnvironment) -> set[str]:
    """Return the units that an added or changed policy checks."""
    policies = invocation.load_policies()
    if policies is None or policies.changes is None:
        return set()
    names = {*policies.changes.added, *policies.changes.changed}
    checked = set()
    for unit in prepared.units.values():
        versions = policies.for_execution(prepared.environment, unit, prepared.rendered.project)
        if unit.supports_policies and any(each.policy.name in names for each in versions):
            checked.add(unit.name)
    return checked


def _fingerprint_may_differ(
    invocation: Invocation, old: PreparedEnvironment, new: PreparedEnvironment, name: str
) -> bool:
    """Compare the output of a unit's `fingerprint` command, or its rendered manifests. Both can depend on any file."""
    # `_environment_at_base` returns `new` itself if the base deploys the same commit.
    if old is new or not new.has_fingerprint(name):
        return False
    unit = new.units[name]
    if unit.references or unit.promotions:
        return True  # It needs the values of its producers or of a promotion, which are not known here.
    try:
        return base_branch.fingerprint_of(invocation, old, name, values={}) != base_branch.fingerprint_of(
            invocation, new, name, values={}
        )
    except NylError:
        return True
