import json
from collections.abc import Mapping
from pathlib import Path

import pytest

from nyl.action.command_lines import ReportFiles, command_line
from nyl.action.input_parsing import PREFIX, action_inputs
from nyl.action.inputs import ActionInputs, Command, CommentMode
from nyl.action.plan_file import plan_approvals
from nyl.action.results.comment_keys import base_key
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError


def variables(inputs: Mapping[str, str]) -> dict[str, str]:
    return {PREFIX + name.upper().replace("-", "_"): value for name, value in inputs.items()}


@pytest.mark.parametrize(
    ("inputs", "expected"),
    [
        ({}, ActionInputs(Command.PLAN)),
        ({"command": " verify "}, ActionInputs(Command.VERIFY)),
        (
            {"environment": "dev, staging\nproduction dev"},
            ActionInputs(Command.PLAN, environments=("dev", "staging", "production")),
        ),
        ({"group": "all"}, ActionInputs(Command.PLAN, groups=("all",))),
        ({"selector": "a=b,c=d\ne=f"}, ActionInputs(Command.PLAN, selectors=("a=b,c=d", "e=f"))),
        (
            {"args": "--reason\r\nit must, be so\n\n  --fail-fast  \n"},
            ActionInputs(Command.PLAN, arguments=("--reason", "it must, be so", "--fail-fast")),
        ),
        ({"working-directory": "infra"}, ActionInputs(Command.PLAN, working_directory="infra")),
        (
            {"comment": "never", "comment-key": "k"},
            ActionInputs(Command.PLAN, comment=CommentMode.NEVER, comment_key="k"),
        ),
        (
            {"command": "reconcile", "approve": "db\nweb=sha256:00\n", "allow-teardown": "True"},
            ActionInputs(Command.RECONCILE, approve=("db", "web=sha256:00"), allow_teardown=True),
        ),
        (
            {"summary": "false", "fail-on-waiting": "true"},
            ActionInputs(Command.PLAN, summary=False, fail_on_waiting=True),
        ),
        ({"command": "teardown", "environment": "dev"}, ActionInputs(Command.TEARDOWN, environments=("dev",))),
    ],
)
def test_inputs_are_read_from_variables(inputs: dict[str, str], expected: ActionInputs) -> None:
    assert action_inputs(variables(inputs)) == expected


@pytest.mark.parametrize(
    ("inputs", "words"),
    [
        ({"command": "destroy"}, ["command has the invalid value 'destroy'"]),
        (
            {"summary": "yes", "comment": "sometimes"},
            ["summary has the invalid value 'yes'", "comment has the invalid value 'sometimes'"],
        ),
        ({"allow-teardown": "true"}, ["allow-teardown is not supported by the command plan"]),
        ({"command": "verify", "approve": "db"}, ["approve is not supported by the command verify"]),
        ({"comment-key": "k" * 201}, ["comment-key has 201 characters"]),
        ({"path": "p", "revision": "c", "reason": "r"}, ["path is not", "revision is not", "reason is not"]),
        ({"command": "promote"}, ["takes a path"]),
        ({"command": "promote", "path": "p", "environment": "a"}, ["takes a path"]),
        ({"command": "attest"}, ["attest takes exactly one environment"]),
        ({"command": "teardown"}, ["exactly one environment"]),
        ({"command": "teardown", "environment": "a b"}, ["exactly one environment"]),
        ({"command": "teardown", "environment": "a", "group": "g"}, ["exactly one environment"]),
        (
            {"command": "verify", "environment": "a", "issue": "true", "args": "--unit=db"},
            ["one whole environment, but args contains '--unit=db'"],
        ),
    ],
)
def test_every_wrong_input_is_reported(inputs: dict[str, str], words: list[str]) -> None:
    with pytest.raises(NylError) as rejected:
        action_inputs(variables(inputs))
    reported = rejected.value.diagnostics
    assert {each.code for each in reported} == {Code.ACTION_INPUT}
    assert len(reported) == len(words)
    assert all(any(text in each.message for each in reported) for text in words)


