"""Terraform and OpenTofu on the S3 backend: nyl writes the same state as a manual apply, and removes stale locks."""

import json
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support import tools
from tests.support.faults.gates import wait_until
from tests.support.servers.s3 import serve_s3
from tests.support.worlds.stacks import environments, module, stack

BACKEND = 'terraform {\n  backend "s3" {}\n}\n'
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def data(name, body=""):
    return f'resource "terraform_data" "{name}" {{\n  {body}\n}}\n'


def encryption(method, fallback=None):
    """Return a block that writes the state with `method`, and can also read it with `fallback`."""
    blocks, references = [], []
    for name in filter(None, (method, fallback)):
        if name == "plain":
            blocks.append('method "unencrypted" "plain" {}')
        else:
            blocks.append(f'key_provider "pbkdf2" "{name}" {{\npassphrase = "{name * 8}"\niterations = 200000\n}}')
            blocks.append(f'method "aes_gcm" "{name}" {{\nkeys = key_provider.pbkdf2.{name}\n}}')
        references.append(f"method = method.{'unencrypted' if name == 'plain' else 'aes_gcm'}.{name}\n")
    state = references[0] + "".join(f"fallback {{\n{reference}}}\n" for reference in references[1:])
    return "terraform {\nencryption {\n" + "\n".join(blocks) + f"\nstate {{\n{state}}}\n}}\n}}\n"


ORDERED = "depends_on = [terraform_data.a]\n  lifecycle {\n    create_before_destroy = true\n  }"
MOVED = "moved {\n  from = terraform_data.b\n  to = terraform_data.c\n}\n"
IMPORT = 'import {\n  to = terraform_data.d\n  id = "existing"\n}\n'
REMOVED = "removed {\n  from = terraform_data.c\n  lifecycle {\n    destroy = false\n  }\n}\n"
LAST = data("a") + data("d")
COMMITS = [
    data("a") + data("b"),
    data("a") + data("b", ORDERED),  # an empty plan
    data("a") + data("c", ORDERED) + MOVED + data("d") + IMPORT,
    LAST + REMOVED,
]
ENCRYPTED = [LAST + encryption("old", "plain"), LAST + encryption("new", "old"), LAST + encryption("new")]


@pytest.fixture(scope="module")
def s3():
    with serve_s3() as server:
        yield server


def declare(world, s3, key, kind="OpenTofu", **spec):
    world.environ |= s3.credentials
    return stack(environments(world), "db", kind=kind, backend=s3.backend(key), env={"optional": ["AWS_*"]}, **spec)


