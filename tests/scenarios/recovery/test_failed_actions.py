"""An action of real Terraform fails, and the printed commands run it or continue without it."""

import os
import re
import shlex
import signal

import pytest

from tests.support import tools
from tests.support.worlds.declarations import resource

pytestmark = [pytest.mark.tools, pytest.mark.long]

MODULE = """\
terraform {{
  backend "local" {{}}
}}
action "local_command" "step" {{
  for_each = toset(["migrate", "seed"])
  config {{
    command   = "sh"
    arguments = ["-c", "{check} && echo ${{each.key}} >> {log}"]
  }}
}}
resource "terraform_data" "db" {{
  input = "{event}"
  lifecycle {{
    action_trigger {{
      events  = [{event}]
      actions = [action.local_command.step["migrate"], action.local_command.step["seed"]]
    }}
  }}
}}
"""


def declare(world, event, check):
    tools.terraform()
    tools.providers()
    spec = {"source": {"path": "infra"}, "backend": {"path": str(world.tmp / "db.tfstate")}}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "Terraform", "db", spec))
    world.write("infra/main.tf", MODULE.format(event=event, check=check, log=world.tmp / "actions"))
    (world.tmp / "actions").touch()
    return world.environment().unit("app", dependsOn=["db"])


def invoked(world):
    return (world.tmp / "actions").read_text().split()


def printed_commands(run):
    [failure] = [each for each in run.json["environments"]["dev"]["diagnostics"] if each["code"] == "NYL-UNIT-FAILED"]
    return re.findall(r"`nyl ([^`]+)`", failure["fix"])


def test_consumers_wait_until_the_printed_commands_have_invoked_the_actions(world):
    comment = world.tmp / "comment.md"
    declare(world, "after_create", "cat schema.sql").initialise().reconcile(f"--report=markdown:{comment}", exits=3)
    assert "schema.sql: No such file" in comment.read_text()
    assert 'step["seed"]`' in comment.read_text()
    declare(world, "after_create", "true").commit()
    hold, invoke, resume, recover, reconcile, *_ = printed_commands(world.reconcile(exits=3))
    assert world.ran() == []

    invoke = invoke.replace("exec", "exec --source HEAD").replace("<address>", 'action.local_command.step["migrate"]')
    for line in (hold, invoke, invoke.replace("migrate", "seed"), resume, recover, reconcile):
        world.nyl(*shlex.split(line))

    assert (invoked(world), world.ran()) == (["migrate", "seed"], ["app"])


def test_recover_alone_continues_without_the_actions(world):
    declare(world, "before_update", "true").initialise().reconcile()
    declare(world, "after_update", "false").commit()
    *_, skip, _ = printed_commands(world.reconcile(exits=3))
    world.nyl(*shlex.split(skip))
    assert world.reconcile().verdicts()["db"] == "executed"
    assert invoked(world) == []


def test_an_action_that_fails_before_its_resource_is_retried(world):
    repaired = world.tmp / "repaired"
    declare(world, "before_create", f"cat {repaired}").initialise().reconcile(exits=3)
    repaired.touch()
    world.reconcile()
    assert (invoked(world), world.ran()) == (["migrate", "seed"], ["app"])


def test_completed_actions_release_the_consumers(world):
    declare(world, "after_create", "true").initialise().reconcile()
    assert (invoked(world), world.ran()) == (["migrate", "seed"], ["app"])


@pytest.mark.parametrize("during", ["migrate", "seed"])
def test_the_actions_of_a_cancelled_apply_are_not_forgotten(world, during):
    started = world.tmp / "started"
    os.mkfifo(started)
    check = f"if [ ${{each.key}} = {during} ]; then echo > {started} && exec sleep 60; fi"
    declare(world, "after_create", check).initialise()
    run = world.start("reconcile", "-e", "dev")
    started.read_text()
    run.send_signal(signal.SIGINT)
    run.communicate()

    assert 'step["seed"]' in world.nyl("reconcile", "-e", "dev", exits=4).stderr
    assert world.ran() == []
