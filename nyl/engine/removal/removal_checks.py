"""Require evidence in the source before a recorded unit leaves.

Its declaration must be readable or provably gone, and its newest deletion policy applies.
"""

import posixpath
from collections.abc import Collection, Iterable, Iterator
from functools import cache, partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.prepare.declaration_checks import CommitFiles, documents_behind
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import allowed_tips, as_squashed, confirm_reachable, decide_source, newer_tips
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.twins import surviving_twins
from nyl.engine.resolution.forks import Forks
from nyl.engine.rules.ancestry import kept_warning
from nyl.engine.rules.attempts import may_exist
from nyl.engine.rules.decision import forward_only_commit
from nyl.engine.rules.declarations import (
    Declaration,
    Lineage,
    RecordedKinds,
    decide_policy,
    follows_source,
    policy_of,
    spared_since,
)
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import is_tombstone, mark_retained
from nyl.git.history import is_known_ancestor, search_history
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.project.unreadable import Cause, Unreadable
from nyl.state.model.documents import DesiredUnit, LifecycleState, UnitIdentity
from nyl.state.model.snapshot import former_names

_GROUP = "EnvironmentGroup"
_DISABLE = "declare it in a plain file with `enabled: false` and no template tags"


def check_removals(
    prepared: PreparedEnvironment, ledger: Ledger, workspace: Workspace, forks: Forks | None = None
) -> tuple[Diagnostic, ...]:
    """Give each leaving unit in the ledger the deletion policy of its newest declaration.

    With `forks`, spare the units that the source commit merely lacks, and return the warnings about them. They become
    tombstones with an unchanged policy, until a commit declares or removes them. Raises the errors of
    `deletion_policies`.
    """
    leaving = _leaving_units(prepared, ledger, forks)
    if not leaving:
        return ()
    kinds = RecordedKinds(workspace.recorded_driver)
    policies = _newest_policies(workspace, prepared, ledger, leaving.values())
    warnings = []
    for name, document in leaving.items():
        updated = kinds.with_policy(document, policies[name])
        since = forks and _merely_lacked(prepared, ledger, forks, kinds, updated)
        if since:
            updated = mark_retained(updated, since)
        # Without a teardown there is nothing to decide, and a unit of another kind releases the tombstone at once.
        if since and kinds.tears_down(document) and name not in prepared.kinds:
            warnings.append(kept_warning(prepared.name, name, prepared.source.commit, since))
        if updated != ledger.desired_of(name):
            ledger.desired[name] = updated
    ledger.rolled_back = _declared_in_checkout(workspace, prepared, leaving.values())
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
        unit = document.unit
        recorded = policy_of(document.resolved_spec)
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
        unit = document.unit
        project = self._now.project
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
        unit = document.unit
        newest = lineage.newest
        removals = lineage.removals
        if not newest:
            # The commit's history lacks the unit, as after a rollback or a force push.
            recorded = document.source_commit
            declaration = self._recorded(document)
            if declaration is None:
                yield from self._now.encoded_since(None, unit.kind, unit.name)
                yield from (link for link in self._now.links if self._link_declares(link, unit) is not False)
                return
            is_rollback = self._history.merge_base(recorded, self._commit) == self._commit
            newest = {recorded: declaration}
            removals = () if is_rollback else ((recorded, self._commit),)
        for commit, declaration in newest.items():
            if found := self._now.unreadable(declaration.file, self._at(commit)):
                yield found
        for commit, child in removals:
            yield from self._destinations(unit, newest[commit], self._at(commit), self._at(child))

    def _destinations(
        self, unit: UnitIdentity, last: Declaration, before: CommitFiles, after: CommitFiles
    ) -> Iterator[Unreadable]:
        """Yield the unreadable files and links that the declaration may have moved into between two commits."""
        now = self._now
        deployed = self._deployed
        if any(after.encoded_since(before, unit.kind, last.name)):
            # Later commits may have renamed, decoded or deleted those files.
            yield from now.encoded_since(before, unit.kind, last.name)
        namesakes = now.namesakes(last.file)
        if namesakes and deployed is not None and self._history.has_commit(deployed):
            copies = now.encoded_since(self._at(deployed), unit.kind, last.name)
            yield from (copy for copy in copies if copy.location.file in namesakes)
        is_directory_gone = not any(now.listing.under(posixpath.dirname(last.file)))
        for link in now.links:
            path = link.location.file
            declares = self._link_declares(link, unit)
            if declares is None:
                is_possible = path not in before.listing and (path.endswith(SUFFIXES) or is_directory_gone)
            else:
                has_changed = link.cause is Cause.SYMLINK or before.listing.find(path) != now.listing[path]
                is_possible = declares and has_changed
            if is_possible:
                yield link

    def _group_files(self, before: CommitFiles) -> Iterator[Unreadable]:
        """Yield the files that may still declare a group which applied to the environment in `before`."""
        now = self._now
        labels = before.project.environments.get(self._environment.name, self._environment).labels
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
        code = Code.KIND_UNKNOWN
        relation = "may depend on this document"
        fix = found.fix
        if found.is_opaque:
            code = Code.DECLARATION_UNREADABLE
            relation = "may be declared or selected here"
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
    remote = SourceRemote(workspace)
    deployed = record.source_commit if record else None
    commit, is_allowed = _selected_commit(workspace, environment, ledger, override)
    commits = [commit] if commit and remote.has_commit(commit) else []
    if commits and is_allowed and not override:
        commits += _followed_tips(remote, environment, ledger, commits[0])
    if deployed and deployed != commit and remote.has_commit(deployed):
        is_contained = is_allowed and any(search_history(remote.refs, deployed, [tip]) for tip in commits)
        commits += [] if is_contained else [deployed]
    decided = [deletion_policies(workspace, environment, each, documents, deployed) for each in commits]
    retained = _retained_elsewhere(workspace, environment, commit, documents)
    for document in documents:
        found = {each[document.unit.name] for each in decided}
        if document.unit.name in retained:
            found.add(DeletionPolicy.RETAIN)
        if not is_allowed:
            found.add(policy_of(document.resolved_spec))
        if found and document.unit.uid is not None:
            policy = DeletionPolicy.RETAIN if DeletionPolicy.RETAIN in found else found.pop()
            kinds.policies[document.unit.uid] = policy
    ledger.look_alikes = surviving_twins(workspace, ledger, kinds, commits)


