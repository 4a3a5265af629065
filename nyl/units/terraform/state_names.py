"""Name a Terraform state after its location, such as `Terraform state s3(bucket=infra, key=app.tfstate)`.

Claims compare these names to keep two units from managing one state. `state_name` therefore normalizes a backend's
settings, and removes credentials. `declared_state` finds those settings before the unit runs. In increasing order of
precedence, they come from environment variables, the backend block, `spec.backendFiles` and `spec.backend`.

A setting that is not a string is missing (None) or *unknown until run time*, such as `NOT_LITERAL` for `key = var.key`,
or a reference like `{fromUnit: ...}`. If the location needs such a setting, the state has no name yet.

`STATE_LOCATION` lists each backend's location settings with their defaults. A required setting has the default None:

    "s3": {"endpoints.s3": "", "partition": "aws", "bucket": None, "key": None, "workspace_key_prefix": "env:"}
"""

import posixpath
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from typing import Any
from urllib.parse import parse_qsl, unquote

from nyl.project.units import REFERENCE_KEYS
from nyl.units.claims import ClaimSource
from nyl.units.inputs import DeclaredSource
from nyl.units.terraform.analysis.configuration import NOT_LITERAL, STATE_LOCATION, read_backend_files, read_module
from nyl.units.terraform.backend import DEFAULT_WORKSPACE, Backend
from nyl.units.terraform.inputs import SOURCE

_VARIABLE_PREFIX = {"cloud": "TF_CLOUD_", "http": "TF_HTTP_", "kubernetes": "KUBE_", "pg": "PG_"}
"""These backends read a missing setting from the environment variable with this prefix and the setting's name."""
_POSTGRES_VARIABLES = {"host": "PGHOST", "dbname": "PGDATABASE", "user": "PGUSER"}
_POSTGRES_DEFAULTS = {"conn_str": "postgres://", "port": "5432"}  # `PGHOST` and others complete this empty URL.
SERVER_VARIABLES: Mapping[str, Mapping[str, tuple[str, ...]]] = {
    "azurerm": {"environment": ("ARM_ENVIRONMENT",), "metadata_host": ("ARM_METADATA_HOSTNAME", "ARM_METADATA_HOST")},
    "gcs": {"storage_custom_endpoint": ("GOOGLE_BACKEND_STORAGE_CUSTOM_ENDPOINT", "GOOGLE_STORAGE_CUSTOM_ENDPOINT")},
    "pg": {"port": ("PGPORT",)},
    "s3": {
        "endpoint": ("AWS_ENDPOINT_URL_S3", "AWS_S3_ENDPOINT", "AWS_ENDPOINT_URL"),
        "region": ("AWS_REGION", "AWS_DEFAULT_REGION"),
    },
}
"""Backend -> setting -> the variables that select a non-default server, in order of precedence."""
_PARTITION = re.compile(r"(cn|eusc|us-gov|[a-z]+-iso[a-z]?)-")
"""The prefix of an AWS region whose bucket names are separate from those of the commercial regions."""
_POSTGRES_KEYWORD = re.compile(r"(\w+)\s*=\s*('(?:\\.|[^'\\])*'|\S*)")
"""One pair in a connection string such as `host=db dbname='my app'`."""
_POSTGRES_URL = re.compile(
    r"""
    (\w+://)        # postgres://
    (?:([^/]*)@)?   # me:secret@
    ([^/?]*)        # db:5432
    /?([^?]*)       # /app
    (.*)            # ?sslmode=disable
    """,
    re.DOTALL | re.VERBOSE,
)
_CREDENTIALS = re.compile(
    r"""
    (?<=://)[^/]*@  # the `me:secret@` of a URL, or a parameter such as `?token=abc` or `password='a b'`
    | (?:^|[?& ]) [\w-]* (?:user|pass|token|secret|sig|credential|auth|api_?key|ssl) [\w-]*
      \s*=\s* (?:'(?:\\.|[^'\\])*' | [^& ]*)
    """,
    re.IGNORECASE | re.VERBOSE,
)


def state_name(backend: str, settings: Mapping[str, Any], workspace: str = DEFAULT_WORKSPACE) -> str | None:
    """Return the name of a backend's state, or None if the settings do not determine its location.

    Two configurations that address the same state get the same name. On S3, for example, the key `app` in the workspace
    `dev` is the key `env:/dev/app` in the default workspace.
    """
    defaults = STATE_LOCATION.get(backend)
    if defaults is None:
        return None
    if backend == "local" and workspace != DEFAULT_WORKSPACE:
        defaults = {"workspace_dir": None}
    values = _normalized_location(backend, settings, defaults)
    if not all(isinstance(value, str) for value in values.values()):  # A setting is missing or unknown.
        return None
    if backend == "local":
        path = local_state_path(values, workspace)
        return f"Terraform state {path}" if posixpath.isabs(path) else None
    if backend == "s3":
        return _s3_state_name(values, defaults, workspace)
    if backend in ("cloud", "remote"):
        return _cloud_state_name(values, defaults, workspace)
    return _format_name(backend, values, defaults, workspace)


