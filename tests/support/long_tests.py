"""The pytest option `--omit-long`. Unlike `-m 'not long'`, it prints a count even if the tests run in workers."""

import pytest

_OMITTED = pytest.StashKey[int]()


def pytest_addoption(parser):
    parser.addoption("--omit-long", action="store_true", help="omit the tests that are marked `long`")


# Run last, to count only the tests that the other options select.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if not config.getoption("omit_long"):
        return
    omitted = {item for item in items if item.get_closest_marker("long")}
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]
    config.stash[_OMITTED] = len(omitted)
    if hasattr(config, "workeroutput"):
        config.workeroutput["omitted"] = len(omitted)


def pytest_testnodedown(node):
    """Every worker collects all tests, so each has the total. One that crashed has no output."""
    output = getattr(node, "workeroutput", {})
    if "omitted" in output:
        node.config.stash[_OMITTED] = output["omitted"]


def pytest_terminal_summary(terminalreporter, config):
    if _OMITTED in config.stash:
        terminalreporter.write_line(f"Long tests omitted: {config.stash[_OMITTED]}")
