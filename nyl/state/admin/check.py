"""Inspect a state without changing it.

`check` implements `nyl state check`. Suppose that a person deletes a unit's desired document with Git. `check` then
reports both the observed document that has lost its counterpart, and the commit that nyl did not write. It checks:

1. Each file, against its schema and its path.
2. The relations between files: the receipts' artifacts, and `relation_problems`.
3. The lease and the refs of runs, which must be readable.
4. The history of each state ref, with `check_chain`.

`raw_documents` implements `nyl state show`, and reads the stored documents without decoding them.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.schemas import Validator
from nyl.core.yaml import io as yamlio
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, Attestations
from nyl.state.model.commit_message import OPERATION, READ_DESIRED, READ_OBSERVED, TransitionRecord, parse_transition
from nyl.state.model.documents import (
    DesiredUnit,
    EnvironmentRecord,
    LifecycleState,
    Observation,
    ObservationType,
    ObservedUnit,
    StateRecord,
    Work,
)
from nyl.state.model.paths import DESIRED_ROLES, OBSERVED_ROLES, FileRole, RunRefKind, StateFile
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage import codec
from nyl.state.storage.access import StateAccess
from nyl.state.storage.codec import (
    Codec,
    Origin,
    check_environment,
    check_unit,
    corrupt,
    decode,
    document_schema,
    parse,
)
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.history import transitions

_CODECS: Mapping[FileRole, Codec[Any]] = {
    FileRole.STATE: codec.STATE_RECORD,
    FileRole.ENVIRONMENT: codec.ENVIRONMENT_RECORD,
    FileRole.DESIRED: codec.DESIRED_UNIT,
    FileRole.OBSERVED: codec.OBSERVED_UNIT,
    FileRole.OBSERVATION: codec.OBSERVATION,
    FileRole.ATTESTATIONS: codec.ATTESTATIONS,
    FileRole.PROMOTION: codec.PROMOTION_RECORD,
}


class Chain(Struct, frozen=True):
    """The number of commits that changed the environment's files, and their problems."""

    commits: int
    problems: tuple[NylError, ...]


class LocatedDocument(Struct, frozen=True):
    """A decoded document with the unit name and the artifact or observation name from its path."""

    unit: str
    name: str
    origin: Origin
    document: object


class CheckResult(Struct, frozen=True):
    """The number of documents and commits checked, and the problems found."""

    documents: int
    commits: int
    problems: tuple[NylError, ...]


class _CheckedFile(Struct, frozen=True):
    file: StateFile
    origin: Origin
    plain_data: Any
    """The parsed YAML."""
    document: object
    """The decoded document, such as a `DesiredUnit`. None for an artifact."""


def check(access: StateAccess) -> CheckResult:
    """Check schemas, names, digests, uids, references and the chain of transition commits.

    Raises NYL-STATE-MISSING, NYL-STATE-DIVERGED and NYL-REMOTE-UNAVAILABLE. Other problems are part of the result.
    """
    tips, (desired, observed) = _fetch_state(access)
    problems: list[NylError] = []
    checked = [
        *_check_files(access, desired, DESIRED_ROLES, problems),
        *_check_files(access, observed, OBSERVED_ROLES, problems),
    ]
    problems.extend(_artifact_problems(checked))
    located = [LocatedDocument(entry.file.unit, entry.file.name, entry.origin, entry.document) for entry in checked]
    problems.extend(relation_problems(located))
    problems.extend(_unreadable_refs(access, tips))
    chains = list(_chains(access, desired, observed))
    problems.extend(problem for chain in chains for problem in chain.problems)
    return CheckResult(len(checked), sum(chain.commits for chain in chains), tuple(problems))


def relation_problems(placed: list[LocatedDocument]) -> Iterator[NylError]:
    """Yield inconsistencies between the documents in `placed`, such as a uid that two units share.

    A missing producer is not reported, because its consumers keep the values that they read until they run again.
    Nor are an environment's outdated `settled` field and attestations of earlier receipts, because nyl ignores both.
    """
    desired = {entry.unit: entry.document for entry in placed if isinstance(entry.document, DesiredUnit)}
    observed = {entry.unit: entry.document for entry in placed if isinstance(entry.document, ObservedUnit)}
    uids: dict[str, str] = {}
    sequences: dict[int, str] = {}
    for entry in placed:
        if isinstance(entry.document, DesiredUnit):
            yield from _desired_problems(entry.origin, entry.document, uids)
            yield from _lifecycle_problems(entry.origin, entry.document)
        if isinstance(entry.document, ObservedUnit):
            yield from _observed_problems(entry.origin, entry.document, desired.get(entry.unit))
        if isinstance(entry.document, Observation):
            yield from _observation_problems(entry, entry.document, observed.get(entry.unit))
        is_unit_attestation = isinstance(entry.document, Attestations) and entry.unit != ENVIRONMENT_SCOPE
        if is_unit_attestation and entry.unit not in observed:
            yield corrupt(entry.origin, "the unit has no observed document")
        if isinstance(entry.document, PromotionRecord):
            yield from _promotion_problems(entry, entry.document, sequences)


