"""Deploy a hotfix of `web` to staging."""

REFS = ["main", "hotfix"]


def release(world, version):
    script = f"echo {version} > {world.tmp}/live-$1"
    return world.unit("web", script=script, arguments=["{{ environment.metadata.name }}"], idempotent=True)


def live(world):
    return (world.tmp / "live-staging").read_text().strip()


def deploy_hotfix(world, environment="staging"):
    world.git("checkout", "-b", "hotfix")
    hotfix = release(world, "fixed").commit(branch="hotfix")
    world.git("checkout", "main")
    world.reconcile("-e", environment, "--source", hotfix)
    return hotfix
