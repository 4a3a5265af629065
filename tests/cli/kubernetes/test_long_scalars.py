"""A hexadecimal scalar of more than 64 bits stays a string on every route into a rendered tree."""

import pytest

from tests.support.kubernetes.adoption import adopt, application, rendered
from tests.support.tools import tool
from tests.support.worlds.world import World

WALLET = "0x52908400098527886E0F7030069857D2E4169EE7"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  wallet: %s\n"


@pytest.mark.tools
def test_a_wallet_address_survives_plain_manifests_kustomize_and_helm(world: World) -> None:
    tool("helm")
    tool("kustomize")
    world.write("plain/a.yaml", CONFIG_MAP % WALLET).write("kustomized/a.yaml", CONFIG_MAP % WALLET)
    world.write("kustomized/kustomization.yaml", "resources: [a.yaml]\n")
    world.write("chart/Chart.yaml", "{apiVersion: v2, name: web, version: 1.0.0}")
    world.write("chart/templates/a.yaml", CONFIG_MAP % "{{ .Values.wallet }}").commit()
    sources = {name: {"path": name} for name in ("plain", "kustomized")}
    sources["chart"] = {"path": "chart", "helm": {"values": f"wallet: {WALLET}"}}
    adopt(world, [application(world, name, source) for name, source in sources.items()])
    (release,) = world.root.glob("applications/*/chart.yaml")
    assert f'"{WALLET}"' in release.read_text()
    release.write_text(release.read_text().replace(f'"{WALLET}"', WALLET))  # as a person would write it
    tree = rendered(world)
    wallets = {name: tree[name][1][0]["data"]["wallet"] for name in sources}
    assert wallets == dict.fromkeys(sources, WALLET)
