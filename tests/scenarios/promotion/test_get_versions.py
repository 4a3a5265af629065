"""`nyl get versions` on real states. `tests/engine/rules/versions` has the rules."""

from tests.support.reports import check_report

STAGES = ("staging", "prod")


def service(world, name, tag, **spec):
    return world.unit(name, idempotent=True, env={"values": {"IMAGE": f"registry.example.com/{name}:{tag}"}}, **spec)


def deployed(world):
    """Deploy `api:1.0` and `network` to both stages."""
    for stage in STAGES:
        world.environment(stage)
    service(world, "api", "1.0").unit("network", idempotent=True).initialise(*STAGES)
    world.reconcile("-e", "staging", "-e", "prod")
    return world


def rows(world, *arguments):
    document = world.report("get", "versions", *arguments).json
    check_report(document)
    return {row["unit"]: row["environments"] for row in document["details"]["versions"]}


def cells(world, unit):
    return [(cell["label"], cell["mark"]) for cell in rows(world, unit)[unit].values()]


def test_a_pipe_gets_a_row_per_unit_and_a_column_per_stage(world):
    first = deployed(world).git("rev-parse", "--short=8", "HEAD")
    released = service(world, "api", "1.1").commit("Add paging")
    typo = world.write("README.md", "Shop").commit("Fix a typo")
    world.reconcile("-e", "staging")

    assert world.nyl("get", "versions").stdout.splitlines() == [
        "UNIT     staging   prod",
        "api      1.1       1.0 (behind)",
        f"network  {first}  {first}",
    ]
    cell = rows(world)["api"]["staging"]
    assert (cell["commit"], cell["title"], cell["sourceCommit"]) == (released, "Add paging", typo)
    assert cell["values"] == {"spec.env.values.IMAGE": "registry.example.com/api:1.1"}
    assert world.nyl("get", "versions", "a*", "-e", "prod").stdout == "UNIT  prod\napi   1.0 (behind)\n"
    assert "did you mean" in world.nyl("get", "versions", "netwrk", exits=1).stderr


def test_a_run_with_unit_says_nothing_about_the_other_units(world):
    deployed(world).unit("network", idempotent=True, arguments=["v2"])
    service(world, "api", "1.1").commit()
    world.reconcile("-e", "staging")
    world.reconcile("-e", "prod", "--unit", "api")

    assert cells(world, "api") == [("1.1", None)] * 2
    assert [cell["number"] for cell in rows(world)["network"].values()] == [1, 2]


def test_a_failed_update_and_an_unfinished_rollback_name_what_still_runs(world):
    broken = world.tmp / "broken"
    for tag in ("1.1", "1.2"):
        service(deployed(world) if tag == "1.1" else world, "api", tag, script=f"test ! -e {broken}").commit()
        world.reconcile("-e", "prod")
    broken.touch()
    world.reconcile("-e", "staging", exits=3)
    world.nyl("rollback", "-e", "prod", "--unit", "api", "--reason", "Bug", "--yes", exits=3)
    assert cells(world, "api") == [("1.0", "failed"), ("1.2", "rollback unfinished")]

    broken.unlink()
    world.nyl("rollback", "-e", "prod", "--unit", "api", "--reason", "Bug", "--yes")
    assert cells(world, "api")[1] == ("1.1", "rolled back")
