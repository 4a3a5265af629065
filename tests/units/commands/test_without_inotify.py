"""`.ci/run` runs this directory both on Linux and as on macOS, which has no inotify."""

import ctypes
from pathlib import Path

from tests.support.worlds.world import World


def test_an_unlisted_file_is_reported_only_with_inotify(tmp_path: Path) -> None:
    world = World(tmp_path).environment().write("config/app.conf", "").unit("app", script="cat config/*")
    has_inotify = hasattr(ctypes.CDLL(None), "inotify_init1")

    result = world.initialise().reconcile()

    assert result.verdicts() == {"app": "executed"}
    assert result.codes == ({"NYL-INPUT-UNLISTED"} if has_inotify else set())
