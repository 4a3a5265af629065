"""Describe which units leave an environment in one run, and what is known about them.

Suppose that nyl's state has `db`, but the source commit no longer declares it. A reconcile *marks* `db`, by recording
in its desired document that it is being deleted. It also finds out whether `db` was only renamed, or is missing because
of a rollback. `RemovalFindings` carries those answers to the decision on the teardown.

`nyl teardown --unit db` compares no source commit with the state, so it sets only the first three fields.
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
    """Tells whether a unit in nyl's state has a teardown, and whether that is safe to repeat."""
    declared_kinds: Mapping[str, Kind]
    """Declared unit -> its `(api_version, kind)`. For `nyl teardown`, these are the units of the last reconcile."""
    marks: Marks = Marks(declared_kinds={})
    """The units that this run has marked, or has unmarked because they are declared again."""
    deletes: bool = True
    """False in a run with --unit, which restores returning units but deletes none."""
    similar_units: Mapping[str, SimilarUnit] = {}
    """For a leaving unit, the unit that it resembles, as after a rename without `movedFrom`."""
    rolled_back: Set[str] = frozenset()
    """The units that leave only because the run deploys an older commit, from before they were added."""
    warnings: tuple[Diagnostic, ...] = ()
    """About the units that are retained although their deletion policy is Teardown."""

    def leaving_units(self, ledger: Ledger) -> dict[str, DesiredUnit]:
        """Return the marked units that are still in the `ledger`, the run's working copy of nyl's state."""
        if not self.deletes:
            return {}
        documents = ledger.documents.items()
        return {name: document for name, document in documents if is_marked_for_deletion(document, self.declared_kinds)}


def recorded_drivers(workspace: Workspace, environment: str) -> RecordedDrivers:
    """Return the drivers of an environment's recorded units."""
    declared = workspace.worktree.environments.get(environment)
    return RecordedDrivers(workspace.recorded_driver, is_preview=declared is not None and declared.is_preview)
