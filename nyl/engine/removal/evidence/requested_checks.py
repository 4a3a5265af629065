"""Find what protects a unit from `nyl teardown` in the source.

Suppose that `main` has just given `db` Retain, and a person runs `nyl teardown --all` in an outdated checkout. `db`
must survive, although neither nyl's state nor the checkout has the Retain. A teardown deploys no commit, so nyl reads
the source commit that a reconcile would use, and any newer tip of that commit's branch.

* `find_protected_units` finds the units that --all must keep: those with Retain, and the scripts with a *twin*. A twin
  is another script that has the same resources and stays, for example because it is held.
* `commits_for_exclusions` finds the commits in which a Terragrunt *exclusion*, such as an `exclude` block, stops any
  teardown of its unit.

The *ledger* is the run's working copy of nyl's state. `override` is the commit from --source, if that was given.
"""

from collections.abc import Collection, Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.history.declaration_history import DeclarationHistory
from nyl.engine.prepare.repository.protected_refs import confirm_reachable
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.source_branch import newer_tips
from nyl.engine.prepare.repository.sources import allowed_tips, decide_source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.evidence.checkout_declarations import retained_in_checkout
from nyl.engine.removal.evidence.removal_checks import deployed_commit
from nyl.engine.removal.evidence.removal_evidence import deletion_policies
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.removal.evidence.twins import surviving_twins
from nyl.engine.rules.removal.declarations import RecordedDrivers, can_change_policy, policy_of, spared_since
from nyl.engine.rules.runs.ledger import Ledger
from nyl.git.history import search_history
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


class _SelectedSource(Struct, frozen=True):
    commit: str | None
    """None if there is no source commit, as before the first promotion or after the branch was deleted."""
    is_deployable: bool
    """Whether a reconcile may deploy the commit. It may not if the commit is on an unmerged branch, for example."""


class ProtectedUnits(Struct, frozen=True):
    """What the source says about the units that `nyl teardown --all` must not destroy."""

    policies: Mapping[str, DeletionPolicy]
    """Unit's uid -> its newest deletion policy, which overrides the one in nyl's state."""
    twins: Mapping[str, SimilarUnit]
    """Script -> its twin that stays."""


def find_protected_units(
    workspace: Workspace,
    environment: Environment,
    ledger: Ledger,
    drivers: RecordedDrivers,
    override: str | None = None,
) -> ProtectedUnits:
    """Find what protects units from `nyl teardown --all`. Raises NylError if a unit's policy cannot be read."""
    # A new Retain cannot protect a unit whose teardown has started, and one without a teardown needs no protection.
    documents = [each for each in ledger.documents.values() if can_change_policy(each) and drivers.tears_down(each)]
    if not documents:
        return ProtectedUnits(policies={}, twins={})
    remote = SourceRemote(workspace)
    deployed = deployed_commit(ledger)
    source = _selected_source(workspace, environment, ledger, override)
    commits = _commits_for_teardown_all(remote, environment, ledger, source, override)
    policies_per_commit = [deletion_policies(workspace, environment, commit, documents, deployed) for commit in commits]
    retained = _retained_outside_source(workspace, environment, source.commit, documents)

    # A Retain in any of those places wins.
    newest_policies = {}
    for document in documents:
        unit = document.unit
        assert unit.uid is not None
        unit_policies = {policies[unit.name] for policies in policies_per_commit}
        # If the source commit is not deployable, it must not remove a Retain, so the policy in the state counts too.
        if not source.is_deployable:
            unit_policies.add(policy_of(document.resolved_spec))
        if unit.name in retained or DeletionPolicy.RETAIN in unit_policies:
            newest_policies[unit.uid] = DeletionPolicy.RETAIN
        elif unit_policies:  # If no commit could be read, the policy in the state still applies.
            newest_policies[unit.uid] = DeletionPolicy.TEARDOWN
    twins = surviving_twins(workspace, ledger, replace(drivers, policies=newest_policies), commits)
    return ProtectedUnits(newest_policies, twins)


