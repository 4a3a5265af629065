"""Decide which jobs a deployment starts for each environment.

A merge deploys *stages* of environments in turn, such as `dev` and then `prod`. In its stage, an environment has a plan
job, a wait for its reviewers, and an apply job. To save jobs, `cli/action/early_plans.py` plans before any stage:

1. `reason_to_plan_later` rules out an early plan that could become outdated, such as `prod`'s if it reads from `dev`.
2. `jobs_after` decides whether an early plan replaces the plan job, or both jobs.
3. `remaining_stages` drops the environments whose early plan is up to date.

An environment has *work* if it has a unit to run or tear down.
"""

from collections.abc import Callable, Mapping, Sequence, Set
from enum import Enum, auto
from functools import partial

from msgspec import Struct

from nyl.action.stages.stage_rules import earlier_environments
from nyl.core.exits import Exit
from nyl.core.text import enumerated


class Jobs(Enum):
    """The jobs that an environment needs in its stage."""

    NONE = auto()
    APPLY = auto()
    PLAN_AND_APPLY = auto()


class WorkflowFacts(Struct, frozen=True):
    """The facts about a workflow run that are read before any environment is planned."""

    stages: Sequence[Sequence[str]]
    producers: Mapping[str, Set[str]]
    """Environment -> the environments that it depends on."""
    available: Set[str]
    """The environments whose state is readable and whose lease is free.

    Leases are read before planning, because a run records its results when it ends, and a plan may just miss them.
    """
    with_own_source: Set[str] = frozenset()
    """The environments that set `source`. Their source commit may have other producers than the checkout declares."""


class Units(Struct, frozen=True):
    """An environment's units at its source commit."""

    declared: Set[str] = frozenset()
    removed: Set[str] = frozenset()
    """The units that only its state still has."""
    with_outside_inputs: Set[str] = frozenset()
    """The units that can run because of an input that is not in the commit, such as the output of `fingerprint`."""
    reading_outside_data: Set[str] = frozenset()
    """The units whose plan reads something that is not in the commit, such as a data source."""


class EarlyPlan(Struct, frozen=True):
    """The outcome of a plan before the first stage."""

    exit: Exit
    is_up_to_date: bool = False
    has_unplanned_units: bool = False
    """Whether the plan is incomplete, for example because the job lacks a unit's credentials."""
    is_superseded: bool = False
    """Whether the branch has moved, so that this run must leave the environment to a newer commit's run."""
    fits_summary: bool = True
    """Whether the job summary, which all environments share, has room to show the whole plan to its reviewer."""


def reason_to_plan_later(
    name: str,
    deployment: WorkflowFacts,
    decided: Mapping[str, Jobs],
    units_of: Callable[[str], Units | None],
    has_work: Callable[[str], bool],
) -> str | None:
    """Return why a plan made now could be outdated when the environment's stage starts, or None.

    `decided` has the jobs chosen so far. An environment that it lacks is planned by another job, so it may have work.
    `units_of` returns None for an environment that cannot be read. `units_of` and `has_work` are called only if an
    earlier environment may have work.
    """
    earlier = earlier_environments(name, deployment.stages)
    # Check the earlier stages too: if an older workflow run is deploying `dev`, it will go on to change `prod`. An
    # older run that has no lease yet is not detected, but its job stops if a newer commit undoes its work.
    if unavailable := [each for each in (*earlier, name) if each not in deployment.available]:
        return f"{enumerated(unavailable)} has a run in progress or no readable state"
    may_change = [each for each in earlier if decided.get(each) is not Jobs.NONE]
    possible_producers = earlier if name in deployment.with_own_source else deployment.producers[name]
    if changing_producers := [each for each in may_change if each in possible_producers]:
        return f"{enumerated(changing_producers)} may change first"
    for each in may_change:
        if influence := _undeclared_influence(units_of(each), units_of(name), partial(has_work, name)):
            return f"{each} may change first, and {influence}"
    return None


def _undeclared_influence(earlier: Units | None, later: Units | None, has_work: Callable[[], bool]) -> str | None:
    """Return how an environment's work could change the plan of a later one that has no reference to it."""
    if earlier is None or later is None:
        return "their units cannot be compared"
    # A data source changes a unit's plan, but cannot make the unit run. It thus matters only if there is work anyway.
    if later.with_outside_inputs or (later.reading_outside_data and has_work()):
        affected = {*later.with_outside_inputs, *later.reading_outside_data}
        return f"the commit does not contain all inputs of {enumerated(sorted(affected))}"
    # Environments with the same units are copies, which interact only through references and outside inputs. A unit
    # that only the earlier one has, such as a shared network, can affect the later one in undeclared ways.
    if only_earlier := {*(earlier.declared - later.declared), *(earlier.removed - later.removed)}:
        return f"only that environment deploys or removes {enumerated(sorted(only_earlier))}"
    return None


def jobs_after(plan: EarlyPlan) -> Jobs:
    """Return the jobs that remain after an early plan. Only a complete and usable plan replaces the plan job.

    A plan with a blocked unit, or a held change that a later stage could deploy, is usable, but not up to date. Its
    apply job fails, which stops the later stages.
    """
    has_failed = plan.exit not in (Exit.OK, Exit.WAITING)  # units that wait are no failure
    if has_failed or plan.has_unplanned_units or plan.is_superseded or not plan.fits_summary:
        return Jobs.PLAN_AND_APPLY
    return Jobs.NONE if plan.is_up_to_date else Jobs.APPLY


def remaining_stages(stages: Sequence[Sequence[str]], decided: Mapping[str, Jobs]) -> list[list[str]]:
    """Return the stages without the environments that need no job."""
    remaining = []
    for stage in stages:
        if with_jobs := [name for name in stage if decided.get(name) is not Jobs.NONE]:
            remaining.append(with_jobs)
    return remaining
