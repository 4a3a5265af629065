"""The variables that describe the machine, and the setting that adds to them."""

import base64
from importlib.resources import files
from pathlib import Path

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.masking import Masker
from nyl.core.process.shims import with_trusted_paths
from nyl.project.config import NEW_PROJECT, load_config
from nyl.project.runner_settings import PROXIES
from nyl.units.admission import admit_unit
from nyl.units.machine import machine_variables, proxy_warning, terraform_settings, with_absolute_cli_config
from nyl.units.targets import target_variables

RUNNER = dict.fromkeys(("SSL_CERT_FILE", "LC_ALL", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "GIT_SSL_KEY"), "runner")


@pytest.mark.parametrize(
    ("listed", "values", "expected"),
    [
        ((), {}, {"SSL_CERT_FILE", "LC_ALL"}),
        (PROXIES, {}, {"SSL_CERT_FILE", "LC_ALL", "HTTPS_PROXY", "https_proxy"}),
        (PROXIES, {"HTTPS_PROXY": None}, {"SSL_CERT_FILE", "LC_ALL"}),
        ((), {"LANG": "C", "SSL_CERT_FILE": "own"}, set()),
    ],
)
def test_machine_variables_reach_a_unit_unless_it_has_its_own(listed, values, expected):
    spec = {"env": {"values": values}}
    variables = admit_unit(spec, RUNNER, None, always_passed=machine_variables(spec, listed)).variables
    assert {name for name, value in variables.items() if value == "runner"} == expected


def test_a_units_own_cli_configuration_replaces_the_runners():
    assert {"TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG"} <= set(terraform_settings({}))
    assert "TF_CLI_CONFIG_FILE" not in terraform_settings({"env": {"values": {"TERRAFORM_CONFIG": "own.tfrc"}}})


def test_a_relative_cli_configuration_becomes_absolute_only_if_the_file_exists(tmp_path):
    (tmp_path / "ci.tfrc").touch()
    environ = {"TF_CLI_CONFIG_FILE": "ci.tfrc", "TERRAFORM_CONFIG": "in-module.tfrc"}
    assert with_absolute_cli_config(environ, tmp_path) == environ | {"TF_CLI_CONFIG_FILE": f"{tmp_path}/ci.tfrc"}


@pytest.mark.parametrize("proxy", ["http://alice:p%40ss@proxy:3128", "alice:p%40ss@proxy:3128"])
def test_a_proxy_password_is_masked_in_its_address_and_header(proxy):
    mask = Masker(admit_unit({}, {"https_proxy": proxy}, None, always_passed=PROXIES).secret_values).mask
    assert mask(proxy).endswith("***@proxy:3128")
    assert mask(base64.b64encode(b"alice:p@ss").decode()).startswith("***")


def test_only_a_proxy_that_the_unit_neither_receives_nor_unsets_gets_a_warning():
    assert '["HTTPS_PROXY", "https_proxy", "NO_PROXY"]' in proxy_warning({}, RUNNER, ()).fix
    assert proxy_warning({}, RUNNER, PROXIES) is None
    assert proxy_warning({"env": {"values": {"HTTPS_PROXY": None}}}, RUNNER, ()) is None


def test_a_listed_variable_is_not_reported_as_withheld():
    assert not target_variables({}, {"DOCKER_CONTEXT": "colima"}, ["DOCKER_CONTEXT"], admitted=()).denied


@pytest.mark.parametrize(
    "name", ["AWS_*", "A=b", "TMPDIR", "NYL_UNIT", "GITHUB_TOKEN", "PGPASSWORD", "TF_VAR_a", "TF_HTTP_ADDRESS"]
)
def test_the_setting_rejects_patterns_credentials_and_terraform_inputs(name):
    with pytest.raises(NylError, match=r"nyl\.toml:2: `runner\.variables`"):
        load_config(f'[runner]\nvariables = ["{name}"]'.encode())


def test_only_new_projects_pass_the_proxy():
    for text in (NEW_PROJECT, files("nyl.project.scaffold").joinpath("templates/nyl.toml").read_bytes()):
        assert set(load_config(text).runner_variables) == {*PROXIES, "NO_PROXY", "no_proxy"}
    assert load_config(b"").runner_variables == ()


def test_mise_trusts_the_checkout_in_addition_to_the_paths_that_a_unit_passes():
    name = "MISE_TRUSTED_CONFIG_PATHS"
    assert with_trusted_paths({name: "/own"}, [Path("/checkout")]) == {name: "/own:/checkout"}
