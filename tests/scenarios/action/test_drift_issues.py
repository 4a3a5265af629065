"""The Action's `issue` input, against the simulated API."""

import re
from collections.abc import Callable, Iterator

import pytest

from nyl.action.input_parsing import action_inputs
from nyl.cli.action.drift import drift_findings
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.report.documents import report_document
from tests.scenarios.action.conftest import Runners
from tests.support import tools
from tests.support.actions.events import schedule
from tests.support.actions.steps import StepsRun
from tests.support.servers.github_faults import read_only
from tests.support.servers.github_server import TOKEN, GitHubServer, serve_github
from tests.support.worlds import stacks
from tests.support.worlds.world import World

Verify = Callable[[], StepsRun]
CHECK = """
locals { status = file("STATUS") }
check "site" {
  assert {
    condition     = local.status == "up"
    error_message = "It is ${local.status}"
  }
}
"""


@pytest.fixture
def server() -> Iterator[GitHubServer]:
    with serve_github() as served:
        yield served


@pytest.fixture
def verify(world: World, runner: Runners, server: GitHubServer) -> Verify:
    def run() -> StepsRun:
        job = runner(schedule(world.git("rev-parse", "HEAD")), api=server.address)
        return job.run_action(token=TOKEN, command="verify", environment="dev", issue="true")

    return run


@pytest.mark.long
def test_the_issue_follows_the_drift_until_it_is_repaired(world: World, server: GitHubServer, verify: Verify) -> None:
    for name in ("api", "web"):
        check = ["sh", "-c", f"[ -e '{world.tmp}/{name}' ] || exit 2"]
        deploy = f"[ ! -e '{world.tmp}/outage' ]; touch '{world.tmp}/{name}'"
        world.unit(name, script=deploy, verify=check, idempotent=True)
    world.environment().initialise().reconcile()

    (world.tmp / "api").unlink()
    assert verify().outputs["result"] == "failed"
    assert verify().failed
    [issue] = server.issues
    assert (issue.title, server.writes) == ("Drift in dev", 1)
    assert "`api`" in issue.body
    assert "/actions/runs/" in issue.body

    (world.tmp / "web").unlink()
    verify()
    [comment] = server.comments
    assert comment.body.endswith("new findings:\n\n* `web` drifted")
    assert "2 drifted" in issue.body

    (world.tmp / "outage").touch()
    world.reconcile(exits=3)
    verify()
    assert (issue.state, server.writes) == ("open", 3)

    (world.tmp / "outage").unlink()
    world.reconcile()
    assert not verify().failed
    assert (issue.state, len(server.comments), len(server.issues)) == ("closed", 2, 1)


def test_a_failed_check_keeps_the_issue_open_until_it_passes_and_runs_no_unit(
    world: World, server: GitHubServer, verify: Verify
) -> None:
    tools.tofu()
    status = world.tmp / "status"
    status.write_text("up")
    stacks.module(world.environment(), "a")
    stacks.stack(world, "db")
    world.write("stacks/a/check.tf", CHECK.replace("STATUS", str(status))).initialise().reconcile()

    status.write_text("down\n\n@team <img>")
    assert not verify().failed
    [issue] = server.issues
    assert "1 clean; 1 check failed" in issue.body
    assert "**NYL-VERIFY-CHECK** `db`: `check.site` of unit db failed: It is down `@team <img>`" in issue.body
    assert world.reconcile().verdicts() == {"db": "current"}

    world.write("stacks/a/broken.tf", "not HCL").commit()
    world.reconcile(exits=3)
    verify()
    assert (issue.state, server.writes) == ("open", 1)

    status.write_text("up")
    world.remove("stacks/a/broken.tf").commit()
    world.reconcile()
    verify()
    assert issue.state == "closed"


def test_a_missing_credential_opens_an_issue_and_never_closes_one(
    world: World, server: GitHubServer, verify: Verify
) -> None:
    world.environment().unit("api", verify=["true"], env={"secrets": {"KEY": "key"}}).initialise()
    world.reconcile(environ={"NYL_SECRET_KEY": "s3cret-value"})
    server.fail(read_only())
    refused = verify()
    assert (refused.outputs["result"], server.issues) == ("error", [])
    assert "`issues: write`" in refused.text
    verify()
    verify()
    assert [issue.state for issue in server.issues] == ["open"]


