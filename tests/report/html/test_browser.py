"""The status page in Chromium."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from nyl.core.structs import replace
from nyl.engine.model.activity import Approvers, RecentRun
from nyl.engine.model.results import (
    AttestationReport,
    AttestationStatus,
    PendingPromotion,
    PromotionStatus,
    PromotionSummary,
    Report,
)
from nyl.report.html.page import html_text
from nyl.state.model.documents import Hold
from tests.report.html.reports import NOW, REGIONS, environment, large, rollout, small, status
from tests.support.browser import chromium

pytestmark = pytest.mark.tools

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page

Visit = Callable[..., "Page"]
MARKUP = "</script></svg>\"'><img src=x onerror=alert(1)>{{7*7}}&amp;"


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as started:
        yield started


@pytest.fixture
def visit(browser: Browser, tmp_path: Path) -> Iterator[Visit]:
    """Open a report. Any other request, script error or policy violation fails the test."""
    path, requests, errors = tmp_path / "status.html", [], []

    def open_page(report: Report, **options: Any) -> Page:
        path.write_text(html_text(report), "utf-8")
        page = browser.new_page(offline=True, **options)
        page.on("request", lambda request: requests.append(request.url))
        for event in ("console", "pageerror"):
            page.on(event, lambda error: errors.append(str(error)))
        page.goto(path.as_uri())
        return page

    yield open_page
    for context in browser.contexts:
        context.close()
    assert (requests, errors) == ([path.as_uri()], [])


def visible(page: Page, selector: str) -> list[str]:
    """Return the leading text of each visible element."""
    return page.evaluate(
        """selector => [...document.querySelectorAll(selector)]
            .filter(node => node.checkVisibility() && !node.closest("[hidden]"))
            .map(node => node.firstChild.textContent.trim())""",
        selector,
    )


@pytest.mark.long
def test_html_in_names_and_reasons_stays_text_and_fits_a_phone(visit: Visit) -> None:
    record = PromotionSummary(1, MARKUP, MARKUP, False, True, MARKUP, (MARKUP,), NOW.iso(), MARKUP)
    section = replace(
        environment(MARKUP, {MARKUP: "held", "w" * 63: "failed"}, (MARKUP, "w" * 63)),
        attestations=(AttestationReport(MARKUP, AttestationStatus.FAIL, NOW, MARKUP, MARKUP, "javascript:alert(1)"),),
        promotions=(PromotionStatus(MARKUP, MARKUP, record, waiting=PendingPromotion(MARKUP, MARKUP, (MARKUP,))),),
    )
    run = RecentRun(MARKUP, NOW, *[MARKUP] * 5, {MARKUP: 1}, (Approvers((MARKUP,), MARKUP, MARKUP, (MARKUP,)),))
    report = status(section, runs=(run,), holds={(MARKUP, MARKUP): Hold(MARKUP, NOW, MARKUP)})
    page = visit(report, viewport={"width": 375, "height": 700})
    page.click("#node-0")
    assert visible(page, "q") == [MARKUP] * 5
    assert visible(page, "h3") == [MARKUP]
    assert MARKUP in page.inner_text("#graph-scope")
    assert page.locator("img, [onerror], main script, a:not([href^='#'])").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") == 375


@pytest.mark.parametrize("width", [375, 1440])
def test_versions_of_twelve_environments_scroll_inside_their_table(visit: Visit, width: int) -> None:
    page = visit(rollout(MARKUP), viewport={"width": width, "height": 700})
    assert visible(page, "#units thead th") == ["Unit", *REGIONS]
    assert visible(page, "[data-unit=web] .origin") == [f"bbbbbbbb {MARKUP}"] * 6 + ["aaaaaaaa Open the shop"] * 6
    assert page.locator("img, [onerror], main script").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") == width
    last = page.locator("[data-unit=web] td").last
    last.evaluate("cell => cell.scrollIntoView({inline: 'end'})")
    name, cell = page.locator("[data-unit=web] th").bounding_box(), last.bounding_box()
    assert 0 < name["x"] + name["width"] <= cell["x"] < cell["x"] + cell["width"] <= width


def test_filter_finds_marks_but_ignores_commit_titles(visit: Visit) -> None:
    page = visit(rollout("Retry failed payments"))
    page.fill("#filter", "behind")
    assert visible(page, "#units th") == ["Unit", *REGIONS, "web"]
    assert visible(page, "h3") == list(REGIONS[6:])
    page.fill("#filter", "failed")
    assert visible(page, "#units tbody th") == []


def test_filter_selects_units_statuses_and_environments(visit: Visit) -> None:
    page = visit(small())
    for text, units in {"DATA": ["database"], "blocked": ["web"], "staging failed": [], "dev/seed": ["seed"]}.items():
        page.fill("#filter", text)
        assert visible(page, "#units tbody th") == units
    page.fill("#filter", "seed")
    assert visible(page, "#units thead th") == ["Unit", "dev"]
    page.fill("#filter", "production")
    page.check("#only-attention")
    assert visible(page, "#units :is(th, td)") == ["Unit", "production", "web", "awaiting-approval"]
    assert visible(page, ".item b, h3") == ["production / web", "production"]


def test_keyboard_reaches_the_filter_matrix_and_graph(visit: Visit) -> None:
    page = visit(small())
    page.keyboard.type("/seed")
    assert visible(page, "#units tbody th") == ["seed"]
    for key in ("Escape", "Tab", "Tab", "Tab", "ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    assert visible(page, "svg text:first-of-type") == ["network", "cache"]
    for key in ("ArrowUp", "Enter"):
        page.keyboard.press(key)
    assert visible(page, "svg text:first-of-type") == ["network", "database", "cache", "web"]


def test_graph_shows_the_edges_and_statuses_of_one_environment(visit: Visit) -> None:
    page = visit(small())
    static = html_text(small())
    assert all(f'd="{edge.get_attribute("d")}"' in static for edge in page.locator("svg path").all())
    page.select_option("#graph-environment", label="production")
    assert visible(page, "svg text") == ["network", "current", "database", "current", "web", "awaiting-approval"]


def luminance(colour: str) -> float:
    channels = [((int(part) / 255 + 0.055) / 1.055) ** 2.4 for part in colour.strip("rgb()").split(",")]
    return sum(weight * channel for weight, channel in zip((0.2126, 0.7152, 0.0722), channels, strict=True))


def test_both_colour_schemes_have_enough_contrast(visit: Visit) -> None:
    page = visit(small())
    styles = "(nodes, name) => [...new Set(nodes.map(node => getComputedStyle(node)[name]))]"
    for scheme in ("light", "dark"):
        page.emulate_media(color_scheme=scheme)
        for background in map(luminance, page.eval_on_selector_all("body, .panel", styles, "backgroundColor")):
            assert (background < 0.5) == (scheme == "dark")
            for text in map(luminance, page.eval_on_selector_all("body *", styles, "color")):
                assert (max(text, background) + 0.05) / (min(text, background) + 0.05) >= 4.5


def test_page_is_readable_without_javascript(visit: Visit) -> None:
    page = visit(small(), java_script_enabled=False)
    assert visible(page, "h3") == ["dev", "staging", "production"]
    assert "nyl recover -e dev --unit database --retry" in page.inner_text("#attention")
    assert (len(visible(page, "#units tbody th")), len(visible(page, "svg g"))) == (5, 4)
    assert page.locator("input:visible, select:visible").count() == 0


def test_project_without_environments_has_a_page(visit: Visit) -> None:
    assert "No environments." in visit(status()).inner_text("main")


@pytest.mark.long
def test_twenty_environments_with_a_thousand_units_stay_usable(visit: Visit) -> None:
    page = visit(large())
    assert page.evaluate("document.querySelectorAll('*').length") < 55_000
    assert page.evaluate("document.documentElement.scrollHeight") < 4000
    assert visible(page, "[aria-pressed=true] text") == ["service-007", "failed"]
    assert len(visible(page, "svg g")) <= 40
    assert len(visible(page, "#units tbody th")) == 100
    page.fill("#filter", "region-19")
    page.click("#all-rows")
    assert len(visible(page, "#units td")) == 1000
    page.fill("#filter", "region-19 failed")
    assert visible(page, ".item b, #units tbody th") == ["region-19 / service-957", "service-957"]
