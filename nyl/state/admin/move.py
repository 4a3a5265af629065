"""Copy a state and its history to another location, for `nyl state move`.

Suppose that dev's state moves to a separate repository. The caller takes the lease at the old location, the `source`.
`copy_state` then pushes one commit to each state ref of the `target`, with the source's tip as a parent. Finally, the
caller marks the source as moved. If the environment is renamed too, it calls `copy_renamed` instead.

A state has two "halves", desired and observed. Each usually has its own ref, but both can share one.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.git.partial_clones import hand_over
from nyl.git.updates import RefUpdate
from nyl.state.init import check_free, was_state_deleted
from nyl.state.model.commit_message import format_transition
from nyl.state.model.documents import StateRecord
from nyl.state.model.paths import DESIRED_ROLES, OBSERVED_ROLES, FileRole
from nyl.state.model.refs import RunRefKind
from nyl.state.model.snapshot import StateSnapshot, Transition
from nyl.state.storage import codec
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import lease_lost
from nyl.state.storage.push_errors import push_refused
from nyl.state.storage.writer import Committer, FileChanges, desired_files, observed_files, record_files


class MoveCommit(Struct, frozen=True):
    """The record, message and author of a state's first commit at its new location."""

    record: StateRecord
    message: str
    committer: Committer


class _Half(Struct, frozen=True):
    """The desired or observed half of a state: its target ref, source commit and file roles."""

    ref: str
    commit: str
    roles: frozenset[FileRole]


def copy_state(
    source: StateAccess, target: StateAccess, snapshot: StateSnapshot, arrival: MoveCommit
) -> dict[str, str]:
    """Copy a state with its history and evidence refs to `target`, and return the target's state tips.

    `snapshot` must have been read under the source's lease, and `arrival` describes the new commits. The target may
    have no state, a mirror of the source, which is replaced, or an interrupted attempt's copy, which is returned.

    Raises NYL-STATE-EXISTS if the target has another state or is the source itself, NYL-LEASE-LOST if the source has
    lost the lease that distinguishes it from the target, and NYL-PUSH-REFUSED.
    """
    _check_distinct(source, target, snapshot)
    fetched = target.fetch_tips()
    refs = target.refs
    source.fetch_history(snapshot.desired_commit, snapshot.observed_commit)
    target.fetch_history(*fetched.state)
    is_mirror = _is_mirror(source, target, fetched, snapshot)
    if not is_mirror:
        if _is_already_copied(target, fetched, snapshot):
            return {ref: fetched.commits[ref] for ref in refs.state}
        check_free(target, fetched)  # Raises unless the refs can take a new state.
    # Evidence refs keep the checkpoints that an uncertain unit may need.
    evidence = {refs.evidence(run): ref.commit for run, ref in snapshot.evidence_refs.items()}
    for commit in dict.fromkeys((snapshot.desired_commit, snapshot.observed_commit, *evidence.values())):
        hand_over(commit, giver=source.repository, taker=target.repository)  # Copies the Git objects between clones.
    # A mirror's tips are already in the source's history, so the new commits need only the source's tips as parents.
    tips_to_build_on = {} if is_mirror else fetched.commits
    commits = _write_move_commits(source, target, tips_to_build_on, snapshot, arrival)
    updates = [RefUpdate(ref, commit, fetched.at(ref)) for ref, commit in commits.items()]
    updates += [RefUpdate(ref, commit, fetched.at(ref)) for ref, commit in evidence.items()]
    return _push(target, updates, commits)


