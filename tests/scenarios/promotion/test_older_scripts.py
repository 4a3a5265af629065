"""A rollback repeats no script that may be a migration, unless a person approves it."""

import pytest

from tests.support.printed_commands import commands, paste
from tests.support.process.terminals import in_terminal
from tests.support.worlds import pipeline
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.rollbacks import SOURCES, Site

long = pytest.mark.long
WAITING = "awaiting-approval"


class Database(Site):
    """Each undeclared script appends its version to a file."""

    def append(self, name, version, **spec):
        script = f"echo $1 >> '{self.tmp}/{name}-'$NYL_ENVIRONMENT"
        return self.unit(name, script=script, arguments=[version], **{"forwardOnly": None} | spec)

    def received(self, name="grant"):
        return "".join(self.live(name).split())

    def declare(self, source="branch"):
        self.environment("prod", source=SOURCES[source]).environment("dev")
        if source == "promotion":
            pipeline.declare_path(self, to={"environment": "prod"}, values={})
        return self.initialise("dev", "prod")

    def fix(self):
        options = () if (self.project / "path.yaml").exists() else ("--end-rollback",)
        self.script("web", "v3").release(*options)


def released(tmp_path, source="branch", first=None, second=None):
    world = Database(tmp_path)
    world.append("grant", "A", **first or {}).script("web", "v1", dependsOn=["grant"]).declare(source).release()
    world.git("tag", "v1")
    world.append("grant", "B", **second or {}).script("web", "v2", dependsOn=["grant"]).release()
    return world


def chained(tmp_path):
    """`deploy` waits for a producer, and `notify` changes only with the output of `deploy`."""
    world = Database(tmp_path)
    world.append("notify", "N", values={"id": from_unit("deploy", "id")}).append("seed", "S", dependsOn=["build"])
    world.append("deploy", "D", values={"image": from_unit("build", "image")}, writes={"id": "$$"})
    world.script("build", "v1", writes={"image": "$1"}).declare().release()
    world.script("build", "v2", writes={"image": "$1"}).release()
    return world.forget()


def approval(report):
    [fix] = (each["fix"] for each in report.diagnostics if each["code"] == "NYL-APPROVAL-MISSING")
    assert "`idempotent: true`" in fix
    assert "`forwardOnly: true`" in fix
    [line] = commands(fix)
    return line


@pytest.mark.parametrize("source", ["branch", pytest.param("promotion", marks=long)])
def test_a_rollback_restores_the_consumers_and_the_fix_repeats_nothing(tmp_path, source):
    world = released(tmp_path, source)

    assert world.roll_back(exits=2).verdicts("prod") == {"grant": WAITING, "web": "executed"}
    assert world.report("status", "-e", "prod", exits=2).verdicts("prod") == {"grant": WAITING, "web": "current"}
    assert world.live() == "v1"

    world.fix()
    assert (world.received(), world.live()) == ("AB", "v3")


def test_the_warning_names_the_scripts_not_to_approve_before_its_command(tmp_path):
    report = released(tmp_path).roll_back(exits=2)

    [fix] = (each["fix"] for each in report.diagnostics if each["code"] == "NYL-APPROVAL-MISSING")

    assert fix.index("not migrations or one-off scripts") < fix.index("--approve") < fix.index("later rollbacks")


@long
@pytest.mark.parametrize("source", SOURCES)
def test_the_status_prints_one_command_that_finishes_the_rollback(tmp_path, source):
    world = released(tmp_path, source)
    world.roll_back(exits=2)
    assert world.nyl("status", "-e", "prod", exits=2).stderr.count("--approve grant") == 1

    paste(world, approval(world.report("status", "-e", "prod", exits=2)))

    assert world.received() == "ABA"


@long
def test_the_command_of_the_status_expires_with_the_fix(tmp_path):
    world = released(tmp_path)
    world.roll_back(exits=2)
    line = approval(world.report("status", "-e", "prod", exits=2))
    world.fix()

    paste(world, line, exits=2)

    assert (world.received(), world.live()) == ("AB", "v3")


def reading(tmp_path, **spec):
    """`grant` appends the file `grant.sql`, which is A in the tag `v1`."""
    world = Database(tmp_path).write("grant.sql", "A\n").write("main.py", "1\n")
    script = f"cat grant.sql >> '{tmp_path}/grant-'$NYL_ENVIRONMENT"
    world.unit("grant", script=script, **{"forwardOnly": None} | spec).declare()
    world.environment("prod", source=SOURCES["branch"], protectedRefs=["main", "hotfix"]).release()
    world.git("tag", "v1")
    return world.write("grant.sql", "B\n")


@long
def test_a_hotfix_of_another_listed_file_waits(tmp_path):
    world = reading(tmp_path, files=["grant.sql", "main.py"])
    world.release()
    world.git("checkout", "-qb", "hotfix", "v1")
    world.write("main.py", "2\n").commit(branch="hotfix")

    world.reconcile("-e", "prod", "--source", "hotfix", exits=2)

    assert world.received() == "AB"


@long
@pytest.mark.linux
def test_a_rollback_restores_an_unlisted_file_of_a_declared_script(tmp_path):
    world = reading(tmp_path, files=["main.py"], forwardOnly=False)
    world.commit()
    world.reconcile("-e", "prod", "--approve", "grant")

    world.roll_back()

    assert world.received() == "ABA"


@long
@pytest.mark.parametrize("field", [{"idempotent": True}, {"forwardOnly": False}])
@pytest.mark.parametrize("commit", ["first", "second"])
def test_a_field_in_either_commit_lets_the_rollback_run_the_script(tmp_path, commit, field):
    world = released(tmp_path, **{commit: field})
    world.roll_back()
    assert world.received() == "ABA"


