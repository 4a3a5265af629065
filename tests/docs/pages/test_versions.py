"""The manual's table of versions is what a terminal shows."""

from tests.support.manual import code_block, run_script, shows, transcript_steps
from tests.support.worlds.world import World


def test_production_is_behind_with_one_service(tmp_path):
    def mailer(tag):
        return world.unit("mailer", idempotent=True, env={"values": {"IMAGE": f"example.com/mailer:{tag}"}})

    world = World(tmp_path).environment("staging").environment("prod").unit("network")
    mailer("1.0").commit("Open the shop")
    world.initialise("staging", "prod").reconcile("-e", "staging", "-e", "prod")
    mailer("1.1").commit("Add new templates")
    world.reconcile("-e", "staging")
    [step] = transcript_steps(code_block("docs/operations/services.md", "$ nyl get versions"))
    output = run_script(step.script, world.project, world.environ)
    assert shows(step, output), output
