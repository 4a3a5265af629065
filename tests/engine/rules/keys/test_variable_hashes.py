"""Which values of the runner's variables differ from those in a receipt."""

from types import SimpleNamespace

import pytest

from nyl.engine.rules.keys.variable_hashes import changed_variables, hash_variables


@pytest.mark.parametrize(
    ("deployed", "present", "is_changed"),
    [("1", "1", False), ("1", "2", True), ("1", "", False), ("", "1", True), ("", "", False)],
)
def test_only_another_value_is_a_change(deployed, present, is_changed):
    receipt = SimpleNamespace(variable_hashes=hash_variables(["SIZE"], {"SIZE": deployed}, "shop/dev"))

    assert changed_variables({"SIZE": present}, receipt) == (("SIZE",) if is_changed else ())


def test_a_hash_is_stable_and_salted():
    dev, prod = (hash_variables(["SIZE"], {"SIZE": "1"}, scope)["SIZE"] for scope in ("shop/dev", "shop/prod"))

    assert (dev, prod) == ("eb5d762fb663:01d0ac43", "d70e04bd243b:bd946320")
