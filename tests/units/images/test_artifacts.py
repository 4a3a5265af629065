"""An image's artifact records the tags that its unit has set."""

from typing import Any

import pytest

from nyl.units.images.artifacts import API_VERSION, KIND, recorded_tags, with_earlier_tags, without_earlier_tags
from nyl.units.images.tagging import digest_tag, key_tag

REPOSITORY = "example.com/web"
DIGEST = f"sha256:{'0' * 64}"


def after(*releases: str) -> Any:
    """Return the artifact after releases with these space-separated tags."""
    artifact: Any = {}
    for tags in releases:
        fields = {"repository": REPOSITORY, "tags": [key_tag(DIGEST), *tags.split()]}
        artifact = with_earlier_tags({"apiVersion": API_VERSION, "kind": KIND, **fields}, artifact)
    return artifact


def test_dropped_tags_are_listed_once_and_newest_first() -> None:
    assert after("1 latest", "2 latest", "1 latest", "3 latest")["earlierTags"] == ["1", "2"]


def test_only_the_last_fifty_tags_are_kept() -> None:
    assert after(*map(str, range(60)))["earlierTags"] == [str(number) for number in range(58, 8, -1)]


def test_unchanged_tags_add_no_field() -> None:
    assert "earlierTags" not in after("latest", "latest")


def test_generated_tags_are_not_kept() -> None:
    assert recorded_tags(after(f"{digest_tag(DIGEST)} nyl-1", "2"), REPOSITORY) == ["2", "nyl-1"]


def test_tags_do_not_carry_over_to_another_repository() -> None:
    moved = {"repository": "example.com/other", "tags": []}
    assert with_earlier_tags(moved, after("1", "2")) == moved


def test_consumers_read_the_same_value_after_a_rollback() -> None:
    assert without_earlier_tags(after("1", "2", "1")) == after("1")


@pytest.mark.parametrize("other", [{"kind": "Archive"}, {"apiVersion": "example.com/v1"}])
def test_consumers_read_all_fields_of_other_artifacts(other: dict[str, str]) -> None:
    assert without_earlier_tags(after("1", "2") | other)["earlierTags"] == ["1"]
