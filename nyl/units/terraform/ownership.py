"""Identify a unit's Terraform state by backend location, workspace and lineage."""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Any

from nyl.project.units import REFERENCE_KEYS
from nyl.units.claims import ABSENT, ClaimSource
from nyl.units.outcomes import FailureCategory
from nyl.units.terraform.analysis.configuration import UNKNOWN, read_module
from nyl.units.terraform.errors import TerraformError
from nyl.units.terraform.inputs import SOURCE

if TYPE_CHECKING:
    from nyl.units.terraform.workdir import Workdir

_DEFAULT = "default"
_LOCATION: Mapping[str, Mapping[str, str | None]] = {
    "azurerm": {"storage_account_name": None, "container_name": None, "key": None},
    "cloud": {"hostname": "app.terraform.io", "organization": None, "workspaces.name": ""},
    "consul": {"address": None, "datacenter": "", "path": None},
    "cos": {"bucket": None, "prefix": "", "key": "terraform.tfstate"},
    "gcs": {"bucket": None, "prefix": ""},
    "http": {"address": None},
    "kubernetes": {"host": None, "namespace": _DEFAULT, "secret_suffix": None},
    "local": {"path": None},
    "oci": {"namespace": None, "bucket": None, "key": "terraform.tfstate"},
    "oss": {"bucket": None, "prefix": "env:", "key": "terraform.tfstate"},
    "pg": {"conn_str": None, "schema_name": "terraform_remote_state", "table_name": "states"},
    "remote": {"hostname": "app.terraform.io", "organization": None, "workspaces.name": "", "workspaces.prefix": ""},
    "s3": {"endpoint": "", "endpoints.s3": "", "bucket": None, "key": None, "workspace_key_prefix": "env:"},
}
"""The settings that locate a state, with their defaults; None marks a required one. Credentials are never listed."""

_VARIABLE_PREFIX = {"cloud": "TF_CLOUD_", "http": "TF_HTTP_", "kubernetes": "KUBE_", "pg": "PG_"}
"""These backends read a missing setting from the environment variable with this prefix and the setting's name."""

_CREDENTIALS = re.compile(
    r"(?<=://)[^/]*@|(?:^|[?& ])[\w-]*(?:user|pass|token|secret|sig|credential|auth|api_?key|ssl)[\w-]*\s*=\s*"
    r"(?:'(?:\\.|[^'\\])*'|[^& ]*)",
    re.IGNORECASE,
)


def state_name(backend: str, settings: Mapping[str, Any], workspace: str = _DEFAULT) -> str | None:
    """Name the state of a backend configuration, or return None if the settings do not determine its location."""
    defaults = _LOCATION.get(backend)
    if defaults is None:
        return None
    if backend == "local" and workspace != _DEFAULT:
        defaults = {"workspace_dir": None}
    values: dict[str, Any] = {name: _setting(settings, name) or default for name, default in defaults.items()}
    if not all(isinstance(value, str) for value in values.values()):
        return None
    # A workspace's state can also be addressed directly. Both spellings must produce the same name.
    if backend == "local":
        path = _local_path(values, workspace)
        return f"Terraform state {path}" if posixpath.isabs(path) else None
    if backend == "s3":
        prefix = values.pop("workspace_key_prefix")
        if workspace != _DEFAULT:
            values["key"], workspace = posixpath.normpath(f"{prefix}/{workspace}/{values['key']}"), _DEFAULT
    elif backend in ("cloud", "remote"):
        name, prefix = values.pop("workspaces.name"), values.pop("workspaces.prefix", "")
        if not name and workspace == _DEFAULT:  # tags or a prefix select several workspaces
            return None
        backend, workspace = "cloud", name or prefix + workspace
    parts = [f"{name}={_public(name, value)}" for name, value in values.items() if value != defaults[name]]
    if workspace != _DEFAULT:
        parts.append(f"workspace={workspace}")
    return f"Terraform state {backend}({', '.join(parts)})"


