"""A preview runs only the teardowns that delete its own resources."""

from nyl.core.structs import replace
from nyl.engine.rules.resources.previews import (
    DeployedScript,
    Teardown,
    adds_own_claim,
    declared_owner_of,
    may_be_foreign,
    may_be_own,
    may_have_declared_owner,
    teardown_candidates,
)
from nyl.state.model.documents import Attempts
from tests.engine.builders import desired, observed, receipt
from tests.engine.rules.tables import table, with_identity, with_spec

SPEC = {"command": "createdb shop", "teardown": "dropdb shop"}
ENVIRONMENT, UNIT = ("db-$NYL_ENVIRONMENT",), ("db-$NYL_UNIT",)
NAMED = {"env": {"values": {"NS": "pr-7"}}, "values": {"name": "pr-7"}}
RECEIPT = ("dropdb $(jq .id $NYL_RECEIPT)",)
DROP_BY_NAME = {"teardown": "dropdb $NYL_ENVIRONMENT"}
BY_NAME = DROP_BY_NAME | {"command": "createdb $NYL_ENVIRONMENT"}
DROP_PR_7 = {"teardown": "dropdb pr-7"}
LOGGED = {step: f'log "Changing $NYL_ENVIRONMENT"; {script}' for step, script in SPEC.items()}
OUTPUT = {"outputs": {"id": 1}}


def deployed(environment, name="db", outputs=None, **spec):
    if outputs:
        spec["outputs"] = {name: {"type": "string"} for name in outputs}
    document = with_identity(with_spec(desired(name), **SPEC | spec), environment=environment)
    return DeployedScript(document, observed(name, receipt(outputs=outputs or {})))


def teardown(command_lines=(), teardown_lines=(), **unit):
    return Teardown(deployed("pr-7", **unit), command_lines, teardown_lines)


@table(
    "own, declared, is_shared",
    {
        "equal": (teardown(), {}, True),
        "another teardown": (teardown(teardown="dropdb -f shop"), {}, True),
        "another size": (teardown(env={"values": {"SIZE": "small"}}), {"env": {"values": {"SIZE": "large"}}}, True),
        "another size and a former name": (teardown(name="store", movedFrom="db", values={"size": 1}), {}, True),
        "the preview's name": (teardown(teardown="dropdb shop-pr-7"), {}, False),
        "the preview's name in both": (teardown(values={"size": 1}, **DROP_PR_7), DROP_PR_7, True),
        "the preview's name in a message": (teardown(teardown="echo pr-7; dropdb shop"), {}, True),
        "the preview's directory": (teardown(workingDir="previews/pr-7"), {}, False),
        "another unit with another teardown": (teardown(name="copy", teardown="dropdb other"), {}, False),
        "another unit in another directory": (teardown(name="copy", workingDir="preview"), {}, False),
        "both files read the environment": (teardown(ENVIRONMENT, ENVIRONMENT), {}, False),
        "only the command reads it": (teardown(ENVIRONMENT), {}, True),
        "only the teardown reads it": (teardown((), ENVIRONMENT), {}, True),
        "the command has it from a template": (teardown((), ENVIRONMENT, command="createdb pr-7"), {}, False),
        "both steps read the environment": (teardown(**BY_NAME), BY_NAME, False),
        "both steps read it, with equal outputs": (teardown(**BY_NAME, **OUTPUT), BY_NAME | OUTPUT, False),
        "the teardown reads it, with equal outputs": (teardown(**DROP_BY_NAME, **OUTPUT), DROP_BY_NAME | OUTPUT, True),
        "a template and the teardown have it, with equal outputs": (
            teardown(command="createdb pr-7", **DROP_BY_NAME, **OUTPUT),
            DROP_BY_NAME | OUTPUT,
            False,
        ),
        "only the command differs": (teardown(command="createdb pr-7"), {}, True),
        "it is only in a message": (teardown(ENVIRONMENT, ("echo $NYL_ENVIRONMENT",)), {}, True),
        "both steps log it": (teardown(**LOGGED), LOGGED, True),
        "both steps of another unit log it": (teardown(name="copy", **LOGGED), LOGGED, True),
        "both read the same unit name": (teardown(UNIT, UNIT), {}, True),
        "both read another unit name": (teardown(UNIT, UNIT, name="copy"), {}, False),
        "another unit name that is not read": (teardown(name="copy"), {}, True),
        "other outputs that are not read": (teardown(outputs={"id": 1}), {"outputs": {"id": 2}}, True),
        "other outputs that are read": (teardown((), RECEIPT, outputs={"id": 1}), {"outputs": {"id": 2}}, False),
        "equal outputs that are read": (teardown((), RECEIPT, outputs={"id": 1}), {"outputs": {"id": 1}}, True),
        "equal outputs that are read, and another size": (
            teardown((), RECEIPT, values={"size": 1}, **OUTPUT),
            OUTPUT,
            True,
        ),
        "no outputs to read": (teardown((), RECEIPT), {"outputs": {"id": 1}}, True),
    },
)
def test_a_declared_command_owns_the_resources_of_a_teardown_that_is_not_separate(own, declared, is_shared):
    assert (declared_owner_of(own, [deployed("dev", **declared)]) is not None) == is_shared


