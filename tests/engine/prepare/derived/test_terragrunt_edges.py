"""A Terragrunt unit depends on the units of the directories that its files name."""

import pytest

from nyl.action.setup.project_usage import project_usage
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.commands.status.get import unit_graph
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.environments.validation import environment_producers
from nyl.engine.prepare.history.unit_versions import UnitVersions
from tests.engine.projects import workspace
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.terragrunt import declare, dependency, environments
from tests.support.worlds.world import World

NET = {"unit": "net", "rerun": True}
DNS = {"unit": "dns", "environment": "shared", "rerun": True}
UNKNOWN = dependency('${run_cmd("x")}', name="a")
ON_NET = dependency("../net")
ON_DNS = dependency("../../shared/dns")


@pytest.fixture
def world(world):
    environments(world, "dev", "prod", "shared")
    return declare(declare(world, "dev/net", ""), "shared/dns", "")


def edges(world, environment="dev"):
    """Return the entries of `app`, and the causes in its environment's warnings."""
    world.commit()
    prepared = open_invocation(workspace(world), Selection(names=(environment,)), SourceChoice()).prepare(environment)
    causes = [each.message.partition("because ")[2] for each in prepared.rendered.rendering.warnings]
    return prepared.units["app"].rendered.spec.get("dependsOn", []), causes


@pytest.mark.parametrize(
    ("text", "written", "entries", "causes"),
    [
        (ON_NET + ON_DNS + dependency("../net/terragrunt.hcl", name="again"), [], [NET, DNS], []),
        ('dependencies { paths = ["../net"] }', [], [NET], []),
        (dependency("../net", "enabled = false"), [], [], []),
        ('feature "a" { default = false }\n' + dependency("../net", "enabled = feature.a.value"), [], [], []),
        (dependency("../net", 'enabled = run_cmd("x") == "yes"'), [], [NET], []),
        (ON_NET, ["net"], [NET], []),
        (ON_NET, [{"unit": "net", "rerun": False}], [{"unit": "net", "rerun": False}], []),
        (ON_DNS, ["net"], ["net", DNS], []),
        (dependency("../gone"), [], [], ["no enabled unit has the `source.path` dev/gone."]),
        (ON_NET + UNKNOWN, [NET], [NET], ["nyl cannot determine its directory."]),
        (UNKNOWN, ["net"], [NET], []),
    ],
)
def test_blocks_become_entries_or_warnings(world, text, written, entries, causes):
    assert edges(declare(world, "dev/app", text, dependsOn=written)) == (entries, causes)


@pytest.mark.slow
def test_a_json_configuration_is_a_warning_until_its_producer_is_written(world):
    world.write("dev/app/terragrunt.hcl.json", '{"dependency": {"net": {"config_path": "../net"}}}')
    assert edges(declare(world, "dev/app")) == ([], ["nyl cannot determine its directory."])
    assert edges(declare(world, "dev/app", dependsOn=["net"])) == ([NET], [])


@pytest.mark.slow
def test_a_directory_of_several_environments_means_the_own_or_the_written_one(world):
    declare(world, "prod/net", source={"path": "dev/net"})
    assert edges(declare(world, "dev/app", ON_NET)) == ([NET], [])

    declare(world, "shared/app", source={"path": "dev/app"})
    assert edges(world, "shared") == ([], ["dev/net belongs to dev/net, prod/net."])

    declare(world, "shared/app", source={"path": "dev/app"}, dependsOn=[{"unit": "net", "environment": "prod"}])
    assert edges(world, "shared") == ([{**NET, "environment": "prod"}], [])


@pytest.mark.slow
def test_environments_never_wait_for_each_other(world):
    cycle = ["the environments dev and shared would wait for each other."]
    declare(world, "dev/app", ON_DNS)
    assert edges(declare(world, "shared/app", dependency("../../dev/net"))) == ([], cycle)

    declare(world, "dev/net", dependsOn=[DNS])
    assert edges(world) == ([DNS], [])
    assert edges(world, "shared")[0] == []

    declare(world, "dev/net", outputs={"id": {"type": "string"}})
    assert edges(declare(world, "shared/app", "", variables={"a": from_unit("net", "id", "dev")})) == ([], cycle)


@pytest.mark.slow
def test_an_unknown_condition_can_close_a_cycle_until_the_order_is_written(world):
    declare(world, "dev/app", dependency("../net", 'enabled = run_cmd("x") == "yes"'))
    with pytest.raises(NylError, match="NYL-DEPENDENCY-CYCLE"):
        edges(declare(world, "dev/net", dependency("../app")))

    assert edges(declare(world, "dev/net", dependsOn=["app"])) == ([], ["the spec of net makes it wait for app."])


def test_the_fix_for_a_cycle_of_blocks_names_them(world):
    declare(world, "dev/app", ON_NET)
    with pytest.raises(NylError) as caught:
        edges(declare(world, "dev/net", 'dependencies { paths = ["../app"] }'))
    assert "Terragrunt `dependency` blocks, `dependencies` paths" in caught.value.diagnostic.fix


@pytest.mark.slow
def test_an_invalid_unit_elsewhere_is_an_error_only_if_a_producer_is_missing(world):
    declare(world, "shared/dns", typo=True)
    assert edges(declare(world, "dev/app", ON_NET)) == ([NET], [])

    with pytest.raises(NylError) as raised:
        edges(declare(world, "dev/app", ON_DNS))
    assert (raised.value.diagnostic.code, raised.value.diagnostic.unit) == (Code.RESOURCE_INVALID, "dns")


