"""Which withheld variables stop a unit or get a warning, and which are harmless."""

from functools import partial
from pathlib import Path
from typing import Any

import pytest

from nyl.units.admission import NoSecrets, admit_unit
from nyl.units.driver import ReceiptFacts
from nyl.units.terraform.analysis.configuration import parse_module
from nyl.units.terraform.backend import Backend
from nyl.units.terraform.overrides import find_override
from nyl.units.terraform.preflight import exposed_secrets, with_overrides, withheld_variables
from nyl.units.withheld import (
    Advisor,
    Start,
    UnitOperation,
    Withheld,
    runner_variables,
    withheld_from_script,
)

PLAN, EXECUTE, TEARDOWN, NATIVE = UnitOperation
STOP, WARNING, NOTHING = [True], [False], list[bool]()
LOCAL = Backend("local", {"path": "/state"})


def stops(
    environ: dict[str, str],
    operation: UnitOperation = EXECUTE,
    backend: Backend = LOCAL,
    arguments: str = "",
    **spec: Any,
) -> list[bool]:
    start = Start(spec, runner_variables(spec, environ), operation, arguments.split())
    received = admit_unit(spec, environ, NoSecrets()).variables
    found = list(withheld_variables("tofu", start, received, lambda: backend))
    assert not any("hunter2" in each.problem for each in found)
    return [each.stops for each in found]


@pytest.mark.parametrize(
    ("name", "value", "operation", "expected"),
    [
        ("TF_CLI_ARGS_plan", "-no-color -target=a.b", PLAN, STOP),
        ("TF_CLI_ARGS_plan", "--exclude a.b", TEARDOWN, STOP),
        ("TF_CLI_ARGS_plan", "-replace='a.b[\"c\"]'", EXECUTE, STOP),
        ("TF_CLI_ARGS_plan", "-refresh-only", EXECUTE, STOP),
        ("TF_CLI_ARGS_plan", "-destroy", EXECUTE, STOP),
        ("TF_CLI_ARGS_plan", "-state=other", EXECUTE, STOP),
        ("TF_CLI_ARGS", "-var password=hunter2", NATIVE, STOP),
        ("TF_CLI_ARGS_init", "-backend-config=password=hunter2", NATIVE, STOP),
        ("TF_CLI_ARGS_apply", "-var-file=prod.tfvars", EXECUTE, STOP),
        ("TF_CLI_ARGS_destroy", "-target=a.b", TEARDOWN, STOP),
        ("TF_WORKSPACE", "hunter2", PLAN, STOP),
        ("TF_CLI_ARGS_plan", "-refresh=false", EXECUTE, WARNING),
        ("TF_CLI_ARGS_init", "-upgrade", EXECUTE, WARNING),
        ("TF_ENCRYPTION", "hunter2", EXECUTE, WARNING),
        ("TF_CLI_ARGS", "-no-color -parallelism=3 -lock-timeout 5m -input=false", EXECUTE, NOTHING),
        ("TF_CLI_ARGS_plan", "-destroy=false -refresh=true -out=plan 'unbalanced", EXECUTE, NOTHING),
        ("TF_CLI_ARGS_plan", "-destroy", TEARDOWN, NOTHING),
        ("TF_CLI_ARGS_plan", "-target=a.b", NATIVE, NOTHING),
        ("TF_CLI_ARGS_apply", "-auto-approve", EXECUTE, NOTHING),
        ("TF_CLI_ARGS_apply", "-target=a.b", PLAN, NOTHING),
        ("TF_CLI_ARGS_destroy", "-target=a.b", EXECUTE, NOTHING),
        ("TF_CLI_ARGS_import", "-var-file=prod.tfvars", EXECUTE, NOTHING),
        ("TF_WORKSPACE", "default", EXECUTE, NOTHING),
        ("TF_WORKSPACE", "", EXECUTE, NOTHING),
    ],
)
def test_a_variable_that_changes_the_plan_is_reported_until_the_unit_sets_or_unsets_it(
    name: str, value: str, operation: UnitOperation, expected: list[bool]
) -> None:
    assert stops({name: value}, operation) == expected
    assert stops({name: value}, operation, env={"values": {name: None}}) == NOTHING
    assert stops({name: value}, operation, env={"values": {name: value}}) == NOTHING


