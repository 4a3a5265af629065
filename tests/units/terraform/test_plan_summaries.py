"""A plan's own summary can prove that it destroys nothing, which saves a `show`."""

import pytest

from nyl.units.outcomes import AwaitingApproval, Succeeded
from nyl.units.terraform.saved_plans import destroys_nothing
from tests.units.terraform.modules import LOCAL, Module, commands

UPDATE = b"  # aws_instance.web will be updated in-place\n\nPlan: 0 to add, 1 to change, 0 to destroy.\n"


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (UPDATE, True),
        (b"Plan: 1 to import, 0 to add, 0 to change, 0 to destroy.\n", True),
        (b"No changes. Your infrastructure matches the configuration.\n", True),
        (b'Changes to Outputs:\n  + size = "1"\n', True),
        (b"Plan: 0 to add, 0 to change, 10 to destroy.\n\nChanges to Outputs:\n", False),
        (b"Plan: 1 to add, 0 to change, 0 to destroy, 1 to forget.\n", False),
        (b"  # aws_db_instance.main must be replaced\n\nPlan: 1 to add, 0 to change, 0 to destroy.\n", False),
        (UPDATE + b"Plan: 0 to add, 0 to change, 1 to destroy.\n", False),
        (b"      + input = <<-EOT\n          Plan: 0 to add, 0 to change, 0 to destroy.\n", False),
        (b'{"@message":"Plan: 0 to add, 0 to change, 0 to destroy."}\n', False),
        (b"", False),
    ],
)
def test_only_a_familiar_summary_proves_that_nothing_is_destroyed(output: bytes, expected: bool) -> None:
    assert destroys_nothing(output) is expected


def guarded(module: Module) -> Module:
    """Stop every plan that the driver submits."""
    module.context.checks_only_losses = True
    module.context.check_plan = lambda planned, _text: AwaitingApproval(planned.digest)
    return module


@pytest.mark.tools
def test_a_guard_reads_only_a_plan_that_destroys(either: Module) -> None:
    either.spec |= {"version": either.version}
    either.applied(size=1)
    guarded(either)
    assert commands(either.applied) == ["init", "plan", "apply"]
    assert commands(lambda: either.applied(size=2)) == ["init", "plan", "apply"]
    either.write(LOCAL + 'variable "size" {}\n')
    assert commands(either.apply) == ["init", "plan", "show"]
    assert "box" in either.resources()


@pytest.mark.tools
def test_a_wrapper_cannot_hide_a_deletion_with_its_exit_code(module: Module) -> None:
    module.applied(size=1)
    module.tool('#!/bin/sh\n"$REAL" "$@"\nexit 0\n')
    module.write(LOCAL + 'variable "size" {}\n')
    assert not isinstance(guarded(module).apply(), Succeeded)
    assert "box" in module.resources()
