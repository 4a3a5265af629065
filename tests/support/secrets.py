"""Marked secrets of each kind, a program that prints them, and the search for them."""

import base64
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote, quote_plus

from tests.support.servers.github_server import TOKEN
from tests.support.worlds.world import World

WORD = "cnry/W0rd+4fd1?&=ü"
LINES = ("cnryMultiLineFirst0123456789+/ab", "cnryMultiLineSecond0123456789+/a", 'cnry"third<line>&')
PEM = "\n".join(("-----BEGIN PRIVATE KEY-----", *LINES, "-----END PRIVATE KEY-----", ""))
SENSITIVE = "cnry-sensitive-output-77"
MEMBER, DECODED = "cnry-json-member-31", "cnry-kubeconfig-line-58"
VARIABLES = {
    "HOOK": "https://hooks.example.com/cnry/T04?a=b",  # in [github]
    "ACCOUNT": "cnryonlyletters",  # in [github.environments.dev]
    "CLUSTER": base64.b64encode(f"kind: Config\nusers:\n  {DECODED}\n".encode()).decode(),  # only in a called workflow
    "LOGIN": json.dumps({"user": "me", "pass": MEMBER}, indent=2),  # only in the calling workflow
    "PGPASSWORD": "cnry'pg-pass-19",  # declared nowhere
}
PLAIN = [value for name, value in VARIABLES.items() if name != "LOGIN"]
SETTINGS = '[github]\nsecrets = ["HOOK=SLACK"]\n[github.environments.dev]\nsecrets = ["ACCOUNT"]\n'
WORKFLOWS = {
    "ci": "env: {LOGIN: '${{ secrets.A }}'}\njobs: {a: {uses: ./.github/workflows/called.yml}}",
    "called": "jobs: {b: {steps: [{env: {CLUSTER: '${{ secrets[inputs.name] }}'}}]}}",
}
SECRETS = {"NYL_SECRET_WORD": WORD, "NYL_SECRET_PEM": PEM, "GITHUB_TOKEN": TOKEN, **VARIABLES}
SECRETS["GITHUB_WORKFLOW_REF"] = "acme/infra/.github/workflows/ci.yml@refs/heads/main"
ENV = {"passthrough": ["GITHUB_TOKEN", *VARIABLES], "secrets": {"WORD": "word", "PEM": "pem"}}
SHOWN = 12
"""The part of an encoded secret that does not depend on the surrounding text."""

LEAK = """\
import base64, html, json, os, sys, urllib.parse as url
for value in map(os.environ.get, ("WORD", "PEM", "GITHUB_TOKEN", "HOOK", "ACCOUNT", "CLUSTER", "LOGIN", "PGPASSWORD")):
    raw = value.encode()
    print(value, value.replace("\\n", "\\\\n"), json.dumps({"told": [value]}), html.escape(value), raw.hex())
    print(url.quote(value, safe=""), url.quote(value), url.quote_plus(value), base64.encodebytes(raw).decode())
    print(*(base64.b64encode(before + raw + b"@").decode() for before in (b"", b"a:", b"user:")))
    print(base64.urlsafe_b64encode(raw).decode())
    print(f"::add-mask::x\\n##[group]{value}\\n::error::{value}\\n- \\x1b[31m{value}\\x1b[0m", file=sys.stderr)
print(json.loads(os.environ["LOGIN"])["pass"], base64.b64decode(os.environ["CLUSTER"]).decode())
"""
LEAKING = ["python3", "tell.py"]


def leaking(world: World) -> World:
    """Declares the secret variables, and adds the program that prints them."""
    for name, text in WORKFLOWS.items():
        world.write(f".github/workflows/{name}.yml", text)
    return world.environment("dev").write("tell.py", LEAK).write("nyl.toml", SETTINGS)


def canaries() -> Iterator[bytes]:
    """What must be nowhere: each secret, each of its lines, and enough of each of their encodings."""
    for text in (WORD, PEM, *LINES, TOKEN, SENSITIVE, MEMBER, DECODED, *PLAIN):
        raw = text.encode()
        yield from (raw, json.dumps(text)[1:-1].encode(), json.dumps(text, ensure_ascii=False)[1:-1].encode())
        yield from (each.encode() for each in (quote(text), quote(text, safe=""), quote_plus(text), raw.hex()))
        encoded = [base64.b64encode(bytes(before) + raw)[4 : 4 + SHOWN] for before in range(3)]
        yield from (*encoded, *(each.translate(bytes.maketrans(b"+/", b"-_")) for each in encoded))


def written(directory: Path) -> Iterator[bytes]:
    """Every file under a directory, and every object of each repository there, whether or not anything refers to it."""
    yield from (each.read_bytes() for each in directory.rglob("*") if each.is_file())
    for head in directory.rglob("HEAD"):
        if (head.parent / "objects").is_dir():
            listing = ["git", "--git-dir", str(head.parent), "cat-file", "--batch", "--batch-all-objects"]
            yield subprocess.run(listing, check=True, capture_output=True).stdout