def test_the_token_is_in_no_text_of_the_inputs() -> None:
    inputs = action_inputs(variables({"github-token": "ghs_secret"}))
    assert inputs.token == "ghs_secret"
    assert "ghs_secret" not in repr(inputs)


FILES = ReportFiles.within(Path("/r"))
REPORTS = ("--report=json:/r/report.json", "--report=markdown:/r/report.md", "--report=summary:/r/summary.md")


@pytest.mark.parametrize(
    ("inputs", "author", "expected"),
    [
        (ActionInputs(Command.VALIDATE), None, ("validate", *REPORTS)),
        (
            ActionInputs(Command.PLAN, ("dev", "--local"), ("a=b",), ("g",)),
            None,
            (
                "plan",
                "--environment=dev",
                "--environment=--local",
                "--selector=a=b",
                "--group=g",
                "--preview",
                *REPORTS,
            ),
        ),
        (
            ActionInputs(Command.RECONCILE, ("dev",), approve=("db=sha256:0",), allow_teardown=True),
            "A <a@b>",
            (
                "reconcile",
                "--environment=dev",
                "--approve=db=sha256:0",
                "--allow-teardown",
                "--author=A <a@b>",
                *REPORTS,
            ),
        ),
        (
            ActionInputs(Command.RECONCILE, arguments=("--author", "B <b@c>")),
            "A <a@b>",
            ("reconcile", *REPORTS, "--author", "B <b@c>"),
        ),
        (
            ActionInputs(Command.PLAN, ("$(touch pwned)",), arguments=("--unit", "a b; c"), preview=False),
            None,
            ("plan", "--environment=$(touch pwned)", *REPORTS, "--unit", "a b; c"),
        ),
        (ActionInputs(Command.PLAN, arguments=("--teardown",)), None, ("plan", *REPORTS, "--teardown")),
        (
            ActionInputs(Command.PROMOTE, path="--help", revision="c", reason="a\n--b"),
            None,
            ("promote", "--revision=c", "--reason=a\n--b", *REPORTS, "--", "--help"),
        ),
    ],
)
def test_inputs_become_a_command_line(inputs: ActionInputs, author: str | None, expected: tuple[str, ...]) -> None:
    assert command_line(inputs, FILES, author) == expected


def test_jobs_for_different_environments_have_comments_of_their_own() -> None:
    inputs = [
        ActionInputs(Command.PLAN, (name,), working_directory=directory) for name in "ab" for directory in (".", "x")
    ]
    assert len({base_key(each) for each in inputs}) == 4
    assert base_key(inputs[0]) == "plan a"


def test_a_given_key_wins_and_a_long_one_is_shortened_but_stays_its_own() -> None:
    assert base_key(ActionInputs(Command.PLAN, comment_key="mine")) == "mine"
    long = [ActionInputs(Command.PLAN, ("e" * 300 + name,)) for name in "ab"]
    keys = {base_key(each) for each in long}
    assert len(keys) == 2
    assert all(len(each) < 200 for each in keys)


@pytest.mark.parametrize(
    ("approve", "copied"), [("db=sha256:0", ()), ("dev/db=sha256:0", ()), ("db", ("dev/db=sha256:1",))]
)
def test_a_given_digest_takes_precedence_over_the_plan_file(tmp_path, approve, copied) -> None:
    file = tmp_path / "plan.json"
    units = {"db": {"action": "await-approval", "changeDigest": "sha256:1"}}
    file.write_text(json.dumps({"environments": {"dev": {"units": units}}}))
    inputs = ActionInputs(Command.RECONCILE, approve=(approve,), approve_plan=True, plan_file=str(file))
    assert plan_approvals(inputs) == copied


def test_approving_a_plan_does_not_repeat_a_script_that_waits_for_an_edit(tmp_path) -> None:
    file = tmp_path / "plan.json"
    units = {"seed": {"action": "await-approval", "awaitsEdit": True}}
    file.write_text(json.dumps({"environments": {"dev": {"units": units}}}))
    assert plan_approvals(ActionInputs(Command.RECONCILE, approve_plan=True, plan_file=str(file))) == ()
