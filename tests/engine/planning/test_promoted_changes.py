"""A pull request plans or names only its own changes to a promoted environment."""

import pytest

from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.engine.model.requests import PlanRequest, Proposal, Selection, SourceChoice
from nyl.engine.model.results import EnvironmentReport, Report
from nyl.engine.planning.pull_request_plans import _concerns_pull_request, compare_with_base, plan_pull_request
from nyl.engine.prepare.repository.workspace import Workspace
from tests.engine.rules.tables import table
from tests.support.worlds import pipeline
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.publications import PublicationWorld
from tests.support.worlds.world import World

STAGING = {"in": "staging"}


def propose(world: World, *environments: str) -> Report:
    """Plan the working tree as a pull request, and discard it."""
    base = world.git("rev-parse", "HEAD")
    source = SourceChoice(proposal=Proposal(world.commit(push=False), "main"))
    workspace = Workspace.open(world.root, world.environ, SystemClock(), lambda event: None)
    request = PlanRequest(Selection(environments), source=source, base_commit=base, preview=True)
    report = compare_with_base(workspace, plan_pull_request(workspace, request, "main"), base)
    world.git("reset", "--hard", base)
    return report


def planned(world: World) -> set[str]:
    [section] = propose(world, "staging").environments
    assert section.exit is not Exit.ERROR
    assert not any(row.on_base for row in section.units)
    assert {each.code for each in section.diagnostics} <= {Code.PLAN_UNITS_LEAVING}
    return {row.unit for row in section.units}


@pytest.mark.slow
def test_the_work_of_earlier_merges_is_not_planned(world: World) -> None:
    pipeline.declare_path(pipeline.settled(world), planPullRequests=True)
    world.unit("db", labels=STAGING, writes={"host": "one"}).write("page", "one")
    world.unit("web", labels=STAGING, values={"host": from_unit("db", "host")}, fingerprint=["cat", "page"]).commit()
    assert planned(world.write("README.md", "")) == set()
    world.reconcile()
    pipeline.promote(world)
    world.reconcile("-e", "staging")
    world.unit("db", labels=STAGING, writes={"host": "two"}).write("page", "two").commit()

    assert planned(world.write("README.md", "")) == set()
    assert planned(world.write("page", "three")) == {"web"}
    assert planned(world.unit("db", labels=STAGING, writes={"host": "three"})) == {"db", "web"}
    assert planned(world.remove("units/deploy.yaml")) == {"deploy"}
    pipeline.declare_path(world, planPullRequests=True, values=pipeline.IMAGE | {"new": pipeline.IMAGE["image"]})
    assert planned(world.unit("job", labels=STAGING, values={"new": {"fromPromotion": {"value": "new"}}})) == {"job"}


@pytest.mark.linux
@pytest.mark.slow
def test_a_script_is_planned_for_a_file_that_it_read(world: World) -> None:
    pipeline.declare_path(pipeline.settled(world), planPullRequests=True)
    world.unit("publish", labels=STAGING, script="cat page", idempotent=True).write("page", "one").commit()
    world.reconcile()
    pipeline.promote(world)
    world.reconcile("-e", "staging")

    assert planned(world.write("README.md", "")) == set()
    assert planned(world.write("page", "two")) == {"publish"}


@pytest.mark.parametrize(("path", "warns"), [({}, True), ({"planPullRequests": False}, False)])
def test_a_unit_that_changes_only_in_an_unplanned_environment_is_named(world: World, path: dict, warns: bool) -> None:
    promoted = {"fromPromotion": {"path": pipeline.PATH}}
    pipeline.declare_path(world, values={}, **path).environment(values={"size": "small"})
    world.environment("staging", source=promoted, values={"size": "large"})
    world.unit("db", arguments=["{{ values.size }}"]).unit("app", files=["src/*"]).write("src/a", "1").initialise()

    world.environment("staging", source=promoted, values={"size": "micro"}).write("src/a", "2").write("src/b", "")
    world.unit("db", arguments=["{{ values.size }}"], timeout="5m")
    report = propose(world, "dev")

    assert report.exit is Exit.OK
    assert [each.code for each in report.diagnostics] == [Code.PROMOTION_UNPLANNED] * warns
    assert all("changes `db` in staging" in each.message for each in report.diagnostics)


@pytest.mark.slow
def test_a_manifest_is_named_only_if_the_planned_stage_lacks_its_change(tmp_path) -> None:
    world = PublicationWorld(tmp_path).publication(target="{{ environment.metadata.name }}")
    target = (world.bind("").root / "target.yaml").read_text()
    for name in ("dev", "staging"):
        text = target.replace("prod", name).replace("deploy}", f"deploy-{name}}}")
        world.write(f"{name}.yaml", f"{text}  clusterRef: {{name: prod}}\n  values: {{size: large}}\n")
    world.remove("target.yaml")
    pipeline.declare_path(world, values={}).environment("staging", source={"fromPromotion": {"path": pipeline.PATH}})
    world.data('"{{ values.size }}"').initialise()

    assert propose(world.data("shared"), "dev").diagnostics == ()
    world.write("staging.yaml", (world.root / "staging.yaml").read_text().replace("large", "micro"))
    [notice] = propose(world, "dev").diagnostics
    assert "changes `kubernetes` in staging" in notice.message


@table(
    "code, severity, unit, unaffected, is_kept",
    {
        "a value that is not promoted yet": (Code.PROMOTION_MISSING, Severity.ERROR, None, (), False),
        "an error of an omitted unit": (Code.SOURCE_INPUT, Severity.ERROR, "db", ("db",), False),
        "an error although all units are omitted": (Code.SOURCE_INPUT, Severity.ERROR, None, ("db",), True),
        "a warning although all units are omitted": (Code.SOURCE_INPUT, Severity.WARNING, None, ("db",), False),
        "a warning when no unit is omitted": (Code.SOURCE_INPUT, Severity.WARNING, None, (), True),
    },
)
def test_a_pull_request_keeps_only_the_diagnostics_that_concern_it(code, severity, unit, unaffected, is_kept):
    problem = Diagnostic(code, "a problem", "fix it", severity, "staging", unit)
    assert _concerns_pull_request(problem, EnvironmentReport("staging", unaffected=unaffected)) is is_kept
