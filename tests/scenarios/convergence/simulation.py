"""Run steps on the real system, as people and the generated workflows would, and check them with the model."""

import copy
from dataclasses import dataclass, field, replace
from functools import singledispatchmethod
from pathlib import Path

from nyl.action.stages.job_rules import EarlyPlan, Jobs, jobs_after
from nyl.core.exits import Exit
from nyl.report.report_files import written_report
from tests.scenarios.convergence import steps
from tests.scenarios.convergence.history import (
    NOT_IDEMPOTENT,
    Address,
    Commit,
    Declarations,
    Unit,
    Units,
    changed,
    merged,
    unit_of,
)
from tests.scenarios.convergence.model import (
    Change,
    Environment,
    Promotion,
    Resources,
    Run,
    Verdicts,
    ViolationError,
    listed,
    teardown_of,
)
from tests.scenarios.convergence.system import ENVIRONMENTS, System, check_prediction, report, rows
from tests.support.process.forks import KILLED, Forks

_REASON = ("--reason", "Checked the resources")
_TEARDOWN_WAITS = ("pending-teardown", "tearing-down")
_STOPPED = ("awaiting-approval", *_TEARDOWN_WAITS)


@dataclass(frozen=True)
class Job:
    """A job whose plan step has succeeded. `source` differs from `checkout` in a promoted environment."""

    environment: str
    checkout: Commit
    source: Commit
    plan: dict
    planned: frozenset[Change]


@dataclass(frozen=True)
class Stopped:
    """The rows of the units that a job stopped. Their digests are valid for that commit and those resources."""

    units: dict[str, dict]
    source: Commit
    resources: Resources


@dataclass(frozen=True)
class PullRequest:
    base: Commit
    commits: list[Commit]
    comment: dict


