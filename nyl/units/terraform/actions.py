"""Find the actions that a failed apply left unfinished.

Terraform's state does not record actions. Once a resource has changed, no later plan invokes its `after_create` and
`after_update` actions, so an automatic retry would succeed without them.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from msgspec import Struct

from nyl.core.text import enumerated

_AFTER_EVENTS = ("AfterCreate", "AfterUpdate")
_OPTIONAL = "ActionOnFailureContinue"
"""How Terraform 1.16 reports `on_failure = continue`. It turns such an action's error into a warning."""


class _Invocation(Struct, frozen=True, order=True):
    """One run of an action. A resource's invocations sort in the order in which Terraform runs them."""

    resource: str
    trigger_index: int
    action_index: int
    event: str
    address: str


class ActionProgress:
    """Collects the messages about actions in `apply -json`."""

    def __init__(self) -> None:
        self._started: set[_Invocation] = set()
        self._completed: set[_Invocation] = set()
        self.errors: dict[str, str] = {}
        """The error of each failed action by address. It is not masked."""

    def note(self, kind: str, hook: Mapping[str, Any]) -> None:
        """Record a message of the type `kind`. Messages about other objects are ignored."""
        if kind == "action_errored" and hook.get("lifecycle", {}).get("on_failure") == _OPTIONAL:
            self._completed.add(_reported_invocation(hook))
        elif kind == "action_errored":
            self.errors[hook["action"]["addr"]] = hook["error"]
        elif kind == "action_start" and "lifecycle" in hook:
            self._started.add(_reported_invocation(hook))
        elif kind == "action_complete" and "lifecycle" in hook:
            self._completed.add(_reported_invocation(hook))

    def unfinished(self, plan: Mapping[str, Any], changed: Collection[str]) -> list[str]:
        """Return the addresses of the actions that did not complete, and that a retry would skip.

        `plan` is the output of `show -json`, and `changed` has the resources that were created or updated.
        """
        # No message mentions an action that was skipped because of an earlier error.
        due = {each for each in _planned_invocations(plan) if each.resource in changed}
        unfinished = sorted((due | self._started) - self._completed)
        return list(dict.fromkeys(each.address for each in unfinished if each.event in _AFTER_EVENTS))


def skipped_by_retry(addresses: Sequence[str]) -> str:
    """Return the clause of an error that lists the unfinished actions."""
    return f"a retry skips these unfinished actions: {enumerated(f'`{address}`' for address in addresses)}"


def _reported_invocation(hook: Mapping[str, Any]) -> _Invocation:
    trigger = hook["lifecycle"]
    return _Invocation(
        resource=trigger["resource"]["addr"],
        trigger_index=trigger["trigger_index"],
        action_index=trigger["actions_index"],
        event=trigger["trigger_event"],
        address=hook["action"]["addr"],
    )


def _planned_invocations(plan: Mapping[str, Any]) -> Iterator[_Invocation]:
    for entry in plan.get("action_invocations") or ():
        if trigger := entry.get("lifecycle_action_trigger"):
            yield _Invocation(
                resource=trigger["triggering_resource_address"],
                trigger_index=trigger["action_trigger_block_index"],
                action_index=trigger["actions_list_index"],
                event=trigger["action_trigger_event"],
                address=entry["address"],
            )
