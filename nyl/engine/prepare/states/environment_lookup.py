"""Find the environments that a command names.

For `nyl status -e dev -e pr-7`, `selected_environments` finds `dev` in the working tree. `pr-7` is not declared there,
so it may be a preview, whose state stores its declaration. A preview that is found is added to the workspace.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.sentences import Sentence, preview_command
from nyl.core.structs import replace
from nyl.core.text import is_name
from nyl.engine.model.requests import Selection
from nyl.engine.model.selectors import select_environments
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.project.loading.environments import build_preview
from nyl.project.resources import Environment
from nyl.state.model.documents import PreviewRecord
from nyl.state.store import StateStore


def selected_environments(workspace: Workspace, selection: Selection) -> tuple[Environment, ...]:
    """Return the selected environments. A name that is not declared is looked up among the remote's previews."""
    if unknown := [name for name in selection.names if name not in workspace.worktree.environments]:
        _open_previews(workspace, unknown)
    return select_environments(workspace.worktree.environments, workspace.worktree.groups, selection)


def environment_named(workspace: Workspace, name: str) -> Environment:
    """Return an environment declared in the working tree, or else a preview. Raises NYL-ENVIRONMENT-UNKNOWN."""
    return selected_environments(workspace, Selection((name,)))[0]


def declared_environment(workspace: Workspace, name: str) -> Environment:
    """Like `environment_named`, but raise NYL-PREVIEW-INVALID for a preview."""
    environment = environment_named(workspace, name)
    if environment.is_preview:
        fix = Sentence("select a declared environment; to remove the preview, run ", preview_command("down", name))
        message = f"{name} is a preview, but this operation requires a declared environment."
        raise NylError(Code.PREVIEW_INVALID, message, fix, environment=name)
    return environment


def state_of(workspace: Workspace, name: str) -> StateStore:
    """Open the state of a declared environment or a preview. Raises NYL-ENVIRONMENT-UNKNOWN."""
    return States(workspace).store(environment_named(workspace, name))


@contextmanager
def for_deletion(name: str, action: str) -> Iterator[None]:
    """Wrap a destructive command's lookup of an environment, so that its error never suggests another environment.

    The fix for NYL-ENVIRONMENT-UNKNOWN then advises restoring the declaration, and `action`, such as "tear it down".
    """
    try:
        yield
    except NylError as error:
        if error.diagnostic.code is not Code.ENVIRONMENT_UNKNOWN:
            raise
        fix = f"restore the declaration of {name}, {action}, then remove the declaration; or correct the name"
        raise NylError(Code.ENVIRONMENT_UNKNOWN, error.diagnostic.message, fix) from error


def preview_environment(name: str, record: PreviewRecord) -> Environment:
    """Build a preview's Environment from the declaration that its state stores."""
    environment = build_preview(name, record.labels, record.spec, Location("state.yaml"), record.source_commit)
    return replace(environment, template=record.template)


def _open_previews(workspace: Workspace, names: Iterable[str]) -> None:
    """Add the existing previews among `names` to the workspace's environments. Raises read errors."""
    previews = {name: each for name, each in workspace.worktree.environments.items() if each.is_preview}
    if not workspace.is_local:  # Previews are looked up on the remote, which --local does not contact.
        previews.update(_existing_previews(workspace, names))
    workspace.use_previews(previews)


def _existing_previews(workspace: Workspace, names: Iterable[str]) -> Iterator[tuple[str, Environment]]:
    for name in filter(is_name, names):
        try:
            state = States(workspace).preview(name)
        except NylError as error:
            # In a project without preview templates, the name is most likely a typo, which is the more useful error.
            if not workspace.worktree.has_templates and error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                return
            raise
        if state:
            _store, snapshot = state
            if record := snapshot.record.preview:
                yield name, preview_environment(name, record)
