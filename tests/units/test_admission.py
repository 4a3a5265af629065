"""Which variables a unit gets."""

from collections.abc import Collection, Mapping
from datetime import timedelta

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.project.resources import Admission
from nyl.project.secrets import VariableSecrets
from nyl.project.units import RenderedUnit
from nyl.units.admission import admit, admit_unit, explain_withheld
from nyl.units.allow_lists import check_admission
from nyl.units.outcomes import Failed, FailureCategory

RUNNER = {"PATH": "/bin", "HOME": "/home/u", "LANG": "de_DE", "REGION": "eu", "GIT_DIR": "/x", "TF_LOG": "trace"}
RUNNER |= {"USER": "u"}


class Vault:
    """Secrets that count how often they are requested."""

    def __init__(self, **values: str) -> None:
        self.values = values
        self.asked: list[Collection[str]] = []

    def get(self, keys: Collection[str]) -> Mapping[str, str]:
        self.asked.append(keys)
        return {key: self.values[key] for key in keys if key in self.values}


class ClosedVault:
    """Secrets that cannot be read."""

    def get(self, keys: Collection[str]) -> Mapping[str, str]:
        raise NylError(Code.SECRET_UNAVAILABLE, "The vault is closed.", "open it")


def rendered(passthrough: tuple[str, ...], secrets: Mapping[str, str]) -> RenderedUnit:
    return RenderedUnit(
        api_version="units.gitops.nyl/v1",
        kind="Command",
        name="seed",
        labels={},
        location=Location("u.yaml", 1),
        spec={},
        enabled=True,
        outputs={},
        depends_on=(),
        approval=None,
        deletion_policy=None,
        timeout=timedelta(minutes=1),
        passthrough=passthrough,
        secrets=secrets,
    )


def test_unreadable_secrets_are_reported_with_a_fix() -> None:
    failure = admit([], {"A": "a"}, RUNNER, ClosedVault()).failure()
    assert failure is not None
    assert failure.message == "The vault is closed; open it"


def test_a_unit_gets_only_base_and_declared_variables() -> None:
    admitted = admit(["REGION"], {"PGPASSWORD": "db"}, RUNNER, Vault(db="hunter22"))

    assert admitted.variables == {
        "PATH": "/bin",
        "HOME": "/home/u",
        "LANG": "de_DE",
        "USER": "u",
        "LOGNAME": "u",
        "REGION": "eu",
        "PGPASSWORD": "hunter22",
    }
    assert admitted.failure() is None


def test_a_runner_without_path_and_lang_gets_usable_ones() -> None:
    variables = dict(admit([], {}, {}, Vault()).variables)
    assert variables.pop("USER") == variables.pop("LOGNAME") != ""
    assert variables == {"PATH": "/usr/local/bin:/usr/bin:/bin", "LANG": "C.UTF-8"}


@pytest.mark.parametrize("field", ["passthrough", "optional"])
def test_patterns_skip_the_github_token_and_nyl_variables(field: str) -> None:
    private = dict.fromkeys(["GITHUB_TOKEN", "GH_TOKEN", "NYL_SECRET_DB", "NYL_ACTION_GITHUB_TOKEN"], "x")
    runner = {**private, "TF_TOKEN_example_com": "12345678"}

    admitted = admit_unit({"env": {field: ["*", "GITHUB_*", "UNSET_*"]}}, runner, None)

    assert admitted.variables.keys() & runner.keys() == {"TF_TOKEN_example_com"}
    assert (admitted.missing, admitted.secret_values) == ((), ("12345678",))
    assert admit_unit({"env": {field: ["GH_TOKEN"]}}, runner, None).variables["GH_TOKEN"] == "x"


@pytest.mark.parametrize(
    ("value", "expected"), [("", ""), (8, "8"), (True, "true"), ({"a": ["é"]}, '{"a":["é"]}'), (None, None)]
)
def test_values_override_runner_variables(value: object, expected: str | None) -> None:
    admitted = admit_unit({"env": {"optional": ["REG*"], "values": {"REGION": value}}}, RUNNER, None)
    assert admitted.variables.get("REGION") == expected


@pytest.mark.parametrize(
    ("entry", "glob", "allowed"),
    [
        ("AWS_*", "AWS_*", True),
        ("AWS_S*", "AWS_*", True),
        ("A*", "AWS_*", False),
        ("AWS_*", "AWS_REGION", False),
        ("AWS_*", "AWS_[!S]*", False),
        ("AWS_*", "AWS_?", False),
        ("OTHER", "AWS_*", False),
    ],
)
def test_admission_must_cover_every_possible_match(entry: str, glob: str, allowed: bool) -> None:
    for unit in (rendered((entry,), {}), replace(rendered((), {}), spec={"env": {"optional": [entry]}})):
        assert (check_admission(unit, "dev", Admission((glob,))) is None) is allowed


