"""Read the deletion policy of a removed unit from the Git history, or raise an error if it cannot be known.

Suppose that commit A gives `db` Retain, the next commit deletes `db`, and the environment never deploys A. nyl's state
still has the policy Teardown, but the resources must be kept. `deletion_policies` therefore searches the history for
the last *declaration* of `db`, which is its YAML in a commit. Each merged branch can have its own last declaration.

The search returns a `Lineage`, whose `newest` maps commits to those declarations. Here it has only the one in A. A
declaration's `policy` is None if the declaration is invalid, so that its policy is unknown.
"""

from collections.abc import Iterable, Iterator
from functools import cache, partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.environments.declaration_checks import CommitFiles
from nyl.engine.prepare.history.declaration_history import DeclarationHistory
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.evidence.hiding_files import UnreadableFiles
from nyl.engine.rules.removal.declarations import RecordedDrivers, can_change_policy, decide_policy, policy_of
from nyl.engine.rules.removal.lineage import Declaration, Lineage
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.project.unreadable import Unreadable
from nyl.state.model.documents import DesiredUnit, UnitIdentity
from nyl.state.model.former_names import former_names

_HOW_TO_DISABLE = "declare it in a plain file with `enabled: false` and no template tags"


def deletion_policies(
    workspace: Workspace,
    environment: Environment,
    commit: str,
    documents: Iterable[DesiredUnit],
    deployed: str | None = None,
) -> dict[str, DeletionPolicy]:
    """Return the policy of each recorded unit's newest declaration up to `commit`, by name.

    `deployed` is the commit of the environment's last reconcile. A unit whose policy is final is omitted, for example
    if its teardown has started. Raises NYL-DECLARATION-UNREADABLE or NYL-KIND-UNKNOWN if a declaration may exist but
    cannot be read, and NYL-SOURCE-MISSING or NYL-REMOTE-UNAVAILABLE if the history is unavailable.
    """
    undecided = list(filter(can_change_policy, documents))
    if not undecided:
        return {}

    evidence = RemovalEvidence(workspace, environment, commit, deployed)
    policies = {}
    problems = Problems()
    for document in undecided:
        try:
            policies[document.unit.name] = evidence.policy(document)
        except NylError as error:
            # If the error is not about this unit, as with an unreachable remote, stop, because it would only repeat.
            if error.diagnostic.unit is None:
                raise
            problems.add(error)
    problems.raise_any()
    return policies


