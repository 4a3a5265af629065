"""Marked secrets of each kind go through every command that starts a unit's tool, and appear nowhere afterwards.

The script `job` prints its secrets in each step. The module `app` does so in `prepare`, and plans with the sensitive
outputs of `db` and of another team's state. After a rotation, the plans of `job` and `db` have a secret's previous
value. Terraform's states are in a server's memory, so that every file and Git object can be searched.
"""

import json
import os
from collections.abc import Iterator

import click
import pytest

from nyl.cli.root import root
from tests.support import tools
from tests.support.secrets import ENV, SECRETS, SENSITIVE, canaries, leaking, written
from tests.support.servers.state_server import StateServer, state_server
from tests.support.worlds.declarations import resource
from tests.support.worlds.previews import NAME, PREVIEWED, expire, template
from tests.support.worlds.world import World

WITHOUT_UNIT_TOOLS = {
    *("init", "discover", "validate", "attest", "promote", "status", "history", "recover", "hold", "resume"),
    *("create environment", "create unit", "delete environment", "delete unit", "lease show", "lease break"),
    *(f"update {name}" for name in ("cluster", "github", "schemas", "source-locks")),
    *(f"get {name}" for name in ("environments", "targets", "kinds", "units", "unit", "outputs", "artifacts")),
    *(f"get {name}" for name in ("runs", "states", "promotions", "inputs", "graph")),
    *(f"state {name}" for name in ("init", "forget", "move", "delete", "show", "check", "publish", "reset")),
    *("render", "diff", "apply", "render-tree", "diff-tree", "publish-tree", "vendor"),
    *("hooks install", "hooks uninstall", "hooks status", "github check", "comment upsert"),
    *("freeze", "unfreeze", "schema", "help", "version"),
}
"""A new command either gets a step in the test, or belongs here. `nyl action` has `action/test_canary.py`, and
`nyl diff` and `nyl diff-tree` have `kubernetes/test_secret_data.py`."""

MARK = b"cnry"
"""The start of every secret. The project's files are searched too, so they have it in two parts."""
MORE_SECRETS = {
    "DATABASE": "postgres://app:cnry-in-url-12@db/app",
    "NYL_SECRET_ADMIN": "cnry-admin-63",
    "NYL_SECRET_DOTENV": "HOST=db.example.test\nexport DB_PASSWORD='cnry-dotenv-48' # rotated in May\n",
}
TYPED = "cnry-typed-argument-90"
TELL = """#!/bin/sh
python3 tell.py
token=$(echo cn''ry-obtained-41)
echo "::add-mask::$token"
login=${DATABASE#*app:}
eval "$DOTENV"
echo "$1: $WORD $PGPASSWORD $token ${login%@*} $DB_PASSWORD $HOST."
case $1 in plan | verify) printf -- '-TOKEN=cn''ry-previous-17\\n+TOKEN=%s\\n' "$token" ;; esac
"""
PRODUCER = """
terraform {
  backend "http" {}
}
variable "admin" {}
locals { key = sensitive(join("", ["cn", "ry-sensitive-value-36"])) }
resource "terraform_data" "admin" { input = "db ${file("../version")} pw=${var.admin}" }
resource "terraform_data" "key" { input = { key = local.key, version = file("../version") } }
output "host" { value = "db.internal" }
output "password" {
  value     = join("", ["cn", "ry-remote-state-25-", file("../version")])
  sensitive = true
}
"""
READER = """
terraform {
  backend "http" {}
}
variable "db" {}
variable "dba" {}
variable "pin" {
  default   = ""
  sensitive = true
}
data "terraform_remote_state" "db" {
  backend = "http"
  config  = { address = var.db }
}
data "terraform_remote_state" "dba" {
  backend = "http"
  config  = { address = var.dba }
}
locals {
  db  = data.terraform_remote_state.db.outputs
  dba = data.terraform_remote_state.dba.outputs
}
resource "terraform_data" "dba" { input = "${local.dba.host} ${local.dba.password} ${file("../version")}" }
resource "terraform_data" "app" { input = "${local.db.host} ${local.db.password} ${file("../version")}" }
"""
MODULES = ("db v1 pw=***", "db.internal *** v1", "dba.internal *** v1")
"""What the plans of `db` and `app` show for the first version."""


def told(*steps: str) -> list[str]:
    """Return the masked lines that `tell.sh` prints in these steps."""
    return [f"{step}: *** *** *** *** *** db.example.test." for step in steps]


def foreign_state(password: str) -> bytes:
    outputs = {
        "host": {"value": "dba.internal", "type": "string"},
        "password": {"value": password, "type": "string", "sensitive": True},
    }
    return json.dumps({"version": 4, "lineage": "dba", "serial": 1, "outputs": outputs}).encode()


def commands(group: click.Group, prefix: str = "") -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, f"{prefix}{name} ")
        elif command is not None:
            yield f"{prefix}{name}", command


