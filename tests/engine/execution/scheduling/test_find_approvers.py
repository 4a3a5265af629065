"""Who is recorded as the approver of an environment, and what the user is told about it."""

import json

from nyl.core.diagnostics import Diagnostic
from nyl.engine.execution.scheduling.approvers import find_approvers
from nyl.engine.model.requests import ApprovalChoice
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.plans.approvers import Approver, ApproverIdentity
from nyl.git.config import Identity
from tests.engine.projects import workspace
from tests.engine.rules.tables import table

ANSWER = json.dumps({"by": ["alice"], "source": "gate", "url": "https://ci.example/run/1"})
PROJECT_LOOKUP = f"[approval]\nlookup = ['echo', '{ANSWER}']\n"
CI = {"CI": "true"}


def ci_lookup(question):
    return Approver(("bob",), "review", ApproverIdentity.VERIFIED) if question.environment == "dev" else None


@table(
    "config, variables, lookup, by, warns, asks",
    {
        "a workstation": ("", {}, ci_lookup, ("Dev <dev@example.com>",), False, False),
        "a workstation skips the project's lookup": (PROJECT_LOOKUP, {}, None, ("Dev <dev@example.com>",), True, False),
        "CI without a lookup": ("", CI, None, (), True, False),
        "the CI system's lookup": ("", CI, ci_lookup, ("bob",), False, True),
        "the project's lookup comes first": (PROJECT_LOOKUP, CI, ci_lookup, ("alice",), False, True),
    },
)
def test_an_environment_with_approvals_has_an_approver(alone, config, variables, lookup, by, warns, asks):
    alone.write("nyl.toml", config).environ.update(variables)
    events = []
    approvals = {"dev": Approvals(everything=True), "prod": Approvals()}
    user = Identity("Dev", "dev@example.com")

    found = find_approvers(workspace(alone, events=events), user, ApprovalChoice(), approvals, lookup)

    assert {name: approver.by for name, approver in found.items()} == {"dev": by}
    assert any(isinstance(event, Diagnostic) for event in events) is warns
    assert any(not isinstance(event, Diagnostic) for event in events) is asks


@table(
    "named, lookup, by",
    {
        "a reviewer": ((), ci_lookup, [("bob",)]),
        "--approved-by comes first": (("eve",), ci_lookup, [("eve",)]),
        "whoever started the job": ((), lambda _: Approver(("bob",), "run", ApproverIdentity.UNVERIFIED), []),
        "the project's lookup is not run": ((), None, []),
    },
)
def test_an_environment_without_approvals_has_only_reviewers(alone, named, lookup, by):
    alone.write("nyl.toml", PROJECT_LOOKUP).environ.update(CI)
    events = []
    user = Identity("Dev", "dev@example.com")

    found = find_approvers(
        workspace(alone, events=events), user, ApprovalChoice(by=named), {"dev": Approvals()}, lookup
    )

    assert ([approver.by for approver in found.values()], events) == (by, [])