@long
def test_a_revert_runs_the_script(tmp_path):
    world = released(tmp_path)
    world.append("grant", "A").release()
    assert world.received() == "ABA"


@long
def test_a_pin_of_an_older_commit_waits(tmp_path):
    world = released(tmp_path)
    world.environment("prod", source={"revision": "main", "commit": world.git("rev-parse", "v1")}).release(exits=2)
    assert (world.received(), world.live()) == ("AB", "v1")


@long
def test_the_rollback_of_a_promoted_value_waits(tmp_path):
    world = Database(tmp_path)
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    world.environment("prod", unitSelector={"matchLabels": {"in": "prod"}})
    image = {"fromPromotion": {"path": pipeline.PATH, "value": "image"}}
    world.append("grant", image, labels={"in": "prod"}).unit("build", labels={"in": "dev"}, writes={"image": "A"})
    first = pipeline.declare_path(world, to={"environment": "prod"}).initialise("dev", "prod").release()
    world.unit("build", labels={"in": "dev"}, writes={"image": "B"}).release()

    pipeline.promote(world, "--revision", first, "--reason", "rollback")

    line = approval(world.reconcile("-e", "prod", exits=2))
    assert world.received() == "AB"
    paste(world, line)
    assert world.received() == "ABA"


@long
def test_a_hotfix_runs_only_its_own_version_of_the_script(tmp_path):
    world = released(tmp_path)
    world.environment("prod", source=SOURCES["branch"], protectedRefs=["main", "hotfix"]).commit()
    for version, exits, received in (("A", 2, "AB"), ("H", 0, "ABH")):
        world.git("checkout", "-qB", "hotfix", "v1" if version == "A" else "hotfix")
        world.append("grant", version).script("web", "fixed", dependsOn=["grant"]).commit(branch="hotfix")
        world.git("checkout", "-q", "main")
        world.reconcile("-e", "prod", "--source", "hotfix", "--approve-all", exits=exits)
        assert (world.received(), world.live()) == (received, "fixed")


@long
def test_rerun_still_repeats_an_unchanged_script(tmp_path):
    world = Database(tmp_path)
    world.append("purge", "P", dependsOn=[{"unit": "web", "rerun": True}]).script("web", "v1").declare().release()
    world.script("web", "v2").release()
    world.roll_back()
    assert world.received("purge") == "PPP"


@long
def test_the_pause_is_recorded_although_everything_waits(tmp_path):
    world = Database(tmp_path)
    world.append("grant", "A").append("site", "A").declare().release()
    world.append("grant", "B").append("site", "B").release()

    line = approval(world.roll_back(exits=2))

    assert "has not restored grant, site." in world.report("status", "-e", "prod", exits=2).stdout
    world.append("site", "C").release(exits=2)
    paste(world, line)
    assert (world.received(), world.received("site")) == ("ABA", "ABA")


@long
def test_one_printed_command_also_covers_a_script_whose_inputs_change_later(tmp_path):
    world = chained(tmp_path)
    report = paste(world, approval(world.roll_back(exits=2)))
    assert world.ran() == ["build", "deploy", "notify"]
    assert "NYL-APPROVAL-INVALID" not in report.codes


def test_yes_at_a_terminal_approves_the_scripts_that_the_question_names(tmp_path):
    world = chained(tmp_path)
    screen = in_terminal(world, "rollback -e prod", "y\n")
    assert "Roll back prod, including deploy, notify?" in screen.words
    assert world.ran() == ["build", "deploy", "notify"]


@long
def test_yes_at_a_terminal_does_not_approve_a_manual_unit(tmp_path):
    world = Database(tmp_path)
    world.append("grant", "A", approval="manual").declare().release("--approve", "grant")
    world.append("grant", "B", approval="manual").release("--approve", "grant")
    in_terminal(world, "rollback -e prod", "y\n", exits=2)
    assert world.received() == "AB"


@long
def test_yes_at_a_terminal_leaves_out_a_script_that_approve_leaves_out(tmp_path):
    world = chained(tmp_path)
    in_terminal(world, "rollback -e prod --approve deploy", "y\n", exits=2)
    assert world.ran() == ["build", "deploy"]


@long
def test_a_waiting_script_protects_the_producers_of_its_deployed_version(tmp_path):
    world = Database(tmp_path)
    world.append("app", "A").declare().release()
    world.unit("cache", teardown=["true"]).append("app", "B", dependsOn=["cache"]).release()

    assert world.roll_back("--allow-teardown", exits=2).unit("cache", "prod")["cause"] == "in-use"
    assert world.roll_back("--allow-teardown", "--approve", "app").verdicts("prod")["cache"] == "removed"


@long
@pytest.mark.parametrize(
    ("spec", "producer", "received"),
    [
        ({}, {}, "S"),
        ({}, {"teardown": ["true"], "deletionPolicy": "Retain"}, "S"),
        ({}, {"teardown": ["true"]}, "SS"),
        ({"teardown": ["true"]}, {}, "SS"),
        ({"forwardOnly": False}, {}, "SS"),
    ],
)
def test_an_added_script_runs_again_only_if_a_teardown_has_undone_it(tmp_path, spec, producer, received):
    world = Database(tmp_path)
    world.script("web", "v1").declare().release()
    world.unit("db", **producer).append("seed", "S", dependsOn=["db"], **spec).script("web", "v2").release()

    world.roll_back("--allow-teardown")
    world.fix()

    assert world.received("seed") == received
