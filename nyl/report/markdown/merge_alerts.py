"""Build the alerts that tell a pull request's reviewers which destructions its merge does not approve.

Suppose that `main` already plans to delete a bucket, and has not been deployed. That deletion is *pending*. It appears
in every pull request's plan, but a merge approves only the destructions that the pull request causes.

Each public function returns one alert, or None. An `Outcome` has one environment's changed and leaving (removed) units.
`base` is the base branch's name in Markdown. With `qualified`, a unit's name includes its environment: `prod/db`.
"""

from collections.abc import Sequence

from nyl.core.text import counted, enumerated
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.rules.plans.lost_resources import data_losses, unlisted_losses
from nyl.report.markdown.alarms import AlarmKind, alarm_kinds
from nyl.report.markdown.approvals import needs_approval
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code
from nyl.report.markdown.grouping import unit_name
from nyl.report.markdown.outcomes import Outcome, changed_then_leaving
from nyl.units.outcomes import ResourceAction

_MAX_ADDRESS_LENGTH = 200
_MAX_LISTED = 10
_MAX_CHANGES_PER_UNIT = 3


def pending_units_alert(outcomes: Sequence[Outcome], base: str, *, qualified: bool, deploys: bool) -> Block | None:
    """Return an alert for the units whose teardown or destructive plan is entirely pending.

    `outcomes` has only the pending changes. `deploys` is false if no workflow deploys the project.
    """
    names_by_label: dict[str, list[str]] = {}
    for outcome in outcomes:
        for unit in outcome.leaving_then_changed:
            if label := _pending_label(unit):
                names_by_label.setdefault(label, []).append(unit_name(outcome.section.environment, unit, qualified))
    if not names_by_label:
        return None
    text = f"> [!CAUTION]\n> **Already pending on {base}**"
    if deploys:
        text += ", and not approved by merging this pull request"
    text += "\n>"
    for label, names in names_by_label.items():
        text += f"\n> - {label} {enumerated(names, _MAX_LISTED)}"
    return _alert(text)


def _pending_label(unit: UnitReport) -> str | None:
    kinds = alarm_kinds(unit)
    if unit.verdict is Action.TEARDOWN:
        return "Teardown of"
    if AlarmKind.RESOURCE in kinds or AlarmKind.SCRIPT in kinds:
        return "Destructions in"
    if AlarmKind.ACTION in kinds:
        return "Actions in"  # A Terraform `action` block can do anything, so it is reviewed like a destruction.
    if AlarmKind.KEPT in kinds:
        return "Removals from the tree of"  # Objects leave the published manifests, but Argo CD is set to keep them.
    return None


def partly_pending_units_alert(outcomes: Sequence[Outcome], base: str, *, qualified: bool) -> Block | None:
    """Return an alert for the units that the pull request changes, and that also have pending destructions."""
    bullets = []
    actions = set[ResourceAction]()
    for outcome in outcomes:
        for unit in outcome.changed:
            if unit.pending is None:
                continue
            name = unit_name(outcome.section.environment, unit, qualified)
            changes = [
                f"{change.action} {code(clipped(change.address, _MAX_ADDRESS_LENGTH))}"
                for change in unit.pending.resources
            ]
            bullets.append(f"\n> - {name}: {enumerated(changes, _MAX_CHANGES_PER_UNIT)}")
            actions.update(change.action for change in unit.pending.resources)
    if not bullets:
        return None
    text = f"> [!IMPORTANT]\n> **Already pending on {base}**, and not approved by merging this pull request\n>"
    text += "".join(bullets[:_MAX_LISTED])
    if unlisted_count := len(bullets[_MAX_LISTED:]):
        text += f"\n> - Destructions in {counted(unlisted_count, 'more unit')}"
    if ResourceAction.REPLACE in actions:
        text += f"\n>\n> If {base} is deployed first and this pull request replaces a resource again, "
        text += "the merge approves that replacement."
    return _alert(text)


def unknown_cause_alert(outcomes: Sequence[Outcome], base: str, *, qualified: bool) -> Block | None:
    """Return an alert for the teardowns and destructive plans that nyl could not compare with the branch `base`."""
    names = []
    for outcome in outcomes:
        for unit in changed_then_leaving(outcome):
            if unit.is_uncompared and (unit.verdict is Action.TEARDOWN or alarm_kinds(unit)):
                names.append(unit_name(outcome.section.environment, unit, qualified))
    if not names:
        return None
    text = f"> [!IMPORTANT]\n> nyl could not compare {enumerated(names, _MAX_LISTED)} with {base}, "
    text += "so merging this pull request does not approve their teardowns, destructions or actions. "
    text += "Those will wait for a separate approval."
    return _alert(text)


def auto_merge_note(outcomes: Sequence[Outcome]) -> Block | None:
    """Return a note about auto-merge, if the merge would approve a loss of data that the pull request causes.

    An automatic merge approves a loss only if a person consents after the plan has shown it, for example by approving
    the pull request. An earlier consent does not count, because the person could not have seen the loss.
    """
    # If only a promotion deploys an environment, the merge approves nothing there.
    deployed = (outcome for outcome in outcomes if not outcome.section.awaits_promotion)
    if not any(_merge_approves_loss(unit) for outcome in deployed for unit in changed_then_leaving(outcome)):
        return None
    text = "> [!NOTE]\n> If this pull request merges automatically, approve it or enable auto-merge **after** you read "
    text += "this plan (if auto-merge is on, disable it first), "
    text += "or the changes that can lose data will wait for another approval."
    return _alert(text)


def _merge_approves_loss(unit: UnitReport) -> bool:
    # If the unit needs a separate approval after any merge, the time of a person's consent makes no difference.
    if unit.is_uncompared or needs_approval(unit):
        return False
    pending_changes = unit.pending.resources if unit.pending else ()
    new_losses = set(data_losses(unit.kind, unit.resources or ())).difference(pending_changes)
    return unit.verdict is Action.TEARDOWN or bool(new_losses or unlisted_losses(unit))


def _alert(text: str) -> Block:
    """Create a block with the highest rank of any alert, so that a report that is too long keeps it if possible."""
    return Block.brief(Rank.LEAVING, text, Part.WARNINGS)
