"""Fixes suggested for rejected pushes."""

import shlex
from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import PushResult, RefStatus
from nyl.state.model.refs import StateRefs
from nyl.state.storage.coordination import move_command
from nyl.state.storage.push_errors import push_refused
from tests.state.worlds import LOCATION
from tests.support.environment import clean_environment
from tests.support.worlds.repositories import run_git

REFS = StateRefs("dev", LOCATION)
DECLINED = PushResult({REFS.lease: RefStatus.REFUSED}, {REFS.lease: "hook declined"})
NO_ATOMIC = "fatal: the receiving end does not support --atomic push"


@pytest.mark.parametrize(
    ("result", "fix"),
    [
        (DECLINED, "coordinationRefPrefix"),
        (PushResult({REFS.desired: RefStatus.REFUSED}, {REFS.desired: "hook declined"}), f"push to {REFS.desired}"),
        (PushResult({REFS.lease: RefStatus.UNKNOWN}, text="fatal: 403", answered=False), "write access"),
        (PushResult({REFS.lease: RefStatus.UNKNOWN}, text=NO_ATOMIC, answered=False), "to another repository"),
        (PushResult({REFS.lease: RefStatus.REFUSED}, {REFS.lease: "directory file conflict"}), "if it is unused"),
    ],
)
def test_the_fix_matches_what_was_rejected(result: PushResult, fix: str) -> None:
    error = push_refused(REFS, result, "the remote")
    assert fix in error.diagnostic.fix


def test_a_command_to_move_a_ref_manually_can_be_pasted(tmp_path: Path) -> None:
    origin, here = tmp_path / "it's here.git", tmp_path / "here"
    environ = clean_environment(tmp_path / "home")
    for directory in (origin, here):
        run_git("init", "-q", "--bare", str(directory), cwd=tmp_path, environ=environ)
    remote = Remote(Repository.discover(here, environ, SystemClock()), str(origin))
    command = shlex.split(move_command(remote, "refs/heads/$(x)", None, "1" * 40))
    assert command[-2:] == [str(origin), ":refs/heads/$(x)"]
