"""Read what the checkout (HEAD) declares about the units that an older source commit lacks.

Suppose that prod is rolled back to commit A, and that `db` was added after A. `db` then leaves prod, although no one
has removed it. HEAD can show two things that A cannot:

* HEAD still enables `db`, so `db` is missing only because of the rollback.
* HEAD gives `db` Retain, which must stop its teardown.

`source` is the source commit, here A, or None if the environment has none. `documents` are the leaving units' desired
documents in nyl's state.
"""

from collections.abc import Iterable, Iterator

from nyl.engine.prepare.history.declaration_history import DeclarationHistory
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.removal.lineage import Lineage
from nyl.git.history import is_known_ancestor
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DesiredUnit


def enabled_in_checkout(
    workspace: Workspace, environment: Environment, source: str | None, documents: Iterable[DesiredUnit]
) -> frozenset[str]:
    """Return the leaving units that HEAD enables. There are none if HEAD is `source` or one of its ancestors."""
    head = workspace.head
    if head is None or source is None:
        return frozenset()
    # An outdated checkout still declares the units that the source commit removed on purpose.
    if head == source or is_known_ancestor(workspace.repository, head, source):
        return frozenset()
    history = DeclarationHistory(workspace, environment)
    enabled = set()
    for document in documents:
        declaration = history.selected(document.unit, head)
        if declaration is not None and declaration.enabled:
            enabled.add(declaration.name)
    return frozenset(enabled)


def retained_in_checkout(
    workspace: Workspace, environment: Environment, source: str | None, documents: Iterable[DesiredUnit]
) -> Iterator[str]:
    """Yield the units whose last declaration in the history of HEAD has a Retain that `source` never had."""
    head = workspace.head
    if head is None or head == source:
        return
    history = DeclarationHistory(workspace, environment)
    for document in documents:
        lineage = history.lineage(document.unit, head) or Lineage()
        for commit, declaration in lineage.newest.items():  # Each merged branch has its own newest declaration.
            if declaration.policy is not DeletionPolicy.RETAIN:
                continue
            # If `source` once had this Retain and no longer does, someone removed it on purpose, so it does not count.
            if source is None or not history.has_inherited_retain(document.unit, commit, source):
                yield document.unit.name
                break
