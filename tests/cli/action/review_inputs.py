"""A step's inputs and a reviewer's approval, for the tests of reviews."""

from nyl.action.input_parsing import action_inputs
from nyl.github.reviews import Review


def step(**inputs):
    inputs = {"command": "reconcile", "environment": "prod", "require_review": "true"} | inputs
    return action_inputs({f"NYL_ACTION_{name.upper()}": value for name, value in inputs.items()})


def approval(user, environment="prod"):
    return [Review("approved", user, frozenset({environment}))]


DIGEST = "sha256:" + "1" * 64
