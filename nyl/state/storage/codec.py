"""Read and write state documents as YAML, check their version, kind and identity, and load their JSON Schemas."""

import json
from functools import cache
from typing import Any
lazy from importlib.resources import files

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.pointers import field_path
from nyl.state.model.attestations import Attestations
from nyl.state.model.coordination import Checkpoint, Lease, RunRecord, Signal
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord, Observation, ObservedUnit, StateRecord
from nyl.state.model.promotions import PromotionRecord
from nyl.state.storage.fields import Malformed, from_plain, to_plain
lazy from nyl.core.yaml import io as yamlio

API_VERSION = "gitops.nyl/v1"


KINDS = (
    "StateRecord",
    "EnvironmentRecord",
    "DesiredUnit",
    "ObservedUnit",
    "Observation",
    "Lease",
    "Run",
    "Signal",
    "Attestations",
    "PromotionRecord",
)
"""The kinds of documents that have a schema in `nyl/state/schemas`."""


class Codec[T](Struct, frozen=True):
    """A document's stored `kind` and its Python type."""

    kind: str
    document_type: type[T]


STATE_RECORD = Codec("StateRecord", StateRecord)
ENVIRONMENT_RECORD = Codec("EnvironmentRecord", EnvironmentRecord)
DESIRED_UNIT = Codec("DesiredUnit", DesiredUnit)
OBSERVED_UNIT = Codec("ObservedUnit", ObservedUnit)
OBSERVATION = Codec("Observation", Observation)
ATTESTATIONS = Codec("Attestations", Attestations)
PROMOTION_RECORD = Codec("PromotionRecord", PromotionRecord)
CHECKPOINT = Codec("ObservedUnit", Checkpoint)  # stored as an ObservedUnit with additional fields
LEASE = Codec("Lease", Lease)
RUN = Codec("Run", RunRecord)
SIGNAL = Codec("Signal", Signal)


class Origin(Struct, frozen=True):
    """The commit and path that a document was read from, for error messages."""

    commit: str
    path: str

    @property
    def location(self) -> Location:
        """The file, as the subject of a diagnostic."""
        return Location(self.path)


def encode[T](codec: Codec[T], document: T) -> bytes:
    """Return a document as YAML. The output is deterministic, and `parse` can read it."""
    return yamlio.dump(plain(codec, document)).encode()


def encode_short[T](codec: Codec[T], document: T) -> bytes:
    """Return a lease or run record as JSON, which is also YAML.

    Even a no-change run writes these records, and the YAML library is slow to import.
    """
    return (json.dumps(plain(codec, document), indent=2, ensure_ascii=False, default=dict) + "\n").encode(
        errors="replace"
    )


def decode[T](codec: Codec[T], value: dict[str, Any], origin: Origin) -> T:
    """Build a document from parsed data. Raises NYL-STATE-CORRUPT if it is malformed or of another kind."""
    if value.get("kind") != codec.kind:
        raise corrupt(origin, f"its kind is {value.get('kind')!r}, expected {codec.kind}")
    fields = dict(value)
    del fields["apiVersion"], fields["kind"]
    try:
        return from_plain(codec.document_type, fields)
    except Malformed as problem:
        raise corrupt(origin, f"`{field_path(problem.pointer)}` {problem.reason}") from None


def parse(data: bytes, origin: Origin) -> dict[str, Any]:
    """Parse a document into plain data. Raises NYL-STATE-CORRUPT, or NYL-STATE-VERSION for a later version."""
    try:
        value = yamlio.load_stored(data, origin.path)
    except NylError as error:
        raise corrupt(origin, f"it cannot be read as YAML: {error.diagnostic.message}") from error
    if not isinstance(value, dict):
        raise corrupt(origin, "it is not a YAML mapping and may be truncated")
    _check_version(value.get("apiVersion"), origin)
    return value


def plain[T](codec: Codec[T], document: T) -> dict[str, Any]:
    """Return a whole document as plain data."""
    return {"apiVersion": API_VERSION, "kind": codec.kind, **to_plain(document)}


def corrupt(origin: Origin, why: str) -> NylError:
    """Return the error for a corrupt document."""
    return NylError(
        Code.STATE_CORRUPT,
        f"{origin.path} in state commit {origin.commit} is corrupt: {why.rstrip('.')}.",
        f"review its history with `git log -p {origin.commit} -- {origin.path}`, restore the correct content in a new "
        "commit on the state ref, and run the command again; nothing was written",
        location=origin.location,
    )


def round_tripped[T](codec: Codec[T], document: T, origin: Origin) -> T:
    """Return a document as other runs will read it, by encoding and decoding it without going through YAML."""
    return decode(codec, json.loads(json.dumps(plain(codec, document), default=dict)), origin)


def check_environment(origin: Origin, found: object, expected: str) -> None:
    """Raise NYL-STATE-FOREIGN for another environment's state.yaml, and NYL-STATE-CORRUPT for its other files."""
    # `units/state.yaml` is the document of a unit named `state`.
    is_record = origin.path.rpartition("/")[2] == "state.yaml" and not origin.path.endswith("units/state.yaml")
    if found != expected and is_record:
        raise NylError(
            Code.STATE_FOREIGN,
            f"{origin.path} in state commit {origin.commit} belongs to environment {found}, not to {expected}.",
            f"if you renamed {found}, run `nyl state move -e {expected} --from-environment {found}`; otherwise pull "
            f"the latest source, or correct `spec.state` of {expected}",
            location=origin.location,
        )
    if found != expected:
        raise corrupt(origin, f"it belongs to environment {found}, not to {expected}")


def check_unit(origin: Origin, found: object, expected: str) -> None:
    """Raise NYL-STATE-CORRUPT if a document's unit does not match its file name."""
    if found != expected:
        raise corrupt(origin, f"it describes unit {found}, but its file name refers to {expected}")


@cache
def document_schema(kind: str) -> dict[str, Any]:
    """Return the schema of a kind in `codec.KINDS`. It allows unknown fields, which later versions may add."""
    schema: dict[str, Any] = json.loads(files("nyl.state").joinpath("schemas", f"{kind}.json").read_bytes())
    return schema


def _check_version(version: object, origin: Origin) -> None:
    if version == API_VERSION:
        return
    if isinstance(version, str) and version.startswith("gitops.nyl/"):
        raise NylError(
            Code.STATE_VERSION,
            f"{origin.path} in state commit {origin.commit} has apiVersion {version}, but this version of nyl "
            f"supports only {API_VERSION}.",
            "use the nyl version that wrote the state, or a later one",
            location=origin.location,
        )
    raise corrupt(origin, f"its apiVersion is {version!r}, expected {API_VERSION}")
