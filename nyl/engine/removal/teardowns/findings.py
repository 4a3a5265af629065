"""Describe which units leave an environment in one run.

A reconcile finds them by comparing the source commit with nyl's state, and `nyl teardown` takes them from its
arguments. Both then pass a `RemovalFindings` to `DeletionCoordinator`, which decides what happens to each unit.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.removal.teardowns.deletion_marks import is_marked_for_deletion
from nyl.engine.removal.teardowns.marking import Marks
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import Kind
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit


class RemovalFindings(Struct, frozen=True):
    """What a run has found out about its leaving units, before it decides on any teardown."""

    facts: RunFacts
    """The run's ID, environment and source commit."""
    drivers: RecordedDrivers
    declared_kinds: Mapping[str, Kind]
    """The ownership set, with each unit's kind. `nyl teardown` renders no source, and takes it from nyl's state."""
    marks: Marks = Marks(declared_kinds={})
    """The units that left or returned in the source commit.

    For `nyl teardown`, even `marks.declared_kinds` is empty. Reports omit a held unit that is in
    `marks.declared_kinds`, because it is
    reported as a declared unit, but `nyl teardown` has no such rows.
    """
    deletes: bool = True
    """False in a run with --unit, which restores returning units but deletes none."""
    similar_units: Mapping[str, SimilarUnit] = {}
    """For a leaving unit, the unit that it resembles, as after a rename without `movedFrom`."""
    rolled_back: Set[str] = frozenset()
    """The units that leave only because the run deploys an older commit, from before they were added."""
    warnings: tuple[Diagnostic, ...] = ()
    """About the units that are retained although their deletion policy is Teardown."""

    def leaving_units(self, ledger: Ledger) -> dict[str, DesiredUnit]:
        """Return the units that this run may still tear down, retain or release, with their desired documents."""
        if not self.deletes:
            return {}
        documents = ledger.documents.items()
        return {name: document for name, document in documents if is_marked_for_deletion(document, self.declared_kinds)}


def recorded_drivers(workspace: Workspace, environment: str) -> RecordedDrivers:
    """Return the drivers of an environment's recorded units."""
    declared = workspace.worktree.environments.get(environment)
    return RecordedDrivers(workspace.recorded_driver, is_preview=declared is not None and declared.is_preview)
