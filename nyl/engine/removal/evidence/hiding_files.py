"""Find the files that nyl cannot read, and that may still declare a unit which seems to be removed.

    The declaring commit   has `db` in `db.yaml`
    The removing commit    deletes `db.yaml`, and adds an encrypted `units.yaml`
    The current commit     is the one whose files are searched

nyl no longer finds `db`, but must not tear it down, because `units.yaml` may declare it. `find` yields such files. It
also yields the files that may hide a *group*, an EnvironmentGroup without which `db` is not selected or not enabled.
There are three kinds of unreadable files:

    skipped   is invalid
    encoded   is encrypted, or stored by a Git filter
    link      is a symlink or a submodule

Most projects have encrypted secrets that declare no unit. An encoded file is therefore a *suspect* only if, since an
earlier commit, it was added or has grown by enough to contain a declaration. If the checkout has the file in decoded
form, it is a suspect only if its text mentions `db`.

A `Lineage` is the result of searching the history for `db`. `newest` has its last declaration on each merged branch, by
declaring commit, and `removals` has the pairs of a declaring and a removing commit.
"""

import posixpath
from collections.abc import Callable, Iterator
from functools import cache

from nyl.engine.prepare.environments.declaration_checks import CommitFiles, documents_behind
from nyl.engine.prepare.history.declaration_history import DeclarationHistory
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.removal.lineage import Declaration, Lineage
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import Environment
from nyl.project.unreadable import Unreadable, UnreadableCause
from nyl.state.model.documents import DesiredUnit, UnitIdentity

_GROUP = "EnvironmentGroup"


