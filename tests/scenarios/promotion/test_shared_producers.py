"""An environment that runs an older commit reads a producer for as long as it exists, under its recorded names."""

import shlex

import pytest

from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import command, environment, from_unit
from tests.support.worlds.pipeline import declare_path, promote, record
from tests.support.worlds.world import World

ALL = ("-e", "shared", "-e", "dev", "-e", "staging", "--allow-teardown")
UNAVAILABLE = "NYL-DEPENDENCY-UNAVAILABLE"


def network(world, name, resource="first", output="id", **spec):
    """Declare a unit of `shared`. Its spec does not depend on its name."""
    script = f"""echo '{{"{output}": "{resource}"}}' > "$NYL_OUTPUTS" """
    teardown = ["sh", "-c", f'test ! -e "$HOME/stuck-{resource}"']
    spec = {"teardown": teardown, "outputs": {output: {"type": "string"}}, "idempotent": True} | spec
    return world.write(f"units/{resource}.yaml", command(name, ["sh", "-c", script], {"in": "shared"}, **spec))


def app(world, producer, output="id", shared="shared"):
    values = {"network": from_unit(producer, output, shared)}
    return world.unit("app", labels={"in": "each"}, values=values, idempotent=True)


def release(world, *options):
    world.commit()
    world.reconcile("-e", "shared", "-e", "dev", exits=(0, 2))
    promote(world, *options)
    world.reconcile(*ALL)


def roll_back(world, **options):
    return promote(world, "--revision", "v1", "--reason", "broken", **options)


def used_network(world):
    return world.stored("desired/units/app.yaml", "desired", "staging")["resolvedSpec"]["values"]["network"]


def follow(world, fix, name):
    """Run the command of that name which a fix prints."""
    (line,) = (part for part in fix.split("`") if part.startswith(f"nyl {name} "))
    world.nyl(*shlex.split(line.replace("<text>", "text"))[1:])


def _deployed(world: World) -> World:
    each = {"matchLabels": {"in": "each"}}
    world.environment("shared", unitSelector={"matchLabels": {"in": "shared"}}).environment("dev", unitSelector=each)
    world.environment("staging", unitSelector=each, source={"fromPromotion": {"path": "dev-to-staging"}})
    app(network(declare_path(world, values={}), "net"), "net").initialise("shared", "dev", "staging")
    world.git("tag", "v1")
    world.reconcile("-e", "shared", "-e", "dev")
    promote(world)
    world.reconcile("-e", "staging")
    return world


@pytest.fixture
def deployed(tmp_path):
    return copied(tmp_path, _deployed)


def replace_network(world):
    return app(network(world.remove("units/first.yaml"), "lan", "second"), "lan")


@pytest.mark.long
def test_a_replaced_producer_is_readable_until_its_teardown_starts(deployed):
    replace_network(deployed).commit()
    report = deployed.reconcile(*ALL, exits=2)
    assert report.environment("shared")["units"]["net"]["result"] == "pending-teardown"
    assert report.environment("staging")["units"]["app"]["result"] == "current"

    (deployed.tmp / "home/stuck-first").touch()
    deployed.reconcile("-e", "shared", "--allow-teardown", "--allow-dependents", exits=3)
    assert deployed.reconcile("-e", "staging", exits=2).codes == {UNAVAILABLE}


@pytest.mark.long
def test_a_rollback_reads_a_producer_whose_old_name_was_given_to_another_unit(deployed):
    release(app(network(deployed, "lan", movedFrom="net"), "lan"))
    network(network(deployed, "lan"), "net", "second", output="address").commit()
    deployed.reconcile("-e", "shared")
    roll_back(deployed)
    deployed.reconcile(*ALL)
    assert used_network(deployed) == "first"

    release(app(deployed.remove("units/first.yaml"), "net", "address"), "--revision", "HEAD", "--reason", "fixed")
    assert used_network(deployed) == "second"


def test_a_producer_is_readable_under_the_former_name_of_its_environment(deployed):
    deployed.write("environments/shared.yaml", environment("core", unitSelector={"matchLabels": {"in": "shared"}}))
    app(deployed, "net", shared="core").commit()
    (blocked,) = deployed.reconcile("-e", "staging", exits=2).diagnostics
    follow(deployed, blocked["fix"], "state move")
    deployed.reconcile("-e", "core", "-e", "staging")
    assert "staging/app" in deployed.nyl("teardown", "-e", "core", "--unit", "net", exits=2).stderr


@pytest.mark.long
def test_a_rollback_whose_producer_is_gone_is_refused_until_it_is_declared_again(deployed):
    release(replace_network(deployed))
    promoted = record(deployed)
    (refusal,) = roll_back(deployed, exits=1).diagnostics
    assert "shared/net no longer exists" in refusal["message"]
    assert record(deployed) == promoted
    assert deployed.reconcile("-e", "staging", "--source", "v1", exits=2).codes == {
        UNAVAILABLE,
        "NYL-ENVIRONMENT-PAUSED",
    }

    network(deployed, "net").commit()
    roll_back(deployed)
    follow(deployed, refusal["fix"], "reconcile")
    deployed.reconcile("-e", "staging")
    assert used_network(deployed) == "first"


def test_a_rollback_whose_output_is_gone_is_refused_unless_its_reader_is_held(deployed):
    release(app(network(deployed, "net", output="address"), "net", "address"))
    (refusal,) = roll_back(deployed, exits=1).diagnostics
    follow(deployed, refusal["fix"], "hold")
    roll_back(deployed)


@pytest.mark.long
@pytest.mark.parametrize("spec", [{}, {"fingerprint": ["true"]}])
def test_a_skipped_migration_does_not_need_its_old_producer(deployed, spec):
    def version(producer):
        deployed.unit("build", labels={"in": "each"}, writes={"image": producer})
        values = {"network": from_unit(producer, "id", "shared"), "image": from_unit("build", "image")}
        deployed.unit("migrate", labels={"in": "each"}, values=values, forwardOnly=True, **spec)
        release(deployed.unit("app", labels={"in": "each"}, script=f"echo {producer}", dependsOn=["migrate"]))

    version("net")
    deployed.git("tag", "-f", "v1")
    network(deployed.remove("units/first.yaml"), "lan", "second")
    version("lan")
    roll_back(deployed)
    assert deployed.plan("-e", "staging").verdicts("staging")["migrate"] == "none"
    assert deployed.forget().reconcile("-e", "staging").codes == {"NYL-UNIT-FORWARD-ONLY"}
    assert deployed.ran() == ["build", "app"]
