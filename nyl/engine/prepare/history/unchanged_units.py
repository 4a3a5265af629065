"""Find out whether a deployed unit would be the same at a later commit, without rendering it.

A reconcile with nothing to do records no commit. After an edit of `dev.tfvars`, only the source history therefore shows
that production is still up to date.
"""

from collections.abc import Iterable

from nyl.engine.prepare.history.last_changes import ChangeSearch, input_paths, last_changes, names_in_history
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.executions.counterparts import is_counterpart
from nyl.engine.rules.versions.equality import Comparison, DeployedCell
from nyl.engine.rules.versions.release_values import release_fields
from nyl.git.origins import DeployedHistory
from nyl.state.model.documents import Data


def unchanged_units(workspace: Workspace, history: DeployedHistory, pairs: Iterable[Comparison]) -> list[Comparison]:
    """Return the pairs between whose commits the older unit has not changed. Its builders are not searched."""
    folder = workspace.worktree.folder
    # Any file may matter to a unit with a fingerprint.
    searches = {pair: _search(*pair, folder) for pair in pairs if pair[0].document.inputs.fingerprint is None}
    changes = last_changes(workspace, history, {search.key: search for search in searches.values()})
    return [
        pair
        for pair, search in searches.items()
        if search.key in changes and history.contains(search.document.source_commit, changes[search.key].commit)
    ]


def _search(older: DeployedCell, newer: DeployedCell, folder: str) -> ChangeSearch:
    # dev may still run the tag that staging pins, although its Environment has a newer one. Tags are compared directly.
    ignores_values = bool(release_fields([older.document]))
    names = names_in_history(older.cell.snapshot)
    later_paths = _later_paths(older, newer, folder)
    return ChangeSearch(newer.document.source_commit, names, older.document, older.reads, ignores_values, later_paths)


def _later_paths(older: DeployedCell, newer: DeployedCell, folder: str) -> tuple[str, ...]:
    """Return the files that only the newer deployment uses, such as `sql/002.sql`, except its environment's own.

    Its spec names some of those, such as `qa.tfvars`. For `envs/qa/main.tf`, the older one has `envs/prod/main.tf`.
    """
    known = input_paths(older.document, older.reads, folder)
    added = input_paths(newer.document, newer.reads, folder) - known
    unnamed = (path for path in sorted(added) if not _is_named(path, newer.document.spec))
    return tuple(path for path in unnamed if not is_counterpart(path, newer.environment, older.environment, known))


def _is_named(path: str, spec: Data) -> bool:
    """Return whether a whole string of a spec is the end of a path, as in `varFiles: [qa.tfvars]`."""
    text = str(spec)
    parts = path.split("/")
    return any(repr("/".join(parts[start:])) in text for start in range(len(parts)))
