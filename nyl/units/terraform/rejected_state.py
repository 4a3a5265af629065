"""Rescue the state that an apply could not write to its backend, and list the resources that only it records.

The backup contains secrets, so it never leaves the machine, and is lost with a CI runner. The error therefore has the
addresses that an import needs. It is published in comments and in Git, so the IDs stay in the log: the ID of a resource
such as `random_id` is its secret, and the state does not mark it as sensitive.
"""

import json
import shlex
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from nyl.units.context import save_private_copy
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.sensitive import mask_state
from nyl.units.terraform.workdir import Workdir

_ERRORED_STATE = "errored.tfstate"
_NO_ID = "none"
"""The ID of a `random_password`, which exists only in the state. An import would make this word the password."""


def kept_states(workdir: Workdir) -> dict[Path, Path]:
    """Map the module's `errored.tfstate` to its backup path."""
    unit = workdir.unit
    name = f"{unit.environment}-{unit.name}-{workdir.context.temporary.name}.tfstate"
    return {workdir.folder / _ERRORED_STATE: workdir.context.backups / name}


def has_rejected_state(workdir: Workdir) -> bool:
    """Return whether the tool left a state that the backend does not have."""
    return (workdir.folder / _ERRORED_STATE).is_file()


def push_rejected_state(workdir: Workdir) -> bool:
    """Try to write the state to the backend again, and return whether that succeeded."""
    file = workdir.folder / _ERRORED_STATE
    try:
        result = workdir.run("state", "push", "-no-color", str(file))
    except TerraformError:  # for example, the run was cancelled
        return False
    if result.exit_code != 0:
        return False
    file.unlink()
    return True


def back_up_rejected_state(workdir: Workdir) -> str:
    """Copy the state out of the temporary checkout. Return how to upload the copy, or why there is none."""
    ((file, backup),) = kept_states(workdir).items()
    try:
        save_private_copy(file, backup)
    except OSError as error:
        return f"saving a backup also failed: {error}"
    unit = workdir.unit
    push = f"nyl exec -e {unit.environment} --unit {unit.name} -- state push {shlex.quote(str(backup))}"
    return f"only the machine that ran it has a backup, which `{push}` uploads while the unit is held"


def mask_rejected_state(workdir: Workdir) -> None:
    """Mask the state's sensitive values, unless it is unreadable or encrypted."""
    with suppress(OSError, ValueError, AttributeError, TypeError):
        state = json.loads((workdir.folder / _ERRORED_STATE).read_bytes())
        mask_state(workdir, state)


def unrecorded_resources(creations: Mapping[str, str | None], recorded: Collection[str]) -> Iterator[str]:
    """Describe each of `ApplyMessages.new_ids`. `recorded` are the addresses in the state before the apply."""
    for address, identifier in sorted(creations.items()):
        if identifier == _NO_ID:
            continue
        text = f"`{address}`"
        if address in recorded:
            text += " (replacement)"
        if identifier is None:
            text += " (unfinished)"
        elif identifier:
            text += " with the ID in the log"
        yield text
