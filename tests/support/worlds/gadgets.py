"""A driver package with the kind `Gadget`, installed in a world."""

from tests.driver_package.installed import laid_out_at
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

GROUP = "acme.example/v1"
DRIVER = """
import os
from datetime import timedelta
from pathlib import Path

from nyl.api import Capability, Inputs, RecoveryPolicy, Removed, Succeeded, Verified

with (Path(os.environ["HOME"]).parent / "imported").open("a") as imported:
    imported.write("once ")


class Gadget:
    api_version = "acme.example/v1"
    kind = "Gadget"
    behavior_version = 3
    default_timeout = timedelta(minutes=1)
    reference_fields = ("/values",)
    neutral_fields = ()

    def schema(self):
        return {"type": "object", "properties": {"values": {"type": "object"}, "colour": {"enum": ["red"]}}}

    def capabilities(self, spec):
        return {Capability.TEARDOWN, Capability.VERIFY}

    def recovery(self, spec):
        return RecoveryPolicy.CONVERGE

    def teardown_recovery(self, spec):
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec):
        return Inputs()

    def execute(self, unit, context):
        kept = context.cache / "downloads"
        before = kept.read_text() if kept.exists() else ""
        kept.write_text(before + unit.name)
        return Succeeded({"size": len(before), "last": dict(context.receipt.outputs), "uid": context.receipt.uid or ""})

    def verify(self, unit, context, receipt):
        return Verified(False)

    def teardown(self, unit, context, receipt, order):
        return Removed()


def drivers():
    return [Gadget()]
"""
OUTPUTS = {"size": {"type": "integer"}, "last": {"type": "object"}, "uid": {"type": "string"}}


def install(world: World, text: str = DRIVER, name: str = "acme-gadget") -> World:
    """Installs a package for the calls that follow."""
    site = world.tmp / "site"
    site.mkdir(exist_ok=True)
    module = name.replace("-", "_")
    (site / f"{module}.py").write_text(text)
    laid_out_at(site, name, {GROUP: f"{module}:drivers"})
    world.environ["PYTHONPATH"] = str(site)
    return world


def gadget(world: World, name: str = "gadget", **spec: object) -> World:
    return world.write(f"units/{name}.yaml", resource(GROUP, "Gadget", name, spec={"outputs": OUTPUTS, **spec}))
