"""The generated workflows deploy the same resources as `nyl reconcile` for each environment in stage order.

In each project, the first stage changes something that the second one reads without a reference.
"""

import json

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

STAGES = ("first", "second")
BOTH = {"in": "both"}


def module(value, data=""):
    return f"""
        terraform {{
          backend "local" {{}}
        }}
        variable "release" {{ default = "" }}
        variable "reads" {{ default = false }}
        {data}
        resource "terraform_data" "app" {{ input = {value} }}
        output "value" {{ value = terraform_data.app.input }}
    """


def environments(world, first, second):
    """Declare the stages' `release` values. The second stage selects only the units with the labels `BOTH`."""
    world.environment("first", values={"release": first, "reads": False})
    return world.environment("second", values={"release": second, "reads": True}, unitSelector={"matchLabels": BOTH})


def stack(world, source, **spec):
    tools.tofu()
    backend = {"path": f"{world.tmp}/{{{{ environment.metadata.name }}}}.resource.tfstate"}
    spec |= {"source": source, "backend": backend}
    world.write("units/app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec, BOTH))


def publisher(world, script, labels=BOTH):
    """Declare a unit that publishes the first stage's release."""
    arguments = ["{{ values.release }}", "{{ environment.metadata.name }}"]
    world.unit("publish", script=f'[ "$2" = second ] || {{ {script}; }}', arguments=arguments, labels=labels)


def shared_stage(world, release):
    package = world.tmp / "package"
    publisher(environments(world, release, release), f"printf $1 > {package}", labels={})
    world.write("app/main.tf", module(f'var.reads ? "${{var.release}} with ${{file("{package}")}}" : ""'))
    stack(world, {"path": "app"}, variables={"release": release, "reads": "{{ values.reads | native }}"})


def remote_state(world, release):
    data = f"""data "terraform_remote_state" "first" {{
          count   = var.reads ? 1 : 0
          backend = "local"
          config  = {{ path = "{world.tmp}/first.resource.tfstate" }}
        }}"""
    value = 'join(" with ", concat([var.release], data.terraform_remote_state.first[*].outputs.value))'
    environments(world, release, release).write("app/main.tf", module(value, data))
    stack(world, {"path": "app"}, variables={"release": release, "reads": "{{ values.reads | native }}"})


def fingerprint(world, release):
    package = world.tmp / "package"
    publisher(environments(world, release, "unchanged"), f"printf $1 > {package}")
    script = f'[ "$1" = first ] || cp {package} {world.tmp}/second.resource'
    version = ["sh", "-c", f'[ "$0" = first ] || cat {package}', "{{ environment.metadata.name }}"]
    world.unit("app", script=script, arguments=["{{ environment.metadata.name }}"], fingerprint=version, labels=BOTH)


def unpinned_source(world, release):
    modules = world.tmp / "modules" / world.root.name
    if not modules.exists():
        library = World(modules.parent, remote=False).write("app/main.tf", module('file("release")'))
        library.write("app/release", "none").commit()
    commit = "git -c user.name=Publisher -c user.email=publisher@example.com commit -qam Release"
    publisher(environments(world, release, "unchanged"), f"cd {modules}; printf $1 > app/release; {commit}")
    stack(world, {"path": "app", "repository": {"repoURL": modules.as_uri()}, "revision": "main"})


def resources(world):
    files = {file.name: file.read_text() for file in world.tmp.glob("*.resource")}
    states = {file.name: json.loads(file.read_text()) for file in world.tmp.glob("*.resource.tfstate")}
    return files | {name: state["outputs"]["value"]["value"] for name, state in states.items()}


def reconcile_in_order(world):
    for name in STAGES:
        world.reconcile("-e", name)


def deployed(directory, declare, *, separate):
    world = World(directory)
    world.write("nyl.toml", f"[github]\nstages = {json.dumps(STAGES)}\nseparate_plans = {json.dumps(separate)}\n")
    declare(world, "v1")
    world.nyl("init", "--github")
    reconcile_in_order(world.initialise(*STAGES))
    return world


@pytest.mark.long
@pytest.mark.parametrize(
    ("declare", "separate"),
    [(shared_stage, False), (remote_state, False), (unpinned_source, False), (fingerprint, False), (fingerprint, True)],
)
def test_the_workflows_deploy_what_reconciles_in_stage_order_deploy(tmp_path, declare, separate):
    manual, hosted = (deployed(tmp_path / name, declare, separate=separate) for name in ("manual", "hosted"))
    for world in (manual, hosted):
        declare(world, "v2")
        world.commit(push=world is manual)

    reconcile_in_order(manual)
    with serve_git_host(hosted) as host:
        github = Hosting(host)
        assert github.merge(), github.log

    assert resources(hosted) == resources(manual)
    [second] = (value for name, value in resources(hosted).items() if name.startswith("second"))
    assert second in ("v2", "v2 with v2")
