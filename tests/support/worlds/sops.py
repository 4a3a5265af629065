"""Create and edit a project's secrets with the real sops and age."""

import json
import subprocess

from tests.support.tools import tool


def use_sops(world, file="secrets/{{ environment.metadata.name }}.yaml"):
    """Select the provider. This needs neither tool."""
    return world.write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{file}"\n')


def sops(world, *arguments):
    """Run sops in the project, and return its output."""
    return _run(world, tool("sops"), *arguments)


def encrypt(world, path, text, *options):
    """Write an encrypted file, with a key that the world's commands then use."""
    key = world.tmp / "age.key"
    if not key.exists():
        _run(world, tool("age-keygen"), "-o", key)
    world.environ["SOPS_AGE_KEY_FILE"] = str(key)
    world.write(path, text)
    sops(world, "--encrypt", "--in-place", *options, "--age", _run(world, tool("age-keygen"), "-y", key), path)


def set_secret(world, path, key, value):
    """Change one value. Dots separate nested keys."""
    sops(world, "set", path, "".join(json.dumps([part]) for part in key.split(".")), json.dumps(value))


def _run(world, *argv):
    return subprocess.check_output(argv, cwd=world.project, env=world.environ, text=True).strip()
