"""Which previews `nyl preview down` and `prune` remove, and when they keep resources or refs."""

import pytest

from nyl.core.codes import Code
from nyl.engine.model.requests import TeardownRequest
from nyl.engine.previews.removal import prune_previews, remove_preview
from tests.engine.projects import reconciled, workspace
from tests.engine.rules.tables import table
from tests.support.faults.gates import Gate, wait_until
from tests.support.worlds.copies import copied
from tests.support.worlds.previews import NAME, expire, preview_refs, rewrite, service, services, template, up
from tests.support.worlds.world import World

STATE = "refs/nyl-previews/pr-7"


def _deployed(world: World) -> World:
    """The preview `pr-7`. The file `run-ref` has the command that restores the ref of its run."""
    refs = "for-each-ref --format='create %(refname) %(objectname)' refs/nyl/pr-7/runs"
    script = f'cd "${{HOME%/*}}"; git --git-dir=origin.git {refs} > run-ref'
    up(service(template(world.environment()), script=script, claims=[NAME]).initialise())
    return world


@pytest.fixture
def deployed(tmp_path) -> World:
    return copied(tmp_path, _deployed)


def down(world, name="pr-7", where=None, **options):
    """Return whether the preview was removed, and the diagnostics."""
    (section,) = remove_preview(
        where or workspace(world), TeardownRequest(name, everything=True, **options)
    ).environments
    return section.preview.removed, section.diagnostics


def codes(outcome):
    removed, diagnostics = outcome
    return removed, [each.code for each in diagnostics]


def prune(world, where=None):
    report = prune_previews(where or workspace(world), TeardownRequest("", everything=True))
    return {each.environment: each.preview.removed for each in report.environments}, report.diagnostics


def test_prune_spares_a_live_preview_and_reports_an_unreadable_one(deployed):
    assert prune(deployed) == ({}, ())
    rewrite(deployed, "pr-7", "gitops.nyl/v1", "gitops.nyl/v2")
    assert (prune(deployed), services(deployed)) == (({"pr-7": False}, ()), ["pr-7"])


def test_a_cancelled_prune_starts_no_further_removal(deployed):
    up(deployed, "pr-8")
    for name in ("pr-7", "pr-8"):
        expire(deployed, name)
    where = workspace(deployed)
    where.cancelled = lambda: True
    assert prune(deployed, where) == ({"pr-7": False}, ())


def test_an_invalid_configuration_stops_prune_but_not_down(deployed):
    deployed.write("nyl.toml", "[")
    assert codes(prune(deployed)) == ({}, [Code.CONFIG_INVALID])
    assert down(deployed, "pr-8") == (False, ())
    assert (down(deployed), preview_refs(deployed), services(deployed)) == ((True, ()), [], [])


def test_source_replaces_a_teardown_and_is_repeated_in_the_fix(deployed):
    service(deployed, teardown="exit 1", claims=[NAME]).commit()
    removed, (problem,) = down(deployed, source="HEAD^{}")
    assert not removed
    assert "then run `nyl preview down --source 'HEAD^{}' pr-7`" in problem.fix


def test_resources_that_dev_has_claimed_since_are_kept(deployed):
    service(deployed, "owner", claims=["pr-7"]).remove("units/web.yaml").commit()
    reconciled(deployed)
    removed, diagnostics = codes(down(deployed))
    assert (removed, Code.PREVIEW_SHARED in diagnostics, services(deployed)) == (True, True, ["pr-7"])


@table(
    "change, expected, refs",
    {
        "another run": (
            f"git update-ref {STATE} $(git commit-tree {STATE}^{{tree}} -p {STATE} -m Change)",
            (False, [Code.PREVIEW_CHANGED]),
            [STATE],
        ),
        "another removal": (f"git update-ref -d {STATE}", (True, []), []),
    },
)
def test_the_refs_are_deleted_only_if_nothing_has_happened_since_the_teardown(deployed, change, expected, refs):
    """The remote makes the change when the teardown releases its lease."""
    hook = deployed.origin / "hooks/post-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\ngrep -q ' 00*0 refs/nyl/pr-7/lease' || exit 0\nrm $0\n{change}\n")
    hook.chmod(0o755)
    assert (codes(down(deployed)), preview_refs(deployed)) == (expected, refs)


def test_the_refs_of_a_removed_preview_are_deleted_unless_they_have_results(deployed):
    commit = deployed.refs()[STATE]
    deployed.git("update-ref", "-d", STATE, cwd=deployed.origin)
    deployed.git(
        "update-ref", "refs/nyl/pr-7/signals/01a1732a-44de-7b8d-90ca-4602a61d3a51", commit, cwd=deployed.origin
    )
    assert (down(deployed), preview_refs(deployed)) == ((False, ()), [])
    deployed.git("update-ref", "--stdin", cwd=deployed.origin, stdin=(deployed.tmp / "run-ref").read_text())
    refs = deployed.refs()
    assert (codes(down(deployed)), deployed.refs()) == ((False, [Code.PREVIEW_SKIPPED]), refs)


def test_a_hold_during_the_teardown_keeps_the_state(deployed):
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
    assert (down(deployed), services(deployed)) == ((True, ()), [])
