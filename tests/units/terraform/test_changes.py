"""The digest of a plan: one for each change, whoever plans it."""

import copy
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from nyl.units.outcomes import Failed, Succeeded
from nyl.units.terraform.changes import JSON_HOOKS, Change, PlanUnreadable, read_plan
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import prepare_and_keep
from nyl.units.terraform.module_declarations import ModuleDeclarations, cache_declarations, cached_declarations
from tests.units.terraform.modules import LOCAL, SHOWN, SIZED, Module

PLAN: dict[str, Any] = {
    "terraform_version": "1.11.4",
    "applyable": True,
    "resource_changes": [
        {
            "address": "aws_db.main",
            "change": {
                "actions": ["update"],
                "before": {"size": 1, "tags": ["a", "b"], "password": "old"},
                "after": {"size": 2, "tags": ["a", "b"], "password": "new"},
                "after_unknown": {"tags": [False, False]},
                "before_sensitive": {"password": True, "tags": [False, False]},
                "after_sensitive": {"password": True, "tags": [False, False]},
            },
        },
        {
            "address": "aws_vpc.main",
            "change": {"actions": ["create"], "before": None, "after": {"cidr": "10/8"}, "after_unknown": {"id": True}},
        },
        {"address": "aws_vpc.old", "change": {"actions": ["no-op"], "before": {"id": "1"}, "after": {"id": "1"}}},
    ],
    "output_changes": {
        "host": {"actions": ["update"], "before": "a", "after": "b", "after_unknown": False},
        "same": {"actions": ["no-op"], "before": "a", "after": "a", "after_unknown": False},
    },
    "configuration": {"root_module": {"outputs": {"host": {}, "key": {"sensitive": True}}, "variables": {"size": {}}}},
}


def edited(edit: Callable[[Any], object]) -> dict[str, Any]:
    plan = copy.deepcopy(PLAN)
    edit(plan)
    return plan


def digest(plan: Any) -> str:
    return read_plan(plan, destroy=False, mask=str).change.digest


@pytest.mark.parametrize(
    ("actions", "listed", "is_destructive"),
    [
        (["delete", "create"], "aws_db", False),
        (["create", "delete"], "aws_db", False),
        (["delete", "create"], "aws_vpc", True),
        (["delete"], "aws_db", True),
    ],
)
def test_only_the_replacement_of_a_listed_type_is_routine(actions, listed, is_destructive) -> None:
    plan = edited(lambda plan: plan["resource_changes"][0]["change"].update(actions=actions))
    change = read_plan(plan, destroy=False, mask=str, routine={listed}).change
    assert (change.resources[0].is_destructive, bool(change.destructions)) == (is_destructive, is_destructive)
    assert change.digest == digest(plan)


@pytest.mark.parametrize(
    ("fields", "is_leftover"),
    [
        ({"action_reason": "replace_because_tainted"}, True),
        ({"deposed": "1a2b3c4d"}, True),
        ({"action_reason": "replace_because_cannot_update"}, False),
    ],
)
def test_tainted_and_deposed_objects_are_leftovers(fields, is_leftover) -> None:
    plan = edited(lambda plan: plan["resource_changes"][0].update(fields))
    assert read_plan(plan, destroy=False, mask=str).change.resources[0].leftover is is_leftover


def resource(plan: Any, index: int = 0) -> Any:
    return plan["resource_changes"][index]


def change(plan: Any, index: int = 0) -> Any:
    return resource(plan, index)["change"]


SAME: dict[str, Callable[[Any], object]] = {
    "another order": lambda plan: plan["resource_changes"].reverse(),
    "a resource that stays": lambda plan: change(plan, 2).update(before={"id": "2"}, after={"id": "2"}),
    "an output that stays": lambda plan: plan["output_changes"].pop("same"),
    "sensitive values": lambda plan: change(plan)["after"].update(password="newer"),
    "the time": lambda plan: plan.update(timestamp="2026-01-01T00:00:00Z"),
    "an unknown value that is told as null": lambda plan: change(plan, 1)["after"].update(id=None),
}

