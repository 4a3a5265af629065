"""Make every command that continues a rollback another `nyl rollback`.

Suppose that a rollback stops at a teardown, and someone approves it a day after the fix. A reconcile with --source
would undo that fix, whereas `nyl rollback --revision GOOD..BAD` has expired.
"""

from collections.abc import Iterable, Sequence

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import Clauses, CommandLine, Sentence, command, commands_of, map_commands, map_parts
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Incident, Report, UnitReport
from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON
from nyl.engine.rules.advice.repeat_commands import rollback_range
from nyl.engine.rules.rollbacks.pause_messages import RERUN_JOBS
from nyl.state.storage.errors import WAIT_LEASE_ADVICE

_PERMISSIONS = frozenset({"approve", "allow-teardown", "allow-teardown-of", "allow-dependents", "allow-incomplete"})
_OTHER_WORK = ("reapply", "teardown", "preview", "explain", "end-rollback")
"""A command with one of these options does something that a rollback cannot."""


class Continuation(Struct, frozen=True):
    """Rewrites a report's commands. `line` repeats the rollback, with its --revision."""

    line: CommandLine

    def report(self, report: Report) -> Report:
        """Rewrite a report's fixes, and the commands that its renderers add."""
        sections = tuple(map(self._section, report.environments))
        return replace(report, environments=sections, diagnostics=self.diagnostics(report.diagnostics))

    def diagnostics(self, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
        """Rewrite the commands in each diagnostic."""
        return tuple(map(self._diagnostic, diagnostics))

    def command(self, line: CommandLine) -> CommandLine:
        """Rewrite a plan or a reconcile of the environment, keeping the options that permit a change."""
        if line.environments != self.line.environments or line.retries_test or any(map(line.has, _OTHER_WORK)):
            return line
        if line.name == "plan":
            dry_run = replace(line, name="rollback", options=())
            return dry_run.with_options(
                unit=self.line.values("unit"), revision=self.line.values("revision"), dry_run=True
            )
        if line.name == "rollback" and line.has("unit"):  # It names its own units and version.
            return line
        if line.name not in ("reconcile", "rollback"):
            return line
        permissions = [(option, value) for option, value in line.options if option in _PERMISSIONS]
        # The advice to start again has its own revision, because this rollback's has expired.
        rollback = self._with_revision(*line.values("revision")) if line.has("revision") else self.line
        return replace(line, name="rollback", options=(*rollback.options, *permissions))

    def denial_fix(self, units: Sequence[str]) -> str:
        """Return the ways to continue if a policy denies the plans of some units.

        The usual advice to correct the unit does not apply, because the restored commit cannot be changed.
        """
        environment = self.line.environment
        holds = (command("hold", environment, unit=unit, reason=ROLLBACK_REASON) for unit in units)
        hold_steps = (Sentence(hold, ", then ") for hold in holds)
        return Clauses(
            Sentence("merge a change to the policy that allows this plan, pull it, then run ", self.line),
            Sentence("to roll back only the other units, run ", *hold_steps, self.line),
        )

    def with_denial_fix(self, problem: Diagnostic) -> Diagnostic:
        """Replace the fix of a policy's denial with `denial_fix`. Other diagnostics are unchanged."""
        # The advice to abandon a denied teardown keeps the unit's resources, so it must remain.
        offers_recovery = any(line.name == "recover" for line in commands_of(problem.fix))
        if problem.code is Code.POLICY_DENIED and problem.unit and not offers_recovery:
            return replace(problem, fix=self.denial_fix([problem.unit]))
        return problem

    def _with_revision(self, revision: str) -> CommandLine:
        options = ((name, revision if name == "revision" else value) for name, value in self.line.options)
        return replace(self.line, options=tuple(options))

    def _diagnostic(self, problem: Diagnostic) -> Diagnostic:
        problem = self.with_denial_fix(problem)
        fix = map_commands(problem.fix, lambda line: _naming_teardown(line, problem.unit))
        return replace(problem, message=self._text(problem.message), fix=self._text(fix))

    def _section(self, section: EnvironmentReport) -> EnvironmentReport:
        return replace(
            section,
            units=tuple(map(self._unit, section.units)),
            diagnostics=self.diagnostics(section.diagnostics),
            incident=section.incident and self._incident(section.incident),
            continuation=self.line,
        )

    def _unit(self, unit: UnitReport) -> UnitReport:
        return replace(unit, reason=self._text(unit.reason), detail=self._text(unit.detail))

    def _incident(self, incident: Incident) -> Incident:
        if incident.last_complete is None:
            return incident
        # If the rollback itself fails, the last complete deployment can be an older one.
        revision = rollback_range(incident.last_complete.source_commit, incident.attempted)
        other = Continuation(self._with_revision(revision))
        steps = tuple(map(other.command, incident.rollback))
        # A dry run is refused until the failure is recovered, and the rollback shows its plan anyway.
        return replace(incident, rollback=steps, review=None, shortcut=None)

    def _text(self, text: str) -> str:
        (revision,) = self.line.values("revision")
        restored, _, _ = revision.partition("..")
        restart = Sentence("run ", self._with_revision(restored))
        text = map_parts(text, lambda part: restart if part == RERUN_JOBS else part)
        text = map_parts(text, lambda part: "" if part == WAIT_LEASE_ADVICE else part)
        return map_commands(text, self.command)


def _naming_teardown(line: CommandLine, unit: str | None) -> CommandLine:
    """Limit --allow-teardown to a unit. A rollback of the fix makes the range valid again, and may remove others."""
    if unit is None:
        return line
    options = (("allow-teardown-of", unit) if each == ("allow-teardown", None) else each for each in line.options)
    return replace(line, options=tuple(options))
