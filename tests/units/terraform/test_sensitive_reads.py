"""The sensitive outputs in a `terraform_remote_state` are masked, although it drops their marks."""

import pytest

from nyl.units.terraform.binary import Binary
from nyl.units.terraform.sensitive import mask_plan, mask_state
from nyl.units.terraform.workdir import Workdir
from tests.units.building import Bench, unit

OUTPUTS = {"host": "db.internal", "login": {"password": "canary-one"}}
READ = {"mode": "data", "type": "terraform_remote_state"}
STORED = READ | {"instances": [{"attributes": {"outputs": {"value": OUTPUTS, "type": ["object", {}]}}}]}
MODULE = {"child_modules": [{"resources": [READ | {"values": {"outputs": OUTPUTS}}, READ | {"values": {}}]}]}


@pytest.mark.parametrize(
    ("mask", "document"),
    [(mask_state, {"resources": [STORED]}), (mask_plan, {"prior_state": {"values": {"root_module": MODULE}}})],
)
def test_only_the_sensitive_outputs_are_masked_and_only_in_text(tmp_path, mask, document):
    bench = Bench(tmp_path)
    context = bench.context
    context.sensitive_reads = ("login", "absent")
    mask(Workdir(unit({}), context, Binary("tofu", tmp_path), bench.checkout, bench.temporary, {}, ()), document)
    assert context.readable(b"db.internal canary-one") == "db.internal ***"
    assert not context.masker.reveals("canary-one")
