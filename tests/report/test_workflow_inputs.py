"""A hint lists every input that its command needs, and none that the repository's workflow lacks."""

from types import SimpleNamespace

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import REASON, CommandLine, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.rules.advice.next_steps import REVIEW_SCRIPTS
from nyl.engine.rules.rollbacks.freezes import ignoring_freeze
from nyl.engine.rules.rollbacks.pause_messages import APPROVE_JOB, RERUN_JOBS
from nyl.engine.rules.rollbacks.pauses import SourcePosition
from nyl.engine.run.pauses import PauseChange
from nyl.project.resources import EnvironmentSource
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_hints import with_commands_as_workflows
from nyl.state.model.documents import Pause, SourceOverride

PROMOTE = command("promote", path="release", revision="abc", allow_rejected=True, reason=REASON)


def hint(line: CommandLine | Phrase, workflow: str, inputs: str, branch: str = "main") -> str:
    context = MarkdownContext(
        full_report="https://example.com/run",
        workflows={workflow: f"https://example.com/{workflow}.yml"},
        operations=frozenset({"teardown", "deploy"}),
        workflow_inputs={workflow: frozenset(inputs.split())},
        branch=branch,
        release_branches={workflow: frozenset({"release"})},
    )
    promoted = EnvironmentReport("prod", redeploy=command("promote", path="release", revision="abc"))
    report = Report(ReportKind.OPERATION, (promoted,), diagnostics=(Diagnostic(Code.USAGE, "", Sentence(line)),))
    return with_commands_as_workflows(report, context).diagnostics[0].fix


def test_a_promotions_path_is_an_argument_in_a_terminal_and_an_input_in_a_workflow() -> None:
    assert PROMOTE.line == "nyl promote release --revision abc --allow-rejected --reason <text>"
    assert hint(PROMOTE, "nyl-promote", "path revision reason allow-rejected") == (
        "the `nyl-promote` workflow with `path: release`, `revision: abc`, `allow-rejected: true`, `reason: <text>`"
    )


def test_the_promotion_workflow_is_named_as_the_place_to_review() -> None:
    review = replace(command("plan", "prod"), is_for_review=True)
    assert hint(review, "nyl-promote", "path revision") == (
        "the summary of the `nyl-promote` workflow with `path: release`, `revision: abc`"
    )


def test_a_command_remains_if_its_workflow_lacks_an_input() -> None:
    assert hint(PROMOTE, "nyl-promote", "path revision reason") == str(PROMOTE)
    teardown = command("teardown", "dev", unit="db", approve="db=<digest>")
    assert hint(teardown, "nyl-operate", "operation environment unit reason") == str(teardown)


def test_a_remaining_command_omits_the_jobs_files() -> None:
    line = command("reconcile", "dev", source="v1", plan="/tmp/report.json")
    assert hint(line, "nyl-reconcile", "") == "`nyl reconcile -e dev --source v1`"


def test_another_commit_is_deployed_with_an_operation() -> None:
    line = command("reconcile", "prod", source="abc")
    assert hint(line, "nyl-operate", "operation environment revision reason") == (
        "the `nyl-operate` workflow with `operation: deploy`, `environment: prod`, `revision: abc`, `reason: <text>`"
    )
    assert hint(line, "nyl-operate", "operation environment reason") == str(line)


def test_a_hotfix_is_deployed_to_an_earlier_stage_with_an_operation() -> None:
    advice = Diagnostic(Code.PROMOTION_KEPT, "", Sentence(command("reconcile", "dev", source="abc")))
    report = Report(ReportKind.RECONCILE, (EnvironmentReport("prod", hotfix="abc", diagnostics=(advice,)),))
    context = MarkdownContext(
        full_report="https://example.com/run",
        workflows={"nyl-operate": "https://example.com/nyl-operate.yml"},
        operations=frozenset({"deploy"}),
        chosen_revisions={"prod": "abc"},
    )
    [shown] = with_commands_as_workflows(report, context).all_diagnostics
    assert shown.fix == (
        "the `nyl-operate` workflow with `operation: deploy`, `environment: dev`, `revision: abc`, `reason: <text>`"
    )


