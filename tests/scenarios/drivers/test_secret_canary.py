"""No secret reaches a log, a report or a Git object, whatever a driver or a tool does with it."""

import json
from pathlib import Path

from tests.support import tools
from tests.support.secrets import written
from tests.support.worlds.declarations import resource
from tests.support.worlds.gadgets import GROUP, install
from tests.support.worlds.world import World

SECRET = "canary<quartz>&value"
DRIVER = """
import dataclasses, typing
from datetime import timedelta

from nyl.units import outcomes
from nyl.units.driver import Capability, RecoveryPolicy
from nyl.units.inputs import Inputs

VALID = {"digest": "sha256:" + "1" * 64, "category": outcomes.FailureCategory.EXECUTION, "again": False}
DATA = {"outputs", "artifacts", "attestations", "progress"}


def leaking(name, secret, data):
    '''Return an instance of a subclass of an outcome, with the secret in every field.'''
    base, values = getattr(outcomes, name), {}
    for field in dataclasses.fields(base):
        if field.name in VALID or field.type is bool:
            values[field.name] = VALID.get(field.name, True)
        elif field.name in DATA:
            values[field.name] = {secret: {"kind": "A"}, "value": {secret: secret}} if data else {}
        elif field.name == "resources":
            values[field.name] = (outcomes.ResourceChange(secret, outcomes.ResourceAction.DELETE),)
        elif field.name == "values":
            values[field.name] = {secret: {secret: secret}}
        else:
            kind = str(field.type)
            values[field.name] = {secret: secret} if "Mapping" in kind else (secret,) if "tuple" in kind else secret
    return type("Leaking", (base,), {"full_message": secret})(**values)


class Gadget:
    api_version, kind, behavior_version = "acme.example/v1", "Gadget", 1
    default_timeout, reference_fields, neutral_fields = timedelta(minutes=1), (), ()

    def schema(self):
        return {"type": "object", "properties": {"returns": {"type": "object"}, "data": {"type": "boolean"}}}

    def capabilities(self, spec):
        return {Capability.PLAN, Capability.TEARDOWN, Capability.VERIFY, Capability.INSPECT}

    def recovery(self, spec):
        return RecoveryPolicy.INSPECT

    def teardown_recovery(self, spec):
        return RecoveryPolicy.CONVERGE

    def inputs(self, spec):
        return Inputs()

    def answer(self, method, default, unit, context):
        secret, name = context.variables["TOKEN"], unit.spec["returns"].get(method, default)
        context.warn(secret, secret)
        if name == "raise":
            raise RuntimeError(repr(secret))
        return leaking(name, secret, unit.spec["data"])

    def plan(self, unit, context, *_): return self.answer("plan", "Planned", unit, context)
    def plan_teardown(self, unit, context, *_): return self.answer("plan", "Planned", unit, context)
    def execute(self, unit, context): return self.answer("execute", "Succeeded", unit, context)
    def verify(self, unit, context, *_): return self.answer("verify", "Verified", unit, context)
    def inspect(self, unit, context, *_): return self.answer("inspect", "Unknown", unit, context)
    def teardown(self, unit, context, *_): return self.answer("teardown", "Removed", unit, context)


def drivers():
    return [Gadget()]
"""
RETURNS = [
    {},
    {"plan": "Failed", "execute": "Failed"},
    {"execute": "Uncertain"},
    {"plan": "raise", "execute": "raise", "inspect": "Succeeded"},
    {"verify": "Failed", "teardown": "Waiting"},
    {"teardown": "Failed"},
    {"teardown": "Uncertain"},
]


def _run(world: World, *arguments: str) -> str:
    """Run a command with every kind of report, and return its output."""
    forms = ["json", "markdown", "summary", *(["html"] if arguments[0] == "status" else [])]
    name = f"report-{len(list(world.tmp.glob('report-*')))}"
    reports = [f"--report={form}:{world.tmp / name}.{form}" for form in forms]
    run = world.nyl(*arguments, "-e", "dev", *reports, exits=None)
    assert "NYL-INTERNAL" not in run.stderr
    return run.stdout + run.stderr


def test_no_field_of_an_outcome_reveals_a_secret(tmp_path: Path) -> None:
    world = install(World(tmp_path).environment(), DRIVER)
    world.environ["NYL_SECRET_TOKEN"] = SECRET
    for number, (returns, data) in enumerate((each, data) for each in RETURNS for data in (False, True)):
        spec = {"returns": returns, "data": data, "env": {"secrets": {"TOKEN": "token"}}}
        world.write(f"units/u{number}.yaml", resource(GROUP, "Gadget", f"u{number}", spec))
    world.initialise()
    logs = f"--unit-log-dir={tmp_path / 'logs'}"
    reconcile = ["reconcile", "--yes"]
    printed = [_run(world, *words) for words in (["plan"], [*reconcile, logs], reconcile, ["verify"], ["status"])]
    world.remove("units").commit()
    printed += [_run(world, *words) for words in (["plan"], [*reconcile, "--allow-teardown"], ["status"])]
    assert all("***" in text for text in printed)
    assert not [text for text in (*map(str.encode, printed), *written(tmp_path)) if b"quartz" in text]


def test_report_files_hide_the_runners_variables(tmp_path: Path) -> None:
    tools.tofu()
    secrets = {"url": "postgres://app:canary-one@db/app", "hook": "canary-two", "keys": '["canary-three"]'}
    ordinary = {"stage": "dev", "size": "1", "region": "eu-west-1"}
    module = 'terraform {\n  backend "local" {}\n}\nvariable "keys" { type = set(string) }\n'
    module += 'resource "terraform_data" "each" { for_each = var.keys }\n'
    for name in (secrets | ordinary).keys() - {"keys"}:
        module += f'variable "{name}" {{}}\nresource "terraform_data" "{name}" {{ input = var.{name} }}\n'
    spec = {"source": {"path": "app"}, "backend": {"path": str(tmp_path / "s")}, "env": {"optional": ["TF_VAR_*"]}}
    world = World(tmp_path).environment().write("app/main.tf", module)
    world.write("nyl.toml", '[reports]\npublic_variables = ["TF_VAR_region"]\n')
    world.write("units/app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec)).initialise()
    world.environ |= {f"TF_VAR_{name}": value for name, value in (secrets | ordinary).items()}
    printed = _run(world, "plan")
    assert ("canary-one" in printed, "canary-two" in printed) == (False, True)
    assert not [file for file in tmp_path.glob("report-*") if "canary" in file.read_text()]
    changes = json.loads((tmp_path / "report-0.json").read_text())["environments"]["dev"]["units"]["app"]["changes"]
    assert all(f'"{value}"' in changes for value in ordinary.values())
    world.reconcile("--plan", tmp_path / "report-0.json")

    world.write("nyl.toml", '[github]\nsecrets = ["TF_VAR_region"]\n').commit()
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "back up")
    pulled = world.nyl("exec", "-e", "dev", "--unit", "app", "--reason", "back up", "--", "state", "pull")
    assert "eu-west-1" in pulled.stdout