class UnreadableFiles:
    """Searches the files of `commit`, the current commit.

    `deployed` is the commit of the environment's last reconcile, if it had one. `files_at` lists a commit's files.
    """

    def __init__(
        self,
        workspace: Workspace,
        environment: Environment,
        history: DeclarationHistory,
        files_at: Callable[[str], CommitFiles],
        commit: str,
        deployed: str | None,
    ) -> None:
        self._environment = environment
        self._history = history
        self._files_at = files_at
        self._commit = commit
        self._deployed = deployed
        self._current_files = files_at(commit)
        self._documents_behind = cache(lambda link: documents_behind(link, self._current_files.project, workspace.root))

    def find(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the unreadable files that may explain why a unit seems to be deleted, deselected or disabled."""
        declaration = lineage.newest.get(self._commit)
        if declaration is None:  # The commit seems to have deleted the unit.
            yield from self._unreadable_declarations(document, lineage)
            yield from self._files_hiding_groups(document)
        elif not declaration.selected:  # The environment's selector does not match the unit's labels.
            yield from self._unreadable_recorded_file(document, declaration)
            yield from self._files_hiding_groups(document)
        else:  # The unit is selected, but seems to be disabled. Any invalid group may be the cause.
            yield from self._skipped_groups()
            # An encoded or linked group matters only if the spec has template tags, which may read the group's values.
            if declaration.templated:
                yield from self._files_hiding_groups(document)

    def _unreadable_declarations(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the documents and files that may declare a unit which has no readable declaration in the commit."""
        unit = document.unit
        # `foreign=True` includes the documents of unknown API groups, which may be units whose driver is missing.
        for skipped in self._current_files.project.unreadable(foreign=True):
            if self._may_declare(skipped, unit):
                yield skipped
        if lineage.newest:
            yield from self._former_and_new_files(unit, lineage)
        else:
            yield from self._possible_files_without_history(document)
        yield from self._current_files.decoded_files_mentioning(unit.kind, unit.name)

    def _former_and_new_files(self, unit: UnitIdentity, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the unreadable files that last declared a unit, and those that its declaration may have moved into."""
        for commit, declaration in lineage.newest.items():
            yield from self._if_unreadable(declaration.file, before=self._files_at(commit))
        for declaring_commit, removing_commit in lineage.removals:
            last = lineage.newest[declaring_commit]
            before = self._files_at(declaring_commit)
            yield from self._suspects_at_removal(unit, last, before, after=self._files_at(removing_commit))
            yield from self._suspects_with_same_name(unit, last)
            yield from self._links_hiding_unit(unit, last, before)

    def _possible_files_without_history(self, document: DesiredUnit) -> Iterator[Unreadable]:
        """Yield the files that may declare a unit which the history lacks, as after a rollback or a force push."""
        unit = document.unit
        recorded_commit = document.source_commit  # the commit that last changed this unit in nyl's state
        declaration = self._recorded_declaration(document)
        if declaration is None:
            # Nothing shows where the unit was declared, so any file that nyl cannot read may contain it.
            yield from self._current_files.suspects_since(before=None, kind=unit.kind, name=unit.name)
            for link in self._current_files.links:
                declares = self._link_declares(link, unit)
                if declares or declares is None:  # None if the link's content is unavailable
                    yield link
            return
        # Treat the recorded commit as the declaring commit, and the current one as the removing commit. In a rollback,
        # the current commit is the older of the two, so there is no removal in which the declaration could have moved.
        is_rollback = self._history.merge_base(recorded_commit, self._commit) == self._commit
        removals = () if is_rollback else ((recorded_commit, self._commit),)
        yield from self._former_and_new_files(unit, Lineage({recorded_commit: declaration}, removals))

    def _suspects_at_removal(
        self, unit: UnitIdentity, last: Declaration, before: CommitFiles, after: CommitFiles
    ) -> Iterator[Unreadable]:
        """Yield the suspects since the declaring commit (`before`), if the removing commit (`after`) had any."""
        # If the removing commit had no suspects, it really removed `db`. A later secret must not stop the teardown.
        if not any(after.suspects_since(before, unit.kind, last.name)):
            return
        # `units.yaml` may have been renamed, decoded or deleted since, so report the suspects of the current commit.
        yield from self._current_files.suspects_since(before, unit.kind, last.name)

    def _suspects_with_same_name(self, unit: UnitIdentity, last: Declaration) -> Iterator[Unreadable]:
        """Yield the suspects since the last reconcile that are named `db.yaml`, which may be restored but encrypted."""
        files_with_same_name = self._current_files.namesakes(last.file)  # encoded files, in any directory
        if not files_with_same_name:
            return
        if self._deployed is None or not self._history.has_commit(self._deployed):
            return
        for encoded in self._current_files.suspects_since(self._files_at(self._deployed), unit.kind, last.name):
            if encoded.location.file in files_with_same_name:
                yield encoded

    def _links_hiding_unit(self, unit: UnitIdentity, last: Declaration, declaring: CommitFiles) -> Iterator[Unreadable]:
        for link in self._current_files.links:
            declares = self._link_declares(link, unit)
            if declares is None:  # the link's content is unavailable
                is_possible = self._may_replace_file(link, last.file, declaring)
            else:
                is_possible = declares and self._may_have_changed(link, declaring)
            if is_possible:
                yield link

    def _may_replace_file(self, link: Unreadable, file: str, before: CommitFiles) -> bool:
        """Return whether a link whose content is unavailable may have taken the place of a file or its directory."""
        path = link.location.file
        # If the link already existed, ignore it, so that a submodule which CI lacks does not stop every teardown.
        if path in before.listing:
            return False
        # For example, a submodule has replaced `units/`, or a symlink `all.yaml` has replaced `units/db.yaml`.
        is_directory_gone = not any(self._current_files.listing.under(posixpath.dirname(file)))
        is_named_like_resource_file = path.endswith(SUFFIXES)
        return is_named_like_resource_file or is_directory_gone

    def _may_have_changed(self, link: Unreadable, before: CommitFiles) -> bool:
        # Git stores only a symlink's target path, which does not show whether the target's content has changed.
        if link.cause is UnreadableCause.SYMLINK:
            return True
        path = link.location.file
        return before.listing.find(path) != self._current_files.listing[path]

    def _link_declares(self, link: Unreadable, unit: UnitIdentity) -> bool | None:
        """Return whether a document behind a link may declare the unit, or None if the content is unavailable."""
        documents = self._documents_behind(link)
        if documents is None:
            return None
        return any(self._may_declare(document, unit) for document in documents)

    def _unreadable_recorded_file(self, document: DesiredUnit, deselected: Declaration) -> Iterator[Unreadable]:
        """Yield the file from which a deselected unit was deployed, if that file is now unreadable."""
        recorded = self._recorded_declaration(document)
        if recorded is None or recorded.file == deselected.file:
            return
        # Suppose that `prod/db.yaml` is now encrypted, and `dev/db.yaml` declares another `db` for dev. nyl sees only
        # the second file, so prod seems to have deselected its unit.
        yield from self._if_unreadable(recorded.file, before=self._files_at(document.source_commit))

    def _skipped_groups(self) -> Iterator[Unreadable]:
        for skipped in self._current_files.project.unreadable():
            if _GROUP in skipped.kinds:
                yield skipped

    def _files_hiding_groups(self, document: DesiredUnit) -> Iterator[Unreadable]:
        """Yield the unreadable files that may hide a group of the last reconcile, or of the unit's recorded commit."""
        for commit in dict.fromkeys((self._deployed, document.source_commit)):
            if commit is not None and self._history.has_commit(commit):
                yield from self._files_hiding_groups_of(self._files_at(commit))

    def _files_hiding_groups_of(self, earlier: CommitFiles) -> Iterator[Unreadable]:
        """Yield the files that may still declare a group which applied to the environment in the `earlier` commit."""
        environment = earlier.project.environments.get(self._environment.name, self._environment)
        for name, group in earlier.project.groups.items():
            has_applied = group.match_labels.items() <= environment.labels.items()
            is_still_readable = name in self._current_files.project.groups
            if is_still_readable or not has_applied:
                continue
            for skipped in self._skipped_groups():
                if name in skipped.names:
                    yield skipped
            yield from self._if_unreadable(group.location.file, earlier)
            yield from self._current_files.decoded_files_mentioning(_GROUP, name)
            # The group may also have moved into a suspect. Search for suspects only since the last reconcile, because
            # the unit's recorded commit can be so old that many unrelated secrets would stop the teardown.
            if earlier.commit == self._deployed:
                yield from self._current_files.suspects_since(earlier, _GROUP, name)

    def _if_unreadable(self, file: str, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield a file that had a declaration in `before`, if the file has become invalid, encoded or a link since."""
        unreadable = self._current_files.unreadable(file, before)
        if unreadable is not None:
            yield unreadable

    def _recorded_declaration(self, document: DesiredUnit) -> Declaration | None:
        """Return the unit's declaration in the commit that last changed it in nyl's state, if that is available."""
        if not self._history.has_commit(document.source_commit):
            return None
        return self._history.selected(document.unit, document.source_commit)

    def _may_declare(self, found: Unreadable, unit: UnitIdentity) -> bool:
        return found.may_declare(unit.api_version, unit.kind, unit.name) and found.may_belong_to(self._environment)
