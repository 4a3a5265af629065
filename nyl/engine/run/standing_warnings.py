"""List the warnings that follow from a commit and the recorded state, and that last until someone acts on them.

`plan`, `status` and `reconcile` all show these. A pull request gets no comment for one that its base branch has too.
"""

from collections.abc import Mapping, Sequence

from nyl.core.diagnostics import Diagnostic
from nyl.engine.execution.reports.attestation_reports import AttestationReports
from nyl.engine.execution.reports.drift_reports import kept_drift_warnings
from nyl.engine.execution.reports.moved_repository import moved_repository_warnings
from nyl.engine.execution.scheduling.record_changes import step_warnings
from nyl.engine.model.results import UnitReport
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.advice.run_options import RunOptions, with_run_options
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.config import unrendered_default_warnings

_NO_OPTIONS = RunOptions()


def standing_warnings(
    prepared: PreparedEnvironment,
    resolutions: Mapping[str, Resolution],
    ledger: Ledger,
    rows: Sequence[UnitReport],
    options: RunOptions = _NO_OPTIONS,
    *,
    fails_on_attestations: bool = False,
) -> tuple[Diagnostic, ...]:
    """Return the warnings about an environment and the units in `rows`.

    Fixes that run a unit repeat `options`. With `fails_on_attestations`, a failed attestation can be an error.
    """
    attestations = AttestationReports(prepared.units, resolutions, ledger)
    about_state = (
        *step_warnings(prepared, resolutions, ledger),
        *moved_repository_warnings(prepared, resolutions, ledger),
        *attestations.diagnostics(rows, fails=fails_on_attestations),
        *kept_drift_warnings(prepared, resolutions, ledger, rows),
    )
    about_defaults = unrendered_default_warnings(prepared.rendered.project.config)
    return (*prepared.notices, *about_defaults, *with_run_options(about_state, prepared.name, options))
