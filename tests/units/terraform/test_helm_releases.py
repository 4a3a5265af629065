"""A Helm release's values are in no plan, error or log. A script replays the plans of `record_helm_plans.py`."""

import json
import textwrap
from contextlib import suppress
from pathlib import Path

import pytest

from nyl.units.terraform.apply_output import ApplyMessages
from nyl.units.terraform.backend import BACKEND_RECORD
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.helm_releases import without_quoted_objects, without_release_metadata
from nyl.units.terraform.plans import SavedPlan, make_plan, plan_text
from nyl.units.terraform.tool_version import Binary
from nyl.units.terraform.workdir import Workdir
from tests.units.building import Bench, unit

PLANS = Path(__file__).with_name("helm_plans")


def recorded(case="*"):
    files = sorted(PLANS.glob(f"*/{case}.txt"))
    return pytest.mark.parametrize("file", files, ids=[f"{file.parent.name}-{file.stem}" for file in files])


def replaying(bench, file, exit_code, stream=1):
    replay = f"""cat '{file}' >&{stream}\n[ "$1" = show ] || exit {exit_code}\n"""
    script = '#!/bin/sh\n[ "$2" = -json ] && exec echo {}\n' + replay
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


HIDDEN = "(hidden by nyl, because it can contain sensitive values)"
TEMPLATE = {"Spec": {"Env": [{"Name": "A", "Value": 'a}: field is immutable " {\\'}, {"Value": "canary canary"}]}}
JOB = 'Job.batch "migrate" is invalid: spec.template: Invalid value: %s: field is immutable'
PATCH = '"" is invalid: patch: Invalid value: %s: json: cannot unmarshal number into Go struct field EnvVar.value'
POD = (
    "spec: Forbidden: pod updates may not change fields other than `spec.tolerations` (only additions to existing "
    "tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)\n%s\n"
)
ERRORS = {
    "job": (JOB, json.dumps(TEMPLATE)),
    "job in Go's syntax": (JOB, 'core.PodTemplateSpec{Labels:map[string]string{"a":"}:"}, Value:"canary", T:<nil>}'),
    "map in Go's syntax": (JOB, 'map[string]interface {}{"password":"canary"}'),
    "list": (JOB, '[{"Value": "]: canary"}]'),
    "patch": (PATCH, json.dumps(json.dumps(TEMPLATE))),
    "patch as a map": (PATCH, '"map[data:map[password:canary]]"'),
    "no name": ("failed to create patch: map: %s does not contain declared merge key: name", "map[value:]] canary]"),
    "duplicate": ("The order in patch list:\n%s\n doesn't match $setElementOrder list:", "[map[name:A value:canary]]"),
    "pod": (POD, '@@ -13,7 +13,7 @@\n    "Env": [\n-     "Value": "canary",\n+     "Value": "canary-2",\n    ],'),
}
"""The API server's messages, and the objects that they quote."""
TOGETHER = " && ".join(message % quoted for message, quoted in ERRORS.values())


@pytest.mark.parametrize(("message", "quoted"), ERRORS.values(), ids=ERRORS)
def test_an_error_keeps_its_field_and_reason_but_not_its_object(message, quoted):
    assert without_quoted_objects(message % quoted) == message % HIDDEN


def test_each_of_several_errors_keeps_its_reason():
    assert without_quoted_objects(TOGETHER) == " && ".join(message % HIDDEN for message, _ in ERRORS.values())


@pytest.mark.parametrize("name", ["Web_1", "{{ .Values.name }}"])
def test_an_invalid_name_stays_visible(name):
    error = f'Service "{name}" is invalid: metadata.name: Invalid value: "{name}": must match [a-z]{{1,63}}'
    assert without_quoted_objects(error) == error


@pytest.mark.parametrize("quoted", [ERRORS[kind][1] for kind in ("job", "map in Go's syntax", "list", "patch")])
def test_a_reason_without_a_colon_stays_visible(quoted):
    error = "zones: Invalid value: %s. Use a or b.\n\nThis was checked by the validation rule at main.tf:6,3-13."
    assert without_quoted_objects(error % quoted) == error % HIDDEN


@pytest.mark.parametrize("kind", ["job", "patch"])
def test_an_error_may_be_truncated_anywhere(kind):
    message, quoted = ERRORS[kind]
    error = message % quoted
    assert not any("canary" in without_quoted_objects(error[:end]) for end in range(len(error)))


@pytest.mark.parametrize("part", ["summary", "detail"])
def test_an_applys_errors_have_no_objects(part):
    diagnostic = {"severity": "error", "summary": "Error upgrading chart", part: TOGETHER}
    messages = ApplyMessages()
    logged = messages.text(json.dumps({"type": "diagnostic", "diagnostic": diagnostic}).encode())
    for text in (logged, messages.failure_report()):
        assert "canary" not in text
        assert "field is immutable" in text


@pytest.mark.parametrize("width", [12, 78])
def test_a_plans_wrapped_errors_have_no_objects(tmp_path, width):
    errors = " && ".join(message % quoted for message, quoted in (ERRORS["job"], ERRORS["patch"], ERRORS["no name"]))
    file = tmp_path / "errors.txt"
    file.write_text("\nError: Dry-run failed\n\n" + textwrap.fill(errors, width, break_long_words=False) + "\n")
    bench = Bench(tmp_path)
    with pytest.raises(TerraformError) as raised:
        make_plan(replaying(bench, file, 1, stream=2))
    for text in (bench.text, raised.value.as_failure.detail):
        assert "canary" not in text
        assert text.count(HIDDEN) == 3
