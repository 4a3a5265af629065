"""A shell's foreground job asks on its terminal, wherever its output goes."""

import sys

import pytest

from tests.support.process.terminals import in_shell
from tests.support.worlds.copies import copied
from tests.support.worlds.world import World

long, linux = pytest.mark.long, pytest.mark.linux
TEARDOWN = "$NYL teardown -e dev --all"
LOSS = "can lose data in dev:\n  cache: run its teardown\n"
NEW_SESSION = f"{sys.executable} -c 'import subprocess, sys; subprocess.run(sys.argv[1:], start_new_session=True)'"
SINGLE_KEYS = f"{sys.executable} -c 'import tty; tty.setcbreak(0)'"


def deployed(world):
    world.environment()
    world.write("Makefile", "deploy:\n\t@$(NYL) teardown -e dev --all\n")
    world.unit("cache", teardown='touch "$HOME/deleted"', plan='echo "delete the cache"').initialise().reconcile()
    return world


@pytest.fixture
def world(tmp_path) -> World:
    return copied(tmp_path, deployed)


def is_deleted(world):
    return (world.tmp / "home/deleted").exists()


def test_a_pipe_gets_the_report_and_the_terminal_gets_the_question(world):
    question, _ = in_shell(world, f"{TEARDOWN} | cat > ../log", "y\n").parts
    log = (world.tmp / "log").read_text()
    assert (LOSS in question, is_deleted(world)) == (True, True)
    assert (log.startswith("UNIT"), "Tear down" in log) == (True, False)


@long
@pytest.mark.parametrize(
    "script",
    [
        TEARDOWN,
        f"{TEARDOWN} | tee ../log",
        f"{TEARDOWN} 2>&1 | tee ../log",
        f"{TEARDOWN} | tail -n 1",
        f"{TEARDOWN} > ../log",
        f"{TEARDOWN} > ../log 2>&1",
        f"report=$({TEARDOWN})",
        "make deploy",
        "make deploy | tee ../log",
        f"{TEARDOWN} < /dev/tty > ../log",
        "$NYL state delete -e dev --teardown | tee ../log",
    ],
)
def test_a_foreground_job_is_asked(world, script):
    question, _ = in_shell(world, script, "n\n", exits=2).parts
    assert (LOSS in question, is_deleted(world)) == (True, False)


@long
def test_xargs_is_asked_if_it_reopens_the_terminal(world):
    script = "echo dev | xargs -o $NYL teardown --all -e > ../log || exit 2"
    assert (LOSS in in_shell(world, script, "n\n", exits=2).text, is_deleted(world)) == (True, False)


@long
@pytest.mark.parametrize(
    "script",
    [
        "echo dev | xargs $NYL teardown --all -e",
        pytest.param(f"nohup {TEARDOWN}", marks=linux),  # Only GNU's nohup replaces stdin.
        f"nohup {TEARDOWN} & wait $!",
        f"{TEARDOWN} > ../log & wait $!",
        pytest.param(f"set +m; timeout 100 {TEARDOWN} > ../log; exit $?", marks=linux),
        f"{NEW_SESSION} {TEARDOWN} > ../log",
        f"{TEARDOWN} < /dev/null | tee ../log",
        f"CI=true {TEARDOWN} | tee ../log",
        f"{TEARDOWN} -o json | tee ../log",
        f"{TEARDOWN} --yes | tee ../log",
        f"echo orchestration.confirm = false > nyl.toml; {TEARDOWN} | tee ../log",
    ],
)
def test_an_unattended_job_is_not_asked(world, script):
    in_shell(world, script)
    assert is_deleted(world)


def test_a_pager_gets_the_plan_instead_of_competing_for_the_answer(world):
    in_shell(world, f"{SINGLE_KEYS}; {TEARDOWN} | cat > ../log", exits=2)
    log = (world.tmp / "log").read_text()
    assert ("teardown of cache" in log, "while a pager reads" in log, is_deleted(world)) == (True, True, False)


@long
def test_ctrl_c_declines_although_it_also_ends_the_pipe(world):
    in_shell(world, f"set +m; trap : INT; {TEARDOWN} | cat; exit ${{PIPESTATUS[0]}}", "\x03", exits=2)
    assert not is_deleted(world)


@long
def test_an_error_without_a_question_goes_to_the_log(world):
    screen = in_shell(world, "$NYL teardown -e dev --unit cahce > ../log 2>&1", exits=1)
    assert ("NYL-UNIT-UNKNOWN" in (world.tmp / "log").read_text(), "NYL" in screen.text) == (True, False)
