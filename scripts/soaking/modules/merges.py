"""Merge each change through the generated workflows, and approve a stopped run as its report advises."""

import sys
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from scripts.soaking.modules.account import ENVIRONMENT, Account
from scripts.soaking.modules.catalog import Change
from scripts.soaking.modules.project import Case, Project
from scripts.soaking.modules.verdicts import Attempt, Merge, Values, drift_findings, offered_digests
from tests.scenarios.drivers.recipes.servers import moto
from tests.scenarios.team.checks import Checker
from tests.scenarios.team.people import People
from tests.scenarios.team.records import Commit
from tests.scenarios.team.scheduler import EndedJob, Log, Run, Scheduler, State
from tests.support.actions import events, runner
from tests.support.servers.github_server import GitHubServer, serve_github

_MOST_APPROVALS = 2
_STEP_SECONDS = 1800
"""The provider waits minutes for a database, even with moto."""


@dataclass(frozen=True)
class Result:
    case: Case
    merges: list[Merge]
    drift: dict[str, str]
    """The drift check's finding for each root."""


def play(directory: Path, case: Case, *, texts: Path | None = None) -> Result:
    """Create and edit the modules, check for drift, merge a README, and remove the modules."""
    directory = directory / case.name
    directory.mkdir(parents=True)
    with moto(directory) as url, serve_github() as api, patch.object(runner, "SECONDS", _STEP_SECONDS):
        api.pulls.clear()
        api.validates = False  # It is slow, and the Action's tests validate the same requests.
        account = Account(url)
        project = Project(directory, case, account)
        runs = _Runs(project, api, (texts or directory) / f"{case.name}.md")
        team = _Team(case, project, account, api, runs)
        merges = [team.deploy(Change.CREATE), team.deploy(Change.EDIT)]
        drift = team.check_drift()
        merges += [team.deploy(Change.README), team.deploy(Change.REMOVE)]
    return Result(case, merges, drift)


class _Runs(Scheduler):
    """Shows the progress, because a run takes minutes."""

    def __init__(self, project: Project, api: GitHubServer, transcript: Path) -> None:
        super().__init__(project, api, Log())
        self._transcript = transcript

    def _run_started(self, run: Run) -> None:
        print(f"{self._transcript.stem}: {run.workflow} ({run.commit.subject})", file=sys.stderr, flush=True)

    def _job_ended(self, run: Run, job: EndedJob) -> None:
        self._transcript.write_text("\n".join(self._log.transcript))

    def _check_result(self, run: Run) -> None:
        if run.workflow == "nyl-plan":
            assert run.state is State.PASSED, run.failure


class _NoChecks(Checker):
    """`People` needs an oracle, but `Merge` judges these runs afterwards."""

    def planned(self, commit: Commit, comment: str) -> None:
        pass

    def merged(self, commit: Commit, comment: str = "", *, by_bot: bool = False) -> None:
        pass

    def outdated(self, commit: Commit) -> list[str]:
        return []


class _Team(People):
    project: Project

    def __init__(self, case: Case, project: Project, account: Account, api: GitHubServer, runs: _Runs) -> None:
        super().__init__(project, api, _NoChecks({}), runs)
        self._modules = case.modules
        self._account = account

    def deploy(self, change: Change) -> Merge:
        before = self._read_values()
        self.ship(change)
        attempts = [self._finish_run()]
        for _ in range(_MOST_APPROVALS):
            assert self.runs.last is not None
            digests = offered_digests(self.runs.last.failure)
            if digests is None:
                break
            self._dispatch("nyl-approve", {"environment": ENVIRONMENT, "digests": digests})
            attempts.append(self._finish_run())
        if self.has_failure() and change is not Change.REMOVE:
            # Otherwise, one dead end would hide the results of the later changes.
            self.project.in_terminal("reconcile").once()
        return Merge(change, before, attempts)

    def check_drift(self) -> dict[str, str]:
        run = Run("nyl-verify", events.schedule(self.project.tip.sha), self.project.tip)
        self.runs.start(run)
        return drift_findings("\n".join(job.text for job in run.jobs.values()))

    def _finish_run(self) -> Attempt:
        self.approve()
        return Attempt(not self.has_failure(), self._read_values())

    def _read_values(self) -> Values:
        return {module.name: self._account.read(module) for module in self._modules}
