"""Duplicate claims among declared units."""

from itertools import product
from unittest.mock import patch

from nyl.engine.rules.resources import claim_conflicts
from nyl.engine.rules.resources.claim_conflicts import duplicate_errors
from nyl.engine.rules.resources.claims import Claimant, shared_resource
from nyl.project.resources import UNITS


def test_every_shared_resource_is_reported() -> None:
    resources = ("s3://a", "s3://a/", "s3://a/b", "s3://a/b/", "s3://a/b/c", "s3://ab/", "other")
    claims = [None, *({resource: instance} for resource, instance in product(resources, (None, "", "one", "two")))]
    for first, second in product(claims, repeat=2):
        units = [
            Claimant("dev", "first", UNITS, "OpenTofu", first),
            Claimant("dev", "second", UNITS, "OpenTofu", second),
        ]
        assert any(duplicate_errors(units)) == bool(shared_resource(second, first)), (first, second)


def test_unrelated_claims_are_not_compared() -> None:
    units = [Claimant("dev", f"u{number}", UNITS, "OpenTofu", {f"s3://state/{number}": ""}) for number in range(100)]
    with patch.object(claim_conflicts, "shared_resource", wraps=shared_resource) as compare:
        assert not list(duplicate_errors(units))
    assert compare.call_count == 0
