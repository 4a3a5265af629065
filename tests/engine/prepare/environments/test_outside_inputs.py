"""Which declarations have inputs that are not in the commit."""

import pytest

from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.environments.outside_inputs import units_reading_outside_data, units_with_outside_inputs
from tests.engine.projects import workspace
from tests.support.worlds.declarations import resource
from tests.support.worlds.publications import PublicationWorld

MODULES = {
    "plain": 'resource "terraform_data" "a" {}',
    "identity": 'data "aws_caller_identity" "a" {}',
    "pinned-module": 'module "a" { source = "git::https://example.com/a.git?ref=v1.2.0" }',
    "outside-state": 'data "terraform_remote_state" "a" {}',
    "outside-data": 'data "aws_ssm_parameter" "a" {}',
    "outside-child": 'module "a" { source = "../outside-state" }',
    "outside-module": 'module "a" { source = "git::https://example.com/a.git?ref=main" }',
}
TERRAGRUNT = {
    "wrapped": 'terraform { source = "../plain" }',
    "outside-wrapped": 'terraform { source = "../outside-state" }',
    "outside-source": 'terraform { source = "git::https://example.com/a.git?ref=main" }',
    "outside-command": 'inputs = { a = run_cmd("date") }',
    "outside-outputs": 'dependency "a" { config_path = "../wrapped" }\ninputs = { a = dependency.a.outputs.a }',
    "outside-generated": 'generate "a" {\n  path = "a.tf"\n  contents = "data \\"http\\" \\"a\\" {}"\n}',
}


def found(world, select=units_with_outside_inputs):
    invocation = open_invocation(workspace(world), Selection(names=("dev",)), SourceChoice())
    return select(invocation.prepare("dev"))


def stack(world, name, source, **spec):
    world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, {"source": source, **spec}))


def test_fingerprints_and_unpinned_sources_are_outside_inputs(world):
    world.environment().unit("script").unit("fingerprint", fingerprint=["date"])
    commit = world.write("app/main.tf", "").commit()
    stack(world, "pinned", {"path": "app", "revision": "main", "commit": commit})
    stack(world, "unpinned", {"path": "app", "revision": "main"})
    world.commit()
    assert found(world) == {"fingerprint", "unpinned"}


@pytest.mark.slow
def test_data_sources_and_unpinned_modules_are_outside_data_also_in_a_cached_analysis(world):
    for name, text in MODULES.items():
        stack(world.write(f"{name}/main.tf", text), name, {"path": name})
    for name, text in TERRAGRUNT.items():
        stack(world.write(f"{name}/terragrunt.hcl", text), name, {"path": name}, terragrunt=True)
    world.environment().commit()
    expected = {name for name in MODULES | TERRAGRUNT if name.startswith("outside")}
    assert found(world, units_reading_outside_data) == found(world, units_reading_outside_data) == expected
    assert not found(world)


@pytest.mark.parametrize(
    ("binding", "expected"), [("value: web", set()), ("fromPublication: {path: state/image.json}", {"kubernetes"})]
)
def test_a_publication_has_outside_inputs_if_it_reads_its_branch(tmp_path, binding, expected):
    world = PublicationWorld(tmp_path)
    world.bind(f"{{platform/web: {{image: {{{binding}}}}}}}")
    world.commit()
    assert found(world) == expected