@pytest.mark.slow
def test_a_pinned_environment_or_unit_has_the_edges_of_its_commit(world):
    pin = {"revision": "main", "commit": declare(world, "dev/app", ON_DNS).commit()}
    declare(world, "dev/app", ON_NET, source={"path": "dev/app", **pin})
    assert edges(world) == ([DNS], [])
    assert environment_producers(workspace(world))["dev"] == {"shared"}

    assert edges(declare(world, "dev/app")) == ([NET], [])
    assert edges(environments(world, "dev", source=pin)) == ([DNS], [])


@pytest.mark.slow
def test_a_unit_of_another_repository_depends_on_the_directories_there(world, tmp_path):
    other = World(tmp_path / "other")
    other.write("dev/app/terragrunt.hcl", ON_NET).write("dev/net/terragrunt.hcl", "").commit()
    source = {"repository": {"repoURL": f"file://{other.origin}"}, "revision": "main"}
    declare(world, "dev/app", source={"path": "dev/app", **source})
    assert edges(world)[0] == []

    declare(world, "dev/remote", source={"path": "dev/net", **source})
    assert edges(world) == ([{"unit": "remote", "rerun": True}], [])


@pytest.mark.slow
@pytest.mark.parametrize("pinned", ["app", "net"])
@pytest.mark.parametrize("form", ["{}", "file://{}/"])
def test_a_url_of_the_own_repository_names_the_same_directories(world, pinned, form):
    declare(world, "dev/app", ON_NET).commit()
    source = {"repository": {"repoURL": form.format(world.origin)}, "revision": "main"}
    assert edges(declare(world, f"dev/{pinned}", source={"path": f"dev/{pinned}", **source})) == ([NET], [])
    assert not world.report("validate").diagnostics


@pytest.mark.slow
@pytest.mark.parametrize("path", ["vendor/app", "dev/app"])
def test_dependencies_are_read_in_submodules(world, tmp_path, path):
    other = World(tmp_path / "other")
    other.write("app/terragrunt.hcl", ON_DNS).commit()
    world.git("-c", "protocol.file.allow=always", "submodule", "add", "-q", other.origin, "vendor")
    world.write("dev/app/terragrunt.hcl", 'include { path = "../../vendor/app/terragrunt.hcl" }')
    assert edges(declare(world, "dev/app", source={"path": path})) == ([DNS], [])
    assert environment_producers(workspace(world))["dev"] == {"shared"}


def test_derived_edges_order_the_graph_the_stages_and_the_history(world):
    commit = declare(world, "dev/app", ON_NET + ON_DNS).commit()
    assert {edge.producer for edge in unit_graph(workspace(world), "dev").edges} == {"net", "shared/dns"}
    assert open_invocation(workspace(world), Selection(("dev", "shared")), SourceChoice()).order == ("shared", "dev")
    assert UnitVersions(workspace(world), "dev").with_producers("app", commit) == {"app", "net"}

    world.write("nyl.toml", (world.root / "nyl.toml").read_text() + '[github]\nstages = ["*"]\n')
    assert project_usage(workspace(world)).stages == 2
    assert project_usage(workspace(declare(world, "dev/app", ON_NET))).stages == 1


def test_validate_names_the_directories_that_terragrunt_would_deploy_without_a_unit(world):
    for directory in ("dev/cache", "dev/listed", "other/app", "dev/net/.terragrunt-cache/a"):
        world.write(f"{directory}/terragrunt.hcl", "include { path = find_in_parent_folders() }")
    world.write("terragrunt.hcl", "").write(".terragrunt-excludes", "dev/listed\n").write("other/nyl.toml", "")
    world.write("dev/frozen/terragrunt.hcl", 'exclude {\nif = true\nactions = ["all"]\n}')
    declare(world, "dev/disabled", "", enabled=False)

    [warning] = world.report("validate").diagnostics

    assert warning["code"] == "NYL-UNIT-MISSING"
    assert "dev/cache" in warning["message"]


@pytest.mark.slow
def test_an_excluded_directory_needs_a_unit_if_it_excludes_its_dependencies(world):
    block = 'exclude {\nif = true\nactions = ["all"]\nexclude_dependencies = true\n}\n'
    assert world.write("dev/app/terragrunt.hcl", block).report("validate").codes == set()
    world.write("dev/app/terragrunt.hcl", block + ON_NET)
    assert world.report("validate").codes == {"NYL-UNIT-MISSING"}
    assert world.write(".terragrunt-excludes", "dev/app\n").report("validate").codes == set()


def test_validate_names_an_included_sibling_and_a_directory_that_a_variable_may_exclude(world):
    world.write("dev/maybe/terragrunt.hcl", 'exclude {\nif = get_env("DEPLOY", "no") == "no"\nactions = ["all"]\n}')
    for directory in ("dev/base", "templates/base"):
        world.write(f"{directory}/terragrunt.hcl", 'terraform { source = "tfr:///a/b/c?version=1.0.0" }')
    declare(world, "dev/clone", 'include { path = "../base/terragrunt.hcl" }')
    declare(world, "dev/copy", 'include { path = "../../templates/base/terragrunt.hcl" }')

    messages = [each["message"] for each in world.report("validate").diagnostics if each["code"] == "NYL-UNIT-MISSING"]

    assert messages == ["nyl does not deploy dev/base, dev/maybe, because they have no units."]
