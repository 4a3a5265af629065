"""The security page's table of jobs must describe the workflows in `workflows/`."""

import re
from pathlib import Path
from typing import Any

import yaml

from nyl.project.scaffold.workflow_templates import combined_permissions
from tests.support.manual import ROOT

JOBS = {
    f"{file.stem}/{name}": job
    for file in (ROOT / "workflows").glob("*.yml")
    for name, job in yaml.safe_load(file.read_text())["jobs"].items()
}
CALLS = {name: job for name, job in JOBS.items() if "uses" in job}


def documented() -> list[tuple[str, dict[str, str], str, str]]:
    """Return each job with its permissions, login and environment, according to the table and the text below it."""
    page = (ROOT / "docs/integrations/github-security.md").read_text("utf-8")
    jobs = []
    for row in re.findall(r"(?m)^\| (`nyl-.*) \|$", page):
        names, writes, login, environment = row.replace("`", "").split(" | ")
        permissions = {"contents": "read"}
        if writes != "Nothing":
            permissions |= dict.fromkeys(writes.split(", "), "write")
        if login != "None":
            permissions["id-token"] = "write"
        if environment == "Target":
            permissions["actions"] = "read"
        jobs += [(name, permissions, login, environment) for name in names.split(", ")]
    return sorted(jobs)


def described(name: str, job: dict[str, Any]) -> tuple[str, dict[str, str], str, str]:
    logins = [step["with"] for step in job["steps"] if step.get("uses") == "./.github/actions/nyl-setup"]
    environment = job.get("environment", "None")
    if environment.startswith("${{") and {login.get("environment") for login in logins} == {environment}:
        environment = "Target"
    return name, job["permissions"], ", ".join(login["access"] for login in logins) or "None", environment


def test_the_table_has_each_jobs_permissions_login_and_environment() -> None:
    assert documented() == [described(name, JOBS[name]) for name in sorted(JOBS.keys() - CALLS.keys())]


def test_the_other_jobs_only_call_those_and_grant_no_more_than_they_need() -> None:
    assert {re.sub(r"-\d+$", "", name) for name in CALLS} == {"nyl-approve/approve", "nyl-reconcile/stage"}
    for call in CALLS.values():
        assert call["uses"].startswith("./.github/workflows/nyl-")
        called = [job for name, job in JOBS.items() if name.startswith(f"{Path(call['uses']).stem}/")]
        assert call["permissions"] == combined_permissions(*(job["permissions"] for job in called))
