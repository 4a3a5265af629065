"""The backend's credentials expire during a real apply, and the printed remedy runs without the runner's files."""

import json
import os
import re
import shlex
import shutil
import signal

import pytest

from tests.support import tools
from tests.support.servers.slow_api import slow_api
from tests.support.servers.state_server import state_server
from tests.support.worlds.declarations import resource

MODULE = """\
terraform {{
  backend "http" {{}}
}}
provider "restapi" {{
  uri                  = "{api}"
  write_returns_object = true
}}
resource "restapi_object" "queue" {{
  for_each = toset({names})
  path     = "/objects"
  data     = "{{}}"
}}
"""
GENERATED_KEY = """\
terraform {{
  backend "http" {{}}
}}
resource "random_id" "key" {{ byte_length = 32 }}
resource "local_sensitive_file" "settings" {{
  filename = "{settings}"
  content  = "key=${{random_id.key.id}}"
}}
"""


@pytest.fixture
def api():
    with slow_api() as server:
        yield server


@pytest.fixture
def backend():
    with state_server() as server:
        yield server


def logged_ids(log):
    return dict(re.findall(r"(\S+): Creation complete after \w+ \[id=(\S+)\]", log))


@pytest.mark.tools
@pytest.mark.parametrize("kind", ["OpenTofu", pytest.param("Terraform", marks=pytest.mark.long)])
def test_a_generated_key_appears_only_in_the_log(world, backend, kind):
    tools.tofu()
    tools.terraform()
    tools.providers()
    settings = world.tmp / "settings"
    spec = {"source": {"path": "infra"}, "backend": backend.backend("db")}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", kind, "db", spec)).environment()
    world.write("infra/main.tf", GENERATED_KEY.format(settings=settings)).initialise()
    backend.is_expired = settings.exists
    reports = {form: world.tmp / form for form in ("markdown", "json")}

    failed = world.nyl(
        "reconcile", "-e", "dev", *(f"--report={form}:{file}" for form, file in reports.items()), exits=3
    )

    key = settings.read_text().removeprefix("key=")
    assert logged_ids(failed.stderr)["random_id.key"] == key
    history = world.git("-C", str(world.clone("reader")), "log", "--all", "--patch")
    for published in (history, *(file.read_text() for file in reports.values())):
        assert "random_id.key" in published
        assert key not in published


@pytest.mark.long
@pytest.mark.tools
def test_the_printed_import_leaves_exactly_one_of_each_resource(world, api, backend):
    tools.tofu()
    tools.providers()
    spec = {"source": {"path": "infra"}, "backend": backend.backend("db")}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec)).environment()
    world.write("infra/main.tf", MODULE.format(api=api.url, names='["old"]')).initialise().reconcile()
    laptop = world.clone("laptop")
    world.write("infra/main.tf", MODULE.format(api=api.url, names='["old", "jobs", "mail"]')).commit()

    backend.is_expired = lambda: len(api.objects) > 1
    comment, document = world.tmp / "comment.md", world.tmp / "report.json"
    failed = world.nyl("reconcile", "-e", "dev", f"--report=markdown:{comment}", f"--report=json:{document}", exits=3)
    for report in (failed.stdout + failed.stderr, comment.read_text(), document.read_text()):
        for fact in ("HTTP error: 403", "with the ID in the log", "-- import"):
            assert fact in " ".join(report.split())
    assert "First import the resources" in comment.read_text()

    backend.is_expired = lambda: False
    shutil.rmtree(world.project / ".git/nyl/backups")
    world.write("README.md", "Unrelated").commit()

    def run(line, exits=0):
        return world.nyl(*shlex.split(line), cwd=laptop, exits=exits)

    later = world.reconcile(exits=3).environment()
    [failure] = [each for each in later["diagnostics"] if each["code"] == "NYL-UNIT-FAILED"]
    hold, record, unlock, resume, recover, plan, reconcile = re.findall(r"`nyl ([^`]+)`", failure["fix"])
    ids = logged_ids(failed.stderr)
    imports = [
        record.replace("<address>", address).replace("<id>", f"/objects/{ids[address]}")
        for address in re.findall(r"`(\S+)` with the ID in the log", failure["message"])
    ]
    world.git(*re.findall(r"`git (\w+)`", failure["fix"]), cwd=laptop)
    run(hold)
    locked = run(imports[0], exits=3)
    run(unlock.replace("<lock>", re.search(r"ID=([\w-]+)", locked.stdout + locked.stderr)[1]))
    for line in (*imports, resume, recover):
        run(line)
    digest = re.search(r"db=(sha256:\w+)", run(plan, exits=(0, 2)).stdout)[1]
    run(reconcile.replace("<digest>", digest))

    [queues] = json.loads(backend.states["/db"])["resources"]
    recorded = sorted(instance["attributes"]["id"] for instance in queues["instances"])
    assert recorded == sorted(api.objects) == ["object-1", "object-2", "object-3"]


@pytest.mark.long
@pytest.mark.tools
def test_a_cancelled_apply_with_a_rejected_state_is_not_repeated(world, backend):
    tools.tofu()
    started = world.tmp / "started"
    os.mkfifo(started)
    created = world.tmp / "created"
    slow = f'provisioner "local-exec" {{ command = "echo >> {created}; echo > {started}; exec sleep 60" }}'
    world.write(
        "infra/main.tf", f'terraform {{\nbackend "http" {{}}\n}}\nresource "terraform_data" "db" {{\n{slow}\n}}'
    )
    spec = {"source": {"path": "infra"}, "backend": backend.backend("db")}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec)).environment().initialise()
    backend.is_expired = created.exists
    run = world.start("reconcile", "-e", "dev")
    started.read_text()
    run.send_signal(signal.SIGINT)
    run.communicate()

    backend.is_expired = lambda: False
    for command, exits in (("status", 4), ("reconcile", 4), ("plan", None), ("reconcile", 4)):
        assert "-- import" in world.nyl(command, "-e", "dev", exits=exits).stderr, command
    assert created.read_text() == "\n"
