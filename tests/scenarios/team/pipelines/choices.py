"""Choose the teams' next step: at random, or to end their stalls."""

from collections.abc import Iterator
from random import Random

from tests.scenarios.team.choices import choose
from tests.scenarios.team.pipelines.project import CHANGES
from tests.scenarios.team.pipelines.records import ENVIRONMENTS, PLATFORM, TEAMS, pipeline_of
from tests.scenarios.team.pipelines.teams import COMMITTING, Teams
from tests.scenarios.team.scheduler import State


def random_step(teams: Teams, random: Random) -> str:
    """Return a step that is possible now."""
    oracle = teams.oracle
    change = _random_change(teams, random)
    waiting = teams.runs.having(State.WAITING)
    options = [
        (True, {f"{step}:{change}": weight for step, weight in COMMITTING.items()}),
        (teams.runs.having(State.QUEUED), {"start": 2}),
        (waiting, {"approve": 10 if oracle.stall(PLATFORM) else 2, "reject": 2}),
        (len(waiting) > 1, {"approve:oldest": 3}),
        (teams.approval(), {"follow": 1.5}),
        (teams.can_promote(), {"promote": 6}),
        (True, {f"retry:{pipeline}": 0.5 for pipeline in teams.retries()}),
    ]
    for name in ENVIRONMENTS:
        if name in teams.project.promoted:
            continue
        # A stalled platform stops everyone, which leaves less to check.
        weight = 0.25 if pipeline_of(name) == PLATFORM else 1
        options += [
            (not oracle.held, {f"hold:{name}": 0.4 * weight}),
            (name in oracle.held, {f"resume:{name}": 0.5}),
            (teams.rollback_target(name), {f"rollback:{name}": weight}),
        ]
    return choose(options, random)


def _random_change(teams: Teams, random: Random) -> str:
    weights = dict(CHANGES)
    healthy = [team for team in TEAMS if not teams.oracle.stall(team)]
    if len(healthy) == 1:
        weights[f"release:{healthy[0]}"] *= 4
    if PLATFORM in teams.project.tip.failing:
        weights[f"release:{PLATFORM}"] *= 10
    return random.choices(list(weights), list(weights.values()))[0]


def settling_steps(teams: Teams) -> Iterator[str]:
    """End the stalls, push one unrelated commit and follow its retries. The caller takes each step before the next."""
    yield from (f"resume:{name}" for name in sorted(teams.oracle.held))
    # The fixes start no run, so that their deployment is left to the unrelated commit too.
    yield from (f"skip:release:{pipeline}" for pipeline in teams.project.tip.failing)
    yield from ("start" for _ in teams.runs.having(State.QUEUED))
    yield from _reviews(teams)
    needs_merge = True
    while needs_merge and (teams.oracle.outdated(teams.project.tip) or teams.has_failure()):
        yield "push:docs"
        yield from _reviews(teams)
        # A deletion whose own run was skipped stalls its team only now, and stops the whole run.
        needs_merge = teams.approval() is not None
        yield from _approvals(teams)
        for pipeline in teams.retries():
            if pipeline in map(pipeline_of, teams.oracle.outdated(teams.project.tip)):
                yield f"retry:{pipeline}"
                yield from _approvals(teams)
        if teams.can_promote():
            yield "promote"
            needs_merge = True  # A promotion does not deploy its readers.


def _reviews(teams: Teams) -> Iterator[str]:
    while teams.runs.having(State.WAITING):
        yield "approve"


def _approvals(teams: Teams) -> Iterator[str]:
    yield from _reviews(teams)
    while teams.approval():
        yield "follow"
        yield from _reviews(teams)
