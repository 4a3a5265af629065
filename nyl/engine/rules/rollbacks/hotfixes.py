"""Decide which hotfixes a run would lose, and word the error and the plan's warning about them.

Suppose that `memory = 2048` was deployed with `--source hotfix/oom`, and that `main` lacks it. A reconcile of `main`
then stops with `unmerged_error`, until the hotfix is merged or the run has `--drop-hotfix COMMIT`.
"""

from collections.abc import Iterable, Mapping, Sequence, Set

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import CommandLine, Phrase, Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.rules.plans.reviewed_plan import ReviewedPlan
from nyl.engine.rules.rollbacks.hotfix_edits import EditOutcome
from nyl.engine.rules.rollbacks.kept_versions import keeping_step
from nyl.project.resources import Environment

UnitOutcomes = Mapping[str, EditOutcome] | None
"""The outcome for each of a unit's files and fields that a hotfix has edited, or None if nyl cannot compare them."""


class LostHotfix(Struct, frozen=True):
    """A commit that was deployed with --source, and whose edits the source commit lacks."""

    commit: str
    units: tuple[str, ...]
    """The units that would go back."""
    missing: tuple[str, ...]
    """The files and fields that lack an edit. Empty if nyl cannot compare the commit."""
    unfinished: tuple[str, ...] = ()
    """The units in which the hotfix started and did not succeed. A part of it may be in effect there."""


def lost_hotfixes(outcomes: Mapping[tuple[str, str], UnitOutcomes], unfinished: Set[str]) -> tuple[LostHotfix, ...]:
    """Return the hotfixes that have a missing edit, or cannot be compared.

    A key of `outcomes` is a hotfix's commit and a unit. `unfinished` has the units whose last execution failed.
    """
    lost = []
    for hotfix in sorted({commit for commit, _ in outcomes}):
        by_unit = {unit: each for (commit, unit), each in outcomes.items() if commit == hotfix}
        known = [each for each in by_unit.values() if each is not None]
        missing = {name for each in known for name, outcome in each.items() if outcome is EditOutcome.MISSING}
        if missing or len(known) < len(by_unit):
            units = tuple(sorted(unit for unit, each in by_unit.items() if goes_back(each)))
            failed = tuple(unit for unit in units if unit in unfinished)
            lost.append(LostHotfix(hotfix, units, tuple(sorted(missing)), failed))
    return tuple(lost)


def goes_back(outcomes: UnitOutcomes) -> bool:
    """Return whether a unit may lose a part of its hotfix."""
    return outcomes is None or any(outcome is not EditOutcome.MADE for outcome in outcomes.values())


def not_dropped(lost: Iterable[LostHotfix], dropped: tuple[str, ...]) -> list[LostHotfix]:
    """Return the hotfixes that --drop-hotfix does not name. `dropped` has its values, which may be abbreviated."""
    return [each for each in lost if not each.commit.startswith(dropped)]


def unmerged_error(environment: Environment, lost: Sequence[LostHotfix], retry: CommandLine) -> NylError:
    """Build the error of a run that would remove hotfixes. `retry` is its command, with any other missing option."""
    message = f"{describe_hotfixes(environment, lost)} To keep the hotfix, this run made no changes there."
    return NylError(Code.HOTFIX_UNMERGED, message, _fix(environment, lost, retry), environment=environment.name)


def unmerged_warning(environment: Environment, lost: Sequence[LostHotfix], reconcile: CommandLine) -> Diagnostic:
    """Build the warning of a plan that would remove hotfixes. `reconcile` is the command that applies the plan."""
    effect = "The deployment stops unless a person allows it."
    message = f"{describe_hotfixes(environment, lost)} {effect}"
    fix = _fix(environment, lost, reconcile)
    return Diagnostic(Code.SOURCE_OVERRIDE_ENDED, message, fix, Severity.WARNING, environment.name)


def unplanned_removal(
    environment: Environment, plan: ReviewedPlan | None, removed: str | None, deployed: str | None
) -> Diagnostic | None:
    """Object to a run with --plan that removes the hotfix `removed`, unless the plan has shown that.

    This also covers a hotfix whose lines the source has rewritten. `deployed` differs from `removed` after an
    interrupted run. The plan may name either, because it may have been made before or after that run.
    """
    if plan is None or removed is None:
        return None
    # The plan names no hotfix if the state records no `override` for it.
    is_same_hotfix = plan.replaces in (None, removed, deployed)
    if plan.removes_hotfix and is_same_hotfix:
        return None
    message = (
        f"No unit was deployed, because the plan did not show that it removes the hotfix {removed[:12]} from "
        f"{environment.name}."
    )
    fix = Sentence(
        f"to keep the hotfix, {keeping_step(environment)}; ",
        "if this commit has reworked it, or to remove it, ",
        Phrase("plan again", in_workflow="choose `Re-run all jobs`"),
        " and review the new plan",
    )
    return Diagnostic(Code.SOURCE_SUPERSEDED, message, fix, environment=environment.name)


def dropping_hotfixes(reconcile: CommandLine, lost: Sequence[LostHotfix]) -> CommandLine:
    """Add --drop-hotfix for each hotfix."""
    # `with_options` would skip the option if the command already names another hotfix.
    options = (("drop-hotfix", each.commit[:12]) for each in lost)
    return replace(reconcile, options=(*reconcile.options, *options))


def describe_hotfixes(environment: Environment, lost: Sequence[LostHotfix]) -> str:
    """Say which changes and units a run would undo."""
    sentences = []
    for hotfix in lost:
        sentences.append(f"{environment.name} runs the hotfix {hotfix.commit[:12]}.")
        if hotfix.unfinished:
            sentences.append(f"It did not succeed in {enumerated(hotfix.unfinished)}, but may be partly deployed.")
        if hotfix.missing:
            sentences.append(f"The source commit lacks its changes to {enumerated(hotfix.missing)}.")
        else:
            sentences.append("nyl cannot read that commit, and so cannot check that the source has its changes.")
        sentences.append(f"These units go back: {', '.join(hotfix.units)}.")
    return " ".join(sentences)


def _fix(environment: Environment, lost: Sequence[LostHotfix], reconcile: CommandLine) -> str:
    dropping = dropping_hotfixes(reconcile, lost)
    also = " and end the rollback" if reconcile.has("end-rollback") else ""
    if not any(each.missing for each in lost):  # No one can merge a commit that is gone.
        return Sentence(f"check that the source has the hotfix's changes; to deploy it{also}, run ", dropping)
    keeping = keeping_step(environment)
    if any(each.unfinished for each in lost):
        keeping = f"correct it, then {keeping}"
    return Sentence(f"to keep the hotfix, {keeping}; to deploy without it{also}, run ", dropping)
