"""Decide which rotated secrets `secrets.redeploy` deploys. See docs/guide/secrets.md.

Suppose that `db` sets a password and `web` logs in with it. Both run again with the new one. If `db` is held, neither
does, because `web` would receive a password that `db` never sets.
"""

from collections.abc import Collection, Set
from enum import Enum, auto

from msgspec import Struct


class Response(Enum):
    """How a unit responds to the rotation of one of its secrets."""

    RUNS = auto()
    IGNORES = auto()
    """It needs the secret only while it runs, as a migration or an image build does."""
    HELD = auto()
    UNSAFE = auto()
    """It may have stored the old value, and is not safe to repeat."""
    UNKNOWN = auto()
    """It could run, but may already have received the new value."""


class OldSecret(Struct, frozen=True):
    """A replaced version of a secret, with which a unit last ran."""

    unit: str
    key: str
    version: str
    response: Response


def obstacles(old: Collection[OldSecret]) -> list[OldSecret]:
    """Return the old secrets that a redeployment would have to replace, but cannot."""
    replaced = {(each.key, each.version) for each in old if each.response is Response.RUNS}
    found = []
    for each in old:
        # A unit with an even older value has done without the previous rotation, so it can do without this one.
        is_left_behind = each.response in (Response.HELD, Response.UNSAFE) and (each.key, each.version) in replaced
        if is_left_behind or each.response is Response.UNKNOWN:
            found.append(each)
    return found


def withheld_keys(old: Collection[OldSecret], unmerged: Set[str]) -> set[str]:
    """Return the keys whose rotation runs no unit.

    A unit receives all of its secrets when it runs, so one withheld key also withholds the unit's other rotations.
    """
    withheld = {each.key for each in obstacles(old)}.union(unmerged)
    runnable = [each for each in old if each.response is Response.RUNS]
    while True:
        waiting = {each.unit for each in runnable if each.key in withheld}
        others = {each.key for each in runnable if each.unit in waiting}
        if others <= withheld:
            return withheld
        withheld |= others
