"""The tools and versions that a repository's own workflows install."""

import json
from typing import Any

import pytest

from nyl.project.scaffold.installed_tools import SETUP_ACTION
from nyl.project.scaffold.workflow_templates import PLAN_WORKFLOW
from nyl.project.scaffold.workflow_tools import workflow_tools

CI = ".github/workflows/ci.yml"
DOWNLOAD = "curl -LO https://github.com/gruntwork-io/terragrunt/releases/download/{}/terragrunt_linux_amd64"


def tofu(version: Any, **fields: Any) -> dict[str, Any]:
    return {"uses": "opentofu/setup-opentofu@v1", "with": {"tofu_version": version}, **fields}


def job(*steps: Any, **fields: Any) -> dict[str, Any]:
    return {"steps": steps, **fields}


def workflow(*jobs: Any, **fields: Any) -> bytes:
    return json.dumps({"jobs": {f"job-{number}": each for number, each in enumerate(jobs)}, **fields}).encode()


def action(*steps: Any, **fields: Any) -> bytes:
    return json.dumps({"runs": job(*steps), **fields}).encode()


@pytest.mark.parametrize(
    ("version", "pin"),
    [
        ("1.6.2", "1.6.2"),
        ("v0.15.5", "0.15.5"),
        ("1.10.0-rc1", "1.10.0-rc1"),
        *((each, "1.9") for each in ("1.9", "1.9.x", "~1.9.2", "~> 1.9", "<1.10.0", ">=1.9.2 <1.10.0")),
    ],
)
def test_a_release_or_a_series_is_a_pin(version: str, pin: str) -> None:
    assert workflow_tools({CI: workflow(job(tofu(version)))}) == {"OpenTofu": [pin]}


@pytest.mark.parametrize(
    "version",
    ["latest", "", "1.x", "^1.6.0", ">=1.6.0", "<2.0.0", "${{ vars.V }}", "${{ matrix.v }}", "${{ env.V }}", ["1.6.2"]],
)
def test_any_other_version_only_identifies_the_tool(version: Any) -> None:
    assert workflow_tools({CI: workflow(job(tofu(version)))}) == {"OpenTofu": []}


def test_the_nearest_env_sets_a_variable_and_the_newest_pin_comes_first() -> None:
    step = tofu("${{ env.version }}")
    jobs = job(step), job(step, env={"VERSION": "1.10.1"}), job({**step, "env": {"VERSION": "1.9.0"}})
    files = {CI: workflow(*jobs, env={"VERSION": "1.7.3"})}
    assert workflow_tools(files) == {"OpenTofu": ["1.10.1", "1.9.0", "1.7.3"]}


@pytest.mark.parametrize(("applied", "pins"), [("1.6.2", ["1.6.2"]), ("latest", [])])
def test_a_job_that_applies_overrides_the_others(applied: str, pins: list[str]) -> None:
    jobs = job(tofu("1.8.0"), {"run": "tofu fmt"}), job(tofu(applied), {"run": "tofu apply"})
    assert workflow_tools({CI: workflow(*jobs)}) == {"OpenTofu": pins}


def terraform(version: str) -> dict[str, Any]:
    return {"uses": "hashicorp/setup-terraform@v3", "with": {"terraform_version": version}}


def test_a_job_that_only_formats_identifies_no_tool() -> None:
    assert workflow_tools({CI: workflow(job(terraform("1.5.7"), {"run": "terraform fmt -check"}))}) == {}


def test_a_job_that_formats_and_runs_a_script_counts() -> None:
    steps = tofu("1.8.8"), {"run": "tofu fmt -check"}, {"run": "make deploy"}
    assert workflow_tools({CI: workflow(job(*steps))}) == {"OpenTofu": ["1.8.8"]}


def runs(*scripts: str) -> list[dict[str, str]]:
    return [{"run": script} for script in scripts]


DEPLOYMENTS = [
    runs("tofu fmt -check", "./scripts/ship.sh"),
    runs("tofu fmt -check\n./scripts/ship.sh prod"),
    runs("tofu fmt -check", "tofu init\n./scripts/ship.sh prod"),
    runs("make fmt", "make init deploy"),
    runs("tofu fmt -check && STAGE=prod bash ship.sh"),
    runs("tofu init", "tofu ${{ github.event.inputs.action }}"),
    runs("tofu fmt -check", "make -C terraform ship"),
    runs("tofu plan"),
]
LINTS = [
    runs("terraform fmt -check"),
    runs("terraform fmt -check", "echo ok >> $GITHUB_STEP_SUMMARY"),
    runs("terraform fmt -check", "git diff --exit-code"),
    runs("terraform output", "checkov -d deploy", "firebase deploy", "./scripts/validate.sh deploy/terraform"),
    runs('terraform fmt -check || { echo "Run terraform fmt to apply the formatting"; exit 1; }'),
    runs("# before terraform apply\nterraform validate 2>&1 | tee ./log\ncat <<EOF\nterraform apply\nEOF"),
    runs("terraform init", "make -C infra lint", "./scripts/validate.sh", "pip install checkov"),
    [*runs("terraform validate"), {"uses": "acme/comment@v1", "with": {"body": "Ready to apply"}}],
]


@pytest.mark.parametrize("lint", [[], *LINTS])
@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_a_job_that_may_deploy_overrides_a_lint_job(deployment: list[Any], lint: list[Any]) -> None:
    jobs = job(terraform("1.13.1"), tofu("1.11.2"), *lint), job(tofu("1.8.3"), *deployment)
    assert workflow_tools({CI: workflow(*jobs)}) == {"OpenTofu": ["1.8.3"]}