def copy_renamed(
    source: StateAccess, target: StateAccess, snapshot: StateSnapshot, renamed: Transition, committer: Committer
) -> dict[str, str]:
    """Copy a state to `target` under a new environment name, and return the target's state tips.

    `renamed` has the documents with the new name. Evidence refs are not copied, so the caller must check that no unit
    needs one. Raises NYL-STATE-EXISTS if the copy would overwrite other results, NYL-LEASE-HELD and NYL-PUSH-REFUSED.
    """
    fetched = target.fetch_tips()
    paths = target.paths
    halves = _halves(target, snapshot)
    target.check_lease_available(fetched)
    source.fetch_history(snapshot.desired_commit, snapshot.observed_commit)
    files_by_ref = {ref: FileChanges() for ref in target.refs.state}
    desired, observed = halves
    rewritten = ((desired, desired_files(paths, renamed)), (observed, observed_files(paths, renamed, snapshot)))
    for half, rewritten_files in rewritten:
        hand_over(half.commit, giver=source.repository, taker=target.repository)
        # Copy every file, and then replace the rewritten documents and state.yaml.
        files_by_ref[half.ref] |= _files(source, target, half)
        files_by_ref[half.ref] |= rewritten_files | record_files(paths, renamed)
    message = format_transition(renamed.headline, renamed.summary, renamed.trailers)
    # Write one commit per ref. Its parents are the target's tip, if there is one, and the source's commits.
    commit_specs = []
    for ref, new_files in files_by_ref.items():
        tip = fetched.at(ref)
        old_paths = _replaceable_files(target, fetched, tip, new_files) if tip else []
        deletions: FileChanges = dict.fromkeys(old_paths, None)
        parents = _parents(tip, [half for half in halves if half.ref == ref])
        commit_specs.append(committer.spec(message, deletions | new_files, parents, from_nothing=tip is None))
    commits = dict(zip(files_by_ref, target.writer.write(commit_specs), strict=True))
    return _push(target, [RefUpdate(ref, commit, fetched.at(ref)) for ref, commit in commits.items()], commits)


def _replaceable_files(target: StateAccess, fetched: RefTips, tip: str, new_files: FileChanges) -> list[str]:
    """Return the paths of the target state's files at `tip`, which `new_files` may replace.

    That is allowed if the state was deleted or moved away, is empty, or is the copy from an interrupted attempt. Raises
    NYL-STATE-EXISTS for any other state, and for refs that never had this state and cannot take a new one.
    """
    record = target.documents.state_record(tip)
    paths = target.paths
    tree = {path: entry.oid for path, entry in target.documents.tree(tip).items() if paths.owns(path)}
    if record is None:  # There is no state.yaml.
        if not was_state_deleted(target, tip):
            check_free(target, fetched)
    elif record.moved is None:  # The state is active, so it must be empty or an earlier copy.
        contents = target.documents.contents(tree.values())
        # Apart from these two records, an empty state has no files, and an earlier copy has only `new_files`.
        compared_paths = tree.keys() - {paths.state, paths.environment}
        has_other_results = any(contents[tree[path]] != new_files.get(path) for path in compared_paths)
        name = target.refs.environment
        # A run ref can have results that the files do not show yet.
        if has_other_results or record.environment != name or fetched.of_runs(RunRefKind.RUNS):
            raise NylError(
                Code.STATE_EXISTS,
                f"The state of {record.environment} on {' and '.join(target.refs.state)} is already in use.",
                Sentence(
                    "check ",
                    command("status", name),
                    "; to merge two environments, declare both and move units with --unit",
                ),
                environment=name,
            )
    return list(tree)


def _push(target: StateAccess, updates: list[RefUpdate], commits: dict[str, str]) -> dict[str, str]:
    """Push the updates, and return `commits`, the new state tips. Raises NYL-PUSH-REFUSED."""
    result = target.push(updates, "moved state")
    if not result.accepted:
        # The push may have succeeded although its response was lost.
        tips_after_push = target.fetch_tips()
        if any(tips_after_push.at(ref) != commit for ref, commit in commits.items()):
            raise push_refused(target.refs, result, target.remote.description)
    target.seen.remember(commits)  # Lets later commands detect that a ref has lost these commits.
    return commits


