"""Play a history, which is a name, a seed or a list of steps."""

import traceback
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from random import Random

from tests.scenarios.team.checks import Check, Violation
from tests.scenarios.team.choices import random_steps, settling_step
from tests.scenarios.team.people import People
from tests.scenarios.team.pipelines import choices as pipeline_choices
from tests.scenarios.team.pipelines.project import SharedProject
from tests.scenarios.team.pipelines.teams import PIPELINE_STEPS, Teams
from tests.scenarios.team.project import Project
from tests.scenarios.team.scheduler import Log
from tests.scenarios.team.team import STEPS, Team
from tests.support.servers.github_server import serve_github

PROMOTED = "promoted"
"""As a history's first word, it selects the production that is promoted and has no reviewer."""
PIPELINES = "pipelines"
"""As a history's first word, it selects the project with two teams and a platform."""
PROMOTED_PLATFORM = "promoted-platform"
"""Like `PIPELINES`, with a promotion to the platform's production."""
_WITH_TEAMS = (PIPELINES, PROMOTED_PLATFORM)
LENGTH = 7
_MAX_SETTLING_STEPS = 12

NAMED = {
    "ordinary": "ship:replace approve ship:release approve bot:docs drift",
    "ordinary-promoted": "promoted ship:release promote ship:replace promote follow drift",
    "unrelated-merge": "push:remove ship:docs",
    "readme-in-module": "push:replace ship:readme",
    "stale-then-label": "open:zone ship:add merge ship:label",
    "quick-merges": "queue:remove ship:label",
    "early-auto-merge": "auto:migrate auto:remove",
    "auto-merge-after-plan": "open:remove enable update:migrate merge",
    "loss-after-auto-merge": "open:remove enable update:replace merge",
    "rejected": "ship:remove reject ship:release approve",
    "gate-after-revert": "ship:remove push:revert approve",
    "failed-apply": "push:broken follow ship:migrate",
    "removed-unit": "ship:retire",
    "replaced-database": "ship:rebuild",
    "changed-output": "ship:port",
    "restored-volume": "ship:remove rollback:dev ship:docs",
    "merge-after-rollback": "ship:failing approve rollback:prod approve ship:docs approve",
    "bot-after-rollback": "push:release rollback:dev bot:docs",
    "fix-after-rollback": "push:release rollback:dev ship:release",
    "revert-after-rollback": "push:release rollback:dev push:revert push:release",
    "drift-after-rollback": "push:label rollback:dev drift:dev follow",
    "old-gate-after-rollback": "push:release push:docs approve rollback:prod approve approve",
    "gate-after-rollback-in-dev": "push:release rollback:dev approve",
    "late-rollback": "push:release approve rollback:prod push:release approve approve",
    "promotion-after-rollback": "promoted push:release promote rollback:prod promote",
    "rollback-of-both": "promoted push:add promote rollback:dev follow rollback:prod follow",
    "promotion-after-rollback-in-dev": "promoted push:release rollback:dev promote",
    "rotation-after-rollback": "promoted push:release rollback:dev push:rotate follow",
    "reapply-after-rollback-of-both": "push:release approve rollback:dev rollback:prod approve reapply:prod approve",
    "drift-after-hotfix": "promoted hotfix drift:prod follow",
    "reapply-after-hotfix": "promoted hotfix reapply:prod",
    "rotation-after-hotfix": "promoted hotfix ship:rotate follow:rotation",
    "merge-after-hotfix": "hotfix approve ship:docs",
    "old-gate-after-hotfix": "push:release hotfix approve approve",
    "unfixed-promotion": "promoted push:release promote rollback:prod push:docs promote follow",
    "repeated-undo": "push:label push:release push:docs undo:dev undo:dev",
    "undone-volume": "promoted push:add promote undo:prod follow",
    "undone-hotfix": "promoted hotfix undo:prod",
    "refused-undo": "push:release reapply:dev undo:dev follow",
    "undo-after-flaky-test": "promoted push:flaky push:release undo:dev",
    "late-undo": "push:release approve undo:prod push:release approve approve",
    "stalled-team": "pipelines push:remove:payments ship:release:search",
    "shared-run": "pipelines skip:failing:payments push:release:search push:docs",
    "broken-reader": "pipelines push:breaking:payments push:release:search push:docs",
    "held-team": "pipelines hold:search-staging push:release:search push:release:payments reject push:docs",
    "paused-team": "pipelines push:release:search rollback:search-production push:release:payments",
    "skipped-deletion": "pipelines queue:remove:search push:release:payments start",
    "stalled-reader": "promoted-platform push:breaking:payments push:release:search",
}


