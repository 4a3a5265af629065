"""Collect what a run decided and did for each leaving unit, for its report and its transition commit.

Suppose that a commit removes `db`, which has Retain, and `cache`, which is torn down. nyl's state then has nothing
about `cache`. The `TeardownRecord` keeps the decision on both units and their last documents, and lists `db` in
`retained`. The run fills it in as it goes.
"""

from msgspec import Struct, field

from nyl.core.diagnostics import NylError
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownStatus
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Data, DesiredUnit, ObservedUnit


class TeardownRecord(Struct):
    """A run's decisions and results, by unit name."""

    decisions: dict[str, TeardownDecision] = {}
    """Whether each deletion proceeds, or why it waits. Consumers come before their producers."""
    effects: dict[str, LeavingEffect] = {}
    """Whether each unit is to be torn down, retained or released."""
    documents: dict[str, DesiredUnit] = {}
    """Each decided unit's last document, kept after its removal."""
    retained: dict[str, object] = {}
    """Unit that became a tombstone -> its `remaining_resources`."""
    released: dict[str, object] = {}
    """Released unit -> its `remaining_resources`."""
    overridden_consumers: dict[str, tuple[str, ...]] = {}
    """Unit -> the consumers that --allow-dependents overrode."""
    incomplete: dict[str, str] = {}
    """Unit -> the resources that its teardown may have left behind."""
    confirmed: dict[str, str] = {}
    """Unit -> how the wait for its resources to disappear ended, such as by an operator's confirmation."""
    errors: dict[str, NylError] = {}
    """Unit -> the error that prevents its teardown, such as a missing driver."""
    doubtful: dict[str, NylError] = {}
    """A preview's script -> its error, if nyl cannot tell whether its resources are the preview's or those of `dev`."""
    used_elsewhere: set[str] = field(default_factory=set)
    """Units with a consumer that stays in another environment. Only --allow-dependents tears them down."""
    never_ran: set[str] = field(default_factory=set)
    """Units that needed no teardown, because none of their executions ever started."""
    observed: dict[str, ObservedUnit | None] = {}
    """Each decided unit's last observed document, which may have been recovered from a killed run."""
    previews: dict[str, tuple[str, ...]] = {}
    """Unit whose teardown may start -> the previews that use it."""

    def having(self, status: TeardownStatus) -> tuple[str, ...]:
        """Return the units whose latest decision has a status, consumers first."""
        return tuple(name for name, decision in self.decisions.items() if decision.status is status)

    def report_doubtful(self) -> None:
        """Copy `doubtful` to `errors`, including the scripts whose teardown was never tried because of a consumer.

        The errors advise --allow-incomplete, which releases all of those scripts, so the user must see each of them
        first.
        """
        self.errors.update(self.doubtful)

    def effect_of(self, drivers: RecordedDrivers, document: DesiredUnit) -> LeavingEffect:
        """Return the effect that was decided for a leaving unit, or else that of its deletion policy."""
        return self.effects.get(document.unit.name) or drivers.leaving_effect(document)

    def note_end(self, name: str, ended: Checkpoint) -> None:
        """Fill in `confirmed` and `incomplete` from the checkpoint of a completed teardown."""
        if ended.confirmed:
            self.confirmed[name] = ended.confirmed
        if ended.incomplete:
            self.incomplete[name] = ended.incomplete


def remaining_resources(document: DesiredUnit, observed: ObservedUnit | None) -> dict[str, Data | str | list[str]]:
    """Describe retained or released resources for the summary in the transition commit."""
    unit = document.unit
    receipt = observed.receipt if observed else None
    details: dict[str, Data | str | list[str]] = {"kind": unit.kind, "uid": unit.uid or ""}
    if receipt is None:
        return details
    details["run"] = receipt.run
    if receipt.outputs:
        details["outputs"] = receipt.outputs
    if receipt.artifacts:
        details["artifacts"] = sorted(receipt.artifacts)
    return details