@pytest.mark.parametrize(
    "step",
    [
        *runs(
            "cd live && tofu -chdir=app \\\n  apply -auto-approve",
            'if ! log="$(tofu apply 2>&1)"; then exit 1; fi',
            "aws-vault exec prod -- terragrunt run --all -- apply",
            "make tf-apply",
            '"$TOOL" apply',
        ),
        {"uses": "gruntwork-io/terragrunt-action@v3", "with": {"tg_command": "run --all apply"}},
    ],
)
def test_a_job_that_applies_overrides_one_that_plans_or_runs_a_script(step: Any) -> None:
    others = (job(tofu("1.11.2"), each) for each in runs("tofu plan", "./ship.sh", "kubectl apply -f app.yaml"))
    assert workflow_tools({CI: workflow(*others, job(tofu("1.8.3"), step))}) == {"OpenTofu": ["1.8.3"]}


@pytest.mark.parametrize(
    "command", ["npm run deploy:prod", "mise run deploy", "make deploy", "./scripts/deploy.sh prod"]
)
def test_a_task_named_deploy_overrides_a_plan_or_another_script(command: str) -> None:
    others = (job(tofu("1.11.2"), each) for each in runs("tofu plan", "./docs.sh", "curl -s $URL | bash"))
    assert workflow_tools({CI: workflow(*others, job(tofu("1.8.3"), *runs(command)))}) == {"OpenTofu": ["1.8.3"]}


def test_a_job_that_validates_counts_if_there_is_no_other() -> None:
    steps = tofu("1.8.8"), *runs("tofu fmt -check", "tofu validate")
    assert workflow_tools({CI: workflow(job(*steps))}) == {"OpenTofu": ["1.8.8"]}


def test_only_the_tool_that_applies_counts() -> None:
    jobs = job(terraform("1.5.7"), {"run": "terraform validate"}), job({"uses": "dflook/tofu-apply@v2"})
    assert workflow_tools({CI: workflow(*jobs)}) == {"OpenTofu": []}


def test_a_release_that_nyl_cannot_run_is_no_pin() -> None:
    assert workflow_tools({CI: workflow(job(terraform("0.14.11")))}) == {"Terraform": []}


@pytest.mark.parametrize(("inputs", "pin"), [({}, "1.9.0"), ({"version": "1.7.3"}, "1.7.3")])
def test_local_actions_and_workflows_get_their_callers_inputs(inputs: dict[str, str], pin: str) -> None:
    declared = {"inputs": {"version": {"default": "1.9.0"}}}
    step = tofu("${{ inputs.version }}")
    with_action = {
        CI: workflow(job({"uses": "./.github/actions/tools/", "with": inputs})),
        ".github/actions/tools/action.yaml": action(step, **declared),
    }
    with_workflow = {
        CI: workflow({"uses": "./.github/workflows/deploy.yml", "with": inputs}),
        ".github/workflows/deploy.yml": workflow(job(step), on={"workflow_call": declared}),
    }
    assert workflow_tools(with_action) == workflow_tools(with_workflow) == {"OpenTofu": [pin]}


def test_an_action_that_calls_itself_is_read_once() -> None:
    call = {"uses": "./.github/actions/tools"}
    files = {CI: workflow(job(call)), ".github/actions/tools/action.yml": action(call, tofu("1.7.3"))}
    assert workflow_tools(files) == {"OpenTofu": ["1.7.3"]}


@pytest.mark.parametrize(
    "each",
    [
        job({"uses": "gruntwork-io/terragrunt-action@v3", "with": {"tf_version": "1.9.8", "tg_version": "1.0.3"}}),
        {"uses": "acme/ci/deploy.yml@v1", "with": {"terraform_version": "1.9.8", "terragrunt_version": "1.0.3"}},
        *(
            job(
                {"uses": "HashiCorp/setup-terraform@v3", "with": {"terraform_version": "1.9.8"}},
                {"run": DOWNLOAD.format(version), "env": {"TG": "1.0.3"}},
            )
            for version in ("v1.0.3", "v${{ env.TG }}", "v${TG}", "v$TG")
        ),
    ],
)
def test_terragrunt_is_found_with_its_tool(each: Any) -> None:
    assert workflow_tools({CI: workflow(each)}) == {"Terraform": ["1.9.8"], "Terragrunt": ["1.0.3"]}


def test_an_input_that_is_empty_or_names_no_tool_is_ignored() -> None:
    step = {"uses": "acme/deploy@v1", "with": {"tf_version": "1.9.8", "version": "1.9.8", "tofu_version": ""}}
    assert workflow_tools({CI: workflow(job(step))}) == {}


def test_nyls_files_and_those_that_github_does_not_run_are_ignored() -> None:
    pinned = workflow(job(tofu("1.6.2")))
    files = {PLAN_WORKFLOW: pinned, ".github/workflows/old/ci.yml": pinned, SETUP_ACTION: action(tofu("1.6.2"))}
    assert workflow_tools({**files, CI: workflow(job({"uses": "./.github/actions/nyl-setup"}))}) == {}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "cp1252"])
def test_a_workflow_that_was_saved_on_windows_is_read(encoding: str) -> None:
    text = f"# déploiement\r\n{workflow(job(tofu('1.6.2'))).decode()}\r\n"
    assert workflow_tools({CI: text.encode(encoding)}) == {"OpenTofu": ["1.6.2"]}
