"""The adapters of released functions return what those functions did."""

import pytest

from nyl.cli.shared.surroundings import Surroundings
from nyl.core.clock import SystemClock
from nyl.core.exits import Exit
from nyl.engine.commands.pre_push import CheckedProject
from nyl.engine.model.references import Edge, UnitGraph
from nyl.engine.model.results import Action
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import mark_retained
from nyl.project.config import Hooks, ProjectConfig
from nyl.report.markdown.outcomes import Outcome
from nyl.units.outcomes import Failed, FailureCategory, ResourceAction, ResourceChange
from tests.compatibility.test_signatures import released
from tests.engine import builders
from tests.engine.projects import initialised, workspace
from tests.report.builders import section, unit

pytestmark = pytest.mark.filterwarnings("ignore:nyl.* has moved to:DeprecationWarning")


def test_an_alarm_names_the_environments_only_if_there_are_several():
    alarm_block = released("nyl.report.markdown.alarms", "alarm_block")
    db = unit("db", Action.EXECUTE, resources=(ResourceChange("aws_db_instance.main", ResourceAction.DELETE),))
    dev = Outcome(section(db))
    prod = Outcome(section(environment="prod"))

    assert "aws_db_instance.main" in alarm_block(dev).full
    assert "dev" not in alarm_block(dev).full
    assert "dev" in alarm_block(dev, prod).full
    assert alarm_block(prod) is None


def test_a_graph_is_drawn_only_with_changes():
    picture_block = released("nyl.report.markdown.pictures", "picture_block")
    graph = UnitGraph("dev", ("db", "app"), (Edge("db", "app", "host"),))

    assert "```mermaid" in picture_block(Outcome(section(unit("db", Action.EXECUTE), graph=graph))).full
    assert picture_block(Outcome(section(graph=graph))) is None


def test_only_tombstones_that_use_a_unit_cite_it():
    citing_tombstones = released("nyl.engine.deletion.ownership", "citing_tombstones")
    spec = {"dependsOn": ["db"]}
    documents = [
        builders.desired("db"),
        builders.desired("app", spec=spec, resolved_spec=spec),
        mark_retained(builders.desired("bucket", spec=spec, resolved_spec=spec)),
        mark_retained(builders.desired("queue")),
    ]
    state = builders.snapshot(*((each, builders.observed(each.unit.name, builders.receipt())) for each in documents))

    assert citing_tombstones(builders.identity("db"), Ledger(state, None)) == ("bucket",)


def test_the_options_to_reapply_an_unsafe_unit_approve_it():
    reapply_options = released("nyl.engine.rules.drift", "reapply_options")

    assert reapply_options("db", unsafe=False) == "--unit db --reapply --reason <text>"
    assert reapply_options("db", unsafe=True) == "--unit db --reapply --reason <text> --approve db"


def test_driver_plans_run_outside_a_job(world):
    run_driver_plans = released("nyl.engine.run.driver_plans", "run_driver_plans")
    where = workspace(initialised(world.environment("dev")))
    recorded = RecordedUnits(where, "dev", where.repository)
    failure = Failed(FailureCategory.START, True, "its files are missing")

    plans = run_driver_plans(Invocation.unrendered(where), recorded, {"db": failure})

    assert plans.outcomes == {"db": failure}


def test_the_plan_of_a_push_is_printed(world, capfd):
    show_plan = released("nyl.cli.hooks.planning", "show_plan")
    initialised(world.environment("dev"))
    commit = world.unit("db").commit(branch="topic")
    checked = CheckedProject("", commit, ("refs/heads/topic",), (), ProjectConfig(hooks=Hooks(plan=("dev",))))

    assert show_plan(Surroundings(world.environ, world.root, SystemClock()), world.root, checked) is Exit.OK
    assert "db" in capfd.readouterr().err
