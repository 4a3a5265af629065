"""Require evidence in the source before a recorded unit leaves.

Its declaration must be readable or provably gone, and its newest deletion policy applies.
"""

import posixpath
from collections.abc import Iterable, Iterator
from functools import cache, partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.declaration_checks import CommitFiles, documents_behind
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import as_squashed, confirm_reachable, decide_source, newer_tips
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.ancestry import kept_warning
from nyl.engine.rules.attempts import may_exist
from nyl.engine.rules.decision import forward_only_commit
from nyl.engine.rules.declarations import Declaration, Lineage, RecordedKinds, decide_policy, follows_source, policy_of
from nyl.engine.rules.ledger import Ledger
from nyl.engine.run.forks import Forks
from nyl.engine.run.twins import surviving_twins
from nyl.git.history import search_history
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.project.unreadable import Cause, Unreadable
from nyl.state.model.documents import DesiredUnit, UnitIdentity
from nyl.state.model.snapshot import former_names

_GROUP = "EnvironmentGroup"
_DISABLE = "declare it in a plain file with `enabled: false` and no template tags"


def check_removals(
    prepared: PreparedEnvironment, ledger: Ledger, workspace: Workspace, forks: Forks | None = None
) -> tuple[Diagnostic, ...]:
    """Give each leaving unit in the ledger the deletion policy of its newest declaration.

    With `forks`, retain the units whose teardown the source commit does not ask for, and return a warning for each.
    Raises the errors of `deletion_policies`.
    """
    owned, kinds = prepared.kinds, RecordedKinds(workspace.recorded_driver)
    leaving = {
        name: document
        for name, document in ledger.recorded.items()
        if owned.get(name) != (document.unit.api_version, document.unit.kind)
        and follows_source(document)
        and not ledger.is_held(name)
    }
    if not leaving:
        return ()
    record, warnings = ledger.snapshot.environment_record, []
    deployed = record.source_commit if record else None
    # A squash merge drops a Retain that only a branch's intermediate commits declare.
    commit = as_squashed(workspace, prepared.source)
    policies = deletion_policies(workspace, prepared.environment, commit, leaving.values(), deployed)
    if prepared.source.override is not None and workspace.head not in (None, prepared.source.commit):
        policies |= _retained_in_checkout(workspace, prepared.environment, leaving.values())
    for name, document in leaving.items():
        destroys = policies[name] is DeletionPolicy.TEARDOWN and kinds.tears_down(document)
        exists = may_exist(document, ledger.observed_of(name))
        if (
            forks
            and destroys
            and exists
            and (warning := _unrequested_teardown(prepared, ledger, forks, kinds, document))
        ):
            policies[name] = DeletionPolicy.RETAIN
            warnings.append(warning)
        if (updated := kinds.with_policy(document, policies[name])) != document:
            ledger.desired[name] = updated
    return tuple(warnings)


