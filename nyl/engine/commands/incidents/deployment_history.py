"""Find the run that a rollback returns to, in an environment's history.

Suppose that `web` depends on `db`, and that three commits were deployed:

    v1    db executed    web executed    cdn executed
    v2    db executed    web executed    cdn awaiting-approval
    v3    db executed    web failed      cdn awaiting-approval

The failing unit and its dependencies, here `web` and `db`, are the *suspects*. A run is *complete* if it left them
deployed and no unit failed. `last_complete` therefore returns v2, and `target` describes it for the rollback.
`unfinished_rollback` recognizes a rollback that has already run, but left units waiting. The other public methods
provide details for the advice, such as the commit that failed and the units that have started since.

A failed run writes receipts too, so the search reads the summary in each transition commit's message instead. All
versions of nyl write it, with an entry such as `{"result": "failed"}` for each unit. The commits are read newest first,
and only as far back as necessary.

A run with --unit lists only the units that it selected. If v2 was deployed with `--unit db` and then with `--unit web`,
the two runs are therefore read together, as a *series*. A series ends at another source commit or a promotion.

The state has two refs, and a run writes one commit, a `Revision`, to each ref that it changes:

* The *desired* ref has the promotions, the units' specs and execution keys, and the environment's *record* with its
  source commit and ownership set. A `RecordedRun` is a run's commit on this ref.
* The *observed* ref has the receipts, conditions and attestations, here also called *tests*.

A message's Git trailers `READ_DESIRED` and `READ_OBSERVED` are the commits of these refs that the run started from.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from itertools import islice, takewhile
from typing import Any

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.engine.model.results import Deployment, Result
from nyl.engine.prepare.states.timeline import Revision
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit
from nyl.engine.rules.promotions.versions import Version
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.engine.rules.rollbacks.pauses import Ancestry, is_rolled_back
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget
from nyl.engine.rules.rollbacks.undone_versions import may_have_undone_version
from nyl.engine.rules.runs import deployment
from nyl.engine.rules.runs.deployment import Results
from nyl.state.model.attestations import AttestationResult
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    OPERATION,
    READ_DESIRED,
    READ_OBSERVED,
    RUN_ID,
    SOURCE_COMMIT,
    parse_transition,
    unit_results,
)
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord, ObservedUnit, Pause
from nyl.state.model.former_names import environment_names
from nyl.state.model.promotions import PromotionRecord
from nyl.state.storage import codec

_SEARCHED_COMMITS = 500
"""Without a limit, an environment that has no complete run would read its whole history for every status."""

PastResults = Callable[[str, str], Mapping[str, Result]]
"""Given a desired and an observed commit of nyl's state, returns each unit's status then, as a run's result.

It is needed for the units that --unit left out of a run. One that had work left to do gets the result BLOCKED.
"""

Records = Mapping[str, PromotionRecord]
"""The latest promotion of each PromotionPath, by the path's name."""


class RecordedRun(Struct, frozen=True):
    """A run's commit on the desired ref, with its record."""

    revision: Revision
    record: EnvironmentRecord
    observed_commit: str
    """The observed commit that the next run started from.

    Suppose that this run leaves `web` uncertain, and a person then runs `nyl recover --accept`. This commit has the new
    receipt of `web`. The commit that the run itself wrote, `_observed_commit_at_end`, does not.
    """

    @property
    def source_commit(self) -> str:
        """The commit that the run deployed."""
        return self.record.source_commit

    @property
    def pause(self) -> Pause | None:
        """The pause that the run left in effect."""
        # A run with --source records an `override`, which contains the pause. An earlier version of nyl keeps the
        # override when it deploys another commit, so ignore an override that was recorded for a different commit.
        override = self.record.override
        return override.pause if override and override.source_commit == self.source_commit else None


