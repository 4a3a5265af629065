"""Private repositories other than the project's, over HTTP with a token for each."""

import hashlib
import json
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from textwrap import indent

import pytest

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.git.remote.mirrors import mirror
from nyl.git.remote.push_output import explain_push_failure
from nyl.git.repository import Repository
from nyl.git.updates import RefUpdate
from nyl.project.config import load_config
from nyl.project.scaffold.workflow_check import LOCAL_ACTION
from nyl.project.scaffold.workflow_templates import Usage, render_workflows
from tests.support.actions.events import REPOSITORY, push, workflow_dispatch
from tests.support.actions.runner import ACTION, load
from tests.support.actions.workflows import artifact_actions
from tests.support.servers.git_host import READ_TOKEN, WRITE_TOKEN, GitHost, serve_git_host
from tests.support.servers.github_server import TOKEN
from tests.support.worlds.world import World

SETUP = "./.github/actions/nyl-setup"
MODULES = "acme/shop-modules"
HELPER = f"!f() {{ echo $1 >> ~/helper.log; echo username=x; echo password={READ_TOKEN}; }}; f"


class NoPauses(SystemClock):
    def sleep(self, seconds: float) -> None:
        return


@pytest.fixture
def host(world: World) -> Iterator[GitHost]:
    world.commit()
    with serve_git_host(world) as served:
        yield served


def examples(host: GitHost, heading: str) -> list[str]:
    """Return the code blocks in a section of the manual, for the test's server."""
    page = (ACTION / "docs/integrations/action.md").read_text()
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    section = section.replace("https://", "http://").replace("github.com", host.server.address.removeprefix("http://"))
    return re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)


def generate(world: World, settings: str) -> Path:
    """Write the settings and their workflows, and return the workflows' directory."""
    for path, content in render_workflows(load_config(settings.encode()).github, Usage()).items():
        world.write(path, content)
    return world.write("nyl.toml", settings).root / ".github/workflows"


def fetch(host: GitHost, clone: Path, url: str, variables: Mapping[str, str] | None = None) -> dict[str, str]:
    """Fetch a repository with the variables that the Action sets."""
    job = {
        "GITHUB_SERVER_URL": host.server.address,
        "GITHUB_REPOSITORY": REPOSITORY,
        "NYL_ACTION_JOB_TOKEN_SHA256": hashlib.sha256(TOKEN.encode()).hexdigest(),
    }
    project = Repository.discover(clone, {**host.world.environ, **job, **(variables or {})}, NoPauses())
    return mirror(project, host.world.tmp / "cache", url).fetch("refs/heads/main")


@pytest.mark.parametrize(
    ("checkout", "helper", "variables", "sent"),
    [
        (TOKEN, HELPER, {}, READ_TOKEN),
        (TOKEN, HELPER, {"NYL_GIT_TOKEN": WRITE_TOKEN}, WRITE_TOKEN),
        (WRITE_TOKEN, HELPER, {}, WRITE_TOKEN),
        (WRITE_TOKEN, "", {"NYL_GIT_TOKEN": READ_TOKEN}, READ_TOKEN),
        (WRITE_TOKEN, "", {"NYL_ACTION_JOB_TOKEN_SHA256": ""}, WRITE_TOKEN),
    ],
    ids=["helper", "git-token", "personal token", "git-token over personal token", "without the Action"],
)
def test_another_repository_gets_only_the_users_token(
    world: World, host: GitHost, checkout: str, helper: str, variables: dict[str, str], sent: str
) -> None:
    world.git("config", "--global", "credential.helper", helper)
    assert fetch(host, host.checkout(checkout), host.add(MODULES, {"a": ""}), variables)
    assert host.tokens(MODULES) == {sent}
    assert (world.tmp / "home/helper.log").exists() == (sent == READ_TOKEN and not variables)


def test_a_helper_for_one_owner_takes_precedence_over_the_git_token(world: World, host: GitHost) -> None:
    world.git("config", "--global", f"credential.{host.server.url('partner')}.helper", HELPER)
    clone = host.checkout()
    for name, sent in (("partner/modules", READ_TOKEN), (MODULES, WRITE_TOKEN)):
        fetch(host, clone, host.add(name), {"NYL_GIT_TOKEN": WRITE_TOKEN})
        assert host.tokens(name) == {sent}


