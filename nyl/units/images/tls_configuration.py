"""Read a builder's TLS settings for a registry, so that nyl can connect wherever the builder can.

| Setting | buildah | Docker |
| --- | --- | --- |
| Any certificate, or plain HTTP | `insecure` in registries.conf | `insecure-registries` in daemon.json |
| Certificate authorities | `certs.d/<host>/*.crt` | The same |
| A client certificate | `certs.d/<host>/*.cert` and `*.key` | The same |
"""

import json
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from ipaddress import ip_address, ip_network
from pathlib import Path

from msgspec import Struct
from requests.utils import DEFAULT_CA_BUNDLE_PATH

from nyl.units.driver import ExecutionContext
from nyl.units.images.spec import BUILDAH, ImageRepository

_INVALID_CONFIGURATION = (OSError, ValueError, KeyError, TypeError, AttributeError)
"""Raised for a missing or malformed builder configuration. nyl keeps verifying TLS, and the builder reports errors."""


class TlsSettings(Struct, frozen=True):
    """How to connect to one registry. An insecure registry may use any certificate, or plain HTTP."""

    ca_bundle: str | None = None
    client_certificate: tuple[str, str] | None = None
    """The paths of the certificate and its key."""
    is_insecure: bool = False


def tls_settings(repository: ImageRepository, tool: str, context: ExecutionContext) -> TlsSettings:
    """Read the TLS settings of the builder `tool` for a registry. Raises OSError for an unreadable certificate."""
    home = Path(context.variables.get("HOME", "/"))
    if tool == BUILDAH:
        user = home / ".config/containers"
        system = Path("/etc/containers")
        directories = [user, system, Path("/etc/docker")]
        files = _registry_files(context.variables.get("CONTAINERS_REGISTRIES_CONF"), user, system)
        is_insecure = _is_insecure_for_buildah(repository, files)
    else:
        directories = [home / ".docker", home / ".config/docker", Path("/etc/docker")]
        is_insecure = any(_is_insecure_for_docker(repository, directory / "daemon.json") for directory in directories)
    certificates: list[Path] = []
    for directory in directories:
        with suppress(OSError):
            certificates += sorted((directory / "certs.d" / repository.host).iterdir())
    clients = ((str(file), str(file.with_suffix(".key"))) for file in certificates if file.suffix == ".cert")
    authorities = [file for file in certificates if file.suffix == ".crt"]
    return TlsSettings(_write_bundle(authorities, context), next(clients, None), is_insecure)


def _registry_files(override: str | None, user: Path, system: Path) -> Iterator[Path]:
    """Yield registries.conf and its drop-in files. Later files take precedence."""
    directories = [user] if (user / "registries.conf").exists() else [system, user]
    yield Path(override or directories[0] / "registries.conf")
    for directory in directories:
        yield from sorted(directory.glob("registries.conf.d/*.conf"))


def _is_insecure_for_buildah(repository: ImageRepository, files: Iterator[Path]) -> bool:
    """Return the `insecure` flag of the `[[registry]]` entry with the longest prefix that matches the repository."""
    insecure_by_prefix: dict[str, bool] = {}
    for file in files:
        with suppress(*_INVALID_CONFIGURATION):
            for entry in tomllib.loads(file.read_text("utf-8"))["registry"]:
                prefix = entry.get("prefix") or entry["location"]  # such as `example.com/team` or `*.example.com`
                if f"{repository.name}/".startswith(f"{prefix}/") or fnmatchcase(repository.host, prefix):
                    # If `location` maps the prefix to another registry, the flag describes that registry.
                    is_remapped = entry.get("location") not in (None, "", prefix)
                    insecure_by_prefix[prefix] = entry.get("insecure") is True and not is_remapped
    if not insecure_by_prefix:
        return False
    return insecure_by_prefix[max(insecure_by_prefix, key=len)]


def _is_insecure_for_docker(repository: ImageRepository, file: Path) -> bool:
    """Return whether daemon.json lists the registry as insecure, by name or in a network such as `10.0.0.0/8`."""
    with suppress(*_INVALID_CONFIGURATION):
        names = [name.rpartition("://")[2] for name in json.loads(file.read_bytes())["insecure-registries"]]
        if repository.host in names:
            return True
        address = repository.host.partition(":")[0]
        return any(ip_address(address) in ip_network(name, strict=False) for name in names if "/" in name)
    return False


def _write_bundle(authorities: list[Path], context: ExecutionContext) -> str | None:
    """Write a bundle that adds `authorities` and SSL_CERT_FILE to certifi's. Return None if there is nothing to add.

    Like the builders, nyl still trusts public authorities if SSL_CERT_FILE is set, and ignores a missing file.
    """
    ssl_cert_file = context.variables.get("SSL_CERT_FILE", "")
    if not ssl_cert_file and not authorities:
        return None
    files = [Path(DEFAULT_CA_BUNDLE_PATH), *authorities]
    if Path(ssl_cert_file).is_file():
        files.append(Path(ssl_cert_file))
    bundle = context.temporary / "ca-bundle.pem"
    bundle.write_bytes(b"\n".join(file.read_bytes() for file in files))
    return str(bundle)
