"""Report how the working tree's uncommitted changes affect a run.

Suppose that `main.tf` is edited but not committed. A run from HEAD ignores the edit, and `uncommitted_notice` warns
about that. With --worktree, the run deploys the edit as a temporary commit, the *snapshot*. `check_snapshot_source`
checks that the environment allows this, and `snapshot_notice` warns that the results are not reproducible.
"""

from collections.abc import Collection, Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.content import CommitContent
from nyl.engine.prepare.inputs import UnitCommits, UnitInputs
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.units import inputs_of
from nyl.engine.prepare.workspace import Workspace
from nyl.git.trees import TreeListing
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit


def uncommitted_notice(
    workspace: Workspace, environment: Environment, source: Source, units: Iterable[tuple[UnitCommits, UnitInputs]]
) -> tuple[Diagnostic, ...]:
    """Warn about uncommitted declarations and input files. Reuses the `git status` that loaded the project."""
    if source.commit != workspace.head or source.snapshot or source.is_proposal or source.override:
        return ()
    changed = workspace.worktree_files.changed
    if not changed:
        return ()
    projects = (workspace.worktree, workspace.project_at(source.commit))
    relevant = {file for project in projects for file in _declaration_files(project, environment.name)}
    changed_files = replace(workspace.content(source.commit), entries=_placeholder_listing(changed))
    for unit, inputs in units:
        relevant.update(_input_files(unit, inputs, changed_files))
    if relevant.isdisjoint(changed):
        return ()
    commands = "plan and reconcile" if environment.allow_unprotected_source else "plan"
    return (
        Diagnostic(
            Code.SOURCE_UNCOMMITTED,
            f"{environment.name} uses commit {source.commit[:12]} without the uncommitted changes to "
            f"{enumerated(sorted(relevant & changed))}.",
            f"commit the changes, or {commands} with --worktree",
            Severity.WARNING,
            environment.name,
        ),
    )


def check_snapshot_source(workspace: Workspace, environment: Environment) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless the environment may deploy unprotected sources, such as a snapshot.

    Rendering errors and NYL-WORKTREE-REFUSED take precedence, because that setting would not fix them.
    """
    if environment.allow_unprotected_source:
        return
    for unit in workspace.worktree.render(environment).units.values():
        if inputs_of(unit, workspace.driver_of(unit)).requires_commit:
            raise commit_required_error(unit).about(environment=environment.name)
    raise NylError(
        Code.SOURCE_UNREACHABLE,
        f"Environment {environment.name} requires a commit on a protected ref and cannot use a working tree snapshot.",
        f"commit and merge the changes, or set `spec.allowUnprotectedSource: true` on Environment {environment.name}",
        environment=environment.name,
    )


def snapshot_notice(environment: str, source: Source) -> tuple[Diagnostic, ...]:
    """Warn with NYL-SOURCE-WORKTREE that a snapshot's results do not correspond to a commit."""
    if source.snapshot is None:
        return ()
    return (
        Diagnostic(
            Code.SOURCE_WORKTREE,
            f"{environment} uses working tree snapshot {source.commit}, which is based on "
            f"{source.snapshot.base or 'no commit'} and includes uncommitted changes",
            "commit the changes and run without --worktree for reproducible results",
            Severity.WARNING,
            environment,
        ),
    )


def commit_required_error(unit: RenderedUnit) -> NylError:
    """Build NYL-WORKTREE-REFUSED for a unit whose kind requires a committed source."""
    return NylError(
        Code.WORKTREE_REFUSED,
        f"Unit {unit.name} ({unit.kind}) requires a committed source and does not support --worktree.",
        "commit the changes and run without --worktree",
        unit=unit.name,
        location=unit.location,
    )


def _declaration_files(project: Project, name: str) -> Iterator[str]:
    environment = project.environments[name]
    units = project.selected(environment)
    yield from (project.config.file, environment.location.file)
    yield from (unit.location.file for unit in units)
    yield from (group.location.file for group in project.groups.values())
    yield from (repository.location.file for repository in project.repositories.values())
    yield from project.kubernetes.files


def _placeholder_listing(paths: Collection[str]) -> TreeListing:
    """List paths as `<mode> <object ID> TAB <path> NUL` with a dummy mode and ID, so that globs can match them."""
    names = sorted(path.encode(errors="surrogateescape") for path in paths)
    return TreeListing(b"".join(b"100644 0\t%b\0" % name for name in names))


def _input_files(unit: UnitCommits, inputs: UnitInputs, changed_files: CommitContent) -> Iterator[str]:
    """Yield the committed input files, and the changed files that the globs match, which may be new."""
    for files in unit.inputs.files:
        if unit.contents[files.source].commit == changed_files.commit:
            yield from inputs.paths[files.source]
            # With an ignore file such as `.dockerignore`, `globs` are literal directory names, not patterns to match.
            if not files.ignore:
                yield from changed_files.selected_paths(files.globs)
