"""Connect a run's teardowns to its executor, which calls the drivers.

To tear down `db`, a run loads the files that `db` was deployed with, checks that no other unit claims its resources,
and calls its driver. A `TeardownRunner` has those operations. In a preview, `PreviewTeardowns` does the loading and the
call, because it also cleans up after a script's failed attempts. A plan runs no teardown, and has no runner.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core.sentences import CommandLine
from nyl.engine.execution.claims.guard import ClaimGuard
from nyl.engine.execution.claims.successors import FindClaims
from nyl.engine.prepare.history.recorded_units import RecordedUnit
from nyl.engine.removal.teardowns.findings import RemovalFindings
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit
from nyl.units.driver import ReceiptFacts, TeardownOrder
from nyl.units.outcomes import TeardownOutcome
lazy from nyl.engine.execution.drivers.executor import UnitExecutor
lazy from nyl.engine.execution.drivers.new_claims import ClaimFinder
lazy from nyl.engine.removal.teardowns import previews

if TYPE_CHECKING:
    from nyl.engine.execution.scheduling.inspection_agenda import ReadRecorded
    from nyl.engine.removal.teardowns.previews import PreviewTeardowns

TearDownUnit = Callable[[RecordedUnit, DesiredUnit, ReceiptFacts, TeardownOrder, Permission], TeardownOutcome]


class TeardownRunner(Struct, frozen=True):
    """Loads recorded units, checks their claims, and calls their drivers."""

    read: ReadRecorded
    """Loads the drivers of recorded units, and the files with which they were deployed."""
    tear_down: TearDownUnit
    claims: ClaimGuard
    """Refuses a teardown whose resources another unit claims."""
    find_claims: FindClaims
    """Reads the claims of a declared unit that has not recorded them yet."""
    preview: PreviewTeardowns | None
    """Set in a preview environment, where it provides `read` and `tear_down`."""


def teardown_runner(
    executor: UnitExecutor,
    removals: RemovalFindings,
    ledger: Ledger,
    *,
    rerun_if_incomplete: CommandLine | None,
    corrected: Mapping[str, DesiredUnit] | None = None,
) -> TeardownRunner:
    """Return the runner for a run whose working copy of nyl's state is `ledger`.

    The last two arguments apply only to a preview. `rerun_if_incomplete` is the running command if it must leave no
    resources behind. `corrected` has the declarations from --source, which replace the recorded teardowns.
    """
    find_claims = ClaimFinder(executor, removals.facts.source_commit)
    if not removals.drivers.is_preview:
        return TeardownRunner(executor.recorded.read, executor.tear_down, executor.claims, find_claims, preview=None)
    preview = previews.PreviewTeardowns(executor, ledger.observed_of, corrected or {}, rerun_if_incomplete)
    return TeardownRunner(preview.read, preview.tear_down, executor.claims, find_claims, preview)
