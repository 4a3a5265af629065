"""Tell the oracle what each job and run did to `dev` and `prod`."""

from dataclasses import replace

from tests.scenarios.team import texts
from tests.scenarios.team.checks import Undo
from tests.scenarios.team.oracle import Oracle
from tests.scenarios.team.project import Project
from tests.scenarios.team.records import ENVIRONMENTS, Commit, Deployment
from tests.scenarios.team.scheduler import EndedJob, Log, Run, Scheduler, State
from tests.support.servers.github_server import GitHubServer


class Runs(Scheduler):
    """The workflow runs of one team's repository."""

    def __init__(self, project: Project, api: GitHubServer, oracle: Oracle, log: Log) -> None:
        super().__init__(project, api, log)
        self._oracle = oracle
        self._promotion: Run | None = None
        self._undos: set[Run] = set()  # Includes the approvals that continue one.

    def _run_started(self, run: Run) -> None:
        run.planned = dict(self._oracle.live)
        run.overtaken = set()
        if run.is_undo or (run.is_rollback and run.approves and self.last in self._undos):
            self._undos.add(run)
        self._count(run, Undo.STARTED)

    def _job_ended(self, run: Run, job: EndedJob) -> None:
        if job.environment == "prod" and self._promotes(run):
            self._promotion = run
        if job.environment:
            self._count(run, Undo.RAN)
        elif job.has_failed:
            self._count(run, Undo.REFUSED)
        for name in ENVIRONMENTS:
            deployment = self._deployment(run, name)
            if name == job.environment:
                self._check_job(run, replace(deployment, review=texts.about_production(job.review), report=job.report))
            elif deployment.after != self._oracle.live[name]:
                self._check_job(run, deployment)

    def _promotes(self, run: Run) -> bool:
        return run.workflow == "nyl-promote" or (run.is_rollback and not self._commit(run, "prod").is_hotfix)

    def _count(self, run: Run, situation: Undo) -> None:
        if run.is_undo and run.attempt == 1:
            self._oracle.exercised[situation] += 1

    def _deployment(self, run: Run, environment: str) -> Deployment:
        origin = self._origin(run, environment)
        is_promotion = origin is not None and origin.workflow == "nyl-promote"
        return Deployment(
            environment,
            self._commit(run, environment),
            self._project.snapshot(environment),
            is_chosen=origin is not None and origin.is_chosen,
            is_undo=run in self._undos,
            is_repair=run.is_repair and environment == run.environment,
            is_automatic=run.event.name == "push" and environment == "dev",
            promotion=origin.summary if is_promotion else "",
            promotion_advice=origin.advice if is_promotion else "",
            advice=run.advice if environment == run.environment else texts.about_shared_pauses(run.advice),
            approves=run.approves,
            is_deliberate=run.is_deliberate,
            planned=run.planned[environment].resources,
        )

    def _origin(self, run: Run, environment: str) -> Run | None:
        """Return the run that selected the commit. In a promoted environment, an approval continues a promotion."""
        if environment in self._project.following or run.workflow in ("nyl-operate", "nyl-promote"):
            return run
        return self._promotion

    def _commit(self, run: Run, environment: str) -> Commit:
        origin = self._origin(run, environment)
        if origin is None:
            return self._project.commits[0]
        if origin.is_reapply or origin.is_undo or (origin.workflow == "nyl-promote" and "revision" not in origin.form):
            # nyl selects the commit, and the summary names it.
            return self._project.find(texts.source_commit(origin.summary) or origin.commit.sha)
        return origin.commit

    def _check_job(self, run: Run, deployment: Deployment) -> None:
        if deployment.after.token != self._oracle.live[deployment.environment].token:
            self._log.add(f"      {deployment.environment}: {deployment.after.token}")
        changes = self._oracle.job_ended(deployment)
        if changes:
            self._log.add(f"      {deployment.environment}: {changes}")
            self._count(run, Undo.CHANGED)
        if changes or deployment.is_chosen:
            for other in set(self._runs) - {run}:
                other.overtaken.add(deployment.environment)

    def _check_result(self, run: Run) -> None:
        is_tip = run.commit == self._project.tip
        if run.workflow == "nyl-verify":
            self._oracle.verified(has_passed=run.state is State.PASSED)
        elif run.is_reapply:
            self._check_reapply(run)
        elif run.state is State.FAILED:
            is_new_merge = run.event.name == "push" and run.attempt == 1
            if is_new_merge and is_tip and not run.reviews and not self._project.has_failed_test("dev"):
                self._oracle.merge_failed(run.commit)
        elif is_tip or not any("SUPERSEDED" in job.text for job in run.jobs.values()):
            for name in sorted(self._shown_as_deployed(run)):
                self._oracle.passed(name, self._commit(run, name), is_chosen=run.is_chosen)
                self._check_secret(run, name)

    def _check_reapply(self, run: Run) -> None:
        is_current = run.event.sha == self._project.tip.sha and run.environment not in run.overtaken
        if is_current and run.state is not State.WAITING:
            self._oracle.reapplied(run.environment, has_passed=run.state is State.PASSED)
        if run.state is State.PASSED:
            self._check_secret(run, run.environment)

    def _check_secret(self, run: Run, environment: str) -> None:
        if run.event.sha == self._project.tip.sha:
            self._oracle.passed_with_newest_secret(environment)

    def _shown_as_deployed(self, run: Run) -> set[str]:
        """Return the environments that must match the commit of a run that has not failed."""
        environments = set()
        # A promoted environment has no stage, so even `nyl-approve` deploys nothing else.
        if run.is_chosen or (self._project.is_promoted and run.environment == "prod"):
            environments = {run.environment}
        elif run.workflow in ("nyl-reconcile", "nyl-approve"):
            environments = set(self._project.following) - run.overtaken - set(run.form.get("skip", "").split())
        if run.state is State.WAITING:
            environments.discard("prod")
        return environments
