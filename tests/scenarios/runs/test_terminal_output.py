"""Snapshots of what a terminal with 80 columns shows."""

import os
import pty
import re
import subprocess
from contextlib import suppress

import pytest

from tests.support import tools
from tests.support.environment import nyl_executable
from tests.support.worlds import stacks
from tests.support.worlds.policies import bucket, policy
from tests.support.worlds.world import World

_VARYING = {r"[0-9a-f]{8}-[0-9a-f-]{27}": "ID", r"\b[0-9a-f]{8}\b": "0123abcd", r"\d+\.\ds": "0.1s"}


def screen(world: World, *arguments: str) -> str:
    """Return the text that stays on the screen, with fixed IDs and durations."""
    ours, theirs = pty.openpty()
    environ = world.environ | {"TERM": "xterm", "COLUMNS": "80", "CI": ""}
    output = b""
    with subprocess.Popen([nyl_executable(), *arguments], cwd=world.project, env=environ, stdout=theirs, stderr=theirs):
        os.close(theirs)
        with suppress(OSError):  # reading fails once nyl has exited
            while chunk := os.read(ours, 4096):
                output += chunk
    os.close(ours)
    rows = [""]
    for token in re.split(r"(\x1b\[[0-9;?]*[A-Za-z]|\n)", output.decode().replace("\r", "")):
        if token == "\n":
            rows.append("")
        elif token == "\x1b[1A":
            rows.pop()
        elif token == "\x1b[2K":
            rows[-1] = ""
        elif not token.startswith("\x1b"):
            rows[-1] += token
    text = "\n".join(rows)
    for pattern, fixed in _VARYING.items():
        text = re.sub(pattern, fixed, text)
    return text.replace(world.git("log", "-1", "--format=%an"), "Alice")


def test_a_changed_file_is_named_by_plan_status_and_reconcile(pair: World) -> None:
    pair.reconcile()  # A shared fixture can be minutes old, which would widen the column LAST RUN.
    script = pair.project / "scripts/database.sh"
    pair.write("scripts/database.sh", f"{script.read_text()}echo resized\n").commit("Resize")
    pair.git("tag", "v2")
    assert screen(pair, "plan", "-e", "dev") == (
        "Plan for dev at 0123abcd (v2) Resize\n\n"
        "~ database (Command) will run: `scripts/database.sh` changed\n"
        "? migrate (Command): runs after `database` if its outputs change\n\n"
        "Summary: 1 to run, 1 may run.\n"
        "Run `nyl reconcile -e dev` to apply it.\n"
    )
    assert screen(pair, "status", "-e", "dev") == (
        "Status of dev\n"
        "Reconciled: 0123abcd Declare\n"
        "Deployed:   just now by Alice\n\n"
        "UNIT      KIND     STATE     LAST RUN  DETAIL\n"
        "database  Command  outdated  just now  `scripts/database.sh` changed\n"
        "migrate   Command  waiting   just now  runs after `database` if its outputs\n"
        "                                       change\n\n"
        "Units: 1 outdated, 1 waiting.\n"
        "Run `nyl plan -e dev` to see what would change.\n"
    )
    assert screen(pair, "reconcile", "-e", "dev") == (
        "dev/database: started: `scripts/database.sh` changed\n"
        "  resized\n"
        "dev/database: executed in 0.1s\n\n"
        "Reconcile of dev at 0123abcd (v2) Resize\n"
        "UNIT      KIND     RESULT    TIME\n"
        "database  Command  executed  0.1s\n\n"
        "Reconcile complete: 1 executed, 1 unchanged.\n"
    )


def test_a_plan_shows_its_diff_once_and_setup_output_only_on_failure(world: World) -> None:
    world.environ["PATH"] = f"{tools.tofu().parent}{os.pathsep}{world.environ['PATH']}"
    stacks.stack(stacks.module(stacks.environments(world), "a"), "app").initialise()
    assert screen(world, "plan", "-e", "dev") == (
        "Plan for dev at 0123abcd Declare\n\n"
        "+ app (OpenTofu) will run: not deployed yet\n"
        "  Its Terraform state is empty (workspace default).\n"
        "    # terraform_data.a[0] will be created\n"
        '    + resource "terraform_data" "a" {\n'
        "        + id = (known after apply)\n"
        "      }\n\n"
        "  Plan: 1 to add, 0 to change, 0 to destroy.\n\n"
        "Summary: 1 to run.\n"
        "Run `nyl reconcile -e dev` to apply it.\n"
    )
    stacks.module(world, "a", count="var.missing").commit()
    failed = screen(world, "plan", "-e", "dev")
    assert "Initializing the backend" in failed
    assert "Error: Reference to undeclared input variable" in failed


@pytest.mark.long
def test_a_policys_output_appears_once_and_its_waiver_is_in_the_history(world: World) -> None:
    tools.tofu()
    policy(world.environment(), command="echo too expensive; false", enforcement="approval")
    bucket(world, "private").initialise()
    planned = screen(world, "plan", "-e", "dev")
    waiting = screen(world, "reconcile", "-e", "dev")
    approval = world.plan().unit("bucket")["changeDigest"]
    applied = screen(world, "reconcile", "-e", "dev", "--quiet-unit-output", "--approve", f"bucket={approval}")
    assert [text.count("too expensive") for text in (planned, waiting, applied)] == [1, 1, 1]
    assert "1 executed (bucket); waived security for bucket" in world.nyl("history", "-e", "dev").stdout
    world.nyl("status", "--report", f"html:{world.tmp / 'status.html'}")
    assert "waived security for bucket" in (world.tmp / "status.html").read_text()


def test_a_retry_names_the_unit(world: World) -> None:
    world.environment().unit("migrate", script="exit 3").initialise().reconcile(exits=3)
    shown = screen(world, "recover", "-e", "dev", "--unit", "migrate", "--retry", "--reason", "fixed")
    assert "`migrate` is no longer marked as failed" in shown