def declared_state(program: str, spec: Mapping[str, Any], source: ClaimSource) -> tuple[str] | None:
    """Name a unit's state from its spec and module, or return None if it depends on run-time values."""
    block = read_module(*source.paths[SOURCE], program).backend if SOURCE in source.paths else None
    backend, overrides = block.name if block else spec.get("backendType"), spec.get("backend", {})
    workspace = spec.get("workspace") or _variable(spec, "TF_WORKSPACE") or _DEFAULT
    if backend is None or REFERENCE_KEYS.intersection(overrides) or not isinstance(workspace, str):
        return None
    if _variable(spec, "TF_CLI_ARGS_init") or _variable(spec, "TF_CLI_ARGS"):
        return None
    inherited = {setting: _variable(spec, variable) for setting, variable in _variables(backend).items()}
    name = state_name(backend, {**inherited, **(block.settings if block else {}), **overrides}, workspace)
    return None if name is None else (name,)


def claim_state(workdir: "Workdir") -> str:
    """Claim the state of an initialized module and return its instance id. Raises TerraformError if that is refused."""
    backend, instance = workdir.backend, _instance(workdir)
    inherited = {setting: workdir.context.variables.get(name) for setting, name in _variables(backend.type).items()}
    name = state_name(backend.type, {**inherited, **backend.settings}, workdir.workspace)
    if name is None and instance:
        name = f"Terraform state {backend.type}({instance})"
    refusal = workdir.context.claim({name: instance} if name else {})
    if refusal is not None:
        raise TerraformError(refusal.message, FailureCategory.OWNERSHIP)
    return instance


@contextmanager
def recording_new_state(workdir: "Workdir", instance: str) -> Iterator[None]:
    """Claim the lineage that a first apply creates, even if that apply fails partway."""
    try:
        yield
    finally:
        if instance == ABSENT:
            # The result of the apply must be recorded even if the backend has stopped responding.
            with suppress(TerraformError):
                claim_state(workdir)


def _instance(workdir: "Workdir") -> str:
    try:
        state = json.loads(_read_state(workdir).strip() or "{}")
        return f"lineage {state['lineage']}" if state.get("lineage") else ABSENT
    except (OSError, ValueError, AttributeError) as error:
        raise TerraformError(f"cannot read the lineage of its state: {error}") from error


def _read_state(workdir: "Workdir") -> bytes:
    if workdir.backend.type == "local":
        file = Path(_local_path(workdir.backend.settings, workdir.workspace))
        return file.read_bytes() if file.exists() else b""
    result = workdir.read("state", "pull")
    if result.exit_code != 0:
        raise workdir.failed("state pull", result)
    return result.stdout


def _local_path(settings: Mapping[str, Any], workspace: str) -> str:
    path = settings["path"] if workspace == _DEFAULT else f"{settings['workspace_dir']}/{workspace}/terraform.tfstate"
    return posixpath.normpath(str(path))


def _setting(settings: Any, name: str) -> Any:
    for part in name.split("."):
        if isinstance(settings, list) and settings:
            settings = settings[0]
        if not isinstance(settings, Mapping) or REFERENCE_KEYS.intersection(settings):
            return settings
        settings = settings.get(part)
    return settings


def _public(setting: str, value: str) -> str:
    return (_CREDENTIALS.sub("", value) if setting == "conn_str" or "://" in value else value).strip("/ ")


def _variables(backend: str) -> dict[str, str]:
    prefix = _VARIABLE_PREFIX.get(backend)
    return {name: prefix + name.upper() for name in _LOCATION[backend] if "." not in name} if prefix else {}


def _variable(spec: Mapping[str, Any], name: str) -> Any:
    """Return the value that a unit sets for an environment variable, or UNKNOWN if the runner provides it."""
    env = spec.get("env", {})
    patterns = (*env.get("passthrough", ()), *env.get("optional", ()), *env.get("secrets", ()))
    return env.get("values", {}).get(name, UNKNOWN if any(fnmatchcase(name, glob) for glob in patterns) else None)
