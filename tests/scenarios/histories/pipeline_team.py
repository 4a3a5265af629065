"""The people in a pipeline's history: they merge, promote, roll back and hotfix, and operate nyl after each step."""

from dataclasses import replace
from typing import NamedTuple

from tests.scenarios.convergence.model import ViolationError
from tests.scenarios.histories import project
from tests.scenarios.histories.changes import Change, Source
from tests.scenarios.histories.model import Model
from tests.scenarios.histories.operator import MAX_RUNS, REASON, Operator
from tests.scenarios.histories.pipeline_changes import BASE, as_seen_in, rebuild, shared_environment
from tests.scenarios.histories.system import Outcome, System

_ALLOW_TEARDOWN = ("--allow-teardown",)
_SETTLED = ("current", "executed", "imported", "recovered", "retained", "released", "removed")
_BEFORE_CHANGE = 1
"""The position of `BASE` on the main branch. An earlier release precedes it."""


class _Commit(NamedTuple):
    id: str
    source: Source


class PipelineTeam:
    """The keys `shared`, `dev` and `prod` stand for the environments, although a change may rename the first."""

    def __init__(self, system: System) -> None:
        self.system = system
        style, resources = system.model.style, system.model.resources
        self._systems = {key: replace(system, model=Model(style, resources)) for key in ("shared", "dev", "prod")}
        self._main: list[_Commit] = []
        self._released = -1
        """The position on the main branch of the commit that `prod` runs, or that its hotfix starts from."""
        self._last_good = _BEFORE_CHANGE
        self._is_rolled_back = False
        self._is_routine = True
        self._exit_codes: dict[str, int] = {}
        self._shared_name = shared_environment(BASE)

    def deploy_base(self) -> None:
        """Ship two releases, so that `prod` can roll back."""
        self._push(rebuild(BASE, "image0"))
        self.system.nyl("state", "init", "--all")
        self._test()
        self.ship()
        self._release(BASE)
        self.system.log.transcript.clear()

    def merge(self, change: Change) -> None:
        self._is_routine = change.routine
        self._last_good += change.kept
        for source in change.commits[:-1]:
            self._release(source)
        self._push(change.commits[-1])
        self._test()

    # The follow-up

    def ship(self, fault: str = "none", target: str = "") -> None:
        """Promote the newest commit, and deploy it. After a fault, the next step has to clean up."""
        self._promote(len(self._main) - 1)
        if fault == "none":
            self._operate("prod", _ALLOW_TEARDOWN)
        elif self._reconcile("prod", _ALLOW_TEARDOWN, fault, target).code < 0:
            self.system.nyl("lease", "break", "-e", "prod", *REASON)
            # A promotion requires that the killed run's results have been imported.
            self.system.nyl("recover", "-e", "prod")

    def follow_up(self, step: str) -> None:
        match step:
            case "reconcile":
                self._operate("prod", _ALLOW_TEARDOWN)
            case "rollback":
                self._promote(min(self._released - 1, self._last_good))
                self._operate("prod", _ALLOW_TEARDOWN)
            case "hotfix":
                self._hotfix(())
            case "pruning-hotfix":
                self._hotfix(_ALLOW_TEARDOWN)
            case "fix":
                self._release(rebuild(self._main[-1].source, "fixed"))
            case "revert":
                self._release(rebuild(BASE, "fixed"))

    def finish(self) -> None:
        """Once all environments run the newest commit, nothing may wait or be left over."""
        for key in ("prod", "shared"):
            if self._exit_codes[key] != 0 and self._operate(key, _ALLOW_TEARDOWN).code != 0:
                raise ViolationError("stuck", f"a teardown still waits in {key}")
        for system in self._systems.values():
            system.model.check_orphans()

    def _release(self, source: Source) -> None:
        self._push(source)
        self._test()
        self.ship()

    def _hotfix(self, options: tuple[str, ...]) -> None:
        self._released = min(self._released, _BEFORE_CHANGE)
        base = self._main[self._released]
        source = rebuild(base.source, "hotfix")
        self.system.world.git("switch", "-qc", "hotfix", base.id)
        self._commit(base.source, source, "hotfix")
        self.system.world.git("switch", "-q", "main")
        self._systems["prod"].model.hotfix(self._units("prod", source))
        self._operate("prod", ("--source", "hotfix", *options))

    # Commits

    def _push(self, source: Source) -> None:
        before = self._main[-1].source if self._main else {}
        self._main.append(_Commit(self._commit(before, source, "main"), source))

    def _commit(self, before: Source, source: Source, branch: str) -> str:
        self.system.log.push(before, source, branch)
        templated = as_seen_in("{{ environment.metadata.name }}", source)
        return self.system.commit(templated, project.pipeline(shared_environment(source)), branch)

    def _units(self, key: str, source: Source) -> Source:
        """The units of one environment. Its model also learns about the shared units that they use."""
        units = as_seen_in(key, source)
        shared = {name: unit for name, unit in units.items() if unit.environment != "dev"}
        if key == "shared":
            return shared
        self._systems[key].model.declarations |= shared
        return {name: replace(unit, environment=key) for name, unit in units.items() if name not in shared}

    def _test(self) -> None:
        """Deploy the newest commit to `shared`, if that has changed, and to `dev`."""
        source = self._main[-1].source
        if (name := shared_environment(source)) != self._shared_name:
            self.system.nyl("state", "move", "-e", name, "--from-environment", self._shared_name)
            self._shared_name = name
        for key in ("shared", "dev"):
            model, units = self._systems[key].model, self._units(key, source)
            if key == "dev" or units != model.source:
                model.declare(units)
                self._operate(key, _ALLOW_TEARDOWN)

    def _promote(self, position: int) -> None:
        commit, model = self._main[position], self._systems["prod"].model
        is_rollback = position < self._released
        # nyl requires the revision for a rollback, and for the promotion after it.
        options = ("--revision", commit.id, *REASON) if is_rollback or self._is_rolled_back else ()
        outcome = self.system.nyl("promote", "release", *options)
        if outcome.code != 0:
            codes = ", ".join(each["code"] for each in outcome.report["diagnostics"])
            raise ViolationError("stuck", f"a tested commit was not promoted: {codes}")
        if outcome.report["details"]["record"]["sourceCommit"] != commit.id:
            raise ViolationError("stuck", "a tested commit was not promoted: nyl chose another one")
        if is_rollback:
            model.roll_back(self._units("prod", commit.source))
            model.retain(self._units("prod", self._main[-1].source))
        for each in self._main[self._released + 1 : position + 1]:
            model.promote(self._units("prod", each.source))
        self._released = position
        self._is_rolled_back = is_rollback

    # The operator

    def _operate(self, key: str, options: tuple[str, ...]) -> Outcome:
        """Reconcile and take the usual steps in between, until only teardowns that must wait remain."""
        operator = Operator(self._systems[key], self._is_routine)
        for _ in range(MAX_RUNS):
            outcome = self._reconcile(key, options)
            if outcome.code == 0:
                return outcome
            if operator.run_skipped(outcome):
                continue
            if self._rightly_waits(key, outcome, options):
                # Someone has to look at the failed job, so a release that exits 0 here needs one command less.
                self.system.nyl("status", "-e", self._name(key))
                return outcome
            if not (operator.recover_all(outcome) or outcome.has_run_scripts or operator.decide_teardown(outcome)):
                break
        waiting = [f"{name} is {result}" for (_, name), result in outcome.results.items() if result not in _SETTLED]
        raise ViolationError("stuck", f"no step of an operator leads to exit code 0 in {key}: {', '.join(waiting)}")

    def _rightly_waits(self, key: str, outcome: Outcome, options: tuple[str, ...]) -> bool:
        """Whether all remaining work is teardowns that the run did not allow, or of resources that are still needed."""
        model = self._systems[key].model
        waiting = [unit for unit, result in outcome.results.items() if result not in _SETTLED]
        if not waiting or waiting != outcome.units("pending-teardown"):
            return False
        if "--allow-teardown" not in options:
            return True
        return all(model.is_needed(model.declarations[name].resource) for _, name in waiting)

    def _reconcile(self, key: str, options: tuple[str, ...], fault: str = "", target: str = "") -> Outcome:
        system = self._systems[key]
        outcome = system.nyl(
            "reconcile", "-e", self._name(key), "--concurrency=1", *options, fault=fault, target=target
        )
        self._exit_codes[key] = outcome.code
        # A released unit returns as a new one, so no failure is left to recover.
        for _, name in outcome.units("released"):
            system.model.recover(name)
        if self._is_routine and outcome.mentions("NYL-UNIT-MOVED"):
            raise ViolationError("blocked", "a routine change was treated as a move")
        if outcome.code == 0 or self._rightly_waits(key, outcome, options):
            system.model.check_deployed()
        return outcome

    def _name(self, key: str) -> str:
        return self._shared_name if key == "shared" else key
