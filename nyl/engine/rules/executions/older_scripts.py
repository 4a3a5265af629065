"""Keep a rollback, a hotfix or --source from running an older version of a script that may be a migration.

Suppose that `grant` has appended versions A and B of a file to a database, and the environment is rolled back. Running
A would repeat it, and the fix would then repeat B. nyl cannot tell such a script from one that deploys something,
unless the script sets `idempotent` or `forwardOnly`. It therefore waits for a person, and keeps the receipt of B, which
its consumers read. `engine/source_commit/older_scripts.py` finds out whether the source's version is older.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import DriverTraits, traits_of
from nyl.engine.rules.executions.read_files import declares_same_inputs
from nyl.engine.rules.keys.execution_key import keyed_spec
from nyl.engine.rules.resources.attempts import has_attempt, last_success
from nyl.state.model.documents import DesiredUnit, InputRecord, ObservedUnit, Receipt
from nyl.units.driver import Driver
lazy from nyl.engine.rules.advice.next_steps import DIGEST, approval_argument

_DECLARATION_ADVICE = (
    "so that later rollbacks do not wait, give a script `idempotent: true` if it is safe to repeat, "
    "`forwardOnly: true` if it is a migration, and otherwise `forwardOnly: false`"
)


def may_be_migration(traits: DriverTraits, spec: Mapping[str, Any]) -> bool:
    """Return whether a unit is a script that does not say whether a rollback may run it."""
    return traits.runs_scripts and not spec.get("idempotent") and "forwardOnly" not in spec


def protected_version(
    spec: Mapping[str, Any], recorded: DesiredUnit | None, observed: ObservedUnit | None
) -> DesiredUnit | None:
    """Return a script's deployed document, if only a person may replace that version with the older `spec`."""
    # After a failure that had effects, the script runs only if a person has allowed that with `nyl recover --retry`.
    if recorded is None or has_attempt(recorded, observed):
        return None
    # A rollback may go to a commit from before the field was added, so both declarations count.
    traits = traits_of(recorded.unit)
    if may_be_migration(traits, spec) and may_be_migration(traits, recorded.spec):
        return last_success(recorded, observed)
    return None


def is_only_rerun(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt, deployed: DesiredUnit
) -> bool:
    """Return whether a script differs from the deployed version only in its dependencies with `rerun: true`."""
    without_dependencies = replace(deployed, resolved_spec={**deployed.resolved_spec, "dependsOn": []})
    return declares_same_inputs(driver, {**spec, "dependsOn": []}, inputs, receipt, without_dependencies)


def may_change(driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, deployed: DesiredUnit) -> bool:
    """Return whether a script can have other inputs once its producers have run. `spec` still has its references."""
    if deployed.inputs.fingerprint or inputs.files != deployed.inputs.files:
        return True
    return keyed_spec(driver, spec, inputs.sources) != keyed_spec(driver, deployed.resolved_spec, inputs.sources)


def older_scripts(rows: Iterable[UnitReport]) -> list[UnitReport]:
    """Return the scripts that wait to run an older version, or that will if their producers change their inputs."""
    return [row for row in rows if row.cause is Cause.OLDER_SCRIPT or row.may_go_back]


def script_names(scripts: Sequence[UnitReport]) -> str:
    """List all of the `older_scripts`, because an approval must not cover one that the person has not seen."""
    names = (row.unit if row.cause is Cause.OLDER_SCRIPT else f"{row.unit} (if its inputs change)" for row in scripts)
    return enumerated(names, most=len(scripts))


def waiting_warning(environment: str, rows: Sequence[UnitReport]) -> Diagnostic | None:
    """Build one warning for all scripts that wait to run an older version, or return None if none does."""
    waiting = [row for row in rows if row.cause is Cause.OLDER_SCRIPT]
    if not waiting:
        return None
    scripts = older_scripts(rows)
    message = (
        "a script that may be a migration keeps its newer version until a person approves the older one: "
        f"{script_names(scripts)}"
    )
    approval = _approving_all(environment, scripts, waiting)
    exception = "approve only the scripts that are not migrations or one-off scripts"
    fix = Sentence(exception, "; to approve every script, run ", approval, "; ", _DECLARATION_ADVICE)
    return Diagnostic(Code.APPROVAL_MISSING, message, fix, Severity.WARNING, environment, waiting[0].unit)


def _approving_all(environment: str, scripts: Iterable[UnitReport], waiting: Iterable[UnitReport]) -> CommandLine:
    reconcile = command("reconcile", environment, approve=[approval_argument(row) or row.unit for row in scripts])
    # A workflow approves by digest, which only a script that is already waiting has.
    return replace(reconcile, digests=tuple(f"{row.unit}={_workflow_digest(row)}" for row in waiting))


def _workflow_digest(row: UnitReport) -> str:
    needs = row.stop.lifted_by if row.stop else None
    if needs is not None and needs.has_plan:
        return row.shown_digest or DIGEST
    return row.execution_key or DIGEST
