"""Units that fill the disk on which the clone and their checkouts are stored."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.world import World

pytestmark = [pytest.mark.linux, pytest.mark.tools]


def test_the_failure_is_recorded_and_the_next_units_succeed(world: World) -> None:
    (world.tmp / "disk").mkdir()
    environ = world.environ | {"TMPDIR": str(world.tmp / "disk")}
    script = 'mount -t tmpfs -o size=8m none "$TMPDIR" && cp -R . "$TMPDIR/clone" && cd "$TMPDIR/clone" && exec "$@"'
    mounted = [tools.tool("unshare"), "-rm", "sh", "-c", script, "sh"]
    if subprocess.run([*mounted, "true"], cwd=world.root, env=environ).returncode != 0:
        tools.missing("a mount namespace")
    world.environment().unit("a", script="head -c 9000000 /dev/zero > big.bin").unit("b").unit("c").initialise()

    command = [*mounted, Path(sys.executable).with_name("nyl"), "reconcile", "-e", "dev", "--concurrency", "1"]
    result = subprocess.run(command, cwd=world.root, env=environ, capture_output=True, text=True, timeout=120)
    assert result.returncode == 3, result.stderr
    assert "No space left" in result.stderr
    units = world.report("status", "-e", "dev", exits=None).json["environments"]["dev"]["units"]
    assert [unit["state"] for unit in units.values()] == ["failed", "current", "current"]
    assert not [ref for ref in world.state_refs() if "lease" in ref]