def test_a_rollback_continues_as_a_rollback_even_without_a_form() -> None:
    line = command("reconcile", "prod", allow_incomplete=True, plan="/tmp/report.json")
    report = Report(ReportKind.RECONCILE, diagnostics=(Diagnostic(Code.USAGE, "", Sentence(line, " or ", RERUN_JOBS)),))
    context = MarkdownContext(
        full_report="https://example.com/run", chosen_revisions={"prod": "abc"}, rollback_range="abc..def"
    )
    [shown] = with_commands_as_workflows(report, context).diagnostics
    assert shown.fix == (
        "`nyl rollback -e prod --revision abc..def --allow-incomplete` or run `nyl rollback -e prod --revision abc`"
    )


def test_the_fix_of_a_failed_plan_assumes_the_same_promotion() -> None:
    failure = Diagnostic(Code.PLAN_FAILED, "", Sentence(command("plan", "prod")))
    promotion = command("promote", path="release", state_revision="abc")
    report = Report(ReportKind.PLAN, (EnvironmentReport("prod", diagnostics=(failure,), assumes=promotion),))
    [shown] = with_commands_as_workflows(report, MarkdownContext(full_report="https://example.com/run")).all_diagnostics
    assert shown.fix == "`nyl plan -e prod --promote release --state-revision abc`"


def test_a_workflow_is_started_from_the_release_branch() -> None:
    line, expected = command("reconcile", "dev"), "the `nyl-reconcile` workflow from the branch `release`"
    assert hint(line, "nyl-reconcile", "", branch="release") == expected
    assert hint(replace(line, branch="release"), "nyl-reconcile", "") == expected
    assert hint(line, "nyl-reconcile", "") == "the `nyl-reconcile` workflow"


def test_a_rollback_mentions_plan_only_if_its_workflow_has_it() -> None:
    assert "select `plan-only`" in hint(REVIEW_SCRIPTS, "nyl-promote", "path plan-only")
    assert hint(REVIEW_SCRIPTS, "custom", "path").startswith("cancel the run")


def test_a_pause_is_ended_in_a_terminal_if_no_workflow_approves() -> None:
    assert "summary explains" in hint(APPROVE_JOB, "nyl-approve", "environment")
    assert "pull the merged commit" in hint(APPROVE_JOB, "nyl-plan", "")


def test_a_plan_that_undoes_a_rollback_names_the_entry_that_ends_the_pause() -> None:
    rollback = SourceOverride("v1", "v2", Pause("run", "ci", Instant(0), "v2", "v1", "v1", 0))
    environment = SimpleNamespace(name="dev", source=EnvironmentSource())
    prepared = SimpleNamespace(
        name="dev", environment=environment, source=SimpleNamespace(promotion=None, override=None)
    )
    change = PauseChange(SourcePosition("v1", rollback), has_work=True, meets_pause=True)
    [alert] = change.pause_warnings(prepared)
    form = "the `nyl-approve` workflow with `environment: dev`, `digests: pause:run`"
    assert hint(alert.fix, "nyl-approve", "environment digests") == f"merge a fix or a revert, then run {form}"
    assert alert.fix == "merge a fix or a revert, then run `nyl reconcile -e dev --end-rollback`"
    assert hint(alert.fix, "nyl-plan", "") == f"{alert.fix} (or deploy with the action's `approve: pause:run`)"


def test_a_deployment_that_passes_a_freeze_is_said_to_include_the_waiting_changes() -> None:
    deploy, inputs = command("reconcile", "dev", source="abc"), "operation environment revision reason"
    form = "the `nyl-operate` workflow with `operation: deploy`, `environment: dev`, `revision: abc`, `reason: <text>`"
    assert hint(deploy, "nyl-operate", inputs) == form
    assert hint(ignoring_freeze(deploy), "nyl-operate", inputs).startswith(f"{form} (that deploys every change")
