"""The processes that each operation starts."""

import shutil
from pathlib import Path

import pytest

from nyl.units.terraform.tool_version import Binary, query_version
from tests.units.terraform.modules import Module, commands


@pytest.mark.tools
def test_a_plan_is_shown_only_for_drift_a_preview_or_an_approval(either: Module, tmp_path: Path) -> None:
    either.context.shared = tmp_path / "cache"
    either.spec |= {"version": either.version, "variables": {"size": 1}}
    either.declare(size="integer")
    assert commands(either.applied) == ["version", "init", "plan", "apply"]
    assert commands(either.applied) == ["init", "plan", "apply"]
    assert commands(either.check) == ["init", "plan"]
    assert commands(lambda: either.planned(size=2)) == ["init", "plan", "show"]
    # Only a `terraform_data` has drifted, so a second plan checks whether its value differs every time.
    assert commands(either.check) == ["init", "plan", "show", "plan", "show"]
    assert commands(lambda: either.apply("sha256:outdated")) == ["init", "plan", "show"]


@pytest.mark.tools
def test_a_wrapper_cannot_hide_drift_with_its_exit_code(module: Module) -> None:
    module.tool('#!/bin/sh\n"$REAL" "$@"\nexit 0\n')
    module.spec["variables"] = {"size": 1}
    assert "changes the exit code" in str(module.check())


def test_another_native_executable_is_treated_as_a_shim() -> None:
    assert not Binary("tofu", Path(str(shutil.which("env")))).is_direct


@pytest.mark.tools
def test_the_version_is_queried_again_when_the_executable_is_replaced(module: Module) -> None:
    for version in ("1.9.0", "1.10.0"):
        build_info = "# path\tgithub.com/hashicorp/terraform"
        path = module.tool(f"""#!/bin/sh\n{build_info}\necho '{{"terraform_version": "{version}"}}'\n""")
        assert query_version(Binary("terraform", path), module.unit, module.context, None) == version
