"""A rollback whose test fails too, as when a third party is down. See docs/operations/rollback.md."""

from tests.support.worlds.world import World


def test_a_rollback_that_restored_every_unit_has_finished(world: World) -> None:
    result, summary = world.tmp / "result.json", world.tmp / "summary.md"
    result.write_text('{"ok": "pass"}')
    test = {"script": f"cp {result} $NYL_ATTESTATIONS", "attestations": [{"name": "ok"}]}
    world.environment().unit("app", idempotent=True)
    world.unit("smoke", idempotent=True, dependsOn=[{"unit": "app", "rerun": True}], **test).initialise().reconcile()
    result.write_text('{"ok": "fail"}')
    world.unit("app", script="echo v2", idempotent=True).commit()
    world.reconcile(exits=3)

    rollback = world.nyl("rollback", "-e", "dev", "--yes", f"--report=markdown:{summary}", exits=3)
    status = world.nyl("status", "-e", "dev", exits=(2, 3))

    for text in (rollback.stdout + rollback.stderr, status.stdout + status.stderr, summary.read_text()):
        assert "--unit smoke --source" in text
        assert "has not finished" not in text
        assert "nyl rollback" not in text
