"""Record root modules whose execution keys include the roots in their directories. See test_nested_roots.py."""

from typing import Any

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.proxied_states import SERVER, backend, proxied_states, save_states
from tests.compatibility.recording import posted_comment
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.actions.events import pull_request
from tests.support.servers.github_bodies import Pull
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

PUBLIC = 'resource "terraform_data" "this" { input = local.release }\n'
SENSITIVE = 'resource "terraform_data" "this" { input = sensitive("password-${local.release}") }\n'
VARYING = 'variable "session" {}\nresource "terraform_data" "this" { input = [local.release, var.session] }\n'
DELETED = 'resource "terraform_data" "this" { count = local.release == "v1" ? 1 : 0 }\n'
REPLACED = 'resource "terraform_data" "this" { triggers_replace = local.release }\n'
REPLACED_SENSITIVE = 'resource "terraform_data" "this" { triggers_replace = sensitive("password-${local.release}") }\n'

MODULES = {
    "planned": {"public": PUBLIC, "sensitive": SENSITIVE},
    "waiting": {"varying": VARYING},
    "merged": {"deleted": DELETED, "replaced": REPLACED, "replaced-sensitive": REPLACED_SENSITIVE},
}
"""The outer roots that have a pending change, by environment and unit."""
_ENV = {"passthrough": ["HTTP_PROXY"]}


def record(world: World, release: str) -> None:
    """Leave a promotion and a pull request half done."""
    fixture = FIXTURE / release / "nested-roots"
    use_fixed_url(world)
    with proxied_states(world) as server:
        _record_promotion(world)
        _record_reviews(world, release)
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


def _record_reviews(world: World, release: str) -> None:
    """Deploy v1 of the `MODULES`, and merge v2. Only `waiting` is reconciled afterwards, and stops."""
    fixture = FIXTURE / release / "nested-roots"
    world.environ["TF_VAR_session"] = "plan"
    _declare_reviewed_roots(world, "v1").initialise(*MODULES)
    for environment, modules in MODULES.items():
        approvals = [] if environment == "merged" else [f"--approve={name}" for name in modules]
        world.reconcile("-e", environment, *approvals)
    base = world.git("rev-parse", "HEAD")
    head = _declare_reviewed_roots(world, "v2").commit("Release v2", push=False)
    event = pull_request(head, head=head, base=base)
    comment = posted_comment(world, event, Pull(head_sha=head), environment="merged", comment_key="plan")
    (fixture / "comment.md").write_text(comment)
    world.git("push", "-q", "origin", "HEAD:main")
    for environment in ("planned", "waiting"):
        (fixture / f"{environment}.json").write_text(world.plan("-e", environment).stdout)
    options = ("-e", "waiting", "--plan", fixture / "waiting.json", "--approve", "varying")
    stopped = world.reconcile(*options, environ={"TF_VAR_session": "apply"}, exits=2)
    (fixture / "outline.txt").write_text(stopped.unit("varying", "waiting")["outlineDigest"] + "\n")


def _declare_reviewed_roots(world: World, version: str) -> World:
    for environment, modules in MODULES.items():
        declare_environment(world, environment)
        for name, resources in modules.items():
            world.write(f"{name}/main.tf", f'{backend(name)}locals {{ release = "{version}" }}\n{resources}')
            world.write(f"{name}/inner/main.tf", backend(f"{name}-inner"))
            world.write(f"{name}/{environment}.tfvars", "").write(f"{name}/other.tfvars", "")
            spec = {
                "source": {"path": name},
                "varFiles": [f"{name}/{environment}.tfvars"],
                "env": {"passthrough": ["HTTP_PROXY", "TF_VAR_session"]},
            }
            approval = {} if environment == "merged" else {"approval": "manual"}
            declare_unit(world, "OpenTofu", name, spec | approval, environment)
    return world
