"""Explain that a rollback cannot restore promoted values, because their PromotionPath is no longer declared."""

from collections.abc import Collection

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Clauses, Sentence
from nyl.core.text import enumerated
from nyl.engine.rules.rollbacks.advice import (
    refusal,
    rollback_command,
    run_steps,
)
from nyl.engine.rules.rollbacks.choice import RollbackChoice
from nyl.project.resources import PromotionPath


def removed_path_error(choice: RollbackChoice, path: PromotionPath, values: Collection[str]) -> NylError:
    """Build the refusal of a rollback that cannot restore some `values`, because their path is no longer declared."""
    name = choice.rollback.environment
    fix = Clauses(
        _path_restoration_advice(name, path, choice.rollback.revision),
        Sentence("to roll back and keep the newer value, ", run_steps(choice.steps)),
    )
    return refusal(name, f"it {_keeps_newer_values(path, values)}", fix)


def removed_path_warning(environment: str, revision: str, path: PromotionPath, values: Collection[str]) -> Diagnostic:
    """Warn that an incident's steps cannot restore some `values`. `revision` is the rollback's range."""
    message = f"A rollback of {environment} {_keeps_newer_values(path, values)}."
    fix = _path_restoration_advice(environment, path, revision)
    return Diagnostic(Code.PROMOTION_KEPT, message, fix, Severity.WARNING, environment)


def _keeps_newer_values(path: PromotionPath, values: Collection[str]) -> str:
    names = enumerated(sorted(values))
    return f"would keep the newer value of {names}, because PromotionPath {path.name} no longer exists"


def _path_restoration_advice(environment: str, path: PromotionPath, revision: str) -> str:
    revert = f"merge a revert of the commit that removed or renamed {path.name} in {path.location.file}"
    return Sentence(revert, ", pull it, then run ", rollback_command(environment, revision))