OTHER: dict[str, Callable[[Any], object]] = {
    "an address": lambda plan: resource(plan).update(address="aws_db.other"),
    "actions": lambda plan: change(plan).update(actions=["delete", "create"]),
    "a value before": lambda plan: change(plan)["before"].update(size=0),
    "a value after": lambda plan: change(plan)["after"].update(size=3),
    "a type": lambda plan: change(plan)["after"].update(size="2"),
    "a value that appears": lambda plan: change(plan)["after"].update(more=None),
    "what is known": lambda plan: change(plan)["after_unknown"].update(size=True),
    "what is sensitive": lambda plan: change(plan)["after_sensitive"].update(size=True),
    "an order in a list": lambda plan: change(plan)["after"].update(tags=["b", "a"]),
    "a part of a list that is unknown": lambda plan: change(plan)["after_unknown"].update(tags=[False, True]),
    "a resource less": lambda plan: plan["resource_changes"].pop(0),
    "a deposed object": lambda plan: resource(plan).update(deposed="byebye"),
    "a resource that moves": lambda plan: resource(plan, 2).update(previous_address="aws_vpc.older"),
    "a resource that is imported": lambda plan: change(plan, 2).update(importing={"id": "vpc-1"}),
    "an output": lambda plan: plan["output_changes"]["host"].update(after="c"),
    "an output that goes": lambda plan: plan["output_changes"]["host"].update(actions=["delete"], after=None),
    "an output that is unknown": lambda plan: plan["output_changes"]["host"].update(after_unknown=True),
}


def database(actions=("update",), key="key", old=1, new=2, serial=1, tier="a", entry=None, **kept):
    """Read a plan that resizes an object, and whose apply gives it another serial."""
    kept = {"id": "db-1", "time": 1} | kept
    before = {**kept, "disk": [{"size": old, "used": kept["time"]}], "serial": serial, "tier": "a"}
    after = {**kept, "disk": [{"size": new, "used": kept["time"]}], "tier": tier}
    planned = {"actions": list(actions), "before": before, "after": after, "after_unknown": {"serial": True}}
    changes = [{"address": "aws_db.main", "change": planned, **(entry or {})}]
    return read_plan(PLAN | {"resource_changes": changes}, destroy=False, mask=str, key=key).change


@pytest.mark.parametrize(
    ("difference", "same_digest", "same_outline"),
    [
        ({"time": 2}, True, True),
        ({"serial": 2}, True, True),
        ({"old": 8}, False, True),
        ({"old": True}, False, True),
        ({"new": 8}, False, True),
        ({"id": "db-2"}, False, False),
        ({"tier": "b"}, False, False),
        ({"actions": ("delete", "create")}, False, False),
        ({"entry": {"address": "aws_db.other"}}, False, False),
        ({"key": "other"}, True, False),
    ],
)
def test_an_updates_digest_covers_its_edits_and_its_outline_their_names(difference, same_digest, same_outline):
    first, second = database(), database(**difference)
    assert (first.digest == second.digest, first.outline == second.outline) == (same_digest, same_outline)


@pytest.mark.parametrize(("actions", "binds"), [(["no-op"], False), (["delete"], True), (["delete", "create"], True)])
def test_a_destruction_binds_unchanged_attributes_but_a_move_does_not(actions, binds):
    first, second = (database(actions, time=time, entry={"previous_address": "aws_db.old"}) for time in (1, 2))
    assert (first.digest != second.digest) is binds
    assert first.outline == second.outline


@pytest.mark.parametrize("what", SAME)
def test_the_same_change_has_the_same_digest(what: str) -> None:
    assert digest(edited(SAME[what])) == digest(PLAN)


@pytest.mark.parametrize("what", OTHER)
def test_another_change_has_another_digest(what: str) -> None:
    assert digest(edited(OTHER[what])) != digest(PLAN)


def test_removing_is_another_change_than_executing() -> None:
    assert read_plan(PLAN, destroy=True, mask=str).change.digest != digest(PLAN)


@pytest.mark.parametrize(
    ("one", "another"),
    [
        ("12345678901234567890123456789012345678901", "12345678901234567890123456789012345678902"),
        ("0.12345678901234567890123456789", "0.12345678901234567890123456788"),
        ("1", "1.5"),
    ],
)
def test_numbers_count_with_every_digit(one: str, another: str) -> None:
    def plan(number: str) -> Any:
        text = json.dumps(edited(lambda plan: change(plan)["after"].update(size="NUMBER")))
        return json.loads(text.replace('"NUMBER"', number), **JSON_HOOKS)

    assert digest(plan(one)) != digest(plan(another))
    assert digest(plan(one)) == digest(plan(one))


