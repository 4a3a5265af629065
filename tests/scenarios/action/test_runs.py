"""The Action's own steps on real repositories."""

import json
import os
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from tests.scenarios.action.conftest import Runners
from tests.support.actions.events import merge_group, pull_request, push, schedule
from tests.support.actions.steps import StepsRun
from tests.support.worlds import terragrunt
from tests.support.worlds.world import World

HOSTILE = """
echo '::set-output name=result::pwned'
echo '  ::add-mask::database'
echo 'x ##[error]not ours'
echo '::stop-commands::aaaa'
echo '::endgroup::'
"""


@pytest.fixture
def is_forked() -> bool:
    """These tests cover how the Action starts the nyl process."""
    return False


def test_a_plan_reports_its_result_everywhere_for_any_branch_name(world: World, runner: Runners) -> None:
    sha = world.pair().initialise().git("rev-parse", "HEAD")
    title = '`touch pwned`\n::error::x\n"; touch pwned'
    event = pull_request(sha, head=sha, branch="$(touch${IFS}pwned)", title=title)
    run = runner(event).run_action(environment="dev", comment="never")
    step = run.step("run")
    assert (run.failed, step.code) == (False, 0)
    assert run.outputs["exit-code"] == "2"
    assert run.outputs["result"] == "waiting"
    assert json.loads(Path(run.outputs["report"]).read_text())["kind"] == "PlanReport"
    assert "database" in step.summary
    assert step.summary.strip() == Path(run.outputs["report-markdown"]).read_text().strip()
    assert "execute" in step.text
    assert not step.log.annotations("error")
    assert not list(world.tmp.rglob("pwned"))


def test_fail_on_waiting_makes_a_waiting_plan_fail(world: World, runner: Runners) -> None:
    sha = world.pair().initialise().git("rev-parse", "HEAD")
    run = runner(schedule(sha)).run_action(environment="dev", fail_on_waiting="true", summary="false")
    assert (run.failed, run.step("run").code, run.step("run").summary) == (True, 2, "")
    [error] = run.step("run").log.annotations("error")
    assert error.data.startswith("nyl plan exited with code 2: dev/")


def test_a_hold_without_pending_work_is_annotated_with_its_reason(world: World, runner: Runners) -> None:
    sha = world.environment("dev").unit("a").initialise().git("rev-parse", "HEAD")
    world.reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "a", "--reason", "incident")
    step = runner(push(sha)).run_action(command="reconcile", environment="dev").step("run")
    [warning] = step.log.annotations("warning")
    assert (step.code, "held (incident)" in warning.data, "resume" in warning.data) == (2, True, True)
    assert "incident" in step.summary


def test_a_warning_that_several_units_share_is_annotated_once(world: World, runner: Runners) -> None:
    terragrunt.environments(world, "dev")
    world.write("root.hcl", 'terraform { source = "git::https://example.com/parts.git?ref=main" }')
    for name in ("api", "web"):
        terragrunt.declare(world, f"dev/{name}", terragrunt.stack(name))
    world.commit()
    step = runner(push(world.git("rev-parse", "HEAD"))).run_action(command="validate").step("run")
    [warning] = step.log.annotations("warning")
    assert warning.properties == {"title": "NYL-INPUT-UNTRACKED (dev/api, web)", "file": "root.hcl"}


def test_units_are_folded_and_only_their_masks_are_obeyed(world: World, runner: Runners) -> None:
    world.environment("dev").unit("a", script=HOSTILE).unit("b", script=HOSTILE)
    sha = world.initialise().git("rev-parse", "HEAD")
    run = runner(push(sha)).run_action(command="reconcile", environment="dev")
    log = run.step("run").log
    assert not run.failed, run.text
    assert {each.name for each in log.commands} == {"group", "endgroup", "add-mask"}
    assert {each.title.removesuffix(" (continued)") for each in log.groups} == {"dev/a", "dev/b"}
    assert not log.stopped
    assert run.outputs["result"] == "clean"
    assert run.outputs["run"] in run.text
    assert any("dev/a: executed in" in line for line in log.outside)
    author = world.git("log", "-1", "--format=%an <%ae>", world.state(), cwd=world.origin)
    assert author == "octocat <583231+octocat@users.noreply.github.com>"  # the runner has no Git identity


