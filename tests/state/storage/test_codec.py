"""State documents as files."""

import json
from collections.abc import Mapping
from typing import Any, get_args

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Struct, structs

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.schemas import Validator
from nyl.core.structs import replace
from nyl.state.model import promotions
from nyl.state.model.attestations import Attestation, AttestationResult, Attestations, Subject
from nyl.state.model.coordination import Break, Checkpoint, Lease, LeaseState, RunRecord, RunState, Signal
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    EnvironmentRecord,
    Hold,
    InputRecord,
    LifecycleState,
    Observation,
    ObservationType,
    ObservedUnit,
    PendingChange,
    Receipt,
    Repair,
    Settled,
    SourceRecord,
    StateRecord,
    TeardownRequested,
    TeardownWait,
    Work,
)
from nyl.state.storage import codec
from nyl.state.storage.codec import Codec, Origin, decode, document_schema, encode, encode_short, parse
from nyl.state.storage.fields import _layout
from tests.state.worlds import KEY, SOURCE, START, desired, identity, observed, receipt, uncertain

ORIGIN = Origin("c0ffee", "observed/units/database.yaml")
LEASE = Lease("dev", "01a1", "reconcile", "me@here", "ab12", LeaseState.HELD, START, START, ("database",))
RUN = RunRecord("dev", "01a1", "reconcile", "me@here", RunState.RUNNING, SOURCE, START, START, {"database": KEY})
HELD = replace(desired("database"), lifecycle=LifecycleState.HELD, hold=Hold("bob", START, "incident"))
ASKED = TeardownRequested("bob", START, "old")
REPLACED = Deletion(DeletionReason.REPLACE, DeletionIntent.TEARDOWN, requested=ASKED)
PENDING = PendingChange(SOURCE, KEY)
RECEIVED = {"01a0": SOURCE, "01a1": SOURCE}
SOURCES = InputRecord(
    sources={"/source": SourceRecord(SOURCE, "modules/x", "https://example.com/x.git")}, fingerprint=KEY
)

RELOCATED: dict[type, set[str]] = {DesiredUnit: {"deletion", "hold"}, Receipt: {"nylVersion"}}
"""Fields that are stored inside another field."""

