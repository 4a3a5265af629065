"""A plan predicts the result of `app`, whether or not its producer `db` runs first."""

import json

import pytest

from tests.support import tools
from tests.support.predictions import disagreements, plan_arguments, rows
from tests.support.worlds.declarations import from_unit, resource

DESTRUCTIVE = {"mode": "manual", "when": "destructive"}
READER = {"plan": "echo change", "values": {"host": from_unit("db", "host")}}


def script(world, **spec):
    return world.unit("app", dependsOn=["db"], **spec)


def module(world, name="app", value=1, trigger=1, **spec):
    tools.tofu()
    data = {"input": value, "triggers_replace": trigger}
    text = json.dumps({"terraform": {"backend": {"local": {}}}, "resource": {"terraform_data": {"disk": data}}})
    spec = {"source": {"path": name}, "backend": {"path": f"{world.tmp}/app.tfstate"}, "dependsOn": ["db"]} | spec
    world.write(f"{name}/main.tf.json", text)
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))


def deploy(world, exits=0):
    world.commit()
    world.nyl("reconcile", "-e", "dev", exits=exits)
    return world


def drift(world, **spec):
    deploy(script(world, verify=["sh", "-c", "exit 2"], **spec)).nyl("verify", "-e", "dev", exits=3)


def untouched(world):
    deploy(script(world))


def edited(world):
    deploy(script(world))
    script(world, arguments=["2"])


def manual(world):
    deploy(script(world))
    script(world, arguments=["2"], approval={"mode": "manual"})


def held(world):
    edited(world)
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Incident")


def failed(world):
    deploy(script(world))
    deploy(script(world, script="exit 1"), exits=3)
    script(world, arguments=["2"])


def reverted_failure(world):
    deploy(script(world))
    deploy(script(world, arguments=["2"], env={"passthrough": ["ABSENT"]}), exits=3)
    script(world)


def drifted(world):
    drift(world, idempotent=True)


def drifted_and_unsafe(world):
    drift(world)


def drifted_without_repair(world):
    drift(world.environment(driftRepair="manual"), idempotent=True)


def reapplied(world):
    deploy(script(world, idempotent=True))
    return "--reapply", "--reason", "Again", "--unit", "app"


def local(world):
    edited(world)
    return ("--local",)


def claimed_by_script(world):
    deploy(script(world).unit("other", claims=["disk"]))
    script(world, arguments=["2"], claims=["disk"])


def harmless_update(world):
    deploy(module(world))
    module(world, value=2, approval=DESTRUCTIVE)


def destructive(world):
    deploy(module(world))
    module(world, trigger=2, approval=DESTRUCTIVE)


def repaired(world):
    deploy(module(world)).nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Repair")
    world.nyl("exec", "-e", "dev", "--unit", "app", "--", "state", "rm", "terraform_data.disk")
    world.nyl("resume", "-e", "dev", "--unit", "app")


def claimed_state(world):
    deploy(module(world, "other"))
    module(world, value=2)


def denied(world):
    deploy(module(world))
    module(world, value=2)
    world.write("policy.yaml", resource("gitops.nyl/v1", "Policy", "never", {"command": "false"}))


SITUATIONS = (
    untouched,
    edited,
    manual,
    held,
    failed,
    reverted_failure,
    drifted,
    drifted_and_unsafe,
    drifted_without_repair,
    reapplied,
    local,
    claimed_by_script,
    destructive,
    *(pytest.param(each, marks=pytest.mark.long) for each in (harmless_update, repaired, claimed_state, denied)),
)


@pytest.fixture
def project(world):
    return world.environment().unit("db", idempotent=True).initialise()


def change_producer(world):
    return world.unit("db", idempotent=True, arguments=["2"])


@pytest.mark.parametrize("producer", [pytest.param("current", marks=pytest.mark.long), "changed"])
@pytest.mark.parametrize("situation", SITUATIONS)
def test_a_run_matches_its_plan(project, situation, producer):
    options = situation(project) or ()
    arguments = ["reconcile", "-e", "dev", *options]
    if producer == "changed":
        change_producer(project)
        if "--unit" in options:
            arguments += ["--unit", "db"]
    project.commit()

    plan = project.report(*plan_arguments(arguments), exits=None).json
    run = project.report(*arguments, exits=None).json

    assert "dev/app" in rows(plan).keys() & rows(run).keys()
    assert disagreements(plan, run) == []
    # The Action turns this key into an approval.
    assert situation is manual or "needsApproval" not in rows(plan)["dev/app"]


