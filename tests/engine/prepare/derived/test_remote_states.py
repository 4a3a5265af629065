"""A root module follows the units whose states it reads, and `validate` names the roots that have no unit."""

import pytest

from nyl import api
from nyl.action.stages.stage_facts import project_stages
from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.derived.resources import ResourceEdges
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.repository.worktree_sources import worktree_source_tree
from nyl.project.scaffold.setup_steps import setup_action
from tests.engine.projects import workspace
from tests.support.worlds.remote_states import declare_root, remote_state, state_path, write_root
from tests.support.worlds.terragrunt import declare, environments, local_root

UNMANAGED = "what it reads matches no enabled unit."


@pytest.fixture
def world(world):
    environments(world, "dev", "prod", "shared", "test")
    return declare_root(declare_root(world, "dev/net"), "shared/dns")


def followed(world, address="dev/app"):
    """Return the units that a unit follows, and the causes in its environment's warnings."""
    environment, name = address.split("/")
    world.commit()
    invocation = open_invocation(workspace(world), Selection(("dev", "prod", "shared", "test")), SourceChoice())
    prepared = invocation.prepare(environment)
    causes = [each.message.partition("because ")[2] for each in prepared.rendered.rendering.warnings]
    return list(map(str, prepared.units[name].rendered.followed)), causes


@pytest.mark.parametrize(
    ("reads", "written", "producers", "causes"),
    [
        (["dev/net", "shared/dns", "dev/app"], [], ["net", "shared/dns"], []),
        (["dev/net"], ["net"], ["net"], []),
        (["dev/net"], [{"unit": "net", "rerun": False}], [], []),
        (["dev/net", "dev/gone"], [{"unit": "net", "rerun": True}], [], [UNMANAGED]),
        (["${timestamp()}"], [], [], ["nyl cannot determine what it reads."]),
        (["${timestamp()}"], [{"unit": "net", "rerun": True}], [], []),
    ],
)
def test_remote_states_become_dependencies_or_warnings(world, reads, written, producers, causes):
    assert followed(declare_root(world, "dev/app", *reads, dependsOn=written)) == (producers, causes)


@pytest.mark.slow
def test_a_block_in_a_local_module_follows_its_variable_file(world):
    world.write("lib/main.tf", 'variable "path" {}\n' + remote_state("a", "${var.path}"))
    call = 'variable "path" {}\nmodule "a" {\nsource = "../../lib"\npath = var.path\n}\n'
    declare_root(world, "dev/app", extra=call, varFiles=["app.tfvars"])
    for producer, address in (("net", "dev/net"), ("shared/dns", "shared/dns")):
        assert followed(world.write("app.tfvars", f'path = "{state_path(world, address)}"')) == ([producer], [])


@pytest.mark.parametrize("setting", ["count = 0", "for_each = toset([])"])
def test_a_block_without_instances_reads_nothing(world, setting):
    world.write("lib/main.tf", remote_state("a", state_path(world, "dev/net")))
    blocks = remote_state("a", "/none", setting) + f'module "a" {{\nsource = "../../lib"\n{setting}\n}}\n'
    assert followed(declare_root(world, "dev/app", extra=blocks)) == ([], [])


def test_a_disabled_producer_is_a_warning(world):
    declare_root(world, "dev/net", enabled=False)
    assert followed(declare_root(world, "dev/app", "dev/net")) == ([], [UNMANAGED])


@pytest.mark.slow
def test_the_written_order_decides_between_roots_that_read_each_other(world):
    declare_root(world, "dev/app", "dev/net")
    causes = ["app and net would wait for each other.", "net and app would wait for each other."]
    assert followed(write_root(world, "dev/net", "dev/app")) == ([], causes)
    declare_root(world, "dev/net", "dev/app", dependsOn=["app"])
    assert followed(world) == ([], causes[:1])
    assert followed(world, "dev/net") == (["app"], causes[:1])


@pytest.mark.slow
def test_environments_keep_their_stages_and_never_wait_for_each_other(world):
    declare_root(declare_root(world, "prod/app", "dev/net"), "dev/app", "prod/app")
    assert followed(world) == ([], ["the stage of prod comes after that of dev."])
    assert followed(world, "prod/app") == (["dev/net"], [])

    declare_root(declare_root(world, "test/app", "shared/dns"), "shared/app", "test/app")
    assert followed(world, "test/app") == ([], ["the environments test and shared would wait for each other."])


def test_environments_at_different_commits_may_read_each_other(world):
    pin = {"revision": "main", "commit": write_root(world, "shared/dns", "dev/net").commit()}
    declare_root(write_root(world, "shared/dns"), "shared/new")
    declare_root(environments(world, "shared", source=pin), "dev/app", "shared/new")
    assert followed(world) == (["shared/new"], [])


@pytest.mark.slow
def test_terragrunt_units_read_and_provide_states(world):
    world.write("root.hcl", local_root(world.tmp))
    world.write("module/main.tf", 'variable "path" {}\n' + remote_state("a", "${var.path}"))
    for name, path in (("db", state_path(world, "dev/net")), ("app", f"{world.tmp}/dev/db.tfstate")):
        declare(world, f"dev/{name}", f'include {{ path = "../../root.hcl" }}\ninputs = {{ path = "{path}" }}')
    assert followed(world) == (["db"], [])
    assert followed(world, "dev/db") == (["net"], [])


