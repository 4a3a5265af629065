"""Which values of environment variables a plan shows unmasked."""

import pytest

from nyl.core.masking import Masker
from nyl.units.terraform.shown_values import ShownValues

DATABASE = {
    "after": {"name": "shop-eu", "size": 3, "user": "postgres", "password": "postgres-3", "common_tags": ["abc123"]},
    "after_sensitive": {"password": True},
}
PLAN = {
    "resource_changes": [
        {"address": 'db.main["blue"]', "change": DATABASE},
        *({"address": f"disk.data[{index}]", "change": {"after": {}}} for index in range(2)),
    ],
    "output_changes": {
        "url": {"after": "public.example", "after_sensitive": False},
        "login": {"after": "admin:remote-password", "after_sensitive": False},
        "pin": {"after": 77, "after_sensitive": True},
    },
    "variables": {"region": {"value": "eu"}},
    "configuration": {"root_module": {"variables": {"region": {"sensitive": True}}}},
}
SHOWN = ShownValues.of(PLAN, Masker(["remote-password"]).mask)


@pytest.mark.parametrize("text", ["shop-eu", "shop", "3", "2", "0", "blue", "public.example", "true", '["shop", 3]'])
def test_a_planned_value_is_shown(text):
    assert SHOWN.shows(text)


@pytest.mark.parametrize("text", ["postgres-3", "postgres", "77", "eu", "sho", "abc123", '["shop", "other"]', "[other"])
def test_a_sensitive_or_absent_value_is_not_shown(text):
    assert not SHOWN.shows(text)


def test_a_value_that_only_nyl_masks_is_not_shown_in_whole_or_in_part():
    assert SHOWN.shows("admin")
    assert not any(map(SHOWN.shows, ["remote-password", "remote", '["admin", "remote-password"]']))