class RemovalEvidence:
    """Examines one commit for one environment. `deployed` is the environment's last reconciled commit."""

    def __init__(self, workspace: Workspace, environment: Environment, commit: str, deployed: str | None) -> None:
        self._environment = environment
        self._commit = commit
        self._deployed = deployed
        self._kinds = RecordedKinds(workspace.recorded_driver)
        self._history = DeclarationHistory(workspace, environment)
        self._at = cache(partial(CommitFiles, workspace))
        self._now = self._at(commit)
        self._behind = cache(lambda link: documents_behind(link, self._now.project, workspace.root))

    def policy(self, document: DesiredUnit) -> DeletionPolicy:
        """Return a recorded unit's deletion policy. Raises the errors of `deletion_policies`."""
        unit, recorded = document.unit, policy_of(document.resolved_spec)
        lineage = self._history.lineage(unit, self._commit)
        if lineage is None and self._kinds.tears_down(document):
            raise self._unknown_policy_error(unit.name, None)
        found = next(self._unreadable(document, lineage or Lineage()), None)
        if found is not None:
            raise self._unreadable_error(unit.name, found)
        policy = None
        if lineage is not None:
            newest = {commit: declaration.policy for commit, declaration in lineage.newest.items()}
            inherited = partial(self._history.inherited, unit)
            policy = decide_policy(newest, [(document.source_commit, recorded)], inherited)
        if self._is_retained_under_former_name(document):
            return DeletionPolicy.RETAIN
        if policy is None and self._kinds.tears_down(document):
            raise self._unknown_policy_error(unit.name, lineage)
        return policy or recorded

    def _is_retained_under_former_name(self, document: DesiredUnit) -> bool:
        """Check the declarations that a reverted rename restored. Raises if one of them is unreadable."""
        for name in former_names(document):
            unit = replace(document.unit, name=name)
            lineage = self._history.lineage(unit, self._commit) or Lineage()
            for commit, declaration in lineage.newest.items():
                # A name that the recorded commit also declares belongs to another unit.
                if declaration.name != name or self._recorded(replace(document, unit=unit)):
                    continue
                if self._history.merge_base(document.source_commit, commit) == commit:
                    continue  # it precedes the rename
                if found := self._now.unreadable(declaration.file, self._at(commit)):
                    raise self._unreadable_error(document.unit.name, found)
                if declaration.policy is DeletionPolicy.RETAIN:
                    return True
            if found := next(self._now.filtered_declarations(unit.kind, name), None):
                raise self._unreadable_error(document.unit.name, found)
        return False

    def _unreadable(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        """Yield the documents and files that may declare the unit, or a group that selects or enables it."""
        unit, project = document.unit, self._now.project
        current = lineage.newest.get(self._commit)
        if current is not None and current.selected:
            yield from (skipped for skipped in project.unreadable() if _GROUP in skipped.kinds)
            if not current.templated:
                return
        if current is None:
            yield from (skipped for skipped in project.unreadable(foreign=True) if self._matches(skipped, unit))
            yield from self._unit_files(document, lineage)
            yield from self._now.filtered_declarations(unit.kind, unit.name)
        elif not current.selected and (recorded := self._recorded(document)) and recorded.file != current.file:
            # The deselected document may be another environment's new unit.
            yield from filter(None, [self._now.unreadable(recorded.file, self._at(document.source_commit))])
        for commit in dict.fromkeys((self._deployed, document.source_commit)):
            if commit is not None and self._history.has_commit(commit):
                yield from self._group_files(self._at(commit))

    def _recorded(self, document: DesiredUnit) -> Declaration | None:
        """Return the unit's declaration in its recorded commit, if that is available."""
        commit = document.source_commit
        return self._history.selected(document.unit, commit) if self._history.has_commit(commit) else None

    def _unit_files(self, document: DesiredUnit, lineage: Lineage) -> Iterator[Unreadable]:
        unit, newest, removals = document.unit, lineage.newest, lineage.removals
        if not newest:
            # The commit's history lacks the unit, as after a rollback or a force push.
            recorded, declaration = document.source_commit, self._recorded(document)
            if declaration is None:
                yield from self._now.encoded_since(None, unit.kind, unit.name)
                yield from (link for link in self._now.links if self._link_declares(link, unit) is not False)
                return
            is_rollback = self._history.merge_base(recorded, self._commit) == self._commit
            newest, removals = {recorded: declaration}, () if is_rollback else ((recorded, self._commit),)
        for commit, declaration in newest.items():
            if found := self._now.unreadable(declaration.file, self._at(commit)):
                yield found
        for commit, child in removals:
            yield from self._destinations(unit, newest[commit], self._at(commit), self._at(child))

    def _destinations(
        self, unit: UnitIdentity, last: Declaration, before: CommitFiles, after: CommitFiles
    ) -> Iterator[Unreadable]:
        """Yield the unreadable files and links that the declaration may have moved into between two commits."""
        now, deployed = self._now, self._deployed
        if any(after.encoded_since(before, unit.kind, last.name)):
            # Later commits may have renamed, decoded or deleted those files.
            yield from now.encoded_since(before, unit.kind, last.name)
        namesakes = now.namesakes(last.file)
        if namesakes and deployed is not None and self._history.has_commit(deployed):
            copies = now.encoded_since(self._at(deployed), unit.kind, last.name)
            yield from (copy for copy in copies if copy.location.file in namesakes)
        is_directory_gone = not any(now.listing.under(posixpath.dirname(last.file)))
        for link in now.links:
            path, declares = link.location.file, self._link_declares(link, unit)
            if declares is None:
                is_possible = path not in before.listing and (path.endswith(SUFFIXES) or is_directory_gone)
            else:
                has_changed = link.cause is Cause.SYMLINK or before.listing.find(path) != now.listing[path]
                is_possible = declares and has_changed
            if is_possible:
                yield link

    def _group_files(self, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield the files that may still declare a group which applied to the environment in `before`."""
        now, labels = self._now, before.project.environments.get(self._environment.name, self._environment).labels
        for name, group in before.project.groups.items():
            if name in now.project.groups or not group.match_labels.items() <= labels.items():
                continue
            yield from (each for each in now.project.unreadable() if _GROUP in each.kinds and name in each.names)
            if found := now.unreadable(group.location.file, before):
                yield found
            yield from now.filtered_declarations(_GROUP, name)
            if before.commit == self._deployed:
                yield from now.encoded_since(before, _GROUP, name)

    def _link_declares(self, link: Unreadable, unit: UnitIdentity) -> bool | None:
        documents = self._behind(link)
        return None if documents is None else any(self._matches(document, unit) for document in documents)

    def _matches(self, found: Unreadable, unit: UnitIdentity) -> bool:
        return found.may_declare(unit.api_version, unit.kind, unit.name) and found.may_belong_to(self._environment)

    def _unreadable_error(self, unit: str, found: Unreadable) -> NylError:
        code, relation, fix = Code.KIND_UNKNOWN, "may depend on this document", found.fix
        if found.is_opaque:
            code, relation = Code.DECLARATION_UNREADABLE, "may be declared or selected here"
            fix += f"; to remove the unit instead, {_DISABLE}"
        elif unit in found.names:
            relation = "is declared"
            fix += "; to remove the unit, delete its declaration"
        environment = self._environment.name
        message = f"{found.location}: unit {unit} of {environment} {relation}, but {found.problem}."
        return NylError(code, message, fix, environment=environment, unit=unit, location=found.location)

    def _unknown_policy_error(self, unit: str, lineage: Lineage | None) -> NylError:
        environment = self._environment.name
        start = f"Cannot determine the deletionPolicy of unit {unit} of {environment}"
        if lineage is None:
            message = f"{start}: this shallow clone lacks the history of commit {self._commit[:12]}."
            fix = f"run `git fetch --unshallow`, or {_DISABLE}"
            return NylError(Code.SOURCE_MISSING, message, fix, environment=environment, unit=unit)
        commit, file = next((commit, each.file) for commit, each in lineage.newest.items() if each.policy is None)
        return NylError(
            Code.DECLARATION_UNREADABLE,
            f"{start}: its newest declaration, {file} in commit {commit[:12]}, is invalid in this environment.",
            f"{_DISABLE}, with labels that {environment} selects and the intended `deletionPolicy`",
            environment=environment,
            unit=unit,
            location=Location(file),
        )


def check_decommission(
    workspace: Workspace, environment: Environment, ledger: Ledger, kinds: RecordedKinds, override: str | None = None
) -> None:
    """Read the deletion policies and the twins for `nyl teardown --all`, from the commit that a reconcile would use.

    Its branch's tip and the last reconciled commit also count, so an outdated checkout or an unmerged branch cannot
    remove Retain. Raises the errors of `deletion_policies`.
    """
    record = ledger.snapshot.environment_record
    documents = [each for each in ledger.recorded.values() if follows_source(each) and kinds.tears_down(each)]
    if not documents:
        return
    remote, deployed = SourceRemote(workspace), record.source_commit if record else None
    commit, is_allowed = _selected_commit(workspace, environment, ledger, override)
    commits = [commit] if commit and remote.has_commit(commit) else []
    is_pinned = environment.source.commit is not None or environment.source.promotion_path is not None
    if commits and is_allowed and not (override or is_pinned or environment.allow_unprotected_source):
        commits += newer_tips(remote, environment, commits[0], ledger.snapshot.lease_commit)
    if deployed and deployed != commit and remote.has_commit(deployed):
        is_contained = is_allowed and any(search_history(remote.refs, deployed, [tip]) for tip in commits)
        commits += [] if is_contained else [deployed]
    decided = [deletion_policies(workspace, environment, each, documents, deployed) for each in commits]
    for document in documents:
        found = {each[document.unit.name] for each in decided}
        if not is_allowed:
            found.add(policy_of(document.resolved_spec))
        if found and document.unit.uid is not None:
            policy = DeletionPolicy.RETAIN if DeletionPolicy.RETAIN in found else found.pop()
            kinds.policies[document.unit.uid] = policy
    ledger.look_alikes = surviving_twins(workspace, ledger, kinds, commits)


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
    undecided = list(filter(follows_source, documents))
    if not undecided:
        return {}

    evidence = RemovalEvidence(workspace, environment, commit, deployed)
    policies, problems = {}, Problems()
    for document in undecided:
        try:
            policies[document.unit.name] = evidence.policy(document)
        except NylError as error:
            if error.diagnostic.unit is None:
                raise
            problems.add(error)
    problems.raise_any()
    return policies


def _unrequested_teardown(
    prepared: PreparedEnvironment, ledger: Ledger, forks: Forks, kinds: RecordedKinds, document: DesiredUnit
) -> Diagnostic | None:
    """Return a warning if the source commit does not ask for a leaving unit's teardown."""
    name, source, record = document.unit.name, prepared.source.commit, ledger.snapshot.environment_record
    recorded = document.source_commit
    if record is not None and name in record.ownership and document.deletion is None:
        # The unit's own commit is that of its last change, and may precede a removal that was reverted.
        recorded = record.source_commit
    elif record is not None and record.source_commit == source and document.deletion is not None:
        return None  # A run at this commit has decided, and deciding again would deepen a shallow clone.
    floor = forward_only_commit({}, document, ledger.observed_of(name), kinds.driver_of(document.unit))
    is_kept = forks.keeps(document, recorded, is_forward_only=floor is not None)
    return kept_warning(prepared.name, name, source, recorded) if is_kept else None


def _retained_in_checkout(
    workspace: Workspace, environment: Environment, documents: Iterable[DesiredUnit]
) -> dict[str, DeletionPolicy]:
    """Return the units for which HEAD declares Retain. Adding it before a rollback with --source must protect them."""

    history, head = DeclarationHistory(workspace, environment), str(workspace.head)
    found = {each.unit.name: history.selected(each.unit, head) for each in documents}
    return {name: each.policy for name, each in found.items() if each and each.policy is DeletionPolicy.RETAIN}


def _selected_commit(
    workspace: Workspace, environment: Environment, ledger: Ledger, override: str | None
) -> tuple[str | None, bool]:
    """Return the environment's source commit, if it still has one, and whether a reconcile may run from it."""
    if override is None and environment.source.promotion_path is not None:
        promotion = ledger.snapshot.promotions.get(environment.source.promotion_path)
        return promotion.source_commit if promotion else None, True
    try:
        commit = decide_source(workspace, environment, override).commit
        confirm_reachable(workspace, environment)
    except NylError as error:
        if error.diagnostic.code not in (Code.SOURCE_MISSING, Code.SOURCE_UNREACHABLE):
            raise
        return override or (None if environment.source.revision else workspace.head), False
    return commit, True
