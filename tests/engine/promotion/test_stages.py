"""What the target and the earlier stages have recorded against a version."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.promotion.stages import Stages
from nyl.engine.rules.promotions.versions import FailedAttestation, RolledBack, UnreadableStage, Version
from nyl.state.model.documents import InputFile, InputRecord
from tests.engine.projects import workspace
from tests.engine.promotion.histories import History, Pipeline, hour, unit
from tests.engine.rules.tables import table
from tests.support.worlds.world import World


def rejections(pipeline, commit, desired_commit=None):
    """Return what rejects a commit of `staging` for `prod`."""
    stages = pipeline.stages
    state = desired_commit and stages.log("staging").states.named(desired_commit)
    return stages.rejections(pipeline.paths["to-prod"], Version(commit), state)


def failed_in_dev():
    pipeline = Pipeline().release("v1")
    pipeline.dev.attest("fail")
    return pipeline


FAILURE = FailedAttestation("dev", "environment", "qa", "v1", hour(2))


@pytest.mark.parametrize("state", ["d02", None])
def test_a_failure_in_an_earlier_stage_rejects_a_version(state):
    assert rejections(Pipeline().release("v1"), "v1", state) == ()
    assert rejections(failed_in_dev(), "v1", state) == (FAILURE,)


def test_a_failure_counts_for_the_state_that_declared_it():
    pipeline = failed_in_dev()
    pipeline.dev.attestations = ()
    pipeline.dev.deploy("v2")
    assert (rejections(pipeline, "v1", "d02"), rejections(pipeline, "v1")) == ((FAILURE,), ())


def test_a_failure_that_the_earlier_promotion_overrode_does_not_count():
    pipeline = failed_in_dev()
    pipeline.promote(revision="v1", reason="flaky", allows_rejected=True)
    pipeline.staging.deploy("v1", web=unit(version="again"))
    assert rejections(pipeline, "v1", "d04") == ()


def test_a_hotfix_is_checked_in_the_stage_that_delivers_the_source_commit():
    pipeline = Pipeline().release("v1")
    pipeline.dev.deploy("v2").attest("fail")
    pipeline.staging.deploy("v2")
    assert rejections(pipeline, "v2", "d03") == (replace(FAILURE, commit="v2", at=hour(3)),)
    pipeline.sources["staging"] = None
    assert rejections(pipeline, "v2", "d03") == ()


def test_a_rollback_of_an_earlier_stage_rejects_the_version_that_it_left():
    pipeline = Pipeline().release("v1", "v2")
    pipeline.promote(revision="v1", reason="outage")
    assert rejections(pipeline, "v2", "d04") == (RolledBack("staging", 3, "v2", "outage"),)


def test_a_pass_of_the_same_receipts_clears_an_inherited_failure():
    pipeline = Pipeline()
    pipeline.dev.deploy("v1").attest("fail").deploy("v2", "v3", web=unit())
    assert pipeline.search().rejections(pipeline.dev.states.named("d03")) == (FAILURE,)
    pipeline.dev.attest("pass")
    assert pipeline.search().rejections(pipeline.dev.states.named("d03")) == ()


def test_a_failure_of_a_rewritten_commit_applies_to_later_deployments():
    pipeline = Pipeline()
    pipeline.dev.deploy("v1").attest("fail").deploy("w1")
    assert pipeline.search().rejections(pipeline.dev.states.current) == (FAILURE,)


@table(
    "code, expected",
    {
        "unavailable": (Code.REMOTE_UNAVAILABLE, (UnreadableStage("dev", "No access"),)),
        "deleted": (Code.STATE_MISSING, ()),
    },
)
def test_a_stage_that_cannot_be_read_rejects_unless_it_was_deleted(code, expected):
    pipeline = Pipeline().release("v1")
    pipeline.errors["dev"] = NylError(code, "No access.", "")
    assert rejections(pipeline, "v1", "d02") == expected


def test_a_cancellation_is_not_a_rejection():
    pipeline = Pipeline().release("v1")
    pipeline.errors["dev"] = NylError(Code.RUN_CANCELLED, "Cancelled.", "")
    with pytest.raises(NylError, match="NYL-RUN-CANCELLED"):
        rejections(pipeline, "v1", "d02")


def test_an_undeclared_stage_is_skipped():
    pipeline = failed_in_dev()
    del pipeline.sources["dev"]
    assert rejections(pipeline, "v1", "d02") == ()


def test_a_cycle_of_paths_reads_each_stage_once():
    pipeline = failed_in_dev().declare("back", from_environment="staging", to_environment="dev")
    pipeline.sources["dev"] = "back"
    stages = pipeline.stages
    assert stages.rejections(pipeline.paths["to-prod"], Version("v1"), None) == (FAILURE,)
    assert stages.log("dev") is stages.log("dev")


def test_the_records_that_the_target_deployed_come_first():
    pipeline = Pipeline().release("v1")
    for commit in ("v2", "v3"):
        pipeline.dev.deploy(commit)
        pipeline.promote()
    assert [each.source_commit for each in pipeline.stages.records_to_restore(pipeline.paths["to-staging"])] == [
        "v3",
        "v1",
        "v2",
    ]


def is_undone(stages, history):
    """Return whether the environment has undone its second state."""
    first, second = list(history.states)[:-3:-1]
    return stages.is_undone("dev", second, [first])


SMALL = {"web": unit(values={"size": 1, "name": "a"})}
LARGE = {"web": unit(values={"size": 2, "name": "a"})}
DOCS = {"docs": unit("docs")}


@table(
    "first, second, commit, third, expected",
    {
        "a later change": (SMALL, LARGE, "v3", {"web": unit(values={"size": 3, "name": "a"})}, False),
        "no later change": (SMALL, LARGE, "v3", LARGE, False),
        "an older commit": (SMALL, LARGE, "v1", LARGE, True),
        "the same commit with other inputs": (SMALL, LARGE, "v2", SMALL, False),
        "a reverted field": (SMALL, LARGE, "v3", {"web": unit(values={"size": 1, "name": "b"})}, True),
        "a new unit was removed": (SMALL, SMALL | DOCS, "v3", SMALL, True),
        "a removed unit is back": (SMALL | DOCS, SMALL, "v3", SMALL | DOCS, True),
        "a change that does not affect the key": (
            SMALL,
            LARGE,
            "v3",
            {"web": replace(SMALL["web"], execution_key=LARGE["web"].execution_key)},
            False,
        ),
    },
)
def test_a_state_is_undone_by_an_older_commit_or_an_inverse_change(first, second, commit, third, expected):
    pipeline = Pipeline()
    pipeline.dev.deploy("v1", **first).deploy("v2", **second).deploy(commit, **third)
    assert is_undone(pipeline.stages, pipeline.dev) is expected


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    """A repository in which `changed` edits a line of `base`, and `reverted` restores it while editing another."""
    world = World(tmp_path_factory.mktemp("versions")).environment()
    texts = {"base": "a1 x x x b1", "changed": "a2 x x x b1", "extended": "a2 x x x b2", "reverted": "a1 x x x b2"}
    commits = {}
    for name, text in texts.items():
        commits[name] = world.write("app.conf", text.replace(" ", "\n") + "\n").commit(push=False)
    return workspace(world), commits | {"lost": "f" * 40}


@table(
    "names, reads_file, expected",
    {
        "a reverted line": ("base changed reverted", True, True),
        "another line": ("base changed extended", True, False),
        "a file that no unit reads": ("base changed reverted", False, False),
        "a lost base": ("lost changed reverted", True, False),
        "a lost newer commit": ("base changed lost", True, False),
        "an older commit": ("base extended changed", False, True),
    },
)
def test_a_file_with_further_changes_is_compared_by_lines(versions, names, reads_file, expected):
    where, commits = versions
    history = History()
    for name in names.split():
        inputs = InputRecord((InputFile("app.conf", name),) if reads_file else ())
        history.deploy(commits[name], web=replace(unit(**{"app.conf": name}), inputs=inputs))
    assert is_undone(Stages(where, lambda _: history.states), history) is expected
