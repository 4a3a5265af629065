"""The content of the status page."""

import re

import pytest

from nyl.cli.shared.local_commands import local_fix
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location
from nyl.engine.execution.reports.unit_warnings import condition_warnings
from nyl.engine.model.activity import PublicVersion, RecentRun
from nyl.engine.model.results import EnvironmentReport, UnitState
from nyl.engine.model.versions import Mark
from nyl.report.html import placement
from nyl.report.html.page import html_text
from tests.report.builders import section, unit, warning
from tests.report.html.reports import NOW, REGIONS, environment, recorded, rollout, status


def test_outputs_details_and_error_messages_are_omitted() -> None:
    units = [recorded(state.value, state, detail="hunter2", outputs={"key": "hunter2"}) for state in UnitState]
    error = Diagnostic(Code.RESOURCE_INVALID, "hunter2", "remove hunter2", location=Location("web.yaml", 4))
    broken = EnvironmentReport("production", diagnostics=(error,))
    page = html_text(status(section(*units, diagnostics=condition_warnings("dev", units)), broken))
    assert "hunter2" not in page
    assert "NYL-RESOURCE-INVALID web.yaml:4" in page
    assert "<code>nyl status -e production</code>" in page


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "linked"),
    [("https://ci.example/run/1", True), ("javascript://https://x", False), ("https://user:token@ci.example", False)],
)
def test_only_http_urls_without_credentials_appear(url: str, linked: bool) -> None:
    assert (url in html_text(status(runs=(RecentRun("dev", NOW, "reconcile", "ci", runner=url),)))) == linked


@pytest.mark.slow
def test_an_unevaluated_unit_is_not_called_ready_to_run() -> None:
    page = html_text(status(section(unit("web", UnitState.READY, receipt="current"))))
    assert ("1 deployed unit unchecked" in page, "unit to run" in page) == (True, False)


@pytest.mark.slow
def test_a_local_page_suggests_local_commands() -> None:
    held = Diagnostic(Code.LEASE_HELD, "it is held", "wait")
    page = html_text(
        status(environment("dev", {"db": "failed"}), section(environment="lab", diagnostics=(held,))), local_fix
    )
    commands = re.findall("<code>(nyl .*?)</code>", "".join(re.findall('class="fix">(.*?)</p>', page, re.DOTALL)))
    assert {"recover", "reconcile", "lease", "status"} <= {line.split()[1] for line in commands}
    assert [line for line in commands if not line.endswith(" --local")] == []


@pytest.mark.parametrize("is_frozen", [True, False])
def test_a_freeze_marks_the_environment_and_postpones_its_deployment(is_frozen: bool) -> None:
    diagnostics = (warning(Code.ENVIRONMENT_FROZEN, "dev has a freeze"),) if is_frozen else ()
    page = html_text(status(section(unit("web", UnitState.READY), diagnostics=diagnostics)))
    assert (">frozen<" in page, "after the freeze, review" in page) == (is_frozen, is_frozen)


def test_mass_failures_are_counted() -> None:
    page = html_text(status(environment("dev", {f"unit-{number}": "failed" for number in range(100)})))
    assert page.count("nyl recover") == 25
    assert "75 more" in page


def test_an_environment_that_lags_is_not_only_called_current() -> None:
    page = html_text(rollout())
    cards = dict(re.findall("<h3>(.*?)</h3>(.*?)</div>", page, re.DOTALL))
    assert list(cards) == list(REGIONS)
    assert [name for name, heading in cards.items() if "1 unit behind" in heading] == list(REGIONS[6:])
    assert page.count('current<b class="mark"> behind') == 6
    assert re.findall('data-unit="(.*?)"', page) == ["web", "api"]


def test_a_mark_does_not_repeat_the_status() -> None:
    versions = {"db": PublicVersion(Mark.HELD, "a" * 40), "web": PublicVersion(Mark.ROLLED_BACK, "a" * 40)}
    page = html_text(status(environment("dev", {"db": "held", "web": "held"}), versions={"dev": versions}))
    assert re.findall('class="mark"> (.*?)<', page) == ["rolled back"]


def test_environments_may_order_the_same_units_differently() -> None:
    states = {"a": "current", "b": "current"}
    graph = placement.environment_graph(
        [environment("dev", states, ("a", "b")), environment("test", states, ("b", "a"))]
    )
    assert ([node.column for node in graph.nodes.values()], len(graph.links)) == ([0, 1], 2)
