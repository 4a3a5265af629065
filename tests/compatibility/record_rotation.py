"""Record the rotation of a SOPS secret that only one unit has received. See test_rotation.py."""

from tests.support.worlds.sops import encrypt, set_secret
from tests.support.worlds.world import World

SECRETS = "secrets.yaml"
KEY = "test-only-age.key"
"""The project's file with the private key. The key is generated for the recording and encrypts only this project."""


def record(world: World, _release: str) -> None:
    """Rotate `token` and reapply `db`. `web` and the one-off script `seed` keep the old value. `mail` uses `smtp`.

    `seed` is not reported again, because the receipt of `db` shows that its run has reported the rotation.
    """
    world.environment().write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{SECRETS}"\n')
    encrypt(world, SECRETS, "token: old-token\nsmtp: smtp-token\nunused: unused-token\n")
    world.write(KEY, (world.tmp / "age.key").read_text())
    token = {"secrets": {"TOKEN": "token"}}
    for name in ("db", "web"):
        world.unit(name, script='echo "$TOKEN" >> "$HOME/../ran.log"', env=token, idempotent=True)
    world.unit("seed", env=token)
    world.unit("mail", env={"secrets": {"TOKEN": "smtp"}}, idempotent=True)
    world.initialise().reconcile()
    set_secret(world, SECRETS, "token", "new-token")
    # The source commit of `db` then has the old value, so only its receipt shows that it has received the new one.
    world.reconcile("--unit", "db", "--reapply", "--reason", "Rotation")
    world.commit("Rotate the token")
