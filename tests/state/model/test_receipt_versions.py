"""The nyl version in a receipt determines what is known about its execution."""

from nyl.state.model.receipt_versions import allowed_empty_secrets, may_have_lacked_attributes, records_output_changes
from tests.engine.builders import receipt


def versions_where(fact):
    return [minor for minor in range(1, 14) if fact(receipt(nyl_version=f"0.{minor}.0"))]


def test_only_the_first_release_allowed_empty_secrets():
    assert versions_where(allowed_empty_secrets) == [1]


def test_only_the_first_two_releases_may_have_lacked_attributes():
    assert versions_where(may_have_lacked_attributes) == [1, 2]


def test_output_changes_are_recorded_since_the_fifth_release():
    assert versions_where(records_output_changes) == list(range(5, 14))
