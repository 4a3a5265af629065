"""Tests of the clouds' backends. `scripts/test --suite clouds` runs them in a network namespace with only loopback."""

import os

import pytest

from tests.clouds.accounts import ACCOUNTS


@pytest.fixture
def account(backend, tmp_path):
    if "NYL_TEST_LOOPBACK" not in os.environ:
        pytest.fail("These backends must not reach a real cloud. Run `scripts/test --suite clouds`.")
    with ACCOUNTS[backend](tmp_path) as account:
        yield account
