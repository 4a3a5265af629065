"""A drift check masks the outputs of a remote state that the reader's plan masks."""

import os
import shutil

import pytest

from tests.scenarios.drivers.leaks import printed
from tests.support import tools
from tests.support.secrets import written
from tests.support.worlds.remote_states import declare_root, remote_state, state_path, write_root
from tests.support.worlds.terragrunt import environments

OUTPUTS = """
output "host" { value = "db.internal" }
output "password" {
  value     = "first-password"
  sensitive = %s
}
"""
READER = """
locals { db = data.terraform_remote_state.db.outputs }
resource "terraform_data" "app" { input = "${local.db.host} ${local.db.password}" }
resource "terraform_data" "users" { for_each = toset([local.db.password]) }
"""
LATER_STAGE = '[github]\nstages = ["dev", "prod"]\n'


def deploy(world, producer, *, sensitive, **dev):
    """Deploy a producer, and then its reader `dev/app`."""
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    environments(environments(world, "prod"), "dev", **dev).write("nyl.toml", LATER_STAGE)
    declare_root(world, producer, extra=OUTPUTS % sensitive)
    declare_root(world, "dev/app", extra=READER + remote_state("db", state_path(world, producer)))
    world.initialise("dev", "prod")
    if producer.startswith("prod/"):
        world.reconcile("-e", "prod")
    world.reconcile()


def assert_masked_after_rotation(world, producer, environment="dev"):
    state = state_path(world, producer)
    state.write_text(state.read_text().replace("first-password", "canary-rotated"))
    assert "db.internal ***" in printed(world, "verify", "--unit", "app", exits=3, environment=environment)
    assert not [text for text in written(world.origin) if b"canary" in text]


@pytest.mark.parametrize("is_declared", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_password_of_a_producer_in_a_later_stage_is_masked(world, is_declared):
    deploy(world, "prod/db", sensitive="true")
    if not is_declared:  # Only the receipt has the output's name.
        world.remove("units/prod/db.yaml").commit()
    assert_masked_after_rotation(world, "prod/db")


@pytest.mark.parametrize("producer", ["prod/db", pytest.param("dev/db", marks=pytest.mark.long)])
def test_an_output_that_was_marked_after_the_reader_ran_is_masked(world, producer):
    deploy(world, producer, sensitive="false")
    write_root(world, producer, extra=OUTPUTS % "true").commit()
    assert_masked_after_rotation(world, producer)


@pytest.mark.long
def test_an_output_that_only_the_followed_branch_marks_is_masked(world):
    deploy(world, "dev/db", sensitive="false", source={"revision": "main"})
    write_root(world, "dev/db", extra=OUTPUTS % "true").commit()
    world.git("reset", "--hard", "HEAD^")
    assert_masked_after_rotation(world, "dev/db")


def test_a_key_from_a_runner_variable_is_not_stored_with_the_drift(world):
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    module = 'variable "user" {}\nresource "terraform_data" "users" { for_each = toset([var.user]) }\n'
    declare_root(environments(world, "dev"), "dev/app", extra=module, env={"optional": ["TF_VAR_*"]}).initialise()
    world.reconcile(environ={"TF_VAR_user": "canary-user"})
    state = state_path(world, "dev/app")
    state.write_text(state.read_text().replace("canary-user", "manual"))

    detail = world.report("verify", "-e", "dev", environ={"TF_VAR_user": "canary-user"}, exits=3).unit("app")["detail"]

    assert not [text for text in written(world.origin) if b"canary" in text]
    assert all(f'terraform_data.users["{key}"]' in detail for key in ("***", "manual"))


@pytest.mark.long
@pytest.mark.parametrize("case", ["renamed", "mutual"])
def test_the_password_is_masked_after_a_state_move_and_between_mutual_readers(world, case):
    deploy(world, "dev/db", sensitive="true")
    if case == "renamed":
        selector = {"matchLabels": {"environment": "dev"}}
        world.remove("environments/dev.yaml").environment("test", unitSelector=selector).commit()
        world.nyl("state", "move", "-e", "test", "--from-environment", "dev")
    else:
        write_root(world, "dev/db", extra=OUTPUTS % "true" + remote_state("app", state_path(world, "dev/app")))
        write_root(world, "dev/app", value="v2", extra=READER + remote_state("db", state_path(world, "dev/db")))
        world.commit()
        world.reconcile()
    assert_masked_after_rotation(world, "dev/db", environment="test" if case == "renamed" else "dev")


def test_the_teardown_of_a_pinned_unit_does_not_wait_for_its_repository(world):
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    write_root(environments(world, "dev"), "dev/app").commit()
    repository = world.clone("modules.git", "--bare")
    source = {"path": "dev/app", "repository": {"repoURL": f"file://{repository}"}, "revision": "main"}
    declare_root(world, "dev/app", source=source).initialise().reconcile()
    shutil.rmtree(repository)

    assert repository.name not in world.nyl("teardown", "-e", "dev", "--unit", "app").stderr