def test_missing_credentials_stop_the_unit_and_are_all_named() -> None:
    failure = admit(["REGION", "AWS_PROFILE"], {"A": "a", "B": "b"}, RUNNER, Vault(a="1")).failure()

    assert failure is not None
    assert (failure.category, failure.retryable) == (FailureCategory.CREDENTIALS, True)
    assert failure.message == (
        "environment variable AWS_PROFILE is not set on the runner; "
        "secret b (for B) does not exist: set it in the secrets provider"
    )


def test_an_empty_secret_is_missing_unless_the_unit_allows_it() -> None:
    provider = VariableSecrets({"NYL_SECRET_DB_PASSWORD": "", "NYL_SECRET_NPM": ""})
    env = {"secrets": {"P": "db-password"}}

    assert admit_unit({"env": env}, {}, provider, ["npm"]).missing == (
        "secret db-password (for P) is empty: set `NYL_SECRET_DB_PASSWORD`, "
        "or add db-password to `spec.env.allowEmptySecrets`",
        "secret npm is empty: set `NYL_SECRET_NPM`, or add npm to `spec.env.allowEmptySecrets`",
    )
    allowed = admit_unit({"env": {**env, "allowEmptySecrets": ["db-password", "npm"]}}, {}, provider, ["npm"])
    assert (allowed.missing, allowed.variables["P"], allowed.secrets) == ((), "", {"npm": ""})


def test_secrets_that_cannot_be_read_stop_the_unit() -> None:
    failure = admit([], {"A": "a"}, RUNNER, ClosedVault()).failure()

    assert failure is not None
    assert failure.category is FailureCategory.CREDENTIALS
    assert "vault is closed" in failure.message


def test_secrets_are_requested_only_when_a_unit_needs_them() -> None:
    vault = Vault()
    admit(["REGION"], {}, RUNNER, vault)

    assert vault.asked == []


def test_secrets_and_passed_through_credentials_are_to_be_masked() -> None:
    runner = {**RUNNER, "NPM_TOKEN": "npm_12345678", "SSH_KEY": "/home/u/.ssh/key", "AWS_SECRET_ACCESS_KEY": "wJalrXUt"}

    admitted = admit(["REGION", "NPM_TOKEN", "SSH_KEY", "AWS_SECRET_ACCESS_KEY"], {"A": "a"}, runner, Vault(a="sesame"))

    assert admitted.secret_values == ("sesame", "npm_12345678", "wJalrXUt")


def test_admitted_values_do_not_show_in_a_traceback() -> None:
    assert "hunter22" not in repr(admit([], {"A": "a"}, RUNNER, Vault(a="hunter22")))


@pytest.mark.parametrize(
    ("passthrough", "secrets", "denied"),
    [
        (("AWS_REGION",), {"A": "app-key"}, None),
        (("HOME2",), {}, "variable HOME2"),
        ((), {"A": "root-key"}, "secret root-key"),
        (("aws_region",), {}, "variable aws_region"),
    ],
)
def test_an_environment_bounds_what_its_units_may_ask_for(
    passthrough: tuple[str, ...], secrets: dict[str, str], denied: str | None
) -> None:
    rejection = check_admission(rendered(passthrough, secrets), "dev", Admission(("AWS_*",), ("app-*",)))

    assert (rejection is None) == (denied is None)
    if rejection is not None:
        assert rejection.diagnostic.code is Code.ADMISSION_DENIED
        assert denied is not None
        assert denied in rejection.diagnostic.message


def test_secrets_of_the_driver_itself_reach_no_variable() -> None:
    vault = Vault(user="alice", password="hunter22")
    given = admit((), {"NAME": "user"}, {}, vault, ("user", "password"))
    assert given.secrets == {"user": "alice", "password": "hunter22"}
    assert given.variables["NAME"] == "alice"
    assert "hunter22" not in given.variables.values()
    assert set(given.secret_values) == {"alice", "hunter22"}
    assert vault.asked == [("user", "password")]


def test_a_missing_secret_of_the_driver_is_reported() -> None:
    given = admit((), {}, {}, VariableSecrets({}), ("user", "user"))
    assert given.missing == ("secret user does not exist: set `NYL_SECRET_USER`",)


def test_secrets_of_the_driver_must_be_admitted() -> None:
    rejected = check_admission(rendered((), {}), "dev", Admission((), ("db-*",)), ("registry-user",))
    assert rejected is not None
    assert "secret registry-user" in rejected.diagnostic.message
    assert check_admission(rendered((), {}), "dev", Admission((), ("registry-*",)), ("registry-user",)) is None


def test_a_failure_in_a_job_without_secrets_says_that_they_are_withheld() -> None:
    failed = Failed(FailureCategory.EXECUTION, True, "denied")
    explained = explain_withheld(failed, {"env": {"optional": ["AWS_*"]}}, {"NYL_WITHHELD_VARIABLES": "*"})
    assert explained == Failed(FailureCategory.CREDENTIALS, True, "denied (this job does not receive secrets)")
