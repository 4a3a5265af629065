"""Keep advice from undoing a rollback or a hotfix.

Suppose that a person rolls prod back with `--source`, and an error then advises `nyl reconcile -e prod`. The pause
stops that command, so the fix starts with a caution. The command does not get --end-rollback, which could deploy the
broken release again, or the restored commit, which could delete the resource that the advice is about.
"""

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, Phrase, Sentence, commands_of, map_commands, parts_of
from nyl.core.structs import replace
from nyl.engine.rules.rollbacks.kept_versions import keeping_step
from nyl.engine.rules.rollbacks.pause_messages import source_step
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit, SourceOverride
from nyl.state.model.promotions import PromotionRecord

AFTER_PAUSE = "the environment was rolled back, so leave this until you deploy a fix or a revert"
"""Replaces a fix that would deploy the broken version again."""
_PLAIN_RECONCILE = Phrase("a plain reconcile", in_workflow="an ordinary deployment")
"""Every caution has this part."""


class DeployedVersion(Struct, frozen=True):
    """An environment's version when a command ends."""

    environment: Environment
    override: SourceOverride | None
    promotion: PromotionRecord | None
    """The promotion that selects the environment's source."""
    recorded: Mapping[str, DesiredUnit]
    is_in_source: Callable[[str], bool]
    """Returns whether the environment's source contains a commit. It may fetch."""

    def safe_fix(self, fix: str) -> str:
        """Add a caution to a fix that would replace this version, and --no-destroy if it continues a rollback."""
        fix = map_commands(fix, self.without_deletions)
        lines = source_deployments(fix, self.environment.name)
        caution = self.caution(lines)
        if not caution:
            return fix
        return Sentence(caution, "; ", fix, self._alternative(lines[0]))

    def caution(self, lines: Sequence[CommandLine]) -> str:
        """Return the caution for these plain reconciles, or "" if they would undo no rollback or hotfix."""
        override = self.override
        environment = self.environment
        if override is None or not lines:
            return ""
        if override.pause is not None:
            # A later promotion has replaced the broken release, and is meant to end the pause.
            if self.promotion is not None and self.promotion.sequence > override.pause.promotion_sequence:
                return ""
            effect = f"stops at the rollback of {environment.name}"
            step = source_step(environment.source)
        elif self._replaces_hotfix(override.source_commit, lines):
            effect = f"stops at or replaces commit {override.source_commit[:12]}, which was deployed with --source"
            step = keeping_step(environment)
        else:
            return ""
        # nyl cannot recognize a fix, and only a plan or a run compares a squashed hotfix.
        return Sentence(_PLAIN_RECONCILE, f" {effect}, so {step} first, unless you already have")

    def without_deletions(self, line: CommandLine) -> CommandLine:
        """Add --no-destroy to a command that deploys the rollback of a promotion."""
        is_rollback = self.promotion is not None and self.promotion.rollback
        return line.with_options(no_destroy=is_rollback and deploys_source(line, self.environment.name))

    def _replaces_hotfix(self, hotfix: str, lines: Sequence[CommandLine]) -> bool:
        if self.is_in_source(hotfix):
            return False
        # In a workflow, only a reapply is limited to its units. The retry of a test becomes one.
        if not all(line.has("reapply") or line.retries_test for line in lines):
            return True
        units = {unit for line in lines for unit in line.values("unit")}
        return not all(self.is_in_source(self.recorded[unit].source_commit) for unit in units & self.recorded.keys())

    def _alternative(self, line: CommandLine) -> str:
        """Offer to keep a hotfix that 0.7.0 recorded. Repairs cannot, because it may have left out some units."""
        override = self.override
        if override is None or override.pause is not None:
            return ""
        if override.partial is not None or not self.environment.source.promotion_path:
            return ""
        keeping = line.with_options(source=override.source_commit[:12])
        return Sentence("; if that commit was deployed without --unit, you can instead keep it with ", keeping)


def lacks_caution(fix: str, environment: str) -> bool:
    """Return whether a fix advises a plain reconcile, and has no caution."""
    return bool(source_deployments(fix, environment)) and _PLAIN_RECONCILE not in parts_of(fix)


def without_reconcile_advice(problem: Diagnostic, environment: str) -> Diagnostic:
    """Replace a diagnostic's fix with `AFTER_PAUSE` if it advises a reconcile that would undo the rollback."""
    return replace(problem, fix=AFTER_PAUSE) if source_deployments(problem.fix, environment) else problem


def source_deployments(fix: str, environment: str) -> list[CommandLine]:
    """Return the commands in a fix that deploy an environment's source."""
    return [line for line in commands_of(fix) if deploys_source(line, environment)]


def deploys_source(line: CommandLine, environment: str) -> bool:
    """Return whether a command is a plain reconcile of an environment: one that names no version to deploy or end."""
    is_deliberate = any(map(line.has, ("source", "end-rollback", "drop-hotfix")))
    return line.name == "reconcile" and environment in line.environments and not is_deliberate
