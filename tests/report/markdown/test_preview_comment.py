"""The pull request comment about a preview."""

import re
from html import unescape
from typing import Any
from urllib.parse import unquote

import pytest
from markdown_it import MarkdownIt

from nyl.core.masking import RunnerValues
from nyl.report.markdown.comment import PREVIEW_HEAD_LIMIT
from nyl.report.markdown.preview_comment import deployment_comment, removal_comment
from tests.support.gfm import page

RESULT = "The result."


def comment(urls: list[str], head: str = "a", exit: int = 0, **unit: Any) -> str:
    links = {f"web{number}": url for number, url in enumerate(urls)}
    report: dict[str, Any] = {
        "exit": exit,
        "environments": {"pr-7": {"units": {"web": unit}}},
        "preview": {"commit": "a" * 40, "expiresAt": "2026-10-28T12:00:00.123456789Z", "links": links},
    }
    mask = RunnerValues({"TF_VAR_key": "hunter22"}, secrets=()).mask
    return deployment_comment("pr-7", report, RESULT, mask, head=head * 40, lacks_template=False)


def targets(markdown: str) -> list[str]:
    html = MarkdownIt("gfm-like").render(markdown)
    return [unquote(unescape(target)) for target in re.findall(r'href="([^"]*)"', html)]


@pytest.mark.parametrize(
    "path", ["", "?a=1&copy;=2#top", ") @mona #1", "\n\n# [x](https://example.org)", "`](x) <img src=x>", "\\", "|ü"]
)
def test_a_url_is_one_link_and_otherwise_text(path: str) -> None:
    url = f"https://example.com/{path}"
    text = comment([url])
    assert targets(text) == [url]
    assert (page(text).live, page(text).tags - page(comment(["https://example.com"])).tags) == ([], set())


@pytest.mark.parametrize(
    "url",
    ["https://example.com/***", "https://example.com/?k=hunter22", "https://a:hunter2@example.com", "javascript:x"],
)
def test_a_url_with_a_secret_or_another_scheme_is_not_linked(url: str) -> None:
    text = comment([url])
    assert (targets(text), "hunter2" in text) == ([], False)


def test_a_push_that_was_not_deployed_shows_the_result_and_the_earlier_commit() -> None:
    text = comment([], head="b", exit=1)
    assert "`bbbbbbbbbbbb` was not deployed" in text
    assert "earlier commit `aaaaaaaaaaaa`, and expire at `2026-10-28T12:00:00Z`" in text
    assert text.endswith(RESULT)


@pytest.mark.parametrize(
    ("exit", "unit", "outcome"),
    [
        (0, {"attestations": {"smoke": {"result": "pass"}}}, "is ready"),
        (0, {"attestations": {"smoke": {"result": "fail"}}}, "failed a test"),
        (3, {"attestations": {"smoke": {"result": "fail"}}}, "failed a test"),
        (0, {"failedChecks": {"check.health": ["down"]}}, "failed a check"),
        (2, {}, "is waiting"),
    ],
)
def test_the_heading_reports_a_failed_test(exit: int, unit: dict[str, Any], outcome: str) -> None:
    assert comment([], exit=exit, **unit).startswith(f"### Preview `pr-7` {outcome}\n")


@pytest.mark.parametrize(
    ("exit", "expected"), [(0, "does not exist"), (2, "once the preview has expired."), (3, "retries the removal.")]
)
def test_a_preview_that_was_not_removed(exit: int, expected: str) -> None:
    report = {"exit": exit, "environments": {}, "diagnostics": [], "preview": {"removed": False}}
    assert expected in removal_comment("pr-7", report, RESULT, has_expired=False)


def test_many_links_leave_room_for_the_result() -> None:
    text = comment([f"https://example.com/{'&' * 280}"] * 100, head="b")
    assert " more\n" in text
    assert len(text.encode()) < PREVIEW_HEAD_LIMIT
