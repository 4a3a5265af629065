"""Inspect a state's stored files without changing them: `nyl state check` and `nyl state show`.

Suppose that a person deletes a unit's desired document with Git. `check` then reports both the observed document that
has lost its counterpart, and the commit that nyl did not write. It checks:

1. Each file, against its schema and its path.
2. The relations between files: the receipts' artifacts, and `relation_problems`.
3. The lease and the refs of runs, which must be readable.
4. The history of each state ref, with `check_history`.

`raw_documents` returns the same files without decoding them, for `nyl state show`.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.diagnostics import NylError
from nyl.core.schemas import Validator
from nyl.core.yaml import io as yamlio
from nyl.state.admin.commit_checks import CheckedHistory, check_history
from nyl.state.admin.relations import LocatedDocument, relation_problems
from nyl.state.model.commit_message import READ_DESIRED, READ_OBSERVED
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord, Observation, ObservedUnit, StateRecord
from nyl.state.model.paths import DESIRED_ROLES, OBSERVED_ROLES, FileRole, StateFile
from nyl.state.model.refs import RunRefKind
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
from nyl.state.storage.snapshot_reader import checked_state_commits

_CODECS: Mapping[FileRole, Codec[Any]] = {
    FileRole.STATE: codec.STATE_RECORD,
    FileRole.ENVIRONMENT: codec.ENVIRONMENT_RECORD,
    FileRole.DESIRED: codec.DESIRED_UNIT,
    FileRole.OBSERVED: codec.OBSERVED_UNIT,
    FileRole.OBSERVATION: codec.OBSERVATION,
    FileRole.ATTESTATIONS: codec.ATTESTATIONS,
    FileRole.PROMOTION: codec.PROMOTION_RECORD,
}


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
    """Check schemas, names, digests, uids, references and the history of transition commits.

    Raises NYL-STATE-MISSING, NYL-STATE-DIVERGED and NYL-REMOTE-UNAVAILABLE. Other problems are part of the result.
    """
    fetched, (desired, observed) = _fetch_state(access)
    outcomes = [*_check_files(access, desired, DESIRED_ROLES), *_check_files(access, observed, OBSERVED_ROLES)]
    checked = [outcome for outcome in outcomes if isinstance(outcome, _CheckedFile)]
    problems = [outcome for outcome in outcomes if isinstance(outcome, NylError)]
    problems.extend(_artifact_problems(checked))
    located = [LocatedDocument(entry.file.unit, entry.file.name, entry.origin, entry.document) for entry in checked]
    problems.extend(relation_problems(located))
    problems.extend(_unreadable_refs(access, fetched))
    histories = list(_check_histories(access, desired, observed))
    problems.extend(problem for history in histories for problem in history.problems)
    return CheckResult(len(checked), sum(history.commits for history in histories), tuple(problems))


def _fetch_state(access: StateAccess) -> tuple[RefTips, tuple[str, str]]:
    """Fetch the refs with the state's history. Return the fetch, and the desired and observed commits.

    `checked_state_commits` fails if the two state refs disagree. A fetch can see half of a push, so retry once.
    """
    fetched = access.fetch_tips()
    access.fetch_history(*fetched.state)
    try:
        return fetched, checked_state_commits(access, fetched, limit=None)
    except NylError:
        fetched = access.fetch_tips()
        return fetched, checked_state_commits(access, fetched, limit=None)


def _check_files(access: StateAccess, commit: str, roles: frozenset[FileRole]) -> Iterator[_CheckedFile | NylError]:
    """Yield each of the commit's files that has one of `roles`, or its error if it is invalid."""
    blobs = {path: entry.oid for path, entry in access.documents.tree(commit).items() if access.paths.owns(path)}
    contents = access.documents.contents(blobs.values())
    for path, blob in blobs.items():
        origin = Origin(commit, path)
        file = access.paths.parse(path)
        if file is None:
            yield corrupt(origin, "its path is not a valid state document path")
        elif file.role in roles:
            try:
                yield _check_file(access, file, origin, contents[blob])
            except NylError as problem:
                yield problem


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
    """Check that the artifact files are exactly those that the receipts list, with the same digests."""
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


def _unreadable_refs(access: StateAccess, fetched: RefTips) -> Iterator[NylError]:
    """Yield an error for the lease and for each per-run ref that cannot be read.

    An evidence ref keeps the run ref of an imported run, and a signals ref has the holds that were sent to a run.
    """
    reader = access.coordination
    reads: list[Callable[[], object]] = [partial(reader.lease, fetched.lease)] if fetched.lease else []
    for kind in (RunRefKind.RUNS, RunRefKind.EVIDENCE):
        reads += [partial(reader.run, run, commit) for run, commit in fetched.of_runs(kind).items()]
    reads += [partial(reader.holds, run, commit) for run, commit in fetched.of_runs(RunRefKind.SIGNALS).items()]
    for read in reads:
        try:
            read()
        except NylError as problem:
            yield problem


def _check_histories(access: StateAccess, desired: str, observed: str) -> Iterator[CheckedHistory]:
    # A commit's `read_trailer` specifies the commit that its run read, which must include the previous change.
    yield check_history(access, access.refs.desired, desired, read_trailer=READ_DESIRED)
    if not access.refs.shared:  # Otherwise, one branch has both the desired and the observed documents.
        yield check_history(access, access.refs.observed, observed, read_trailer=READ_OBSERVED)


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