DOCUMENTS: list[tuple[Codec[Any], Any]] = [
    (codec.STATE_RECORD, StateRecord("dev", START, "Alice <a@b.c>", {"desiredRef": "refs/heads/x"}, ({"at": "now"},))),
    (codec.ENVIRONMENT_RECORD, EnvironmentRecord("dev", SOURCE, ("a", "b"), {"spec": {"values": {"on": "no"}}})),
    (codec.DESIRED_UNIT, desired("database")),
    (codec.DESIRED_UNIT, replace(desired("database"), readiness=("its group orphans workloads",))),
    (codec.DESIRED_UNIT, HELD),
    (
        codec.DESIRED_UNIT,
        replace(HELD, deletion=Deletion(DeletionReason.REPLACE, DeletionIntent.TEARDOWN, requested=ASKED)),
    ),
    (codec.DESIRED_UNIT, replace(HELD, deletion=replace(REPLACED, requested=replace(ASKED, confirm_removed=True)))),
    (
        codec.DESIRED_UNIT,
        replace(HELD, hold=Hold("bob", START, "", LifecycleState.RETAINED, PendingChange(SOURCE, KEY))),
    ),
    (codec.DESIRED_UNIT, replace(desired("database"), inputs=SOURCES)),
    (codec.OBSERVED_UNIT, observed("database", host="db", port=5432, big=2**70, nested={"a": [None, True, 0.5]})),
    (codec.OBSERVED_UNIT, uncertain("database").observed),
    (
        codec.OBSERVED_UNIT,
        replace(observed("database"), repair=Repair("bob", START, ("state", "rm", "a b", ""), "lost")),
    ),
    (codec.OBSERVED_UNIT, ObservedUnit(identity("database"), repair=Repair("bob", START, ("state", "pull")))),
    (codec.CHECKPOINT, Checkpoint(observed("database"), effects=False)),
    (codec.LEASE, LEASE),
    (
        codec.LEASE,
        replace(
            LEASE,
            state=LeaseState.BROKEN,
            broken=Break("01a0", "a", START, "gone"),
            taken_over=(Break("019f", "b", START, "killed"),),
        ),
    ),
    (
        codec.LEASE,
        replace(LEASE, state=LeaseState.LANDED, consumed={"01a0": SOURCE}, retired=("01a0",), received=RECEIVED),
    ),
    (codec.RUN, RUN),
    (codec.RUN, replace(RUN, read_observed=SOURCE, after=("019f", "01a0"))),
    (codec.RUN, replace(RUN, location={"desiredRef": "refs/heads/x", "observedRef": "refs/heads/y", "path": "z"})),
    (codec.RUN, replace(RUN, approvals={"db": {"by": ["alice"], "digest": None}})),
    (codec.OBSERVED_UNIT, replace(observed("database"), teardown=TeardownWait("01a1", START, "waits", {"phase": 1}))),
    (codec.CHECKPOINT, Checkpoint(observed("database"), work=Work.TEARDOWN, removed=True, incomplete="a bucket")),
    (codec.CHECKPOINT, Checkpoint(observed("database"), work=Work.TEARDOWN, removed=True, confirmed="observed")),
    (
        codec.OBSERVATION,
        Observation(identity("a"), ObservationType.DRIFT, "drifted", "01a1", START, KEY, "x"),
    ),
    (codec.DESIRED_UNIT, replace(HELD, unit=replace(HELD.unit, uid=None), execution_key="")),
    (codec.SIGNAL, Signal("dev", "database", Hold("bob", START, "incident"))),
    (codec.ENVIRONMENT_RECORD, EnvironmentRecord("dev", SOURCE, (), {}, {}, Settled(SOURCE, KEY, START), 2)),
    (codec.ATTESTATIONS, Attestations(Subject(receipts=KEY), {"qa": Attestation(AttestationResult.PASS, START, "ci")})),
    (
        codec.PROMOTION_RECORD,
        promotions.PromotionRecord(
            "dev-to-prod",
            1,
            promotions.PromotedState("dev", "01a0", SOURCE, SOURCE),
            SOURCE,
            {
                "tag": promotions.PromotedValue(
                    None, {"unit": "a", "input": "/values/tag"}, promotions.ValueProducer("a", "01a1"), KEY
                )
            },
            promotions.PromotionEvidence("published", ()),
            (),
            False,
            {"by": ["ci"]},
        ),
    ),
]


def test_lease_and_run_records_are_yaml_that_needs_no_yaml_library_to_write() -> None:
    named = replace(LEASE, runner="zoë 😀@here")
    data = encode_short(codec.LEASE, named)
    assert json.loads(data)["runner"] == "zoë 😀@here"
    assert decode(codec.LEASE, parse(data, ORIGIN), ORIGIN) == named
    assert decode(codec.RUN, parse(encode_short(codec.RUN, RUN), ORIGIN), ORIGIN) == RUN


@pytest.mark.parametrize(("kind", "document"), DOCUMENTS)
def test_a_document_reads_back_as_it_was(kind: Codec[Any], document: Any) -> None:
    data = encode(kind, document)
    assert decode(kind, parse(data, ORIGIN), ORIGIN) == document
    assert encode(kind, document) == data


@pytest.mark.parametrize(("kind", "document"), DOCUMENTS)
def test_a_document_matches_its_schema(kind: Codec[Any], document: Any) -> None:
    assert not Validator(document_schema(kind.kind)).problems(parse(encode(kind, document), ORIGIN))


@pytest.mark.parametrize("kind", codec.KINDS)
def test_every_kind_has_a_schema_that_is_one(kind: str) -> None:
    from jsonschema import Draft202012Validator

    Draft202012Validator.check_schema(document_schema(kind))


