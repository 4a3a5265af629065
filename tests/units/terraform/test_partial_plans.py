"""A plan that leaves out part of the module never counts as a success."""

import pytest

from nyl.units.outcomes import Failed, Succeeded
from tests.units.terraform.modules import LOCAL, Module

pytestmark = pytest.mark.tools

PAIR = LOCAL + 'resource "terraform_data" "a" {}\nresource "terraform_data" "b" {}\n'


@pytest.mark.parametrize(
    ("program", "arguments", "created"),
    [
        ("terraform", "-target=terraform_data.a", {"a"}),
        ("tofu", "-parallelism=2 '--exclude' terraform_data.a", {"b"}),
        ("tofu", "-refresh-only", set()),
    ],
)
def test_a_partial_plan_is_applied_but_fails(tmp_path, shared, program, arguments, created) -> None:
    module = Module(tmp_path / "unit", program, shared=shared)
    module.write(PAIR)
    module.admit(TF_CLI_ARGS_plan=arguments)
    failed = module.apply()
    assert isinstance(failed, Failed)
    assert failed.retryable
    assert "only part of the module was applied" in failed.message
    assert set(module.resources()) == created
    module.admit(TF_CLI_ARGS_plan="-refresh-only=false")
    assert isinstance(module.apply(), Succeeded)


def test_other_operations_do_not_take_a_part_for_the_whole(module: Module) -> None:
    module.write(PAIR)
    module.applied()
    module.admit(TF_CLI_ARGS_plan="-target=terraform_data.a")
    assert "only part of the module was checked" in str(module.check())
    rejected = module.destroy()
    assert isinstance(rejected, Failed)
    assert not rejected.started
    module.admit(TF_CLI_ARGS_plan="-destroy")
    assert "nyl teardown" in str(module.apply())
    assert set(module.resources()) == {"a", "b"}


@pytest.mark.parametrize(
    "wrapper",
    [
        '[ "$1" = plan ] && exec $REAL "$@" -target=terraform_data.a',
        '[ "$1" = show ] && { $REAL "$@" | sed s/\\"complete\\":true/\\"complete\\":false/; exit; }',
    ],
)
def test_a_plan_that_the_tool_reports_as_incomplete_fails(module: Module, wrapper: str) -> None:
    module.write(PAIR)
    module.tool(f'#!/bin/sh\n{wrapper}\nexec $REAL "$@"\n')
    assert "only part of the module was applied" in str(module.apply())
