"""A shop that builds its images in dev and promotes them to prod. A `Layout` describes its resources at one commit."""

import re
import shutil
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from tests.support.worlds.copies import Build, copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.policies import bucket, policy
from tests.support.worlds.world import World

PROD = ("-e", "prod")


@dataclass(frozen=True)
class Layout:
    """Each service has a unit that builds its image in dev, and one that deploys it in the later stages."""

    services: tuple[str, ...] = ("api",)
    builder: str = "{}-image"
    output: str = "image"
    value: str = "{}"
    """`{}` stands for the service, here and in `builder`."""
    extras: tuple[str, ...] = ()
    """More outputs of each builder that are promoted and deployed."""
    unread: tuple[str, ...] = ()
    """Outputs that are promoted, but that no unit reads."""
    unpromoted: tuple[str, ...] = ()
    sensitive: tuple[str, ...] = ()
    """These outputs are not promoted either."""
    path: str | None = "release"
    """Without a path, prod follows the branch and has the image's name in its spec."""
    promotes_commit: bool = True
    stage: str | None = None
    """An environment between dev and prod."""
    evidence: str = "published"
    soak_time: str | None = None
    attestation: str | None = None
    unit_attestation: str | None = None
    variable: str | None = None
    """The name of one of the environments' `values`."""
    second_path: str | None = None
    """It promotes only the value `setting`, which is constant unless `changes_setting`."""
    changes_setting: bool = False
    secret: str | None = None
    has_bucket: bool = False
    policy: str | None = None
    denied: str = "v0"
    """The policy denies a bucket whose setting matches this pattern."""


def declare(world: World, layout: Layout, version: str) -> World:
    """Replace the project's resources. The images and the deployed code have the `version`, such as `v1`."""
    for directory in ("environments", "paths", "policies", "scripts", "units"):
        shutil.rmtree(world.project / directory, ignore_errors=True)
    _declare_stages(world, layout)
    for service in layout.services:
        _declare_service(world, layout, service, version)
    if layout.second_path:
        setting = version if layout.changes_setting else "constant"
        world.unit("settings", labels={"in": "dev"}, writes={"setting": setting})
        values = {"setting": {"select": {"unit": "settings", "output": "setting"}}}
        _declare_path(world, layout.second_path, "dev", "prod", values=values)
    if layout.has_bucket:
        bucket(world, version, labels={"in": "live"})
    if layout.policy:
        policy(world, layout.policy, command=f"""! grep -Eq '"acl":."value":"{layout.denied}"' "$NYL_PLAN" """)
    for name in [name for name in world.environ if name.startswith("NYL_SECRET_")]:
        del world.environ[name]
    if layout.secret:
        world.environ[f"NYL_SECRET_{layout.secret.upper()}"] = "correct-horse"
    return world


def _declare_stages(world: World, layout: Layout) -> None:
    values = {layout.variable: "large"} if layout.variable else {}
    attestations = [layout.attestation] if layout.attestation else []
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}}, attestations=attestations)
    live = {"unitSelector": {"matchLabels": {"in": "live"}}, "values": values}
    selectors = {name: {"select": selector} for name, selector in _selectors(layout).items()}
    selectors |= {name: {"select": {"unit": layout.builder.format("api"), "output": name}} for name in layout.unread}
    if layout.stage:
        path = f"to-{layout.stage}"
        world.environment(layout.stage, source={"fromPromotion": {"path": path}}, **live)
        _declare_path(world, path, "dev", layout.stage, values=selectors)
        selectors = {
            name: {"select": {"unit": service, "input": f"/values/{name}"}}
            for service in layout.services
            for name in _selectors(layout, service)
        }
    if layout.path and layout.promotes_commit:
        live["source"] = {"fromPromotion": {"path": layout.path}}
    world.environment("prod", **live)
    if layout.path:
        rules = {"evidence": layout.evidence} | ({"requiredSoakTime": layout.soak_time} if layout.soak_time else {})
        _declare_path(world, layout.path, layout.stage or "dev", "prod", values=selectors, **rules)


