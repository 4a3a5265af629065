"""A tool uses the shell's AWS account or fails, on a machine that also has a default account."""

import sys

import pytest

from tests.support.worlds.world import World

pytestmark = pytest.mark.tools

KEYS = {"AWS_ACCESS_KEY_ID": "exported-id", "AWS_SECRET_ACCESS_KEY": "exported-secret"}
# This resolves credentials as the AWS CLI does, without a request. Like AWS, it rejects an unknown key.
TOOL = """\
import botocore.session, sys
key = botocore.session.Session(profile=next(iter(sys.argv[1:]), None)).get_credentials().access_key
print(key) if key.endswith("-id") else sys.exit("InvalidClientTokenId")
"""


@pytest.fixture
def aws(world: World) -> str:
    """Give the machine two profiles, and return a command that prints the key that it would use."""
    profiles = (
        f"[{name}]\naws_access_key_id = {name}-id\naws_secret_access_key = x\n" for name in ("default", "sandbox")
    )
    world.write("../home/.aws/credentials", "".join(profiles)).write("../aws.py", TOOL).environment()
    return f"{sys.executable} {world.tmp}/aws.py"


def declare(world: World, name: str, command: str, **spec) -> None:
    world.unit(name, script=f"key=$({command}) || exit", writes={"key": "${key%-id}"}, **spec)


def keys(result) -> dict[str, str]:
    return {name: result.unit(name).get("outputs", {}).get("key") for name in result.verdicts()}


def test_a_unit_uses_the_shells_profile_without_running_again_for_another(world: World, aws: str) -> None:
    declare(world, "plain", aws, fingerprint=f"{aws} >> {world.tmp}/fingerprint")
    declare(world, "unset", aws, env={"values": {"AWS_PROFILE": None}})

    result = world.initialise().reconcile(environ={"AWS_PROFILE": "sandbox"})

    assert (keys(result), result.diagnostics) == ({"plain": "sandbox", "unset": "default"}, [])
    assert set((world.tmp / "fingerprint").read_text().split()) == {"sandbox-id"}
    world.forget().reconcile()
    assert world.ran() == []


def test_withheld_keys_fail_only_the_tool_that_would_have_used_the_default_account(world: World, aws: str) -> None:
    declare(world, "plain", aws)
    declare(world, "requests", aws, env={"optional": ["AWS_*"]})
    declare(world, "own-profile", aws, env={"values": {"AWS_PROFILE": "sandbox"}})
    declare(world, "option", f"{aws} sandbox")
    declare(world, "logs-in", f"AWS_ACCESS_KEY_ID=own-id AWS_SECRET_ACCESS_KEY=x {aws}")
    declare(world, "no-cloud", "echo none")

    result = world.initialise().reconcile(environ=KEYS, exits=3)

    assert keys(result) == {
        "plain": None,
        "requests": "exported",
        "own-profile": "sandbox",
        "option": "sandbox",
        "logs-in": "own",
        "no-cloud": "none",
    }
    [warning] = (each for each in result.diagnostics if each["code"] == "NYL-VARIABLE-WITHHELD")
    assert warning["unit"] == "plain"
    assert "add `AWS_*` to `spec.env.optional`" in warning["fix"]


def test_a_fingerprint_fails_instead_of_reading_the_default_account(world: World, aws: str) -> None:
    result = world.unit("app", fingerprint=aws).initialise().reconcile(environ=KEYS, exits=(1, 3))
    assert "AWS_ACCESS_KEY_ID was withheld" in result.stdout
    assert world.ran() == []
