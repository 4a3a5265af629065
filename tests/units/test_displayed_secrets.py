"""Displayed text hides a long token's end and shows common settings. Digests and stored data do not change."""

import sys

import pytest

from nyl.cli.shared.runner_masks import mask_commands
from nyl.core.mask_commands import requested_masks
from nyl.core.masking import Masker, RunnerValues, combined_masker, mask_address, secret_ranges, tool_masker
from nyl.units.commands.driver import CommandDriver
from nyl.units.outcomes import Succeeded
from tests.units.building import unit

CLAIMS = "eyJhbGciOiJIUzI1NiJ9." + "claims" * 26
TOKEN = f"{CLAIMS}.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjX"
SIBLING = f"{CLAIMS}.{'public' * 7}"
SECRET_FILE = "apiVersion: v1\nkind: Config\nenabled: false\nreplicas: 1\ntoken: correct-horse\n"
PUBLIC_FILE = "apiVersion: v1\nkind: ConfigMap\nenabled: false\nreplicas: 10\n"
PRINTED = f"{PUBLIC_FILE}...{TOKEN[-40:]}"
DISPLAYED = f"{PUBLIC_FILE}...jftJeZ4C***"
FAILING_TEST = f"""
import pytest
@pytest.fixture
def headers():
    return {{"Authorization": "Bearer {TOKEN}"}}
def test_login(headers):
    assert False
"""


@pytest.fixture(autouse=True)
def no_other_secrets(monkeypatch):
    monkeypatch.setattr(requested_masks, "values", ())
    monkeypatch.setattr("nyl.core.masking._maskers", set())


def of_unit(*secrets):
    return tool_masker(secrets, {}, (), ())


def of_github(*secrets):
    return tool_masker((), {}, secrets, ())


def of_add_mask(*secrets):
    masker = of_unit()
    masker.request(secrets)
    return masker


def of_report(*secrets):
    return RunnerValues({}, secrets=secrets)


def of_trace(*secrets):
    masker = combined_masker()
    masker.add(*secrets)
    return masker


def printing(text):
    return unit({"command": ["/bin/sh", "-c", ":"], "plan": ["/bin/sh", "-c", f"printf '{text}'"]})


@pytest.mark.parametrize("masker", [of_unit, of_github, of_add_mask, of_report, of_trace])
def test_every_display_shows_settings_and_hides_a_tokens_end(masker):
    assert masker(SECRET_FILE, TOKEN).mask(PRINTED) == DISPLAYED


def test_a_setting_from_yamlencode_stays_readable():
    masker = of_unit('"replicas": 1\n"token": "correct-horse"\n')
    assert masker.mask('"replicas": 10\n"token": "correct-horse"') == '"replicas": 10\n***'


def test_the_runner_masks_a_tokens_end_but_no_setting():
    masked = {command.removeprefix("::add-mask::") for command in mask_commands([SECRET_FILE, TOKEN], ())}
    assert masked >= {"token: correct-horse", "correct-horse", TOKEN, TOKEN[-32:]}
    assert not any(text in PUBLIC_FILE for text in masked)


@pytest.mark.parametrize("secret", [f"{TOKEN}\n", f"Bearer {TOKEN}", f'{{"token":"{TOKEN}"}}'])
def test_a_token_is_recognized_within_a_secret(secret):
    assert of_unit(secret).mask(f"{TOKEN} ...{TOKEN[-32:]}") == "*** ...***"


@pytest.mark.parametrize(
    ("secret", "public"),
    [(TOKEN, SIBLING), (f"/secret/{TOKEN}", f"/public/{TOKEN}"), (TOKEN[-99:], TOKEN[-32:])],
    ids=["same issuer", "resource ID", "short token"],
)
def test_a_similar_public_value_stays_readable(secret, public):
    assert of_unit(secret).mask(public) == public


@pytest.mark.parametrize(
    "line", ["some-pass-phrase: true", "hunter2: true", f"{'a' * 21}: true", "pin: 123", "namespace: shop"]
)
def test_a_line_that_could_be_a_password_is_neither_shown_nor_stored(line):
    masker = of_unit(f"{SECRET_FILE}{line}\n")
    assert masker.mask(line) == "***"
    assert masker.reveals(line)


def test_a_key_in_a_credential_does_not_hide_an_iam_action():
    assert of_github("route53:\n  key: correct-horse\n").mask("route53:GetChange") == "route53:GetChange"


@pytest.mark.slow
def test_a_token_that_pytest_abbreviates_is_unusable(bench):
    bench.context.masker = of_unit(TOKEN)
    bench.program("test_login.py", FAILING_TEST)
    failed = bench.sh(f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 '{sys.executable}' -m pytest -q")
    for text in (bench.text, failed.detail):
        assert "jftJeZ4C***'}" in text
        assert TOKEN[-32:] not in text


def test_a_plan_keeps_the_digest_that_0_8_0_recorded(bench):
    bench.context.masker = of_unit(SECRET_FILE, TOKEN)
    planned = bench.plan(CommandDriver(), printing(PRINTED))
    assert planned.text == DISPLAYED
    assert planned.digest == "sha256:cdd0888a39f061f055708d0fb2b803dbaf0b9fafe044c3ae5213744e7442776c"


def test_a_resource_keeps_the_address_that_0_8_0_recorded():
    address = 'a.b["replicas: 10"]'
    assert mask_address(address, of_unit(SECRET_FILE), None) == 'a.b["***0"]'
    assert mask_address(address, Masker(), of_report(SECRET_FILE)) == 'a.b["***0"] (d6eca105)'


def test_a_tokens_end_changes_no_stored_data():
    end = TOKEN[-40:]
    assert not of_unit(TOKEN).reveals(end)
    assert mask_address(end, of_unit(TOKEN), of_report(TOKEN)) == end
    assert secret_ranges({"output": end}, [TOKEN]) == {}


def test_one_token_plans_and_another_applies(bench):
    command = printing(f"{SIBLING} {PRINTED}")
    bench.context.masker = of_unit(TOKEN)
    bench.context.approved_digest = bench.plan(CommandDriver(), command).digest
    bench.context.masker = of_unit(f"{CLAIMS}.{'deploy' * 7}")
    assert isinstance(bench.execute(CommandDriver(), command), Succeeded)