def assert_same_fields(hint: Any, schema: Any, definitions: Any) -> None:
    """Compare the fields of a type with the properties of its schema, at every level."""
    if not (isinstance(hint, type) and issubclass(hint, Struct)):
        for argument in get_args(hint):
            assert_same_fields(argument, schema.get("items", schema.get("additionalProperties", schema)), definitions)
        return
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    properties = dict(schema["properties"])
    fields = {field.encode_name: field.type for field in structs.fields(hint)}
    if "lifecycle" in properties:
        properties |= properties["lifecycle"]["properties"]
        properties["lifecycle"] = properties.pop("state")
    if hint is ObservedUnit:
        fields |= {field.encode_name: field.type for field in structs.fields(Checkpoint)}
        del fields["observed"], fields["artifacts"]
    assert properties.keys() == fields.keys() - {"extra", "nylVersion"}, hint
    assert _layout(hint)[0].keys() == {*hint.__struct_encode_fields__} - {"extra", *RELOCATED.get(hint, ())}
    for key in properties.keys() - {"succeeded", "versions"}:  # they repeat the enclosing document
        assert_same_fields(fields[key], properties[key], definitions)


@pytest.mark.parametrize("kind", codec.KINDS)
def test_a_schema_has_the_fields_of_its_type(kind: str) -> None:
    hint = next(type(document) for _, document in DOCUMENTS if type(document).__name__ in (kind, f"{kind}Record"))
    schema = document_schema(kind)
    body = {key: child for key, child in schema["properties"].items() if key not in ("apiVersion", "kind")}
    assert_same_fields(hint, {"properties": body}, schema.get("$defs"))


@pytest.mark.parametrize("claims", [None, {}, {"a": None, "b": ""}, {"a": {"later": 1}}])
def test_claims_are_stored_unchanged(claims: Any) -> None:
    stored = codec.plain(codec.DESIRED_UNIT, replace(HELD, claims=claims))
    assert ("claims" in stored) == (claims is not None)
    assert decode(codec.DESIRED_UNIT, stored, ORIGIN).claims == claims


@pytest.mark.parametrize("key", ["extra", "hold", "deletion", "source_commit"])
def test_an_unknown_field_may_have_the_name_of_an_attribute(key: str) -> None:
    stored = codec.plain(codec.DESIRED_UNIT, HELD) | {key: 1}
    assert decode(codec.DESIRED_UNIT, stored, ORIGIN) == replace(HELD, extra={key: 1})


def test_null_reads_as_absent() -> None:
    stored = codec.plain(codec.DESIRED_UNIT, HELD) | dict.fromkeys(["spec", "executionKey", "readiness", "claims"])
    assert decode(codec.DESIRED_UNIT, stored, ORIGIN) == replace(HELD, spec={}, execution_key="")


def test_a_break_with_unknown_fields_is_hashable() -> None:
    assert len({Break("01a0", "a", START, "gone", {"later": [1]}) for _ in range(2)}) == 1


def test_a_lifecycle_block_is_as_the_pages_show_it() -> None:
    assert b"lifecycle:\n  state: held\n  hold:\n    by: bob\n    at:" in encode(codec.DESIRED_UNIT, HELD)
    deletion = Deletion(DeletionReason.DECOMMISSION, DeletionIntent.TEARDOWN, requested=ASKED)
    leaving = replace(desired("database"), lifecycle=LifecycleState.DELETING, deletion=deletion)
    assert parse(encode(codec.DESIRED_UNIT, leaving), ORIGIN)["lifecycle"] == {
        "state": "deleting",
        "deletion": {
            "reason": "decommission",
            "intent": "teardown",
            "teardown": "pending",
            "requested": {"by": "bob", "at": START.iso(), "reason": "old"},
        },
    }


def test_the_words_of_a_lifecycle_block_are_those_of_the_page() -> None:
    words = {enum: {word.value for word in enum} for enum in (LifecycleState, DeletionReason, DeletionIntent)}
    assert words == {
        LifecycleState: {"active", "deleting", "held", "retained"},
        DeletionReason: {"omission", "teardown", "replace", "kind-change", "decommission"},
        DeletionIntent: {"retain", "teardown"},
    }


