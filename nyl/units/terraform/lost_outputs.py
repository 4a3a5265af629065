"""Find the Terraform outputs that a change removes, and decide whether the units that read them must wait."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import Any

from nyl.units.outcomes import OutputLoss, ResourceAction, ResourceChange
from nyl.units.terraform.plan_values import UNKNOWN


def output_losses(before: Mapping[str, Any], after: Mapping[str, Any]) -> tuple[OutputLoss, ...]:
    """Compare a state's outputs by name, and return those that are removed or lose a key."""
    names = sorted(name for name, value in before.items() if loses_key(value, after.get(name)))
    return tuple(OutputLoss(name, is_whole=after.get(name) is None) for name in names)


def stops_readers(losses: Sequence[OutputLoss], changes: Iterable[ResourceChange]) -> bool:
    """Return whether lost outputs make the units that read this Terraform state wait for an approval.

    Suppose that `app` reads `lookup(cidrs, "office", "0.0.0.0/0")`, and this change removes the key `office`. The
    default would open a firewall. That update was not in the reviewed plan of `app`, so `app` waits.

    Waiting is safe only while the old resources exist: if one of three servers is deleted, a DNS record that waited
    would keep the dead address. So if the change deletes a resource, a lost key makes no unit wait. A whole lost output
    still does, because a unit that ran would get no new value, only its default or an error.

    A replacement is not a deletion, and neither is the removal of the deposed object that it left (`leftover`).
    """
    if any(change.action is ResourceAction.DELETE and not change.leftover for change in changes):
        return any(loss.is_whole for loss in losses)
    return bool(losses)


def loses_key(before: Any, after: Any) -> bool:
    """Return whether a value, or a key at any depth, is removed or becomes null.

    Another module's `try()` or `lookup()` would then use its default. An unknown value is compared after the apply.
    A scalar in a list has no key, so changing `["x", "y"]` to `[]` loses none.
    """
    if before is None or after is UNKNOWN:
        return False
    if isinstance(before, dict) and isinstance(after, dict):
        return any(key not in after or loses_key(value, after[key]) for key, value in before.items())
    if isinstance(before, list) and isinstance(after, list):
        return any(loses_key(old, new) for old, new in _changed_items(before, after))
    had_keys = isinstance(before, dict | list) and bool(before)
    return had_keys or after is None


def _changed_items(before: list[Any], after: list[Any]) -> Iterator[tuple[Any, Any]]:
    """Pair the changed maps and lists in `before` with those in `after`, in order, and pad with None.

    An item that is in both lists is unchanged, even if its position differs.
    """
    new = [item for item in after if isinstance(item, dict | list)]
    old = []
    for item in before:
        if item in new:
            new.remove(item)
        elif isinstance(item, dict | list):
            old.append(item)
    return zip_longest(old, new)
