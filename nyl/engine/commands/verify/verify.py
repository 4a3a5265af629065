"""`nyl verify`: check deployed units for drift, and record new findings in the state.

For example, someone resizes the database `db` manually. That difference takes three forms in turn:

1. A *check* is the call of the driver of `db`, with its outcome.
2. The *finding* is the `verdict` in the unit's report: `drifted`, rather than `clean`, `unverified` or `error`.
3. An *observation* stores the finding in the state, so that the next reconcile knows that `db` needs a repair.

`verify` runs `_Verifier.report` for each environment, which has three steps:

* `_check_units` runs the checks, without the lease.
* `_write` takes the lease and stores the findings, if they differ from the stored ones.
* `_diagnostics` collects the warnings and errors. `reports.py` words most of them.

A `Job` is a generator that waits for its checks with `yield from`, so that other environments can proceed meanwhile.
"""

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.process.workers import Job
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.verify import reports as verify_reports
from nyl.engine.commands.verify.reports import DriftedUnit
from nyl.engine.commands.verify.results import (
    NOT_DEPLOYED,
    ReceiptVerification,
    changed_attestations,
    changed_observations,
    discard_outdated_results,
    to_observations,
    unconfirmed_drift,
    verify_headline,
    verify_summary,
    why_unverified,
    with_recorded_health_checks,
)
from nyl.engine.execution.drivers.executor import UnitExecutor, open_executor
from nyl.engine.model.requests import SourceChoice, VerifyRequest
from nyl.engine.model.results import AttestationReport, EnvironmentReport, Finding, Report, ReportKind, UnitReport
from nyl.engine.model.selectors import check_unit_names, units_by_environment
from nyl.engine.prepare.environments.checkout_upgrade import checkout_warning, checkouts_before_upgrade
from nyl.engine.prepare.environments.invocation import Invocation, open_invocation
from nyl.engine.prepare.history.recorded_units import RecordedUnit, RecordedUnits
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.dead_runs import read_state_or_wait_for_import
from nyl.engine.prepare.states.states import ledger_of
from nyl.engine.prepare.units.units import recovery_policy
from nyl.engine.rules.advice.attestations import failed_attestations
from nyl.engine.rules.advice.repeat_commands import redeploy_command
from nyl.engine.rules.executions.drift import drift_repair_of
from nyl.engine.rules.executions.exec_repairs import effective_policy, repair_of
from nyl.engine.rules.promotions.attestation_status import environment_attestation_reports, unit_attestation_reports
from nyl.engine.rules.promotions.attestations import upstream_runs
from nyl.engine.rules.rollbacks.kept_versions import keeping_version, kept_hotfix
from nyl.engine.run.commit_messages import RunDescription, trailers
from nyl.engine.run.transaction import Transaction, decide_and_write
from nyl.project.config import SecretsProviderKind
from nyl.project.resources import DriftRepair
from nyl.state.leasing.session import Session
from nyl.state.model.attestations import declared_names
from nyl.state.model.documents import ObservedUnit
from nyl.state.model.receipt_versions import may_have_lacked_attributes
from nyl.state.model.snapshot import Landed, StateSnapshot, Transition
from nyl.units.admission import WITHHELD_VARIABLES, missing_credentials, secret_keys
from nyl.units.driver import Capability, ReceiptFacts, RecoveryPolicy
from nyl.units.outcomes import Failed, FailureCategory, Verified, VerifyOutcome

_OPERATION = "verify"