def test_changes_are_summarised() -> None:
    assert read_plan(PLAN, destroy=False, mask=str).change.steps == (
        "update aws_db.main",
        "create aws_vpc.main",
        "update output host",
    )
    replaced = edited(lambda plan: change(plan).update(actions=["create", "delete"]))
    moved = edited(lambda plan: resource(plan, 2).update(previous_address="aws_vpc.older"))
    assert read_plan(replaced, destroy=False, mask=str).change.steps[0] == "replace aws_db.main"
    assert "move aws_vpc.old" in read_plan(moved, destroy=False, mask=str).change.steps


def test_the_modules_outputs_and_variables_are_known() -> None:
    found = read_plan(PLAN, destroy=False, mask=str)
    assert found.module.outputs == {"host": False, "key": True}
    assert found.module.variables == {"size"}
    assert found.module.version == "1.11.4"
    assert found.change.applyable is True
    assert read_plan(edited(lambda plan: plan.pop("applyable")), destroy=False, mask=str).change.applyable is None


@pytest.mark.parametrize(
    "plan", [[], None, "plan", {}, {**PLAN, "resource_changes": [{}]}, {**PLAN, "output_changes": 3}]
)
def test_an_invalid_plan_is_rejected(plan: Any) -> None:
    with pytest.raises(PlanUnreadable):
        read_plan(plan, destroy=False, mask=str)


def test_an_unknown_major_format_version_is_rejected() -> None:
    assert digest({**PLAN, "format_version": "1.99"}) == digest(PLAN)
    with pytest.raises(PlanUnreadable, match="unsupported format_version 2"):
        digest({**PLAN, "format_version": "2.0"})


def test_planned_outputs_exclude_unknown_and_sensitive_values() -> None:
    outputs = {
        "known": {"actions": ["no-op"], "after": [1.5, {"number": "2"}]},
        "partial": {"actions": ["update"], "after": {"a": 1}, "after_unknown": {"b": True}},
        "secret": {"actions": ["update"], "after": "hunter2", "after_sensitive": True},
    }
    document = json.dumps(
        {"terraform_version": "1.9.0", "configuration": {"root_module": {}}, "output_changes": outputs}
    )
    plan = json.loads(document, parse_float=JSON_HOOKS["parse_float"])
    assert read_plan(plan, destroy=False, mask=str).change.outputs == {"known": [1.5, {"number": "2"}]}


# The tool is queried once for a root module's declarations, while the files and the tool stay the same.


COMPUTED = SHOWN.replace("output\n", "output\n  sensitive = !true\n")
"""Only the tool can evaluate this output's sensitivity."""


@pytest.fixture
def known(module: Module, tmp_path: Path) -> Module:
    """An executed unit whose cached module declarations wrongly mark its output as sensitive."""
    module.context.shared = tmp_path / "shared"
    module.write(LOCAL + SIZED + COMPUTED)
    module.declare(size="integer")
    module.applied(size=1)
    reported = json.loads(remembered(module).read_text())
    remembered(module).write_text(json.dumps({**reported, "outputs": {"size": True}}))
    return module


def remembered(module: Module) -> Path:
    (location,) = (module.context.cache / "terraform" / "modules").iterdir()
    return location


def trusts_what_it_knows(module: Module, approved: str | None = None, size: int = 2) -> bool:
    outcome = module.apply(approved, size=size)
    if isinstance(outcome, Succeeded):
        return False
    assert isinstance(outcome, Failed)
    assert "as sensitive" in outcome.message
    return True


@pytest.mark.tools
def test_a_known_module_is_not_queried_again(known: Module) -> None:
    assert trusts_what_it_knows(known)


