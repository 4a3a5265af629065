"""Static checks of the workflows."""

import re
import subprocess
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import yaml

from nyl.github.settings_rules import REQUIRED_CHECK
from nyl.project.github_settings import GitHubPreview, GitHubSettings
from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from nyl.project.scaffold.workflow_templates import NeededWorkflow, Usage, render_workflows
from scripts.workflows import examples
from tests.support.actions.expressions import Contexts
from tests.support.actions.runner import ACTION
from tests.support.tools import tool
from tests.support.worlds.world import World

FILES = sorted((ACTION / "workflows").iterdir())
WRITERS = {"nyl-deploy.apply", "nyl-operate.operate", "nyl-promote.promote", "nyl-verify.verify", "nyl-preview.preview"}


def documents() -> Iterator[tuple[str, dict[str, Any]]]:
    for file in FILES:
        yield file.stem, yaml.load(file.read_text(), yaml.BaseLoader)


def jobs() -> dict[str, dict[str, Any]]:
    return {
        f"{name}.{job}": reported
        for name, document in documents()
        for job, reported in document["jobs"].items()
        if "steps" in reported
    }


def steps(reported: dict[str, Any], action: str) -> list[dict[str, Any]]:
    return [each for each in reported["steps"] if each.get("uses", "").partition("@")[0] == action]


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_scripts_hold_no_expression_and_actions_are_pinned(file: Path) -> None:
    document = yaml.load(file.read_text(), yaml.BaseLoader)
    scripts = [step["run"] for job in document["jobs"].values() for step in job.get("steps", []) if "run" in step]
    assert all("${{" not in each for each in scripts)
    assert not any(re.search(r"\bnyl (?!update)", each) for each in scripts), "the Action runs the commands"
    used = re.findall(r"uses: (.*)$", file.read_text(), re.MULTILINE)
    others = [each for each in used if not each.startswith("./")]
    assert all(re.fullmatch(r"[\w-]+/[\w/-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+", each) for each in others)


def test_each_job_has_the_permissions_that_it_needs_and_no_more() -> None:
    assert all(document["permissions"] == {} for _, document in documents())
    for name, reported in jobs().items():
        wanted = {"contents": "write" if name in WRITERS else "read"}
        if not name.endswith(("verify.environments", "promote.preview", "fallback")):
            wanted["id-token"] = "write"
            [setup] = steps(reported, "./.github/actions/nyl-setup")
            assert setup["with"]["access"] == ("write" if "environment" in reported else "read")
        if name.startswith(("nyl-plan", "nyl-deploy", "nyl-reconcile.environments", "nyl-preview")):
            wanted["pull-requests"] = "write"
        if name in WRITERS - {"nyl-preview.preview"} and "environment" in reported:
            wanted["actions"] = "read"
        if name == "nyl-verify.verify":
            wanted["issues"] = "write"
        assert reported["permissions"] == wanted, name


def test_a_called_workflow_receives_the_secrets_and_its_permissions() -> None:
    workflows = {name: list(document["jobs"].values()) for name, document in documents()}
    for caller in (*workflows["nyl-approve"], *workflows["nyl-reconcile"][2:]):
        assert caller["secrets"] == "inherit"
        for called in workflows[Path(caller["uses"]).stem]:
            assert all(
                caller["permissions"][scope] in (level, "write") for scope, level in called["permissions"].items()
            )


@pytest.mark.parametrize("name", ["dev", "0"])
def test_only_the_environment_in_the_form_is_approved(name: str) -> None:
    approve = dict(documents())["nyl-reconcile"]["jobs"]["stage-1"]["with"]["approve"]
    forms = [{}, {"environment": "other"}, {"environment": name}]
    approved = [Contexts({"matrix": {"environment": name}, "inputs": form}).fill(approve) for form in forms]
    assert approved == ["false", "false", "true"]


def test_jobs_that_write_an_environment_require_its_gate() -> None:
    gated = {name for name, reported in jobs().items() if "environment" in reported}
    assert gated == WRITERS - {"nyl-verify.verify"}  # a scheduled run has no approver