@dataclass
class Result:
    history: str | int
    variant: str
    """`PROMOTED`, `PIPELINES`, `PROMOTED_PLATFORM` or empty."""
    steps: list[str] = field(default_factory=list)
    settling: list[str] = field(default_factory=list)
    violations: dict[Violation, int] = field(default_factory=dict)
    """The number of the step at which each violation first occurred."""
    error: str = ""
    """The traceback, if nyl or the simulation crashed."""
    jobs: int = 0
    rollbacks: int = 0
    hotfixes: int = 0
    checked: Counter[Check] = field(default_factory=Counter)
    exercised: Counter[str] = field(default_factory=Counter)
    log: Log = field(default_factory=Log)

    @property
    def holds(self) -> bool:
        return not self.error and not self.violations

    def describe(self, *, trace: bool) -> str:
        words = [self.variant, *self.steps] if self.variant else self.steps
        counts = f"jobs={self.jobs} rollbacks={self.rollbacks} hotfixes={self.hotfixes} settling={len(self.settling)}"
        if self.settling:
            counts += f" ({' '.join(self.settling)})"
        lines = [f"{'holds' if self.holds else 'FAILS'} {self.history}: '{' '.join(words)}' {counts}"]
        for violation, number in self.violations.items():
            step = [*self.steps, *self.settling][number - 1]
            lines.append(f"  {violation.check} at step {number} ({step}): {violation.detail}")
        if trace:
            lines += self.log.trace
        return "\n".join([*lines, *self.error.splitlines()])


def parse(history: str) -> tuple[str, list[str]]:
    """Return the project's variant and the steps. Raise ValueError for an unknown step."""
    words = NAMED.get(history, history).split()
    variant = words[0] if words and words[0] in (PROMOTED, *_WITH_TEAMS) else ""
    steps = words[1:] if variant else words
    known = PIPELINE_STEPS if variant in _WITH_TEAMS else STEPS
    for step in steps:
        if step not in known:
            raise ValueError(f"{step} is neither a history nor a step. See tests/scenarios/team/README.md.")
    return variant, steps


def play(
    directory: Path, history: str | int, *, release: Path | None = None, length: int = LENGTH, pipelines: bool = False
) -> Result:
    """Play and settle a history. Calls with the same directory share the project's first deployment.

    With `pipelines`, a seed uses the project with several teams.
    """
    result = Result(history, _variant(history, pipelines=pipelines))
    with serve_github() as api:
        api.pulls.clear()
        api.validates = False  # It is slow, and the Action's tests validate the same requests.
        if result.variant in _WITH_TEAMS:
            project = SharedProject(directory, is_promoted=result.variant == PROMOTED_PLATFORM, release=release)
            team = Teams(project, api, result.log)
        else:
            team = Team(Project(directory, is_promoted=result.variant == PROMOTED, release=release), api, result.log)
        try:
            for step in _steps(team, history, length):
                result.steps.append(step)
                _take(team, step, result)
            _settle(team, result)
        except Exception:
            # A crash must not lose the steps that led to it, or end a long soak.
            result.error = traceback.format_exc()
    result.jobs = team.runs.job_count
    result.rollbacks = team.oracle.rollbacks
    result.hotfixes = team.oracle.hotfixes
    result.checked = team.oracle.checked
    result.exercised = team.oracle.exercised
    return result


def _variant(history: str | int, *, pipelines: bool) -> str:
    if isinstance(history, str):
        return parse(history)[0]
    if pipelines:
        return PROMOTED_PLATFORM if history % 2 == 0 else PIPELINES
    return PROMOTED if history % 2 == 0 else ""


def _steps(team: People, history: str | int, length: int) -> Iterator[str]:
    if isinstance(history, str):
        return iter(parse(history)[1])
    random = Random(history)
    if isinstance(team, Teams):
        return (pipeline_choices.random_step(team, random) for _ in range(length))
    return random_steps(team, random, length, wants_rollback=history % 3 != 0)


def _settle(team: People, result: Result) -> None:
    team.is_settling = True
    if isinstance(team, Teams):
        steps = islice(pipeline_choices.settling_steps(team), 2 * _MAX_SETTLING_STEPS)
    else:
        steps = islice(iter(lambda: settling_step(team), None), _MAX_SETTLING_STEPS)
    for step in steps:
        result.settling.append(step)
        _take(team, step, result)
    team.oracle.settled(team.project.tip, has_passed=not team.has_failure())
    _collect_violations(team, result)


def _take(team: People, step: str, result: Result) -> None:
    result.log.add(f"  {step} (settling)" if team.is_settling else f"  {step}")
    team.take(step)
    _collect_violations(team, result)


def _collect_violations(team: People, result: Result) -> None:
    for violation in team.oracle.violations:
        result.violations.setdefault(violation, len(result.steps) + len(result.settling))