def test_listing_a_variable_or_declaring_the_workspace_ends_the_stop() -> None:
    assert stops({"TF_CLI_ARGS_plan": "-target=a.b", "TF_WORKSPACE": "a"}, env={"optional": ["TF_*"]}) == NOTHING
    assert stops({"TF_WORKSPACE": "a"}, workspace="b") == NOTHING


def test_a_target_must_reach_the_plan_because_a_saved_plan_ignores_it() -> None:
    target = "-target=a.b"
    assert stops({"TF_CLI_ARGS_apply": target}, env={"optional": ["TF_*"]}) == STOP
    both = {"TF_CLI_ARGS_apply": target, "TF_CLI_ARGS_plan": target}
    assert stops(both, env={"optional": ["TF_CLI_ARGS_plan"]}) == NOTHING


@pytest.mark.parametrize(
    ("name", "value", "origin"),
    [
        ("TF_CLI_ARGS_plan", "-var=v=hunter2", "`spec.variables.v`"),
        ("TF_CLI_ARGS", "-var other=a --var w=hunter2", "`w` in dev.tfvars"),
        ("TF_CLI_ARGS_plan", "-var-file=dev.tfvars", "`spec.variables.v`"),
        ("TF_CLI_ARGS_init", "-backend-config=path=hunter2", "`spec.backend.path`"),
        ("TF_CLI_ARGS_init", "-backend-config dev.tfvars", ""),
        ("TF_CLI_ARGS_plan", "-var=v=3 -var=path=a -var-file=missing -var", ""),
    ],
)
def test_an_option_that_the_spec_overrides_is_reported_with_the_field_to_change(
    tmp_path: Path, name: str, value: str, origin: str
) -> None:
    (tmp_path / "dev.tfvars").write_text('v = 1\nw = "a"\n')
    spec = {"variables": {"v": 3}, "varFiles": ["dev.tfvars"], "backend": {"path": "/state"}}
    start = Start(spec, {name: value}, EXECUTE)
    find = partial(find_override, spec=spec, module=tmp_path, locate=tmp_path.joinpath)

    [stop] = with_overrides(withheld_variables("tofu", start, {}, lambda: LOCAL), start, {}, find)
    passed = list(with_overrides((), start, start.runner, find))

    assert stop.stops
    assert (origin or "spec.env.optional") in Advisor().fix(stop)
    assert [each.stops for each in passed] == (WARNING if origin else NOTHING)
    assert all(origin in each.problem and "hunter2" not in each.problem for each in passed)


def test_a_native_command_is_stopped_by_the_variable_of_its_own_subcommand() -> None:
    assert stops({"TF_CLI_ARGS_state_rm": "-state=other"}, NATIVE, arguments="state rm a.b") == STOP
    assert stops({"TF_CLI_ARGS_state_rm": "-state=other"}, NATIVE, arguments="state list") == NOTHING


@pytest.mark.parametrize(
    ("name", "value", "backend", "overriding"),
    [
        ("TF_HTTP_ADDRESS", "http://state.test", "http", {"address": "http://other.test"}),
        ("PG_CONN_STR", "postgres://me:hunter2@db/a", "pg", {"conn_str": "postgres://db/b"}),
        ("PG_SCHEMA_NAME", "a", "pg", {"schema_name": "b"}),
        ("PGHOST", "db", "pg", {"conn_str": "host=other"}),
        ("TF_CLOUD_ORGANIZATION", "a", "cloud", {"organization": "b"}),
        ("TF_CLOUD_PROJECT", "a", "cloud", {"workspaces": {"project": "b"}}),
        ("TF_WORKSPACE", "a", "cloud", {"workspaces": {"name": "a"}}),
        ("AWS_ENDPOINT_URL_S3", "http://s3.test", "s3", {"endpoints": {"s3": "http://other.test"}}),
        ("KUBE_CTX", "a", "kubernetes", {"config_context": "b"}),
        ("CONSUL_HTTP_ADDR", "consul.test", "consul", {"address": "other.test"}),
    ],
)
def test_a_backend_variable_stops_a_unit_unless_a_setting_overrides_it(
    name: str, value: str, backend: str, overriding: dict[str, Any]
) -> None:
    assert stops({name: value}, backend=Backend(backend, {})) == STOP
    assert stops({name: value}, backend=Backend(backend, overriding)) == NOTHING