def check_chain(access: StateAccess, ref: str, tip: str, read_trailer: str) -> Chain:
    """Check every commit on a state ref that changed this environment's files, oldest first.

    Each must have been written by nyl, based on a commit that includes the previous change. That need not be its
    parent, because other environments may share the ref. `read_trailer` is the commit trailer that specifies the
    base, such as `Nyl-Read-Desired`.
    """
    access.fetch_history(tip)
    history = access.repository.checked("rev-list", "--first-parent", "--reverse", tip).decode().split()
    index_of = {commit: index for index, commit in enumerate(history)}
    problems = []
    count = 0
    previous_index = 0
    for commit, record in _state_commits(access, tip):
        count += 1
        index = index_of[commit]
        why = _commit_problem(record, read_trailer, index_of, index=index, previous_index=previous_index)
        if why is not None:
            problems.append(_commit_error(access, ref, commit, why))
        previous_index = index
    return Chain(count, (*problems, *_repeated_lease_breaks(access, ref, tip)))


def raw_documents(access: StateAccess, snapshot: StateSnapshot) -> dict[str, Any]:
    """Return the plain data of every state file, including artifacts, by path."""
    documents: dict[str, Any] = {}
    # state.yaml is on both refs. Return the desired ref's copy.
    observed_only = OBSERVED_ROLES - DESIRED_ROLES
    for commit, roles in ((snapshot.desired_commit, DESIRED_ROLES), (snapshot.observed_commit, observed_only)):
        files = {
            path: entry.oid
            for path, entry in access.documents.tree(commit).items()
            if (found := access.paths.parse(path)) is not None and found.role in roles
        }
        contents = access.documents.contents(files.values())
        documents.update({path: yamlio.load_stored(contents[oid], path) for path, oid in files.items()})
    return dict(sorted(documents.items()))


def _fetch_state(access: StateAccess) -> tuple[RefTips, tuple[str, str]]:
    """Fetch the refs with the state's history. Return all tips, and the desired and observed commits.

    `state_commits` fails if the two state refs disagree. A fetch can see half of a push, so retry once.
    """
    tips = access.fetch_tips()
    access.fetch_history(*tips.state)
    try:
        return tips, access.state_commits(tips, limit=None)
    except NylError:
        tips = access.fetch_tips()
        return tips, access.state_commits(tips, limit=None)


def _check_files(
    access: StateAccess, commit: str, roles: frozenset[FileRole], problems: list[NylError]
) -> Iterator[_CheckedFile]:
    """Yield the commit's valid files that have one of `roles`, and append the errors to `problems`."""
    tree = access.documents.tree(commit)
    contents = access.documents.contents([entry.oid for path, entry in tree.items() if access.paths.owns(path)])
    for path, entry in tree.items():
        if not access.paths.owns(path):
            continue
        origin = Origin(commit, path)
        file = access.paths.parse(path)
        if file is None:
            problems.append(corrupt(origin, "its path is not a valid state document path"))
        elif file.role in roles:
            try:
                yield _check_file(access, file, origin, contents[entry.oid])
            except NylError as problem:
                problems.append(problem)


def _check_file(access: StateAccess, file: StateFile, origin: Origin, data: bytes) -> _CheckedFile:
    if file.role is FileRole.ARTIFACT:
        return _CheckedFile(file, origin, yamlio.load_stored(data, origin.path), document=None)
    plain_data = parse(data, origin)
    file_codec = _CODECS[file.role]
    problems = _validator(file_codec.kind).problems(plain_data)
    if problems:
        raise corrupt(origin, " ".join(problem.message() for problem in problems))
    document = decode(file_codec, plain_data, origin)
    _check_identity(access, file, origin, document)
    return _CheckedFile(file, origin, plain_data, document)