def _s3_state_name(values: Mapping[str, str], defaults: Mapping[str, Any], workspace: str) -> str:
    """Name a state on S3, where the workspace is part of the key."""
    location = dict(values)
    prefix = location.pop("workspace_key_prefix")
    if workspace != DEFAULT_WORKSPACE:
        location["key"] = posixpath.normpath(f"{prefix}/{workspace}/{values['key']}").lstrip("/")
    return _format_name("s3", location, defaults, DEFAULT_WORKSPACE)


def _cloud_state_name(values: Mapping[str, str], defaults: Mapping[str, Any], workspace: str) -> str | None:
    """Name a state of the `cloud` or `remote` backend after its workspace's full name on the server."""
    location = dict(values)
    fixed_workspace = location.pop("workspaces.name")
    prefix = location.pop("workspaces.prefix", "")
    if not fixed_workspace and workspace == DEFAULT_WORKSPACE:  # tags or a prefix select several workspaces
        return None
    return _format_name("cloud", location, defaults, fixed_workspace or prefix + workspace)


def _format_name(backend: str, values: Mapping[str, str], defaults: Mapping[str, Any], workspace: str) -> str:
    parts = [f"{name}={_without_credentials(name, value)}" for name, value in values.items() if value != defaults[name]]
    if workspace != DEFAULT_WORKSPACE:
        parts.append(f"workspace={workspace}")
    return f"Terraform state {backend}({', '.join(parts)})"


def state_location(backend: Backend, variables: Mapping[str, str]) -> Mapping[str, Any]:
    """Return a state's location, for checking whether an environment variable such as `PGHOST` would change it.

    Unlike a state's name, the result may contain credentials.
    """
    from_variables = settings_from_variables(backend.type, variables, variables.get)
    non_empty = {name: value for name, value in from_variables.items() if value}
    # The defaults matter only for `pg`, where they make `PGPORT=5432` the same as no `PGPORT`.
    settings = {**_POSTGRES_DEFAULTS, **non_empty, **backend.settings}
    return _normalized_location(backend.type, settings, STATE_LOCATION.get(backend.type, {}))


def required_settings(backend: str) -> list[str]:
    """Return the settings without which a backend's state cannot be located."""
    return [name for name, default in STATE_LOCATION.get(backend, {}).items() if default is None]


def declared_state(program: str, spec: Mapping[str, Any], source: ClaimSource) -> tuple[str] | None:
    """Return a unit's only claim, its state's name, or None if that is unknown. `program` is `terraform` or `tofu`."""
    if spec.get("terragrunt"):  # Terragrunt configures the backend when it runs.
        return None
    # `source` reads the unit's files. `source.paths[SOURCE]` is a pair: the Git tree, and the root module's directory.
    block = read_module(*source.paths[SOURCE], program).backend if SOURCE in source.paths else None
    backend = block.name if block else spec.get("backendType")
    overrides = spec.get("backend", {})
    workspace = spec.get("workspace") or _spec_env_value(spec, "TF_WORKSPACE") or DEFAULT_WORKSPACE
    if backend is None or _is_reference(overrides) or not isinstance(workspace, str):
        return None
    if _spec_env_value(spec, "TF_CLI_ARGS_init") or _spec_env_value(spec, "TF_CLI_ARGS"):  # may contain -backend-config
        return None
    from_files = _backend_file_settings(spec.get("backendFiles", ()), source)
    if from_files is None:
        return None
    from_variables = settings_from_variables(backend, listed_variables(spec), partial(_spec_env_value, spec))
    from_block = block.settings if block else {}
    name = state_name(backend, {**from_variables, **from_block, **from_files, **overrides}, workspace)
    return None if name is None else (name,)


def _backend_file_settings(paths: Sequence[str], source: ClaimSource) -> Mapping[str, Any] | None:
    if not paths:
        return {}
    if source.project_directory is None:
        return None
    project = DeclaredSource(*source.project_directory())  # the Git tree, and the project's directory in it
    return read_backend_files(project.tree, map(project.locate, paths))


def _normalized_location(
    backend: str, settings: Mapping[str, Any], defaults: Mapping[str, str | None]
) -> dict[str, Any]:
    """Return the value of each setting in `defaults`, normalized for the `pg` and `s3` backends."""
    values = {name: _nested_setting(settings, name) or default for name, default in defaults.items()}
    if backend == "pg" and isinstance(values["conn_str"], str):
        values["conn_str"] = _complete_connection(values["conn_str"], settings)
    return (values | _s3_settings(settings)) if backend == "s3" else values


def _nested_setting(settings: Any, name: str) -> Any:
    """Look up a name such as `workspaces.name`. Stop at a value that is unknown until run time, and return it."""
    for part in name.split("."):
        if isinstance(settings, list) and settings:  # a nested block can be a list with one item
            settings = settings[0]
        if not isinstance(settings, Mapping) or _is_reference(settings):
            return settings
        settings = settings.get(part)
    return settings


