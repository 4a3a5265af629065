"""Decide which rotated secrets a reconcile deploys, and which units must wait. See docs/guide/secrets.md.

Suppose that `db` sets a password and `web` logs in with it. Both run again with the new one. If `db` is held, neither
does, because `web` would receive a password that `db` never sets. For that reason, a new version of `web` waits too.
"""

from collections.abc import Collection, Iterable, Set
from enum import Enum, auto

from msgspec import Struct

from nyl.core.clock import Instant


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
    """The version of a secret with which a unit last ran, and which the SOPS file does not have."""

    unit: str
    key: str
    version: str
    response: Response
    unmerged_at: Instant | None = None
    """When the unit received this version, unless its receipt says that the version was merged by then."""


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


def left_behind(secret: OldSecret, related: Iterable[OldSecret]) -> list[OldSecret]:
    """Return the `related` secrets that would no longer match if the unit of `secret` received the new value."""
    in_use = (each for each in related if each.response is not Response.IGNORES)
    return [each for each in in_use if (each.key, each.version) == (secret.key, secret.version)]


def withheld_keys(old: Collection[OldSecret], doubtful: Set[str]) -> set[str]:
    """Return the keys whose rotation runs no unit. The file may not have the newest value of a `doubtful` key.

    A unit receives all of its secrets when it runs, so one withheld key also withholds the unit's other rotations.
    """
    withheld = {each.key for each in obstacles(old)}.union(doubtful)
    runnable = [each for each in old if each.response is Response.RUNS]
    while True:
        waiting = {each.unit for each in runnable if each.key in withheld}
        others = {each.key for each in runnable if each.unit in waiting}
        if others <= withheld:
            return withheld
        withheld |= others