def test_any_driver_can_report_what_its_units_read(world):
    class Driver:
        reference_fields = ()

        def source_analysis(self, spec):
            source = api.source_field("/source", spec["source"])
            link = api.Link("an import", api.Location("imports.txt"), "shared/dns")
            return api.SourceAnalysis(source, reads=lambda _: [link], provides=lambda directory: [directory.path])

    opened = workspace(world)
    edges = ResourceEdges(AnalyzedSources(opened.worktree, worktree_source_tree(opened), lambda _: Driver()))
    dev = opened.worktree.environments["dev"]
    [producer] = edges.add(dev, opened.worktree.render(dev)).units["net"].depends_on
    assert str(producer) == "shared/dns"


@pytest.mark.slow
def test_a_new_remote_state_adds_a_stage_only_once_the_workflows_have_it(world, capfd, monkeypatch):
    monkeypatch.chdir(world.root)

    def stages():
        process = Surroundings(world.environ, world.root, SystemClock())
        return project_stages(["*"], ["dev", "shared"], process)

    world.write("nyl.toml", '[github]\nstages = ["*"]\n').nyl("init", "--github", "--action", "acme/nyl@v1")
    write_root(world, "dev/net", "shared/dns")
    assert stages() == [["dev", "shared"]]
    assert "nyl update github" in capfd.readouterr().out

    world.nyl("update", "github")
    assert stages() == [["shared"], ["dev"]]


def test_one_warning_names_the_new_roots(world):
    for directory in ("dev/cache", "prod/queue", "dev/listed", "examples/basic", "other/app"):
        write_root(world, directory)
    world.write(".terragrunt-excludes", "dev/listed\n").write("other/nyl.toml", "")
    world.write("lib/main.tf", 'resource "terraform_data" "a" {}')
    [warning] = declare_root(world, "dev/disabled", enabled=False).report("validate").diagnostics
    assert warning["message"] == "nyl does not deploy dev/cache, prod/queue, because they have no units."
    assert "nyl discover --write" in warning["fix"]


def test_the_fix_for_a_deleted_root_offers_to_remove_its_unit(world):
    [error] = world.remove("dev/net").report("validate", exits=1).diagnostics
    assert "remove or disable it" in error["fix"]


def test_the_setup_action_and_validate_follow_required_version(world):
    block = 'terraform {\n# required_version = "1.7.0"\nrequired_version = "= 1.8.2"\n}\n'
    write_root(world, "dev/net", extra=block)
    assert "tofu_version: 1.8.2" in setup_action(workspace(world).worktree, [world.root])

    [warning] = declare_root(world, "dev/net", extra=block, version="1.8.1").report("validate").diagnostics
    assert warning["fix"] == "remove `spec.version` to follow the module"


@pytest.mark.parametrize(
    ("read", "written", "names"),
    [
        ("dev/net", [], ("net_key",)),
        ("shared/dns", ["net"], ("dns_key",)),
        ("dev/net", [{"unit": "net", "rerun": False}], ("net_key",)),
        ("${timestamp()}", ["net"], ("net_key",)),
        ("${timestamp()}", [], ()),
    ],
)
def test_a_reader_knows_the_sensitive_outputs_of_its_producers(world, read, written, names):
    for address, name in (("dev/net", "net_key"), ("shared/dns", "dns_key")):
        write_root(world, address, extra=f'output "{name}" {{\nvalue = 1\nsensitive = true\n}}\n')
    declare_root(world, "dev/app", read, dependsOn=written).commit()
    prepared = open_invocation(workspace(world), Selection(("dev",)), SourceChoice()).prepare("dev")
    assert prepared.units["app"].rendered.sensitive_reads == names


@pytest.mark.parametrize(("read", "is_managed"), [("dev/net", True), ("dba/main", False), ("${timestamp()}", False)])
def test_a_state_counts_as_managed_only_if_its_unit_is_known(world, read, is_managed):
    declare_root(world, "dev/app", read, dependsOn=["net"]).commit()
    prepared = open_invocation(workspace(world), Selection(("dev",)), SourceChoice()).prepare("dev")
    expected = (f"Terraform state {state_path(world, read)}",) if is_managed else ()
    assert prepared.units["app"].rendered.managed_reads == expected


def pin_in_lost_repository(world, address, *reads, **spec):
    """Declare a root from another repository, and return the function that makes that repository reachable."""
    repository = world.tmp / "modules.git"
    write_root(world, address, *reads).commit()
    source = {"path": address, "repository": {"repoURL": f"file://{repository}"}, "revision": "main"}
    declare_root(world, address, *reads, source=source, **spec).commit()
    return lambda: world.clone(repository.name, "--bare")


@pytest.mark.slow
@pytest.mark.parametrize("pinned", [("dev/app", "dev/net"), ("dev/net",)], ids=["reader", "producer"])
def test_a_failed_first_fetch_stops_only_its_environment_and_its_command(world, pinned):
    end_outage = pin_in_lost_repository(declare_root(world, "dev/app", "dev/net"), *pinned)
    invocation = open_invocation(workspace(world), Selection(("dev", "shared")), SourceChoice())
    end_outage()

    with pytest.raises(NylError) as stopped:
        invocation.prepare("dev")
    assert stopped.value.diagnostic.code is Code.REMOTE_UNAVAILABLE
    assert list(invocation.prepare("shared").units) == ["dns"]
    assert followed(world) == (["net"], [])


@pytest.mark.slow
def test_the_lost_repository_of_a_disabled_unit_stops_nothing(world):
    pin_in_lost_repository(world, "dev/old", "dev/net", enabled=False)
    assert followed(declare_root(world, "dev/app", "dev/net")) == (["net"], [])


@pytest.mark.slow
def test_the_lost_repository_of_a_producer_in_another_environment_is_only_a_warning(world):
    pin_in_lost_repository(world, "shared/dns")
    assert followed(declare_root(world, "dev/app", "shared/dns")) == ([], [UNMANAGED])
