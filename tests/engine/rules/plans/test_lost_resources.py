"""The changes that can lose data."""

import pytest

from nyl.engine.rules.plans.lost_resources import lost_resources, suggested_routine_types
from nyl.units.outcomes import ResourceAction, ResourceChange


@pytest.mark.parametrize(
    ("action", "address", "is_lost"),
    [
        ("delete", "terraform_data.db", True),
        ("replace", "aws_db_instance.main", True),
        ("update", "aws_db_instance.main", False),
        ("forget", "aws_db_instance.main", False),
        ("replace", "terraform_data.release", False),
        ("replace", "local_file.settings", False),
        ("delete", "local_file.settings", True),
        ("replace", 'null_resource.hook["a.b"]', False),
        ("replace", "module.app[0].module.ecs.aws_ecs_task_definition.this[0]", False),
        ("replace", r'module.app["a].\"b"].terraform_data.release', False),
        ("replace", "module.terraform_data.aws_db_instance.main", True),
        ("replace", 'module.app["x].terraform_data.y"].aws_db_instance.main', True),
        ("replace", "aws_db_instance.terraform_data", True),
        ("replace", "terraform_data_store.main", True),
    ],
)
def test_a_deletion_or_the_replacement_of_a_stateful_type_loses_a_resource(action, address, is_lost):
    change = ResourceChange(address, ResourceAction(action))
    assert lost_resources([change]) == (change,) * is_lost


def test_a_listed_type_is_not_lost():
    assert lost_resources([ResourceChange("random_id.release", ResourceAction.REPLACE, routine=True)]) == ()


def test_only_the_replacement_of_a_stateless_type_is_suggested_as_routine():
    changes = [
        ResourceChange("aws_db_instance.main", ResourceAction.REPLACE),
        ResourceChange("null_resource.hook", ResourceAction.DELETE),
        ResourceChange("terraform_data.listed", ResourceAction.REPLACE, routine=True),
        ResourceChange("module.app.aws_ecs_task_definition.this", ResourceAction.REPLACE),
    ]
    assert suggested_routine_types(changes) == ["aws_ecs_task_definition"]
