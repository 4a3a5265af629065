"""`scripts/in-terminal`, which runs the demo, the examples and the README's blocks."""

import subprocess
from pathlib import Path

import pytest

from tests.support.worlds.world import World

SCRIPT = Path(__file__).parents[1] / "scripts/in-terminal"


@pytest.mark.slow
@pytest.mark.parametrize(("option", "code"), [("", 1), ("--yes", 0)])
def test_a_question_fails_the_script_even_in_ci(tmp_path: Path, option: str, code: int) -> None:
    world = World(tmp_path)
    world.environment().unit("app", teardown=["true"])
    world.initialise().reconcile()
    command = [SCRIPT, "sh", "-c", f"nyl teardown -e dev --all --reason test {option}"]
    environ = world.environ | {"CI": "true"}
    result = subprocess.run(command, cwd=world.root, env=environ, capture_output=True, text=True, timeout=120)
    assert (result.returncode, "nyl asked a question" in result.stderr) == (code, bool(code)), result.stdout