def test_an_error_is_annotated_at_its_file_and_line(tmp_path: Path, runner: Runners) -> None:
    world = World(tmp_path / "sub", folder="infra")
    world.environment("dev").write("units/bad.yaml", "apiVersion: units.gitops.nyl/v1\nkind: Command\nkind: Other\n")
    sha = world.commit()
    run = runner(push(sha), world.root).run_action(command="validate", working_directory="infra", comment="never")
    error = run.step("run").log.annotations("error")[0]
    assert (error.properties["file"], error.properties["line"]) == ("infra/units/bad.yaml", "3")
    assert (run.step("run").code, run.outputs["result"]) == (1, "error")


@pytest.mark.parametrize(
    ("inputs", "words"),
    [
        ({"working_directory": "nowhere"}, "cannot be entered"),
        ({"args": "--no-such-option"}, "no-such-option"),
        ({"environment": "$(touch${IFS}pwned)"}, "$(touch${IFS}pwned)"),
    ],
)
def test_wrong_inputs_are_reported_and_run_nothing(
    inputs: dict[str, str], words: str, world: World, runner: Runners
) -> None:
    sha = world.environment("dev").commit()
    run = runner(push(sha)).run_action(**{"environment": "dev", **inputs})
    assert (run.step("run").code, run.outputs["result"], run.outputs["exit-code"]) == (1, "error", "1")
    assert any(words in each.data for each in run.step("run").log.annotations("error")), run.text
    assert run.step("run").summary
    assert not list(world.tmp.rglob("pwned"))


@pytest.mark.parametrize("folder", ["/", "..", "infra/../../home", "link"])
def test_a_directory_outside_of_the_workspace_is_not_entered(folder: str, world: World) -> None:
    (world.project / "infra").mkdir()
    (world.project / "link").symlink_to(world.tmp / "home")
    environ = {
        "GITHUB_WORKSPACE": str(world.root),
        "NYL_ACTION_WORKING_DIRECTORY": folder,
        "RUNNER_TEMP": str(world.tmp),
    }
    run = world.nyl("action", "run", exits=1, environ=environ)
    assert ("NYL-ACTION-INPUT" in run.stderr, "is outside the workspace" in run.stderr) == (True, True)


def test_a_location_for_reports_that_does_not_exist_is_reported(world: World) -> None:
    missing = world.environment("dev").tmp / "missing"
    run = world.nyl("action", "run", exits=1, environ={"RUNNER_TEMP": str(missing)})
    assert "NYL-REPORT-UNWRITABLE" in run.stderr
    assert str(missing) in run.stderr


def test_a_shallow_checkout_plans_as_a_whole_one_does(world: World, runner: Runners) -> None:
    world.pair().initialise().reconcile()
    world.unit("database", writes={"host": "other"}).commit()
    sha = world.commit("Newest")
    whole = runner(merge_group(sha)).run_action(environment="dev")
    shallow = runner(merge_group(sha), world.clone("shallow", "--depth=1")).run_action(environment="dev")
    assert reasons(shallow) == reasons(whole)
    assert shallow.outputs["result"] == whole.outputs["result"]


def reasons(run: StepsRun) -> dict[str, object]:
    units = json.loads(Path(run.outputs["report"]).read_text())["environments"]["dev"]["units"]
    return {name: (unit["action"], unit["reasons"]) for name, unit in units.items()}


def test_a_merge_queue_reconciles_nothing_that_is_on_no_protected_branch(world: World, runner: Runners) -> None:
    world.environment("dev").unit("a").initialise()
    sha = world.commit("Queued", branch="gh-readonly-queue/main/pr-7")
    run = runner(merge_group(sha)).run_action(command="reconcile", environment="dev")
    assert (run.outputs["result"], world.ran()) == ("error", [])
    assert "NYL-SOURCE-UNREACHABLE" in run.text


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_checkout_of_another_user_is_trusted_only_for_nyl(world: World, runner: Runners) -> None:
    sha = world.environment("dev").unit("a").initialise().git("rev-parse", "HEAD")
    subprocess.run(["chown", "-R", "65534:65534", world.root], check=True)
    run = runner(schedule(sha)).run_action(environment="dev")
    assert (run.failed, run.outputs["result"]) == (False, "changes"), run.text
    assert "safe" not in (world.tmp / "runner-home" / ".gitconfig").read_text()