def test_every_spelling_of_the_projects_url_gets_the_jobs_token(world: World, host: GitHost) -> None:
    clone, address = host.checkout(), host.server.address
    world.git("config", f"url.{address}/.insteadOf", "git@example.com:", cwd=clone)
    for url in (f"{address}/acme/shop.git/", f"{address}/Acme/Shop", "git@example.com:acme/shop.git"):
        assert fetch(host, clone, url, {"NYL_GIT_TOKEN": READ_TOKEN, "GITHUB_REPOSITORY": "acme/workflows"})
    world.git("remote", "set-url", "origin", f"{address}/acme/public", cwd=clone)
    assert fetch(host, clone, f"{address}/acme/shop")
    assert host.tokens(REPOSITORY) == {TOKEN}


@pytest.mark.parametrize(
    ("variables", "fix"),
    [
        ({"NYL_GIT_TOKEN": ""}, "set `github.git_token`"),
        ({"NYL_GIT_TOKEN": "expired-token"}, "has not expired"),
        ({"NYL_GIT_TOKEN": "", "GITHUB_ACTOR": "dependabot[bot]"}, "as a Dependabot secret"),
    ],
)
def test_the_error_for_an_inaccessible_repository_names_the_setting(host: GitHost, variables: dict, fix: str) -> None:
    with pytest.raises(NylError) as caught:
        fetch(host, host.checkout(), host.add(MODULES), variables)
    assert fix in str(caught.value.diagnostic.fix)
    assert host.tokens(MODULES) <= {"expired-token"}


@pytest.mark.long
def test_dependabots_check_names_the_secret_to_set(world: World, host: GitHost) -> None:
    world.environment(state={"repository": {"repoURL": host.add("acme/state")}})
    sha = world.write("nyl.toml", '[github]\ngit_token = "STATE_TOKEN"\n').commit()
    runner = host.runner(replace(push(sha), actor="dependabot[bot]"))
    run = runner.run_action(token=TOKEN, command="status", environment="dev")
    assert run.failed
    assert "`gh secret set STATE_TOKEN --app dependabot`" in run.text


def test_a_push_with_a_read_only_token_names_the_permission(world: World, host: GitHost) -> None:
    variables = {"GITHUB_SERVER_URL": host.server.address, "NYL_GIT_TOKEN": READ_TOKEN}
    project = Repository.discover(world.root, world.environ | variables, NoPauses())
    remote = mirror(project, world.tmp / "cache", host.add(MODULES, {"a": ""}))
    tip = remote.fetch("refs/heads/main")["refs/heads/main"]
    cause = explain_push_failure(remote.push([RefUpdate("refs/heads/deploy", tip, None)]))
    assert cause is not None
    assert "`Contents: Read and write` for the token in `github.git_token`" in cause.fix


@pytest.mark.long
def test_the_manuals_examples_deploy_with_a_private_state_submodule_and_module(world: World, host: GitHost) -> None:
    settings, environment, setup = examples(host, "Other repositories")
    host.add("acme/state")
    host.add("acme/library", {"version": "library-1"})
    module = host.add("acme/modules")
    commit = world.git("rev-parse", "main", cwd=host.server.root / "acme/library.git")
    world.write(".gitmodules", '[submodule "lib"]\npath = lib\nurl = ../library.git\n').write("dev.yaml", environment)
    (world.root / "lib").mkdir()
    world.git("update-index", "--add", "--cacheinfo", f"160000,{commit},lib")
    world.unit("app", script=f'grep library-1 lib/version && git ls-remote {module} && [ -z "${{NYL_GIT_TOKEN-}}" ]')
    workflows = generate(world, settings + 'secrets = ["MODULES_TOKEN"]\n')
    world.write(
        "setup/action.yml", f"inputs: {{environment: {{}}, access: {{}}}}\nruns:\n  steps:\n{indent(setup, '  ')}"
    )
    event = workflow_dispatch(world.commit())
    world.nyl(
        "state", "init", "-e", "dev", environ={"GITHUB_SERVER_URL": host.server.address, "NYL_GIT_TOKEN": WRITE_TOKEN}
    )
    actions = {LOCAL_ACTION: ACTION, SETUP: world.root / "setup"}
    inputs = {"operation": "reapply", "environment": "dev", "unit": "app", "id": "", "reason": "Test"}
    secrets = {"REPOSITORIES_TOKEN": WRITE_TOKEN, "MODULES_TOKEN": READ_TOKEN}
    for job in ("preview", "operate"):
        runner = host.runner(event, actions=actions, stand_ins=artifact_actions(world.tmp))
        run = runner.run_job(workflows / "nyl-operate.yml", job, token=TOKEN, inputs=inputs, secrets=secrets)
    assert (run.failed, run.step("operate").outputs["result"], WRITE_TOKEN in run.text) == (False, "clean", False), (
        run.text
    )
    sent = {"shop": {TOKEN}, "state": {WRITE_TOKEN}, "library": {WRITE_TOKEN}, "modules": {READ_TOKEN}}
    assert {name: host.tokens(f"acme/{name}") for name in sent} == sent


