"""Each environment can have its own secrets."""

import base64

import pytest

from tests.support.kubernetes.charts import chart_files
from tests.support.servers.chart_server import chart_server
from tests.support.tools import tool
from tests.support.worlds.declarations import resource
from tests.support.worlds.previews import NAME, down, service, template, up
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.trees import WEB

TOKEN = {"secrets": {"TOKEN": "token"}}
LOG = 'echo "$TOKEN" >> "${HOME%/*}/ran.log"'


def test_command_runs_once_per_environment_and_receives_its_name(world):
    world.write("nyl.toml", f'[secrets]\nprovider = "command"\ncommand = ["./get.sh", "{NAME}", "{{{{.Go}}}}"]\n')
    world.write("get.sh", '#!/bin/sh\necho "$1" >> ../calls\necho "token=$NYL_ENVIRONMENT-$2"\n')
    world.environment("dev").environment("prod").unit("a", script=LOG, env=TOKEN).unit("b", env=TOKEN)
    world.initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod", environ={"NYL_ENVIRONMENT": "other"})
    assert set(world.ran()) == {"a", "b", "dev-{{.Go}}", "prod-{{.Go}}"}
    assert (world.tmp / "calls").read_text().split() == ["dev", "prod"]


def test_preview_and_its_teardown_use_the_file_of_the_template(world):
    world.write("nyl.toml", f'[secrets]\nprovider = "file"\nfile = "../{NAME}.env"\n')
    world.write("../review.env", "token=for-reviews\n")
    service(template(world.environment()), script=LOG, teardown=LOG, env=TOKEN).commit()
    up(world)
    down(world)
    assert world.ran() == ["web", "for-reviews", "for-reviews"]


@pytest.mark.parametrize(
    "settings",
    [
        'provider = "sops"\nfile = "{{ environment.name }}.yaml"',
        'provider = "file"\nfile = "${NYL_ENVIRONMENT}.env"',
        'provider = "command"\ncommand = ["get", "{{ values.stage }}"]',
    ],
)
def test_unknown_placeholder_is_an_error(world, settings):
    world.environment().write("nyl.toml", f"[secrets]\n{settings}\n")
    (error,) = world.report("validate", exits=1).diagnostics
    assert "unknown placeholder" in error["message"]
    assert NAME in error["fix"]


def test_chart_is_downloaded_with_the_secrets_of_the_unit_or_of_the_named_environment(tmp_path):
    tool("helm")
    world = PublicationWorld(tmp_path).write("../dev.env", "user=reader\nkey=for-charts\n")
    with chart_server(tmp_path) as server:
        server.add_chart("web", "1.2.3", chart_files("web"))
        server.authorization = f"Basic {base64.b64encode(b'reader:for-charts').decode()}"
        world.environ |= server.environ
        login = f'[helm.repositories."{server.url}"]\nusername_secret = "user"\npassword_secret = "key"\n'
        world.write("nyl.toml", f'[secrets]\nprovider = "file"\nfile = "../{NAME}.env"\n{login}')
        spec = {"chart": {"repository": server.url, "name": "web", "version": "1.2.3"}}
        world.write(WEB, f"{(world.project / WEB).read_text()}---\n{resource('k8s.nyl/v1', 'HelmChart', 'web', spec)}")
        world.bind("").initialise().reconcile()
        render = ("render", "--target", "prod", WEB)
        assert "NYL_ENVIRONMENT" in world.remove(".nyl").nyl(*render, exits=1).stderr
        world.nyl(*render, environ={"NYL_ENVIRONMENT": "dev"})