class Search:
    """Runs commands with all their reports and logs, and searches for the secrets after each one."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.commands = dict(commands(root))
        self.ran: set[str] = set()

    def run(self, name: str, arguments: str, shows: list[str], exits: int = 0) -> None:
        """Run a command. It must print the masked texts in `shows`, which proves that it handled the secrets."""
        accepted = {option for parameter in self.commands[name].params for option in parameter.opts}
        reports = [f"--report={form}:{self.world.tmp}/report.{form}" for form in ("json", "markdown", "summary")]
        wanted = ["--verbose", "--environment=dev", f"--unit-log-dir={self.world.tmp}/logs", *reports]
        options = [option for option in wanted if option.partition("=")[0] in accepted]
        done = self.world.nyl(*name.split(), *options, *arguments.split(), exits=exits)
        self.ran.add(name)

        printed = done.stdout + done.stderr
        assert [text for text in shows if text not in printed] == [], printed
        # The terminal may echo an ID or a value that the operator has typed, but nyl must not write it anywhere.
        texts = [printed.replace(TYPED, "").encode(), *written(self.world.tmp)]
        leaks = [(secret, text) for secret in {MARK, *canaries()} for text in texts if secret in text]
        assert [line for secret, text in leaks for line in text.splitlines() if secret in line] == []
        assert not leaks


@pytest.fixture
def server() -> Iterator[StateServer]:
    with state_server() as served:
        yield served


@pytest.fixture
def world(world: World, server: StateServer) -> World:
    world.environ |= SECRETS | MORE_SECRETS
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    template(leaking(world)).write("tell.sh", TELL).write("version", "v1")
    env = {"passthrough": [*ENV["passthrough"], "DATABASE"], "secrets": ENV["secrets"] | {"DOTENV": "dotenv"}}
    files = ["tell.*", "version"]

    script = f"""./tell.sh command
    printf '{{"host": "job", "password": "%s%s"}}' {SENSITIVE[:2]} {SENSITIVE[2:]} > "$NYL_OUTPUTS" """
    outputs = {"host": {"type": "string"}, "password": {"type": "string", "sensitive": True}}
    steps = {step: ["./tell.sh", step] for step in ("plan", "verify", "teardown")}
    steps["fingerprint"] = 'echo "fingerprint: $PGPASSWORD $ACCOUNT." >&2; test ! -e "$HOME/broken"'
    job = {"files": [*files, "scripts/**"], "env": env, "outputs": outputs, "idempotent": True, **steps}
    world.unit("job", script=script, labels=PREVIEWED, claims=[f"job/{NAME}"], **job)

    db = {"files": files, "env": {"secrets": {"TF_VAR_admin": "admin"}}}
    address = server.backend(f"{NAME}-db")["address"]
    variables = {"db": address, "dba": server.backend("dba")["address"]}
    server.states["/dba"] = foreign_state("cnry-foreign-one-52")
    app = {"files": files, "env": env, "variables": variables, "prepare": "./tell.sh prepare"}
    for name, module, spec in (("db", PRODUCER, db), ("app", READER, app)):
        spec |= {"source": {"path": name}, "backend": server.backend(f"{NAME}-{name}")}
        world.write(f"{name}/main.tf", module)
        world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec, PREVIEWED))
    return world.initialise()


def test_no_command_reveals_a_secret(world: World, server: StateServer) -> None:
    search = Search(world)
    search.run("reconcile", "", [*told("command", "prepare"), *MODULES])

    world.write("version", "v2").commit()
    world.environ["NYL_SECRET_ADMIN"] = "cnry-rotated-admin-64"
    server.states["/dba"] = foreign_state("cnry-foreign-two-53")
    search.run("plan", "--preview", [*told("plan", "prepare"), *MODULES, 'key     = "***"', "-TOKEN=***"], exits=2)
    search.run("reconcile", "", [*told("command", "prepare"), *MODULES])
    search.run("rollback", "--yes", [*told("command", "prepare"), *MODULES])
    search.run("get versions", "-o json", ["rolled"])

    server.states["/dev-db"] = server.states["/dev-db"].replace(b"remote-state", b"rotated")
    search.run("verify", "", [*told("verify", "prepare"), "db.internal *** v1", "-TOKEN=***"], exits=3)

    world.nyl("hold", "-e", "dev", "--unit", "app")
    search.run("exec", f"--unit app -- import terraform_data.app {TYPED} -no-color", told("prepare"), exits=3)
    search.run("exec", f"--unit app -- validate -var pin={TYPED} -var=pin={TYPED}", told("prepare"))
    server.hold("dev-app", ID="stale")
    search.run("force-unlock", "--unit app stale", told("prepare"))
    world.nyl("resume", "-e", "dev", "--unit", "app")

    (world.tmp / "home/broken").touch()
    for name in ("get output", "get artifact"):
        search.run(name, "job/host", ["fingerprint: *** ***."], exits=1)
    (world.tmp / "home/broken").unlink()

    search.run("teardown", "--all", [*told("teardown", "prepare"), *MODULES])

    world.write("version", "v1").commit()
    search.run("preview up", "pr-7", [*told("command", "prepare"), *MODULES])
    search.run("preview down", "pr-7", [*told("teardown", "prepare"), *MODULES])
    world.nyl("preview", "up", "pr-7")
    expire(world)
    search.run("preview prune", "", [*told("teardown", "prepare"), *MODULES])

    assert search.commands.keys() - search.ran == WITHOUT_UNIT_TOOLS
