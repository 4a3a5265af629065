"""`nyl create`, `nyl delete` and `nyl update source-locks`: edit the project's files in the working tree.

`create` and `delete` validate the project with the edit applied in memory, and write nothing if that finds new errors.
For example, a unit cannot be deleted while another one reads its outputs.

A *source lock* is a `commit` that pins a `revision`, as in `source: {revision: main, commit: 8400718…}`. Its *owner* is
the resource that contains it, such as an Environment or a unit. `update_source_locks` moves each lock to the head of
its revision.
"""

from collections.abc import Collection, Iterator, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, NylErrors, Problems, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.environments.validation import problems_of
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.states.undeclared_states import abandoned_warning
from nyl.engine.prepare.units.source_fields import repository_url
from nyl.project.editing import source_locks
from nyl.project.editing.resources import Edit, Editable, EditedTree, apply_edit, creation_edit, deletion_edit
from nyl.project.editing.source_locks import LockMove, PinnedField, SourceLock
from nyl.project.repositories import GitRepository
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit
lazy from nyl.kubernetes.declared.source_locks import kubernetes_locks

OPERATION = "update-source-locks"


def create(workspace: Workspace, what: Editable, name: str, labels: Mapping[str, str], kind: str = "Command") -> Edit:
    """Write a new environment or unit, or raise the errors that it would introduce.

    A new environment copies a setting only if several existing ones have it and all agree. Any other setting, such as
    a database name, may belong to production. `edit.unset` lists the fields that the user must still fill in.
    """
    edit = creation_edit(workspace.worktree, workspace.worktree_files, what, name, labels=labels, kind=kind)
    if not edit.unset:
        return _apply_checked(workspace, edit, fixes={})
    # Ignore the errors in the new environment, because its units may not render until those fields are filled in.
    _apply_checked(workspace, edit, fixes={}, ignored_environment=name)
    return replace(edit, warnings=(_unset_warning(edit, name),))


def _unset_warning(edit: Edit, name: str) -> Diagnostic:
    return Diagnostic(
        Code.ENVIRONMENT_INCOMPLETE,
        f"These fields were not copied, because they may refer to another environment's resources: "
        f"{enumerated(edit.unset)}.",
        f"set them in {edit.path}, then run `nyl validate`",
        Severity.WARNING,
        name,
        location=Location(edit.path),
    )


def delete(workspace: Workspace, what: Editable, name: str) -> Edit:
    """Remove an environment or unit, or raise the errors that its removal would introduce."""
    project = workspace.worktree
    edit = deletion_edit(project, workspace.worktree_files, what, name)
    if what is not Editable.ENVIRONMENT:
        return _apply_checked(workspace, edit, fixes={})
    fixes: dict[Code, str] = {}
    promotion_paths = (*project.paths_to(name), *project.paths_from(name))
    if promotion_paths:
        # After the deletion, these PromotionPaths would refer to an unknown environment, so `_apply_checked` fails.
        # That error normally suggests another environment. Advise removing the paths instead.
        removals = " and ".join(f"PromotionPath {path.name}" for path in promotion_paths)
        fixes[Code.PROMOTION_INVALID] = f"remove {removals} first"
    warning = _deployed_warning(workspace, project.environments[name])
    _apply_checked(workspace, edit, fixes)
    return replace(edit, warnings=(warning,)) if warning else edit


def _deployed_warning(workspace: Workspace, environment: Environment) -> Diagnostic | None:
    """Warn about the deployed units that an environment's removal abandons.

    The edit does not depend on the remote, so a state that cannot be read also causes only a warning.
    """
    name = environment.name
    fix = Sentence(
        f"to destroy them, restore {environment.location.file} and run ",
        command("state delete", name, teardown=True),
        " before you remove the Environment",
    )
    try:
        warning = abandoned_warning(States(workspace).snapshot_at(name, environment.state))
    except NylError as error:
        # Nothing is abandoned: there is no state, or the state belongs to another project or environment.
        if error.diagnostic.code in (Code.STATE_MISSING, Code.STATE_FOREIGN):
            return None
        message = f"Any deployed units of {name} keep running. Its state could not be read: {error.diagnostic.message}"
        return Diagnostic(Code.ENVIRONMENT_UNKNOWN, message, fix, Severity.WARNING, name)
    return replace(warning, fix=fix) if warning else None


