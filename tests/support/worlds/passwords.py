"""A project in which `db` sets a password from a SOPS file, and `web` logs in with it."""

import shlex

from tests.support.worlds.sops import encrypt, set_secret, use_sops
from tests.support.worlds.world import World

FILE = "secrets.yaml"
ROTATED = "NYL-SECRET-ROTATED"
USES_PASSWORD = {"env": {"secrets": {"PASSWORD": "password"}}, "idempotent": True}
STORED = '"${HOME%/*}/password"'


def project(directory):
    world = World(directory).environment(protectedRefs=["main", "hotfix"])
    encrypt(world, FILE, "password: old-password\n")
    return web(db(use_sops(world, FILE)))


def manual(world):
    return world.write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{FILE}"\nredeploy = false\n')


def db(world, **spec):
    return world.unit("db", script=f'echo "$PASSWORD" > {STORED}', **USES_PASSWORD | spec)


def web(world, version=1, **spec):
    script = f'test ! -e "${{HOME%/*}}/outage" && grep -qx "$PASSWORD" {STORED} && echo {version} > "${{HOME%/*}}/web"'
    return world.unit("web", script=script, dependsOn=["db"], **USES_PASSWORD | spec)


def live(world):
    """Return the database's password, and the version of `web` that last logged in."""
    return (world.tmp / "password").read_text().strip(), int((world.tmp / "web").read_text())


def rotate(world):
    set_secret(world, FILE, "password", "new-password")
    world.forget().commit()


def reencrypt(world):
    """Commit the first password with a new version, as `sops -d -i` and `sops -e -i` do."""
    encrypt(world, FILE, "password: old-password\n")
    world.forget().commit()


def paste_fix(world, result):
    """Run the commands of a report's warning about the rotation."""
    (fix,) = (each["fix"] for each in result.diagnostics if each["code"] == ROTATED)
    commands = [text for text in fix.split("`") if text.startswith("nyl ")]
    for text in commands:
        world.nyl(*shlex.split(text)[1:])


def deploy_by_hand(world, **options):
    """Deploy a new password from an uncommitted file, and discard the edit."""
    set_secret(world, FILE, "password", "by-hand")
    world.reconcile("--unit", "db", "--unit", "web", "--reapply", "--reason", "Leak", **options)
    world.forget().git("checkout", FILE)
