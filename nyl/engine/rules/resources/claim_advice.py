"""Advise how to resolve a conflict between two units' claims.

If `database` claims the Terraform state of `db`, nyl cannot know why. The advice covers each cause: `db` was renamed
or moved, the units need separate resources, or `db` should hand its resources over.
"""

from nyl.core.manual import SWITCH_TO_OPENTOFU
from nyl.core.sentences import REASON, Clauses, Sentence, command
from nyl.engine.rules.resources.claims import Claimant, Declarations, established, forget_command

_SEPARATION_FIX = (
    "give each unit its own resource, for example with `{{ environment.metadata.name }}` in a backend key, or set the "
    "endpoint in `spec.backend` if they already use different servers"
)
_SCRIPT_SEPARATION_FIX = (
    "give each unit its own resource and claim, for example with `{{ environment.metadata.name }}`, or add the "
    "server's name to `spec.claims` if they already use different servers"
)


def ownership_fix(unit: Claimant, owner: Claimant, declared: Declarations) -> str:
    """Advise a unit that claims a resource of `owner`. `declared` has the source commit's units."""
    # Two environments that both select a unit need separate resources, not a move.
    stays_in_other_environment = owner.environment != unit.environment and owner.declaration in declared
    rename = "" if stays_in_other_environment else _rename_advice(owner, unit)
    # The hand-over makes nyl forget the owner. That is wrong for separate units, so it is suggested last.
    return Sentence(rename, f"if the units are separate, {separation_advice(unit)}; ", _hand_over_advice(owner))


def successor_fix(unit: Claimant, successor: Claimant) -> str:
    """Advise how to proceed with the teardown of `unit` if the new `successor` may use its resources."""
    return Sentence(
        transfer_advice(unit, successor),
        f"; if the units are unrelated, reconcile {successor.name} first or run ",
        command("teardown", unit.environment, unit=unit.name),
    )


def separation_advice(unit: Claimant) -> str:
    """Advise giving each unit its own resource."""
    return _SCRIPT_SEPARATION_FIX if unit.traits.declares_claims else _SEPARATION_FIX


def changes_kind(old: Claimant, new: Claimant) -> bool:
    """Return whether `new` is the unit `old` with another kind, as after a switch from Terraform to OpenTofu."""
    return old.address == new.address and old.kind != new.kind


def transfer_advice(old: Claimant, new: Claimant) -> str:
    """Explain how `new` can take over the resources of `old` without a teardown."""
    if changes_kind(old, new):
        # The conflict fails the pull request's plan, which can block the merge. `nyl state forget` works only after
        # that merge, so Retain is advised first.
        retain = "to change the kind, deploy `deletionPolicy: Retain` with the old kind first"
        return Sentence(f"{retain} (see {SWITCH_TO_OPENTOFU}); otherwise, ", _hand_over_advice(old))
    return Sentence(_rename_advice(old, new), _hand_over_advice(old))


def _rename_advice(old: Claimant, new: Claimant) -> str:
    """Return the clause that suggests `movedFrom` or a move to another environment, or "" if neither applies."""
    is_in_state = new.uid is not None
    new_has_resources = new.applied or (is_in_state and established(new.claims))  # a receipt, or an existing resource
    if new_has_resources or old.kind != new.kind:
        return ""
    if old.environment == new.environment:
        return f"if {old.name} was renamed, add `movedFrom: {old.name}` to the spec of {new.name}; "
    if old.name == new.name:
        steps = move_steps(old.name, old.environment, new.environment)
        return Sentence(f"if {old.name} is moving to {new.environment}, ", steps, "; ")
    return ""


def move_steps(unit: str, old: str, new: str) -> str:
    """Return the steps that move a deployed unit from the environment `old` to `new`.

    The state can only move after the merge. Until then, the holds stop `old` from tearing the unit down and `new` from
    planning it, so the pull request's check passes.
    """
    hold_old = command("hold", old, unit=unit, reason=REASON)
    hold_new = command("hold", new, unit=unit, reason=REASON)
    move = command("state move", new, from_environment=old, unit=unit)
    resume = command("resume", new, unit=unit)
    steps = Clauses(
        Sentence(
            f"(1) if {new} is new, add it to any `github.stages`, merge it without units and run ",
            command("state init", new),
        ),
        Sentence("(2) run ", hold_old, " and ", hold_new),
        f"(3) merge the new selectors, keeping the Environment {old} and any backend key or resource name; "
        "new references may need `nyl update github`",
        Sentence("(4) run ", move),
        Sentence("(5) run ", resume, ", then ", command("reconcile", new)),
    )
    return Sentence("complete the steps of the move: ", steps)


def _hand_over_advice(old: Claimant) -> str:
    return Sentence(
        "to hand the resources over, run ", forget_command(old), " once a reconcile has recorded that unit as leaving"
    )
