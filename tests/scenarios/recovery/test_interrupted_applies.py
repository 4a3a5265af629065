"""The same signals leave the same state and lock, whether they are sent to nyl or to the plain tool.

They arrive while a real provider waits for its API. The tests set the clock by which nyl supervises tools, so that a
busy machine reaches no deadline early.
"""

import json
import os
import subprocess
import time
from itertools import cycle, product
from signal import SIGINT, SIGKILL, SIGTERM

import pytest

from nyl.core.system import write_atomically
from tests.support import tools
from tests.support.environment import IS_EXHAUSTIVE
from tests.support.faults.gates import wait_until
from tests.support.servers.slow_api import slow_api
from tests.support.servers.state_server import state_server
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

MODULE = """\
terraform {{
  backend "http" {{
    address        = "{address}"
    lock_address   = "{address}"
    unlock_address = "{address}"
  }}
}}
provider "restapi" {{
  uri                  = "{api}"
  write_returns_object = true
  timeout              = 600
}}
resource "terraform_data" "quick" {{
  depends_on = [{before_quick}]
}}
resource "restapi_object" "slow" {{
  depends_on = [{before_slow}]
  path       = "/objects"
  data       = "{{}}"
}}
"""
QUICK_FIRST = {
    "apply": {"before_quick": "", "before_slow": "terraform_data.quick"},
    "destroy": {"before_quick": "restapi_object.slow", "before_slow": ""},
}
CLOCK = """\
import pathlib, time, types
from nyl.core.process import supervision
file = pathlib.Path(__file__).with_name("now")
def monotonic():
    return float(file.read_text()) if file.exists() else time.monotonic()
supervision.time = types.SimpleNamespace(monotonic=monotonic)
supervision.Supervision._poll_timeout_ms = lambda self: 100
"""
PATIENCE = 300
TIMEOUT = 3600
ABORTS = [(SIGINT, SIGTERM), ("timeout", "grace")]
"""GitHub's cancellation, and a timeout whose grace period runs out."""
INTERRUPTIONS = [("timeout",), (SIGINT,), (SIGTERM,), (SIGKILL,), (SIGKILL, "timeout"), *ABORTS]
TERMINATIONS = [("timeout",), (SIGTERM,)]
"""Passing these on as SIGTERM would kill the provider and lose its resource, so the sample has them for every tool."""
TOOLS = ("terraform", "tofu", "terragrunt")


class Stack:
    """A module with its own API and backend, which is about to be applied or destroyed."""

    def __init__(self, world, api, backend, tool, operation):
        self.world, self.api, self.backend, self.tool, self.operation = world, api, backend, tool, operation
        text = MODULE.format(address=backend.backend("db")["address"], api=api.url, **QUICK_FIRST[operation])
        world.write("infra/main.tf", text)
        if tool == "terragrunt":
            world.write("infra/terragrunt.hcl", 'terraform_binary = "tofu"\n')

    def recorded(self):
        state = json.loads(self.backend.states.get("/db", "{}"))
        return {each["name"]: item.get("status") for each in state.get("resources", ()) for item in each["instances"]}

    def wait_until_stopping(self):
        """The tool saves its progress as soon as it is interrupted."""
        wait_until(lambda: ("quick" in self.recorded()) == (self.operation == "apply"))

    def result(self):
        return {"state": self.recorded(), "locks": list(self.backend.locks), "objects": self.api.objects}


class ByHand(Stack):
    def start(self):
        options = {"cwd": self.world.project / "infra", "env": self.world.environ | {"GOGC": "800"}}
        subprocess.run([self.tool, "init"], check=True, **options)
        if self.operation == "destroy":
            subprocess.run([self.tool, "apply", "-auto-approve"], check=True, **options)
        self.api.delay()
        argv = [self.tool, self.operation, "-auto-approve"]
        return subprocess.Popen(argv, stdin=subprocess.DEVNULL, start_new_session=True, **options)

    def send(self, process, event):
        if event == SIGKILL:  # The tool is left alone, as it is when its shell is killed.
            return
        # Terragrunt waits 15 seconds before it forwards a signal, so it gets Ctrl-C, which is its best case.
        if self.tool == "terragrunt" or event in ("timeout", "grace"):
            os.killpg(process.pid, SIGINT)
        else:
            process.send_signal(event)


class WithNyl(Stack):
    def start(self):
        kind = "Terraform" if self.tool == "terraform" else "OpenTofu"
        spec = {"source": {"path": "infra"}, "terragrunt": self.tool == "terragrunt", "timeout": f"{TIMEOUT}s"}
        self.world.write("units/db.yaml", resource("units.gitops.nyl/v1", kind, "db", spec)).environment().initialise()
        command = ["reconcile", "-e", "dev"]
        if self.operation == "destroy":
            self.world.nyl(*command, timeout=PATIENCE)
            command = ["teardown", "-e", "dev", "--unit", "db"]
        (self.world.tmp / "sitecustomize.py").write_text(CLOCK)
        self.world.environ["PYTHONPATH"] = str(self.world.tmp)
        self.api.delay()
        return self.world.start_installed(*command)

    def send(self, process, event):
        # GitHub's signals are 7.5 seconds apart.
        self._advance_clock({"timeout": TIMEOUT, "grace": 28}.get(event, 7.5))
        if event not in ("timeout", "grace"):
            process.send_signal(event)
        if event == SIGKILL:
            process.wait()

    def _advance_clock(self, seconds):
        file = self.world.tmp / "now"
        now = float(file.read_text()) if file.exists() else time.monotonic()
        write_atomically(file, str(now + seconds).encode())


def interrupt(kind, directory, tool, operation, events):
    """Return what the events leave behind. The API responds after them, unless they abort the tool."""
    directory.mkdir()
    with slow_api() as api, state_server() as backend:
        stack = kind(World(directory), api, backend, tool, operation)
        process = stack.start()
        try:
            while not api.changed.wait(0.1):
                assert process.poll() is None, process.communicate()
            for event in events:
                stack.send(process, event)
                if event != SIGKILL:
                    stack.wait_until_stopping()
            if events not in ABORTS:
                api.responds.set()
            print(*process.communicate(timeout=PATIENCE))
        finally:
            process.kill()
        if SIGKILL in events:
            wait_until(lambda: not backend.locks)
        else:
            assert not any("lease" in ref for ref in stack.world.refs())
        return stack.result()


def cases():
    """Pair every tool with every interruption. Applies and destroys alternate, and in the sample so do the tools."""
    sample = {*zip(cycle(TOOLS), INTERRUPTIONS), *product(TOOLS, TERMINATIONS)}
    for (tool, events), operation in zip(product(TOOLS, INTERRUPTIONS), cycle(("apply", "destroy"))):
        if not IS_EXHAUSTIVE and (tool, events) not in sample:
            continue
        names = (getattr(event, "name", event) for event in events)
        yield pytest.param(tool, operation, events, id="-".join([tool, operation, *names]))


@pytest.mark.long
@pytest.mark.parametrize(("tool", "operation", "events"), list(cases()))
def test_an_interruption_ends_as_it_does_by_hand(tmp_path, tool, operation, events):
    tools.tool(tool)
    tools.providers()
    by_hand = interrupt(ByHand, tmp_path / "hand", tool, operation, events)

    assert interrupt(WithNyl, tmp_path / "nyl", tool, operation, events) == by_hand
    assert not by_hand["locks"]
    is_accurate = ("slow" in by_hand["state"]) == bool(by_hand["objects"])
    assert is_accurate == (events not in ABORTS)
