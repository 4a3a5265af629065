"""Read what the checkout (HEAD) declares about the units that an older source commit lacks.

Suppose that prod is rolled back to `a1`, the `source` commit. `db` was added later, so it leaves prod. HEAD still
enables `db`, which shows that it was not removed. HEAD may also give it Retain, which must protect it.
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
    """Return the leaving units that HEAD enables, if the source commit does not contain HEAD."""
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
    """Yield the units whose newest declaration up to HEAD has a Retain that `source` never had."""
    head = workspace.head
    if head is None or head == source:
        return
    history = DeclarationHistory(workspace, environment)
    for document in documents:
        lineage = history.lineage(document.unit, head) or Lineage()
        for commit, declaration in lineage.newest.items():  # Each merged branch has its own newest declaration.
            if declaration.policy is not DeletionPolicy.RETAIN:
                continue
            # If `source` has inherited this Retain, its own history decides. It may have removed the Retain on purpose.
            if source is None or not history.has_inherited_retain(document.unit, commit, source):
                yield document.unit.name
                break
