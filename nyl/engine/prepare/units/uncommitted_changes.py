"""Report how the working tree's uncommitted changes affect a run.

Suppose that `main.tf` is edited but not committed. A run from HEAD ignores the edit, and `uncommitted_notice` warns
about that. With --worktree, the run deploys the edit as a temporary commit, the *snapshot*. `check_snapshot_source`
checks that the environment allows this, and `snapshot_notice` warns that the results are not reproducible.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.inputs import UnitCommits, UnitInputs
from nyl.engine.prepare.units.units import inputs_of
from nyl.git.trees import TreeListing
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit


def uncommitted_notice(
    workspace: Workspace, environment: Environment, source: Source, units: Iterable[tuple[UnitCommits, UnitInputs]]
) -> tuple[Diagnostic, ...]:
    """Warn about uncommitted declarations and input files. `units` pairs each unit's globs with the matched paths."""
    # With --source or a pull request, the user does not expect the edits to be used. With --worktree, they are used.
    is_plain_run_from_head = source.commit == workspace.head and not (source.is_proposal or source.override)
    if not is_plain_run_from_head or source.snapshot:
        return ()
    changed = workspace.worktree_files.changed
    if not changed:
        return ()
    projects = (workspace.worktree, workspace.project_at(source.commit))
    relevant = {file for project in projects for file in _declaration_files(project, environment.name)}
    # A new file is not in the commit, so no glob has matched it. Build a function that matches the changed files.
    match_changed = replace(workspace.content(source.commit), entries=_placeholder_listing(changed)).selected_paths
    for declared, resolved in units:
        relevant.update(_input_files(declared, resolved, source.commit, match_changed))
    if relevant.isdisjoint(changed):
        return ()
    commands = "plan and reconcile" if environment.allow_unprotected_source else "plan"
    files = enumerated(sorted(relevant & changed))
    message = f"{environment.name} uses commit {source.commit[:12]} without the uncommitted changes to {files}."
    fix = f"commit the changes, or {commands} with --worktree"
    return (Diagnostic(Code.SOURCE_UNCOMMITTED, message, fix, Severity.WARNING, environment.name),)


def check_snapshot_source(workspace: Workspace, environment: Environment) -> None:
    """Raise NYL-SOURCE-UNREACHABLE unless the environment may deploy unprotected sources, such as a snapshot.

    Rendering errors and NYL-WORKTREE-REFUSED come first, because setting `allowUnprotectedSource` would not fix them.
    """
    if environment.allow_unprotected_source:
        return
    for unit in workspace.worktree.render(environment).units.values():
        if inputs_of(unit, workspace.driver_of(unit)).requires_commit:
            raise commit_required_error(unit).about(environment=environment.name)
    name = environment.name
    message = f"Environment {name} requires a commit on a protected ref and cannot use a working tree snapshot."
    fix = f"commit and merge the changes, or set `spec.allowUnprotectedSource: true` on Environment {name}"
    raise NylError(Code.SOURCE_UNREACHABLE, message, fix, environment=name)


def snapshot_notice(environment: str, source: Source) -> tuple[Diagnostic, ...]:
    """Warn with NYL-SOURCE-WORKTREE that a snapshot's results do not correspond to a commit."""
    if source.snapshot is None:
        return ()
    origin = f"is based on {source.snapshot.base or 'no commit'} and includes uncommitted changes"
    message = f"{environment} uses working tree snapshot {source.commit}, which {origin}"
    fix = "commit the changes and run without --worktree for reproducible results"
    return (Diagnostic(Code.SOURCE_WORKTREE, message, fix, Severity.WARNING, environment),)


def commit_required_error(unit: RenderedUnit) -> NylError:
    """Build NYL-WORKTREE-REFUSED for a unit whose kind requires a committed source."""
    message = f"Unit {unit.name} ({unit.kind}) requires a committed source and does not support --worktree."
    fix = "commit the changes and run without --worktree"
    return NylError(Code.WORKTREE_REFUSED, message, fix, unit=unit.name, location=unit.location)


def _declaration_files(project: Project, name: str) -> Iterator[str]:
    environment = project.environments[name]
    units = project.selected(environment)
    yield from (project.config.file, environment.location.file)
    yield from (unit.location.file for unit in units)
    yield from (group.location.file for group in project.groups.values())
    yield from (repository.location.file for repository in project.repositories.values())
    yield from project.kubernetes.files


def _placeholder_listing(paths: Collection[str]) -> TreeListing:
    """List paths as if they were a commit's files. Each entry is `<mode> <ID> TAB <path> NUL`, with a dummy ID."""
    names = sorted(path.encode(errors="surrogateescape") for path in paths)
    return TreeListing(b"".join(b"100644 0\t%b\0" % name for name in names))


def _input_files(
    declared: UnitCommits, resolved: UnitInputs, head: str, match_changed: Callable[[Iterable[str]], Iterable[str]]
) -> Iterator[str]:
    """Yield a unit's input files in commit `head`, and the changed files that its globs match, which may be new."""
    for group in declared.inputs.files:
        # Each group of globs applies to one commit, whose ID in `contents` and `paths` is `group.source`.
        if declared.contents[group.source].commit != head:
            continue
        yield from resolved.paths[group.source]
        # If the group has an ignore file such as `.dockerignore`, its `globs` are directory names, not patterns. They
        # are not matched, so a new file in such a directory causes no warning.
        if not group.ignore:
            yield from match_changed(group.globs)
