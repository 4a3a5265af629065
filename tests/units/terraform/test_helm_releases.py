"""A Helm release's old values are in no plan or log. A script replays the plans of `record_helm_plans.py`."""

from contextlib import suppress
from pathlib import Path

import pytest

from nyl.units.terraform.backend import BACKEND_RECORD
from nyl.units.terraform.binary import Binary, TerraformError
from nyl.units.terraform.helm_releases import without_release_metadata
from nyl.units.terraform.plans import SavedPlan, make_plan, plan_text
from nyl.units.terraform.workdir import Workdir
from tests.units.building import Bench, unit

PLANS = Path(__file__).with_name("helm_plans")


def recorded(case="*"):
    files = sorted(PLANS.glob(f"*/{case}.txt"))
    return pytest.mark.parametrize("file", files, ids=[f"{file.parent.name}-{file.stem}" for file in files])


def replaying(bench, file, exit_code):
    script = f"""#!/bin/sh\n[ "$2" = -json ] && exec echo {{}}\ncat '{file}'\n[ "$1" = show ] || exit {exit_code}\n"""
    tofu = Binary("tofu", bench.program("tofu", script))
    (bench.temporary / BACKEND_RECORD).write_text('{"backend": {"type": "local"}}')
    return Workdir(unit({}), bench.context, tofu, bench.checkout, bench.temporary, {}, ())


@recorded()
def test_only_the_metadata_of_the_release_is_hidden(file):
    printed = file.read_bytes()
    shown = without_release_metadata(printed)
    assert b"canary" not in shown
    for public in (b'"image": "v2"', b'"image" = "v1"', b"\n  # ", b"\nPlan: "):
        assert shown.count(public) == printed.count(public)


@recorded("rotation")
def test_a_plan_may_be_truncated_anywhere(file):
    printed = file.read_bytes()
    assert b"canary" in printed
    assert not any(b"canary" in without_release_metadata(printed[:end]) for end in range(0, len(printed), 7))


def test_a_value_named_metadata_stays_visible():
    printed = (PLANS / "tofu-helm3/rotation.txt").read_bytes()
    value = b'+ metadata = {\n                  + team = "web"'
    assert value in without_release_metadata(printed.replace(b'+ "image": "v2"', value))


@pytest.mark.parametrize(("case", "exit_code"), [("rotation", 2), ("failure", 1)])
def test_neither_the_log_nor_the_plans_text_has_the_old_values(tmp_path, case, exit_code):
    bench = Bench(tmp_path)
    workdir = replaying(bench, PLANS / f"tofu-helm3/{case}.txt", exit_code)
    plan = SavedPlan(workdir.plan_file, is_empty=False)  # its text comes from `show`
    with suppress(TerraformError):
        plan = make_plan(workdir)
    for text in (bench.text, plan_text(workdir, plan)):
        assert "canary" not in text
        assert "hidden by nyl" in text