@pytest.mark.parametrize(("program", "kind"), [("terraform", "Terraform"), ("tofu", "OpenTofu")])
def test_each_commit_returns_the_same_state_as_a_manual_apply(world, s3, program, kind):
    tool, manual, keys = tools.tool(program), world.tmp / "manual", (f"{program}/nyl", f"{program}/manual")
    module(declare(world, s3, keys[0], kind), "a", backend="s3").initialise()
    manual.mkdir()
    (manual / "backend.json").write_text(json.dumps(s3.backend(keys[1])))

    def run(*arguments):
        done = subprocess.run([tool, *arguments], cwd=manual, env=world.environ, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def comparable(key):
        state = s3.state(key)
        keys_used = sorted(state.get("meta", ()))
        if keys_used:  # decrypt it with the commit's configuration
            (manual / "copy").mkdir(exist_ok=True)
            (manual / "copy/main.tf").write_text((manual / "main.tf").read_text().removeprefix(BACKEND))
            (manual / "copy/terraform.tfstate").write_text(json.dumps(state))
            state = json.loads(run("-chdir=copy", "state", "pull"))
        return keys_used, UUID.sub("id", json.dumps(state | {"serial": 0, "lineage": ""}, indent=1))

    def apply_manually(is_first):
        if is_first:
            run("init", "-backend-config=backend.json")
        run("apply", "-auto-approve")

    states = []
    for text in COMMITS + (ENCRYPTED if program == "tofu" else []):
        (manual / "main.tf").write_text(BACKEND + text)
        world.write("stacks/a/main.tf", BACKEND + text).commit()
        with ThreadPoolExecutor() as pool:
            applied = pool.submit(apply_manually, not states)
            assert world.reconcile().verdicts() == {"db": "executed"}
        applied.result()
        states.append(comparable(keys[0]))
        assert states[-1] == comparable(keys[1])
    assert "create_before_destroy" in states[1][1]
    assert states[-1][0] == (["key_provider.pbkdf2.new"] if program == "tofu" else [])


@pytest.mark.long
@pytest.mark.parametrize("kind", ["Terraform", "OpenTofu"])
def test_the_command_in_the_error_removes_a_stale_lock(world, s3, kind):
    tools.tool("terraform" if kind == "Terraform" else "tofu")
    key = f"{kind}/locked"
    module(declare(world, s3, key, kind, lockTimeout="0s"), "a", backend="s3").initialise()

    def unlock(*options):
        s3.lock(key)
        command = shlex.split(re.findall(r"`nyl (force-unlock [^`]+)`", world.reconcile(*options, exits=3).stdout)[0])
        assert "NYL-EXEC-FAILED" in world.report(*command[:-1], "another-id", exits=3).codes
        world.nyl(*command)

    if kind == "Terraform":  # the unit has no receipt yet
        unlock()
    assert world.reconcile().verdicts() == {"db": "executed"}
    if kind == "OpenTofu":
        world.remove("units/db.yaml").commit()
        unlock("--allow-teardown")
        assert world.reconcile("--allow-teardown").verdicts() == {"db": "removed"}


def test_the_lock_of_a_live_run_is_kept_until_its_lease_is_broken(world, s3):
    tools.tofu()
    key, started = "killed", world.tmp / "started"
    script = f"touch {started}; while [ -e {started} ]; do sleep 0.05; done"
    waits = f'provisioner "local-exec" {{\n    command = "{script}"\n  }}'
    declare(world, s3, key).write("stacks/a/main.tf", BACKEND + data("a", waits)).initialise()
    run = world.start("reconcile", "-e", "dev")
    try:
        wait_until(started.exists)
        command = ("force-unlock", "-e", "dev", "--unit", "db", s3.state(f"{key}.tflock")["ID"])
        assert "NYL-LEASE-HELD" in world.report(*command, exits=2).codes
        world.nyl("lease", "break", "-e", "dev", "--reason", "The runner is gone")
        world.nyl(*command)
        assert not s3.client.list_objects_v2(Bucket=s3.bucket, Prefix=f"{key}.tflock")["KeyCount"]
    finally:
        started.unlink(missing_ok=True)
        run.communicate()


@pytest.mark.long
def test_two_manually_applied_environments_are_adopted_without_changes(world, s3):
    tool, names = tools.tofu(), ("dev", "prod")
    world.environ |= s3.credentials
    world.remove("nyl.toml").write(".gitignore", ".terraform/\n")
    world.write("app/main.tf", BACKEND + 'variable "size" { default = 0 }\n' + data("a", "input = var.size"))
    for size, name in enumerate(names, 1):
        settings = "".join(f"{key} = {json.dumps(value)}\n" for key, value in s3.backend(f"adopted/{name}").items())
        world.write(f"backends/{name}.hcl", settings).write(f"app/{name}.tfvars", f"size = {size}\n")
        init = ("init", "-reconfigure", f"-backend-config=../backends/{name}.hcl")
        for arguments in (init, ("apply", "-auto-approve", f"-var-file={name}.tfvars")):
            subprocess.run([tool, *arguments], cwd=world.project / "app", env=world.environ, check=True)
    before = [s3.state(f"adopted/{name}")["resources"] for name in names]

    world.nyl("discover", "--write", "--kind", "OpenTofu")
    world.initialise(*names)

    for name in names:
        assert world.reconcile("-e", name).verdicts(name) == {"app": "executed"}
    assert [s3.state(f"adopted/{name}")["resources"] for name in names] == before
