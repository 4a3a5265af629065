#!/usr/bin/env python3
# ruff: noqa: TID251
"""Pull the image and check that it contains the home page and every file that the page refers to."""

import json
import os
import re
import subprocess
import tempfile
from pathlib import Path

image = os.environ["IMAGE"]
if os.environ["BUILDER"] == "buildx":
    build = ["docker", "buildx", "build", "--pull"]
else:
    build = ["buildah", "build", "--pull-always"]
    if image.startswith(("localhost:", "127.0.0.1:")):
        build.append("--tls-verify=false")

with tempfile.TemporaryDirectory() as directory:
    # A failed pull fails the unit, so the next run retries it. Only a completed test reports a result.
    Path(directory, "Dockerfile").write_text(f"FROM {image}\n")
    subprocess.run([*build, "--quiet", "--output", "root", "."], cwd=directory, check=True)
    site = Path(directory, "root/srv")
    page = site / "index.html"
    links = re.findall(r'(?:href|src)="/?([^":#?]+)"', page.read_text()) if page.exists() else []
    missing = [name for name in (page.name, *links) if not (site / name).exists()]

print(f"Missing from the image: {', '.join(missing)}" if missing else "The image contains all files.")
Path(os.environ["NYL_ATTESTATIONS"]).write_text(json.dumps({"smoke": "fail" if missing else "pass"}))