class RemovalEvidence:
    """Reads the deletion policies of one environment's recorded units from a commit and its history."""

    def __init__(self, workspace: Workspace, environment: Environment, commit: str, deployed: str | None) -> None:
        self._environment = environment
        self._commit = commit
        self._supports_teardown = RecordedDrivers(workspace.recorded_driver).tears_down
        self._history = DeclarationHistory(workspace, environment)
        self._files_at = cache(partial(CommitFiles, workspace))
        self._files = self._files_at(commit)
        self._unreadable_files = UnreadableFiles(
            workspace, environment, self._history, self._files_at, commit, deployed
        )

    def policy(self, document: DesiredUnit) -> DeletionPolicy:
        """Return a recorded unit's deletion policy. Raises the errors of `deletion_policies`."""
        unit = document.unit
        lineage = self._history.lineage(unit, self._commit)
        if lineage is None:
            # This shallow clone lacks commits, which may declare Retain. That matters only if the unit has a teardown.
            if self._supports_teardown(document):
                raise self._missing_history_error(unit.name)
            lineage = Lineage()

        # If a file with a typo, or an encrypted file, may still declare the unit, fail instead of assuming a removal.
        unreadable = next(self._unreadable_files.find(document, lineage), None)
        if unreadable is not None:
            raise self._unreadable_error(unit.name, unreadable)

        recorded_policy = policy_of(document.resolved_spec)
        newest_policies = {commit: declaration.policy for commit, declaration in lineage.newest.items()}
        # If `db` has Retain on `feature` and Teardown on `main`, Retain wins. But if `db` already had Retain when the
        # branches forked, `main` has removed it on purpose, so Teardown supersedes it.
        has_inherited_retain = partial(self._history.has_inherited_retain, unit)
        policy = decide_policy(
            newest=newest_policies,
            recorded=[(document.source_commit, recorded_policy)],
            teardown_supersedes=has_inherited_retain,
        )
        if self._is_retained_under_former_name(document):
            return DeletionPolicy.RETAIN
        if policy is not None:
            return policy
        # The newest declaration is invalid, and its author may have meant Retain, so do not risk a teardown.
        if self._supports_teardown(document):
            raise self._invalid_declaration_error(unit.name, lineage)
        return recorded_policy

    def _is_retained_under_former_name(self, document: DesiredUnit) -> bool:
        """Return whether a reverted rename has restored the unit's former name with Retain.

        For example, the environment has deployed only commit 1, so its state has `db`, but the Retain is on `old`:

            1  renames `old` to `db`
            2  renames `db` back to `old`, and adds Retain
            3  deletes `old`
        """
        unit = document.unit
        for former_name in former_names(document):
            for commit, declaration in self._restored_declarations(document, former_name):
                # If the file that declared `old` is now invalid or encrypted, fail, because it may still declare `old`.
                unreadable = self._files.unreadable(declaration.file, before=self._files_at(commit))
                if unreadable is not None:
                    raise self._unreadable_error(unit.name, unreadable)
                if declaration.policy is DeletionPolicy.RETAIN:
                    return True
            # nyl does not load a file that a Git filter such as git-crypt stores. Fail if its text mentions `old`.
            filtered = next(self._files.decoded_files_mentioning(unit.kind, former_name), None)
            if filtered is not None:
                raise self._unreadable_error(unit.name, filtered)
        return False

    def _restored_declarations(self, document: DesiredUnit, former_name: str) -> Iterator[tuple[str, Declaration]]:
        """Yield the last declarations of `old` that come from reverting its rename to `db`, with their commits."""
        under_former_name = replace(document.unit, name=former_name)
        lineage = self._history.lineage(under_former_name, self._commit) or Lineage()
        for commit, declaration in lineage.newest.items():
            # The search follows renames. If it ends in a commit that still selects `db`, the rename was not reverted.
            ends_at_other_name = declaration.name != former_name
            if ends_at_other_name and self._selects(commit, document.unit):
                continue
            # If the commit that deployed `db` also has a unit with either name, that unit is separate from `db`.
            if self._recorded_next_to(document, former_name) or self._recorded_next_to(document, declaration.name):
                continue
            # If `old` was last declared before the commit that deployed `db`, skip `old`, because its policy is older.
            if self._history.merge_base(document.source_commit, commit) == commit:
                continue
            yield commit, declaration

    def _recorded_next_to(self, document: DesiredUnit, name: str) -> bool:
        """Return whether the commit that deployed a unit also declares a unit with this `name`."""
        commit = document.source_commit
        return self._history.has_commit(commit) and self._selects(commit, replace(document.unit, name=name))

    def _selects(self, commit: str, unit: UnitIdentity) -> bool:
        return self._history.selected(unit, commit) is not None

    def _unreadable_error(self, unit: str, found: Unreadable) -> NylError:
        # These defaults describe a skipped document that has another name than the unit, such as an invalid group.
        code = Code.KIND_UNKNOWN
        relation = "may depend on this document"
        fix = found.fix
        if found.is_opaque:  # only the file's path is known
            code = Code.DECLARATION_UNREADABLE
            relation = "may be declared or selected here"
            fix += f"; to remove the unit instead, {_HOW_TO_DISABLE}"
        elif unit in found.names:
            relation = "is declared"
            fix += "; to remove the unit, delete its declaration"
        environment = self._environment.name
        message = f"{found.location}: unit {unit} of {environment} {relation}, but {found.problem}."
        return NylError(code, message, fix, environment=environment, unit=unit, location=found.location)

    def _missing_history_error(self, unit: str) -> NylError:
        environment = self._environment.name
        return NylError(
            Code.SOURCE_MISSING,
            f"{self._unknown_policy(unit)}: this shallow clone lacks the history of commit {self._commit[:12]}.",
            f"run `git fetch --unshallow`, or {_HOW_TO_DISABLE}",
            environment=environment,
            unit=unit,
        )

    def _invalid_declaration_error(self, unit: str, lineage: Lineage) -> NylError:
        environment = self._environment.name
        commit = next(commit for commit, declaration in lineage.newest.items() if declaration.policy is None)
        file = lineage.newest[commit].file
        problem = f"its newest declaration, {file} in commit {commit[:12]}, is invalid in this environment"
        return NylError(
            Code.DECLARATION_UNREADABLE,
            f"{self._unknown_policy(unit)}: {problem}.",
            f"{_HOW_TO_DISABLE}, with labels that {environment} selects and the intended `deletionPolicy`",
            environment=environment,
            unit=unit,
            location=Location(file),
        )

    def _unknown_policy(self, unit: str) -> str:
        return f"Cannot determine the deletionPolicy of unit {unit} of {self._environment.name}"