def test_backend_variables_that_select_no_other_state_are_harmless() -> None:
    environ = {"PGPORT": "5432", "AWS_REGION": "eu-west-1", "TF_HTTP_PASSWORD": "a", "TF_CLOUD_HOSTNAME": "a"}
    for backend in ("pg", "s3", "http", "local", "unknown"):
        assert stops(environ, backend=Backend(backend, {})) == NOTHING


def test_a_script_gets_a_warning_for_the_variables_that_would_narrow_terraform() -> None:
    environ = {"TF_WORKSPACE": "a", "TF_CLI_ARGS_apply": "--target a.b", "TF_CLI_ARGS": "-no-color -lock-timeout=5m"}
    start = Start({}, environ, EXECUTE)
    found = [(each.variable, each.stops) for each in withheld_from_script(start, {})]
    assert found == [("TF_CLI_ARGS_apply", False), ("TF_WORKSPACE", False)]
    assert not list(withheld_from_script(start, environ))


def test_the_fix_suggests_only_edits_that_can_work() -> None:
    withheld = Withheld.that("KUBECONFIG", "selects a cluster")
    assert "admission" not in Advisor(admitted=["KUBE*"]).fix(withheld)
    assert "spec.admission.passthrough" in Advisor(admitted=["AWS_*"]).fix(withheld)
    assert "nyl.toml" in Advisor(inherits_env=True).fix(withheld)
    assert "spec.env.optional" not in Advisor(is_editable=False).fix(withheld)


@pytest.mark.parametrize(
    ("declaration", "count"),
    [
        ('"pw" {}', 1),
        ('"pw" { sensitive = false }', 1),
        ('"pw" { sensitive = true }', 0),
        ('"pw" { ephemeral = true }', 0),
        ('"other" {}', 0),
    ],
)
def test_a_secret_in_a_variable_that_is_not_sensitive_gets_a_warning(declaration: str, count: int) -> None:
    spec = {"source": {"path": "app"}, "env": {"secrets": {"TF_VAR_pw": "password", "other": "password"}}}
    module = parse_module({"main.tf": f"variable {declaration}\n".encode()}, "tofu")
    assert len(list(exposed_secrets(spec, lambda: module, ()))) == count
    assert len(list(exposed_secrets({"source": spec["source"]}, lambda: module, ["TF_VAR_pw", "other"]))) == count


@pytest.mark.parametrize(
    ("env", "received", "withheld", "is_lacking"),
    [
        ({"passthrough": ["ID"]}, None, "ID", True),
        ({"passthrough": ["I*"]}, None, "ID", True),
        ({"optional": ["ID"]}, None, "ID", False),
        ({"optional": ["ID"]}, ("ID",), "ID", True),
        ({"optional": ["ID"]}, ("ID",), "*", True),
        ({"optional": ["ID"]}, ("ID",), "", False),
        ({"passthrough": ["I*"]}, (), "ID", False),
        ({"passthrough": ["I*"], "values": {"ID": "1"}}, ("ID",), "ID", False),
        ({}, ("ID",), "ID", False),
    ],
)
def test_a_unit_lacks_a_withheld_secret_that_its_deployment_receives(
    env: dict[str, object], received: tuple[str, ...] | None, withheld: str, is_lacking: bool
) -> None:
    environ, receipt = {"NYL_WITHHELD_VARIABLES": withheld, "ID": ""}, ReceiptFacts(secret_variables=received)
    start = Start.of({"env": env}, environ, UnitOperation.PLAN, (), ["ID"], receipt)
    assert (start.failure(()) is not None) == is_lacking
    assert start.failure(["ID"]) is None