class _Results(Struct, frozen=True):
    units: tuple[UnitReport, ...]
    checks: tuple[ReceiptVerification, ...]
    """One entry for each unit whose driver was called, with the verified receipt and the driver's result."""
    recorded: Mapping[str, RecordedUnit]
    """The deployed spec, driver and files of each checked unit."""
    diagnostics: tuple[Diagnostic, ...]
    attestations: tuple[AttestationReport, ...] = ()
    """The environment's attestations."""
    unconfirmed_drift: Mapping[str, str] = {}
    """The recorded drift of the units that could not be checked."""

    def with_state(self, snapshot: StateSnapshot) -> _Results:
        """Fill in `attestations` and `unconfirmed_drift`, as they will be once the checks are recorded in `snapshot`.

        Each unit's report gets its attestations too. A unit that could not be checked also gets the health checks that
        failed in an earlier verification.
        """
        after = _state_after(self.checks, snapshot)
        unit_reports = (with_recorded_health_checks(unit_report, snapshot) for unit_report in self.units)
        units = tuple(
            replace(unit_report, attestations=unit_attestation_reports(after, unit_report.unit))
            for unit_report in unit_reports
        )
        drift = unconfirmed_drift(units, snapshot)
        return replace(self, units=units, attestations=environment_attestation_reports(after), unconfirmed_drift=drift)


def verify(workspace: Workspace, request: VerifyRequest) -> Report:
    """Verify the selected environments in parallel, each after its producers, even if one fails.

    Raises errors that concern the whole invocation, such as NYL-COMMIT-IDENTITY-MISSING.
    """
    identity = commit_identity(workspace, request.author)
    invocation = open_invocation(workspace, request.selection, SourceChoice(), concurrency=request.concurrency)
    named = units_by_environment(request.units, invocation.order)

    def section(name: str) -> Job[EnvironmentReport]:
        declared = workspace.worktree.environments[name]
        rendered = invocation.rendered.get(name)
        repair = drift_repair_of(rendered.environment if rendered else declared)
        try:
            store = invocation.states.store(declared)
            transaction = Transaction(workspace, store, _OPERATION, identity, request.wait_lease)
            verifier = _Verifier(invocation, transaction, repair, only=named[name] if named else None)
            return (yield from verifier.report())
        except NylError as error:
            return EnvironmentReport.failed(name, error)

    with closing(invocation.sources):
        return Report(ReportKind.VERIFY, invocation.interleave({name: section(name) for name in invocation.order}))