def _selectors(layout: Layout, *services: str) -> dict[str, dict[str, str]]:
    """Return the selectors of some services, or of all, by the value's name."""
    selectors = {}
    for service in services or layout.services:
        unit = layout.builder.format(service)
        selectors[layout.value.format(service)] = {"unit": unit, "output": layout.output}
        selectors |= {f"{service}-{extra}": {"unit": unit, "output": extra} for extra in layout.extras}
    return selectors


def _declare_path(world: World, name: str, source: str, target: str, **spec: Any) -> None:
    spec = {"from": {"environment": source}, "to": {"environment": target}} | spec
    world.write(f"paths/{name}.yaml", resource("gitops.nyl/v1", "PromotionPath", name, spec))


def _declare_service(world: World, layout: Layout, service: str, version: str) -> None:
    outputs = (layout.output, *layout.extras, *layout.unread, *layout.unpromoted, *layout.sensitive)
    writes = {name: f"{service}-{name}:{version}" for name in outputs}
    world.unit(
        layout.builder.format(service),
        labels={"in": "dev"},
        writes=writes,
        outputs={name: {"type": "string", "sensitive": name in layout.sensitive} for name in writes},
        attestations=[{"name": layout.unit_attestation, "from": "external"}] if layout.unit_attestation else [],
    )
    values: dict[str, Any] = {"code": version}
    path = {} if layout.stage else {"path": layout.path}  # Each stage has a path with another name.
    for name in _selectors(layout, service):
        values[name] = {"fromPromotion": {**path, "value": name}} if layout.path else f"{name}:{version}"
    if layout.second_path:
        values["setting"] = {"fromPromotion": {"path": layout.second_path, "value": "setting"}}
    if layout.variable:
        values["size"] = f"{{{{ values.{layout.variable} }}}}"
    env = {"secrets": {"PASSWORD": layout.secret}} if layout.secret else {}
    script = f'cp "$NYL_INPUTS" "${{HOME%/*}}/{service}-$NYL_ENVIRONMENT"'
    world.unit(service, labels={"in": "live"}, script=script, values=values, env=env, idempotent=True)


def build(world: World, layout: Layout) -> None:
    """Deploy HEAD to dev, and record the passes of its attestations."""
    world.reconcile()
    passes = ("attest", "-e", "dev", "--result", "pass", "--expect-revision", "HEAD")
    if layout.attestation:
        world.nyl(*passes, "--name", layout.attestation)
    if layout.unit_attestation:
        world.nyl(*passes, "--name", layout.unit_attestation, "--unit", layout.builder.format("api"))


def ship(world: World, layout: Layout) -> None:
    """Promote dev's version through all stages, and deploy it."""
    if layout.stage:
        world.nyl("promote", f"to-{layout.stage}")
        world.reconcile("-e", layout.stage)
    if layout.path:
        waiver = ("--evidence", "published", "--reason", "No time") if layout.soak_time else ()
        world.nyl("promote", layout.path, *waiver)
    if layout.second_path and (layout.changes_setting or not _has_record(world, layout.second_path)):
        world.nyl("promote", layout.second_path)
    world.reconcile(*PROD)


def _has_record(world: World, path: str) -> bool:
    return bool(world.git("ls-tree", "nyl/prod/desired", f"desired/promotions/{path}.yaml", cwd=world.origin))


def live(world: World, layout: Layout) -> str:
    """Return the versions of the code and values that the layout's services run in prod, such as `v1` or `v1 v2`."""
    inputs = "".join((world.tmp / f"{service}-prod").read_text() for service in layout.services)
    return " ".join(sorted(set(re.findall(r'[":](v\d)"', inputs))))


def before_second_release(directory: Path, layout: Layout) -> World:
    """Return a world in which prod runs `v1` (HEAD^), and dev has built `v2` (HEAD)."""
    if layout.has_bucket:  # Its spec has the location of its state, so the world cannot be copied.
        return _builder(layout)(World(directory))
    return declare(copied(directory, _builder(layout)), layout, "v2")


@cache
def _builder(layout: Layout) -> Build:
    def run(world: World) -> World:
        declare(world, layout, "v1").initialise(*filter(None, ("dev", layout.stage, "prod")))
        build(world, layout)
        ship(world, layout)
        declare(world, layout, "v2").commit("v2")
        build(world, layout)
        return world

    run.__qualname__ = f"layout{_builder.cache_info().currsize}"  # `copied` names a directory after it.
    return run
