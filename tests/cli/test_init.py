"""The options of `nyl init`, in new and existing repositories."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from nyl.cli.init_output import init_text
from nyl.project.config import load_config
from nyl.project.scaffold.action_reference import action_from_direct_url
from nyl.project.scaffold.github_workflows import PlacedWorkflows
from nyl.project.scaffold.initialize import Initialized
from nyl.report.terminal import formatting_for
from tests.support.environment import nyl_executable
from tests.support.worlds.world import World

NAMES = [f"nyl-{name}.yml" for name in ("approve", "deploy", "operate", "plan", "reconcile")]
PATHS = [f".github/workflows/{name}" for name in NAMES] + [".github/actions/nyl-setup/action.yml"]


def placed(world: World, *arguments: str, **options: Any) -> dict[str, Any]:
    """The messages of `nyl init --github` about the workflows."""
    details = world.report("init", "--github", *arguments, **options).json["details"]
    found: dict[str, Any] = details["workflows"]
    return found


@pytest.mark.slow
def test_a_new_repository_gets_the_workflows_that_it_uses(world: World) -> None:
    new = world.tmp / "new"
    world.environ |= {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "init.defaultBranch", "GIT_CONFIG_VALUE_0": "main"}
    assert placed(world, str(new)) == {"branch": "main", "written": PATHS, "left": []}
    world.nyl("update", "github", "--check", cwd=new)
    assert world.report("validate", cwd=new).json["environmentOrder"] == ["dev"]


@pytest.mark.slow
def test_a_project_that_is_there_keeps_everything_and_gets_what_is_missing(world: World) -> None:
    mine = world.write(".github/workflows/nyl-plan.yml", "mine\n").pair().project / PATHS[3]
    assert placed(world, "--hooks") == {"branch": "main", "written": [*PATHS[:3], *PATHS[4:]], "left": [PATHS[3]]}
    assert mine.read_text() == "mine\n"
    assert (world.root / ".git" / "hooks" / "pre-push").exists()
    assert placed(world) == {"branch": "main", "written": [], "left": PATHS}
    assert "Skipped existing workflows" in world.nyl("init", "--github").stdout


@pytest.mark.slow
def test_the_workflows_name_the_default_branch_and_the_projects_directory(tmp_path: Path) -> None:
    world = World(tmp_path, folder="infra/shop")
    world.environment().commit(branch="trunk")
    world.git("update-ref", "refs/remotes/origin/trunk", "HEAD")
    world.git("symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/trunk")
    assert placed(world)["branch"] == "trunk"
    document = yaml.safe_load((world.root / ".github/workflows/nyl-plan.yml").read_text())
    assert document["jobs"]["plan"]["steps"][3]["with"]["working-directory"] == "infra/shop"
    assert document[True]["pull_request"]["branches"] == ["trunk"]


@pytest.mark.slow
@pytest.mark.parametrize("branch", ["main", "master"])
def test_a_branch_of_work_is_not_treated_as_the_default_one(world: World, branch: str) -> None:
    world.environment().commit(push=False)
    world.git("branch", "-m", branch)
    world.git("checkout", "-q", "-b", "feature")
    assert placed(world)["branch"] == branch


@pytest.mark.slow
def test_a_conflicting_file_is_reported_and_the_project_is_kept(world: World) -> None:
    world.write(".github", "a file\n").environment()
    report = world.report("init", "--github", "--hooks", exits=1)
    assert report.codes == {"NYL-FILE-EXISTS"}
    assert "prePush" in report.json["details"]
    assert (world.root / ".github").read_text() == "a file\n"


@pytest.mark.slow
@pytest.mark.parametrize("name", [".github", ".github/workflows", ".github/actions", ".git/hooks"])
def test_workflows_and_hooks_are_not_written_through_symlinks(world: World, name: str) -> None:
    link, outside = world.environment().root / name, world.tmp / "outside"
    outside.mkdir()
    link.parent.mkdir(exist_ok=True)
    shutil.rmtree(link, ignore_errors=True)
    link.symlink_to(outside)
    report = world.unit("a").report("init", "--github", "--hooks", exits=1)
    assert report.codes == {"NYL-HOOK-REFUSED" if "hooks" in name else "NYL-PATH-REFUSED"}
    assert list(outside.iterdir()) == []


@pytest.mark.slow
def test_the_next_steps_of_init_commit_the_workflows_too(world: World) -> None:
    reported = world.nyl("init", "--github", "sub", cwd=world.root).stdout
    steps = [line.strip() for line in reported.partition("Next:\n")[2].splitlines()]
    environ = world.environ | {"PATH": f"{nyl_executable().parent}:{world.environ['PATH']}"}
    subprocess.run(["sh", "-ec", "\n".join(steps[:2])], cwd=world.root, env=environ, check=True, capture_output=True)
    assert ".github/workflows/nyl-plan.yml" in world.git("ls-files").splitlines()


@pytest.mark.slow
def test_an_explicit_action_is_used_and_no_local_action_is_written(world: World) -> None:
    placed(world.environment(), "--action", "acme/nyl@release/1.0")
    assert all("uses: acme/nyl@release/1.0\n" in (world.root / path).read_text() for path in PATHS[1:-1])
    placed(world)
    assert not (world.root / ".github/actions/nyl").exists()


@pytest.mark.parametrize(
    "options", [["--action=a/b@v1"], ["--github", "--action=a/b"], ["--github", "--action=a/b@v1\n"]]
)
def test_an_invalid_action_option_writes_no_files(world: World, options: list[str]) -> None:
    world.nyl("init", "new", *options, exits=1)
    assert not (world.project / "new").exists()


GIT = {"vcs_info": {"vcs": "git", "commit_id": "abc123", "requested_revision": "main"}}


@pytest.mark.parametrize(
    ("url", "fields", "action"),
    [
        ("https://user:token@github.com/acme/nyl.git", GIT, "acme/nyl@abc123"),
        ("ssh://git@github.com/acme/tools", GIT | {"subdirectory": "nyl"}, "acme/tools/nyl@abc123"),
        ("https://github.com/acme/nyl/archive/refs/tags/v1.2.tar.gz", {}, "acme/nyl@v1.2"),
        ("https://github.com/acme/nyl/releases/download/v1/nyl-1-py3-none-any.whl", {}, None),
        ("https://github.com.example/acme/nyl", GIT, None),
        ("file:///src/github.com/acme/nyl", GIT, None),
        (None, {}, None),
    ],
)
def test_only_a_github_source_is_an_action_location(url: str, fields: dict[str, Any], action: str | None) -> None:
    assert action_from_direct_url(json.dumps({"url": url, **fields})) == action


def test_an_unrelated_local_action_is_neither_used_nor_overwritten(world: World) -> None:
    world.environment().write(".github/actions/nyl/action.yml", "name: mine\n")
    assert world.report("init", "--github", exits=1).codes == {"NYL-FILE-EXISTS"}
    assert not (world.root / ".github/workflows").exists()


@pytest.mark.slow
def test_validate_warns_about_the_third_party_action_until_it_is_replaced(tmp_path: Path) -> None:
    world, old = World(tmp_path, folder="infra").pair(), "nyl-dev/nyl@v0.1.0"
    placed(world, "--action", old)
    assert [each["code"] for each in world.report("validate").diagnostics] == ["NYL-WORKFLOW-ACTION"] * 4
    world.commit()
    for file in (world.root / path for path in PATHS):
        file.write_text(file.read_text().replace(old, f"./.github/actions/nyl # was {old}"))
    placed(world)
    assert (world.root / ".github/actions/nyl/action.yml").exists()
    assert not world.report("validate").codes
    assert world.report("validate", "--at", "HEAD").codes == {"NYL-WORKFLOW-ACTION"}


@pytest.mark.slow
@pytest.mark.parametrize("has_remote", [False, True])
def test_a_kubernetes_project_can_be_published_at_once(world: World, has_remote: bool) -> None:
    new = world.tmp / "new"
    if has_remote:
        world.git("init", "-q", "--bare", f"{new}.git")
        world.git("clone", "-q", f"{new}.git", str(new))
    world.nyl("init", "--kubernetes", str(new))
    world.git("-C", str(new), "add", ".")
    world.git("-C", str(new), "commit", "-qm", "Start")
    world.nyl("publish-tree", cwd=new)
    show = ("-C", f"{new}.git" if has_remote else str(new), "show")
    assert "Hello from dev" in world.git(*show, "deploy/dev:dev/example/hello/configmap/hello/hello.yaml")
    application = world.git(*show, "deploy/dev:dev/_nyl/catalog/application.argoproj.io/argocd/hello.yaml")
    assert yaml.safe_load(application)["spec"]["syncPolicy"]["retry"] == {"limit": 1}
    assert "already has the DeploymentTarget dev" in world.nyl("init", "--kubernetes", cwd=new, exits=(1,)).stderr


@pytest.mark.slow
def test_an_empty_project_has_the_safe_settings_and_keeps_the_repositorys_files(world: World) -> None:
    world.remove("nyl.toml").write(".gitignore", "*.tfstate").write("environments/live.tfvars", "size = 3\n")
    world.nyl("init", "--empty")
    settings = load_config((world.root / "nyl.toml").read_bytes()).orchestration
    assert (settings.confirm, settings.fail_on_failed_attestation) == (True, True)
    assert (world.root / ".gitignore").read_text() == "*.tfstate\n.nyl/\n"
    assert (world.root / "environments/live.tfvars").read_text() == "size = 3\n"
    assert "0 environments, 0 units" in world.nyl("validate").stdout


def test_empty_leaves_an_existing_project_unchanged(world: World) -> None:
    world.write("nyl.toml", "# mine\n").commit(push=False)
    assert "Using the existing project" in world.nyl("init", "--empty").stdout
    assert world.git("status", "--porcelain") == ""


def test_empty_rejects_the_kubernetes_example(world: World) -> None:
    assert "--empty cannot be combined" in world.nyl("init", "new", "--empty", "--kubernetes", exits=1).stderr
    assert not (world.project / "new").exists()


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", pytest.param("--github --hooks --action a/b@v1", marks=pytest.mark.long)])
def test_the_next_steps_of_an_empty_project_commit_and_deploy_it(world: World, options: str) -> None:
    world.remove("nyl.toml")
    steps = world.nyl("init", "--empty", "infra", *options.split()).stdout.partition("Next:\n")[2]
    script = re.sub(r"# Declare .*`(nyl create unit) NAME`", r"\1 web", steps)
    script = re.sub("# If the repository has a remote.*", "git push origin HEAD:main", script)
    environ = world.environ | {"PATH": f"{nyl_executable().parent}:{world.environ['PATH']}"}
    result = subprocess.run(["sh", "-c", script], cwd=world.root, env=environ, capture_output=True, text=True)
    assert "Reconcile complete: 1 executed." in result.stdout + result.stderr, result.stderr
    assert "NYL-" not in result.stderr
    assert world.git("status", "--porcelain", "infra", ".github") == ""


def test_a_terminal_wraps_sentences_and_comments_but_no_command() -> None:
    workflows = PlacedWorkflows("main", tuple(PATHS), (), plans_together=True, unawaited_push_workflows=("ci.yml",))
    with formatting_for(Mock(closed=False), {"COLUMNS": "45"}):
        lines = init_text(Path(), Initialized(Path("shop"), (), False), None, workflows, None).splitlines()
    assert [line for line in lines if len(line) > 45] == ["  git add . :/.github && git commit -m 'Add nyl workflows'"]
    assert all(line.count("`") % 2 == 0 for line in lines)
    assert {line.split()[0] for line in lines[lines.index("Next:") + 1 :]} == {"#", "git", "nyl"}


def test_the_next_steps_add_ignored_files_with_force() -> None:
    initialized = Initialized(Path("shop"), ("nyl.toml", "env/dev.yaml"), False, ignored=("env/dev.yaml",))
    assert "  git add --force env/dev.yaml\n  git add . && " in init_text(Path(), initialized, None, None, None)
