"""Chromium, without its background requests."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.support import tools

if TYPE_CHECKING:
    from playwright.sync_api import Browser

_FLAGS = [f"--disable-{name}" for name in ("gpu", "quic", "background-networking", "component-update", "sync")]


@contextmanager
def chromium() -> Iterator[Browser]:
    program = tools.tool("chromium", "run `scripts/tools --system`")
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=_FLAGS)