@pytest.mark.parametrize("separate", [False, True])
def test_the_documented_login_assumes_the_role_of_the_jobs_github_environment(separate: bool) -> None:
    pages = ("docs/integrations/github.md", "nyl/project/scaffold/setup/action.yml")
    [role] = {found for page in pages for found in re.findall(r":role/(.*)", (ACTION / page).read_text())}
    files = render_workflows(GitHubSettings(separate_plans=separate), Usage(previews="deploy"))
    dev = {"environment": "dev"}
    run = Contexts({"inputs": dev, "matrix": dev, "needs": {"preview": {"outputs": {"target": "dev"}}}})

    logins = set()
    for content in files.values():
        for job in yaml.safe_load(content)["jobs"].values():
            for setup in steps({"steps": []} | job, "./.github/actions/nyl-setup"):
                inputs = {name: run.fill(value) for name, value in setup["with"].items()}
                logins.add((run.fill(job.get("environment", "")), Contexts({"inputs": inputs}).fill(role)))

    assert logins == {("", "nyl-read"), ("dev", "nyl-dev"), ("preview", "nyl-preview")}


@pytest.mark.parametrize("separate", [False, True])
@pytest.mark.parametrize("needed", [None, NeededWorkflow("ci.yml", {"checks": "write"}, ("production",))])
def test_lines_have_at_most_160_characters(separate: bool, needed: NeededWorkflow | None) -> None:
    settings = GitHubSettings(separate_plans=separate, preview=GitHubPreview(label="preview"))
    usage = Usage(caches_providers=True, previews="deploy", environments=("production",), uses_ghcr=True, needed=needed)
    lines = b"".join(render_workflows(settings, usage).values()).decode().splitlines()
    assert [line for line in lines if len(line) > 160] == []


def test_another_label_does_not_displace_a_pending_preview() -> None:
    files = render_workflows(GitHubSettings(preview=GitHubPreview(label="preview")), Usage(previews="deploy"))
    group = yaml.safe_load(files[".github/workflows/nyl-preview.yml"])["concurrency"]["group"]
    events = ({"label": name and {"name": name}, "pull_request": {"number": 7}} for name in (None, "Preview", "bug"))
    groups = [Contexts({"github": {"event": event, "run_id": "1"}}).fill(group) for event in events]
    assert groups == ["nyl-preview-7", "nyl-preview-7", "nyl-preview-run-1"]


def test_the_examples_are_current() -> None:
    assert {file: file.read_bytes() for file in FILES} == examples(), "Run scripts/workflows.py."


@pytest.mark.parametrize("separate", [False, True])
def test_an_edit_never_skips_the_required_check(separate: bool) -> None:
    files = render_workflows(GitHubSettings(separate_plans=separate), Usage())
    *_, check = yaml.safe_load(files[".github/workflows/nyl-plan.yml"])["jobs"].values()
    for state in ("open", "closed"):
        contexts = Contexts({"github": {"event": {"action": "edited", "pull_request": {"state": state}}}})
        is_required = contexts.evaluate(check["name"].strip("${} ")) == REQUIRED_CHECK
        assert is_required == contexts.holds(check["if"]) == (state == "open")


@pytest.mark.parametrize("separate", [False, True])
@pytest.mark.parametrize(("directory", "path"), [("../tmp", "tmp"), ("/var/nyl", None), ("../../tmp", None)])
def test_only_pull_requests_restore_the_analysis_cache(separate: bool, directory: str, path: str | None) -> None:
    files = render_workflows(GitHubSettings(separate_plans=separate), Usage(cache_directory=directory), directory="ops")
    uses = {
        (Path(file).stem, verb, step["if"].partition(" &&")[0], step["with"]["path"])
        for file, content in files.items()
        for job in yaml.safe_load(content)["jobs"].values()
        for verb in ("restore", "save")
        for step in steps({"steps": []} | job, f"actions/cache/{verb}")
    }
    expected = {
        ("nyl-plan", "restore", "github.event_name == 'pull_request'", f"{path}/cache.sqlite*"),
        ("nyl-reconcile", "save", "github.event_name == 'push'", f"{path}/cache.sqlite*"),
    }
    assert uses == (expected if path else set())


