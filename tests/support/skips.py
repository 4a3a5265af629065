"""With CI=true, a skipped test fails, so that a passing run has checked everything that it selected."""

import os

import pytest

# Read once, because tests change this variable.
_IS_CI = os.environ.get("CI") == "true"


def pytest_configure(config):
    config.addinivalue_line("markers", "only_if(condition, reason): deselect a test that does not apply to this run")


def pytest_collection_modifyitems(config, items):
    omitted = {item for item in items if not all(mark.args[0] for mark in item.iter_markers("only_if"))}
    config.hook.pytest_deselected(items=list(omitted))
    items[:] = [item for item in items if item not in omitted]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    return _failed_if_skipped((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return _failed_if_skipped((yield))


def _failed_if_skipped(report):
    if _IS_CI and report.skipped and not hasattr(report, "wasxfail"):
        _file, _line, reason = report.longrepr
        report.outcome = "failed"
        report.longrepr = f"{reason} (an error with CI=true)"
    return report