def update_source_locks(
    workspace: Workspace, *, check_only: bool, target: str | None, names: Collection[str]
) -> Report:
    """Update the working tree's locks, or with `check_only` report stale ones as NYL-SOURCE-LOCKS-STALE.

    `target` selects only the locks of one Kubernetes DeploymentTarget, and `names` selects locks by owner. The report
    lists the stale locks under `moved`, even with `check_only`. Raises NYL-SOURCE-MISSING for a deleted revision, and
    NYL-REMOTE-UNAVAILABLE.
    """
    locks = source_locks.filter_locks(_all_locks(workspace, target), names)
    remotes: dict[str | None, SourceRemote] = {}

    def head_of(url: str | None, revision: str) -> str:
        if url not in remotes:
            remotes[url] = SourceRemote(workspace, url)
        return remotes[url].revision(revision)

    moves = source_locks.stale_locks(locks, head_of)
    files = () if check_only else source_locks.move_locks(workspace.root, moves)
    details = {"locks": len(locks), "moved": [_describe_move(move) for move in moves], "files": list(files)}
    diagnostics = tuple(_stale_lock_error(move) for move in moves) if check_only else ()
    return Report(ReportKind.OPERATION, diagnostics=diagnostics, operation=OPERATION, details=details)


def _apply_checked(workspace: Workspace, edit: Edit, fixes: Mapping[Code, str], ignored_environment: str = "") -> Edit:
    """Write an edit, or raise the errors that it would introduce, except those in `ignored_environment`.

    An error whose code is in `fixes` is raised with that advice instead of its own.
    """
    edited = workspace.project_of(EditedTree(workspace.worktree_files, edit))
    folder = workspace.project_folder
    driver_of = workspace.driver_of
    before = {(problem.code, problem.message) for problem in problems_of(workspace.worktree, folder, driver_of)}
    introduced = [
        problem
        for problem in problems_of(edited, folder, driver_of)
        if (problem.code, problem.message) not in before and problem.environment != ignored_environment
    ]
    if introduced:
        raise NylErrors(
            NylError(
                problem.code,
                problem.message,
                f"{fixes.get(problem.code, problem.fix)} (nothing was written)",
                environment=problem.environment,
                unit=problem.unit,
                location=problem.location,
            )
            for problem in introduced
        )
    apply_edit(workspace.root, edit)
    return edit


def _all_locks(workspace: Workspace, target: str | None) -> list[SourceLock]:
    """Return the locks of all environments, units and Kubernetes resources, or only those of the given target.

    Each of the two searches has its own `try`, so that their errors are raised together.
    """
    project = workspace.worktree
    problems = Problems()
    locks: set[SourceLock] = set()
    try:
        if target is None:
            locks.update(
                source_locks.find_locks(project, lambda unit: _pinned_fields(workspace, project.repositories, unit))
            )
    except NylError as error:
        problems.add(error)
    try:
        if target is not None or project.kubernetes.resources:
            locks.update(kubernetes_locks(project, target))
    except NylError as error:
        problems.add(error)
    problems.raise_any()
    return sorted(locks)


def _pinned_fields(
    workspace: Workspace, repositories: Mapping[str, GitRepository], unit: RenderedUnit
) -> Iterator[PinnedField]:
    """Yield the unit's sources that have both a revision and a commit."""
    for source in workspace.driver_of(unit).inputs(unit.spec).sources:
        if source.revision is None or source.commit is None:
            continue
        url = repository_url(source, repositories, unit.location)
        yield PinnedField(source.pointer, source.revision, source.commit, url)


def _describe_move(move: LockMove) -> dict[str, str | None]:
    lock = move.lock
    return {
        "place": str(lock.location),
        "owner": lock.owner,
        "revision": lock.revision,
        "repository": lock.repository,
        "old": lock.commit,
        "new": move.head,
    }


def _stale_lock_error(move: LockMove) -> Diagnostic:
    lock = move.lock
    where = f" of {lock.repository}" if lock.repository else ""
    return Diagnostic(
        Code.SOURCE_LOCKS_STALE,
        f"{lock.owner} pins commit {lock.commit}, but {lock.revision}{where} is at {move.head}.",
        "run `nyl update source-locks` and commit the result",
        location=lock.location,
    )
