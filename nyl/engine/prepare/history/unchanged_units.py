"""Find out whether a deployed unit would be the same at a later commit, without rendering it.

A reconcile with nothing to do records no commit. After an edit of `dev.tfvars`, only the source history therefore shows
that production is still up to date.
"""

from collections.abc import Mapping

from nyl.engine.prepare.history.last_changes import ChangeSearch, last_changes, names_in_history
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.versions.release_values import release_fields
from nyl.git.origins import DeployedHistory
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import StateSnapshot

type LaterCommit = tuple[StateSnapshot, DesiredUnit, str]
"""A state, one of its units' last success, and a commit that contains the deployed one."""


def unchanged_units[KeyT](
    workspace: Workspace, history: DeployedHistory, questions: Mapping[KeyT, LaterCommit]
) -> set[KeyT]:
    """Return the keys of the units that no commit up to the later one has changed. Their builders are not searched."""
    # Any file may matter to a unit with a fingerprint.
    searches = {key: _search(*each) for key, each in questions.items() if each[1].inputs.fingerprint is None}
    changes = last_changes(workspace, history, {search.key: search for search in searches.values()})
    return {
        key
        for key, search in searches.items()
        if search.key in changes and history.contains(search.document.source_commit, changes[search.key].commit)
    }


def _search(snapshot: StateSnapshot, document: DesiredUnit, commit: str) -> ChangeSearch:
    receipt = snapshot.observed[document.unit.name].receipt
    assert receipt is not None
    # dev may still run the tag that staging pins, although its Environment has a newer one. Tags are compared directly.
    ignores_values = bool(release_fields([document]))
    return ChangeSearch(commit, names_in_history(snapshot), document, receipt.reads, ignores_values)
