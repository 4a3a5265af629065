"""The command that passes a stop in one environment selects no other."""

import pytest

from nyl.core.sentences import CommandLine
from nyl.engine.rules.advice.repeat_commands import for_one_environment


@pytest.mark.parametrize(
    ("environments", "options", "expected"),
    [
        (
            ("dev", "prod"),
            (("approve", "prod/db"), ("approve", "dev/db"), ("yes", None)),
            "-e dev --approve dev/db --yes",
        ),
        ((), (("selector", "team=shop"), ("plan", "prod/plan.json")), "-e dev --plan prod/plan.json"),
        (("dev", "prod"), (("unit", "dev/db"), ("unit", "prod/db")), "-e dev --unit dev/db"),
        (("dev", "prod"), (("unit", "prod/db"),), "-e dev -e prod --unit prod/db"),
    ],
)
def test_only_the_options_of_that_environment_remain(environments, options, expected):
    typed = CommandLine("reconcile", environments, options)
    assert for_one_environment(typed, "dev", ("dev", "prod")).line == f"nyl reconcile {expected}"
