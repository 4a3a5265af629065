"""Load the policies that are in force, and select them for a unit.

Policies come from the checked-out commit and not from a unit's source commit, so that a rollback is checked with
today's rules. The policies of a second commit, the "base", apply too. For a pull request, that is the tip of its base
branch. Otherwise, it is the tip of the default branch, if the checked-out commit does not contain that tip.

Suppose that a policy selects the units labelled `tier: data`, and a pull request removes that label from `db`. Each
commit's policies select by that commit's labels, so the base's policy still checks `db`.

`PolicySet` loads and selects the policies, and `PolicyVersion.checkouts` provides each program's files.
"""

import re
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.model.policies import PolicyChanges
from nyl.engine.prepare.history.declaration_history import DeclarationHistory
from nyl.engine.prepare.repository.content import MAIN, CommitContent
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.checkouts import CheckoutRequest, SlotLayout, UnitCheckouts
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, Policy
from nyl.state.model.documents import DesiredUnit, UnitIdentity

_DECLARES_POLICY = re.compile(rb"""kind["']?\s*:\s*["']?Policy\b""", re.IGNORECASE)

_Labels = Sequence[Mapping[str, str]]
"""The labels of a unit's declarations. Empty if they are unknown, in which case every selector matches."""


class PolicyVersion(Struct, frozen=True):
    """A policy as one commit declares it, with that commit's project and files."""

    policy: Policy
    project: Project
    content: CommitContent
    identity: str
    """A digest of the policy's name, spec and declared files."""
    origin: str
    """The commit's role in messages, such as "the base branch"."""

    def checkouts(self, workspace: Workspace) -> UnitCheckouts:
        """Describe the directory in which the program runs. Raises NYL-SOURCE-INPUT.

        The directory has the policy's `files`, or the whole commit if that field is not set.
        """
        content = self.content
        paths = None if self.policy.files is None else declared_files(self.policy, content)
        git_filtered_files = content.source_tree(workspace.objects, workspace.cache).filtered
        # The program must not start without its rules, because it could then pass. If the policy lists no `files`, the
        # rules may be in any submodule, so all submodules are required.
        required_paths = content.entries.submodules if paths is None else paths
        request = CheckoutRequest(content, paths, filtered=git_filtered_files, inputs=required_paths)
        # `UnitCheckouts` supports several directories. A policy needs only `MAIN`, which is `requests[0]`.
        return UnitCheckouts(contents={MAIN: content}, layout=SlotLayout(requests=(request,), places={MAIN: 0}))


class PolicySet:
    """The policies of the checked-out `commit` and of its base. Raises NylError if they are unreadable.

    The base is the tip of a pull request's `base_branch`, or else `default_tip`, a tip of the default branch.
    """

    def __init__(self, workspace: Workspace, commit: str, base_branch: str | None, default_tip: str | None) -> None:
        self._own = _policies_at(workspace, commit, "the pull request" if base_branch else "the checkout")
        if base_branch:
            base_commit = _base_commit(workspace, base_branch, is_required=bool(self._own))
            origin = "the base branch"
        else:
            base_commit = default_tip
            origin = "the default branch"
        self._base = None if base_commit is None else _policies_at(workspace, base_commit, origin)
        self._history_of = cache(lambda name: DeclarationHistory(workspace, workspace.worktree.environments[name]))
        self._history_lock = threading.Lock()  # Units that run in parallel select their policies in separate threads.

    @property
    def changes(self) -> PolicyChanges | None:
        """How the checked-out commit's policies differ from those of the base, if they do."""
        own = self._own
        base = self._own if self._base is None else self._base  # Without a base, nothing differs.
        changes = PolicyChanges(
            added=tuple(sorted(own.keys() - base.keys())),
            changed=tuple(sorted(name for name in own.keys() & base if own[name].identity != base[name].identity)),
            removed=tuple(sorted(base.keys() - own.keys())),
        )
        return None if changes == PolicyChanges() else changes

    def for_execution(self, environment: Environment, unit: CheckedUnit, source: Project) -> list[PolicyVersion]:
        """Select the policies for a unit's execution. `source` is the project at the unit's source commit."""
        names = {unit.name, *unit.rendered.former_names}
        unit_identity = UnitIdentity(
            environment.name, unit.name, uid=None, api_version=unit.rendered.api_version, kind=unit.rendered.kind
        )

        def labels_after_rename(commit: str) -> _Labels:
            """Return the labels of a unit that the policy's `commit` does not declare under any of `names`."""
            # After a rollback or a promotion, `commit` may have renamed the unit since `source`. Use the labels under
            # its new name, or else its labels in `source`.
            with self._history_lock:
                renamed = self._history_of(environment.name).under_any_name(unit_identity, names, commit)
            return [each.labels for each in renamed] or selected_labels(source, environment, names)

        return self._select(environment, names, kind=None, fallback_labels=labels_after_rename)

    def for_teardown(self, environment: Environment, document: DesiredUnit) -> list[PolicyVersion]:
        """Select the policies for a recorded unit's teardown."""
        last_labels = partial(self._last_labels, environment, document)
        # Match the kind too. After a change of kind, the declaration with this name is that of another unit.
        return self._select(environment, {document.unit.name}, kind=document.unit.kind, fallback_labels=last_labels)

    def _select(
        self,
        environment: Environment,
        names: Collection[str],
        kind: str | None,
        fallback_labels: Callable[[str], _Labels],
    ) -> list[PolicyVersion]:
        """Return the policies that select a unit, sorted by name. Of two with one name, the base's comes first.

        A policy's commit is searched for a unit with one of `names`, and with `kind` unless that is None. If the commit
        declares no such unit, `fallback_labels(commit)` supplies the labels.
        """
        selected: list[PolicyVersion] = []
        for candidate in (*(self._base or {}).values(), *self._own.values()):
            policy = candidate.policy
            # Use the environment's labels from the policy's commit, if that commit declares the environment.
            its_environment = candidate.project.environments.get(environment.name, environment)
            if not policy.selects_environment(its_environment.labels):
                continue
            if policy.unit_labels:
                labels = selected_labels(candidate.project, its_environment, names, kind)
                labels = labels or fallback_labels(candidate.content.commit)
                if not _may_select_unit(policy, labels):
                    continue
            is_duplicate = any(candidate.identity == other.identity for other in selected)
            # A policy that is equal in both commits runs once. Without `files` it runs in both, because its program can
            # read any file that the pull request changes.
            if policy.files is None or not is_duplicate:
                selected.append(candidate)
        return sorted(selected, key=lambda candidate: candidate.policy.name)

    def _last_labels(self, environment: Environment, document: DesiredUnit, commit: str) -> _Labels:
        """Return the labels of a removed unit's last declaration on each branch that was merged into `commit`.

        The state does not suffice, because it lacks a label that was added after the unit's last execution.
        """
        with self._history_lock, suppress(NylError):
            if lineage := self._history_of(environment.name).lineage(document.unit, commit):
                return [declaration.labels for declaration in lineage.newest.values()]
        return ()


