"""During a rollback or a hotfix, no command advises a plain reconcile without saying what it would replace."""

import re
from collections.abc import Iterator

import pytest

from tests.support.worlds.pipeline import PATH, declare_path, promote
from tests.support.worlds.world import World

COMMANDS = (
    "status --report html:{report}",
    "verify",
    "status -o json --report markdown:{report}",
    "plan --report markdown:{report}",
    "plan --source {chosen}",
    "reconcile --source {chosen} --report markdown:{report}",
    "get units",
    "get output late/url",
    "get output app/url -o json",
    "get output app/url --allow-stale",
    "history",
    "attest --unit app --name load --result pass",
    "attest --unit late --name load --result pass",
    "attest --name load --result pass",
    "attest --name qa --result pass --expect-revision main",
    "hold --unit late --reason test",
    "hold --unit app --reason test",
    "status",
    "resume --unit app",
    "force-unlock --unit app 1",
    "recover",
    "recover --unit app --retry --reason test",
    "state forget --unit app",
    "state check",
    "lease show",
    "teardown --unit late --reason test",
    "teardown --unit app --reason test",
    "status",
)
_PLAIN_RECONCILE = re.compile(r"nyl reconcile -e staging(?![^`<]*--source)")
_WITHIN_ADVICE = re.compile(r'\n\n```sh\n|\n *"warnings": \[\n')
"""The newlines between a command and its caution, in a Markdown approval and in a promotion's JSON."""
_CAUTION = re.compile(
    "stops at the rollback|reconcile stops at or replaces commit|a fix or a revert, then run"
    "|to deploy the version that was rolled back"
)


def release(world: World, version: str, *, fails: bool = False) -> World:
    script = f"exit 1 # {version}" if fails else ""
    spec = {"verify": "exit 2", "teardown": "true"}
    return world.unit("app", labels={"in": "staging"}, script=script, writes={"url": version}, **spec)


def deploy_v2(world: World, *, is_promoted: bool, fails: bool) -> str:
    """Deploy v2 to staging, and return the commit of v1, whose `app` fails if `fails` is set."""
    staging = {"attestations": ["qa"], "allowUnprotectedSource": True}
    if is_promoted:
        staging["source"] = {"fromPromotion": {"path": PATH}}
        declare_path(world)
    world.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}, **staging)
    world.environment(unitSelector={"matchLabels": {"in": "dev"}})
    world.unit("build", labels={"in": "dev"}, writes={"image": "app"})
    release(world, "v1", fails=fails).initialise("dev", "staging")
    v1 = world.git("rev-parse", "HEAD")
    if is_promoted:
        promote_head(world)
    release(world, "v2").unit("added", labels={"in": "staging"}, teardown="true").commit()
    if is_promoted:
        promote_head(world)
    world.reconcile("-e", "staging")
    return v1


def promote_head(world: World) -> None:
    world.reconcile()
    promote(world)


def commit_hotfix(world: World, *, fails: bool) -> str:
    world.git("checkout", "-b", "hotfix")
    commit = release(world, "v2.1", fails=fails).commit(branch="hotfix")
    world.git("checkout", "main")
    return commit


def plain_reconciles(world: World, chosen: str) -> Iterator[str]:
    """Run every command, and yield the lines of its output and report file that advise a plain reconcile."""
    world.unit("late", labels={"in": "staging"}, approval="manual", writes={"url": "late"}).commit()
    report = world.tmp / "report"
    for command in COMMANDS:
        report.write_text("")
        result = world.nyl(*command.format(chosen=chosen, report=report).split(), "-e", "staging", exits=None)
        text = result.stdout + result.stderr + report.read_text()
        assert not re.search("NYL-USAGE|NYL-INTERNAL", text), text
        text = _WITHIN_ADVICE.sub(" ", text)
        yield from (f"nyl {command}: {line}" for line in text.splitlines() if _PLAIN_RECONCILE.search(line))


@pytest.mark.long
@pytest.mark.parametrize("variant", ["deployed", "failed", "promoted"])
@pytest.mark.parametrize("situation", ["rollback", "hotfix"])
def test_every_plain_reconcile_has_a_caution(world: World, situation: str, variant: str) -> None:
    fails = variant == "failed"
    chosen = deploy_v2(world, is_promoted=variant == "promoted", fails=fails)
    if situation == "hotfix":
        chosen = commit_hotfix(world, fails=fails)
    world.reconcile("-e", "staging", "--source", chosen, exits=3 if fails else (0, 2))

    advice = list(plain_reconciles(world, chosen))

    assert advice
    assert [line for line in advice if not _CAUTION.search(line)] == []


@pytest.mark.long
def test_every_reconcile_of_a_promoted_rollback_has_no_destroy(world: World) -> None:
    v1 = deploy_v2(world, is_promoted=True, fails=True)
    promote(world, "--revision", v1, "--reason", "rollback")
    world.reconcile("-e", "staging", "--no-destroy", exits=3)

    advice = list(plain_reconciles(world, v1))

    assert advice
    assert [line for line in advice if "--no-destroy" not in line] == []


@pytest.mark.long
def test_status_warns_that_a_new_promotion_replaces_the_hotfix(world: World) -> None:
    deploy_v2(world, is_promoted=True, fails=False)
    world.reconcile("-e", "staging", "--source", commit_hotfix(world, fails=False))
    release(world, "v3").commit()
    promote_head(world)

    assert "a plain reconcile stops at or replaces commit" in world.nyl("status", "-e", "staging", exits=2).stdout