@dataclass
class Simulation:
    """One sequence in progress. Every list has its newest entry first."""

    system: System
    environments: dict[str, Environment]
    commits: list[Commit]
    """The commits that may have a job, including those of merged branches."""
    releases: list[Commit]
    """The commits that `dev` has deployed."""
    sequence: steps.Sequence
    jobs: list[Job] = field(default_factory=list)
    pull_requests: list[PullRequest] = field(default_factory=list)
    comments: dict[Commit, dict] = field(default_factory=dict)
    """The plan that the pull request of each merge showed."""
    stopped: dict[str, Stopped] = field(default_factory=dict)
    """What waits for an approval in each environment."""
    verdicts: Verdicts = field(default_factory=Verdicts)
    _plans: dict[tuple[str, Commit], tuple[int, dict]] = field(default_factory=dict)
    """Plans that are still valid. A job reuses its pull request's plan if nothing has happened since."""

    @property
    def tip(self) -> Commit:
        return self.environments["dev"].follows

    def take(self, step: steps.Step) -> None:
        """Run a step. Raises ViolationError if it breaks an invariant."""
        self.sequence.steps.append(step)
        self.system.transcript.append(repr(step))
        self._take(step)

    def settle(self) -> None:
        """Stop the faults, and require each environment to converge with one job and at most one approval.

        A policy that forbids the remaining work must first stop a job, and is then removed. A denial alone never
        leads to `nyl recover`. A leaving Command that never succeeded also gets its `nyl teardown`.
        """
        self.system.transcript.append("The faults stop.")
        if self.tip.filtered:
            self._take(steps.Push(", ".join(f"unfilter {unit}" for unit in self.tip.filtered)))
        prod = self.environments["prod"]
        if any(isinstance(step, steps.Attest) for step in self.sequence.steps) and not self._is_settled(prod):
            # A promotion that was rejected before it was applied waits for a person's decision.
            self._run_promote("--revision", prod.follows.id, *_REASON, "--allow-rejected")
        self._run_denied_jobs()
        for name, environment in self.environments.items():
            if environment.follows.filtered:
                continue
            if environment.interrupted:
                unseen = [unit for unit, seen in environment.tearing_down.items() if not seen]
                self._take(steps.Recover(name, abandon=not all(map(environment.follows.tears_down, unseen))))
                if environment.tearing_down:
                    self._remove_objections(environment)
                    self._take(steps.Deploy(name))  # A started teardown ends before its unit is created again.
                environment.interrupted.clear()
            self._remove_objections(environment)
            self._converge(environment)

    def _converge(self, environment: Environment) -> None:
        name = environment.name
        remedies = [steps.Deploy(name), steps.Approve(name)]
        if environment.awaiting_teardown():
            remedies[:0] = [steps.Deploy(name), steps.TearDown(name)]
        for step in remedies:
            if not self._is_settled(environment):
                self._take(step)
        if not (self._is_settled(environment) or self._is_claimed_at_tip(environment)):
            left = listed(environment.remaining(self.system.resources(name))) or "a job that succeeds"
            raise ViolationError("stuck", f"after a job and an approval, {name} needs {left}")

    def _run_denied_jobs(self) -> None:
        for name, environment in self.environments.items():
            has_job = any((job.environment, job.checkout) == (name, self.tip) for job in self.jobs)
            if environment.objections(self.system.resources(name), self.tip) and not has_job:
                self._take(steps.Deploy(name))

    def _remove_objections(self, environment: Environment) -> None:
        if names := environment.objections(self.system.resources(environment.name), self.tip):
            self._take(steps.Push(", ".join(f"remove {name}" for name in sorted(names))))

    def _is_claimed_at_tip(self, environment: Environment) -> bool:
        """nyl rejects a promoted teardown while the checkout declares the same Terraform state under another name."""
        deployed = environment.deployed.last_declaration("db")
        if deployed is None or not (environment.follows.tears_down("db") and self.tip.deploys("db")):
            return False
        return deployed.names[-1] != self.tip.units["db"].names[-1]

    def _is_settled(self, environment: Environment) -> bool:
        remaining = environment.remaining(self.system.resources(environment.name))
        return environment.deployed is environment.follows and not remaining

    @singledispatchmethod
    def _take(self, step: steps.Step) -> None:
        raise NotImplementedError(step)

    # History

    @_take.register
    def _push(self, step: steps.Push) -> None:
        self._advance(changed(self.tip, step.changes), comment=step.comment)

    @_take.register
    def _revert(self, step: steps.Revert) -> None:
        commit = _at(self.tip.first_parents(), step.back)
        if commit.parents:
            self._advance(self._merged(commit, commit.parents[0]), comment=step.comment)

    @_take.register
    def _open(self, step: steps.Open) -> None:
        base, branch = _at(self.tip.first_parents(), step.back), f"change-{len(self.sequence.steps)}"
        commits = [base]
        for change in step.changes.split(", "):
            commits.insert(0, self.system.commit(changed(commits[0], change), commits[0], branch=branch))
        if declarations := self._merged(base, commits[0]):
            merge = self.system.commit(declarations, self.tip, commits[0], branch=f"{branch}-merge")
            clone = self.system.checkout(merge, f"{branch}-merge")
            plan = self.system.nyl(clone, "plan", "-e", "dev", "--preview", "--base", "main")
            self.pull_requests.insert(0, PullRequest(base, commits[:-1], report(plan) if plan.code != 1 else {}))

    @_take.register
    def _merge(self, step: steps.Merge) -> None:
        if self.pull_requests:
            request = self.pull_requests.pop()
            head = request.commits[0]
            if self._advance(self._merged(request.base, head), *(() if step.squash else (head,))):
                self.commits[1:1] = request.commits
                self.comments[self.tip] = request.comment

    def _merged(self, base: Commit, theirs: Commit) -> Declarations | None:
        return merged(base.declarations, self.tip.declarations, theirs.declarations)

    def _advance(self, declarations: Declarations | None, *other_parents: Commit, comment: bool = False) -> bool:
        """Commit to `main`, unless there was a conflict or nothing changes."""
        if declarations is None or declarations == self.tip.declarations:
            return False
        self.environments["dev"].follows = self.system.commit(declarations, self.tip, *other_parents)
        self.commits.insert(0, self.tip)
        self._plans.clear()
        if comment:
            code, plan = self._plan_of("dev", self.tip)
            self.comments[self.tip] = plan if code != 1 else {}
        return True

    # Jobs

    @_take.register
    def _plan(self, step: steps.Plan) -> Job | None:
        environment, checkout = self.environments[step.environment], _at(self.commits, step.back)
        source = self._source(environment, checkout)
        code, plan = self._plan_of(environment.name, checkout, step.fault)
        resources = self.system.resources(environment.name)
        planned = frozenset() if step.fault else environment.remaining(resources, source)
        if not _reaches_gate(code, plan):
            run = Run(checkout, source, planned, frozenset(), resources, resources, code, fault=step.fault)
            environment.observe(run)
            return None
        self.jobs.insert(0, Job(environment.name, checkout, source, plan, planned))
        return self.jobs[0]

    @_take.register
    def _apply(self, step: steps.Apply) -> None:
        if self.jobs:
            self._reconcile(_at(self.jobs, step.back), step.fault)

    @_take.register
    def _deploy(self, step: steps.Deploy) -> None:
        if job := self._plan(steps.Plan(step.environment, step.back)):
            self._reconcile(job, step.fault)

    @_take.register
    def _approve(self, step: steps.Approve) -> None:
        stopped = self.stopped.pop(step.environment, None)
        if stopped and (job := self._plan(steps.Plan(step.environment))):
            valid = stopped.source is job.source and stopped.resources == self.system.resources(step.environment)
            self._reconcile(job if valid else _outdated(job), approved=stopped.units)

    def _plan_of(self, environment: str, commit: Commit, fault: str = "") -> tuple[int, dict]:
        if not fault and (environment, commit) in self._plans:
            return self._plans[environment, commit]
        clone = self.system.checkout(commit)
        result = self.system.nyl(clone, "plan", "-e", environment, "--preview", environment=environment, fault=fault)
        plan = report(result)
        if not fault:
            self._plans[environment, commit] = result.code, plan
        return result.code, plan

    def _reconcile(self, job: Job, fault: str = "", approved: dict[str, dict] | None = None) -> None:
        environment, name = self.environments[job.environment], job.environment
        source = self._source(environment, job.checkout)
        options, seen = self._review(job, approved or {})
        kind, _, unit = fault.partition(" ")
        target = next((each for each in rows(job.plan, name) if unit_of(each) == unit), unit)
        if kind.startswith("kill-"):
            fault = f"{kind} {target}"
        before, clone = self.system.resources(name), self.system.checkout(job.checkout)
        # The model has no pause, so the job after a `Revisit` acts as one with `on-pause: warn`.
        if self.system.accepts("reconcile", "--end-rollback"):
            options.append("--end-rollback")
        words = ("reconcile", "-e", name, "--allow-teardown", "--concurrency", "1", *options)
        result = self.system.nyl(clone, *words, environment=name, fault=fault)
        is_predictable = not fault and self._has_valid_plan(job)
        self._plans.clear()
        effects = self.system.take_effects()
        hit = result.code == KILLED or (kind in ("fail", "outage-after") and any(each.unit == unit for each in effects))
        if hit and kind != "fail":
            self.system.nyl(self.system.checkout(self.tip), "lease", "break", "-e", name, *_REASON)
        after = self.system.resources(name)
        if units := {each: row for each, row in rows(report(result), name).items() if row["result"] in _STOPPED}:
            self.stopped[name] = Stopped(units, source, after)
        elif result.code == 0:
            self.stopped.pop(name, None)
        if any(each["code"] == "NYL-PROMOTE-NO-EVIDENCE" for each in report(result).get("diagnostics", ())):
            job = _outdated(job)
        interrupted = target if hit else ""
        run = Run(job.checkout, source, job.planned, seen, before, after, result.code, effects, fault, interrupted)
        environment.observe(run)
        if is_predictable:
            check_prediction(job.plan, report(result))
        if name == "dev" and run.code == 0 and source not in self.releases:
            self.releases.insert(0, source)

    def _has_valid_plan(self, job: Job) -> bool:
        """Whether the job's plan met no fault, and neither `main` nor the state has changed since."""
        return any(plan is job.plan for _, plan in self._plans.values())

    def _review(self, job: Job, approved: dict[str, dict]) -> tuple[list[str | Path], frozenset[Change]]:
        """The options that identify the reviewers, and the changes that they saw."""
        name, options = job.environment, ["--plan", self.system.save(job.plan)]
        planned = rows(job.plan, name)
        if self.sequence.reviewer and not approved:
            return options, _changes(planned)
        undeployed = job.checkout.ancestors() - self.environments[name].deployed.ancestors() | {job.checkout}
        shown = [plan for commit, plan in self.comments.items() if plan and commit in undeployed and name == "dev"]
        # A comment about a unit's former name does not count.
        current = [{unit: row for unit, row in rows(plan, name).items() if unit in planned} for plan in shown]
        seen = _changes(approved).union(*map(_changes, current))
        if not self.system.accepts("reconcile", "--shown"):
            return options, _changes(planned) if approved else seen
        digests = {unit: row["changeDigest"] for unit, row in approved.items() if "changeDigest" in row}
        units = {unit: {"changeDigest": digest} for unit, digest in digests.items()}
        # The teardown of a Command has no plan, so it is approved by name.
        units |= {
            unit: {"action": "teardown"} for unit, row in approved.items() if unit not in digests and _leaves(row)
        }
        for plan in (*shown, {"environments": {name: {"units": units}} if units else {}}):
            options += ["--shown", self.system.save(plan)]
        return options + [f"--approve={unit}={digest}" for unit, digest in digests.items()], seen

    def _source(self, environment: Environment, checkout: Commit) -> Commit:
        return checkout if environment.name == "dev" else environment.follows

    # Operations

    @_take.register
    def _promote(self, step: steps.Promote) -> None:
        override = ["--allow-rejected"] if step.override and self.system.accepts("promote", "--allow-rejected") else []
        self._run_promote("--revision", _at(self.releases, step.back).id, *_REASON, *override)

    @_take.register
    def _promote_newest(self, step: steps.PromoteNewest) -> None:
        self._run_promote()

    def _run_promote(self, *options: str) -> None:
        result = self.system.nyl(self.system.checkout(self.tip), "promote", "release", *options)
        details, prod = report(result).get("details", {}), self.environments["prod"]
        if details.get("outcome") == "promoted":
            record = details["record"]
            commit = next(each for each in self.commits if each.id == record["sourceCommit"])
            override = bool(record["ignoredAttestations"] or record.get("overriddenRejections"))
            self.verdicts.observe(prod.follows, Promotion(commit, record["rollback"], override))
            prod.follows = commit
            self.jobs = [_outdated(job) if job.environment == "prod" else job for job in self.jobs]
            self._plans.clear()

    @_take.register
    def _attest(self, step: steps.Attest) -> None:
        commit = _at(self.releases, step.back)
        words = ("attest", "-e", "dev", "--name", "qa", "--result", step.result, "--expect-revision", commit.id)
        # A tester has rejected the commit even if nyl refuses to record that.
        if self.system.nyl(self.system.checkout(self.tip), *words).code == 0 or step.result == "fail":
            self.verdicts.attest(commit, step.result)
        self._plans.clear()

    def can_revisit(self, commit: Commit) -> bool:
        dev = self.environments["dev"]

        def fixed(units: Units) -> Units:
            return {name: unit if name == NOT_IDEMPOTENT else replace(unit, version=0) for name, unit in units.items()}

        is_idle = dev.deployed is self.tip and not (dev.interrupted or self.sequence.tofu or self.tip.filtered)
        return is_idle and commit is not self.tip and fixed(commit.units) == fixed(self.tip.units)

    @_take.register
    def _revisit(self, step: steps.Revisit) -> None:
        commit = _at(self.releases, step.back)
        if self.can_revisit(commit):
            self.system.nyl(self.system.checkout(self.tip), "reconcile", "-e", "dev", "--source", commit.id)
            self.system.take_effects()
            self.environments["dev"].deployed = commit
            self.jobs = [_outdated(job) if job.environment == "dev" else job for job in self.jobs]
            self._plans.clear()

    @_take.register
    def _recover(self, step: steps.Recover) -> None:
        environment, name = self.environments[step.environment], step.environment
        if not environment.interrupted or (step.abandon and not self.system.accepts("recover", "--abandon-teardown")):
            return
        clone = self.system.checkout(self.tip)
        self._plans.clear()
        self.system.nyl(clone, "recover", "-e", name)
        status = report(self.system.nyl(clone, "status", "-e", name))
        abandon = step.abandon or any(each["code"] == "NYL-MOVE-INVALID" for each in status["diagnostics"])
        decision = "--abandon-teardown" if abandon else "--retry"
        for unit in rows(status, name) or environment.interrupted.values():
            words = ("recover", "-e", name, "--unit", unit, decision, *_REASON)
            if unit_of(unit) in environment.interrupted and self.system.nyl(clone, *words).code == 0:
                environment.decide(unit_of(unit), abandon=abandon)
                if abandon and unit_of(unit) == NOT_IDEMPOTENT:  # it may be partly destroyed, and so is uncertain
                    self.system.nyl(clone, "recover", "-e", name, "--unit", unit, "--retry", *_REASON)

    @_take.register
    def _tear_down(self, step: steps.TearDown) -> None:
        environment, stopped = self.environments[step.environment], self.stopped.get(step.environment)
        for name in stopped.units if stopped else ():
            if unit_of(name) in environment.awaiting_teardown():
                self.system.nyl(self.system.checkout(self.tip), "teardown", "-e", environment.name, "--unit", name)
                environment.last_effects |= {effect.unit: effect for effect in self.system.take_effects()}
                environment.unproven.remove(unit_of(name))
                self._plans.clear()


