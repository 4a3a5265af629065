"""Updates of workflows that use local actions."""

import pytest

from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold import workflow_updates
from nyl.project.scaffold.existing_workflows import form_lacks_environment, nyl_workflow_paths
from nyl.project.scaffold.generated_files import with_header
from nyl.project.scaffold.workflow_check import github_files
from nyl.project.scaffold.workflow_templates import Usage, render_workflows
from tests.engine.projects import workspace
from tests.support.worlds.world import World

ACTION = ".github/actions/nyl"
APPROVE_WORKFLOW = ".github/workflows/nyl-approve.yml"
WORKFLOWS = render_workflows(GitHubSettings(), Usage(verifies=False))


@pytest.fixture
def world(tmp_path, monkeypatch):
    """A project with a local action, whose wheel is empty because packing nyl is slow."""
    world = World(tmp_path)
    files = {"action.yml": with_header(b""), "nyl-1.whl": b""}
    monkeypatch.setattr(workflow_updates, "local_action_files", lambda: files)
    for name, content in files.items():
        world.write(f"{ACTION}/{name}", content)
    return world


def update(world, action=None):
    opened = workspace(world)
    return workflow_updates.plan_update(opened.repository, opened.worktree, action, Usage())


@pytest.mark.parametrize("migrated", [b"/.github/", b"/.github/actions/nyl-setup"])
def test_self_repository_references_are_kept_and_reach_new_workflows(world, migrated):
    def migrate(content):
        return content.replace(b"uses: ." + migrated, b"uses: $" + migrated)

    for path, content in WORKFLOWS.items():
        world.write(path, migrate(content))
    planned = update(world.write("nyl.toml", '[github]\nrunner = "big"'))
    assert not any(change.needs_review or change.verb == "delete" for change in planned.changes)
    workflow_updates.apply_update(world.root, planned)

    files = github_files(world.root)
    for path, content in render_workflows(workspace(world).config.github, Usage()).items():
        assert files[path] == migrate(content)
    assert {ACTION, f"{ACTION}-setup"} <= nyl_workflow_paths(files, "")
    assert not update(world).changes


@pytest.mark.parametrize(
    ("name", "uses", "is_kept"),
    [
        ("own", f"'$/{ACTION}'", True),
        ("own", f"./checkout/{ACTION}", True),
        ("own", f"acme/shop/{ACTION}@main", True),
        ("nyl-approve", f"./{ACTION}", True),  # not updated, because nyl-reconcile is missing
        ("own", f"$/{ACTION}-setup", False),
    ],
)
def test_the_local_action_is_deleted_only_if_no_workflow_uses_it(world, name, uses, is_kept):
    world.write(f".github/workflows/{name}.yml", f"jobs: {{a: {{steps: [uses: {uses}]}}}}")
    assert any(change.verb == "delete" for change in update(world, "acme/nyl@v1").changes) != is_kept


@pytest.mark.parametrize(
    ("start", "called", "is_deleted"),
    [
        (with_header(b""), "nyl-deploy", True),
        (b"env:\n  PROJECT: . # the folder of nyl.toml\n", "nyl-deploy", True),
        (with_header(b""), "nyl-reconcile", False),
        (b"", "nyl-deploy", False),
    ],
)
def test_a_generated_approval_that_would_deploy_without_nyl_reconcile_is_deleted(world, start, called, is_deleted):
    world.write(APPROVE_WORKFLOW, start + f"jobs: {{approve: {{uses: ./.github/workflows/{called}.yml}}}}".encode())
    planned = update(world)
    deletions = [(change.path, change.needs_review) for change in planned.changes if change.verb == "delete"]
    assert ((APPROVE_WORKFLOW, True) in deletions) == is_deleted
    assert (APPROVE_WORKFLOW in planned.missing_calls) != is_deleted


@pytest.mark.parametrize(("field", "is_lacking"), [("{type: choice, options: [dev]}", True), ("{type: string}", False)])
def test_a_form_lacks_a_new_environment_unless_it_takes_any_text(field, is_lacking):
    form = f"on:\n  workflow_dispatch:\n    inputs:\n      environment: {field}\n"
    assert form_lacks_environment({".github/workflows/nyl-operate.yml": form.encode()}, "prod") == is_lacking
