"""Which previews `nyl preview down` and `prune` remove, and when they keep resources or refs."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.engine.model.events import Step
from nyl.engine.model.requests import TeardownRequest
from nyl.engine.previews.removal import prune_previews, remove_preview
from nyl.engine.previews.revival import revive
from tests.engine.builders import snapshot
from tests.engine.projects import reconciled, workspace
from tests.engine.rules.tables import REQUESTED, deleting, table
from tests.support.faults.gates import Gate, wait_until
from tests.support.worlds.copies import copied
from tests.support.worlds.previews import NAME, expire, preview_refs, rewrite, service, services, template, up
from tests.support.worlds.world import World

STATE = "refs/nyl-previews/pr-7"
CLAIMS = [NAME, f"{NAME}.queue"]


def _deployed(world: World) -> World:
    """The preview `pr-7`. The file `run-ref` has the command that restores the ref of its run.

    The teardown fails if the file `home/outage` exists.
    """
    refs = "for-each-ref --format='create %(refname) %(objectname)' refs/nyl/pr-7/runs"
    script = f'cd "${{HOME%/*}}"; git --git-dir=origin.git {refs} > run-ref'
    world.write("nyl.toml", "[orchestration]\nconcurrency = 3\n")
    service(template(world.environment()), script=script, teardown='test ! -e "$HOME/outage"', claims=CLAIMS)
    up(world.initialise())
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


def before_the_lease(world, change):
    """Return a workspace in which another command makes `change` just before the first lease is taken."""
    where = workspace(world)
    pending = [change]

    def listen(event):
        if pending and isinstance(event, Step) and event.text == "taking the lease":
            pending.pop()()

    where.listener = listen
    return where


def count_pushes(world):
    """Return a function that counts the pushes from now on."""
    log = world.origin / "pushes"
    log.touch()
    install_hook(world, "echo >> pushes")
    return lambda: len(log.read_text())


def install_hook(world, script, name="post-receive"):
    hook = world.origin / "hooks" / name
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\n{script}\n")
    hook.chmod(0o755)
    return hook


def restore_run_ref(world):
    world.git("update-ref", "--stdin", cwd=world.origin, stdin=(world.tmp / "run-ref").read_text())


def test_prune_skips_a_preview_that_was_renewed_after_it_was_listed(deployed):
    expire(deployed)
    where = before_the_lease(deployed, lambda: rewrite(deployed, "pr-7", "2001-", "2201-"))
    (skipped,) = prune_previews(where, TeardownRequest("", everything=True)).all_diagnostics
    assert (skipped.code, skipped.severity) == (Code.PREVIEW_SKIPPED, Severity.WARNING)
    assert (services(deployed), preview_refs(deployed)) == (["pr-7"], [STATE])


def test_prune_fails_for_a_preview_whose_name_an_environment_has_taken(deployed):
    expire(deployed)
    report = prune_previews(workspace(deployed.environment("pr-7")), TeardownRequest("", everything=True))
    assert ([each.code for each in report.all_diagnostics], services(deployed)) == ([Code.PREVIEW_INVALID], ["pr-7"])


def test_a_removal_succeeds_if_another_one_was_first(deployed):
    where = before_the_lease(deployed, lambda: deployed.git("update-ref", "-d", STATE, cwd=deployed.origin))
    assert down(deployed, where=where) == (True, ())


def test_a_unit_that_is_already_torn_down_and_held_needs_no_removal(deployed):
    deployed.nyl("teardown", "-e", "pr-7", "--unit", "web", "--hold", "--reason", "debugging")
    (section,) = remove_preview(workspace(deployed), TeardownRequest("pr-7", everything=True)).environments
    assert (section.preview.removed, section.units, preview_refs(deployed)) == (True, (), [])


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
    where = workspace(deployed)
    assert (down(deployed, where=where), preview_refs(deployed), services(deployed)) == ((True, ()), [], [])
    assert where.config.orchestration.concurrency == 3  # from the preview's own commit


def test_source_replaces_a_teardown_and_is_repeated_in_the_fix(deployed):
    service(deployed, teardown='echo >> "$HOME/teardowns"; exit 1', claims=CLAIMS).commit()
    removed, (problem,) = down(deployed, source="HEAD^{}")
    assert (removed, (deployed.tmp / "home/teardowns").read_text().count("\n")) == (False, 1)
    assert "then run `nyl preview down --source 'HEAD^{}' pr-7`" in problem.fix


@pytest.mark.slow
def test_a_failed_teardown_is_continued_by_the_same_command_or_by_prune(deployed):
    outage = deployed.tmp / "home/outage"
    outage.touch()
    removed, (problem,) = down(deployed)
    assert (removed, preview_refs(deployed)) == (False, [STATE])
    assert "then run `nyl preview down pr-7`" in problem.fix
    outage.unlink()
    assert (prune(deployed), services(deployed)) == (({"pr-7": True}, ()), [])


@pytest.mark.slow
def test_a_removal_also_tears_down_the_version_of_a_failed_push(deployed):
    service(deployed, script="exit 1", teardown='touch "$HOME/new"', claims=CLAIMS).commit()
    up(deployed, exits=3)
    assert (down(deployed), (deployed.tmp / "home/new").exists()) == ((True, ()), True)


def claim_in_dev(world, *claims):
    service(world, "owner", claims=list(claims)).remove("units/web.yaml").commit()
    reconciled(world)


def test_resources_that_dev_has_claimed_since_are_kept_and_released_after_the_refusal_is_recorded(deployed):
    claim_in_dev(deployed, "pr-7", "pr-7.queue")
    expire(deployed)
    hook = install_hook(deployed, f"! grep -q {STATE}", "pre-receive")
    removed, diagnostics = codes(down(deployed))
    assert (removed, Code.PUSH_REFUSED in diagnostics, Code.PREVIEW_SHARED in diagnostics) == (False, True, False)
    hook.unlink()
    removed, diagnostics = codes(down(deployed))
    assert (removed, Code.PREVIEW_SHARED in diagnostics, services(deployed)) == (True, True, ["pr-7"])


def test_a_unit_that_shares_only_some_claims_with_dev_is_neither_torn_down_nor_released(deployed):
    claim_in_dev(deployed, "pr-7.queue")
    assert (codes(down(deployed)), services(deployed)) == ((False, [Code.RESOURCE_CLAIMED]), ["pr-7"])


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
    install_hook(deployed, f"grep -q ' 00*0 refs/nyl/pr-7/lease' || exit 0\nrm $0\n{change}")
    assert (codes(down(deployed)), preview_refs(deployed)) == (expected, refs)


def test_the_refs_of_a_removed_preview_are_deleted_unless_they_have_results(deployed):
    commit = deployed.refs()[STATE]
    deployed.git("update-ref", "-d", STATE, cwd=deployed.origin)
    deployed.git(
        "update-ref", "refs/nyl/pr-7/signals/01a1732a-44de-7b8d-90ca-4602a61d3a51", commit, cwd=deployed.origin
    )
    assert (down(deployed), preview_refs(deployed)) == ((False, ()), [])
    restore_run_ref(deployed)
    refs = deployed.refs()
    assert (codes(down(deployed)), deployed.refs()) == ((False, [Code.PREVIEW_SKIPPED]), refs)


def test_down_pushes_nothing_for_an_unknown_name_or_a_state_that_is_no_preview(deployed):
    rewrite(deployed, "pr-7", "\npreview:", "\nother:")
    restore_run_ref(deployed)
    pushes = count_pushes(deployed)
    assert (down(deployed), down(deployed, "pr-8"), pushes()) == ((False, ()), (False, ()), 0)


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


def test_a_deployment_withdraws_a_requested_teardown_only_if_it_declares_the_successor():
    state = snapshot((deleting(REQUESTED, "web", successor="site"), None))
    assert revive(state, {"site"}).desired["web"].deletion.requested is None
    assert revive(state, {"api"}).desired == {}