def _outdated(job: Job) -> Job:
    """The job without a duty to converge, because what was reviewed for it no longer applies."""
    return replace(job, planned=frozenset())


def _at(entries: list, back: int):
    return entries[min(back, len(entries) - 1)]


def _reaches_gate(code: int, plan: dict) -> bool:
    """Whether an apply job follows the first job's plan. A plan job would get the same result, and fail on an error."""
    written = written_report(plan)
    jobs = jobs_after(EarlyPlan(Exit(code), written.up_to_date, bool(written.unplanned)))
    return jobs is Jobs.APPLY or (jobs is Jobs.PLAN_AND_APPLY and code != 1)


def _leaves(row: dict) -> bool:
    return row.get("action") == "teardown" or row.get("result") in _TEARDOWN_WAITS


def _changes(units: dict[str, dict]) -> frozenset[Change]:
    """The changes that a person reads in the rows of a plan or of a stopped job, except for the base's losses."""
    changes = set()
    for name, row in units.items():
        if _leaves(row) and "pendingLosses" not in row:
            changes.add(teardown_of(unit_of(name)))
        for each in row.get("resources", ()):
            if each in row.get("pendingLosses", ()):
                continue
            changes.add(Change(Address(unit_of(name), each["address"].removeprefix("terraform_data.")), each["action"]))
    return frozenset(changes)