@cache
def _validator(kind: str) -> Validator:
    return Validator(document_schema(kind))


def _check_identity(access: StateAccess, file: StateFile, origin: Origin, document: object) -> None:
    environment = access.refs.environment
    if isinstance(document, StateRecord | EnvironmentRecord):
        check_environment(origin, document.environment, environment)
    if isinstance(document, DesiredUnit | ObservedUnit | Observation):
        check_environment(origin, document.unit.environment, environment)
        check_unit(origin, document.unit.name, file.unit)


def _artifact_problems(checked: list[_CheckedFile]) -> Iterator[NylError]:
    artifacts = {(entry.file.unit, entry.file.name): entry for entry in checked if entry.file.role is FileRole.ARTIFACT}
    listed = set()
    for entry in checked:
        receipt = entry.document.receipt if isinstance(entry.document, ObservedUnit) else None
        if not receipt:
            continue
        for name, expected in receipt.artifacts.items():
            listed.add((entry.file.unit, name))
            stored = artifacts.get((entry.file.unit, name))
            if stored is None:
                yield corrupt(entry.origin, f"its receipt lists artifact {name}, but the file is missing")
            elif digest(stored.plain_data) != expected:
                yield corrupt(stored.origin, "its content does not match the digest in the receipt")
    for key, artifact in artifacts.items():
        if key not in listed:
            yield corrupt(artifact.origin, "no receipt lists this artifact")


def _unreadable_refs(access: StateAccess, tips: RefTips) -> Iterator[NylError]:
    """Yield an error for the lease and for each per-run ref that cannot be read.

    An evidence ref keeps the run ref of an imported run, and a signals ref has the holds that were sent to a run.
    """
    reader = access.coordination
    reads: list[Callable[[], object]] = [partial(reader.lease, tips.lease)] if tips.lease else []
    for kind in (RunRefKind.RUNS, RunRefKind.EVIDENCE):
        reads += [partial(reader.run, run, commit) for run, commit in tips.of_runs(kind).items()]
    reads += [partial(reader.holds, run, commit) for run, commit in tips.of_runs(RunRefKind.SIGNALS).items()]
    for read in reads:
        try:
            read()
        except NylError as problem:
            yield problem


def _chains(access: StateAccess, desired: str, observed: str) -> Iterator[Chain]:
    yield check_chain(access, access.refs.desired, desired, READ_DESIRED)
    if not access.refs.shared:
        yield check_chain(access, access.refs.observed, observed, READ_OBSERVED)


def _desired_problems(origin: Origin, document: DesiredUnit, uids: dict[str, str]) -> Iterator[NylError]:
    """Check the uid and add it to `uids`, which maps the uids seen so far to their units."""
    name = document.unit.name
    uid = document.unit.uid
    if uid is not None and uids.setdefault(uid, name) != name:
        yield corrupt(origin, f"unit {uids[uid]} has the same uid {uid}")
    if uid is not None and not document.execution_key:
        yield corrupt(origin, "it has `unit.uid` but no `executionKey`")


