"""Terraform's version constraints, as ranges for the setup actions."""

import pytest

from nyl.project.files.version_constraints import VersionRange


@pytest.mark.parametrize(
    ("constraint", "expected"),
    [
        ("~> 1.9.2", ">=1.9.2 <1.10.0"),
        ("~>1.9", ">=1.9.0 <2.0.0"),
        ("~> 1", "latest"),
        (">= 1.5.0-beta1", "latest"),
        ("> 1.5, <= 1.7", ">=1.5.1 <1.7.1"),
        ("< v1.6", "<1.6.0"),
        ("= 1.5", "1.5.0"),
        (">= 1.5.7, 1.5.7", "1.5.7"),
        ("!= 1.9.0", "<1.9.0 || >=1.9.1"),
        (">= 1.9, != 1.8.0", "latest"),
        ("~> 1.9.2, != 1.9.3", "1.9.2 || >=1.9.4 <1.10.0"),
        ("${var.version}", "latest"),
    ],
)
def test_a_constraint_becomes_the_same_range_in_npm_syntax(constraint: str, expected: str) -> None:
    assert VersionRange.parse(constraint).setup_input() == expected


def test_contradicting_constraints_leave_no_release() -> None:
    assert not VersionRange.parse("~> 1.5.0") & VersionRange.parse(">= 1.6")