def _retained_outside_source(
    workspace: Workspace, environment: Environment, source: str | None, documents: Collection[DesiredUnit]
) -> set[str]:
    """Return the units with a Retain that the source commit never had."""
    # 1. The checkout is ahead of the source commit, and has added the Retain.
    retained = set(retained_in_checkout(workspace, environment, source, documents))
    # 2. `db` is a tombstone only because a deployed hotfix branched off before `db` was added. The hotfix does not
    # show the policy of `db`, so look for a Retain on every deployable branch.
    missing_from_hotfix = [document.unit for document in documents if spared_since(document)]
    if not missing_from_hotfix:
        return retained
    history = DeclarationHistory(workspace, environment)
    for tip in filter(workspace.has_project_at, allowed_tips(workspace, environment)):
        for unit in missing_from_hotfix:
            declarations = history.under_any_name(unit, [unit.name], tip)
            if any(each.policy is DeletionPolicy.RETAIN for each in declarations):
                retained.add(unit.name)
    return retained


def _commits_for_teardown_all(
    remote: SourceRemote, environment: Environment, ledger: Ledger, source: _SelectedSource, override: str | None
) -> list[str]:
    """Return the commits in which a Retain stops `nyl teardown --all`."""
    commits = _if_available(remote, source.commit)
    # Add the branch's newer tips, which may have a new Retain, unless --source asks for one specific commit.
    follows_branch = source.is_deployable and not override
    if commits and follows_branch:
        commits += _newer_branch_tips(remote, environment, ledger, commits[0])
    deployed = deployed_commit(ledger)

    # The commit of the last reconcile counts too, as it may be a hotfix with a Retain that the branch lacks.
    if not deployed or deployed == source.commit or not remote.has_commit(deployed):
        return commits
    # If a deployable commit descends from the deployed one, skip the deployed one, because its policies are outdated.
    if source.is_deployable and any(search_history(remote.refs, deployed, [tip]) for tip in commits):
        return commits
    return [*commits, deployed]


def commits_for_exclusions(workspace: Workspace, environment: Environment, ledger: Ledger) -> list[str]:
    """Return the commits in which a Terragrunt exclusion stops `nyl teardown`."""
    remote = SourceRemote(workspace)
    source = _selected_source(workspace, environment, ledger, None)
    commits = _if_available(remote, source.commit)
    head = workspace.head if environment.source.promotion_path else None
    # In a promoted environment, the checkout may have an exclusion that has not been promoted yet.
    if head and head not in commits:
        commits.append(head)
    if commits and source.is_deployable:
        # If the branch has moved on, read only its newer tips, which may have added or lifted an exclusion.
        return _newer_branch_tips(remote, environment, ledger, commits[0]) or commits
    # The source commit is missing or not deployable, so the commit of the last reconcile counts too.
    return commits + _if_available(remote, deployed_commit(ledger))


def _if_available(remote: SourceRemote, commit: str | None) -> list[str]:
    """Return a list with the commit, or an empty one if it can no longer be fetched, as after a force push."""
    if commit and remote.has_commit(commit):
        return [commit]
    return []


def _newer_branch_tips(remote: SourceRemote, environment: Environment, ledger: Ledger, commit: str) -> list[str]:
    """Return the tips that are ahead of the source commit, if the environment follows a protected branch."""
    is_pinned = environment.source.commit is not None or environment.source.promotion_path is not None
    if is_pinned or environment.allow_unprotected_source:
        return []
    return list(newer_tips(remote, environment, commit, ledger.snapshot.lease_commit))


def _selected_source(
    workspace: Workspace, environment: Environment, ledger: Ledger, override: str | None
) -> _SelectedSource:
    """Select the source commit as a reconcile does. Unlike a reconcile, accept a missing or undeployable one."""
    promotion_path = environment.source.promotion_path
    if override is None and promotion_path is not None:
        promotion = ledger.snapshot.promotions.get(promotion_path)
        return _SelectedSource(promotion.source_commit if promotion else None, is_deployable=True)
    try:
        commit = decide_source(workspace, environment, override).commit
        confirm_reachable(workspace, environment)
    except NylError as error:
        # An environment can be torn down after its branch was deleted, or from a branch that is not deployable.
        if error.diagnostic.code not in (Code.SOURCE_MISSING, Code.SOURCE_UNREACHABLE):
            raise
    else:
        return _SelectedSource(commit, is_deployable=True)
    if override:
        return _SelectedSource(override, is_deployable=False)
    # If the environment follows a named branch or tag, do not fall back to HEAD, which may be on another branch.
    if environment.source.revision:
        return _SelectedSource(None, is_deployable=False)
    return _SelectedSource(workspace.head, is_deployable=False)
