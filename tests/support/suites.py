"""Assigns every test to one suite. `.ci/run` has a stage for each suite."""

from collections.abc import Set

_PATHS = {
    "argocd": ("tests/argocd/",),
    "clouds": ("tests/clouds/",),
    "github": ("tests/scenarios/action/", "tests/action/test_github_run.py", "tests/cli/test_update_github.py"),
    "runner": ("tests/runner/",),
    "faults": (
        "tests/scenarios/convergence/",
        "tests/scenarios/faults/",
        "tests/scenarios/histories/",
        "tests/scenarios/recovery/",
        "tests/scenarios/stops/",
    ),
    "scenarios": (
        "tests/scenarios/kubernetes/",
        "tests/scenarios/lifecycle/",
        "tests/scenarios/previews/",
        "tests/scenarios/promotion/",
        "tests/scenarios/runs/",
        "tests/scenarios/state/",
        "tests/scenarios/test_bad_input.py",
        "tests/scenarios/test_git_processes.py",
        "tests/scenarios/test_pre_push.py",
    ),
    "tools": ("tests/cli/kubernetes/test_discover_applications.py", "tests/docs/pages/", "tests/scenarios/drivers/"),
}
"""The end-to-end tests, which run nyl many times each and may use any tool."""

SUITES = ("quick", *_PATHS)


def suites_in(file: str) -> set[str]:
    """Return the suites that a file's tests can belong to."""
    return {suite_of(file, marks) for marks in (set(), {"tools"}, {"slow"})}


def suite_of(test_id: str, marks: Set[str]) -> str:
    """Return the suite of a test, from its path or else from its marks."""
    for suite, paths in _PATHS.items():
        if test_id.startswith(paths):
            return suite
    if "tools" in marks:
        return "tools"
    if "slow" in marks or "long" in marks:
        return "scenarios"
    return "quick"
