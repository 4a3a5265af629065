"""Tools work behind a proxy, with a private certificate authority, and through the shims of mise and asdf."""

import subprocess
import sys
from urllib.parse import urlsplit

import pytest

from nyl.project.config import NEW_PROJECT
from tests.support import tools
from tests.support.environment import SYSTEM_PATH
from tests.support.kubernetes.charts import packed
from tests.support.kubernetes.project import RELEASE
from tests.support.process.asdf import install_asdf
from tests.support.servers.chart_server import chart_server
from tests.support.servers.proxy import PASSWORD, PROXIED_HOST, proxy_to
from tests.support.worlds.declarations import resource
from tests.support.worlds.policies import bucket, deployed_acl, policy
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.trees import WEB

pytestmark = pytest.mark.long

SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {from: chart}\n"
NEEDS_PROXY = 'test -n "${HTTPS_PROXY-}"'


@pytest.fixture
def network(tmp_path):
    with chart_server(tmp_path) as server, proxy_to(urlsplit(server.url).port) as proxy:
        server.url = f"https://{PROXIED_HOST}:{proxy.server_port}"  # a direct connection would not reach the server
        yield server, proxy


def publishing(tmp_path, chart, **options):
    release = RELEASE.partition("---")[0] + "---\n" + resource("k8s.nyl/v1", "HelmChart", "web", {"chart": chart})
    tools.tool("helm")
    tools.tofu()
    return bucket(PublicationWorld(tmp_path, **options).bind("").write(WEB, release), "private")


def test_a_module_a_chart_and_a_script_use_the_proxy_and_the_authority(tmp_path, network):
    server, proxy = network
    server.add_chart("web", "1.0.0", {"templates/settings.yaml": SETTINGS})
    server.files |= {"/module.tgz": packed("module", {"main.tf": ""}), "/file": b"text"}
    world = publishing(tmp_path, {"repository": server.url, "name": "web", "version": "1.0.0"})
    world.write("bucket/remote.tf", f'module "remote" {{ source = "{server.url}/module.tgz//module" }}')
    download = f"""{sys.executable} -c 'import urllib.request as r; r.urlopen("{server.url}/file")'"""
    world.unit("script", script=f"env; {download}", env={"values": {"A": "a"}})
    world.write("nyl.toml", NEW_PROJECT).initialise()
    world.environ |= {"HTTPS_PROXY": proxy.url, "SSL_CERT_FILE": str(server.ca), "NPM_TOKEN": "withheld"}

    result = world.nyl("reconcile", "-e", "dev", "--progress", "plain")

    assert {"/module.tgz", "/web-1.0.0.tgz", "/file"} <= set(server.requests)
    assert PASSWORD not in result.stdout + result.stderr
    assert "HTTPS_PROXY=http://***@127.0.0.1" in result.stderr
    assert "NPM_TOKEN" not in result.stderr
    assert "chart" in world.published()
    assert PASSWORD not in world.git("log", "--all", "-p", cwd=world.origin)


def test_the_setting_reaches_older_commits_and_runs_no_unit_again(world):
    world.environment().unit("once", fingerprint='echo "${LC_ALL-}"').initialise().reconcile()
    old = world.unit("app", script=NEEDS_PROXY, idempotent=True, verify=NEEDS_PROXY, teardown=NEEDS_PROXY).commit()
    world.forget().environ |= {"HTTPS_PROXY": "http://127.0.0.1:9", "LC_ALL": "C"}
    (fix,) = (each["fix"] for each in world.reconcile(exits=3).diagnostics if each["code"] == "NYL-VARIABLE-WITHHELD")
    _, setting, _, section, _ = fix.split("`")

    world.write("nyl.toml", f"{section}\n{setting}\n").environment(source={"revision": old}).commit()
    world.reconcile()
    world.nyl("verify", "-e", "dev", "--unit", "app")
    world.environment().remove("units/app.yaml").commit()

    assert world.reconcile("--allow-teardown").verdicts() == {"app": "removed", "once": "current"}
    assert world.ran() == ["app", "app"]


def test_a_failed_fingerprint_names_the_setting_that_fingerprints_and_policies_follow(world):
    tools.tofu()
    policy(bucket(world.environment(), "private"), command=NEEDS_PROXY).unit(
        "app", fingerprint=NEEDS_PROXY
    ).initialise()
    world.environ["HTTPS_PROXY"] = "http://127.0.0.1:9"
    assert "`[runner]` in nyl.toml" in world.reconcile(exits=None).stdout

    world.write("nyl.toml", NEW_PROJECT).commit()
    world.reconcile()
    assert deployed_acl(world) == "private"


def test_mise_shims_follow_a_configuration_above_the_project(tmp_path):
    mise = tools.tool("mise")
    world = publishing(tmp_path, {"name": "./charts/web"}, folder="deploy")
    world.write("charts/web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")
    world.write("charts/web/templates/settings.yaml", SETTINGS)
    policy(world, command="helm version").unit("script", script="helm version", fingerprint="helm version")
    world.write("../mise.toml", '[tools]\nopentofu = "1.0.0"\nhelm = "1.0.0"\n')
    home = world.environ["HOME"]
    world.write(f"{home}/.config/mise/config.toml", "[settings]\noffline = true\n").initialise()
    subprocess.run([mise, "trust"], cwd=world.root, env=world.environ, check=True)
    for name, program in {"opentofu": "tofu", "helm": "helm"}.items():
        (tmp_path / name / "bin").mkdir(parents=True)
        (tmp_path / name / "bin" / program).symlink_to(tools.tool(program))
        subprocess.run([mise, "link", f"{name}@1.0.0", tmp_path / name], cwd=world.root, env=world.environ, check=True)
    world.environ["PATH"] = f"{home}/.local/share/mise/shims:{SYSTEM_PATH}"

    world.reconcile()

    assert deployed_acl(world) == "private"
    assert "chart" in world.published()
    assert "script" in world.ran()


@pytest.mark.parametrize("directory", ["system", "elsewhere"], ids=["no version", "no asdf"])
def test_plain_manifests_render_although_asdfs_shims_fail(tmp_path, directory):
    install_asdf(tmp_path, directory)
    world = PublicationWorld(tmp_path).bind("").write(WEB, RELEASE.partition("---")[0] + "---\n" + SETTINGS)
    world.environ["PATH"] = f"{tmp_path}/shims:{tmp_path}/system:{SYSTEM_PATH}"

    assert set(world.initialise().reconcile().verdicts().values()) == {"executed"}
