"""Find the credentials for a container registry.

If a unit sets `spec.registryAuth`, `named_credentials` reads the secrets that it lists, and `login_file` writes them to
a file for the image builder. Otherwise, `own_credentials` finds the user's credentials in the auth files that
`docker login` and `buildah login` write:

    {
      "auths": {"registry.example.com": {"auth": "<Base64 of username:password>"}},
      "credHelpers": {"gcr.io": "gcloud"},    run docker-credential-gcloud for this registry
      "credsStore": "desktop"                 run docker-credential-desktop for any registry
    }
"""

import base64
import binascii
import json
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

from nyl.units.commands.steps import write_private_json
from nyl.units.driver import ExecutionContext
from nyl.units.images.spec import BUILDAH, Login, login_keys

_TOKEN_USER = "<token>"
"""The username with which a credential helper marks its secret as an identity token."""
_CREDENTIAL_SETTINGS = ("auths", "credHelpers", "credsStore")


class CredentialsUnfit(Exception):
    """A secret in `spec.registryAuth` is not a valid username or password."""


@dataclass(frozen=True)
class Credentials:
    """The credentials for one registry."""

    username: str = field(repr=False)
    password: str = field(repr=False)
    identity_token: str = field(default="", repr=False)
    """An OAuth refresh token, which is used instead of the password."""

    @property
    def encoded(self) -> str:
        """The Base64 form used in auth files and the Authorization header."""
        return base64.b64encode(f"{self.username}:{self.password}".encode()).decode()


def named_credentials(logins: Mapping[str, Login], context: ExecutionContext) -> dict[str, Credentials]:
    """Read each registry's credentials from secrets and mask their encoded form. Raises CredentialsUnfit."""
    credentials = {}
    for host, login in logins.items():
        username = context.secrets[login.username].strip()
        password = context.secrets[login.password].strip("\r\n")
        if not username or ":" in username:
            raise CredentialsUnfit(f"the username for {host} (secret {login.username}) is empty or contains a colon")
        if not password:
            raise CredentialsUnfit(f"the password for {host} (secret {login.password}) is empty")
        credentials[host] = Credentials(username, password)
        context.mask(credentials[host].encoded)
    return credentials


def login_file(folder: Path, credentials: Mapping[str, Credentials], user_config: Path) -> Path:
    """Write a private auth file with these credentials, and with the other settings of the file `user_config`."""
    auths = {}
    for host, login in credentials.items():
        # The two most common spellings, such as `registry.example.com` and `https://registry.example.com`.
        for key in login_keys(host)[:2]:
            auths[key] = {"auth": login.encoded}
    settings = _read_auth_file(user_config)
    kept = {name: value for name, value in settings.items() if name not in _CREDENTIAL_SETTINGS}
    path = folder / "config.json"
    write_private_json(path, {**kept, "auths": auths})
    return path


def own_credentials(host: str, context: ExecutionContext, path: str = "", tool: str = BUILDAH) -> Credentials | None:
    """Return the user's credentials for the repository `host/path`, searching in the order of the builder `tool`."""
    # For `example.com/team/web`, an entry can also be stored under that name or under `example.com/team`.
    name = PurePosixPath(host, path)
    namespaces = [str(namespace) for namespace in (name, *name.parents) if len(namespace.parts) > 1]
    host_keys = login_keys(host)
    auth_keys = (*namespaces, *host_keys) if tool == BUILDAH else (*host_keys, *namespaces)
    for file in _auth_files(context.variables, tool):
        for credentials in _lookups(_read_auth_file(file), host_keys, auth_keys, tool, context):
            if credentials:
                context.mask(credentials.encoded)
                return credentials
    return None


def _lookups(
    settings: Mapping[str, Any],
    host_keys: tuple[str, ...],
    auth_keys: tuple[str, ...],
    tool: str,
    context: ExecutionContext,
) -> Iterator[Credentials | None]:
    """Yield the result of each lookup in one auth file. A helper runs only when the caller requests its result."""
    for key in host_keys:
        if helper := settings.get("credHelpers", {}).get(key):
            yield _run_helper(str(helper), key, context)
    store = settings.get("credsStore")
    from_store = (_run_helper(str(store), key, context) for key in host_keys if store)
    from_auths = (_parse_auth_entry(settings.get("auths", {}).get(key)) for key in auth_keys)
    if tool == BUILDAH:
        yield from from_auths
        yield from from_store
    else:
        yield from from_store
        yield from from_auths


def docker_directory(variables: Mapping[str, str]) -> Path:
    """Return the Docker client's configuration directory."""
    return Path(variables.get("DOCKER_CONFIG") or Path(variables.get("HOME", "/"), ".docker"))


def _auth_files(variables: Mapping[str, str], tool: str) -> list[Path]:
    """Return the auth files of both buildah and Docker, in search order. A repeated file keeps its first position.

    Docker's file comes first for Docker. For buildah, it follows REGISTRY_AUTH_FILE if DOCKER_CONFIG is set, and is
    last otherwise.
    """
    home = Path(variables.get("HOME", "/"))
    runtime = variables.get("XDG_RUNTIME_DIR")
    docker = docker_directory(variables) / "config.json"
    files = (
        docker if tool != BUILDAH else None,
        variables.get("REGISTRY_AUTH_FILE"),
        docker if variables.get("DOCKER_CONFIG") else None,
        f"{runtime}/containers/auth.json" if runtime else f"/run/containers/{os.getuid()}/auth.json",
        Path(variables.get("XDG_CONFIG_HOME") or home / ".config", "containers/auth.json"),
        home / ".docker/config.json",
    )
    return list(dict.fromkeys(Path(file) for file in files if file))


def _read_auth_file(path: Path) -> Mapping[str, Any]:
    """Return a file's settings, or none if it is unreadable. Drop `auths` and `credHelpers` unless they are objects."""
    try:
        content = json.loads(path.read_bytes())
    except OSError, ValueError:
        return {}
    if not isinstance(content, dict):
        return {}
    return {
        name: value
        for name, value in content.items()
        if isinstance(value, dict) or name not in ("auths", "credHelpers")
    }


def _parse_auth_entry(entry: object) -> Credentials | None:
    if not isinstance(entry, Mapping):
        return None
    token = str(entry.get("identitytoken") or "")
    try:
        decoded = base64.b64decode(str(entry.get("auth") or ""), validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        return None
    username, _, password = decoded.partition(":")
    return Credentials(username, password.rstrip("\0"), token) if username or token else None


def _run_helper(helper: str, key: str, context: ExecutionContext) -> Credentials | None:
    """Query a credential helper. It reads the registry name from stdin, so a shell pipes the name to it."""
    script = 'printf %s "$2" | exec "docker-credential-$1" get'
    result = context.run(["/bin/sh", "-c", script, "sh", helper, key], capture_stdout=True)
    if result.exit_code != 0:
        return None
    try:
        response = json.loads(result.stdout)
        username = str(response["Username"])
        secret = str(response["Secret"])
    except ValueError, KeyError, TypeError:
        return None
    context.mask(secret)
    return Credentials("", "", secret) if username == _TOKEN_USER else Credentials(username, secret)