def _may_select_unit(policy: Policy, labels: _Labels) -> bool:
    are_unknown = not labels
    return are_unknown or any(map(policy.selects_unit, labels))


def selected_labels(
    project: Project, environment: Environment, names: Collection[str], kind: str | None = None
) -> _Labels:
    """Return the labels of the declarations of the units `names` that the environment selects."""
    units = [unit for unit in project.units if unit.name in names]
    if kind:
        units = [unit for unit in units if unit.kind == kind]
    return [unit.labels for unit in units if environment.selects(unit.labels)]


def declared_files(policy: Policy, content: CommitContent) -> tuple[str, ...]:
    """Return the files that a policy lists. Raises NYL-SOURCE-INPUT if one of its globs matches no file."""
    for glob in policy.files or ():
        is_exclusion = content.excluded_by(glob) is not None  # such as `!*.md`
        if not is_exclusion:
            content.match(glob)  # Fail here, because a policy whose rules are missing could pass.
    return tuple(sorted(content.selected_paths(policy.files or ())))


def _policies_at(workspace: Workspace, commit: str, origin: str) -> dict[str, PolicyVersion]:
    """Load a commit's policies. Its other resources may be invalid, so that a pull request can repair them."""
    try:
        project = workspace.project_at(commit)
    except NylError as error:
        # Some files are invalid. Fail if the text of one seems to declare a policy, which would otherwise be skipped.
        # If none does, continue with the valid resources.
        errors_by_file = {each.location.file: each for each in error.diagnostics if each.location}
        invalid_files = sorted(file for file in errors_by_file if file in workspace.listing(commit))
        for file, text in workspace.tree_at(commit).read_many(invalid_files).items():
            if _DECLARES_POLICY.search(text):
                raise _unreadable(commit, errors_by_file[file]) from error
        project = workspace.partial_project_at(commit)
    content = workspace.content(commit)
    return {
        name: PolicyVersion(each, project, content, _policy_digest(each, content), origin)
        for name, each in project.policies.items()
    }


def _policy_digest(policy: Policy, content: CommitContent) -> str:
    entries = {path: content.entries[path] for path in content.selected_paths(policy.files or ())}
    return digest([policy.name, policy.spec, {path: [entry.mode, entry.oid] for path, entry in entries.items()}])


def _unreadable(commit: str, cause: Diagnostic) -> NylError:
    return NylError(
        cause.code,
        f"The policies of commit {commit[:12]} cannot be read: {cause.message}",
        f"{cause.fix}, and commit the correction to that commit's branch",
        location=cause.location,
    )


def _base_commit(workspace: Workspace, branch: str, *, is_required: bool) -> str | None:
    """Return the base branch's tip. Raises NYL-REMOTE-UNAVAILABLE, and NYL-SOURCE-MISSING if it is required."""
    remote = SourceRemote(workspace)
    ref = f"refs/heads/{branch}"
    tip = remote.tips(ref).get(ref)
    if tip is None and is_required:
        raise NylError(
            Code.SOURCE_MISSING,
            f"The policies of the base branch cannot be read: {remote.description} has no branch {branch}.",
            "pass the name of an existing branch to --base",
        )
    return tip