def current_commits(workspace: Workspace, environment: Environment, ledger: Ledger) -> list[str]:
    """Return the commits that are current for `nyl teardown`: the one that a reconcile would use, or its branch's tip.

    If no reconcile may run from the checkout, the last reconciled commit also counts. So does the checkout of a
    promoted environment, because a freeze need not have been promoted.
    """
    remote = SourceRemote(workspace)
    record = ledger.snapshot.environment_record
    commit, is_allowed = _selected_commit(workspace, environment, ledger, None)
    commits = [commit] if commit and remote.has_commit(commit) else []
    if environment.source.promotion_path and workspace.head and workspace.head not in commits:
        commits.append(workspace.head)
    if commits and is_allowed:
        return _followed_tips(remote, environment, ledger, commits[0]) or commits
    return commits + ([record.source_commit] if record and remote.has_commit(record.source_commit) else [])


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
    policies = {}
    problems = Problems()
    for document in undecided:
        try:
            policies[document.unit.name] = evidence.policy(document)
        except NylError as error:
            if error.diagnostic.unit is None:
                raise
            problems.add(error)
    problems.raise_any()
    return policies


def _leaving_units(prepared: PreparedEnvironment, ledger: Ledger, forks: Forks | None) -> dict[str, DesiredUnit]:
    """Return the units that the source commit lacks. A spared unit counts, as an active one, once it is removed."""
    leaving = {}
    for name, document in ledger.recorded.items():
        is_declared = prepared.kinds.get(name) == (document.unit.api_version, document.unit.kind)
        if is_declared or ledger.is_held(name) or not follows_source(document):
            continue
        since = spared_since(document)
        if since is None:
            leaving[name] = document
        elif forks and forks.removes(document, since):
            leaving[name] = replace(document, lifecycle=LifecycleState.ACTIVE)
    return leaving


def _newest_policies(
    workspace: Workspace, prepared: PreparedEnvironment, ledger: Ledger, documents: Collection[DesiredUnit]
) -> dict[str, DeletionPolicy]:
    """Return the policies of leaving units by name, from the source commit's history and from the checkout's."""
    record = ledger.snapshot.environment_record
    deployed = record.source_commit if record else None
    # A squash merge drops a Retain that only a branch's intermediate commits declare.
    commit = as_squashed(workspace, prepared.source)
    policies = deletion_policies(workspace, prepared.environment, commit, documents, deployed)
    retained = _retained_in_checkout(workspace, prepared.environment, _base_commit(prepared), documents)
    return policies | dict.fromkeys(retained, DeletionPolicy.RETAIN)


