"""A rotation is redeployed only if every unit that keeps the secret can receive it."""

from nyl.engine.model.run_causes import RunCause, Trigger
from nyl.engine.rules.executions.decision import Decision, DecisionStatus, decide_rotation
from nyl.engine.rules.executions.rotations import OldSecret, Response, withheld_keys
from tests.engine.rules.tables import table

WEB = OldSecret("web", "password", "v1", Response.RUNS)
ROTATED = Trigger(RunCause.SECRET, ("~token",))


@table(
    "key, version, response, withheld",
    {
        "runs too": ("password", "v1", Response.RUNS, set()),
        "ignores it": ("password", "v1", Response.IGNORES, set()),
        "held": ("password", "v1", Response.HELD, {"password"}),
        "unsafe to repeat": ("password", "v1", Response.UNSAFE, {"password"}),
        "held since an earlier rotation": ("password", "v0", Response.HELD, set()),
        "unsafe, with another secret": ("token", "v1", Response.UNSAFE, set()),
        "its version is a guess": ("password", "v0", Response.UNKNOWN, {"password"}),
    },
)
def test_a_unit_that_would_be_left_behind_withholds_a_rotation(key, version, response, withheld):
    assert withheld_keys([WEB, OldSecret("db", key, version, response)], set()) == withheld


@table("response, withheld", {"runs": (Response.RUNS, {"token", "password"}), "ignores": (Response.IGNORES, {"token"})})
def test_a_unit_does_not_run_for_one_secret_while_another_is_withheld(response, withheld):
    assert withheld_keys([WEB, OldSecret("web", "token", "v1", response)], {"token"}) == withheld


@table(
    "status, keys, expected",
    {
        "rotated": (DecisionStatus.CURRENT, ["token"], Decision(DecisionStatus.READY, "secret token changed", ROTATED)),
        "not rotated": (DecisionStatus.CURRENT, [], Decision(DecisionStatus.CURRENT)),
        "failed": (DecisionStatus.FAILED, ["token"], Decision(DecisionStatus.FAILED)),
    },
)
def test_a_rotation_runs_only_a_current_unit(status, keys, expected):
    assert decide_rotation(Decision(status), keys) == expected