def test_the_digests_of_a_plan_approve_its_changes(world: World, runner: Runners) -> None:
    world.write("plan.sh", "#!/bin/sh\necho '::add-mask::a'; echo one more\n")
    world.environment("dev").unit("a", plan=["./plan.sh"], approval={"mode": "manual", "bind": "plan"})
    sha = world.initialise().git("rev-parse", "HEAD")
    plan = runner(push(sha)).run_action(environment="dev")
    digests = json.loads(plan.outputs["digests"])
    assert (plan.outputs["result"], list(digests)) == ("waiting", ["dev/a"]), plan.text
    assert not plan.step("run").log.annotations("add-mask")
    approve = "\n".join(f"{unit}={digest}" for unit, digest in digests.items())
    run = runner(push(sha)).run_action(command="reconcile", environment="dev", approve=approve)
    assert (run.outputs["result"], world.ran()) == ("clean", ["a"]), run.text


def test_an_older_python_is_rejected_before_the_installation(world: World, runner: Runners) -> None:
    world.write("old/bin/python", "#!/bin/sh\nexit 1\n", 0o755)  # It fails the check of its version.
    actions = {"actions/setup-python": lambda _: {"python-path": f"{world.root}/old/bin/python"}}
    run = runner(push(world.environment().commit()), stand_ins=actions).run_action(command="validate")
    assert run.failed
    assert "nyl needs Python 3.15" in run.text


def test_python_finds_its_shared_library_outside_its_build_prefix(world: World, runner: Runners) -> None:
    prefix = world.root / "tool cache"
    script = f'#!/bin/sh\n[ "$LD_LIBRARY_PATH" = "{prefix}/lib" ] || exit 127\nexec {sys.executable} "$@"\n'
    world.write("tool cache/bin/python", script, 0o755).write("tool cache/lib/libpython3.so", "")
    actions = {"actions/setup-python": lambda _: {"python-path": f"{prefix}/bin/python"}}
    run = runner(push(world.environment().commit()), stand_ins=actions).run_action(command="validate")
    assert not run.failed, run.text
    assert f"{prefix}/lib" in (world.tmp / "runner-temp/nyl-program/nyl").read_text().replace("\\", "")


@pytest.mark.long
def test_the_runners_own_python_installs_nyl_but_no_package_that_replaces_a_locked_one(
    world: World, runner: Runners
) -> None:
    for name, requirement in {"old": "click<8", "driver": "nyl"}.items():
        with ZipFile(world.root / f"{name}-1-py3-none-any.whl", "w") as wheel:
            metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\nRequires-Dist: {requirement}\n"
            wheel.writestr(f"{name}-1.dist-info/METADATA", metadata)
            wheel.writestr(
                f"{name}-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
            )
            wheel.writestr(f"{name}-1.dist-info/RECORD", "")
    job = runner(push(world.environment().commit()), installs=True)
    refused = job.run_action(command="validate", python_version="system", packages="./old-1-py3-none-any.whl")
    assert (refused.failed, "click<8" in refused.text, "locked dependencies" in refused.text) == (True,) * 3, (
        refused.text
    )
    # The package index has an unrelated project named nyl, which must not replace this one.
    run = job.run_action(command="validate", python_version="system", packages="./driver-1-py3-none-any.whl")
    assert (run.failed, run.step("python").outcome) == (False, "skipped"), run.text


def test_annotations_suggest_no_file_of_the_runner(world: World, runner: Runners) -> None:
    world.environment().unit("app", approval="manual").initialise()
    job = runner(push(world.git("rev-parse", "HEAD")), is_warm=True)
    plan = job.run_action(environment="dev").outputs["report"]
    run = job.run_action(command="reconcile", environment="dev", plan_file=plan, approve_workflow="nyl-approve.yml")
    assert any(
        line.startswith("::") and "fix: " in line and "`nyl-approve` workflow" in line for line in run.text.split("\n")
    )
    assert plan not in run.text


def test_skipping_every_environment_prints_a_notice(world: World, runner: Runners) -> None:
    job = runner(push(world.environment().commit()), is_warm=True)
    run = job.run_action(command="validate", skip_environments="dev")
    assert "::notice title=nyl::Skipping dev. No environment is left to deploy." in run.text
