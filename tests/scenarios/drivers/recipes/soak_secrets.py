"""No recipe publishes a password. pytest collects this file only for `scripts/soak recipes`."""

import json
import subprocess
from base64 import b64encode

import pytest

import nyl
from tests.scenarios.drivers.recipes.aws import S3, Cdk
from tests.scenarios.drivers.recipes.charts import HelmWithSecrets
from tests.scenarios.drivers.recipes.databases import Alembic, Django
from tests.scenarios.drivers.recipes.servers import MARK
from tests.scenarios.drivers.recipes.sites import AnsibleWithVault, RsyncWithPassword, SmokeTestWithLogin
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource


@pytest.fixture
def github(world, monkeypatch):
    # Django and Alembic fail with a traceback, so only nyl's own frames indicate a crash.
    monkeypatch.setattr("tests.support.process.forks.CRASH", f'File "{nyl.__path__[0]}/')
    with serve_git_host(world) as host:
        yield Hosting(host)


def declare_with_secrets(recipe):
    spec = recipe.spec | {"env": recipe.spec["env"] | recipe.env}
    recipe.world.write(f"units/{recipe.name}.yaml", resource("units.gitops.nyl/v1", "Command", recipe.name, spec))


def deploy_first_version(recipe, github):
    world = recipe.world
    inherited = set(world.environ)
    recipe.start()
    github.machine = {name: world.environ[name] for name in world.environ.keys() - inherited - recipe.secrets.keys()}
    github.machine["HOME"] = world.environ["HOME"]
    github.secrets = recipe.secrets | recipe.read_only_secrets
    github.environment_secrets = {"dev": recipe.secrets}
    world.environment(values=recipe.values).write("nyl.toml", f"[github]\nsecrets = {json.dumps([*recipe.secrets])}\n")
    recipe.write(1)
    declare_with_secrets(recipe)
    world.nyl("init", "--github")
    world.initialise().reconcile(environ=recipe.secrets)


def leaks(github):
    """Return the lines that contain a marked value, by where they were published."""
    world = github.world
    steps = [step for job in github.jobs for step in job.steps]
    objects = subprocess.check_output(["git", "cat-file", "--batch", "--batch-all-objects"], cwd=world.origin)
    published = {
        "comments": github.api.bodies,
        "summaries": [step.summary for step in steps],
        "logs": [step.text for step in steps],
        "artifacts": [file.read_text() for file in world.tmp.glob("artifacts-*/**/*") if file.is_file()],
        "state": [objects.decode(errors="replace")],
    }
    marks = (MARK, b64encode(MARK.encode()).decode())
    found = {}
    for location, texts in published.items():
        assert any(texts), f"There are no {location} to search."
        if lines := [line for line in "\n".join(texts).splitlines() if any(mark in line for mark in marks)]:
            found[location] = lines
    return found


@pytest.mark.parametrize(
    "kind", [Cdk, Django, Alembic, AnsibleWithVault, HelmWithSecrets, RsyncWithPassword, S3, SmokeTestWithLogin]
)
def test_no_password_is_published_after_a_success_or_a_failure(kind, world, github):
    with kind(world) as recipe:
        deploy_first_version(recipe, github)
        recipe.write(2)
        assert github.propose(), github.log
        assert github.merge(), github.log
        assert "release2" in str(recipe.live())

        recipe.drift()
        github.dispatch("nyl-verify")
        assert "NYL-VERIFY-DRIFT" in github.log

        recipe.write(3)
        recipe.cause_failure()
        if "plan" in recipe.spec:
            assert not github.propose(), github.log
            # A failed plan would stop the deployment before its command can fail.
            del recipe.spec["plan"]
            declare_with_secrets(recipe)
        github.api.pulls[-1].merge_sha = world.commit(push=False)
        assert not github.merge(), github.log
        assert "exited with code" in github.api.comments[-1].body
    assert leaks(github) == {}


def test_ansibles_diff_option_publishes_the_vault_value_and_the_deployed_password(world, github):
    with AnsibleWithVault(world) as recipe:
        recipe.spec["plan"] = recipe.spec["plan"].replace("--check", "--check --diff")
        deploy_first_version(recipe, github)
        recipe.write(2)
        github.propose()
        github.merge()
    found = leaks(github)
    for location in ("comments", "summaries", "logs", "artifacts"):
        assert f"API_KEY={MARK}" in str(found[location])
        assert f"DB_PASSWORD={MARK}" in str(found[location])


def test_ansibles_digest_is_stable_and_covers_a_template_whose_diff_is_hidden(world, github):
    def plan(template):
        world.write("ansible/app.env.j2", template).commit()
        return world.plan(environ=recipe.secrets).unit("ansible")

    with AnsibleWithVault(world) as recipe:
        deploy_first_version(recipe, github)
        first = plan("WORKERS=4\n")
        edited = plan("WORKERS=8\n")
        restored = plan("WORKERS=4\n")
    assert "TASK [Write the settings]" in first["changes"]
    assert first["changes"] == edited["changes"]
    assert first["changeDigest"] == restored["changeDigest"] != edited["changeDigest"]