def _merely_lacked(
    prepared: PreparedEnvironment, ledger: Ledger, forks: Forks, kinds: RecordedKinds, document: DesiredUnit
) -> str | None:
    """Return the last deployed commit that declared a leaving unit, if the unit must be spared."""
    name = document.unit.name
    observed = ledger.observed_of(name)
    stored = ledger.desired_of(name)
    if stored is not None and is_tombstone(stored):
        return None  # It was spared before, and the source commit has removed it since.
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN or not may_exist(document, observed):
        return None
    record = ledger.snapshot.environment_record
    recorded = document.source_commit
    if record is not None and name in record.ownership and document.deletion is None:
        # The unit's own commit is that of its last change, and may precede a removal that was reverted.
        recorded = record.source_commit
    elif record is not None and record.source_commit == prepared.source.commit and document.deletion is not None:
        return None  # A run at this commit has decided, and deciding again would deepen a shallow clone.
    floor = forward_only_commit({}, document, observed, kinds.driver_of(document.unit))
    return recorded if forks.keeps(document, recorded, is_forward_only=floor is not None) else None


def _base_commit(prepared: PreparedEnvironment) -> str | None:
    """Return the source commit, or the commit that a snapshot of the working tree is based on."""
    source = prepared.source
    return source.snapshot.base if source.snapshot else source.commit


def _declared_in_checkout(
    workspace: Workspace, prepared: PreparedEnvironment, documents: Iterable[DesiredUnit]
) -> frozenset[str]:
    """Return the leaving units that HEAD enables, if the source commit does not contain HEAD."""
    head = workspace.head
    source = _base_commit(prepared)
    if head is None or source is None or head == source or is_known_ancestor(workspace.repository, head, source):
        return frozenset()
    history = DeclarationHistory(workspace, prepared.environment)
    found = (history.selected(each.unit, head) for each in documents)
    return frozenset(each.name for each in found if each and each.enabled)


def _retained_in_checkout(
    workspace: Workspace, environment: Environment, source: str | None, documents: Iterable[DesiredUnit]
) -> Iterator[str]:
    """Yield the units whose newest declaration up to HEAD has a Retain that `source` has not seen.

    A Retain that is merged before a rollback must protect its unit, although the older commit cannot contain it.
    """
    head = workspace.head
    if head is None or head == source:
        return
    history = DeclarationHistory(workspace, environment)
    for document in documents:
        lineage = history.lineage(document.unit, head) or Lineage()
        retaining = (commit for commit, each in lineage.newest.items() if each.policy is DeletionPolicy.RETAIN)
        # An outdated checkout may still have a Retain that the source commit's history removed on purpose.
        if any(source is None or not history.inherited(document.unit, commit, source) for commit in retaining):
            yield document.unit.name


def _retained_elsewhere(
    workspace: Workspace, environment: Environment, source: str | None, documents: Collection[DesiredUnit]
) -> set[str]:
    """Return the units that the checkout retains, and the spared ones that any ref of the environment retains."""
    retained = set(_retained_in_checkout(workspace, environment, source, documents))
    spared = [document.unit for document in documents if spared_since(document)]
    if not spared:
        return retained
    history = DeclarationHistory(workspace, environment)
    # The environment's source lacks a spared unit, so its newest declaration is on another branch.
    for tip in filter(workspace.has_project_at, allowed_tips(workspace, environment)):
        for unit in spared:
            declarations = history.under_any_name(unit, [unit.name], tip)
            if any(each.policy is DeletionPolicy.RETAIN for each in declarations):
                retained.add(unit.name)
    return retained


def _followed_tips(remote: SourceRemote, environment: Environment, ledger: Ledger, commit: str) -> list[str]:
    """Return the tips that are ahead of the source commit, if the environment follows a protected branch."""
    is_pinned = environment.source.commit is not None or environment.source.promotion_path is not None
    if is_pinned or environment.allow_unprotected_source:
        return []
    return list(newer_tips(remote, environment, commit, ledger.snapshot.lease_commit))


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
