"""A registry's credentials are masked, wherever they come from."""

import json
from base64 import b64encode

import pytest

from nyl.units.images.credentials import named_credentials, own_credentials
from nyl.units.images.spec import Login
from tests.units.building import Bench

HOST = "registry.example.com"
AUTH = b64encode(b"ci:canary-one").decode()


@pytest.fixture
def bench(tmp_path):
    return Bench(tmp_path)


def use_auth_file(bench, settings):
    file = bench.temporary / "auth.json"
    file.write_text(json.dumps(settings))
    bench.context.variables = {**bench.context.variables, "REGISTRY_AUTH_FILE": str(file)}


def test_the_encoded_form_of_two_secrets_is_masked(bench):
    bench.context.secrets = {"user": "ci", "password": "canary-one"}
    named_credentials({HOST: Login("user", "password")}, bench.context)
    assert bench.context.readable(AUTH.encode()) == "***"


def test_an_auth_file_s_entry_is_masked(bench):
    use_auth_file(bench, {"auths": {HOST: {"auth": AUTH}}})
    own_credentials(HOST, bench.context)
    assert bench.context.readable(AUTH.encode()) == "***"


def test_a_credential_helper_s_secret_is_masked(bench):
    helper = bench.program(
        "docker-credential-test", """#!/bin/sh\necho '{"Username": "ci", "Secret": "canary-one"}'\n"""
    )
    use_auth_file(bench, {"credHelpers": {HOST: "test"}})
    bench.context.variables["PATH"] = str(helper.parent)
    own_credentials(HOST, bench.context)
    assert bench.context.readable(b"canary-one") == "***"
