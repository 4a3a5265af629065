"""Record root modules whose execution keys include the roots in their directories. See test_nested_roots.py."""

from typing import Any

from tests.compatibility.declarations import declare_unit
from tests.compatibility.proxied_states import SERVER, proxied_states, save_states
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

PUBLIC = 'resource "terraform_data" "this" { input = local.release }\n'
_ENV = {"passthrough": ["HTTP_PROXY"]}


def record(world: World, release: str) -> None:
    """Leave a promotion half done."""
    fixture = FIXTURE / release / "nested-roots"
    use_fixed_url(world)
    with proxied_states(world) as server:
        _record_promotion(world)
    save_states(server, fixture)


def write_cluster(world: World, version: str, directory: str = "vpc/eks") -> World:
    """Write the root module that is nested in `vpc`."""
    return world.write(f"{directory}/main.tf", _module(PUBLIC, version))


def _module(resources: str, version: str) -> str:
    return f'terraform {{\n  backend "http" {{}}\n}}\nlocals {{ release = "{version}" }}\n{resources}'


def _record_promotion(world: World) -> None:
    """Promote v1 of `eks` to `production`. Then deploy and attest v2 in `staging`, and hold `vpc` there."""
    labels = {"in": "stages"}
    selector = {"matchLabels": labels}
    world.environment("staging", unitSelector=selector, attestations=["qa"])
    world.environment("production", unitSelector=selector, source={"fromPromotion": {"path": "release"}})
    path = {"from": {"environment": "staging"}, "to": {"environment": "production"}, "evidence": "attested"}
    world.write("release.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", path))
    world.write("vpc/main.tf", _module(f'variable "size" {{}}\n{PUBLIC}', "v1"))
    world.write("vpc/staging.tfvars", "size = 1\n").write("vpc/production.tfvars", "size = 2\n")
    _declare_stage_root(world, "vpc", "vpc", varFiles=["vpc/{{ environment.metadata.name }}.tfvars"])
    _declare_stage_root(world, "eks", "vpc/eks")
    world.unit("routes", labels=labels, dependsOn=[{"unit": "vpc", "rerun": True}])
    write_cluster(world, "v1").initialise("staging", "production")
    deploy_to_staging(world)
    world.nyl("promote", "release")
    world.reconcile("-e", "production")
    write_cluster(world, "v2").commit("Upgrade the cluster")
    deploy_to_staging(world)
    world.nyl("hold", "-e", "staging", "--unit", "vpc", "--reason", "Change freeze")


def deploy_to_staging(world: World) -> dict[str, str]:
    """Reconcile and attest `staging`, and return the units' results."""
    verdicts = world.reconcile("-e", "staging").verdicts("staging")
    world.nyl("attest", "-e", "staging", "--name", "qa", "--result", "pass")
    return verdicts


def _declare_stage_root(world: World, name: str, path: str, **spec: Any) -> None:
    address = f"{SERVER}/{{{{ environment.metadata.name }}}}-{name}"
    spec |= {"source": {"path": path}, "backend": {"address": address}, "env": _ENV}
    declare_unit(world, "OpenTofu", name, spec, "stages")
