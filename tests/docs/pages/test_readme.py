"""Follow the README's blocks unchanged, with OpenTofu, the S3 backend, Alembic and PostgreSQL."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.scenarios.drivers.recipes.databases import ALEMBIC_ENV, ALEMBIC_MIGRATION
from tests.scenarios.drivers.recipes.servers import PASSWORD, postgresql
from tests.support.actions.events import pull_request
from tests.support.actions.runner import ACTION
from tests.support.actions.third_party import SCRIPTS, composite_action
from tests.support.environment import SYSTEM_PATH
from tests.support.manual import ROOT, Step, check_listed_files, code_block, run_script, shows, steps
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.github_bodies import Pull
from tests.support.servers.github_server import TOKEN
from tests.support.servers.s3 import CREDENTIALS, S3Server, serve_s3
from tests.support.tools import tofu
from tests.support.worlds.world import World

MODULE = """\
terraform {
  backend "s3" {
%(backend)s
  }
}
variable "name" {}
resource "terraform_data" "database" { input = "%(size)s" }
output "host" { value = { shop-staging = "%(staging)s", shop-production = "%(production)s" }[var.name] }
"""
SHELLS = {"terminal": (str(ROOT / "scripts/in-terminal"), "sh", "-ec"), "pipe": ("sh", "-ec")}
SETUP_ACTIONS = {
    "opentofu/setup-opentofu": SCRIPTS["opentofu/setup-opentofu"],
    "aws-actions/configure-aws-credentials": "\n".join(
        f'echo {name}={value} >> "$GITHUB_ENV"' for name, value in CREDENTIALS.items()
    ),
}


class Reader(World):
    """A repository and a login with only what the README asks for. `hosts` has each environment's database server."""

    def __init__(self, tmp: Path, s3: S3Server, hosts: dict[str, str], shell: tuple[str, ...]) -> None:
        super().__init__(tmp)
        self.shell_command = shell
        self.s3 = s3
        self.hosts = hosts
        self.environ |= CREDENTIALS | {"PGPASSWORD": PASSWORD, "TERM": "dumb"}
        self.remove("nyl.toml").remove(".gitignore")
        self.write("alembic.ini", "[alembic]\nscript_location = migrations\n")
        self.write("migrations/env.py", ALEMBIC_ENV.format(version=1))
        self.write("environments/live.tfvars", "size = 3\n")
        self.resize("small")
        self.add_migration(1).commit()
        self.git("branch", "--set-upstream-to=origin/main")

    def resize(self, size: str) -> World:
        settings = self.s3.backend("")
        backend = "\n".join(f"{name} = {json.dumps(value)}" for name, value in settings.items() if name != "key")
        return self.write("infra/main.tf", MODULE % {"backend": backend, "size": size, **self.hosts})

    def add_migration(self, version: int) -> World:
        previous = f"release{version - 1}" if version > 1 else None
        migration = ALEMBIC_MIGRATION.format(version=version, previous=previous)
        return self.write(f"migrations/versions/release{version}.py", migration)

    def paste(self, step: Step, shell: tuple[str, ...] | None = None) -> str:
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        command = [*(shell or self.shell_command), step.script]
        result = subprocess.run(command, cwd=self.root, env=self.environ, text=True, timeout=300, **streams)
        assert result.returncode == 0, result.stdout
        assert shows(step, result.stdout), result.stdout
        check_listed_files(result.stdout)
        return result.stdout

    def live(self, environment: str) -> tuple[str, str]:
        """Return the database's size and its last migration."""
        import psycopg

        [database] = self.s3.state(f"{environment}/database.tfstate")["resources"]
        with psycopg.connect(host=self.hosts[environment], user="postgres", password=PASSWORD) as connection:
            [(migration,)] = connection.execute("SELECT version_num FROM alembic_version")
        return database["instances"][0]["attributes"]["input"]["value"], migration

    def plan_comment(self, base: str, head: str) -> str:
        """Run the workflow on a machine that has OpenTofu and a login only if the workflow sets them up."""
        assert not shutil.which("tofu", path=SYSTEM_PATH)
        machine = {"PATH": SYSTEM_PATH, "TOFU": str(tofu())}
        actions = {"OWNER/nyl": ACTION}
        for name, script in SETUP_ACTIONS.items():
            actions[name] = self.tmp / name
            actions[name].mkdir(parents=True)
            (actions[name] / "action.yml").write_text(composite_action(script))
        with serve_git_host(self) as host:
            [grants] = host.grants.values()
            grants[TOKEN] = "read"
            host.github.pulls = [Pull(1, head, merge_sha=head)]
            event = pull_request(head, head=head, base=base, number=1)
            runner = host.runner(event, machine=machine, actions=actions, is_forked=True)
            self.git("checkout", "--detach", head, cwd=runner.workspace)
            run = runner.run_job(runner.workspace / ".github/workflows/plan.yml", "plan", token=TOKEN)
        assert not run.failed, run.text
        [comment] = host.github.comments
        return comment.body


@pytest.fixture(params=SHELLS)
def reader(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Reader]:
    tofu()
    with serve_s3() as s3, postgresql() as staging, postgresql() as production:
        yield Reader(tmp_path, s3, {"staging": staging, "production": production}, SHELLS[request.param])


@pytest.mark.long
def test_the_readme_deploys_migrates_comments_and_rolls_back(reader: Reader) -> None:
    resize, declare, deploy, migrate, install_hook, add_workflow, roll_back, compare = steps("README.md")

    reader.paste(declare)
    assert "warning" not in reader.paste(deploy)
    assert reader.live("staging") == reader.live("production") == ("small", "release1")

    reader.add_migration(2).commit()
    assert "warning" not in reader.paste(migrate)
    assert reader.live("staging") == reader.live("production") == ("small", "release2")

    reader.paste(install_hook)
    reader.paste(add_workflow)
    base = reader.commit()
    comment = reader.plan_comment(base, reader.resize("large").commit("Enlarge the database", branch="resize"))
    assert "Plan of 2 environments: 2 to execute, 2 to run later" in comment
    assert '"small" -> "large"' in comment
    assert "NYL-" not in comment

    # The previous commit's Alembic would fail on this migration, so the rollback has to skip it.
    reader.add_migration(3).commit("Add an index")
    reader.paste(Step(migrate.script))
    assert reader.live("production") == ("large", "release3")
    reader.paste(roll_back)
    assert reader.live("production") == ("small", "release3")
    assert reader.live("staging") == ("large", "release3")
    reader.paste(compare, SHELLS["terminal"])  # The README shows the table for a terminal.
    assert reader.git("ls-files", ".nyl") == ""
    assert reader.git("show", "HEAD:environments/live.tfvars") == "size = 3"

    reader.resize("medium").commit()
    reader.paste(resize)
    assert reader.live("staging") == ("medium", "release3")


def test_the_readme_installs_the_hook_in_a_fresh_clone(tmp_path: Path) -> None:
    world = World(tmp_path).environment().unit("app")
    world.commit()
    clone = world.clone("fresh")
    install = code_block("README.md", "nyl hooks install")
    push_typo = "echo 'timeot: 5m' >> units/app.yaml && git commit -qam 'Set a timeout'\ngit push  # exits 1"

    run_script(install, clone, world.environ)
    run_script(install, clone, world.environ)  # Installing it again is harmless.

    assert "error NYL-" in run_script(push_typo, clone, world.environ)
