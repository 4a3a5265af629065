"""Describe what `nyl init` wrote, and what the user should run next.

The command passes the result of each of its steps: the project's files (`initialized`), the schemas for `editors`, the
GitHub `workflows` and the pre-push `hook`. The last three are None if their step failed or was not needed.
"""

from collections.abc import Iterator
from pathlib import Path
lazy import shlex

lazy from nyl.action.setup.workflows import tool_notes
lazy from nyl.cli.shared.editors import setting_lines
lazy from nyl.core.manual import PROTECT_PRODUCTION
lazy from nyl.core.text import enumerated
lazy from nyl.project.scaffold.action_reference import is_action_reference
lazy from nyl.project.scaffold.editors import EditorFiles
lazy from nyl.project.scaffold.github_workflows import PlacedWorkflows
lazy from nyl.project.scaffold.initialize import Initialized
lazy from nyl.project.scaffold.installed_tools import SETUP_ACTION
lazy from nyl.project.scaffold.workflow_templates import RECONCILE_WORKFLOW
lazy from nyl.report.listings import plain_data
lazy from nyl.report.terminal import one_line, wrapped

_WHEEL_NOTE = (
    "Jobs install nyl from this wheel, because it was not installed from a repository on github.com.",
    "To use a hosted action instead and delete these files, run `nyl update github --action OWNER/nyl@COMMIT`.",
    "New projects use a hosted action after `uv tool install git+https://github.com/OWNER/nyl`.",
)
_SHARING_NOTE = (
    "If that repository is private, it must share the action with yours: Settings > Actions > General > Access."
)
_SEPARATE_PLANS_NOTE = (
    "One job plans all environments with one login. If each environment has its own login, "
    "set `separate_plans = true` under [github] in nyl.toml, and run `nyl update github`."
)
_STAGES_NOTE = "Added `stages` under [github] in nyl.toml, so that production is deployed last."


def init_details(initialized: Initialized, workflows: PlacedWorkflows | None, hook: Path | None) -> dict[str, object]:
    """Return the details of the JSON report."""
    return {
        "folder": str(initialized.folder),
        "written": plain_data(initialized.written),
        "repositoryCreated": initialized.repository_created,
        **(_github_details(workflows) if workflows else {}),
        **({"prePush": str(hook)} if hook else {}),
    }


def init_text(
    folder: Path,
    initialized: Initialized,
    editors: EditorFiles | None,
    workflows: PlacedWorkflows | None,
    hook: Path | None,
) -> str:
    """List the written files and the next steps. `folder` is the directory as the user typed it."""
    lines = _listed(f"Wrote a project to {initialized.folder}:", initialized.written)
    if initialized.repository_created:
        lines.append("Initialized a Git repository.")
    if not initialized.written:
        lines.append(f"Using the existing project in {initialized.folder}.")
    lines += _listed("These paths are ignored by Git and need `git add --force`:", initialized.ignored)
    if editors:
        lines += setting_lines(editors.missing_settings)
    if workflows:
        lines += _workflow_lines(workflows)
    if hook:
        lines.append(f"Installed the pre-push hook at {hook}.")
    lines += ["", "Next:", *_next_steps(folder, initialized, workflows)]

    wrapped_lines = []
    for line in lines:
        if line.startswith("  # "):  # a shell comment among the next steps
            wrapped_lines += wrapped(line, hanging="  # ")
        elif line.startswith(" "):  # a path, or a command or setting to paste
            wrapped_lines.append(one_line(line))
        else:
            wrapped_lines += wrapped(line)
    return "".join(f"{line}\n" for line in wrapped_lines)


def _github_details(workflows: PlacedWorkflows) -> dict[str, object]:
    return {
        "workflows": {"branch": workflows.branch, "written": list(workflows.written), "left": list(workflows.left)},
        "action": {"uses": workflows.action, "written": list(workflows.action_files)},
        "stagesWritten": workflows.wrote_stages,
    }


def _workflow_lines(workflows: PlacedWorkflows) -> Iterator[str]:
    skipped = workflows.left
    yield from _listed("Wrote workflows for GitHub Actions:", workflows.written)
    yield from _listed("Skipped existing workflows:", skipped)
    if workflows.written or skipped:
        yield _triggers(workflows)
    yield from tool_notes(workflows.tools)

    if workflows.order_notes:
        yield ""
    if workflows.wrote_stages:
        yield _STAGES_NOTE
    yield from workflows.order_notes
    if workflows.production_environments:
        yield _manual_release_note(workflows.production_environments)
    if workflows.unawaited_push_workflows:
        yield _unawaited_workflows_note(workflows.unawaited_push_workflows)

    if workflows.written:
        if workflows.plans_together:
            yield from ("", _SEPARATE_PLANS_NOTE)
        yield from ("", *_action_lines(workflows.action))
    if workflows.action_files:
        yield from _listed("Wrote a local action that contains this version of nyl:", workflows.action_files)
        yield from _WHEEL_NOTE


