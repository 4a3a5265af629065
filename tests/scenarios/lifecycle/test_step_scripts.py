"""Which commit's files a Command's `verify` and `teardown` steps run."""

import pytest

from tests.support.worlds.declarations import command

LOG = '>> "${HOME%/*}/ran.log"'


@pytest.fixture
def site(world):
    """A deployed unit whose scripts read the name of its bucket from a file that `files` does not list."""
    world.environment().write("bucket.conf", "old")
    for script in ("up", "down", "check"):
        world.write(f"{script}.sh", f"echo {script}-$(cat bucket.conf) {LOG}")
    steps = {"verify": ["sh", "check.sh"], "teardown": ["sh", "down.sh"]}
    world.write("units/site.yaml", command("site", ["sh", "up.sh"], files=["up.sh"], **steps))
    world.initialise().reconcile()
    return world.forget()


def test_merged_scripts_run_without_repeating_the_command(site):
    site.write("down.sh", f"echo new-down {LOG}").write("check.sh", f"echo new-check {LOG}")
    merged = site.commit()
    clone = site.clone("ci", "--depth=1")
    assert site.plan(cwd=clone).json["environments"]["dev"]["stateChanges"]
    assert site.reconcile(cwd=clone).verdicts() == {"site": "current"}
    recorded = site.state_refs()

    site.write("README.md", "unrelated").commit()
    site.reconcile()
    assert site.state_refs() == recorded
    site.nyl("verify", "-e", "dev")
    site.remove("units/site.yaml").remove("down.sh").commit()
    assert f"files of commit {merged[:12]}" in site.nyl("plan", "-e", "dev", exits=None).stdout
    site.reconcile("--allow-teardown")
    assert site.ran() == ["new-check", "new-down"]


@pytest.mark.linux
def test_a_teardown_keeps_the_deployed_files_while_the_command_waits(site):
    site.write("bucket.conf", "shared").write("down.sh", f"echo new-down-$(cat bucket.conf) {LOG}").commit()
    assert site.reconcile(exits=2).unit("site")["cause"] == "unsafe-rerun"
    site.nyl("teardown", "-e", "dev", "--unit", "site")
    assert site.ran() == ["down-old"]


def test_a_teardown_keeps_the_files_that_describe_the_deployed_resources(site):
    steps = {"verify": ["sh", "check.sh"], "teardown": ["sh", "down.sh"]}
    site.write("units/site.yaml", command("site", ["sh", "up.sh"], files=["up.sh", "!bucket.conf"], **steps))
    site.write("bucket.conf", "shared").write("down.sh", f"echo new-down-$(cat bucket.conf) {LOG}").commit()
    for report in (site.plan(), site.reconcile()):
        (warning,) = report.diagnostics
        assert "uses bucket.conf, but has not run since it changed" in warning["message"]
    site.nyl("teardown", "-e", "dev", "--unit", "site")
    assert site.ran() == ["down-old"]


def test_a_teardown_keeps_the_last_commit_that_has_its_script(site):
    site.remove("down.sh").write("check.sh", "true").commit()
    assert "restore down.sh" in site.reconcile().diagnostics[0]["fix"]
    site.nyl("teardown", "-e", "dev", "--unit", "site")
    assert site.ran() == ["down-old"]