@pytest.mark.parametrize("form", ["nyl-approve", "nyl-operate"])
def test_the_forms_offer_every_environment(form: str) -> None:
    def field(*names: str) -> dict[str, Any]:
        content = render_workflows(GitHubSettings(), Usage(environments=names))[f".github/workflows/{form}.yml"]
        return yaml.safe_load(content)[True]["workflow_dispatch"]["inputs"]["environment"]

    names = ["123", "1e3", "dev", "null", "on"]
    assert (field(*names)["type"], field(*names)["options"]) == ("choice", names)
    assert (field()["type"], "options" in field()) == ("string", False)


def test_only_a_push_to_the_pull_request_cancels_a_plan() -> None:
    workflow = yaml.safe_load(render_workflows(GitHubSettings(), Usage())[".github/workflows/nyl-plan.yml"])

    def group(run: int, action: str, number: int | None = 7, attempt: str = "1") -> str:
        event = {"action": action, "pull_request": number and {"number": number}}
        github = {"event": event, "run_id": str(run), "run_attempt": attempt}
        return Contexts({"github": github}).fill(workflow["concurrency"]["group"])

    assert group(1, "opened") == group(2, "synchronize") == group(3, "synchronize")
    independent = [
        group(2, "synchronize", attempt="2"),
        group(3, "synchronize"),
        group(4, "synchronize", number=8),
        group(5, "edited"),
        group(6, "reopened"),
        group(7, "edited"),
        group(8, "checks_requested", number=None),
    ]
    assert len(set(independent)) == len(independent)


@pytest.mark.parametrize("name", ["nyl-deploy.plan", "nyl-deploy.apply"])
def test_a_deployment_waits_before_its_login_and_within_its_time_limit(name: str) -> None:
    job = jobs()[name]
    _, wait, setup, *_ = job["steps"]
    assert setup["uses"] == "./.github/actions/nyl-setup"
    assert (wait["with"]["wait-if-newest"], wait["with"]["comment"]) == ("2h", "always")
    assert int(job.get("timeout-minutes", 360)) >= 120 + 30 + 60


def test_a_waiting_gate_holds_no_concurrency_group() -> None:
    grouped = {file.stem for file in FILES if "concurrency:" in file.read_text()}
    assert grouped == {"nyl-plan", "nyl-verify", "nyl-preview"}  # the environment `preview` has no reviewers


def test_generated_workflows_pass_actionlint_and_install_the_projects_tools(world: World) -> None:
    unit = "apiVersion: units.gitops.nyl/v1\nkind: Terraform\nmetadata: {name: a}\nspec: {source: {path: a}}\n"
    world.environment("qa").write("a.yaml", unit).write(".terraform-version", "1.9.8\n").nyl("init", "--github")
    setup = (world.root / ".github/actions/nyl-setup/action.yml").read_text()
    [_, step] = yaml.safe_load(setup)["runs"]["steps"]
    assert step["with"] == {"terraform_version": "1.9.8", "terraform_wrapper": False}
    assert len(setup.splitlines()) < 72
    for root in (world.root, ACTION):
        subprocess.run([tool("actionlint")], cwd=root, check=True)