def _triggers(workflows: PlacedWorkflows) -> str:
    if not workflows.has_enabled_unit:
        return "They have no unit to plan yet."
    if workflows.deploys:
        return f"They plan pull requests and deploy pushes to {workflows.branch}."
    return f"They plan pull requests into {workflows.branch}. To deploy merges too, run `nyl init --github` later."


def _manual_release_note(production: tuple[str, ...]) -> str:
    return (
        f"To release {enumerated(production)} manually, require a reviewer under Settings > Environments before you "
        f"merge (a private repository needs GitHub Enterprise), or use a promotion. See {PROTECT_PRODUCTION}."
    )


def _unawaited_workflows_note(files: tuple[str, ...]) -> str:
    example = files[0] if len(files) == 1 else "FILE"
    return (
        f"Deployments do not wait for {enumerated(files)}. To wait for a workflow that tests but does not deploy, "
        f'set `needs = "{example}"` under [github] in nyl.toml, and run `nyl update github`.'
    )


def _action_lines(action: str) -> list[str]:
    used = f"The new workflows use the action {action}."
    return [used, _SHARING_NOTE] if is_action_reference(action) else [used]


def _listed(heading: str, names: tuple[str, ...]) -> list[str]:
    return [heading, *(f"  {name}" for name in names)] if names else []


def _next_steps(folder: Path, initialized: Initialized, workflows: PlacedWorkflows | None) -> Iterator[str]:
    """Yield the commands that the user should run next, with manual steps as shell comments."""
    wrote_project = bool(initialized.written)
    wrote_github_files = bool(workflows and (workflows.written or workflows.action_files))
    new_workflows = workflows.written if workflows else ()

    if folder != Path():
        yield f"  cd {_quoted(folder)}"
    # The example units of a new project need no cloud login.
    if SETUP_ACTION in new_workflows and not wrote_project:
        yield f"  # Add your cloud login to {SETUP_ACTION}"
    if initialized.is_empty:
        yield from _first_declarations(has_workflows=wrote_github_files)
    if initialized.ignored:
        yield f"  git add --force {' '.join(initialized.ignored)}"
    if wrote_project or wrote_github_files:
        yield _commit_command(initialized, has_workflows=wrote_github_files)

    if wrote_project:  # a new project's first run creates the state
        yield from _first_run(initialized, workflows)
        return
    if RECONCILE_WORKFLOW in new_workflows:
        yield "  # If other jobs deploy these units, turn them off in this pull request"
        yield "  # Before you merge, unless nyl has deployed this project:"
        yield "  nyl state init --all"
    if workflows and workflows.has_enabled_unit and new_workflows:
        yield "  # Push a branch and open a pull request to see its plan"
    if not wrote_github_files:
        yield "  nyl validate"


def _first_declarations(*, has_workflows: bool) -> Iterator[str]:
    """Yield the steps that fill an empty project."""
    yield "  nyl create environment dev"
    yield "  # Declare your units in a YAML file, or add one with `nyl create unit NAME`"
    if has_workflows:  # the workflows depend on the project's environments and tools
        yield "  nyl update github"


def _commit_command(initialized: Initialized, *, has_workflows: bool) -> str:
    outside_project = [
        name for name in initialized.written if name.startswith("..") and name not in initialized.ignored
    ]
    paths = [".", *outside_project]
    if has_workflows:
        paths.append(":/.github")  # in a pathspec, `:/` is the repository's root
    message = "Start a project" if initialized.written else "Add nyl workflows"
    return f"  git add {' '.join(paths)} && git commit -m '{message}'"


def _first_run(initialized: Initialized, workflows: PlacedWorkflows | None) -> list[str]:
    """Return the steps that follow the commit of a new project."""
    if workflows and not workflows.deploys:
        return []
    if initialized.is_kubernetes:
        return ["  nyl diff-tree --target dev", "  nyl publish-tree --target dev"]
    # Only the example environment sets `allowUnprotectedSource`, which allows it to deploy an unpushed commit.
    push = ["  # If the repository has a remote, push the commit to its default branch"] if initialized.is_empty else []
    return ["  nyl state init -e dev", *push, "  nyl plan -e dev", "  nyl reconcile -e dev"]


def _quoted(folder: Path) -> str:
    return shlex.quote(str(folder))