@pytest.mark.tools
def test_a_file_that_changed_makes_another_module(known: Module) -> None:
    known.write(LOCAL + SIZED + COMPUTED + "\n")
    assert not trusts_what_it_knows(known)


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("override.tf", 'output "size" {\n  sensitive = true\n}\n'),
        ("override.tf", 'output "size" {\n  sensitive = !false\n}\n'),
        ("size_override.tf.json", '{"output": {"size": {"sensitive": true}}}'),
    ],
)
def test_a_file_that_makes_an_output_sensitive_is_noticed_before_the_apply(
    module: Module, tmp_path: Path, name: str, text: str
) -> None:
    module.context.shared = tmp_path / "shared"
    module.declare(size="integer")
    module.applied(size=1)
    module.write(text, f"infra/db/{name}")
    rejected = module.apply(size=2)
    assert isinstance(rejected, Failed)
    assert "as sensitive" in rejected.message
    assert module.resources()["box"]["attributes"]["output"]["value"] == 1


@pytest.mark.tools
def test_a_file_elsewhere_that_a_file_of_the_module_links_to_makes_another_module(
    module: Module, tmp_path: Path
) -> None:
    module.context.shared = tmp_path / "shared"
    module.spec["files"] = ["infra/**"]
    module.write(LOCAL + SIZED)
    module.write(SHOWN, "infra/shared/size.tf")
    (module.checkout / "infra/db/size.tf").symlink_to("../shared/size.tf")
    module.declare(size="integer")
    module.applied(size=1)
    module.write(SHOWN.replace("output\n", "output\n  sensitive = true\n"), "infra/shared/size.tf")
    rejected = module.apply(size=2)
    assert isinstance(rejected, Failed)
    assert "as sensitive" in rejected.message


@pytest.mark.tools
def test_units_of_one_known_module_are_each_held_to_what_they_declare(module: Module, tmp_path: Path) -> None:
    module.context.shared = tmp_path / "shared"
    module.write(LOCAL + SIZED + COMPUTED)
    module.applied(size=1)
    module.declare(weight="integer")
    rejected = module.apply(size=2, colour="red")
    assert "does not declare: colour" in module.warnings
    assert isinstance(rejected, Failed)
    assert "no output weight" in rejected.message
    assert module.resources()["box"]["attributes"]["output"]["value"] == 1
    assert len(list((module.context.cache / "terraform" / "modules").iterdir())) == 1


@pytest.mark.tools
@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("TF_CLI_ARGS_plan", "-replace=terraform_data.box"),
        ("TF_CLI_ARGS_init", "-upgrade=false"),
        ("TF_WORKSPACE", "blue"),
    ],
)
def test_admitted_variables_work_with_a_known_module_too(known: Module, tmp_path: Path, name: str, value: str) -> None:
    known.spec["backend"]["workspace_dir"] = str(tmp_path / "spaces")
    known.admit(**{name: value})
    assert trusts_what_it_knows(known)
    remembered(known).unlink()
    assert known.applied(size=2) == {"size": 2}
    assert known.applied(size=3) == {"size": 3}


@pytest.mark.tools
def test_an_approved_change_and_an_empty_one_are_always_inspected(known: Module) -> None:
    assert not trusts_what_it_knows(known, size=1)
    assert not trusts_what_it_knows(known, known.planned(size=2).digest)


@pytest.mark.tools
def test_the_output_of_a_script_is_not_cached(module: Module, tmp_path: Path) -> None:
    module.context.shared = tmp_path / "shared"
    module.tool('#!/bin/sh\nexec $REAL "$@"\n')
    module.applied(size=1)
    assert not (module.context.cache / "terraform" / "modules").exists()


@pytest.mark.tools
def test_a_script_may_be_another_tool_each_time(known: Module) -> None:
    known.tool('#!/bin/sh\nexec $REAL "$@"\n')
    assert not trusts_what_it_knows(known)


@pytest.mark.tools
def test_a_program_that_is_another_version_in_this_directory_is_queried_and_does_not_apply(
    module: Module, tmp_path: Path
) -> None:
    module.context.shared = tmp_path / "shared"
    module.spec["version"] = module.version
    workdir = prepare_and_keep("terraform", module.unit, module.context)
    cache_declarations(workdir, ModuleDeclarations({}, frozenset(), module.version))
    assert cached_declarations(workdir) == ModuleDeclarations({}, frozenset(), module.version)
    initialised = workdir.data / "terraform.tfstate"
    initialised.write_text(json.dumps({**json.loads(initialised.read_text()), "terraform_version": "9.9.9"}))
    assert cached_declarations(workdir) is None
    cache_declarations(workdir, ModuleDeclarations({}, frozenset(), "9.9.9"))
    with pytest.raises(TerraformError, match=r"planned with version 9\.9\.9"):
        cached_declarations(workdir)


