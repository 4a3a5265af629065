"""A Command without claims has separate resources if its teardown selects them by the preview's name or an output."""

from nyl.engine.rules.resources.preview_separation import Steps, is_separate
from tests.engine.rules.tables import table
from tests.support.worlds.declarations import from_unit

BY_VARIABLE = ("db-$NYL_ENVIRONMENT",)


def steps(teardown, *lines, variables=None, **spec):
    return Steps({"command": "./up", "teardown": teardown, "env": {"values": variables or {}}} | spec, *lines)


@table(
    "command, expected",
    {
        "a fixed name": (steps("dropdb shop", variables={"SIZE": "small"}), False),
        "the name": (steps("dropdb shop_pr_7"), True),
        "the name in a message": (steps("echo removing pr-7; dropdb shop"), False),
        "the name in a piped statement": (steps('echo "DROP DATABASE pr_7;" | psql'), True),
        "the name in a variable": (steps("dropdb $DB", variables={"DB": "pr-7"}), True),
        "the name in a logged variable": (steps("echo $DB; dropdb shop", variables={"DB": "pr-7"}), False),
        "the name in a tool's variable": (steps("helm uninstall web", variables={"HELM_NAMESPACE": "pr-7"}), False),
        "the name in the values": (steps("./down $NYL_INPUTS", values={"db": "pr-7"}), True),
        "both files read the environment": (steps("./down", BY_VARIABLE, BY_VARIABLE), True),
        "only the teardown reads it": (steps("./down", (), BY_VARIABLE), False),
        "the command only logs it": (steps("./down", ('log "Deploying $NYL_ENVIRONMENT"',), BY_VARIABLE), False),
        "the command names a file with it": (steps("./down", ("echo 1 > db/$NYL_ENVIRONMENT",), BY_VARIABLE), True),
        "the name in a sentence": (steps('notify "Removing pr-7"; dropdb shop'), False),
        "the command has it from a template": (steps("./down", (), BY_VARIABLE, command="createdb pr-7"), True),
        "its own outputs": (steps("./down $NYL_RECEIPT", outputs={"id": {"type": "string"}}), True),
        "a receipt without outputs": (steps("./down $NYL_RECEIPT"), False),
        "an output as an argument": (steps(["dropdb", from_unit("server", "name")]), True),
        "an output in a variable": (steps("dropdb $DB", variables={"DB": from_unit("server", "name")}), True),
        "another environment's output": (steps(["dropdb", from_unit("server", "name", "dev")]), False),
        "only a message": (steps("echo nothing to delete >&2"), True),
        "a message that overwrites a file": (steps("echo > shop.conf"), False),
        "no deletion": (steps({"command": ["true"], "idempotent": True}), True),
    },
)
def test_a_teardown_must_select_by_the_name_or_by_an_output(command, expected):
    assert is_separate(command, "pr-7") is expected
