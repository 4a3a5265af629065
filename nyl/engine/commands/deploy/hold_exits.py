"""Decide whether the units that `nyl rollback --unit` holds make a reconcile exit with code 2.

Suppose that `mailer` is rolled back in staging and prod, and that a script releases `portal` with
`nyl reconcile -e staging && nyl reconcile -e prod`. The first command exits 0, because prod holds `mailer` too. It
exits 2 if prod would deploy the version of `mailer` that staging holds back.

nyl does not know the script's order, so every environment that has yet to deploy that version counts as later. A
person's hold always causes exit code 2.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.rules.promotions.overtaking import Overtaken, UnitUse, holds_to_add, overtaken_in, unit_use
from nyl.engine.rules.rollbacks.advice import run_steps
from nyl.engine.rules.runs.deployment import lagging_units
from nyl.engine.run.pauses import is_deployed
from nyl.engine.run.survey import Survey, survey_environment
from nyl.git.history import is_ancestor
from nyl.state.model.snapshot import StateSnapshot


def with_rollback_holds(workspace: Workspace, section: EnvironmentReport) -> EnvironmentReport:
    """Give exit code 0 to each rolled-back unit whose hold nothing could overtake, and warn about the others."""
    holds = {row.unit: row.hold for row in section.units if row.hold and row.hold.is_finished_rollback}
    pending = [unit for unit, hold in holds.items() if hold.is_pending]
    try:
        overtaken = _overtaken(workspace, section, pending) if pending else {}
        stopping = set(overtaken)
        warnings = tuple(_overtaken_warning(section.environment, unit, uses) for unit, uses in overtaken.items())
    except NylError as error:
        stopping = set(pending)
        message = f"Cannot check whether another environment would deploy {enumerated(pending)}: "
        message += error.diagnostic.message
        warnings = (Diagnostic(Code.UNIT_HELD, message, error.diagnostic.fix, Severity.WARNING, section.environment),)
    passing = holds.keys() - stopping
    rows = tuple(replace(row, exit=Exit.OK) if row.unit in passing else row for row in section.units)
    return replace(section, units=rows, diagnostics=(*section.diagnostics, *warnings))


def _overtaken(workspace: Workspace, section: EnvironmentReport, pending: Sequence[str]) -> Overtaken:
    """Apply the rule to the units with `pending` changes. Raises NylError if an environment cannot be read."""
    project = workspace.worktree
    held_in = section.environment
    # `nyl promote` applies the rule to an environment whose commits are promoted.
    unpromoted = (each for name, each in project.declared.items() if name == held_in or not each.source.promotion_path)
    states = States(workspace).snapshots(unpromoted)
    own_state = states.pop(held_in)
    surveys = {name: _survey(workspace, state) for name, state in states.items()}
    overtaken = {}
    for unit in pending:
        commit = _first_pending_commit(own_state, unit) or section.source
        uses = {name: unit_use(unit, held_in, project, name, state) for name, state in states.items()}
        later = []
        for name, survey in surveys.items():
            undeployed = _undeployed_units(workspace, survey, commit)
            # An environment that does not know the unit may have it under any name, so any of its work counts.
            if unit in undeployed or (undeployed and uses[name] is UnitUse.NONE):
                later.append(name)
        if found := overtaken_in(uses, later):
            overtaken[unit] = found
    return overtaken


def _first_pending_commit(state: StateSnapshot, unit: str) -> str | None:
    hold = state.desired[unit].hold if unit in state.desired else None
    return hold.pending.source_commit if hold and hold.pending else None


def _survey(workspace: Workspace, state: StateSnapshot) -> Survey:
    invocation = open_invocation(workspace, Selection(names=(state.environment,)), SourceChoice())
    with closing(invocation.sources):
        prepared = invocation.prepare(state.environment)
        # Another environment's `fingerprint` commands must not run with this environment's credentials.
        return survey_environment(invocation, prepared, state, evaluates_fingerprints=False)


def _undeployed_units(workspace: Workspace, survey: Survey, commit: str | None) -> set[str]:
    """Return the units that a reconcile of an environment may run or remove. `commit` has the held change."""
    state = survey.snapshot
    undeployed = {entry.unit for entry in survey.leaving}
    unevaluated = set()
    for name, resolution in survey.resolutions.items():
        if resolution.key is None:
            unevaluated.add(name)
        elif not (is_deployed(resolution, state.observed.get(name)) or resolution.decision.awaits_drift_repair):
            undeployed.add(name)
    return undeployed | unevaluated.difference(_deployed_at(workspace, state, commit))


def _deployed_at(workspace: Workspace, state: StateSnapshot, commit: str | None) -> Iterable[str]:
    """Return the units that an environment has recorded as deployed at a commit, or at a descendant."""
    record = state.environment_record
    if record is None or commit is None or not is_ancestor(workspace.repository, commit, [record.source_commit]):
        return ()
    return set(record.ownership).difference(lagging_units(state, record, results={}))


def _overtaken_warning(environment: str, unit: str, uses: Mapping[str, UnitUse]) -> Diagnostic:
    message = f"{enumerated(uses)} could deploy the change to {unit} that {environment} holds back."
    fix = Sentence("once the fix is merged, run ", command("resume", environment, unit=unit))
    if holds := holds_to_add({unit: uses}):
        fix = Sentence(fix, "; to deploy the other changes until then, ", run_steps(holds))
    return Diagnostic(Code.UNIT_HELD, message, fix, Severity.WARNING, environment, unit)
