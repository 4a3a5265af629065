"""`plan --preview`, `reconcile --plan` and `approval.when: destructive`."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from nyl.core.canonical import digest_bytes
from tests.support import tools
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.publications import PublicationWorld, published
from tests.support.worlds.world import World

_MODULE = """\
terraform {
  backend "local" {}
}
variable "value" {}
resource "terraform_data" "main" { triggers_replace = var.value }
output "known" { value = var.value }
output "id" { value = terraform_data.main.id }
"""
_REPLACED = [{"address": "terraform_data.main", "action": "replace"}]


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path).environment()


def _stack(world: World, name: str, value: Any, extra: str = "", **spec: Any) -> World:
    tools.tofu()
    spec |= {
        "source": {"path": name},
        "variables": {"value": value},
        "backend": {"path": str(world.tmp / f"{name}.tfstate")},
        "outputs": {"known": {"type": "string"}, "id": {"type": "string"}},
    }
    world.write(f"{name}/main.tf", _MODULE + extra)
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))


def _review(world: World, *options: str) -> Any:
    world.commit()
    plan = world.plan(*options)
    (world.tmp / "plan.json").write_text(plan.stdout)
    return plan


def _apply(world: World, *options: str, exits: int = 0) -> Any:
    return world.reconcile("--plan", world.tmp / "plan.json", *options, exits=exits)


@pytest.mark.long
def test_consumers_run_only_within_their_previews(world: World) -> None:
    _stack(world, "net", "a")
    _stack(world, "app", from_unit("net", "known"))
    _stack(world, "db", from_unit("net", "id"))
    plan = _review(world, "--preview")
    assert (plan.code, plan.codes) == (2, {"NYL-STATE-MISSING"})
    assert plan.unit("db")["preview"]["unknown"] == ["spec.variables.value (output id of net)"]
    _apply(world.initialise())
    assert digest_bytes(plan.stdout.encode()) in world.message()

    plan = _review(_stack(world, "net", "b"), "--preview")
    assert plan.verdicts() == {"net": "execute", "app": "blocked", "db": "blocked"}
    assert (plan.unit("app")["resources"], plan.unit("app")["preview"]["assumed"]) == (_REPLACED, [])
    assert "changeDigest" not in plan.unit("app")
    assert plan.unit("db")["preview"]["assumed"] == ["spec.variables.value (output id of net)"]
    before = (world.tmp / "db.tfstate").read_text()
    run = _apply(world, exits=2)
    assert run.verdicts() == {"net": "executed", "app": "executed", "db": "awaiting-approval"}
    assert "it would also replace terraform_data.main" in run.unit("db")["detail"]
    assert (world.tmp / "db.tfstate").read_text() == before


def test_a_unit_without_a_preview_may_not_destroy(world: World) -> None:
    _stack(world.unit("net"), "app", "a", dependsOn=["net"]).initialise().reconcile()
    app = _review(_stack(world.unit("net", script="true"), "app", "b", dependsOn=["net"])).unit("app")
    assert app["mayRun"]
    assert app["explanation"]["values"] == [{"field": "spec.variables.value", "old": '"a"', "new": '"b"'}]
    assert "no plan or preview, and it would replace" in _apply(world, exits=2).unit("app")["detail"]


def test_a_failed_preview_is_a_warning_with_the_whole_error(world: World) -> None:
    _stack(world.unit("net"), "app", "a", 'output "bad" { value = var.nope }', dependsOn=["net"]).commit()
    plan = world.nyl("plan", "-e", "dev", "--preview", exits=2)
    assert "Provisional changes for app" in plan.stdout
    assert "(main.tf line 8)" in plan.stdout
    assert "var.nope" in plan.stdout


def test_only_destructive_changes_need_approval(world: World) -> None:
    approval = {"mode": "manual", "when": "destructive"}
    _stack(world, "db", "a", approval=approval).initialise().reconcile()
    assert _review(_stack(world, "db", "b", approval=approval)).verdicts() == {"db": "await-approval"}
    assert "replace terraform_data.main" in _apply(world, exits=2).unit("db")["detail"]
    assert _apply(world, "--approve-all").verdicts() == {"db": "executed"}
    assert "does not produce a plan" in world.unit("job", approval=approval).nyl("validate", exits=1).stderr


@pytest.mark.long
def test_a_teardown_waits_if_the_infrastructure_changed(world: World) -> None:
    _stack(world, "db", "a").initialise().reconcile()
    _review(world.remove("units/db.yaml"))
    state = world.tmp / "db.tfstate"
    reviewed = state.read_text()
    state.write_text(reviewed.replace('"main"', '"other"'))
    assert "also delete terraform_data.other" in _apply(world, "--allow-teardown", exits=2).unit("db")["detail"]
    state.write_text(reviewed)
    assert _apply(world, exits=2).verdicts() == {"db": "pending-teardown"}
    assert _apply(world, "--allow-teardown").verdicts() == {"db": "removed"}


def test_changes_after_the_plan_wait_even_with_approval(world: World) -> None:
    world.unit("old", teardown=["true"]).unit("released").unit(
        "drifted", verify=["sh", "-c", "exit 2"], idempotent=True
    )
    world.initialise().reconcile()
    _review(world.pair().unit("edited"), "--preview")
    world.nyl("verify", "-e", "dev", exits=3)
    world.unit("migrate", script="true", values={"host": from_unit("database", "host")}).unit("edited", script="true")
    world.unit("new").remove("units/old.yaml").remove("units/released.yaml").forget().commit()
    assert _apply(world, "--allow-teardown", "--approve-all", exits=2).verdicts() == {
        "database": "executed",
        **dict.fromkeys(("migrate", "edited", "new", "drifted"), "awaiting-approval"),
        **dict.fromkeys(("old", "released"), "pending-teardown"),
    }
    assert world.ran() == ["database"]


def test_a_checked_plan_step_runs_once(world: World) -> None:
    step = ["sh", "-c", f"echo plan >> {world.log}"]
    world.unit("db", plan=step, approval={"mode": "manual", "when": "destructive"}).initialise().reconcile()
    assert world.ran() == ["plan", "db"]
    world.unit("db", script="true", plan=["echo", "drop"], approval={"mode": "manual", "when": "destructive"}).commit()
    assert "may be destructive" in world.reconcile(exits=2).unit("db")["detail"]


def test_previews_cross_environments_and_bind_fingerprints(world: World) -> None:
    both, external = ("-e", "dev", "-e", "base"), world.tmp / "external"
    for name in ("dev", "base"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    external.write_text("reviewed")
    fingerprint = ["sh", "-c", f'cat "$NYL_INPUTS" {external}']
    world.unit("app", labels={"in": "dev"}, values={"id": from_unit("net", "id", "base")}, fingerprint=fingerprint)
    world.unit("net", labels={"in": "base"}, writes={"id": "a"}).initialise("dev", "base").reconcile(*both)
    plan = _review(world.unit("net", labels={"in": "base"}, writes={"id": "b"}), "--preview", *both)
    assert plan.unit("app")["preview"]["assumed"] == ["spec.values.id (output id of base/net)"]
    external.write_text("changed")
    assert "own inputs changed" in _apply(world, *both, exits=2).unit("app")["detail"]
    external.write_text("reviewed")
    assert _apply(world, *both).verdicts() == {"app": "executed"}


def test_a_previewed_publication_accepts_a_new_image(tmp_path: Path) -> None:
    copied(tmp_path / "world", published)
    world = PublicationWorld(tmp_path / "world", laid=True)
    world.image("example.com/web:2")
    assert _review(world, "--preview").unit("kubernetes")["preview"]["assumed"]
    world.write("README.md", "unrelated").commit()
    assert _apply(world).verdicts() == {"image": "executed", "kubernetes": "executed"}


def test_an_unusable_plan_file_has_no_effect(world: World) -> None:
    plan = _review(world.pair().initialise())
    before = world.state_refs()
    for text, problem in (
        (plan.stdout[:-9], "is not the output"),
        (plan.stdout.replace("PlanReport", "StatusReport"), "is not the output"),
        (plan.stdout.replace('"dev"', '"prod"'), "does not contain environment dev"),
        (plan.stdout.replace(plan.environment()["project"], digest_bytes(b"")), "another project"),
    ):
        (world.tmp / "plan.json").write_text(text)
        assert problem in _apply(world, exits=1).diagnostics[0]["message"]
    assert (world.ran(), world.state_refs()) == ([], before)


@pytest.mark.parametrize("state", [{}, {"desiredRef": "old-state", "observedRef": "old-state"}])
def test_a_preview_warns_about_a_removed_environment(world: World, state: dict[str, str]) -> None:
    world.environment("old", state=state).unit("app").initialise("dev", "old").reconcile("-e", "old")
    assert not _review(world.remove("environments/old.yaml").environment("new")).diagnostics
    (warning,) = world.plan("--preview", exits=0).diagnostics
    assert "old is no longer declared, but its state still records units: app" in warning["message"]
    renamed = world.nyl("plan", "-e", "new", "--preview")
    assert "fix: if you renamed old to new, run `nyl state move -e new --from-environment old`;" in renamed.stderr


def _resources(world: World, name: str) -> dict[str, Any]:
    state = json.loads((world.tmp / f"{name}.tfstate").read_text())
    return {each["name"]: each["instances"][0]["attributes"] for each in state["resources"]}


def test_a_new_output_updates_its_consumer_with_one_init_plan_and_apply(world: World) -> None:
    task = 'variable "image" {}\nresource "terraform_data" "task" { input = var.image }\n'
    log = world.tmp / "tofu.log"
    _stack(world.unit("build", writes={"ref": "v1"}), "app", "a", task, env={"optional": ["TF_LOG*"]})
    world.write("units/app.yaml", _with_variable(world, "app", "image", from_unit("build", "ref")))
    world.initialise().reconcile()
    _review(world.unit("build", writes={"ref": "v2"}), "--preview")
    world.environ |= {"TF_LOG": "INFO", "TF_LOG_PATH": str(log)}
    assert _apply(world).verdicts() == {"build": "executed", "app": "executed"}
    assert _resources(world, "app")["task"]["input"]["value"] == "v2"
    assert re.findall(r'CLI command args: \[\]string\{"(\w+)', log.read_text()) == ["init", "plan", "show", "apply"]


def _with_variable(world: World, unit: str, name: str, value: Any) -> str:
    document = yaml.safe_load((world.project / f"units/{unit}.yaml").read_text())
    document["spec"]["variables"][name] = value
    return resource(document["apiVersion"], document["kind"], unit, document["spec"])


def test_the_second_of_two_close_merges_applies_the_remainder(world: World) -> None:
    first = 'resource "terraform_data" "a" { input = 1 }\n'
    second = first.replace("1", "2") + 'resource "terraform_data" "b" { input = terraform_data.a.id }\n'
    _stack(world, "app", "a").initialise().reconcile()
    older = _stack(world, "app", "a", first).commit()
    _review(_stack(world, "app", "a", second))
    world.reconcile("--source", older)
    assert _apply(world).verdicts() == {"app": "executed"}
    assert _resources(world, "app").keys() == {"main", "a", "b"}


def test_a_provisioner_cannot_change_after_the_plan(world: World) -> None:
    extra = 'resource "terraform_data" "a" {\n  provisioner "local-exec" { command = "true" }\n}\n'
    plan = _review(_stack(world, "app", "a", extra).initialise())
    _stack(world, "app", "a", extra.replace("true", "false")).commit()
    run = _apply(world, "--approve", f"app={plan.unit('app')['changeDigest']}", exits=2)
    assert "execution key changed" in run.unit("app")["detail"]


@pytest.mark.long
def test_an_unseen_destruction_reports_its_plan_and_runs_with_that_digest(world: World) -> None:
    _stack(world.unit("job", teardown=["true"]), "db", "a").initialise().reconcile()
    _review(_stack(world.remove("units/job.yaml"), "db", "b"))
    seen = world.tmp / "seen.json"
    seen.write_text('{"environments": {}}')
    run = _apply(world, "--shown", seen, "--allow-teardown", "--approve-all", exits=2)
    assert run.verdicts() == {"db": "awaiting-approval", "job": "pending-teardown"}
    assert (run.unit("db")["resources"], "must be replaced" in run.unit("db")["changes"]) == (_REPLACED, True)
    seen.write_text(run.stdout)
    assert _apply(world, "--shown", seen, "--allow-teardown", exits=2).verdicts()["db"] == "executed"
    assert _apply(world, "--shown", world.tmp / "plan.json", "--allow-teardown").verdicts()["job"] == "removed"


@pytest.mark.parametrize(
    "changed",
    [
        'resource "terraform_data" "a" { input = sensitive("0.0.0.0/0") }',
        'resource "terraform_data" "a" {\n  input = sensitive("10.0.0.0/8")\n  lifecycle {\n    action_trigger {\n'
        "      events = [after_create]\n      actions = [action.local_command.notify]\n    }\n  }\n}\n"
        'action "local_command" "notify" {\n  config { command = "true" }\n}\n',
        'resource "terraform_data" "a" {\n  provisioner "local-exec" { command = "true" }\n}\n',
    ],
    ids=["sensitive value", "action", "provisioner"],
)
def test_an_approved_digest_covers_hidden_values_and_actions(world: World, changed: str) -> None:
    tools.terraform()
    spec = {"source": {"path": "app"}, "backend": {"path": str(world.tmp / "app.tfstate")}}
    world.write("units/app.yaml", resource("units.gitops.nyl/v1", "Terraform", "app", spec))
    world.write("app/main.tf", 'terraform {\n  backend "local" {}\n}\n')
    attribute = 'input = sensitive("10.0.0.0/8")' if "sensitive" in changed else ""
    world.write("app/a.tf", f'resource "terraform_data" "a" {{ {attribute} }}').initialise()
    approved = world.plan().unit("app")["changeDigest"]
    world.write("app/a.tf", changed).commit()
    stopped = world.reconcile("--approve", f"app={approved}", exits=2).unit("app")
    assert ("invoke" in {each["action"] for each in stopped["resources"]}) is ("action" in changed)
    world.reconcile("--approve", f"app={stopped['changeDigest']}")
