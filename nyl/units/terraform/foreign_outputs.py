"""Mask the outputs of a *foreign* state: a `terraform_remote_state` that no unit of the project is known to manage.

The data source drops the marks of sensitive outputs. For a unit's state, nyl finds them in the unit's module, and
`sensitive.py` masks them. For a foreign state, nyl masks every output unless its backend confirms that it is public:

    The state                             Outputs that stay readable
    has just been read                    those that `output -json` does not list as sensitive
    has just been read, but is encrypted  none
    is no longer read                     those whose value is a public output of a state that has just been read

nyl asks only about a state that the tool has just read, because `init` creates a missing state in some backends.
"""

import json
import tempfile
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from nyl.core.structs import replace
from nyl.units.commands.steps import write_private_json
from nyl.units.context import UnitContext, show_progress
from nyl.units.outcomes import Uncertain
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.remote_states import RemoteState
from nyl.units.terraform.sensitive import hide_values
from nyl.units.terraform.state_names import local_state_path
from nyl.units.terraform.tool_version import NO_EXTRA_ARGUMENTS
from nyl.units.terraform.workdir import INIT_ARGUMENTS, Workdir

_LOCAL_DEFAULTS = {"path": "terraform.tfstate", "workspace_dir": "terraform.tfstate.d"}


def mask_foreign_outputs(workdir: Workdir, read: Sequence[RemoteState], stored: Sequence[RemoteState] = ()) -> None:
    """Mask the outputs of foreign states. Raises TerraformError after a timeout or a cancellation.

    The tool has just `read` some states. `stored` are earlier results, whose outputs a plan prints as old values.
    """
    context = workdir.context
    if not isinstance(context, UnitContext):
        return
    answers: list[tuple[RemoteState, set[str]]] = []
    for state in read:
        if is_foreign(workdir, state) and not any(state.has_location_of(asked) for asked, _ in answers):
            answers.append((state, mask_backend_outputs(workdir, state)))
    public_values = [asked.outputs.get(name) for asked, names in answers for name in names]
    hidden: list[Any] = []
    for state in (*read, *stored):
        if not is_foreign(workdir, state):
            continue
        public_names = next((names for asked, names in answers if state.has_location_of(asked)), None)
        if public_names is not None:
            hidden += _secret_values(state.outputs, public_names)
        elif state.name not in context.former_reads:
            confirmed = {name for name, value in state.outputs.items() if value in public_values}
            hidden += _secret_values(state.outputs, confirmed)
    hide_values(workdir, hidden)


def is_foreign(workdir: Workdir, state: RemoteState) -> bool:
    """Return whether a state has outputs that `sensitive_reads` does not cover."""
    managed = workdir.context.managed_reads if isinstance(workdir.context, UnitContext) else ()
    return bool(state.outputs) and state.name not in managed


def mask_backend_outputs(workdir: Workdir, state: RemoteState) -> set[str]:
    """Mask the sensitive outputs that a state has now, and return the names of its public ones."""
    try:
        outputs = _read_file(workdir, state) if state.backend.type == "local" else _query_backend(workdir, state)
        public = {name for name, output in outputs.items() if not output.get("sensitive")}
    except (TerraformError, OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        if isinstance(error, TerraformError) and isinstance(error.as_outcome, Uncertain):
            raise
        problem = f"(nyl: cannot determine which outputs of {state.address.partition('[')[0]} are sensitive"
        show_progress(workdir.context, f"{problem}, so all of them are masked.)")
        return set()
    hide_values(workdir, _secret_values({name: output.get("value") for name, output in outputs.items()}, public))
    return public


def _secret_values(outputs: Mapping[str, Any], public_names: Set[str]) -> list[Any]:
    """Return the sensitive outputs. An object such as `{host, password}` loses the members that are public outputs."""
    public = [outputs[name] for name in public_names if name in outputs]
    return [_without_members(outputs[name], public) for name in outputs.keys() - public_names]


def _without_members(value: Any, omitted: Sequence[Any]) -> Any:
    if not isinstance(value, dict | list):
        return value
    members = value.values() if isinstance(value, dict) else value
    return [_without_members(member, omitted) for member in members if member not in omitted]


def _read_file(workdir: Workdir, state: RemoteState) -> Mapping[str, Any]:
    file = workdir.folder / local_state_path({**_LOCAL_DEFAULTS, **state.backend.settings}, state.workspace)
    outputs: Mapping[str, Any] = json.loads(file.read_bytes())["outputs"]  # An encrypted file lacks the key.
    return outputs


def _query_backend(workdir: Workdir, state: RemoteState) -> Mapping[str, Any]:
    """Run `output -json` in an empty module that has the state's backend."""
    # The module is inside the unit's, so that a version manager's shim finds the same version file.
    with tempfile.TemporaryDirectory(dir=workdir.data) as directory, _without_output(workdir):
        folder = Path(directory)
        write_private_json(folder / "main.tf.json", {"terraform": {"backend": {state.backend.type: {}}}})
        write_private_json(folder / "backend.json", state.backend.settings)
        variables = {**workdir.environ, "TF_WORKSPACE": state.workspace, "TF_DATA_DIR": ".terraform"}
        reader = replace(workdir, folder=folder, added_environ=variables, var_files=(), terragrunt=None)
        # A plugin directory without providers prevents downloads. `init` then fails if the state has a provider's
        # resources, but it has configured the backend by then.
        options = ("-backend-config=backend.json", "-plugin-dir=.", "-lock=false")
        reader.read(*INIT_ARGUMENTS, *options, environ={**NO_EXTRA_ARGUMENTS, "TF_CLI_ARGS_init": ""})
        outputs: Mapping[str, Any] = reader.read_json("output", "-json", "-no-color")
        return outputs


@contextmanager
def _without_output(workdir: Workdir) -> Iterator[None]:
    """Discard the tool's errors, which are expected, and may quote the backend's credentials."""
    context = workdir.context
    assert isinstance(context, UnitContext)
    original_sink = context.sink
    context.sink = lambda _line: None
    try:
        yield
    finally:
        context.sink = original_sink
