"""Which program is started: the tool itself, of the version that the unit wants."""

from pathlib import Path

import pytest

from nyl.units.outcomes import Failed, FailureCategory, Succeeded
from nyl.units.terraform.binary import installed_versions
from tests.support import tools
from tests.support.environment import SYSTEM_PATH
from tests.units.terraform.modules import Module, terraform_version

NOISY = '#!/bin/sh\necho "[command]$REAL $*"\n$REAL "$@"\necho "::debug::Terraform exited with code $?."\n'
"""Like the wrapper of a setup action: it adds to the output, and always reports success."""

QUIET = '#!/bin/sh\nexec "$REAL" "$@"\n'
SWALLOWING = '#!/bin/sh\n"$REAL" "$@"\ncode=$?\n[ $code = 2 ] && exit 0\nexit $code\n'


def unfit(outcome: object) -> str:
    assert isinstance(outcome, Failed), outcome
    assert (outcome.category, outcome.retryable, outcome.started) == (FailureCategory.VERSION, True, False)
    return outcome.message


@pytest.mark.tools
@pytest.mark.parametrize("wrapper", [NOISY, SWALLOWING])
def test_a_wrapper_is_passed_over_for_the_tool_later_on_path(either: Module, wrapper: str) -> None:
    first = either.tool(wrapper)
    later = either.bin.parent / "later"
    later.mkdir()
    (later / first.name).symlink_to(either.real)
    either.admit(PATH=f"{either.bin}:{later}:{SYSTEM_PATH}")
    assert isinstance(either.apply(size=1), Succeeded)
    assert "[command]" not in either.text


@pytest.mark.tools
def test_a_wrapper_is_skipped_for_the_tool_next_to_it(module: Module) -> None:
    first = module.tool(NOISY)
    first.with_name(f"{first.name}-bin").symlink_to(module.real)
    assert isinstance(module.apply(size=1), Succeeded)
    assert "[command]" not in module.text


@pytest.mark.tools
def test_a_wrapper_without_the_tool_is_rejected_with_the_setting_to_disable(module: Module) -> None:
    module.tool(NOISY)
    assert "terraform_wrapper: false" in unfit(module.apply(size=1))
    assert not module.state.exists()


@pytest.mark.tools
def test_a_script_that_changes_the_exit_code_of_a_plan_is_rejected_before_the_apply(module: Module) -> None:
    module.tool(SWALLOWING)
    assert "changes the exit code" in unfit(module.apply(size=1))
    assert not module.state.exists()


@pytest.mark.tools
def test_a_script_that_hands_everything_on_will_do(module: Module) -> None:
    module.tool(QUIET)
    assert isinstance(module.apply(size=1), Succeeded)


@pytest.mark.tools
def test_directories_of_path_that_are_not_absolute_do_not_count(module: Module) -> None:
    module.admit(PATH=f":.:{module.bin}")
    module.write("not terraform", "terraform").chmod(0o755)
    module.write("not terraform", "infra/db/terraform").chmod(0o755)
    module.applied(size=1)


@pytest.mark.tools
def test_a_machine_without_the_tool_reports_it(module: Module) -> None:
    module.admit(PATH="/nowhere")
    reported = module.apply(size=1)
    assert reported == Failed(
        FailureCategory.START, True, "terraform was not found on PATH; install it, or add its directory to PATH"
    )


