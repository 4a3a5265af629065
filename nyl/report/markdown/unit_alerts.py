"""Build the alerts about units that need attention: a failed policy, an empty Terraform state, or a tool's warning.

For example, a Terraform deprecation warning is easy to miss in a unit's collapsed details, so an alert shows its title.

Each public function returns one alert, or None. An `Outcome` has one environment's changed and leaving (removed) units.
`shared_units` merges a unit's equal results from several environments. With `qualified`, a name looks like `prod/db`.
"""

from collections.abc import Sequence

from nyl.core.text import counted, enumerated
from nyl.engine.model.results import UnitReport
from nyl.report.findings import is_denied, policy_sentences
from nyl.report.markdown.budget import Block, Part, Rank
from nyl.report.markdown.escape import clipped, code, prose
from nyl.report.markdown.grouping import policy_key, shared_name, shared_units, unit_name
from nyl.report.markdown.outcomes import Outcome, changed_then_leaving

_MAX_TEXT_LENGTH = 200
_MAX_NAMES = 10
_MAX_WARNING_TITLES = 20


def policy_block(outcomes: Sequence[Outcome], *, qualified: bool) -> Block | None:
    """Return one alert that lists the policies that did not pass. Their output is in the units' details."""
    units = shared_units(outcomes, changed_then_leaving, policy_key)
    # Denials come first, because a shortened alert loses its last items.
    denied_first = sorted(units, key=lambda shared: not is_denied(shared.unit))
    bullets = []
    for shared in denied_first:
        for sentence, policy in policy_sentences(shared.unit):
            if policy.result != "pass":
                bullets.append(f"\n> - {shared_name(shared, qualified)}: {prose(sentence)}")
    if not bullets:
        return None
    level = "CAUTION" if is_denied(denied_first[0].unit) else "WARNING"
    items = (f"> [!{level}]\n> **Policies that did not pass**\n>{bullets[0]}", *bullets[1:])
    # If the report is too long, it shows the `items` that fit, and counts the others as "2 policy results".
    return Block.of_items(Rank.ALARMS, items, Part.POLICIES)


def empty_states_block(outcomes: Sequence[Outcome], *, qualified: bool) -> Block | None:
    """Return an alert that names the new units whose Terraform state is empty."""
    names = []
    for outcome in outcomes:
        for unit in outcome.changed:
            if unit.empty_workspace:
                workspace = code(clipped(unit.empty_workspace, _MAX_TEXT_LENGTH))
                names.append(f"{unit_name(outcome.section.environment, unit, qualified)} (workspace {workspace})")
    if not names:
        return None
    text = f"> [!WARNING]\n> **The Terraform state is empty** for {enumerated(names, _MAX_NAMES)}. That is expected "
    text += "for a new root module or environment. If the resources already exist, correct the backend or workspace "
    text += "before you deploy, or they will be created again."
    return Block.brief(Rank.ALARMS, text, Part.WARNINGS)


def tool_warnings_block(outcomes: Sequence[Outcome]) -> Block | None:
    """Return an alert with the title of each warning that a tool printed, if any. The details have the whole text."""
    bullets = []
    for shared in shared_units(outcomes, lambda outcome: outcome.leaving_then_changed, _warning_titles):
        for title in _warning_titles(shared.unit):
            # This alert is under a heading that lists the environments, so `label` omits them if it can.
            bullets.append(f"\n> - {shared.label}: {prose(clipped(title, _MAX_TEXT_LENGTH))}")
    if not bullets:
        return None
    text = f"> [!WARNING]\n> **{counted(len(bullets), 'tool warning')}**\n>" + "".join(bullets[:_MAX_WARNING_TITLES])
    if len(bullets) > _MAX_WARNING_TITLES:
        text += f"\n> - and {len(bullets) - _MAX_WARNING_TITLES} more"
    rank = Rank.APPROVALS  # In a report that is too long, this rank gets space before the units' details.
    return Block.of_text(rank, text, if_omitted=(len(bullets), Part.WARNINGS))


def _warning_titles(unit: UnitReport) -> tuple[str, ...]:
    """Return the first line of each warning, without duplicates."""
    first_lines = (text.partition("\n")[0] for text in unit.tool_warnings)
    return tuple(dict.fromkeys(line.removeprefix("Warning: ") for line in first_lines))
