"""A preview runs only the teardowns that delete its own resources."""

from nyl.engine.rules.previews import Deployed, Teardown, may_be_foreign, owner_of
from tests.engine.builders import desired, observed, receipt
from tests.engine.rules.tables import table, with_identity, with_spec

SPEC = {"command": "createdb shop", "teardown": "dropdb shop"}
ENVIRONMENT, UNIT = ("db-$NYL_ENVIRONMENT",), ("db-$NYL_UNIT",)
NAMED = {"env": {"values": {"NS": "pr-7"}}, "values": {"name": "pr-7"}}
RECEIPT = ("dropdb $(jq .id $NYL_RECEIPT)",)


def deployed(environment, name="db", outputs=None, **spec):
    document = with_identity(with_spec(desired(name), **SPEC | spec), environment=environment)
    return Deployed(document, observed(name, receipt(outputs=outputs or {})))


def teardown(command_lines=(), teardown_lines=(), **unit):
    return Teardown(deployed("pr-7", **unit), command_lines, teardown_lines)


@table(
    "own, declared, is_shared",
    {
        "equal": (teardown(), {}, True),
        "another teardown": (teardown(teardown="dropdb other"), {}, False),
        "another directory": (teardown(workingDir="preview"), {}, False),
        "claims": (teardown(claims=["a"]), {"claims": ["b"]}, False),
        "both files read the environment": (teardown(ENVIRONMENT, ENVIRONMENT), {}, False),
        "only the command reads it": (teardown(ENVIRONMENT), {}, True),
        "only the teardown reads it": (teardown((), ENVIRONMENT), {}, True),
        "the command has it from a template": (teardown((), ENVIRONMENT, command="createdb pr-7"), {}, False),
        "it is only in a message": (teardown(ENVIRONMENT, ("echo $NYL_ENVIRONMENT",)), {}, True),
        "both read the same unit name": (teardown(UNIT, UNIT), {}, True),
        "both read another unit name": (teardown(UNIT, UNIT, name="copy"), {}, False),
        "another unit name that is not read": (teardown(name="copy"), {}, True),
        "other outputs that are not read": (teardown(outputs={"id": 1}), {"outputs": {"id": 2}}, True),
        "other outputs that are read": (teardown((), RECEIPT, outputs={"id": 1}), {"outputs": {"id": 2}}, False),
        "equal outputs that are read": (teardown((), RECEIPT, outputs={"id": 1}), {"outputs": {"id": 1}}, True),
        "no outputs to read": (teardown((), RECEIPT), {"outputs": {"id": 1}}, True),
    },
)
def test_a_declared_command_owns_the_resources_of_an_equal_teardown(own, declared, is_shared):
    assert (owner_of(own, [deployed("dev", **declared)]) is not None) == is_shared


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
        "with claims": (teardown(teardown="dropdb other", claims=["other"]), False),
    },
)
def test_a_failed_push_needs_the_name_of_the_preview_to_change_a_teardown(failed, expected):
    assert may_be_foreign(failed, deployed("pr-7").document) == expected