def _lifecycle_problems(origin: Origin, document: DesiredUnit) -> Iterator[NylError]:
    state = document.lifecycle
    if (document.hold is not None) != (state is LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.hold` must be set if and only if it is held")
    if document.deletion is not None and state not in (LifecycleState.DELETING, LifecycleState.HELD):
        yield corrupt(origin, f"the unit is {state}, but `lifecycle.deletion` is set")
    if document.deletion is None and state is LifecycleState.DELETING:
        yield corrupt(origin, "the unit is deleting, but `lifecycle.deletion` is missing")
    if document.unit.uid is None and state in (LifecycleState.DELETING, LifecycleState.RETAINED):
        yield corrupt(origin, f"the unit is {state}, but `unit.uid` is missing")


def _observed_problems(origin: Origin, document: ObservedUnit, desired: DesiredUnit | None) -> Iterator[NylError]:
    if desired is None:
        yield corrupt(origin, "the unit has no desired document")
        return
    if desired.unit.uid != document.unit.uid:
        yield corrupt(origin, f"its uid is {document.unit.uid}, but the desired document has {desired.unit.uid}")
    if document.unit.uid is None and document.receipt is not None:
        yield corrupt(origin, "it has a receipt but no `unit.uid`")
    if document.unit.uid is None and document.repair is not None:
        yield corrupt(origin, "it records a repair but has no `unit.uid`")
    has_teardown_condition = document.condition is not None and document.condition.work is Work.TEARDOWN
    if (has_teardown_condition or document.teardown is not None) and desired.deletion is None:
        yield corrupt(origin, "it records a teardown, but the unit is not being deleted")


def _observation_problems(
    entry: LocatedDocument, observation: Observation, observed: ObservedUnit | None
) -> Iterator[NylError]:
    receipt = observed.receipt if observed else None
    if observation.type.value != entry.name:
        yield corrupt(entry.origin, f"its type {observation.type} does not match its file name")
    if observed is None or receipt is None:
        yield corrupt(entry.origin, "the unit has no receipt")
    elif observed.unit.uid != observation.unit.uid:
        yield corrupt(entry.origin, f"it describes the uid {observation.unit.uid}, not {observed.unit.uid}")
    elif observation.type is ObservationType.DRIFT and observation.execution_key != receipt.execution_key:
        yield corrupt(entry.origin, "its `executionKey` does not match the unit's receipt")


def _promotion_problems(
    entry: LocatedDocument, record: PromotionRecord, sequences: dict[int, str]
) -> Iterator[NylError]:
    """Check a record and add it to `sequences`, which maps the sequences seen so far to their paths."""
    if record.path != entry.name:
        yield corrupt(entry.origin, f"its path {record.path} does not match its file name")
    if sequences.setdefault(record.sequence, entry.name) != entry.name:
        yield corrupt(entry.origin, f"the record of {sequences[record.sequence]} has the same sequence")


def _state_commits(access: StateAccess, tip: str) -> Iterator[tuple[str, TransitionRecord]]:
    paths = [f":(top,literal){path}" for path in access.paths.owned]
    log = access.repository.checked("log", "-z", "--first-parent", "--reverse", "--format=%H%x00%B", tip, "--", *paths)
    parts = log.decode(errors="replace").split("\0")
    for commit, message in zip(parts[::2], parts[1::2], strict=False):
        yield commit, parse_transition(message)


def _commit_problem(
    record: TransitionRecord, read_trailer: str, index_of: dict[str, int], *, index: int, previous_index: int
) -> str | None:
    """Return the end of the sentence "Commit X ...", or None if the commit is valid.

    `index_of` numbers the ref's commits from its root. `index` is this commit's number, and `previous_index` that of
    the environment's previous change.
    """
    if OPERATION not in record.trailers:
        # A squashed history starts with a commit that nyl did not write.
        is_root = index == 0
        return None if is_root else "changes state documents but was not written by nyl"
    read_commit = record.trailers.get(read_trailer)
    if read_commit is None:
        return None
    # The run must have read the previous change, or a later commit that precedes this one.
    if read_commit in index_of and previous_index <= index_of[read_commit] < index:
        return None
    return f"is based on {read_commit}, which is not the preceding state"


def _commit_error(access: StateAccess, ref: str, commit: str, why: str) -> NylError:
    return NylError(
        Code.STATE_CORRUPT,
        f"Commit {commit} of {ref} {why}.",
        f"review it with `git show {commit}` and revert any unintended changes; nyl uses its content as it is",
        environment=access.refs.environment,
        location=Location(ref),
    )


def _repeated_lease_breaks(access: StateAccess, ref: str, tip: str) -> Iterator[NylError]:
    """Check that no `nyl lease break` is recorded twice, including in commits that change no file."""
    recorded_in: dict[str, str] = {}
    for entry in reversed(list(transitions(access, tip))):
        for broken in _lease_breaks(entry.record):
            first = recorded_in.setdefault(broken, entry.commit)
            if first != entry.commit:
                why = f"repeats the lease break at {broken} from commit {first}"
                yield _commit_error(access, ref, entry.commit, why)


def _lease_breaks(record: TransitionRecord) -> Iterator[str]:
    """Yield "TIME by PERSON" for each `nyl lease break` in a commit's summary.

    The summary has the form `leaseBroken: {at: ..., by: ..., earlier: [{at: ..., by: ...}]}`, where `earlier` is
    optional.
    """
    last = record.summary.get("leaseBroken")
    if not isinstance(last, dict):
        return
    earlier = last.get("earlier")
    entries = [last, *earlier] if isinstance(earlier, list) else [last]
    for entry in entries:
        if isinstance(entry, dict) and entry.get("at"):
            yield f"{entry['at']} by {entry.get('by')}"