@pytest.mark.parametrize(
    ("situation", "reason"),
    [
        (drifted_and_unsafe, "runs after `db`; drifted"),
        (drifted_without_repair, "does not run after `db`: drifted"),
    ],
)
def test_the_text_and_the_comment_explain_a_stop(project, situation, reason):
    situation(project)
    change_producer(project).commit()
    comment = project.tmp / "comment.md"

    plan = project.nyl("plan", "-e", "dev", "--preview", "--report", f"markdown:{comment}", exits=2)

    assert reason in plan.stdout
    assert reason in comment.read_text()
    assert "no changes (provisional)" not in comment.read_text()


@pytest.mark.parametrize(
    ("situation", "reason"),
    [
        (drifted, "runs after `db`\n"),
        (drifted_and_unsafe, "stops after `db` unless its own inputs change: drifted"),
        (untouched, "`dependsOn` repeats a unit only with `rerun: true`"),
    ],
)
def test_a_plain_plan_predicts_a_script_without_a_plan_step(project, situation, reason):
    situation(project)
    change_producer(project).commit()

    assert reason in project.nyl("plan", "-e", "dev", exits=2).stdout


@pytest.mark.parametrize(
    ("repair", "idempotent", "reason"),
    [
        ("converge", True, "runs after `db`\n"),
        ("converge", False, "runs after `db` if its outputs change; otherwise it stops: drifted"),
        ("manual", True, "runs after `db` if its outputs change; otherwise it stops: drifted"),
    ],
)
def test_an_assumed_input_matters_only_if_the_drift_repair_stops(project, repair, idempotent, reason):
    project.environment(driftRepair=repair).unit("db", writes={"host": "a"})
    drift(project, idempotent=idempotent, **READER)
    project.unit("db", writes={"host": "b"}).commit()

    assert reason in project.nyl("plan", "-e", "dev", exits=2).stdout


def test_a_destructive_plan_is_announced_for_a_unit_that_may_run(project):
    deploy(script(project.unit("db", writes={"host": "a"}), **READER))
    script(project.unit("db", writes={"host": "b"}), approval=DESTRUCTIVE, **READER).commit()

    app = rows(project.plan("--preview", exits=2).json)["dev/app"]

    assert (app["preview"]["unchanged"], app["preview"]["cause"]) == (True, "destructive")
    assert "needsApproval" not in app


@pytest.mark.parametrize(("enforcement", "cause"), [("deny", "policy-denied"), ("approval", "policy-waiver")])
def test_a_forecast_has_the_cause_of_a_failed_policy(project, enforcement, cause):
    policy = resource("gitops.nyl/v1", "Policy", "never", {"command": "false", "enforcement": enforcement})
    module(project).write("policy.yaml", policy).commit()

    app = rows(project.plan("--preview", exits=2).json)["dev/app"]

    assert app["preview"]["cause"] == cause
    assert "needsApproval" not in app


def test_an_assumed_value_causes_no_conflict_but_hides_no_static_one(project):
    deploy(module(project.unit("db", writes={"path": f"{project.tmp}/app.tfstate"})))
    project.unit("db", writes={"path": f"{project.tmp}/green.tfstate"})
    module(project, "green", backend={"path": from_unit("db", "path")})
    module(project, "copy", env={"values": {"UNUSED": from_unit("db", "path")}}).commit()

    plan = project.plan("--preview", exits=2).json

    assert "planError" not in rows(plan)["dev/green"]
    assert "dev/app owns it" in rows(plan)["dev/copy"]["planError"]


def test_a_forward_only_unit_with_lost_history_still_gets_a_plan(project):
    spec = {"forwardOnly": True, "plan": "echo migrate", "values": {"host": from_unit("db", "host")}}
    start = project.git("rev-parse", "HEAD")
    deploy(script(project.unit("db", writes={"host": "a"}), **spec))
    project.git("reset", "--soft", start)
    script(project.unit("db", writes={"host": "b"}), arguments=["2"], **spec).commit(push=False)
    project.git("push", "--force", "origin", "main")
    project.git("gc", "--prune=now", cwd=project.origin)

    plan = project.plan("--preview", "--source", "HEAD", exits=2, cwd=project.clone("fresh")).json

    app = rows(plan)["dev/app"]
    assert app["preview"]["cause"] == "error"
    assert "migrate" in app["changes"]


def test_a_plan_rejects_a_teardown_that_the_run_rejects(project):
    deploy(project)
    arguments = ["teardown", "-e", "dev", "--unit", "db"]

    for command in (plan_arguments(arguments), arguments):
        report = project.report(*command, exits=1).json
        assert [each["code"] for each in report["diagnostics"]] == ["NYL-TEARDOWN-UNSUPPORTED"]
