"""Find the declarations that protect a unit from `nyl teardown`, which deploys no commit of its own.

Suppose that `main` has just given `db` Retain, and a person runs `nyl teardown --all` in an outdated checkout. `db`
must survive that *decommission*, so `check_decommission` looks for a Retain in each of these commits:

| Commit | It is read |
| --- | --- |
| The source commit that a reconcile would use, or that of --source | If it is available |
| The tip of its branch | If that is newer, the branch is protected, and there is no --source |
| The environment's last reconciled commit | Unless the source commit is deployable, and it or the tip contains it |
| The checkout | Unless the source commit's history has the same Retain |

`current_commits` makes a similar choice for the exclusions of Terragrunt, which also stop `nyl teardown --unit`.
"""

from collections.abc import Collection

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.protected_refs import confirm_reachable
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import allowed_tips, decide_source, newer_tips
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.checkout_declarations import retained_in_checkout
from nyl.engine.removal.removal_checks import deployed_commit
from nyl.engine.removal.removal_evidence import deletion_policies
from nyl.engine.removal.twins import surviving_twins
from nyl.engine.rules.declarations import RecordedKinds, can_change_policy, policy_of, spared_since
from nyl.engine.rules.ledger import Ledger
from nyl.git.history import search_history
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


class _SelectedSource(Struct, frozen=True):
    """The source commit that a reconcile would use."""

    commit: str | None
    """None if the environment has none, as before its first promotion or after its branch was deleted."""
    is_allowed: bool
    """Whether a reconcile may run from it. That is false, for example, for an unmerged branch."""


def check_decommission(
    workspace: Workspace, environment: Environment, ledger: Ledger, kinds: RecordedKinds, override: str | None = None
) -> None:
    """Find the units that `nyl teardown --all` must not destroy. Raises the errors of `deletion_policies`.

    `override` is the value of --source. The results are stored in the arguments:

    * `kinds.policies` receives each unit's deletion policy, which overrides the recorded one.
    * `ledger.look_alikes` receives the scripts to skip, because a unit that stays manages the same resources.
    """
    documents = [each for each in ledger.recorded.values() if can_change_policy(each) and kinds.tears_down(each)]
    if not documents:
        return
    remote = SourceRemote(workspace)
    deployed = deployed_commit(ledger)
    source = _selected_source(workspace, environment, ledger, override)
    commits = _commits_for_teardown_all(remote, environment, ledger, source, override)
    policies_per_commit = [deletion_policies(workspace, environment, commit, documents, deployed) for commit in commits]
    retained = _retained_outside_source(workspace, environment, source.commit, documents)
    for document in documents:
        unit = document.unit
        assert unit.uid is not None
        unit_policies = {policies[unit.name] for policies in policies_per_commit}
        # A commit that may not be deployed, such as an unmerged branch, cannot remove the recorded Retain.
        if not source.is_allowed:
            unit_policies.add(policy_of(document.resolved_spec))
        if unit.name in retained or DeletionPolicy.RETAIN in unit_policies:
            kinds.policies[unit.uid] = DeletionPolicy.RETAIN
        elif unit_policies:  # it is empty if no commit is available
            kinds.policies[unit.uid] = DeletionPolicy.TEARDOWN
    ledger.look_alikes = surviving_twins(workspace, ledger, kinds, commits)


def current_commits(workspace: Workspace, environment: Environment, ledger: Ledger) -> list[str]:
    """Return the commits in which a Terragrunt exclusion, such as an `exclude` block, stops `nyl teardown`.

    The result is normally the commit that a reconcile would use, or its branch's tip.
    """
    remote = SourceRemote(workspace)
    source = _selected_source(workspace, environment, ledger, None)
    commits = _if_available(remote, source.commit)
    # In a promoted environment, the checkout may have an exclusion that has not been promoted yet.
    if environment.source.promotion_path:
        head = workspace.head
        if head and head not in commits:
            commits.append(head)
    if commits and source.is_allowed:
        return _newer_branch_tips(remote, environment, ledger, commits[0]) or commits
    # No reconcile can run from the source commit, so the deployed commit counts too.
    return commits + _if_available(remote, deployed_commit(ledger))


def _retained_outside_source(
    workspace: Workspace, environment: Environment, source: str | None, documents: Collection[DesiredUnit]
) -> set[str]:
    """Return the units with Retain in the checkout, and those that a hotfix lacks but a deployable branch retains."""
    retained = set(retained_in_checkout(workspace, environment, source, documents))
    missing_from_hotfix = [document.unit for document in documents if spared_since(document)]
    if not missing_from_hotfix:
        return retained
    history = DeclarationHistory(workspace, environment)
    # The hotfix branched off before such a unit was added, so its newest declaration is on another branch.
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
    # An outdated checkout lacks a Retain that was merged since, but --source asks for exactly one commit.
    follows_branch = source.is_allowed and not override
    if commits and follows_branch:
        commits += _newer_branch_tips(remote, environment, ledger, commits[0])

    deployed = deployed_commit(ledger)
    if not deployed or deployed == source.commit:
        return commits
    if not remote.has_commit(deployed):
        return commits
    # The deployed commit may have a Retain. Only a deployable descendant can have removed that on purpose.
    if source.is_allowed and any(search_history(remote.refs, deployed, [tip]) for tip in commits):
        return commits
    return [*commits, deployed]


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
    """Select the source commit as a reconcile does. A teardown still needs an answer where a reconcile would fail."""
    promotion_path = environment.source.promotion_path
    if override is None and promotion_path is not None:
        promotion = ledger.snapshot.promotions.get(promotion_path)
        return _SelectedSource(promotion.source_commit if promotion else None, is_allowed=True)
    try:
        commit = decide_source(workspace, environment, override).commit
        confirm_reachable(workspace, environment)
    except NylError as error:
        # An environment can be torn down after its branch was deleted, or from a branch that it may not run.
        if error.diagnostic.code not in (Code.SOURCE_MISSING, Code.SOURCE_UNREACHABLE):
            raise
    else:
        return _SelectedSource(commit, is_allowed=True)
    if override:
        return _SelectedSource(override, is_allowed=False)
    # The checkout says nothing about an environment that names its own revision.
    if environment.source.revision:
        return _SelectedSource(None, is_allowed=False)
    return _SelectedSource(workspace.head, is_allowed=False)
