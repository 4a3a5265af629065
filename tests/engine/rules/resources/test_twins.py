"""A leaving script's twin has one of its claims, or else equal `teardown`, `values` and `env`."""

from nyl.engine.rules.resources.twins import has_same_teardown, teardown_digest
from nyl.project.units import UnitAddress
from tests.engine.builders import artifact, desired, failed, observed, output, receipt
from tests.engine.rules.tables import table, with_spec

SPEC = {"teardown": ["drop", "shop"], "values": {"size": 1}, "env": {"passthrough": ["REGION"]}}
RENAMED, MOVED = UnitAddress("store", "dev"), UnitAddress("db", "prod")


def is_twin(leaving, entering, address=RENAMED):
    return has_same_teardown(with_spec(desired(), **SPEC | leaving), address, SPEC | entering, {"net", "other"})


@table(
    "leaving, entering, expected",
    {
        "equal": ({}, {}, True),
        "another command": ({}, {"command": ["./new.sh"]}, True),
        "empty and omitted values": ({"values": {}}, {"values": None}, True),
        "another teardown": ({}, {"teardown": ["drop", "shop2"]}, False),
        "a longer teardown": ({}, {"teardown": ["drop", "shop", "--all"]}, False),
        "a list and a script": ({"teardown": ["a", "b"]}, {"teardown": "ab"}, False),
        "a script and a list": ({"teardown": "ab"}, {"teardown": ["a", "b"]}, False),
        "another value": ({}, {"values": {"size": 2}}, False),
        "an added value": ({}, {"values": {"size": 1, "zone": "a"}}, False),
        "another env": ({}, {"env": {"passthrough": ["ZONE"]}}, False),
        "separate claims": ({"claims": ["a"]}, {"claims": ["b"]}, False),
        "a common claim": ({"claims": ["a", "b"]}, {"claims": ["b"], "teardown": "other"}, True),
        "a claim that includes the other": ({"claims": ["a/b"]}, {"claims": ["a/"], "teardown": "other"}, True),
        "only the leaving unit has claims": ({"claims": ["a"]}, {}, True),
        "only the entering unit has claims": ({}, {"claims": ["a"]}, True),
    },
)
def test_claims_or_else_the_teardown_inputs_identify_a_twin(leaving, entering, expected):
    assert is_twin(leaving, entering) is expected


@table(
    "old, new, address, expected",
    {
        "the same output": (output("id", "net"), output("id", "net"), RENAMED, True),
        "another output": (output("id", "net"), output("name", "net"), RENAMED, False),
        "another artifact field": (artifact("a", "net", "/x"), artifact("a", "net", "/y"), RENAMED, False),
        "another producer": (output("id", "net"), output("id", "other"), RENAMED, False),
        "the producer was renamed too": (output("id", "gone"), output("id", "other"), RENAMED, True),
        "the producer moved too": (output("id", "net"), output("id", "net"), MOVED, True),
        "the producer stayed behind": (output("id", "net"), output("id", "net", "dev"), MOVED, True),
        "other producers in another environment": (output("id", "a", "ops"), output("id", "b", "ops"), MOVED, False),
        "a reference and a mapping": (output("id", "net"), {"id": "net"}, RENAMED, False),
        "a mapping and a reference": ({"id": "net"}, output("id", "net"), RENAMED, False),
        "a reference and a string": (output("id", "net"), "net", RENAMED, False),
        "a string and a reference": ("net", output("id", "net"), RENAMED, False),
    },
)
def test_references_are_equal_if_they_may_read_the_same_value(old, new, address, expected):
    assert is_twin({"values": {"id": old}}, {"values": {"id": new}}, address) is expected
    assert is_twin({"teardown": ["drop", old]}, {"teardown": ["drop", new]}, address) is expected


@table(
    "script, address, expected",
    {
        "renamed, reads the unit's name": ("drop $NYL_UNIT", RENAMED, False),
        "renamed, only prints the unit's name": ("echo removing $NYL_UNIT\ndrop shop", RENAMED, True),
        "renamed, prints and reads it": ("echo removing $NYL_UNIT\ndrop $NYL_UNIT", RENAMED, False),
        "renamed, pipes it to a log": ('echo "$NYL_UNIT" | tee -a log; drop shop', RENAMED, True),
        "renamed, prints it before an alternative": ("echo $NYL_UNIT || true; drop shop", RENAMED, True),
        "renamed, pipes it to a program": ('echo "/srv/$NYL_UNIT" | xargs rm -f', RENAMED, False),
        "renamed, formats it": ("drop $(printf 'db_%s' $NYL_UNIT)", RENAMED, False),
        "renamed, passes it after a message": (["sh", "-c", "echo bye", "$NYL_UNIT"], RENAMED, False),
        "moved, reads the unit's name": ("drop $NYL_UNIT", MOVED, True),
        "renamed, reads the environment's name": ("drop $NYL_ENVIRONMENT", RENAMED, True),
        "moved, reads the environment's name": ("drop $NYL_ENVIRONMENT", MOVED, False),
    },
)
def test_a_teardown_that_reads_a_changed_name_deletes_other_resources(script, address, expected):
    spec = {"command": "echo data > $NYL_ENVIRONMENT/$NYL_UNIT", "teardown": script}
    assert is_twin(spec, spec, address) is expected


@table(
    "spec, expected",
    {
        "only the teardown": ({"teardown": 'drop shop >> "/tmp/$NYL_UNIT.log"'}, True),
        "only the command": ({"command": "create $NYL_UNIT"}, True),
        "the values, which both steps receive": ({"values": {"name": "$NYL_UNIT"}}, False),
    },
)
def test_a_name_selects_a_resource_only_if_both_steps_read_it(spec, expected):
    assert is_twin(spec, spec) is expected


@table(
    "spec, outputs, expected",
    {
        "equal": (SPEC, {"id": 1}, True),
        "other outputs": (SPEC, {"id": 2}, False),
        "another teardown": (SPEC | {"teardown": ["drop", "copy"]}, {"id": 1}, False),
    },
)
def test_a_remaining_twin_has_the_same_outputs(spec, outputs, expected):
    leaving = teardown_digest(with_spec(desired(), **SPEC), observed(receipt=receipt(outputs={"id": 1})))
    remaining = teardown_digest(with_spec(desired("copy"), **spec), observed("copy", receipt(outputs=outputs)))
    assert (leaving == remaining) is expected


@table("known", {"never ran": None, "failed": observed(condition=failed()), "no outputs": observed(receipt=receipt())})
def test_a_unit_without_outputs_has_no_remaining_twin(known):
    assert teardown_digest(with_spec(desired(), **SPEC), known) is None
