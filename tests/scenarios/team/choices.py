"""Choose the team's next step: at random, or to get `main` deployed at the end of a history."""

from collections.abc import Iterable, Iterator, Mapping
from random import Random

from tests.scenarios.team.changes import WEIGHTS
from tests.scenarios.team.checks import Undo
from tests.scenarios.team.records import ENVIRONMENTS
from tests.scenarios.team.scheduler import State
from tests.scenarios.team.team import Team

_FIXES = {"app": "ship:release", "migration": "ship:migrate"}
_AFTER_FLAKY_TEST = ("push:flaky", "push:release")
_FLAKY_SHARE = 0.25


def random_steps(team: Team, random: Random, length: int, *, wants_rollback: bool) -> Iterator[str]:
    """Yield `length` steps, and then an undo unless one has run. The caller takes each step before the next."""
    # Rollbacks come early, so few would otherwise return to a release with a repeated test.
    opening = _AFTER_FLAKY_TEST if random.random() < _FLAKY_SHARE else ()
    yield from opening[:length]
    for _ in range(length - len(opening)):
        yield _random_step(team, random, wants_rollback=wants_rollback)
    if not team.oracle.exercised[Undo.RAN] and (environments := _undoable(team)):
        yield f"undo:{random.choice(environments)}"
        if team.runs.having(*State)[-1].waiting:
            yield "approve"


def _undoable(team: Team) -> list[str]:
    if not team.project.has_operation("rollback"):
        return []
    return [name for name in ENVIRONMENTS if team.oracle.deployed[name] != team.project.commits[0]]


def _random_step(team: Team, random: Random, *, wants_rollback: bool) -> str:
    """Return a step that is possible now. A history that wants no rollback gets an early hotfix instead."""
    change = random.choices(list(WEIGHTS), list(WEIGHTS.values()))[0].__name__
    waiting = team.runs.having(State.WAITING)
    deployed = team.oracle.deployed
    # An early rollback leaves more steps that could undo it.
    is_urgent = wants_rollback and not team.oracle.rollbacks
    rollbacks = {"dev": 40, "prod": 200} if is_urgent else {"dev": 1.5, "prod": 2}
    may_choose_commit = not any(run.is_chosen for run in waiting)
    may_roll_back = wants_rollback and may_choose_commit
    wants_hotfix = not (wants_rollback or team.oracle.hotfixes)
    urgency = 10 if is_urgent or wants_hotfix else 1
    options = [
        (True, {f"ship:{change}": 5, f"push:{change}": 3, f"bot:{change}": 1.5}),
        (True, {f"open:{change}": 1, f"queue:{change}": 1, f"auto:{change}": 1.5}),
        (team.open_pull(), {"merge": 3, "enable": 2, f"update:{change}": 1}),
        (team.runs.having(State.QUEUED), {"start": 3}),
        (waiting, {"approve": 6 * urgency, "reject": 2}),
        (len(waiting) > 1, {"approve:oldest": 3}),
        (team.project.is_promoted, {"promote": 0.5}),
        (team.project.is_promoted and deployed["dev"] != deployed["prod"], {"promote": 5 * urgency}),
        (len(team.project.commits) > 1, {"ship:revert": 1.5, "drift": 0.3, "drift:dev": 0.5}),
        (team.ended_merges(), {"rerun:oldest": 1, "rerun:newest": 0.5}),
        (team.runs.having(State.FAILED, State.REJECTED), {"rerun:failed": 1.5}),
        (team.advice(), {"follow": 5 * urgency}),
        (may_choose_commit and not is_urgent, {"hotfix": 20 if wants_hotfix else 1.5}),
        *_repairs(team),
    ]
    for name in _undoable(team):
        options.append((may_choose_commit and not wants_hotfix, {f"undo:{name}": 4 * rollbacks[name]}))
    for name in ENVIRONMENTS:
        options.append((may_roll_back and team.rollback_target(name), {f"rollback:{name}": rollbacks[name]}))
    return choose(options, random)


def choose(options: Iterable[tuple[object, Mapping[str, float]]], random: Random) -> str:
    """Choose by weight among the steps whose condition is true."""
    weights = {step: weight for is_possible, steps in options if is_possible for step, weight in steps.items()}
    return random.choices(list(weights), list(weights.values()))[0]


def _repairs(team: Team) -> list[tuple[object, dict[str, float]]]:
    """Return the steps that test a rollback or a hotfix, with their conditions and weights."""
    last = team.runs.last
    needs_repair = last and (last.workflow == "nyl-verify" or team.oracle.lacks_token("dev"))
    return [
        (team.oracle.rollbacks, {"ship:rotate": 3, "reapply:dev": 1.5, "reapply:prod": 1.5, "drift:prod": 0.5}),
        (team.oracle.hotfix, {"ship:rotate": 5, "reapply:prod": 4, "drift:prod": 4, "ship:backport": 2}),
        (needs_repair and team.advice(), {"follow": 50}),
        (team.rotation_advice(), {"follow:rotation": 50}),
    ]


def settling_step(team: Team) -> str | None:
    """Return the next step towards a passing run of `main` in both environments, or None if that is reached."""
    tip = team.project.tip
    outdated = team.oracle.outdated(tip)
    if tip.failing:
        return _FIXES[tip.failing[0]]
    if not outdated and not team.has_failure():
        return None
    if any(run.commit == tip for run in team.runs.having(State.QUEUED)):
        return "start"
    waiting = team.runs.having(State.WAITING)
    releasing = [run for run in waiting if run.commit == tip and not run.is_rollback]
    if releasing:
        return "approve" if waiting[-1] in releasing else "reject"
    if team.advice() and not team.runs.last.is_rollback and team.runs.last.commit.resources == tip.resources:
        return "follow"
    return _new_run(team, outdated)


def _new_run(team: Team, outdated: list[str]) -> str:
    has_drift = any(team.oracle.live[name].has_drift for name in outdated)
    if has_drift and not (team.runs.last and team.runs.last.workflow == "nyl-verify"):
        return "drift"
    if team.project.is_promoted and outdated == ["prod"]:
        return "promote"
    return "reconcile"
