"""Find the `terraform_remote_state` data sources in a state or a JSON plan. This module does no I/O."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from nyl.units.terraform.backend import DEFAULT_WORKSPACE, Backend
from nyl.units.terraform.plan_values import instance_address
from nyl.units.terraform.sensitive import REMOTE_STATE, module_resources, without_type
from nyl.units.terraform.state_names import state_name


@dataclass(frozen=True)
class RemoteState:
    """One instance of the data source, with the outputs that it has read."""

    address: str
    backend: Backend
    workspace: str
    outputs: Mapping[str, Any] = field(repr=False)
    """The values by name, without those from the block's `defaults`."""

    @property
    def name(self) -> str | None:
        """The state's name, as in a claim, or None if the settings do not determine its location."""
        return state_name(self.backend.type, self.backend.settings, self.workspace)

    def has_location_of(self, other: RemoteState) -> bool:
        """Return whether both read the same state. Their credentials may differ."""
        if self.name is not None:
            return self.name == other.name
        return (self.backend, self.workspace) == (other.backend, other.workspace)


def in_state(state: Mapping[str, Any]) -> Iterator[RemoteState]:
    """Yield the remote states in a state file."""
    for resource in state.get("resources") or ():
        if resource.get("type") == REMOTE_STATE:
            for instance in resource.get("instances") or ():
                yield _remote_state(instance_address(resource, instance), instance.get("attributes") or {})


def in_plan(plan: Mapping[str, Any]) -> Iterator[RemoteState]:
    """Yield the remote states in the refreshed state of a JSON plan."""
    for resource in module_resources(plan.get("prior_state", {}).get("values", {}).get("root_module", {})):
        if resource.get("type") == REMOTE_STATE:
            yield _remote_state(resource["address"], resource.get("values") or {})


def _remote_state(address: str, attributes: Mapping[str, Any]) -> RemoteState:
    config, defaults, outputs = (without_type(attributes.get(name)) or {} for name in ("config", "defaults", "outputs"))
    settings = {name: value for name, value in config.items() if value is not None}
    return RemoteState(
        address,
        Backend(str(attributes.get("backend")), settings),
        attributes.get("workspace") or DEFAULT_WORKSPACE,
        {name: value for name, value in outputs.items() if value != defaults.get(name)},
    )