def test_the_setup_action_installs_the_pinned_terragrunt_and_verifies_it(world: World) -> None:
    unit = "apiVersion: units.gitops.nyl/v1\nkind: OpenTofu\nmetadata: {name: a}\n"
    world.environment("qa").write("a.yaml", unit + "spec: {source: {path: a}, terragrunt: true}\n")
    world.write(".terragrunt-version", "1.1.0\n").nyl("init", "--github", "--action", "owner/nyl@v1")
    step = yaml.safe_load((world.root / ".github/actions/nyl-setup/action.yml").read_text())["runs"]["steps"][-1]
    assert step["env"] == {"VERSION": "1.1.0"}

    release, paths = world.tmp / "release", world.tmp / "paths"
    release.mkdir()
    names = [f"terragrunt_{system}_{cpu}" for system in ("linux", "darwin") for cpu in ("amd64", "arm64")]
    (release / "SHA256SUMS").write_text("".join(f"{sha256(b'real').hexdigest()}  {name}\n" for name in names))
    script = step["run"].replace(
        "https://github.com/gruntwork-io/terragrunt/releases/download/v$VERSION", release.as_uri()
    )
    variables = {**world.environ, "RUNNER_TEMP": str(world.tmp), "GITHUB_PATH": str(paths)}
    for content in ("tampered", "real"):
        for name in names:
            (release / name).write_text(content)
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], env=variables, capture_output=True)
        assert (done.returncode == 0) == paths.exists() == (content == "real")


def test_credentials_are_kept_only_in_jobs_that_contact_remotes() -> None:
    kept = {
        name: steps(reported, "actions/checkout")[0]["with"]["persist-credentials"] for name, reported in jobs().items()
    }
    commands = {
        name: [each["with"]["command"] for each in steps(reported, LOCAL_ACTION)] for name, reported in jobs().items()
    }
    assert {name for name, each in kept.items() if each == "false"} == {
        name for name, each in commands.items() if each == ["validate"]
    }


def test_no_workflow_is_started_by_what_nyl_pushes() -> None:
    for name, document in documents():
        events = document["on"]
        assert set(events) <= {
            "pull_request",
            "merge_group",
            "push",
            "schedule",
            "workflow_dispatch",
            "workflow_call",
        }, name
        filtered = ("push",) if name == "nyl-preview" else ("push", "pull_request")  # any pull request gets a preview
        assert all(events[each]["branches"] == ["main"] for each in filtered if each in events)


@pytest.mark.parametrize("separate", [False, True])
def test_pipelines_add_no_job_and_are_selected_after_the_checks_of_the_whole_project(separate):
    def render(teams):
        settings = GitHubSettings(separate_plans=separate, pipelines={name: f"{name}-*" for name in teams})
        usage = Usage(cache_directory=".nyl/cache", previews="deploy")
        files = render_workflows(settings, usage, branch="main", directory=".", action=LOCAL_ACTION)
        return {Path(path).stem: yaml.load(text, yaml.BaseLoader)["jobs"] for path, text in files.items()}

    plain, teams = render(""), render("ab")
    assert teams == render("abcde")
    assert all(teams[name].keys() == plain[name].keys() for name in plain)
    assert all(teams[name] == plain[name] for name in ("nyl-verify", "nyl-preview", "nyl-operate", "nyl-promote"))
    assert teams["nyl-approve"]["approve"]["permissions"]["deployments"] == "read"
    assert {job["steps"][1]["with"]["wait-for-runs"] for job in teams["nyl-deploy"].values()} == {"2h"}
    first = {step.get("name"): step for step in teams["nyl-reconcile"]["environments"]["steps"]}
    assert list(first).index("Save the analysis cache") < list(first).index("Select the pipelines")
    assert "steps.project." in first["Check the number of stages"]["if"]


@pytest.mark.parametrize(
    ("workflow", "inputs", "title"),
    [
        ("nyl-operate", {"operation": "freeze", "until": "3d"}, "nyl freeze prod (until: 3d): Audit"),
        ("nyl-operate", {"operation": "hold", "unit": "web"}, "nyl hold prod web: Audit"),
        ("nyl-promote", {"path": "release", "ignore-freeze": True}, "nyl promote release despite a freeze"),
        ("nyl-promote", {"path": "release", "ignore-freeze": False}, "nyl promote release"),
    ],
)
def test_a_reviewer_sees_a_freeze_in_the_runs_title(workflow: str, inputs: dict[str, Any], title: str) -> None:
    contexts = Contexts({"inputs": {"environment": "prod", "reason": "Audit"} | inputs})
    assert contexts.fill(dict(documents())[workflow]["run-name"]).split() == title.split()
