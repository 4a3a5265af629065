"""What commands that change nothing load: no library that they do not use."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.process.commands import every_command
from tests.support.worlds.trees import TreeWorld
from tests.support.worlds.world import World

NOT_NEEDED = {"git", "gitdb", "github", "requests", "truststore", "jsonschema", "jinja2", "rich", "markdown_it"}
_SCRIPT = "import sys; from nyl.cli.main import main; main(sys.argv[1:]); print('loaded:', *sys.modules)"


def modules(world: World, *arguments: str) -> set[str]:
    """The modules that a command loads."""
    command = [sys.executable, "-c", _SCRIPT, *arguments]
    done = subprocess.run(command, cwd=world.project, env=world.environ, capture_output=True, text=True, check=True)
    return set(done.stdout.rpartition("loaded:")[2].split())


def loaded(world: World, *arguments: str) -> set[str]:
    """The packages that a command loads."""
    return {each.partition(".")[0] for each in modules(world, *arguments)}


@pytest.mark.slow
@pytest.mark.parametrize("command", ["status", "plan", "reconcile"])
def test_a_command_without_changes_loads_no_library_that_it_does_not_use(reconciled: World, command: str) -> None:
    assert not NOT_NEEDED & loaded(reconciled, command, "-e", "dev")


def test_a_plan_loads_no_code_that_takes_leases_or_executes_units(reconciled: World) -> None:
    reconciled.plan()
    own = {name for name in modules(reconciled, "plan", "-e", "dev") if name.startswith("nyl.")}
    assert not own & {
        "nyl.state.leasing",
        "nyl.engine.execution.scheduling.scheduler",
        "nyl.engine.execution.scheduling.unit_agendas",
        "nyl.units.execution",
    }


@pytest.mark.slow
def test_a_plan_of_commands_loads_no_code_that_runs_tools_or_explains_errors(reconciled: World) -> None:
    assert not modules(reconciled, "plan", "-e", "dev") & {
        "nyl.cli.shared.diagnosis",
        "nyl.core.masking",
        "nyl.core.schema_messages",
        "nyl.units.context",
    }


_IMPORT_EAGERLY = """
import importlib, pkgutil, sys, nyl
sys.set_lazy_imports_filter(lambda importer, name, fromlist: not str(importer).startswith("nyl."))
for module in pkgutil.walk_packages(nyl.__path__, "nyl."):
    importlib.import_module(module.name)
"""


@pytest.mark.slow
def test_every_module_can_be_imported_eagerly() -> None:
    """A wrong lazy import fails only at its first use, which may be in a rare error's handler."""
    done = subprocess.run([sys.executable, "-c", _IMPORT_EAGERLY], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.slow
def test_publishing_an_unchanged_tree_loads_no_library_that_it_does_not_use(tmp_path: Path) -> None:
    world = TreeWorld(tmp_path)
    world.commit()
    world.nyl("publish-tree")
    assert not NOT_NEEDED & loaded(world, "publish-tree")


_ARGUMENTS = {
    "get unit": "database",
    "get output": "database/host",
    "get artifact": "database/none",
    "promote": "dev-to-staging",
    "rollback": "--dry-run",
    "teardown": "--all",
    "preview up": "pr-7",
    "preview down": "pr-7",
    "attest": "--name qa --result pass",
    "hold": "--unit database",
    "resume": "--unit database",
    "freeze": "--reason test --until 3d",
    "exec": "--unit database -- version",
    "force-unlock": "--unit database lock-id",
    "lease break": "--reason test",
    "state forget": "--unit database",
    "state move": "--from-environment old",
    "state reset": "--reason test",
    "comment upsert": "--key k --body-file nyl.toml",
    "create environment": "new",
    "create unit": "new",
    "delete environment": "dev",
    "delete unit": "migrate",
    "update cluster": "dev",
    "render": "units/database.yaml",
    "diff": "units/database.yaml",
    "apply": "units/database.yaml",
    "render-tree": "--output-dir out",
}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "command"), every_command().items(), ids=every_command())
def test_every_command_runs_in_a_fresh_interpreter(reconciled, name, command):
    """Other tests fork a process that has imported all of nyl, which hides faults in lazy imports."""
    environment = ["-e", "dev"] if any("-e" in parameter.opts for parameter in command.params) else []
    _, errors = reconciled.start_installed(*name.split(), *environment, *_ARGUMENTS.get(name, "").split()).communicate()
    for fault in ("Traceback", "NYL-INTERNAL", "NYL-USAGE"):
        assert fault not in errors
