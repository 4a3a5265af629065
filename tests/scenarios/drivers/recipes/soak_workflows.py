"""Releases that span several tools. pytest collects this file only for `scripts/soak recipes`."""

import pytest

from tests.scenarios.drivers.recipes.databases import Django
from tests.scenarios.drivers.recipes.recipe import declare
from tests.scenarios.drivers.recipes.servers import PASSWORD, web_server
from tests.scenarios.drivers.recipes.sites import SMOKE_TEST, Ansible
from tests.support.actions.hosting import Hosting
from tests.support.manual import check_listed_files
from tests.support.servers.git_host import serve_git_host
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.worlds.declarations import from_artifact, from_unit, resource

UNITS = "units.gitops.nyl/v1"
MODULE = """
terraform {
  backend "local" {}
}
resource "terraform_data" "server" { input = "%s" }
output "host" { value = terraform_data.server.output }
"""


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host, secrets={"NYL_SECRET_DB_PASSWORD": PASSWORD})


@pytest.fixture
def site(world):
    with Ansible(world) as recipe:
        recipe.start()
        world.environment(values={"url": recipe.enter_context(web_server(recipe.root))})
        yield recipe


def declare_service(world):
    module = {"source": {"path": "infra"}, "backend": {"path": str(world.tmp / "database.tfstate")}}
    module["outputs"] = {"host": {"type": "string"}}
    world.write("units/database.yaml", resource(UNITS, "OpenTofu", "database", module))
    env = {"values": {"PGHOST": from_unit("database", "host")}, "secrets": {"PGPASSWORD": "db-password"}}
    declare(world, "django", env=env)
    declare(world, "ansible", dependsOn=["django"])
    declare(world, "smoke").write("smoke/test_site.py", SMOKE_TEST).write("pyproject.toml", "")
    world.write("nyl.toml", '[github]\nsecrets = ["NYL_SECRET_DB_PASSWORD"]\n')


def release_on_new_server(world, database, site, version):
    database.start()
    world.write("infra/main.tf", MODULE % database.host)
    database.write(version)
    site.write(version)


def deploy_first_version(world):
    world.nyl("init", "--github")
    check_listed_files(world.initialise().reconcile().stdout)
    return world.git("rev-parse", "HEAD")


def count_smoke_tests(world):
    return (world.tmp / "http.log").read_text().count("GET / ")


def test_one_merge_migrates_deploys_and_tests_and_a_rollback_keeps_the_schema(world, github, site):
    page = site.root / "index.html"
    declare_service(world)
    with Django(world) as old, Django(world) as new:
        release_on_new_server(world, old, site, 1)
        good = deploy_first_version(world)

        release_on_new_server(world, new, site, 2)
        assert github.propose(), github.log
        assert github.merge(), github.log
        assert "release2" in new.live()
        assert "release2" not in old.live()
        assert (page.read_text(), count_smoke_tests(world)) == ("release2\n", 2)

        form = {"operation": "deploy", "environment": "dev", "revision": good, "reason": "Test"}
        assert github.dispatch("nyl-operate", **form), github.log
        assert "release2" in new.live()
        assert (page.read_text(), count_smoke_tests(world)) == ("release1\n", 3)


def test_a_new_image_reaches_a_command_with_a_plan_in_one_merge(world, github):
    registry = image_registry()
    github.machine = buildah_environment()
    world.environ |= github.machine
    image = {
        "context": {"path": "web"},
        "repository": f"{registry.address}/web",
        "builder": {"tool": "buildah"},
        "env": {"passthrough": sorted(github.machine)},
    }
    world.environment().write("units/web.yaml", resource(UNITS, "OciImage", "web", image))
    world.write("web/Dockerfile", "FROM scratch\nCOPY main /\n").write("web/main", "one")
    live = world.tmp / "live"
    env = {"values": {"DIGEST": from_artifact("web", "image", "/digest")}}
    world.unit("deploy", script=f'printf "$DIGEST" > {live}', plan='echo "Deploy $DIGEST"', env=env)
    deploy_first_version(world)

    world.write("web/main", "two")
    assert github.propose(), github.log
    assert github.merge(), github.log
    assert registry.files("web", live.read_text()) == {"main": b"two"}
