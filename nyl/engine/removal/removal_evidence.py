"""Read a removed unit's deletion policy from the Git history."""

import posixpath
from collections.abc import Iterable, Iterator
from functools import cache, partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.declaration_checks import CommitFiles, documents_behind
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.declarations import RecordedKinds, can_change_policy, decide_policy, policy_of
from nyl.engine.rules.lineage import Declaration, Lineage
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.project.unreadable import Unreadable, UnreadableCause
from nyl.state.model.documents import DesiredUnit, UnitIdentity
from nyl.state.model.renaming import former_names

_GROUP = "EnvironmentGroup"
_DISABLE = "declare it in a plain file with `enabled: false` and no template tags"


# The evidence in one commit and its history


def deletion_policies(
    workspace: Workspace,
    environment: Environment,
    commit: str,
    documents: Iterable[DesiredUnit],
    deployed: str | None = None,
) -> dict[str, DeletionPolicy]:
    """Return the policy of each recorded unit's newest declaration up to `commit`, by name.

    `deployed` is the environment's last reconciled commit. Tombstones and requested or started teardowns are omitted.
    Raises NYL-DECLARATION-UNREADABLE or NYL-KIND-UNKNOWN if a declaration may exist but cannot be read, and
    NYL-SOURCE-MISSING or NYL-REMOTE-UNAVAILABLE if the history is unavailable.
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
            # An error that names no unit, such as an unreachable remote, would only repeat for the others.
            if error.diagnostic.unit is None:
                raise
            problems.add(error)
    problems.raise_any()
    return policies


class RemovalEvidence:
    """Reads the deletion policies of one environment's recorded units from a commit and its history.

    A search of the history yields a unit's `Lineage`. Suppose that commit A declares `db`, and its child B deletes it:

    * `newest` is `{A: declaration}`. Each merged branch can add an entry. If `commit` itself declares the unit, it is
      the only entry.
    * `removals` is `[(A, B)]`.

    `db` also seems to be deleted if nyl merely cannot read its file. `_find_unreadable` and the generators below it
    yield each `Unreadable` file that may hide the unit, and `policy` raises an error for the first:

    * A *skipped* file is one that nyl ignored when it loaded the project, for example because it is invalid.
    * An *encoded* file is encrypted, or stored through a Git filter. `CommitFiles.encoded_since` yields those that
      changed enough since a commit to hold the declaration. `filtered_declarations` yields those whose decoded text
      mentions it.
    * A *link* is a symlink or a submodule.

    Such a file can also hide a *group*: an EnvironmentGroup that selects or enables the unit.
    """

    def __init__(self, workspace: Workspace, environment: Environment, commit: str, deployed: str | None) -> None:
        self._environment = environment
        self._commit = commit
        self._deployed = deployed
        self._kinds = RecordedKinds(workspace.recorded_driver)
        self._history = DeclarationHistory(workspace, environment)
        self._files_at = cache(partial(CommitFiles, workspace))
        self._files = self._files_at(commit)  # a parameter `before` has the files of an earlier commit
        self._documents_behind = cache(lambda link: documents_behind(link, self._files.project, workspace.root))

    def policy(self, document: DesiredUnit) -> DeletionPolicy:
        """Return a recorded unit's deletion policy. Raises the errors of `deletion_policies`."""
        unit = document.unit
        lineage = self._history.lineage(unit, self._commit)
        if lineage is None:
            # The commits that a shallow clone lacks may declare Retain.
            if self._kinds.tears_down(document):
                raise self._missing_history_error(unit.name)
            lineage = Lineage()

        # A typo or an encrypted file would otherwise look like a removal.
        unreadable = next(self._find_unreadable(document, lineage), None)
        if unreadable is not None:
            raise self._unreadable_error(unit.name, unreadable)

        recorded_policy = policy_of(document.resolved_spec)
        newest_policies = {commit: declaration.policy for commit, declaration in lineage.newest.items()}
        has_inherited_retain = partial(self._history.inherited, unit)
        # Retain wins, unless a commit that inherited it has changed it to Teardown. None means that the policy depends
        # on a declaration that cannot be rendered.
        policy = decide_policy(
            newest=newest_policies, recorded=[(document.source_commit, recorded_policy)], inherited=has_inherited_retain
        )
        if self._is_retained_under_former_name(document):
            return DeletionPolicy.RETAIN
        if policy is not None:
            return policy
        # The newest declaration does not render, and may have been meant to say Retain.
        if self._kinds.tears_down(document):
            raise self._invalid_declaration_error(unit.name, lineage)
        return recorded_policy

    def _is_retained_under_former_name(self, document: DesiredUnit) -> bool:
        """Return whether a reverted rename has restored the unit's former name with Retain.

        Raises if such a declaration is unreadable. For example, this environment has skipped B:

            A  renames `old` to `db`, and is deployed
            B  reverts the rename, and gives `old` Retain
            C  deletes `old`
        """
        unit = document.unit
        for former_name in former_names(document):
            for commit, declaration in self._restored_declarations(document, former_name):
                unreadable = self._files.unreadable(declaration.file, self._files_at(commit))
                if unreadable is not None:
                    raise self._unreadable_error(unit.name, unreadable)
                if declaration.policy is DeletionPolicy.RETAIN:
                    return True
            filtered = next(self._files.filtered_declarations(unit.kind, former_name), None)
            if filtered is not None:
                raise self._unreadable_error(unit.name, filtered)
        return False

    def _restored_declarations(self, document: DesiredUnit, name: str) -> Iterator[tuple[str, Declaration]]:
        """Yield the commits that restore a unit's former `name`, like B above, each with its declaration."""
        former = replace(document.unit, name=name)
        lineage = self._history.lineage(former, self._commit) or Lineage()
        for commit, declaration in lineage.newest.items():
            # The search follows renames, so it also finds `db` itself, or another unit that was renamed from `old`. A
            # commit that still declares `db` has not reverted the rename.
            has_other_name = declaration.name != name
            is_still_renamed = has_other_name and self._history.selected(document.unit, commit) is not None
            if is_still_renamed:
                continue
            # If A already declared the name next to `db`, no revert has restored it.
            is_separate_unit = self._was_declared(document, name) or self._was_declared(document, declaration.name)
            if is_separate_unit:
                continue
            # A Retain from before the rename may have been removed on purpose since.
            precedes_rename = self._history.merge_base(document.source_commit, commit) == commit
            if not precedes_rename:
                yield commit, declaration

    def _was_declared(self, document: DesiredUnit, name: str) -> bool:
        """Return whether the unit's recorded commit declares a unit with this name."""
        renamed = replace(document, unit=replace(document.unit, name=name))
        return self._recorded_declaration(renamed) is not None

    def _find_unreadable(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the unreadable files that may explain why a unit seems to be deleted, deselected or disabled."""
        declaration = lineage.newest.get(self._commit)
        if declaration is None:  # the commit seems to have deleted the unit
            yield from self._unreadable_declarations(document, lineage)
            yield from self._unreadable_groups(document)
        elif not declaration.selected:  # the environment's selector does not match its labels
            yield from self._unreadable_former_file(document, declaration)
            yield from self._unreadable_groups(document)
        else:  # it is selected, but may be disabled
            yield from self._skipped_groups()
            # The values of a group can only enable a unit through a template.
            if declaration.templated:
                yield from self._unreadable_groups(document)

    def _unreadable_declarations(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the documents and files that may declare a unit which has no readable declaration in the commit."""
        unit = document.unit
        # `foreign=True` includes the documents of other API groups, whose driver may be missing.
        for skipped in self._files.project.unreadable(foreign=True):
            if self._may_declare(skipped, unit):
                yield skipped
        if lineage.newest:
            yield from self._last_files_and_destinations(unit, lineage)
        else:
            yield from self._possible_files_without_history(document)
        yield from self._files.filtered_declarations(unit.kind, unit.name)

    def _unreadable_former_file(self, document: DesiredUnit, deselected: Declaration) -> Iterator[Unreadable]:
        """Yield the file that declared a deselected unit in its recorded commit, if that file is now unreadable."""
        recorded = self._recorded_declaration(document)
        if recorded is None or recorded.file == deselected.file:
            return
        # The deselected document may be another environment's new unit, while this one is still in its old file.
        yield from self._if_unreadable(recorded.file, before=self._files_at(document.source_commit))

    def _if_unreadable(self, file: str, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield a file that had a declaration in `before`, if the file has become invalid, encoded or a link since."""
        unreadable = self._files.unreadable(file, before)
        if unreadable is not None:
            yield unreadable

    def _recorded_declaration(self, document: DesiredUnit) -> Declaration | None:
        """Return the unit's declaration in its recorded commit, if that is available."""
        if not self._history.has_commit(document.source_commit):
            return None
        return self._history.selected(document.unit, document.source_commit)

    def _last_files_and_destinations(self, unit: UnitIdentity, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the unreadable files that last declared a unit, and those that its declaration may have moved into."""
        for commit, declaration in lineage.newest.items():
            yield from self._if_unreadable(declaration.file, before=self._files_at(commit))
        for declaring_commit, removing_commit in lineage.removals:
            last = lineage.newest[declaring_commit]
            before = self._files_at(declaring_commit)
            yield from self._encoded_destinations(unit, last, before, after=self._files_at(removing_commit))
            yield from self._linked_destinations(unit, last, before)

    def _possible_files_without_history(self, document: DesiredUnit) -> Iterator[Unreadable]:
        """Yield the files that may declare a unit which the history lacks, as after a rollback or a force push."""
        unit = document.unit
        recorded_commit = document.source_commit
        declaration = self._recorded_declaration(document)
        if declaration is None:
            # Nothing shows where the unit was declared, so any file that nyl cannot read may hold it.
            yield from self._files.encoded_since(None, unit.kind, unit.name)
            for link in self._files.links:
                declares = self._link_declares(link, unit)
                if declares or declares is None:
                    yield link
            return
        # Treat the recorded commit as the last declaration, and this commit as its removal. In a rollback, however,
        # this commit is the older one, so the declaration cannot have moved into its files.
        is_rollback = self._history.merge_base(recorded_commit, self._commit) == self._commit
        removals = () if is_rollback else ((recorded_commit, self._commit),)
        yield from self._last_files_and_destinations(unit, Lineage({recorded_commit: declaration}, removals))

    def _encoded_destinations(
        self, unit: UnitIdentity, last: Declaration, before: CommitFiles, after: CommitFiles
    ) -> Iterator[Unreadable]:
        """Yield the encoded files that may hold a declaration which disappeared between two commits."""
        # For example, one commit deletes `db.yaml` and adds an encrypted `units.yaml`. The search starts only if such a
        # file appeared or grew between these commits. Otherwise each new secret would stop a teardown.
        if any(after.encoded_since(before, unit.kind, last.name)):
            # Later commits may have renamed, decoded or deleted those files.
            yield from self._files.encoded_since(before, unit.kind, last.name)

        # A file that was deleted in one commit may return, encrypted and under the same name, in a later one.
        files_with_same_name = self._files.namesakes(last.file)  # encoded files, in any directory
        if not files_with_same_name:
            return
        if self._deployed is None or not self._history.has_commit(self._deployed):
            return
        for encoded in self._files.encoded_since(self._files_at(self._deployed), unit.kind, last.name):
            if encoded.location.file in files_with_same_name:
                yield encoded

    def _linked_destinations(self, unit: UnitIdentity, last: Declaration, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield the links that a declaration may have moved behind since `before`."""
        for link in self._files.links:
            declares = self._link_declares(link, unit)
            if declares is None:  # the link's content is unavailable
                is_possible = self._may_replace_file(link, last.file, before)
            else:
                is_possible = declares and self._may_have_changed(link, before)
            if is_possible:
                yield link

    def _may_replace_file(self, link: Unreadable, file: str, before: CommitFiles) -> bool:
        """Return whether a link whose content is unavailable may have taken the place of a file or its directory."""
        path = link.location.file
        # An old submodule that CI does not check out would otherwise stop every teardown.
        if path in before.listing:
            return False
        is_directory_gone = not any(self._files.listing.under(posixpath.dirname(file)))
        return path.endswith(SUFFIXES) or is_directory_gone

    def _may_have_changed(self, link: Unreadable, before: CommitFiles) -> bool:
        """Return whether the content behind a link may differ from that in `before`."""
        # A submodule's entry names its commit, but a symlink's only names a path.
        if link.cause is UnreadableCause.SYMLINK:
            return True
        path = link.location.file
        return before.listing.find(path) != self._files.listing[path]

    def _skipped_groups(self) -> Iterator[Unreadable]:
        """Yield the skipped documents that resemble a group."""
        for skipped in self._files.project.unreadable():
            if _GROUP in skipped.kinds:
                yield skipped

    def _unreadable_groups(self, document: DesiredUnit) -> Iterator[Unreadable]:
        """Yield the unreadable files that may declare a group of the deployed commit or of the recorded commit."""
        for commit in dict.fromkeys((self._deployed, document.source_commit)):
            if commit is not None and self._history.has_commit(commit):
                yield from self._groups_unreadable_since(self._files_at(commit))

    def _groups_unreadable_since(self, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield the files that may still declare a group which applied to the environment in `before`.

        A group that becomes unreadable takes its selector and its values with it, so its units seem to leave.
        """
        environment = before.project.environments.get(self._environment.name, self._environment)
        for name, group in before.project.groups.items():
            has_applied = group.match_labels.items() <= environment.labels.items()
            is_still_readable = name in self._files.project.groups
            if is_still_readable or not has_applied:
                continue
            for skipped in self._skipped_groups():
                if name in skipped.names:
                    yield skipped
            yield from self._if_unreadable(group.location.file, before)
            yield from self._files.filtered_declarations(_GROUP, name)
            # The recorded commit can be much older, and every secret that was added since would count.
            if before.commit == self._deployed:
                yield from self._files.encoded_since(before, _GROUP, name)

    def _link_declares(self, link: Unreadable, unit: UnitIdentity) -> bool | None:
        """Return whether a document behind a link may declare the unit, or None if the content is unavailable."""
        documents = self._documents_behind(link)
        if documents is None:
            return None
        return any(self._may_declare(document, unit) for document in documents)

    def _may_declare(self, found: Unreadable, unit: UnitIdentity) -> bool:
        return found.may_declare(unit.api_version, unit.kind, unit.name) and found.may_belong_to(self._environment)

    def _unreadable_error(self, unit: str, found: Unreadable) -> NylError:
        code = Code.KIND_UNKNOWN
        relation = "may depend on this document"
        fix = found.fix
        if found.is_opaque:  # only the file's path is known
            code = Code.DECLARATION_UNREADABLE
            relation = "may be declared or selected here"
            fix += f"; to remove the unit instead, {_DISABLE}"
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
            f"run `git fetch --unshallow`, or {_DISABLE}",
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
            f"{_DISABLE}, with labels that {environment} selects and the intended `deletionPolicy`",
            environment=environment,
            unit=unit,
            location=Location(file),
        )

    def _unknown_policy(self, unit: str) -> str:
        return f"Cannot determine the deletionPolicy of unit {unit} of {self._environment.name}"
