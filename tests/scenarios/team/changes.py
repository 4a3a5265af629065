"""The edits that a commit can make. Each value contains the commit's number, so only a revert repeats one."""

import re

from tests.scenarios.team.records import PATCH, Resources
from tests.support.worlds.declarations import resource
from tests.support.worlds.sops import set_secret
from tests.support.worlds.world import World

ENVIRONMENT = "{{ environment.metadata.name }}"
RESOURCE_FILES = ("app/patch", "app/version", "*.tf")
UNIT_DIRECTORIES = ("app", "cache", "roles", "store")
SECRETS_FILE = "secrets.yaml"
TOKEN_COPY = "token.txt"
"""Tells the oracle a commit's secret. No unit reads it."""
TOFU_SETTINGS = {"GOGC": "off", "GOMAXPROCS": "1", "TF_DISABLE_PLUGIN_TLS": "1"}
"""These halve the CPU of a short command, which otherwise generates certificates to connect to each provider."""

_ROOT = 'terraform {\n  backend "local" {}\n}\nvariable "cloud" {}\n'
_SMOKE_TEST = """\
result=pass
if grep -q flaky app/version && mkdir "$1/tested-$(cat app/version)" 2>/dev/null; then result=fail; fi
echo $result > "$1/smoke"
printf '{"works": "%s"}' $result > "$NYL_ATTESTATIONS"
"""


def docs(world: World, number: int) -> None:
    world.write(f"docs/{number}.md", "Notes\n")


def readme(world: World, number: int) -> None:
    """Edit the module of `store` without changing its plan."""
    world.write("store/README.md", f"Edition {number}\n")


def label(world: World, number: int) -> None:
    """Update a resource in place."""
    world.write("store/label.tf", f'resource "terraform_data" "label" {{\n  input = "label{number}"\n}}\n')


def release(world: World, number: int) -> None:
    world.write("app/version", f"v{number}\n")


def failing(world: World, number: int) -> None:
    """Release a version whose script fails in `prod` after the version has gone live."""
    world.write("app/version", f"v{number}-failing\n")


def flaky(world: World, number: int) -> None:
    """Release a version whose smoke test fails in each environment until it is repeated."""
    world.write("app/version", f"v{number}-flaky\n")
    cloud = f"{world.tmp}/cloud/{ENVIRONMENT}"
    test = ["sh", "-c", _SMOKE_TEST, "smoke", cloud]
    spec = {"command": test, "verify": test, "files": ["app/version"], "attestations": [{"name": "works"}]}
    spec |= {"idempotent": True, "dependsOn": [{"unit": "app", "rerun": True}]}
    world.write("units/smoke.yaml", resource("units.gitops.nyl/v1", "Command", "smoke", spec))


def patch(world: World, number: int) -> None:
    """Make a hotfix's edit. It has its own file, so that it never conflicts with a release."""
    world.write("app/patch", f"patch{number}\n")


def rotate(world: World, number: int) -> None:
    """Replace the secret that `app` receives."""
    set_secret(world, SECRETS_FILE, "token", f"token-{number:04}")
    world.write(TOKEN_COPY, f"token-{number:04}")


def add(world: World, number: int) -> None:
    write_volume(world, "store", f"volume_n{number}", "${local.zone}")


def zone(world: World, number: int) -> None:
    """Replace the added volumes, including those that are merged after this change was planned."""
    world.write("store/zone.tf", f'locals {{ zone = "zone{number}" }}\n')


def replace(world: World, number: int) -> None:
    write_volume(world, "store", "volume_a", f"type{number}")


def remove(world: World, number: int) -> None:
    """Delete a volume other than the database's, or add one if none is left."""
    files = [file for file in world.root.glob("store/volume_*.tf") if file.stem != "volume_db"]
    if files:
        max(files).unlink()
    else:
        add(world, number)


def rebuild(world: World, number: int) -> None:
    """Replace the database. Its outputs stay equal, but it loses the role that the unit `roles` created in it."""
    write_volume(world, "store", "volume_db", f"type{number}", _provisioner("rm -f ${var.cloud}/database/role"))


def port(world: World, number: int) -> None:
    """Change an output that `roles` reads."""
    world.write("store/port.tf", f'output "port" {{\n  value = "port{number}"\n}}\n')


def migrate(world: World, number: int) -> None:
    """Replace a resource that holds no data."""
    _write_migration(world, f"m{number}", "true")


def broken(world: World, number: int) -> None:
    """Make the apply of `store` fail, and leave a tainted resource."""
    _write_migration(world, f"m{number}-failing", "false")


def retire(world: World, number: int) -> None:
    """Remove the unit `cache`, or declare it if it is missing."""
    if (world.root / "units/cache.yaml").exists():
        world.remove("units/cache.yaml").remove("cache")
    else:
        declare_root(world, "cache")
        write_volume(world, "cache", "volume_cache", f"type{number}")


WEIGHTS = {
    docs: 3,
    readme: 2,
    label: 2,
    release: 6,
    failing: 2,
    flaky: 2,
    rotate: 1,
    add: 1.5,
    zone: 1,
    replace: 2,
    remove: 2,
    rebuild: 1,
    port: 1,
    migrate: 0.5,
    broken: 1,
    retire: 1,
}
"""How often a random history makes each change."""
CHANGES = {change.__name__: change for change in WEIGHTS}


def declared(text: str) -> Resources:
    """Return the resources that a commit declares, given the concatenated `RESOURCE_FILES`."""
    [current_zone] = re.findall(r'zone = "(\w+)"', text)
    text = text.replace("${local.zone}", current_zone)
    # A block's value is the string in its first line.
    values = dict(re.findall(r'"(volume_\w+|label|migration|port)" \{\n.*"(.+)"', text))
    patch_level, version = text.split()[:2]
    return values | {PATCH: patch_level, "app": version, "role": "granted"}


def declare_root(world: World, name: str, labels: dict[str, str] | None = None, **spec: object) -> None:
    cloud = f"{world.tmp}/cloud/{ENVIRONMENT}"
    spec |= {"source": {"path": name}, "backend": {"path": f"{cloud}/{name}.tfstate"}, "variables": {"cloud": cloud}}
    spec["env"] = {"optional": list(TOFU_SETTINGS)}
    world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec, labels))
    world.write(f"{name}/main.tf", _ROOT)


def write_volume(world: World, root: str, name: str, value: str, provisioner: str = "") -> None:
    body = f'  keepers = {{ value = "{value}" }}\n  byte_length = 8\n{provisioner}'
    world.write(f"{root}/{name}.tf", f'resource "random_id" "{name}" {{\n{body}}}\n')


def _write_migration(world: World, value: str, command: str) -> None:
    body = f'  triggers_replace = "{value}"\n{_provisioner(command)}'
    world.write("store/migration.tf", f'resource "terraform_data" "migration" {{\n{body}}}\n')


def _provisioner(command: str) -> str:
    return f'  provisioner "local-exec" {{ command = "{command}" }}\n'
