"""Only the generated workflows that are too old to run safely are rejected."""

import re

import pytest

from nyl.action.github_run import require_supported_workflow
from nyl.core.diagnostics import NylError
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.generated_files import without_header
from nyl.project.scaffold.unsupported_workflows import check_supported
from nyl.project.scaffold.workflow_templates import Usage, render_workflows
from tests.compatibility.snapshot import FIXTURE
from tests.engine.projects import workspace
from tests.support.worlds.world import World

DEPLOY = ".github/workflows/nyl-deploy.yml"
CUSTOM = ".github/workflows/custom.yml"
EDITS = {
    "none": lambda text: text,
    "crlf": lambda text: text.replace(b"\n", b"\r\n"),
    "comment": lambda text: b"# Copyright\n" + text,
    "new pins": lambda text: re.sub(rb"(uses: [\w/-]+)@.*", rb"\1@v9", text),
    "old pin": lambda text: re.sub(rb"checkout@.*", b"checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8", text),
    "no pause": lambda text: re.sub(rb" *on-pause:.*\n", b"", text),
    "job": lambda text: text + b"  own:\n    steps: [{uses: actions/checkout@v5}, {with: {command: status}}]\n",
}


def recorded(release):
    return {f".github/workflows/{file.name}": file.read_bytes() for file in (FIXTURE / release / "workflows").iterdir()}


def rejected_at(files, path):
    try:
        check_supported(files, f"acme/shop/{path}@refs/heads/main")
    except NylError as error:
        return error.diagnostic.location
    return None


def rejected(files, edit):
    edited = {path: EDITS[edit](text) for path, text in files.items()}
    return {path for path in files if rejected_at(edited, path)}


@pytest.mark.parametrize("edit", ["none", "crlf", "comment", "new pins"])
@pytest.mark.parametrize("release", ["0.1.0+4db1baa", "0.2.0", "0.10.0"])
def test_all_old_workflows_are_rejected_if_one_lacks_a_guard(release, edit):
    files = recorded(release)
    assert rejected(files, edit) == files.keys()


@pytest.mark.parametrize("edit", ["none", "crlf", "comment", "new pins"])
def test_old_workflows_with_every_guard_run(edit):
    assert rejected(recorded("0.7.0"), edit) == set()


def test_a_rollback_with_its_range_runs_under_the_old_header():
    files = {path: re.sub(rb"# Default pin.*\n", b"", text) for path, text in recorded("0.13.0").items()}
    assert rejected(files, "none") == set()


def test_a_leftover_old_workflow_does_not_stop_newer_ones():
    plan = ".github/workflows/nyl-plan.yml"
    assert rejected_at(recorded("0.13.0") | recorded("0.10.0"), plan) is None


def test_a_header_with_the_old_pin_does_not_excuse_a_missing_pause():
    files = recorded("0.7.0")
    assert rejected(files, "no pause") == files.keys()


@pytest.mark.parametrize("edit", EDITS)
def test_the_workflows_of_0_13_0_run_however_they_are_edited(edit):
    assert rejected(recorded("0.13.0"), edit) == set()


def test_the_current_workflows_may_omit_the_pause():
    assert rejected(render_workflows(GitHubSettings(), Usage()), "no pause") == set()


def test_a_workflow_without_a_header_is_the_users_own():
    files = {path: without_header(text) for path, text in recorded("0.2.0").items()}
    assert rejected(files, "none") == set()


def test_a_custom_workflow_is_rejected_only_if_it_calls_an_old_one():
    files = recorded("0.2.0")
    assert rejected_at(files | {CUSTOM: b"jobs: {a: {steps: []}}"}, CUSTOM) is None
    assert rejected_at(files | {CUSTOM: f"jobs: {{a: {{uses: ./{DEPLOY}}}}}".encode()}, CUSTOM).line == 1


@pytest.mark.parametrize(("comment", "line"), [("the directory that contains nyl.toml", 2), ("ours", None)])
def test_a_workflow_of_0_1_0_is_recognized_by_its_comment(comment, line):
    location = rejected_at({DEPLOY: f"env:\n  PROJECT: infra # {comment}\n".encode()}, DEPLOY)
    assert (location and location.line) == line


def test_the_workflow_is_read_from_its_commit(tmp_path):
    world = World(tmp_path).write(DEPLOY, recorded("0.2.0")[DEPLOY])
    world.environ["GITHUB_WORKFLOW_SHA"] = world.commit(push=False)
    world.environ["GITHUB_WORKFLOW_REF"] = f"acme/shop/{DEPLOY}@refs/heads/main"
    world.remove(DEPLOY)
    with pytest.raises(NylError, match="lack safety checks"):
        require_supported_workflow(workspace(world))
