"""Check a rollback that `choice.py` has chosen, before it is applied.

1. `check_effect` refuses the rollback if its plan changes nothing.
2. `remaining_promotion` checks that no other version has arrived, just before the rollback is applied.
"""

from collections.abc import Iterable, Mapping

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.requests import PromotionChoice
from nyl.engine.model.results import Action
from nyl.engine.rules.rollbacks.advice import pick_commit_advice, refusal, rollback_command, run_steps
from nyl.engine.rules.rollbacks.choice import RollbackSpec
from nyl.engine.rules.rollbacks.pauses import is_overtaken
from nyl.state.model.promotions import PromotionRecord

_WITHOUT_EFFECT = frozenset({Action.NONE, Action.HELD, Action.RETAIN, Action.RELEASE})
"""The planned actions that change no resources. `RETAIN` and `RELEASE` remove a unit and keep its resources."""


# Steps 2 and 3: check the planned rollback


def check_effect(rollback: RollbackSpec, actions: Mapping[str, str], warnings: Iterable[Diagnostic] = ()) -> None:
    """Refuse a rollback whose plan changes no unit, because its success would suggest that the bad version is gone.

    `actions` has each unit's planned `Action`, and `warnings` are the plan's. A repeated rollback may change nothing.
    """
    has_effect = any(action not in _WITHOUT_EFFECT for action in actions.values())
    if rollback.is_repeat or has_effect:
        return
    # Suppose that v2 renamed the script `a` to `b`. The rollback skips `a`, and prints the command to run it.
    # Allow this rollback, because it removes `b`, and that command then restores the old version.
    removes_unit = any(action in (Action.RELEASE, Action.RETAIN) for action in actions.values())
    if removes_unit and any(each.code is Code.UNIT_SKIPPED for each in warnings):
        return
    name = rollback.environment
    why = f"restoring {rollback.restored[:12]} would change no unit"
    if rollback.restoration is not None:
        fix = "a rollback keeps the outputs that a unit reads, so pass --unit with the unit that has changed them"
        raise refusal(name, why, fix)
    limits = "a rollback skips held and forward-only units, and keeps the outputs of other environments"
    fix = Sentence(limits, "; to go further back, ", pick_commit_advice(name))
    if held := [unit for unit, action in actions.items() if action == Action.HELD]:
        why = f"{why} (held: {enumerated(held)})"
        # Of several held units, the user must pick the broken one. The other holds may protect resources.
        unit = held[0] if len(held) == 1 else "<unit>"
        steps = [command("resume", name, unit=unit), rollback_command(name, rollback.revision)]
        fix = Sentence("if a held unit is the broken one, ", run_steps(steps), "; ", fix)
    elif rollback.deployed == rollback.restored and rollback.promotion is None:
        why = f"it already runs {rollback.restored[:12]}, so restoring that would change no unit"
        fix = Sentence("if that version is broken, ", pick_commit_advice(name))
    raise refusal(name, why, fix)


def remaining_promotion(
    rollback: RollbackSpec, deployed: str, promotions: Iterable[PromotionRecord]
) -> PromotionChoice | None:
    """Return a planned rollback's promotion, unless an earlier attempt has recorded it.

    `deployed` and `promotions` are the environment's present commit and records.
    Raises NYL-SOURCE-SUPERSEDED after any other deployment or promotion, because that may be the fix.
    """
    name = rollback.environment
    newer = [record for record in promotions if record.sequence > rollback.sequence]
    has_other_promotion = any(not _is_made_by(rollback, record) for record in newer)
    has_third_commit = is_overtaken(rollback.restored, rollback.deployed, deployed)
    if has_other_promotion or has_third_commit:
        message = f"{name} has received another version since the rollback was planned. This run made no changes."
        fix = Sentence("if that version is broken too, run ", rollback_command(name, rollback.restored))
        raise NylError(Code.SOURCE_SUPERSEDED, message, fix, environment=name)
    return None if newer else rollback.promotion


def _is_made_by(rollback: RollbackSpec, record: PromotionRecord) -> bool:
    """Return whether a record is the rollback's own promotion, from an earlier attempt."""
    promotion = rollback.promotion
    if promotion is None or (record.path, record.sequence) != (promotion.path, rollback.sequence + 1):
        return False
    # The promotion names its version by a source commit (--revision) or a commit of nyl's state (--state-revision).
    if promotion.revision is None:
        return record.state.desired_commit.startswith(str(promotion.state_revision))
    return record.source_commit.startswith(promotion.revision)
