"""Units that record their version in each stage of a pipeline."""

PROMOTED = {"fromPromotion": {"path": "release"}}


def release(world, name, version, **spec):
    script = f"echo {version} > {world.tmp}/{name}-$1"
    return world.unit(name, script=script, arguments=["{{ environment.metadata.name }}"], idempotent=True, **spec)
