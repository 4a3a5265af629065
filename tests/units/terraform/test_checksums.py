"""A provider is downloaded once, even if the lock files are from another platform."""

import hashlib
import json
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest

from nyl.units.terraform.checksums import package_checksum, read_lock_file
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import prepare_and_keep
from tests.support import tools
from tests.units.terraform.modules import LOCAL, Module

pytestmark = pytest.mark.tools

FOREIGN = f"h1:{'A' * 43}="
REQUIRES = 'terraform {\n  required_providers {\n    random = { source = "example.com/a/random" }\n  }\n}\n'


class NetworkMirror(ThreadingHTTPServer):
    """Serves one real provider over HTTPS, and counts its downloads."""

    def __init__(self, root: Path) -> None:
        super().__init__(("127.0.0.1", 0), partial(_Handler, directory=str(root)))
        self.root, self.downloads = root, 0
        self.package = next(tools.providers().glob("*/hashicorp/random/*/*"))
        folder = root / "example.com/a/random"
        folder.mkdir(parents=True)
        with ZipFile(folder / "p.zip", "w") as archive:
            for file in self.package.iterdir():
                archive.write(file, file.name)
        self.checksum = f"zh:{hashlib.sha256((folder / 'p.zip').read_bytes()).hexdigest()}"
        (folder / "index.json").write_text('{"versions": {"1.0.0": {}}}')
        (folder / "1.0.0.json").write_text(json.dumps({"archives": {self.package.name: {"url": "p.zip"}}}))
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout key"
        request += " -out certificate -addext subjectAltName=IP:127.0.0.1"
        subprocess.run(request.split(), cwd=root, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(root / "certificate", root / "key")
        self.socket = context.wrap_socket(self.socket, server_side=True)
        url = f"https://127.0.0.1:{self.server_port}/"
        (root / "rc").write_text(f'provider_installation {{\n  network_mirror {{ url = "{url}" }}\n}}\n')

    def init(self, folder: Path, program: str, cache: Path, *checksums: str) -> Path:
        """Initialize a new module with a lock file, and return the directory of its provider."""
        module = Module(folder, program, shared=cache)
        module.write(LOCAL + REQUIRES)
        lock = f'provider "example.com/a/random" {{\n  version = "1.0.0"\n  hashes = {json.dumps(checksums)}\n}}\n'
        file = module.write(lock, "infra/db/.terraform.lock.hcl")
        module.admit(TF_CLI_CONFIG_FILE=str(self.root / "rc"), SSL_CERT_FILE=str(self.root / "certificate"))
        workdir = prepare_and_keep(program, module.unit, module.context)
        assert read_lock_file(file)[0].checksums >= set(checksums)
        assert "Error" not in module.text
        return next(workdir.data.glob("providers/*/*/*/*/*/"))


class _Handler(SimpleHTTPRequestHandler):
    server: Any

    def log_message(self, *arguments: object) -> None:
        self.server.downloads += self.path.endswith(".zip")


@pytest.fixture
def mirror(tmp_path: Path) -> Iterator[NetworkMirror]:
    with NetworkMirror(tmp_path / "mirror") as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("program", ["terraform", "tofu"])
def test_units_and_runs_share_one_verified_download(mirror: NetworkMirror, tmp_path: Path, program: str) -> None:
    def init(name: str, cache: str = "first", checksum: str = mirror.checksum) -> Path:
        return mirror.init(tmp_path / name, program, tmp_path / cache, FOREIGN, checksum)

    with ThreadPoolExecutor() as pool:
        list(pool.map(init, "abc"))
    # A process remembers what it verified for each cache directory, so another name simulates another run.
    (tmp_path / "first").rename(tmp_path / "kept")
    init("d", "kept")
    assert mirror.downloads == 1
    with pytest.raises(TerraformError, match="Failed to install provider"):
        init("e", "kept", f"zh:{'0' * 64}")

    cache = (tmp_path / "kept").rename(tmp_path / "altered") / "terraform"
    package = next(cache.glob("plugins/*/*/*/*/*/"))
    next(package.iterdir()).write_text("#!/bin/sh\n")
    shutil.make_archive(str(next(cache.glob("archives/*")).with_suffix("")), "zip", package)
    assert package_checksum(init("f", "altered")) == package_checksum(mirror.package)