class DeploymentHistory:
    """An environment's recorded runs. Reading them deepens a shallow clone, and can raise NylError.

    `with_renamed_path` adds the record of a renamed PromotionPath under its present name.
    """

    def __init__(
        self,
        states: SettledVersions,
        past_results: PastResults,
        ancestry: Ancestry,
        with_renamed_path: Callable[[Records], Records] = dict,
    ) -> None:
        self._with_renamed_path = with_renamed_path
        self._ancestry = ancestry
        self._states = states
        self._past_results = past_results
        self._snapshot = states.snapshot
        self._environment_names = environment_names(states.snapshot.record)
        self._messages: dict[str, str] = {}
        self._unselected_by_commit: dict[str, Results] = {}

    def attempted_commit(self) -> str | None:
        """Return the source commit of the last run."""
        # If a unit fails before it starts, the run changes only the observed ref, and the record lacks its commit.
        # So first search the observed commits that were written after the newest desired commit.
        for revision in self._of_environment(self._states.observed):
            if revision.trailers.get(READ_DESIRED) != self._snapshot.desired_commit:
                break
            if _is_run(revision):
                return revision.trailers[SOURCE_COMMIT]
        record = self._snapshot.environment_record
        return record.source_commit if record else None

    def fits_search_limit(self) -> bool:
        """Return whether the desired ref is short enough for a search to reach its first commit."""
        if self._snapshot.environment_record is None:
            return True
        return next(islice(self._states.desired, _SEARCHED_COMMITS, None), None) is None

    def last_complete(self, suspects: Set[str], pause: Pause | None) -> RecordedRun | None:
        """Return the newest complete run, skipping the commits that a rollback has removed.

        A unit that is not a suspect may have waited in that run, as `cdn` did in v2. Otherwise, one pending approval
        would make the rollback undo good deployments. `pause` is the current one, which the history may not record yet.
        """
        # Each pause identifies the commits that its rollback removed.
        pauses = {pause.run: pause} if pause else {}
        for run in self.runs():
            if run.pause is not None:
                pauses[run.pause.run] = run.pause
            was_rolled_back = any(is_rolled_back(run.source_commit, each, self._ancestry) for each in pauses.values())
            if not was_rolled_back and self.is_complete(run, suspects):
                return run
        return None

    def unfinished_rollback(self) -> RecordedRun | None:
        """If the latest run is a rollback that left units waiting, return the earlier run that it restores.

        For example, v1 succeeds, v2 fails, and v1 runs again, but `db` awaits approval. The result is the first run.
        """
        runs = self.runs()
        latest = next(runs, None)
        if latest is None:
            return None
        waiting = deployment.waiting_units(self._series_results(latest))
        if not waiting:
            return None
        # A pause does not prove a rollback: a run that deploys only some units of the removed commit keeps the pause.
        if latest.pause is not None and is_rolled_back(latest.source_commit, latest.pause, self._ancestry):
            return None
        series = {revision.commit for revision in self._series(latest)}
        earlier_runs = (run for run in runs if run.revision.commit not in series)
        return self._restored_run(latest, waiting, earlier_runs)

    def _restored_run(
        self, latest: RecordedRun, waiting: Set[str], earlier_runs: Iterable[RecordedRun]
    ) -> RecordedRun | None:
        """Return the earlier run that `latest` rolls back to, or None. `waiting` are the units that it left waiting.

        After a rollback with --source, `latest` has a pause. A rollback by promotion stores none in the record, so it
        is recognized by a failure between the two runs. If `latest` is v1 without a pause, the earlier runs give:

            v1 succeeded, v2 failed                  the run of v1, unless all of `waiting` waited there too
            v1 succeeded, v2 failed, v3 succeeded    None, because v3 has fixed the failure
        """
        is_paused = latest.pause is not None
        has_failure_between = False
        for run in earlier_runs:
            results = self._series_results(run)
            if deployment.has_failure(results):
                has_failure_between = True
                continue
            undeployed_by_run = {
                unit for unit in waiting if unit in results and not deployment.is_deployed(results[unit])
            }
            if run.source_commit == latest.source_commit:
                is_rollback = is_paused or has_failure_between
                units_to_restore = waiting - undeployed_by_run
                return run if is_rollback and units_to_restore else None
            if not is_paused and not undeployed_by_run:
                # This run is like v3 above: it is of another commit, and left none of `waiting` undeployed.
                return None
        return None

    def failed_commit(self, since: RecordedRun) -> str | None:
        """Return the source commit of the newest failure after `since`, preferring commits other than `since`'s own."""
        failed = (each for each in self._runs_after(since) if deployment.has_failure(self._results(each)))
        commits = [each.trailers[SOURCE_COMMIT] for each in failed]
        other_commits = [commit for commit in commits if commit != since.source_commit]
        return next(iter(other_commits or commits), None)

    def started_after(self, run: RecordedRun) -> set[str]:
        """Return the units in a run's ownership set that later runs have started."""
        later = (entry for each in self._runs_after(run) for entry in self._results(each).items())
        return {unit for unit, entry in later if deployment.has_started(entry) and unit in run.record.ownership}

    def later_commits(self, run: RecordedRun) -> set[str]:
        """Return the other source commits that were deployed after a run."""
        return {each.trailers[SOURCE_COMMIT] for each in self._runs_after(run)} - {run.source_commit}

    def target(self, run: RecordedRun, units: Set[str]) -> RollbackTarget:
        """Describe a run as the target of a rollback. If the rollback needs --unit, it also selects `units`."""
        promote_commits = (each for each in self._commits_after(run) if each.trailers.get(OPERATION) == "promote")
        promotions = [each for revision in promote_commits for each in self._promotions_at(revision).values()]
        return RollbackTarget(
            deployment=Deployment(run.source_commit, run.revision.at),
            units=frozenset(run.record.ownership),
            promotions=self._target_promotions(run),
            later_promotions=tuple(promotions),
            is_worktree="worktreeSource" in parse_transition(self._message(run.revision)).summary,
            only=self._unit_option_values(run, units),
        )

    def promotions(self, run: RecordedRun) -> Records:
        """Return the latest promotion of each PromotionPath at the time of a run."""
        return self._promotions_at(run.revision)

    def _target_promotions(self, run: RecordedRun) -> Records:
        """Return a run's promotions, without a renamed path that a rollback to the run would not promote through.

        A reconcile fails until the new name has a record, so such a rollback, as from a hotfix, must use --source.
        """
        stored = self._snapshot.promotions
        renamed = {
            path: Version.of(each) for path, each in self._with_renamed_path(stored).items() if path not in stored
        }
        return {path: each for path, each in self.promotions(run).items() if Version.of(each) != renamed.get(path)}

    def _promotions_at(self, revision: Revision) -> Records:
        return self._with_renamed_path(self._states.promotions_at(revision))

    def execution_keys(self, run: RecordedRun) -> dict[str, str]:
        """Return the execution key of each unit that had one after a run."""
        documents = {unit: self._desired(unit, run.revision) for unit in run.record.ownership}
        return {unit: each.execution_key for unit, each in documents.items() if each and each.execution_key}

    def deployed_document(self, unit: str, run: RecordedRun) -> DesiredUnit | None:
        """Return a unit's document after a run, if that version was deployed successfully."""
        desired = self._desired(unit, run.revision)
        return desired if desired and self._has_matching_receipt(desired, run.observed_commit) else None

    def finished_at(self, unit: str, run: RecordedRun) -> Instant:
        """Return when a unit deployed its `deployed_document`, which may have been long before the run."""
        observed = self._observed(unit, run.observed_commit)
        receipt = observed.receipt if observed else None
        assert receipt is not None
        return receipt.finished_at

    def restored_units(self, run: RecordedRun) -> list[str]:
        """Return the units that were rolled back with --unit at the time of a run."""
        return [unit for unit in run.record.ownership if is_rolled_back_unit(self._desired(unit, run.revision))]

    def resumed_units(self, run: RecordedRun) -> list[str]:
        """Return the units that are no longer held, and that the run's commit may return to a rolled-back version."""
        later_runs = list(self._runs_after(run))
        recent_commits = {each.commit for each in (run.revision, *later_runs)}
        waiting = deployment.waiting_units({**self._series_results(run), **self._unselected_results(run)})

        def would_break(unit: str) -> bool:
            present = self._snapshot.desired.get(unit)
            past = self._desired(unit, run.revision)
            if past is None or (present is not None and present.hold is not None):
                return False
            return may_have_undone_version(
                past,
                present.execution_key if present else None,
                was_waiting=unit in waiting,
                earlier=(self._desired(unit, each) for each in self._runs_before(run)),
                later=(self._desired(unit, each) for each in later_runs),
                recent_commits=recent_commits,
            )

        return list(filter(would_break, run.record.ownership))

    def executed_without_failure(self, run: RecordedRun) -> bool:
        """Return whether a run executed units, and none failed."""
        results = self._results(run.revision)
        return any(map(deployment.has_started, results.values())) and not deployment.has_failure(results)

    def last_run_had_unchanged_inputs(self) -> bool:
        """Return whether the last units to run had unchanged inputs, as after a rotated secret or drift.

        Such a run may write only the observed ref, so `runs` may not list it.
        """
        latest = next(self.runs(), None)
        # Compare each unit's desired key with the receipt that it had before it ran. Comparing the receipts from
        # before and after would miss changed inputs, because a unit that failed keeps its old receipt.
        keys = self.execution_keys(latest) if latest else {}
        for revision in filter(_is_run, self._of_environment(self._states.observed)):
            started = [unit for unit, entry in self._results(revision).items() if deployment.has_started(entry)]
            if started:
                before = revision.trailers.get(READ_OBSERVED, "")
                return all(unit in keys and keys[unit] == self._receipt_key(unit, before) for unit in started)
        return False

    def secret_versions(self, run: RecordedRun) -> dict[str, Mapping[str, str]]:
        """Return the versions of each unit's secrets, as a run left them."""
        commit = self._observed_commit_at_end(run)
        documents = {unit: self._observed(unit, commit) for unit in run.record.ownership}
        return {unit: each.receipt.secret_versions for unit, each in documents.items() if each and each.receipt}

    def runs(self) -> Iterator[RecordedRun]:
        """Yield the runs that wrote the desired ref, newest first."""
        if self._snapshot.environment_record is None:
            return
        # Each run gets the observed commit that its successor started from. The newest run gets the current one.
        observed_commit = self._snapshot.observed_commit
        for revision in filter(_is_run, self._of_environment(self._states.desired)):
            record = self._states.reader.read(codec.ENVIRONMENT_RECORD, revision, revision.paths.environment)
            # On a shared ref, the commit may belong to another project with the same environment name.
            if record is not None and record.source_commit == revision.trailers[SOURCE_COMMIT]:
                yield RecordedRun(revision, record, observed_commit)
            observed_commit = revision.trailers.get(READ_OBSERVED, "")

    def is_complete(self, run: RecordedRun, suspects: Set[str]) -> bool:
        """Return whether a run had no failure and left the `suspects` deployed, or all units if there are none."""

        def all_complete(results: Results) -> bool:
            return all(self._allows_complete_run(unit, entry, run, suspects) for unit, entry in results.items())

        # The unselected units come last, because finding their status may have to render the commit.
        return all_complete(self._series_results(run)) and all_complete(self._unselected_results(run))

    def _unit_option_values(self, run: RecordedRun, units: Set[str]) -> tuple[str, ...]:
        """Return the values for --unit of a rollback to `run`, or an empty tuple if it can reconcile all units."""
        latest = next(self.runs())
        # Suppose that the latest run already rolled back to this commit with `--unit web`. Continue with `web`, plus
        # `units`. The pause of such a rollback has no `current_commit`.
        is_partial_rollback = latest.pause is not None and latest.pause.current_commit is None
        if is_partial_rollback and latest.source_commit == run.source_commit:
            selected_so_far = {*units, *self._series_results(latest)}
            return tuple(sorted(selected_so_far.intersection(run.record.ownership)))
        # Suppose that `cdn` has a change that --unit left out of `run` and of every later run. A full reconcile would
        # deploy that change for the first time, so restore only the units that were selected after `run`.
        selected_since = {*units, *(unit for later in self._runs_after(run) for unit in self._results(later))}
        left_out_with_changes = deployment.waiting_units(self._unselected_results(run)) - selected_since
        if left_out_with_changes:
            return tuple(sorted(selected_since.intersection(run.record.ownership)))
        return ()

    def _allows_complete_run(self, unit: str, entry: Mapping[str, Any], run: RecordedRun, suspects: Set[str]) -> bool:
        """Return whether a unit's `entry` in a run's summary is good enough for the run to be complete."""
        if deployment.has_failed(entry):
            return self._has_recovered(unit, run)
        if deployment.has_failed_test(entry):
            if not self._tests_passed_later(unit, run):
                return False
            # The tests have passed since. Drop them from the entry, or `is_deployed` would count them as failed.
            entry = {"result": entry.get("result")}
        if deployment.was_held(entry) and unit in suspects:
            # The run's commit may already have the change that fails now, hidden by the hold. A rollback would run it.
            return self._was_current_while_held(unit, run)
        may_wait = bool(suspects) and unit not in suspects
        return deployment.is_deployed(entry) or may_wait

    def _series_results(self, run: RecordedRun) -> Results:
        """Return each unit's newest entry in a run's series. Units that the series never selected are omitted."""
        missing = set(run.record.ownership)
        results: dict[str, Mapping[str, Any]] = {}
        for earlier in self._series(run):
            results |= {unit: entry for unit, entry in self._results(earlier).items() if unit in missing}
            missing -= results.keys()
            if not missing:
                break
        return results

    def _unselected_results(self, run: RecordedRun) -> Results:
        """Build an entry for each unit that the run's series never selected, from the unit's status at that time."""
        commit = run.revision.commit
        if commit not in self._unselected_by_commit:
            units = set(run.record.ownership) - self._series_results(run).keys()
            past = self._past_results(commit, self._observed_commit_at_end(run)) if units else {}
            self._unselected_by_commit[commit] = {unit: {"result": past.get(unit, Result.BLOCKED)} for unit in units}
        return self._unselected_by_commit[commit]

    def _observed_commit_at_end(self, run: RecordedRun) -> str:
        """Return the observed commit that a run wrote, or else the one that it read."""
        trailers = run.revision.trailers
        start_commit = trailers.get(READ_OBSERVED, "")
        for revision in islice(self._states.observed, _SEARCHED_COMMITS):
            if revision.commit == start_commit or revision.trailers.get(RUN_ID) == trailers.get(RUN_ID):
                return revision.commit
        return start_commit

    def _series(self, run: RecordedRun) -> Iterator[Revision]:
        """Yield the desired commits of a run's series, newest first."""
        for revision in self._of_environment(self._states.desired):
            # Positions count from the tip, so this skips the commits that are newer than the run.
            if revision.position < run.revision.position:
                continue
            if revision.trailers.get(OPERATION) == "promote":
                return
            if not _is_run(revision):
                continue
            if revision.trailers[SOURCE_COMMIT] != run.source_commit:
                return
            yield revision

    def _commits_after(self, run: RecordedRun) -> Iterator[Revision]:
        """Yield the desired commits that are newer than a run, newest first."""
        return takewhile(lambda each: each.position < run.revision.position, self._of_environment(self._states.desired))

    def _runs_after(self, run: RecordedRun) -> Iterator[Revision]:
        return filter(_is_run, self._commits_after(run))

    def _runs_before(self, run: RecordedRun) -> Iterator[Revision]:
        runs = filter(_is_run, self._of_environment(self._states.desired))
        return (each for each in runs if each.position > run.revision.position)

    def _has_recovered(self, unit: str, run: RecordedRun) -> bool:
        """Return whether a unit that failed in `run` got its receipt before the next run, as by `recover --accept`."""
        desired = self._desired(unit, run.revision)
        # If the unit failed before it started, `desired` is from an older commit, and the old receipt would match.
        if desired is None or desired.source_commit != run.source_commit:
            return False
        return self._has_matching_receipt(desired, run.observed_commit)

    def _tests_passed_later(self, unit: str, run: RecordedRun) -> bool:
        """Return whether a unit's tests all passed before the next run. Only the observed ref records such a pass."""
        revision = self._observed_revision(run.observed_commit)
        if revision is None:
            return False
        tests = self._states.reader.read(codec.ATTESTATIONS, revision, revision.paths.attestations(unit))
        return tests is not None and all(each.result is AttestationResult.PASS for each in tests.results.values())

    def _was_current_while_held(self, unit: str, run: RecordedRun) -> bool:
        """Return whether a held unit had succeeded and had no change waiting."""
        desired = self._desired(unit, run.revision)
        if desired is None or (desired.hold is not None and desired.hold.pending is not None):
            return False
        return self._has_matching_receipt(desired, run.observed_commit)

    def _desired(self, unit: str, revision: Revision) -> DesiredUnit | None:
        return self._states.reader.read(codec.DESIRED_UNIT, revision, revision.paths.desired(unit))

    def _observed_revision(self, commit: str) -> Revision | None:
        revisions = islice(self._states.observed, _SEARCHED_COMMITS)
        return next((each for each in revisions if each.commit == commit), None)

    def _observed(self, unit: str, commit: str) -> ObservedUnit | None:
        revision = self._observed_revision(commit)
        return None if revision is None else self._states.reader.observed(revision, unit)

    def _receipt_key(self, unit: str, observed_commit: str) -> str | None:
        observed = self._observed(unit, observed_commit)
        return observed.receipt.execution_key if observed and observed.receipt else None

    def _has_matching_receipt(self, desired: DesiredUnit, observed_commit: str) -> bool:
        """Return whether a unit had a receipt for its desired key, and had neither failed nor started again since."""
        observed = self._observed(desired.unit.name, observed_commit)
        if observed is None or observed.receipt is None or observed.condition is not None:
            return False
        return observed.receipt.execution_key == desired.execution_key and not has_attempt(desired, observed)

    def _results(self, revision: Revision) -> Results:
        return unit_results(self._message(revision))

    def _message(self, revision: Revision) -> str:
        if revision.commit not in self._messages:
            self._messages[revision.commit] = self._states.reader.access.message(revision.commit)
        return self._messages[revision.commit]

    def _of_environment(self, revisions: Iterable[Revision]) -> Iterator[Revision]:
        """Skip the commits of other environments that share the ref."""
        searched = islice(revisions, _SEARCHED_COMMITS)
        return (revision for revision in searched if revision.trailers.get(ENVIRONMENT) in self._environment_names)


def _is_run(revision: Revision) -> bool:
    """Return whether a commit records a reconcile, or the import of a dead run."""
    return revision.trailers.get(OPERATION) in ("reconcile", "recover") and SOURCE_COMMIT in revision.trailers
