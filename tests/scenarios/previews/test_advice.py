"""A preview's warnings name steps that the author of its branch can take."""

from tests.support.worlds.declarations import from_unit
from tests.support.worlds.previews import PREVIEWED, service, template, up


def smoke(world, result, **spec):
    script = f"""echo '{{"smoke": "{result}"}}' > $NYL_ATTESTATIONS"""
    return world.unit(
        "smoke", script=script, attestations=[{"name": "smoke"}], dependsOn=["web"], labels=PREVIEWED, **spec
    )


def test_a_failed_test_asks_for_a_new_commit(deployed):
    service(smoke(deployed, "fail"), "shop", dependsOn=[{"unit": "smoke", "attestations": ["smoke"]}]).commit()
    fixes = [each["fix"] for each in up(deployed, exits=3).diagnostics]
    assert fixes == ["commit a corrected version, then run `nyl preview up pr-7`"] * 2


def test_only_unit_repeats_the_failed_test_of_a_preview(deployed):
    smoke(deployed, "fail", idempotent=True).commit()
    up(deployed, exits=3)
    up(deployed.forget(), exits=3)
    assert deployed.ran() == []
    deployed.reconcile("-e", "pr-7", "--unit", "smoke", exits=3)
    assert deployed.ran() == ["smoke"]


def test_an_outdated_test_names_the_fields_that_repeat_it(deployed):
    smoke(deployed, "pass").commit()
    up(deployed)
    service(deployed, script="true").commit()
    (warning,) = up(deployed).diagnostics
    assert warning["fix"].startswith("to repeat the test whenever a dependency runs")


def test_a_producer_that_main_removed_gets_one_warning(world):
    template(world.environment(source={"revision": "main"})).unit("net", writes={"id": "1"}).initialise().reconcile()
    world.git("branch", "older")
    service(world.remove("units/net.yaml"), "other").commit()
    world.reconcile("-e", "dev")
    world.git("switch", "-q", "older")
    service(world, values={"net": from_unit("net", "id", "dev")}).commit(branch="older")
    (warning,) = up(world, exits=2).diagnostics
    assert "update this branch" in warning["fix"]
