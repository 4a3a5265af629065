"""The loopback servers that OpenTofu stacks use: a provider mirror, the Git host of a module, and a state backend."""

import base64
import hashlib
import io
import json
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from scripts.benchmarks.checkouts import Checkout
from tests.support.environment import TOOLS, clean_environment
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.servers.http_git import HttpGit, serve
from tests.support.servers.state_server import StateServer, state_server

_PROVIDERS = ("local", "random")
_LABEL_MODULE = 'variable "text" { type = string }\noutput "text" { value = var.text }\n'
_CLI_CONFIGURATION = 'disable_checkpoint = true\nprovider_installation {\n  network_mirror { url = "%s/" }\n}\n'
_LOCK = """\
provider "{address}" {{
  version     = "{version}"
  constraints = "{version}"
  hashes = [
    "{h1}",
    "{zh}",
  ]
}}
"""


@dataclass(frozen=True)
class Provider:
    """A provider on the mirror. `h1` is the checksum of its files, and `zh` that of its archive."""

    name: str
    address: str
    version: str
    h1: str
    zh: str

    def lock(self, *, foreign: bool) -> str:
        """Return its lock file entry. One that was written on another platform lacks this platform's `h1`."""
        h1 = _h1(b"another platform") if foreign else self.h1
        return _LOCK.format(address=self.address, version=self.version, h1=h1, zh=self.zh)


@dataclass(frozen=True)
class StackServers:
    """The running servers, which count what they serve."""

    providers: tuple[Provider, ...]
    mirror: ChartServer
    modules: HttpGit
    backend: StateServer

    def environ(self, home: Path) -> dict[str, str]:
        """Create a home directory whose only source of providers is the mirror, and return its variables."""
        environ = clean_environment(home) | self.mirror.environ
        (home / ".terraformrc").write_text(_CLI_CONFIGURATION % self.mirror.url)
        return environ

    def downloads(self) -> int:
        """Return the number of provider archives served since the last reset."""
        return sum(path.endswith(".zip") for path in self.mirror.requests)

    def reset(self) -> None:
        """Reset the count of downloads."""
        self.mirror.requests.clear()


@contextmanager
def stack_servers(folder: Path, nyl: Path) -> Iterator[StackServers]:
    """Run the servers until the block ends. The module repository is `remote.git`, with the tag `v1`."""
    repository = Checkout(folder, nyl, clean_environment(folder / "home"))
    repository.write({"label/main.tf": _LABEL_MODULE})
    repository.declare()
    repository.git("push", "-q", "origin", "main", "main:refs/tags/v1")
    with chart_server(folder) as mirror, serve(folder, repository.environ) as modules, state_server() as backend:
        yield StackServers(tuple(_publish(mirror, name) for name in _PROVIDERS), mirror, modules, backend)


def _publish(mirror: ChartServer, name: str) -> Provider:
    """Serve an installed provider by the network mirror protocol."""
    address = f"registry.opentofu.org/hashicorp/{name}"
    directory = next((TOOLS / "providers" / address).glob("*/*_*"), None)
    if directory is None:
        sys.exit(f"the provider {name} was not found; install it with scripts/tools")
    version, platform = directory.parts[-2:]
    packed = io.BytesIO()
    listing = ""
    with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for file in sorted(directory.iterdir()):
            archive.write(file, file.name)
            listing += f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n"
    h1 = _h1(listing.encode())
    zh = f"zh:{hashlib.sha256(packed.getvalue()).hexdigest()}"
    documents = {
        "index": {"versions": {version: {}}},
        version: {"archives": {platform: {"url": "provider.zip", "hashes": [h1]}}},
    }
    for stem, document in documents.items():
        mirror.files[f"/{address}/{stem}.json"] = json.dumps(document).encode()
        mirror.types[f"/{address}/{stem}.json"] = "application/json"
    mirror.files[f"/{address}/provider.zip"] = packed.getvalue()
    return Provider(name, address, version, h1, zh)


def _h1(listing: bytes) -> str:
    return f"h1:{base64.b64encode(hashlib.sha256(listing).digest()).decode()}"
