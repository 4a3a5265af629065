"""Explain how a unit's inputs differ from those of its receipt.

Every plan explains the waiting units that may run. Other units are explained for `--explain` and for comments.
"""

from nyl.core.sentences import phrased
from nyl.core.structs import replace
from nyl.engine.model.results import Explanation, UnitReport
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.keys.input_changes import changed_inputs
from nyl.engine.rules.runs.ledger import Ledger

OUTSIDE = Explanation(other=("the unit is no longer part of the environment and has no new inputs to compare",))
"""The explanation for a unit that is leaving."""


def explain(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Explanation:
    """Compare a resolution with the desired document that produced the receipt.

    This is impossible after a failed attempt, which replaces that document.
    """
    if resolution.resolved_spec is None or resolution.inputs is None:
        return Explanation(other=(resolution.decision.reason or "the unit is not resolved",))
    observed = ledger.observed_of(unit.name)
    recorded = ledger.desired_of(unit.name)
    receipt = observed.receipt if observed else None
    spec, inputs = resolution.resolved_spec, resolution.inputs
    changed = changed_inputs(unit.driver, spec, inputs, recorded, receipt, reads=resolution.changed_reads)
    return changed or _incomparable(unit.name, ledger)


def explain_own_inputs(row: UnitReport, ledger: Ledger, *, has_fingerprint: bool) -> Explanation:
    """Explain how a waiting unit's unresolved spec, promoted values and files differ from those of its receipt."""
    explanation = row.changed or _incomparable(row.unit, ledger)
    if has_fingerprint and ledger.desired_of(row.unit) is not None:
        note = "its fingerprint or rendered manifests depend on its producers and were not compared"
        return replace(explanation, other=(*explanation.other, note))
    return explanation


def _incomparable(unit: str, ledger: Ledger) -> Explanation:
    observed = ledger.observed_of(unit)
    if observed is None or observed.receipt is None or ledger.desired_of(unit) is None:
        note = phrased("the unit has no receipt to compare with", "the unit has no deployment to compare with")
    else:
        note = phrased(
            "the receipt's inputs are no longer stored because a later execution failed",
            "the deployed inputs are no longer stored because a later run failed",
        )
    return Explanation(other=(note,))
