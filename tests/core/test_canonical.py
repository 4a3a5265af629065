import hashlib
import json
from typing import Any

import pytest
import rfc8785
from hypothesis import given
from hypothesis import strategies as st

from nyl.core.canonical import canonical_json, digest, digest_bytes, finite, no_constant, unique_keys

_SAFE = st.integers(-(2**53) + 1, 2**53 - 1)
_DATA = st.recursive(
    st.none() | st.booleans() | _SAFE | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(), inner, max_size=4),
    max_leaves=12,
)


@pytest.mark.slow
@given(_DATA)
def test_every_value_is_as_rfc_8785_has_it(value: Any) -> None:
    assert canonical_json(value) == rfc8785.dumps(value)


def test_large_whole_numbers_keep_their_digits() -> None:
    assert (
        canonical_json({"a": 2**53, "b": [-(10**30)]})
        == b'{"a":9007199254740992,"b":[-1000000000000000000000000000000]}'
    )
    assert canonical_json({"a": 2**60, "b": 1.0}) == b'{"a":1152921504606846976,"b":1}'


def test_keys_are_ordered_by_utf16_units() -> None:
    assert canonical_json({"\ue000": 1, "😀": 2}) == '{"😀":2,"\ue000":1}'.encode()


@pytest.mark.parametrize("value", [float("nan"), float("inf"), "\ud800", {1: 2}, {"a": object()}, [b"x"]])
def test_other_values_are_rejected(value: object) -> None:
    with pytest.raises(ValueError):
        canonical_json(value)


def test_digests_are_of_the_canonical_form() -> None:
    assert digest({"b": 1, "a": 2}) == "sha256:" + hashlib.sha256(b'{"a":2,"b":1}').hexdigest()
    assert digest_bytes(b"") == "sha256:" + hashlib.sha256(b"").hexdigest()


# JSON without duplicate keys or non-finite numbers.


def load(text: str) -> object:
    return json.loads(text, object_pairs_hook=unique_keys, parse_constant=no_constant, parse_float=finite)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('{"a": 1, "b": 2, "b": 3}', "the key 'b' appears twice in one object"),
        ("[NaN]", "NaN is not a valid JSON number"),
        ("[-Infinity]", "-Infinity is not a valid JSON number"),
        ("[1e999]", "the number 1e999 is too large"),
    ],
)
def test_ambiguous_json_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        load(text)


def test_all_else_is_read_as_it_is() -> None:
    assert load('{"a": {"b": 1.5}, "b": [1, null]}') == {"a": {"b": 1.5}, "b": [1, None]}
