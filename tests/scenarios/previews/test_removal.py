"""A preview is always removed, and never blocks a declared environment."""

import pytest

from tests.support.faults.gates import Gate, wait_until
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.previews import (
    down,
    expire,
    fresh_clone,
    preview_refs,
    prune,
    rewrite,
    service,
    services,
    up,
)
from tests.support.worlds.stacks import module, stack

pytestmark = pytest.mark.long


def test_approvals_holds_and_retain_do_not_stop_a_removal(deployed):
    service(deployed, "kept", deletionPolicy="Retain", approval="manual", dependsOn=["web"])
    service(deployed, "tombstone", deletionPolicy="Retain")
    deployed.unit("build", labels={"preview": "true"}).commit()
    up(deployed, "pr-7", "--approve", "kept")
    deployed.remove("units/tombstone.yaml").commit()
    assert up(deployed).verdicts("pr-7")["tombstone"] == "retained"
    deployed.nyl("hold", "-e", "pr-7", "--unit", "web", "--reason", "debugging")
    report = down(deployed, cwd=fresh_clone(deployed))
    assert report.verdicts("pr-7") == {"kept": "removed", "tombstone": "removed", "web": "removed", "build": "released"}
    assert preview_refs(deployed) == services(deployed, "kept") == services(deployed, "tombstone") == []


@pytest.mark.parametrize("file", ["units/web.yaml", "nyl.toml"])
def test_a_preview_is_removed_from_an_invalid_commit_and_its_name_reused(deployed, file):
    deployed.write(file, (deployed.project / file).read_text() + "\n[").commit(branch="feature")
    up(deployed, exits=1)
    assert down(deployed, cwd=deployed.clone("head", "--branch=feature", "--depth=1")).json["preview"]["removed"]
    assert preview_refs(deployed) == services(deployed) == []
    assert not down(deployed).json["preview"]["removed"]
    deployed.git("reset", "-q", "--hard", "HEAD^")
    assert up(deployed).verdicts("pr-7") == {"web": "executed"}


def test_a_failed_teardown_expires_the_preview_and_prune_continues_with_the_others(deployed):
    service(deployed, "db", teardown='test -e "$HOME/fixed"')
    service(deployed, dependsOn=["db"]).commit()
    up(deployed, "pr-1")
    assert not down(deployed, "pr-1", exits=3).json["preview"]["removed"]
    assert up(deployed, "pr-1").verdicts("pr-1") == {"db": "executed", "web": "executed"}
    down(deployed, "pr-1", exits=3)
    expire(deployed)
    assert prune(deployed, exits=3) == {"pr-1": False, "pr-7": True}
    (deployed.tmp / "home/fixed").touch()
    assert prune(deployed) == {"pr-1": True}
    assert preview_refs(deployed) == services(deployed, "db") == []


def test_up_restores_a_preview_whose_removal_failed(deployed):
    service(deployed, teardown="exit 1").commit()
    up(deployed)
    (problem,) = down(deployed, exits=3).diagnostics
    assert problem["fix"] == (
        "fix the error, then run `nyl preview down pr-7`; if the unit's spec or files are wrong, commit the fix and "
        "run `nyl preview down --source HEAD pr-7`; as a last resort, run `nyl state forget -e pr-7 --unit web` and "
        "delete its resources manually"
    )
    service(deployed).commit()
    assert up(deployed).verdicts("pr-7") == {"web": "executed"}
    assert prune(deployed) == {}
    down(deployed)
    assert preview_refs(deployed) == services(deployed) == []


def test_a_unit_whose_teardown_keeps_failing_can_be_forgotten(deployed):
    service(deployed, teardown="exit 1").commit()
    up(deployed)
    down(deployed, exits=3)
    deployed.nyl("state", "forget", "-e", "pr-7", "--unit", "web")
    assert prune(deployed) == {"pr-7": True}


def test_prune_finishes_a_removal_whose_refs_could_not_be_deleted(deployed):
    hook = deployed.origin / "hooks/pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\n! grep -q ' 00*0 refs/nyl-previews/'\n")
    hook.chmod(0o755)
    assert down(deployed, exits=1, hurries=True).codes == {"NYL-PUSH-REFUSED"}
    assert preview_refs(deployed) == ["refs/nyl-previews/pr-7"]
    hook.unlink()
    assert prune(deployed) == {"pr-7": True}


def test_prune_spares_a_preview_whose_name_an_environment_has_taken(deployed):
    expire(deployed)
    deployed.environment("pr-7").initialise("pr-7").reconcile("-e", "pr-7")
    assert prune(deployed, exits=1) == {"pr-7": False}
    assert services(deployed) == ["pr-7"]