@table(
    "failed, expected",
    {
        "unchanged": (teardown(), False),
        "changed": (teardown(teardown="dropdb other"), True),
        "with the name": (teardown(teardown="dropdb shop-pr-7"), False),
        "with the name in another form": (teardown(teardown="dropdb shop_pr_7"), False),
        "with the name of another preview": (teardown(teardown="dropdb shop-pr-70"), True),
        "with the name in a message": (teardown(teardown="echo removing pr-7; dropdb other"), True),
        "with the name in unread inputs": (teardown(teardown="dropdb DNS", **NAMED), True),
        "with the name in a variable": (teardown(teardown="dropdb $NS", **NAMED), False),
        "with the name in a variable of a file": (teardown((), ("rm $NS",), teardown="./down.sh", **NAMED), False),
        "with the name in the values": (teardown(teardown="./down.sh $NYL_INPUTS", **NAMED), False),
        "with the name in a file": (teardown((), ENVIRONMENT, teardown="./down.sh"), False),
        "with the name in an output": (teardown((), RECEIPT, teardown="./down.sh", outputs={"id": "pr-7"}), False),
        "with an output that is not read": (teardown(teardown="./down.sh", outputs={"id": "pr-7"}), True),
    },
)
def test_a_failed_push_needs_the_name_of_the_preview_to_change_a_teardown(failed, expected):
    assert may_be_foreign(failed, deployed("pr-7").document) == expected


@table(
    "own, expected",
    {
        "no name": (teardown(), True),
        "the preview's name": (teardown(teardown="dropdb pr-7"), False),
        "the preview's name, and outputs": (teardown(teardown="dropdb pr-7", **OUTPUT), True),
        "both steps read the environment": (teardown(**BY_NAME), False),
        "only the teardown reads it": (teardown(**DROP_BY_NAME), True),
    },
)
def test_declared_environments_are_read_only_for_a_teardown_that_may_be_theirs(own, expected):
    assert may_have_declared_owner(own) is expected


@table(
    "skipped, expected",
    {
        "no variable": (teardown(), False),
        "a size that is not read": (teardown(env={"values": {"SIZE": "small"}}), False),
        "the name in a tool's variable": (teardown(env={"values": {"HELM_NAMESPACE": "pr-7"}}), True),
        "the environment in the command": (teardown(command="createdb $NYL_ENVIRONMENT"), True),
        "the environment in a pipe": (teardown(teardown={"command": "echo DROP $NYL_ENVIRONMENT | psql"}), True),
        "the environment in the command's files": (teardown(ENVIRONMENT), True),
        "the environment in the teardown's files": (teardown((), ENVIRONMENT), True),
        "a passed variable": (teardown(teardown="dropdb $DB", env={"passthrough": ["DB"]}), True),
        "an optional pattern": (teardown(teardown="printenv\tCI_DB", env={"optional": ["CI_*"]}), True),
        "a variable that is not passed": (teardown(teardown="dropdb $DB_NAME", env={"passthrough": ["DB"]}), False),
        "no teardown": (Teardown(DeployedScript(desired(), None), ENVIRONMENT), False),
    },
)
def test_a_variable_may_give_a_preview_its_own_resources(skipped, expected):
    owner = deployed("dev", teardown=skipped.unit.document.spec.get("teardown"))
    assert may_be_own(skipped, owner) is expected


def test_another_argument_may_give_a_preview_its_own_resources():
    assert may_be_own(teardown(teardown="dropdb shop-7"), deployed("dev"))


@table(
    "recorded, claims, expected",
    {
        "the preview's name": ({}, ["shared", "db/pr_7"], True),
        "a fixed name": ({}, ["shared"], False),
        "recorded claims": ({"claims": ["db/pr-7"]}, ["db/pr-7"], False),
    },
)
def test_a_correction_can_claim_the_previews_own_resource(recorded, claims, expected):
    assert adds_own_claim(deployed("pr-7", claims=claims).document, deployed("pr-7", **recorded).document) is expected


def test_a_unit_without_a_receipt_has_no_outputs():
    assert DeployedScript(desired(), None).outputs == DeployedScript(desired(), observed()).outputs == {}


DROP = {"teardown": "drop"}
OTHER_STEP = {"teardown": "drop other"}
OTHER_VALUES = DROP | {"values": {"name": "other"}}
A, B, AB = {"claims": ["a"]}, {"claims": ["b"]}, {"claims": ["a", "b"]}


@table(
    "recorded, failed, order",
    {
        "no failure": (DROP, [], "recorded"),
        "no teardown": ({}, [{}], ""),
        "the same teardown": (DROP, [DROP], "recorded"),
        "the same teardown with more claims": (DROP | A, [DROP | AB], "recorded 1?"),
        "a first teardown": ({}, [DROP], "1?"),
        "another step": (DROP, [OTHER_STEP], "recorded 1?"),
        "another step with the same claims": (DROP | A, [OTHER_STEP | A, DROP | A], "recorded 1?"),
        "other files": (DROP, [DROP | {"edited": True}], "recorded 1?"),
        "other values": (DROP, [OTHER_VALUES], "recorded 1?"),
        "other values with the same claims": (DROP | A, [OTHER_VALUES | A], "recorded"),
        "other values with more claims": (DROP | A, [OTHER_VALUES | AB], "recorded 1?"),
        "other values with other claims": (DROP | A, [OTHER_VALUES | B], "recorded 1?"),
        "other values with fewer claims": (DROP | AB, [OTHER_VALUES | A], "recorded 1?"),
        "several failures": (DROP, [OTHER_STEP, OTHER_VALUES, {"teardown": "last"}], "recorded 3? 2? 1?"),
    },
)
def test_failed_executions_are_torn_down_if_they_may_have_other_resources(recorded, failed, order):
    """The failed executions are numbered, oldest first. `?` marks a teardown that may fail."""
    executions = tuple(with_spec(desired(source_commit=str(n)), **spec) for n, spec in enumerate(failed, 1))
    document = replace(
        with_spec(desired(source_commit="recorded"), **recorded), attempts=Attempts(True, versions=executions)
    )
    versions = teardown_candidates(DeployedScript(document, None), lambda execution: "edited" in execution.spec)
    assert [each.document.source_commit + "?" * (not each.must_succeed) for each in versions] == order.split()