def test_a_secret_behind_the_gate_opens_no_issue_and_closes_none(
    world: World, runner: Runners, server: GitHubServer
) -> None:
    drifted, secret = world.tmp / "drifted", {"NYL_SECRET_KEY": "s3cret-value"}
    world.environment().unit(
        "api", verify=["sh", "-c", f"[ ! -e '{drifted}' ] || exit 2"], env={"secrets": {"KEY": "key"}}
    )
    world.unit("dns", verify=["sh", "-c", '[ -n "${ZONE-}" ]'], env={"optional": ["ZONE"]})
    world.unit("role", verify=["sh", "-c", '[ -n "${ID-}" ] || exit 2'], env={"optional": ["ID"]})
    world.unit("unset", verify=["true"], env={"optional": ["ZONE"]})
    world.write("nyl.toml", '[github]\nsecrets = ["NYL_SECRET_KEY", "ZONE", "ID"]\n').initialise()
    secret["ID"] = "210987654321"
    world.reconcile(environ=secret)
    machine = {"NYL_ACTION_PASSED": "NYL_SECRET_KEY ZONE ID", "NYL_SECRET_KEY": "", "ZONE": ""}

    def verify() -> StepsRun:
        job = runner(schedule(world.git("rev-parse", "HEAD")), api=server.address, machine=machine)
        return job.run_action(token=TOKEN, command="verify", environment="dev", issue="true")

    withheld = verify()
    assert (withheld.failed, server.issues) == (False, [])
    assert withheld.step("run").summary.count("NYL-VERIFY-WITHHELD") == 3
    assert "3 unverified" in withheld.step("run").summary

    drifted.touch()
    world.report("verify", "-e", "dev", environ=secret | {"ZONE": "example.com"}, exits=3)
    verify()
    [issue] = server.issues
    assert issue.state == "open"
    assert "still has recorded drift" in issue.body


def test_a_withheld_secret_does_not_excuse_another_missing_one(world: World) -> None:
    world.environment().unit("api", verify=["true"], env={"passthrough": ["GATED", "TYPO"]}).initialise()
    world.reconcile(environ={"GATED": "a", "TYPO": "b"})
    verified = world.report("verify", "-e", "dev", environ={"NYL_WITHHELD_VARIABLES": "GATED"}, exits=1)
    assert list(verified.codes) == ["NYL-VERIFY-FAILED"]


def test_a_failed_attestation_is_a_finding(world: World) -> None:
    world.environment(attestations=["qa"]).unit("api").initialise().reconcile()
    world.nyl("attest", "-e", "dev", "--name", "qa", "--result", "fail", "--reason", "broken")
    verified = world.report("verify", "-e", "dev")
    assert drift_findings(verified.json, Exit.OK) == {"Attestation `qa` of the environment failed"}


@pytest.mark.parametrize(
    ("code", "expected"),
    [(Code.LEASE_HELD, None), (Code.RUN_CANCELLED, None), (Code.INTERNAL, {"The verification could not be completed"})],
)
def test_only_the_lease_and_cancellation_leave_the_issue_alone(code: Code, expected: set[str] | None) -> None:
    report = Report(ReportKind.VERIFY, (EnvironmentReport.failed("dev", NylError(code, "message", "fix")),))
    assert drift_findings(report_document(report), report.exit) == expected


@pytest.mark.parametrize("other", [{"COMMAND": "plan"}, {"ENVIRONMENT": "a b"}, {"GROUP": "g"}, {"ARGS": "--unit=a"}])
def test_an_issue_needs_the_verification_of_one_whole_environment(other: dict[str, str]) -> None:
    inputs = {"COMMAND": "verify", "ENVIRONMENT": "dev", "ISSUE": "true"} | other
    with pytest.raises(NylError, match="The input issue"):
        action_inputs({f"NYL_ACTION_{name}": value for name, value in inputs.items()})


@pytest.mark.long
def test_following_the_issue_keeps_an_emergency_change(world: World, server: GitHubServer, verify: Verify) -> None:
    tools.tofu()
    tools.providers()
    size = world.tmp / "size"
    database = f'resource "local_file" "size" {{\n  filename = "{size}"\n  content = "SIZE"\n}}\n'
    stacks.stack(stacks.module(world.environment(), "a"), "db")
    world.write("stacks/a/size.tf", database.replace("SIZE", "1")).initialise().reconcile()

    size.write_text("9")
    verify()
    [issue] = server.issues
    visible = re.sub(r"(?s)<details>.*?</details>", "", issue.body)
    assert "the next merge or promotion that deploys dev repairs it" in visible
    [hold] = re.findall(r"to keep the change, add it to the code.*?`nyl (hold [^`]+)`", visible)
    world.nyl(*hold.split())

    world.write("README.md", "Unrelated").commit()
    assert "first add it to the code; lift the hold" in world.reconcile(exits=2).stdout
    assert size.read_text() == "9"

    world.write("stacks/a/size.tf", database.replace("SIZE", "9")).commit()
    world.nyl("resume", "-e", "dev", "--unit", "db")
    world.reconcile()
    verify()
    assert (size.read_text(), issue.state) == ("9", "closed")
