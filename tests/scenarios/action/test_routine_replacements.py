"""A release replaces a listed type without a digest, with OpenTofu and the generated workflows."""

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import stacks
from tests.support.worlds.declarations import from_unit

pytestmark = pytest.mark.tools

MODULE = """
terraform {
  backend "local" {}
}
variable "image" {}
resource "terraform_data" "task" { triggers_replace = var.image }
"""


@pytest.mark.long
def test_a_stop_suggests_the_field_and_the_pull_request_that_adds_it_shows_the_replacement(world):
    tools.tofu()
    variables = {"image": from_unit("build", "image")}
    world.environment().unit("build", writes={"image": "app:1"}).write("stacks/a/main.tf", MODULE)
    stacks.stack(world, "service", variables=variables).nyl("init", "--github")
    world.initialise().reconcile()
    with serve_git_host(world) as host:
        github = Hosting(host)

        def merge():
            """Return whether the deployment passed, and the comments of the plan and the result."""
            assert github.propose(), github.log
            plan = github.api.comments[-1].body
            return github.merge(), plan, github.api.comments[-1].body

        world.unit("build", writes={"image": "app:2"})
        passed, _, result = merge()
        assert (passed, "`routineReplacements: [terraform_data]`" in result) == (False, True)

        stacks.stack(world, "service", variables=variables, routineReplacements=["terraform_data"])
        passed, plan, _ = merge()
        assert (passed, "NYL-ROUTINE-REPLACEMENTS-ADDED" in plan, "1 planned destruction" in plan) == (True,) * 3

        before = stacks.resource_ids(world)
        world.unit("build", writes={"image": "app:3"})
        passed, plan, result = merge()
        assert (passed, "CAUTION" in plan + result, stacks.resource_ids(world) == before) == (True, False, False)