class _Verifier:
    """Verifies one environment. `repair` is its `driftRepair` setting, and `only` has the names from --unit, if any."""

    def __init__(
        self, invocation: Invocation, transaction: Transaction, repair: DriftRepair, only: frozenset[str] | None
    ) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._transaction = transaction
        self._store = transaction.store
        self._name = self._store.refs.environment
        self._run = transaction.run
        self._drift_repair = repair
        self._only = only
        rendered = invocation.rendered.get(self._name)
        planned_commit = rendered.source.commit if rendered else None
        repository = self._store.access.repository
        self._recorded_units = RecordedUnits(self._workspace, self._name, repository, planned_commit=planned_commit)

    def report(self) -> Job[EnvironmentReport]:
        """Run the drivers' checks and write new findings. If cancelled, raise NYL-RUN-CANCELLED without writing."""
        # Findings cannot be recorded while a dead run awaits its import.
        take_lease = partial(self._transaction.take, progress=None)
        snapshot = read_state_or_wait_for_import(self._store, self._workspace.clock.now(), take_lease)
        results = yield from self._check_units(snapshot)
        results = results.with_state(snapshot)
        if self._workspace.cancelled():
            raise _cancelled(self._name)
        write_errors: tuple[Diagnostic, ...] = ()
        pushed_commits = Landed(desired=None, observed=None)
        if self._has_new_findings(results, snapshot):
            try:
                pushed_commits, results = self._write(results)
            except NylError as error:
                write_errors = error.about(environment=self._name).diagnostics
        environment = self._workspace.worktree.environments[self._name]
        problems = (*results.diagnostics, *self._diagnostics(results, snapshot), *write_errors)
        # If --source chose the deployed commit, as for a rollback or a hotfix, the suggested commands must keep it.
        diagnostics = (keeping_version(each, environment, snapshot.override, snapshot.desired) for each in problems)
        written: frozenset[str] = frozenset({"observed"} if pushed_commits.observed else ())
        report = EnvironmentReport(
            self._name,
            results.units,
            run=self._run,
            source=_deployed_commit(snapshot) or None,
            desired=snapshot.desired_commit,
            observed=pushed_commits.observed or snapshot.observed_commit,
            written=written,
            diagnostics=tuple(diagnostics),
            exit_hints=(Exit.FAILED,) if results.unconfirmed_drift else (),
            attestations=results.attestations,
            redeploy=redeploy_command(environment, snapshot),
            hotfix=kept_hotfix(environment, snapshot.override),
        )
        return report if snapshot.pause is None else verify_reports.with_pause(report, environment, snapshot.pause)

    def _check_units(self, snapshot: StateSnapshot) -> Job[_Results]:
        """Select the units that can be verified, load their drivers and files, and check them."""
        reports = self._undeployed(snapshot)
        verifiable = []
        for name, document in sorted(snapshot.desired.items()):
            if self._only is not None and name not in self._only:
                continue
            driver = self._workspace.recorded_driver(document.unit)
            # Include a unit whose driver is missing, so that reading it reports the error.
            can_verify = driver is None or Capability.VERIFY in driver.capabilities(document.resolved_spec)
            reason = why_unverified(document, snapshot.observed.get(name), can_verify=can_verify)
            if reason is None:
                verifiable.append(document)
            else:
                reports[name] = UnitReport(name, document.unit.kind, Finding.UNVERIFIED, detail=reason)

        units_or_errors = self._recorded_units.read(verifiable)
        load_errors = {name: error for name, error in units_or_errors.items() if isinstance(error, NylError)}
        loaded = {name: unit for name, unit in units_or_errors.items() if isinstance(unit, RecordedUnit)}
        for name, error in load_errors.items():
            document = snapshot.desired[name]
            reports[name] = UnitReport(name, document.unit.kind, Finding.ERROR, detail=error.diagnostic.message)

        checks, warnings = yield from self._call_drivers(loaded, snapshot)
        reports |= {check.unit: check.report for check in checks}
        unit_reports = tuple(reports[name] for name in sorted(reports))
        errors = tuple(diagnostic for error in load_errors.values() for diagnostic in error.diagnostics)
        return _Results(unit_reports, checks, recorded=loaded, diagnostics=(*warnings, *errors))

    def _undeployed(self, snapshot: StateSnapshot) -> dict[str, UnitReport]:
        """Report the named units that are declared but have no state. Raises NYL-UNIT-UNKNOWN for other names."""
        rendered = self._invocation.rendered.get(self._name)
        declared = rendered.rendering.units if rendered else {}
        named = self._only or frozenset()
        check_unit_names(self._name, named, {*snapshot.desired, *declared})
        return {
            name: UnitReport(name, declared[name].kind, Finding.UNVERIFIED, detail=NOT_DEPLOYED)
            for name in named.difference(snapshot.desired)
        }

    def _call_drivers(
        self, units: Mapping[str, RecordedUnit], snapshot: StateSnapshot
    ) -> Job[tuple[tuple[ReceiptVerification, ...], tuple[Diagnostic, ...]]]:
        """Check the units in parallel, and pair each outcome with its receipt. Also return the executor's warnings."""
        if not units:
            return (), ()
        ledger = ledger_of(self._store, snapshot)
        receipts = {name: ledger.facts_of(name) for name in units}
        with open_executor(self._invocation, self._recorded_units) as executor:
            outcomes = yield from _verify_each(executor, units, receipts)
            # nyl 0.2.0 and earlier checked out some files differently, which can now look like drift. An upgrade must
            # not cause a repair, so check such a unit again with its old files.
            units_with_old_files = _drifted_with_old_checkouts(units, outcomes, snapshot)
            executor_ignoring_warnings = replace(executor, warnings=[])
            outcomes_with_old_files = yield from _verify_each(
                executor_ignoring_warnings, units_with_old_files, receipts
            )
        for name, outcome in outcomes_with_old_files.items():
            if isinstance(outcome, Verified) and not outcome.drifted:  # Only the new checkout caused the drift.
                outcomes[name] = outcome
                executor.warnings.append(checkout_warning(self._name, name, "The unit's next plan has changes"))

        now = self._workspace.clock.now()
        checks = []
        for name, outcome in outcomes.items():
            receipt = snapshot.observed[name].receipt
            assert receipt is not None
            document = units[name].document
            # A pass becomes outdated when the unit or a dependency runs again, so note the last run of each.
            upstream = upstream_runs(snapshot, name) if declared_names(document.spec) else {}
            is_withheld = self._needs_withheld_credentials(units[name], outcome)
            checks.append(ReceiptVerification(document, receipt, outcome, now, upstream, is_withheld))
        return tuple(checks), tuple(executor.warnings)

    def _needs_withheld_credentials(self, recorded: RecordedUnit, outcome: VerifyOutcome) -> bool:
        """Return whether a check failed for lack of credentials that CI deliberately does not pass to this job.

        The GitHub Action lists those variables in `WITHHELD_VARIABLES`. Return False if any other variable is missing.
        """
        environ = self._workspace.environ
        unit = recorded.unit
        lacks_credentials = isinstance(outcome, Failed) and outcome.category is FailureCategory.CREDENTIALS
        if not lacks_credentials or not environ.get(WITHHELD_VARIABLES):
            return False
        spec = unit.rendered.spec
        has_env_secrets = self._workspace.config.secrets.provider is SecretsProviderKind.ENV
        keys = secret_keys(unit.driver, spec)
        # `missing_credentials` counts the withheld variables as set.
        missing_but_not_withheld = missing_credentials(spec, environ, keys, has_env_secrets=has_env_secrets)
        return not missing_but_not_withheld

    def _has_new_findings(self, results: _Results, snapshot: StateSnapshot) -> bool:
        return bool(changed_attestations(results.checks, snapshot)) or any(
            changed_observations(to_observations(check, self._run), snapshot.observations.get(check.unit, {}))
            for check in results.checks
        )

    def _write(self, results: _Results) -> tuple[Landed, _Results]:
        """Take the lease and write the findings that are still valid. Return the commits and the updated results."""

        def still_valid(snapshot: StateSnapshot) -> _Results:
            units, checks = discard_outdated_results(results.units, results.checks, snapshot)
            return replace(results, units=units, checks=checks).with_state(snapshot)

        with self._transaction.lease("writing the findings") as session:

            def commit(valid: _Results) -> tuple[Landed, _Results]:
                pushed_commits = session.conclude(self._transition(valid, session))
                return pushed_commits, valid

            # If another command changes the state before the push, both steps are repeated with the new state.
            return decide_and_write(session, decide=still_valid, write=commit)

    def _transition(self, results: _Results, session: Session) -> Transition:
        known = session.snapshot.observations
        new = {
            check.unit: changed_observations(to_observations(check, self._run), known.get(check.unit, {}))
            for check in results.checks
        }
        description = RunDescription(
            _OPERATION,
            self._name,
            self._run,
            _deployed_commit(session.snapshot),
            runner_name(self._workspace.environ),
            self._workspace.clock.now(),
        )
        return Transition(
            verify_headline(self._name, results.units),
            verify_summary(results.units),
            trailers(description),
            observations={unit: dict(observations) for unit, observations in new.items() if observations},
            attestations=changed_attestations(results.checks, session.snapshot),
        )

    def _diagnostics(self, results: _Results, snapshot: StateSnapshot) -> tuple[Diagnostic, ...]:
        diagnostics: list[Diagnostic] = []
        checked = {check.unit for check in results.checks}
        withheld = {check.unit for check in results.checks if check.is_withheld}
        for unit_report in results.units:
            if unit_report.verdict is Finding.DRIFTED:
                observed = snapshot.observed.get(unit_report.unit)
                drifted = self._repair_facts(results.recorded[unit_report.unit], observed, unit_report.detail)
                diagnostics.append(verify_reports.verify_drift_warning(drifted))
            elif unit_report.verdict is Finding.ERROR and unit_report.unit in checked:
                diagnostics.append(verify_reports.verify_failed(self._name, unit_report.unit, unit_report.detail))
            elif unit_report.unit in withheld:
                diagnostics.append(verify_reports.verify_withheld(self._name, unit_report.unit, unit_report.detail))
            if unit_report.unit in results.unconfirmed_drift:
                diagnostics.append(
                    verify_reports.unconfirmed_drift_warning(
                        self._name, unit_report, results.unconfirmed_drift[unit_report.unit]
                    )
                )
            diagnostics += verify_reports.failed_check_warnings(self._name, unit_report)
        attested_now = {(check.unit, name) for check in results.checks for name in check.attestations}
        return (*diagnostics, *failed_attestations(self._name, results.attestations, results.units, attested_now))

    def _repair_facts(self, recorded: RecordedUnit, observed: ObservedUnit | None, detail: str) -> DriftedUnit:
        """Collect what the drift warning needs to explain whether and how a reconcile would repair the unit."""
        return DriftedUnit(
            self._name,
            recorded.document,
            detail,
            safe=recovery_policy(recorded.unit, recorded.document.resolved_spec) is RecoveryPolicy.CONVERGE,
            repair=self._drift_repair,
            policy=effective_policy(recorded.unit.rendered.approval, observed),
            repaired=repair_of(observed) is not None,  # manually, with `nyl exec`
            has_plan=recorded.unit.has_plan,
        )