def test_the_action_withholds_the_jobs_token_from_later_steps_too(world: World, host: GitHost) -> None:
    world.environment(state={"repository": {"repoURL": host.add("acme/state")}})
    script = {"run": "nyl state init -e dev --author 'Mona <mona@example.com>'"}
    steps = [{"uses": "actions/checkout@v5"}, {"uses": LOCAL_ACTION, "with": {"command": "validate"}}, script]
    workflow = world.tmp / "custom.yml"
    workflow.write_text(json.dumps({"jobs": {"init": {"steps": steps}}}))
    runner = host.runner(workflow_dispatch(world.commit()), actions={LOCAL_ACTION: ACTION})
    helper = HELPER.replace(READ_TOKEN, WRITE_TOKEN)
    world.git("config", "credential.helper", helper, cwd=runner.workspace)
    run = runner.run_job(workflow, "init", token=TOKEN)
    assert (run.failed, host.tokens("acme/state")) == (False, {WRITE_TOKEN}), run.text


def test_every_nyl_step_receives_the_token_and_the_packages(world: World) -> None:
    workflows = generate(world, '[github]\ngit_token = "T"\npackages = ["a==1", "./b"]\n')
    jobs = [job for file in workflows.iterdir() for job in load(file)["jobs"].values()]
    inputs = [step["with"] for job in jobs for step in job.get("steps", []) if step.get("uses") == LOCAL_ACTION]
    assert {(each["git-token"], each["packages"]) for each in inputs} == {("${{ secrets.T }}", "a==1\n./b")}


@pytest.mark.long
def test_nyl_and_the_manuals_driver_package_are_installed_once(world: World, host: GitHost) -> None:
    example = ACTION / "examples/driver-package"
    files = world.git("ls-files", cwd=example).splitlines()
    host.add("acme/drivers", {path: (example / path).read_text() for path in files})
    [settings] = examples(host, "Driver packages")
    workflow = generate(world, settings) / "nyl-reconcile.yml"
    libraries = {"PYTHONPATH": str(Path(pytest.__file__).parents[1]), "PIP_COMPILE": "0", "PATH": os.defpath}
    event = push(world.environment().commit())
    runner = host.runner(event, machine=libraries, actions={LOCAL_ACTION: ACTION}, installs=True)
    first = runner.run_job(workflow, "environments", token=TOKEN, secrets={"REPOSITORIES_TOKEN": READ_TOKEN})
    assert not first.failed, first.text
    assert "Trying pip" not in first.text, first.text
    assert host.tokens("acme/drivers") == {READ_TOKEN}

    again = runner.run_action(command="validate", packages=load_config(settings.encode()).github.packages[0])
    assert [each.outcome for each in again.steps] == ["success", "success", "skipped", "skipped", "success", "skipped"]
    installed = Path(again.step("place").outputs["venv"])
    assert runner.workspace not in installed.parents
    assert list(installed.glob("lib/*/site-packages/nyl_checksum_driver.py"))
