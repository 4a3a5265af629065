# ruff: noqa: TID251
"""Test the deployed image and function. In a real cloud, request the service and invoke the function instead."""

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from urllib.request import Request, urlopen


def has_home_page(image):
    """Download the image from the registry, and return whether its home page has a heading."""
    host, _, name = image.partition("/")
    repository, _, digest = name.partition("@")
    api = f"http://{host}/v2/{repository}"
    request = Request(f"{api}/manifests/{digest}", headers={"Accept": "application/vnd.oci.image.manifest.v1+json"})
    # A failed download fails the unit, so the next run retries it. Only a completed test reports a result.
    with urlopen(request, timeout=30) as manifest:
        layers = json.load(manifest)["layers"]
    for layer in reversed(layers):
        url = f"{api}/blobs/{layer['digest']}"
        with urlopen(url, timeout=30) as blob, tarfile.open(fileobj=blob, mode="r|*") as tar:
            for member in tar:
                if member.name == "srv/index.html":
                    return b"<h1>" in tar.extractfile(member).read()
    return False


def adds_prices(archive):
    """Call the function in its deployed archive, and return whether the result is correct."""
    call = "import prices; print(prices.total({'prices': [250, 100]}, None)['total'])"
    variables = os.environ | {"PYTHONPATH": archive}
    result = subprocess.run([sys.executable, "-c", call], env=variables, stdout=subprocess.PIPE, text=True)
    return result.stdout == "350\n"


checks = {"page": has_home_page(os.environ["IMAGE"]), "function": adds_prices(os.environ["FUNCTION"])}
results = json.dumps({name: "pass" if passed else "fail" for name, passed in checks.items()})
print(results)
Path(os.environ["NYL_ATTESTATIONS"]).write_text(results)