def _state_after(checks: tuple[ReceiptVerification, ...], snapshot: StateSnapshot) -> StateSnapshot:
    """Return the state as it would be with the checks recorded. It is never written, so it needs no run ID."""
    new_observations = {check.unit: found for check in checks if (found := to_observations(check, run=""))}
    return replace(
        snapshot,
        observations={**snapshot.observations, **new_observations},
        attestations={**snapshot.attestations, **changed_attestations(checks, snapshot)},
    )


def _verify_each(
    executor: UnitExecutor, units: Mapping[str, RecordedUnit], receipts: Mapping[str, ReceiptFacts]
) -> Job[dict[str, VerifyOutcome]]:
    """Run each unit's check in parallel. `in_parallel` passes each task its own copy of the executor."""

    def task(name: str, unit_executor: UnitExecutor) -> Callable[[], VerifyOutcome]:
        return partial(unit_executor.verify, units[name], receipts[name])

    return executor.in_parallel(task, units)


def _drifted_with_old_checkouts(
    units: Mapping[str, RecordedUnit], outcomes: Mapping[str, VerifyOutcome], snapshot: StateSnapshot
) -> dict[str, RecordedUnit]:
    """Return the drifted units that nyl 0.2.0 or earlier deployed, each with the checkout (`place`) that it had then.

    Such a checkout could lack a .gitattributes file, so that its files had other line endings, for example.
    """
    found: dict[str, RecordedUnit] = {}
    for name, outcome in outcomes.items():
        has_drifted = isinstance(outcome, Verified) and outcome.drifted
        if not has_drifted:
            continue
        receipt = snapshot.observed[name].receipt
        if receipt is None or not may_have_lacked_attributes(receipt):
            continue
        if old_checkouts := checkouts_before_upgrade(units[name].place):
            found[name] = replace(units[name], place=old_checkouts)
    return found


def _cancelled(environment: str) -> NylError:
    return NylError(
        Code.RUN_CANCELLED,
        f"The verification of {environment} was cancelled; no findings were recorded.",
        Sentence("run ", command("verify", environment), " again"),
        environment=environment,
    )


def _deployed_commit(snapshot: StateSnapshot) -> str:
    record = snapshot.environment_record
    return record.source_commit if record else ""
