"""A preview runs only the teardowns that delete its own resources."""

from nyl.core.structs import replace
from nyl.engine.rules.resources.previews import DeployedScript, adds_own_claim, declared_owner_of, teardown_candidates
from nyl.state.model.documents import Attempts
from tests.engine.builders import desired
from tests.engine.rules.tables import table, with_identity, with_spec
from tests.support.worlds.declarations import from_unit

SPEC = {"command": "createdb shop", "teardown": "dropdb shop"}
BY_NAME = {"command": "createdb $NYL_ENVIRONMENT", "teardown": "dropdb $NYL_ENVIRONMENT"}
OTHER = {"teardown": "dropdb other"}
HOST = from_unit("cluster", "host", "dev")


def deployed(environment, **spec):
    return with_identity(with_spec(desired("db"), **SPEC | spec), environment=environment)


@table(
    "names, own, declared, is_shared",
    {
        "the same unit": ({"db"}, {}, {}, True),
        "the same unit with the preview's name": ({"db"}, {"teardown": "dropdb pr-7"}, {}, True),
        "the same unit with a variable": ({"db"}, BY_NAME, BY_NAME, True),
        "a former name": ({"store", "db"}, OTHER, {}, True),
        "a former name in dev": ({"store"}, OTHER, {"movedFrom": "store"}, True),
        "a copy": ({"copy"}, {}, {}, True),
        "a copy with another command": ({"copy"}, {"command": "true"}, {}, True),
        "a copy with a reference": ({"copy"}, {"teardown": ["drop", HOST]}, {"teardown": ("drop", "a")}, True),
        "a reference in another step": ({"copy"}, {"teardown": ["rm", HOST]}, {"teardown": ["drop", "a"]}, False),
        "more arguments": ({"copy"}, {"teardown": ["drop", HOST]}, {"teardown": ["drop"]}, False),
        "another teardown": ({"copy"}, OTHER, {}, False),
        "other values": ({"copy"}, {"values": {"name": "pr-7"}}, {}, False),
        "another directory": ({"copy"}, {"workingDir": "preview"}, {}, False),
    },
)
def test_a_declared_command_owns_the_resources_of_the_same_unit_or_a_copy(names, own, declared, is_shared):
    assert (declared_owner_of(names, SPEC | own, [deployed("dev", **declared)]) is not None) == is_shared


@table(
    "recorded, claims, expected",
    {
        "the preview's name": ({}, ["shared", "db/pr_7"], True),
        "another preview's name": ({}, ["db/pr-70"], False),
        "a fixed name": ({}, ["shared"], False),
        "recorded claims": ({"claims": ["db/pr-7"]}, ["db/pr-7"], False),
    },
)
def test_a_correction_can_claim_the_previews_own_resource(recorded, claims, expected):
    assert adds_own_claim(deployed("pr-7", claims=claims), deployed("pr-7", **recorded)) is expected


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