def _is_reference(value: Mapping[str, Any]) -> bool:
    return bool(REFERENCE_KEYS.intersection(value))


def _complete_connection(text: str, settings: Mapping[str, Any]) -> str | None:
    """Add the host, port and database from `settings` to a PostgreSQL connection string that lacks them.

    The URL `postgres:///app` can become `postgres://db:5432/app`, and the keyword form `dbname=app` can become
    `dbname=app host=db port=5432`. Return None if an added value is unknown until run time.
    """
    if url := _POSTGRES_URL.fullmatch(text):
        return _complete_url(url, settings)
    present = {name: value.strip("'") for name, value in _POSTGRES_KEYWORD.findall(text)}
    added = _connection_values_to_add(present, settings)
    return None if added is None else " ".join([text, *(f"{name}={value}" for name, value in added.items())])


def _complete_url(url: re.Match[str], settings: Mapping[str, Any]) -> str | None:
    scheme, login, server, database, query = url.groups("")
    host = re.sub(r":\d*$", "", server)
    port = "".join(re.findall(r":(\d+)$", server))
    present = {"host": host, "port": port, "dbname": database, "user": unquote(login.partition(":")[0])}
    added = _connection_values_to_add(present | dict(parse_qsl(query.removeprefix("?"))), settings)
    if added is None:
        return None
    if not added:
        return url.string
    server = added.get("host", "") + server + (f":{added['port']}" if "port" in added else "")
    return f"{scheme}{server}/{added.get('dbname', database)}{query}"  # A state's name never includes the login.


def _connection_values_to_add(present: Mapping[str, str], settings: Mapping[str, Any]) -> dict[str, str] | None:
    # If no database is set, PostgreSQL uses the user's name as the database name.
    available = {**settings, "dbname": settings.get("dbname") or present.get("user") or settings.get("user")}
    missing = [name for name in ("host", "port", "dbname") if not present.get(name)]
    added = {name: available[name] for name in missing if available.get(name)}
    return added if all(isinstance(value, str) for value in added.values()) else None


def _s3_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the endpoint and the AWS partition, because buckets on different servers can have the same name."""
    endpoint = _nested_setting(settings, "endpoints.s3") or settings.get("endpoint") or ""
    region = "" if endpoint else (settings.get("region") or "")
    if isinstance(region, str):
        match = _PARTITION.match(region)
        partition = match[1] if match else "aws"
    else:
        partition = region  # unknown until run time
    values = {"endpoints.s3": endpoint, "partition": partition}
    if settings.get("workspace_key_prefix") == "":  # unlike other empty settings, this does not select the default
        values["workspace_key_prefix"] = ""
    return values


def local_state_path(settings: Mapping[str, Any], workspace: str) -> str:
    """Return the state file of a `local` backend."""
    if workspace == DEFAULT_WORKSPACE:
        return posixpath.normpath(str(settings["path"]))
    return posixpath.normpath(f"{settings['workspace_dir']}/{workspace}/terraform.tfstate")


def _without_credentials(setting: str, value: str) -> str:
    if setting == "conn_str" or "://" in value:
        value = _CREDENTIALS.sub("", value)
    return value.strip("/ ")


def _spec_env_value(spec: Mapping[str, Any], name: str) -> Any:
    """Return the value that a unit sets for an environment variable, or NOT_LITERAL if the runner provides it."""
    env = spec.get("env", {})
    patterns = (*env.get("passthrough", ()), *env.get("optional", ()), *env.get("secrets", ()))
    is_from_runner = any(fnmatchcase(name, glob) for glob in patterns)
    return env.get("values", {}).get(name, NOT_LITERAL if is_from_runner else None)


def listed_variables(spec: Mapping[str, Any]) -> set[str]:
    """Return the names and patterns of the environment variables in `spec.env`."""
    return {name for names in spec.get("env", {}).values() for name in names}


def settings_from_variables(backend: str, listed: Collection[str], value_of: Callable[[str], Any]) -> dict[str, Any]:
    """Return the backend settings that come from environment variables. `value_of` looks up a variable.

    A variable in `SERVER_VARIABLES` is looked up only if `listed` has its exact name. If a common pattern such as
    `AWS_*` were enough, `AWS_ENDPOINT_URL` would make nearly every state's location unknown until run time.
    """
    settings = {setting: value_of(name) for setting, name in _variables_by_setting(backend).items()}
    for setting, names in SERVER_VARIABLES.get(backend, {}).items():
        settings[setting] = next(filter(None, (value_of(name) for name in names if name in listed)), None)
    return settings


def _variables_by_setting(backend: str) -> dict[str, str]:
    """Return the environment variables that complete a backend's location, by setting."""
    prefix = _VARIABLE_PREFIX.get(backend)
    if not prefix:
        return {}
    variables = {name: prefix + name.upper() for name in STATE_LOCATION[backend] if "." not in name}
    return (variables | _POSTGRES_VARIABLES) if backend == "pg" else variables
