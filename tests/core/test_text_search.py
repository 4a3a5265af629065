"""The search for many strings finds what a regular expression and `in` find."""

import re
from unittest.mock import patch

import ahocorasick_rs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from nyl.core.masking import Masker
from nyl.core.text_search import Finder

PIECES = st.sampled_from(["a", "b", "?", "é", "\U0001f511", "\ud800", "\udc80", "a" * 31])
TEXTS = st.lists(PIECES, max_size=20).map("".join)
STRINGS = st.lists(st.lists(PIECES, max_size=4).map("".join), max_size=6)


@given(STRINGS, TEXTS)
def test_the_strings_that_a_text_contains_are_found(strings: list[str], text: str) -> None:
    contained = {string for string in strings if string in text}
    finder = Finder(strings)
    assert (finder.found_in(text), finder.occurs_in(text)) == (contained, bool(contained))


@given(STRINGS, TEXTS, st.integers(1, 3))
def test_the_leftmost_and_then_the_longest_string_matches(strings: list[str], text: str, shortest: int) -> None:
    longest_first = sorted((string for string in strings if len(string) >= shortest), key=len, reverse=True)
    pattern = "|".join(map(re.escape, longest_first)) or "(?!)"
    assert Finder(strings).spans(text, shortest) == [match.span() for match in re.finditer(pattern, text)]


@pytest.mark.parametrize("start", [65536 - 40, 65536 - 31, 65535, 65536, 65537])
def test_a_string_is_found_once_where_two_parts_of_a_long_text_meet(start: int) -> None:
    string = "s3cret-42" * 5
    assert Finder([string]).spans("é" * start + string + "." * 100) == [(start, start + len(string))]


def test_maskers_with_the_same_secrets_share_one_search() -> None:
    secrets = [f"shared-{number:03}" for number in range(50)]
    with patch("nyl.core.text_search.AhoCorasick", wraps=ahocorasick_rs.AhoCorasick) as build:
        masked = {Masker(secrets).mask("token shared-042") for _ in range(5)}
    assert (masked, build.call_count) == ({"token ***"}, 1)