def add_everywhere(value: Any, path: str = "") -> Any:
    """The same data with an unknown field in every mapping whose fields nyl knows."""
    if isinstance(value, dict):
        grown = {key: add_everywhere(child, f"{path}/{key}") for key, child in value.items()}
        free = path.startswith(
            ("/spec", "/resolvedSpec", "/receipt/outputs", "/receipt/artifacts", "/receipt/versions")
        )
        return grown if free or path in ("/provenance", "/inputs/sources") else {**grown, "later": {"field": 1}}
    return [add_everywhere(child, f"{path}/*") for child in value] if isinstance(value, list) else value


@pytest.mark.parametrize(
    ("kind", "document"),
    [
        (codec.DESIRED_UNIT, HELD),
        (
            codec.DESIRED_UNIT,
            replace(HELD, deletion=Deletion(DeletionReason.REPLACE, DeletionIntent.TEARDOWN, requested=ASKED)),
        ),
        (
            codec.DESIRED_UNIT,
            replace(HELD, hold=Hold("bob", START, "", LifecycleState.RETAINED, PendingChange(SOURCE, KEY))),
        ),
        (codec.OBSERVED_UNIT, observed("database")),
        (codec.OBSERVED_UNIT, uncertain("a").observed),
    ],
)
def test_no_field_of_a_later_version_is_dropped(kind: Codec[Any], document: Any) -> None:
    grown = add_everywhere(parse(encode(kind, document), ORIGIN))
    again = parse(encode(kind, decode(kind, grown, ORIGIN)), ORIGIN)
    assert again == grown


def code_of(data: bytes) -> tuple[Code, str]:
    with pytest.raises(NylError) as caught:
        decode(codec.OBSERVED_UNIT, parse(data, ORIGIN), ORIGIN)
    diagnostic = caught.value.diagnostic
    assert ORIGIN.path in diagnostic.message
    assert ORIGIN.commit in diagnostic.message
    return diagnostic.code, diagnostic.message


WHOLE = encode(codec.OBSERVED_UNIT, observed("database"))


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"", "truncated"),
        (WHOLE[: len(WHOLE) // 2], "is corrupt"),
        (WHOLE.replace(b"kind: ObservedUnit", b"kind: DesiredUnit"), "kind"),
        (
            WHOLE.replace(b"behaviorVersion: 1", b"behaviorVersion: one"),
            "`receipt.behaviorVersion` must be an integer",
        ),
        (WHOLE.replace(b"executionKey: sha256:", b"executionKey: sha256:0"), "`receipt.executionKey` must be sha256:"),
        (WHOLE.replace(b"startedAt: ", b"startedAt: x"), "is corrupt"),
        (WHOLE.replace(b"gitops.nyl/v1", b"other/v1"), "apiVersion"),
        (b"\xff\xfe" + "a: 1".encode("utf-16-le"), "UTF-16"),
        (WHOLE + b"unit: {}\n", "unit"),
    ],
)
def test_a_corrupt_document_is_corrupt(data: bytes, expected: str) -> None:
    code, message = code_of(data)
    assert code is Code.STATE_CORRUPT
    assert expected in message


def test_a_document_of_a_later_version_reports_it() -> None:
    code, message = code_of(WHOLE.replace(b"gitops.nyl/v1", b"gitops.nyl/v2"))
    assert code is Code.STATE_VERSION
    assert "gitops.nyl/v2" in message


PLAIN = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda children: st.lists(children, max_size=3) | st.dictionaries(st.text(), children, max_size=3),
    max_leaves=8,
)


@pytest.mark.slow
@given(st.dictionaries(st.text(), PLAIN, max_size=4))
def test_any_outputs_read_back_exactly(outputs: Mapping[str, Any]) -> None:
    document = ObservedUnit(identity("database"), replace(receipt(), outputs=outputs))
    assert decode(codec.OBSERVED_UNIT, parse(encode(codec.OBSERVED_UNIT, document), ORIGIN), ORIGIN) == document