@pytest.mark.tools
@pytest.mark.parametrize("damage", ["", "[]", '{"outputs": 3, "variables": []}', '{"outputs": {}}'])
def test_a_corrupt_cache_entry_is_queried_again(known: Module, damage: str) -> None:
    remembered(known).write_text(damage)
    assert not trusts_what_it_knows(known)
    assert json.loads(remembered(known).read_text())["outputs"] == {"size": False}


@pytest.mark.tools
def test_a_known_module_gets_values_that_no_plan_holds_when_they_come_later(either: Module, tmp_path: Path) -> None:
    either.context.shared = tmp_path / "shared"
    either.write(LOCAL + SIZED + COMPUTED + 'variable "token" {\n  ephemeral = true\n  default = null\n}\n')
    either.applied(size=1)
    assert remembered(either).exists()
    either.applied(size=2, token="b")
    assert either.resources()["box"]["attributes"]["output"]["value"] == 2


@pytest.mark.tools
def test_a_cache_that_cannot_be_written_costs_nothing_else(module: Module, tmp_path: Path) -> None:
    module.context.shared = tmp_path / "shared"
    (module.context.cache / "terraform").mkdir(parents=True)
    (module.context.cache / "terraform" / "modules").touch()
    module.write(LOCAL + SIZED + COMPUTED)
    module.applied(size=1)
    module.applied(size=2)


@pytest.mark.tools
def test_only_opentofu_reads_declarations_from_tofu_files(either: Module) -> None:
    either.write(LOCAL + SIZED + COMPUTED.replace("!", ""), "infra/db/main.tofu")
    either.declare(size="integer")
    either.apply(size=1)
    assert either.state.exists() == (either.driver.program == "terraform")


NOON = "2030-01-01T12:00:00Z"
LATER = "2030-01-01T12:05:00Z"


def planned_at(time: str | None, after: Any, before: Any = "old", **parts: Any) -> Change:
    """Read a plan that sets an attribute and an output to `after`."""
    change = {"actions": ["update"], "before": {"input": before, "size": 1}, "after": {"input": after, "size": 2}}
    changes = {"resource_changes": [{"address": "a.b", "change": change}], "output_changes": {"all": change}}
    return read_plan(PLAN | changes | parts | {"timestamp": time}, destroy=False, mask=str).change


@pytest.mark.parametrize("value", [str, "deployed at {}".format, lambda time: [{"tags": {"at": time}}, 1]])
def test_a_plans_own_time_changes_neither_its_digest_nor_its_values(value: Callable[[str], Any]) -> None:
    assert planned_at(NOON, value(NOON)) == planned_at(LATER, value(LATER))


def test_a_plans_own_time_in_an_action_does_not_change_its_digest() -> None:
    first, second = (
        planned_at(time, "new", action_invocations=[{"address": "action.a.b", "config_values": {"at": time}}])
        for time in (NOON, LATER)
    )
    assert first == second


@pytest.mark.parametrize("other", [f"v2 {LATER}", f"v1 {NOON}", "v1 plantimestamp()"])
def test_any_other_difference_next_to_the_time_changes_the_digest(other: str) -> None:
    assert planned_at(NOON, f"v1 {NOON}").digest != planned_at(LATER, other).digest


@pytest.mark.parametrize(
    "plan",
    [
        {"after": "new", "before": NOON},
        {"after": NOON, "before": NOON},
        {"after": NOON, "variables": {"expires": {"value": NOON}}},
        {"after": NOON, "configuration": {"root_module": {"variables": {"expires": {"default": NOON}}}}},
    ],
)
def test_a_stable_value_that_equals_the_plans_time_keeps_its_digest(plan: dict[str, Any]) -> None:
    assert planned_at(NOON, **plan) == planned_at(LATER, **plan) == planned_at(None, **plan)


def test_an_output_with_the_plans_time_is_known_only_after_the_apply() -> None:
    assert planned_at(NOON, NOON).outputs == {}
    assert planned_at(NOON, LATER).outputs == {"all": {"input": LATER, "size": 2}}
