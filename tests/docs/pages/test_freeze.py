"""The manual's freeze lets one urgent change pass."""

from tests.support.manual import code_block, run_script
from tests.support.worlds.world import World


def test_the_urgent_change_deploys_only_its_unit(tmp_path):
    world = World(tmp_path)
    world.environment("prod").unit("portal").unit("mailer").initialise("prod").reconcile("-e", "prod")
    world.unit("portal", script=": v2").unit("mailer", script=": v2").forget().commit()
    run_script(code_block("docs/operations/services.md", "nyl freeze"), world.project, world.environ)
    assert world.ran() == ["portal"]
    world.reconcile("-e", "prod")
    assert world.ran() == ["portal", "mailer"]