def test_the_teardown_of_a_producer_proceeds_and_lists_the_readable_previews_that_use_it(deployed):
    deployed.unit("db", writes={"host": "db"}, teardown={"command": ["true"]}).commit()
    deployed.reconcile()
    service(deployed, values={"host": from_unit("db", "host", "dev")}).commit(branch="feature")
    for name in ("pr-7", "pr-8", "pr-9"):
        up(deployed, name)
    expire(deployed, "pr-8")
    deployed.git("reset", "-q", "--hard", "HEAD^")
    deployed.remove("units/db.yaml").commit()
    rewrite(deployed, "pr-7", "gitops.nyl/v1", "gitops.nyl/v2")
    assert "NYL-PREVIEW-DEPENDENT" in deployed.plan("-e", "dev").codes
    stderr = deployed.nyl("reconcile", "-e", "dev", "--allow-teardown").stderr
    assert stderr.count("these still use it: pr-8, pr-9") == 1
    assert "NYL-PREVIEW-SKIPPED" in stderr
    assert "units/db.yaml" not in deployed.git("ls-tree", "-r", deployed.state("desired"), cwd=deployed.origin)
    assert prune(deployed, exits=1) == {"pr-7": False, "pr-8": True}


def test_200_previews_add_no_network_operations(deployed):
    # A unit with claims makes a run read the other environments. Its teardown is never reached.
    stack(module(deployed, "a"), "net", approval="manual").commit()
    git = GitRecorder.install(deployed.tmp / "git")

    def round_trips(*arguments):
        git.forget()
        clone = fresh_clone(deployed)
        deployed.nyl(*arguments, cwd=clone, exits=(0, 2), environ=git.environ(deployed.environ["PATH"]))
        return len(git.round_trips()), "nyl-previews" in deployed.git("for-each-ref", cwd=clone)

    reconcile = ("reconcile", "-e", "dev", "--unit", "web")
    round_trips(*reconcile)
    before = round_trips(*reconcile)
    state = deployed.git("show", "refs/nyl-previews/pr-7:state.yaml", cwd=deployed.origin)
    commits = (
        f"commit refs/nyl-previews/{name}\ncommitter a <a@example.com> 0 +0000\ndata 0\n"
        f"M 644 inline state.yaml\ndata <<END\n{state.replace('pr-7', name)}\nEND\n"
        for name in (f"copy-{number}" for number in range(199))
    )
    deployed.git("fast-import", "--quiet", cwd=deployed.origin, stdin="".join(commits))
    assert round_trips(*reconcile) == before
    assert not before[1]
    assert round_trips("preview", "prune") == (1, True)


def test_a_hold_during_a_removal_keeps_the_state_until_the_next_prune(deployed):
    gate = Gate(deployed).close()
    service(deployed, "app", dependsOn=["web"], teardown=f"touch {deployed.tmp}/started; {gate.script}").commit()
    up(deployed)
    removal = deployed.start("preview", "down", "pr-7")
    try:
        wait_until((deployed.tmp / "started").exists)
        deployed.nyl("hold", "-e", "pr-7", "--unit", "web", "--reason", "debugging")
    finally:
        gate.open()
    assert "NYL-PREVIEW-CHANGED" in removal.communicate()[1]
    assert (removal.wait(), services(deployed)) == (2, ["pr-7"])
    assert prune(deployed) == {"pr-7": True}
    assert services(deployed) == []


def test_prune_skips_a_removal_in_progress_and_up_waits_for_it(deployed):
    gate = Gate(deployed).close()
    service(deployed, teardown=f"touch {deployed.tmp}/started; {gate.script}").commit()
    up(deployed)
    removal = deployed.start("preview", "down", "pr-7", cwd=fresh_clone(deployed))
    try:
        wait_until((deployed.tmp / "started").exists)
        deployment = deployed.start("preview", "up", "pr-7", "--wait-lease", "1m")
        assert prune(deployed) == {"pr-7": False}
    finally:
        gate.open()
    assert removal.wait() in (0, 2)  # 2 if `up` takes the lease before the refs are deleted
    assert (deployment.wait(), services(deployed)) == (0, ["pr-7"])
    assert preview_refs(deployed) == ["refs/nyl-previews/pr-7"]


def test_a_run_that_outlives_the_removal_is_reported_and_its_results_are_not_reused(deployed):
    gate = Gate(deployed).close()
    service(deployed, script=f"touch {deployed.tmp}/started; {gate.script}").commit()
    late = deployed.start("preview", "up", "pr-7")
    try:
        wait_until((deployed.tmp / "started").exists)
        deployed.nyl("lease", "break", "-e", "pr-7", "--reason", "slow")
        down(deployed)
    finally:
        gate.open()
    late.wait()
    assert down(deployed).codes == deployed.report("preview", "prune").codes == {"NYL-PREVIEW-SKIPPED"}
    assert up(deployed).verdicts("pr-7") == {"web": "recovered"}
    assert (services(deployed), preview_refs(deployed)) == (["pr-7"], ["refs/nyl-previews/pr-7"])


def test_prune_removes_or_reports_a_preview_whose_branch_moved_the_project(deployed):
    deployed.write("infra/nyl.toml", '[project]\nprevious_paths = ["/"]\n').remove("nyl.toml")
    deployed.git("mv", "units", "templates", "scripts", "infra")
    deployed.commit(branch="feature")
    up(deployed, cwd=deployed.project / "infra")
    expire(deployed)
    deployed.git("clone", "-q", str(deployed.origin), str(other := deployed.tmp / "other"))
    deployed.git("rm", "-rq", "units", cwd=other)
    assert deployed.report("preview", "prune", cwd=other).codes == {"NYL-PREVIEW-SKIPPED"}
    assert prune(deployed) == {"pr-7": True}
    assert preview_refs(deployed) == services(deployed) == []