class Simulator:
    """Starts simulations in a directory. It deploys the first commit once, and copies the result for each sequence."""

    def __init__(self, folder: Path, forks: Forks) -> None:
        self._folder = folder
        self._forks = forks
        self._prepared: dict[bool, Simulation] = {}

    def start(self, *, tofu: bool, reviewer: bool) -> Simulation:
        directory = self._folder / ("tofu" if tofu else "commands")
        backup = directory.with_suffix(".copy")
        if tofu not in self._prepared:
            self._prepared[tofu] = _deployed(System(directory, self._forks), tofu)
            self._prepared[tofu].system.copy_to(backup)
        prepared = self._prepared[tofu]
        prepared.system.restore(backup)
        first = prepared.tip
        environments = copy.deepcopy(prepared.environments, {id(first): first})
        return Simulation(prepared.system, environments, [first], [first], steps.Sequence(tofu, reviewer))


def _deployed(system: System, tofu: bool) -> Simulation:
    first = system.commit({name: Unit((name,)) for name in ("image", "bucket", "db" if tofu else "account")})
    for name in ENVIRONMENTS:
        assert system.nyl(system.checkout(first), "state", "init", "-e", name).code == 0, system.transcript
    environments = {name: Environment(name, first, first) for name in ENVIRONMENTS}
    simulation = Simulation(system, environments, [first], [first], steps.Sequence(tofu, reviewer=True))
    for step in (steps.Deploy("dev"), steps.Promote(), steps.Deploy("prod")):
        simulation.take(step)
    return simulation