def install(path: Path, tool: Path | None = None) -> Path:
    """Link to a tool, or write a script that fails like a shim without a selected version."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if tool is None:
        path.write_text("#!/bin/sh\necho no version is selected >&2\nexit 1\n")
        path.chmod(0o755)
    else:
        path.symlink_to(tool)
    return path


@pytest.mark.parametrize(
    ("program", "variable", "path"),
    [
        ("terraform", "PATH", "terraform1.5.7"),
        ("terraform", "HOME", ".tfenv/versions/1.5.7/terraform"),
        ("terraform", "HOME", ".config/tfenv/versions/1.5.7/terraform"),
        ("terraform", "TFENV_CONFIG_DIR", "versions/1.5.7/terraform"),
        ("tofu", "TOFUENV_ROOT", "versions/1.5.7/tofu"),
        ("terraform", "HOME", ".tenv/Terraform/1.5.7/terraform"),
        ("tofu", "TENV_ROOT", "OpenTofu/1.5.7/tofu"),
        ("terraform", "HOME", ".terraform.versions/terraform_1.5.7"),
        ("tofu", "TF_INSTALL_PATH", ".terraform.versions/opentofu_1.5.7"),
        ("terraform", "HOME", ".asdf/installs/terraform/1.5.7/bin/terraform"),
        ("tofu", "ASDF_DATA_DIR", "installs/opentofu/1.5.7/bin/tofu"),
        ("terraform", "HOME", ".local/share/mise/installs/terraform/1.5.7/terraform"),
        ("terraform", "XDG_DATA_HOME", "mise/installs/terraform/1.5.7/bin/terraform"),
        ("tofu", "MISE_DATA_DIR", "installs/opentofu/1.5.7/tofu"),
    ],
)
def test_version_managers_directories_are_searched(tmp_path: Path, program: str, variable: str, path: str) -> None:
    root = tmp_path / "[a] {b}"
    executable = install(root / path)
    install(root / path.replace("1.5.7", "1.5.70"))
    assert list(installed_versions(program, "1.5.7", {"PATH": "", variable: str(root)})) == [executable]


@pytest.mark.tools
def test_the_required_version_is_found_later_on_path_also_by_a_provisioner(module: Module, tmp_path: Path) -> None:
    other = install(tmp_path / "other/terraform", tools.tofu())  # a second real executable, whose version differs
    module.admit(PATH=f"{other.parent}:{module.bin}:{SYSTEM_PATH}")
    module.spec["version"] = module.version
    provisioner = f'provisioner "local-exec" {{ command = "test $(command -v terraform) -ef {module.real}" }}'
    module.write(f'resource "terraform_data" "nested" {{\n  {provisioner}\n}}\n', "infra/db/nested.tf")
    assert module.apply(size=1) == Succeeded(versions={"terraform": module.version})


@pytest.mark.tools
def test_the_required_version_is_found_behind_a_shim_that_selects_none(module: Module, tmp_path: Path) -> None:
    (module.bin / "terraform").unlink()
    install(module.bin / "terraform", install(tmp_path / "tfenv/bin/terraform"))
    install(tmp_path / f"tfenv/versions/{module.version}/terraform", module.real)
    module.spec["version"] = module.version
    assert module.apply(size=1) == Succeeded(versions={"terraform": module.version})


@pytest.mark.tools
def test_a_missing_version_fails_before_init_and_lists_the_others(module: Module, tmp_path: Path) -> None:
    other = install(tmp_path / "Terraform/1.2.3/terraform")
    module.context.runner_variables = {"TENV_ROOT": str(tmp_path), "GITHUB_ACTIONS": "true"}
    module.admit(PATH=f"{module.bin}:{module.bin}")
    module.spec["version"] = "0.0.1"
    assert unfit(module.apply(size=1)) == (
        f"the unit requires terraform 0.0.1, which is not installed; found {module.bin}/terraform ({module.version}), "
        f"{other}; add a step that installs it to .github/actions/nyl-setup/action.yml, or to your own workflow"
    )
    assert module.text == ""


@pytest.mark.tools
def test_a_program_that_starts_another_version_in_the_module_does_not_apply(module: Module) -> None:
    module.spec["version"] = module.version
    reported = '{"terraform_version": "9.9.9", "resource_changes": [], "applyable": true}'
    module.tool(f'#!/bin/sh\nif [ "$1" = show ]; then echo \'{reported}\'; exit; fi\nexec $REAL "$@"\n')
    assert "planned with version 9.9.9" in unfit(module.apply(size=1))
    assert not module.state.exists()


@pytest.mark.tools
@pytest.mark.parametrize("pinned", [False, True])
def test_a_shim_selects_the_version_by_module_directory(module: Module, pinned: bool) -> None:
    selected = terraform_version(tools.tofu())  # a second real executable, whose version differs
    module.write(selected, "infra/db/.terraform-version")
    module.tool(f'#!/bin/sh\n[ -f .terraform-version ] && exec {tools.tofu()} "$@"\nexec $REAL "$@"\n')
    module.admit(PATH=f"{module.bin}:{module.real.parent}:{SYSTEM_PATH}")
    module.spec |= {"version": selected} if pinned else {}
    assert module.apply(size=1) == Succeeded(versions={"terraform": selected})


@pytest.mark.tools
def test_the_nearest_version_file_outside_the_root_is_the_default_version(module: Module) -> None:
    module.write("0.0.1", ".terraform-version")
    module.applied(size=1)
    module.write("# pinned\r\nv0.0.2\r\n", "infra/.terraform-version")
    for outcome in (module.apply(), module.check(), module.destroy()):
        assert "requires terraform 0.0.2" in unfit(outcome)
        assert "set in infra/.terraform-version" in unfit(outcome)
    assert "nyl teardown --source" in unfit(outcome)
    module.spec["version"] = "0.0.3"
    assert ".terraform-version" not in unfit(module.apply())
    module.spec["version"] = module.version
    module.applied()
    assert "but infra/.terraform-version specifies 0.0.2" in module.warnings


@pytest.mark.tools
def test_a_failing_shim_is_not_replaced_by_another_version(module: Module) -> None:
    module.tool("#!/bin/sh\necho 1.2.3 is not installed >&2\nexit 1\n")
    module.admit(PATH=f"{module.bin}:{module.real.parent}:{SYSTEM_PATH}")
    assert "1.2.3 is not installed" in unfit(module.apply(size=1))


@pytest.mark.tools
@pytest.mark.parametrize("printed", ["", "null", "[]", "{}", '{"terraform_version": 3}', "not json", "\\xff"])
def test_a_program_that_does_not_report_its_version_is_rejected(module: Module, printed: str) -> None:
    module.tool(f"#!/bin/sh\nprintf '{printed}'\n")
    assert "does not print the JSON" in unfit(module.apply(size=1))


@pytest.mark.tools
def test_an_exact_required_version_selects_the_executable(module: Module, tmp_path: Path) -> None:
    other = install(tmp_path / "other/terraform", tools.tofu())
    module.admit(PATH=f"{other.parent}:{module.bin}:{SYSTEM_PATH}")
    module.write(f'terraform {{ required_version = "= {module.version}" }}', "infra/db/version.tf")
    assert module.apply(size=1) == Succeeded(versions={"terraform": module.version})