def _check_distinct(source: StateAccess, target: StateAccess, snapshot: StateSnapshot) -> None:
    """Raise NYL-STATE-EXISTS if source and target are the same refs, possibly under different URLs.

    Marking the source as moved would then disable the only copy of the state. The caller has just taken the source's
    lease, so no earlier copy can have that lease commit: a target that has it is the source.

    This test is valid only while the source still has the lease. Otherwise, raise NYL-LEASE-LOST.
    """
    refs = target.refs
    lease_ref = source.refs.lease
    if set(refs.state).isdisjoint(source.refs.state):
        return
    target_has_lease = target.remote.list(lease_ref).get(lease_ref) == snapshot.lease_commit
    if target_has_lease:
        environment = refs.environment
        where = f"{' and '.join(refs.state)} of {target.remote.description}"
        raise NylError(
            Code.STATE_EXISTS,
            f"The state of {environment} is already at the destination: {where}.",
            f"set `spec.state` of Environment {environment} to the new location, then run the command again; if the "
            "destination mirrors this repository, stop the mirroring first",
            environment=environment,
        )
    # Query the source last: if it has the lease now, it also had it when the target did not.
    source_has_lease = source.remote.list(lease_ref).get(lease_ref) == snapshot.lease_commit
    if not source_has_lease:
        raise lease_lost(source.refs, snapshot.lease.run if snapshot.lease else "", saved=False)


def _is_mirror(source: StateAccess, target: StateAccess, fetched: RefTips, snapshot: StateSnapshot) -> bool:
    """Return whether the target is a current or outdated mirror: its tips are all in the source's history."""

    def is_contained(half: _Half) -> bool:
        tip = fetched.at(half.ref)
        if tip is None or source.repository.resolve(tip) is None:
            return False
        return source.seen.contains(half.commit, ancestor=tip)

    return all(map(is_contained, _halves(target, snapshot)))


def _is_already_copied(target: StateAccess, fetched: RefTips, snapshot: StateSnapshot) -> bool:
    """Return whether an earlier attempt has pushed the copy: the target has a state that descends from `snapshot`."""
    for half in _halves(target, snapshot):
        tip = fetched.at(half.ref)
        if tip is None or target.documents.object_id(tip, target.paths.state) is None:
            return False
        if target.repository.resolve(half.commit) is None or not target.seen.contains(tip, ancestor=half.commit):
            return False
    return True


def _halves(target: StateAccess, snapshot: StateSnapshot) -> tuple[_Half, _Half]:
    return (
        _Half(target.refs.desired, snapshot.desired_commit, DESIRED_ROLES),
        _Half(target.refs.observed, snapshot.observed_commit, OBSERVED_ROLES),
    )


def _write_move_commits(
    source: StateAccess, target: StateAccess, tips: Mapping[str, str], snapshot: StateSnapshot, arrival: MoveCommit
) -> dict[str, str]:
    """Write each target ref's commit on top of `tips`, and return them by ref. Without a tip, start with no files."""
    commit_specs = []
    for ref in target.refs.state:
        halves = [half for half in _halves(target, snapshot) if half.ref == ref]
        tip = tips.get(ref)
        files = {path: content for half in halves for path, content in _files(source, target, half).items()}
        files[target.paths.state] = codec.encode(codec.STATE_RECORD, arrival.record)
        commit_specs.append(
            arrival.committer.spec(arrival.message, files, _parents(tip, halves), from_nothing=tip is None)
        )
    return dict(zip(target.refs.state, target.writer.write(commit_specs), strict=True))


def _parents(target_tip: str | None, halves: list[_Half]) -> tuple[str, ...]:
    parents = [target_tip] if target_tip else []
    parents += [half.commit for half in halves]
    return tuple(dict.fromkeys(parents))


def _files(source: StateAccess, target: StateAccess, half: _Half) -> FileChanges:
    """Return one half's files by their paths in the target."""
    blobs: dict[str, str] = {}
    for path, entry in source.documents.tree(half.commit).items():
        file = source.paths.parse(path) if source.paths.owns(path) else None
        if file is not None and file.role in half.roles:
            blobs[_moved_path(source, target, path)] = entry.oid
    contents = source.documents.contents(blobs.values())
    return {path: contents[oid] for path, oid in blobs.items()}


def _moved_path(source: StateAccess, target: StateAccess, path: str) -> str:
    relative = path.removeprefix(f"{source.paths.path}/") if source.paths.path else path
    return f"{target.paths.path}/{relative}" if target.paths.path else relative
