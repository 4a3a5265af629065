"""Ask Terragrunt about the `exclude` blocks that nyl cannot evaluate, and that a unit's own checkout lacks.

For example, a teardown runs from the unit's recorded commit, but a later commit may have added a block that protects
the unit from `destroy`. A block that cannot be evaluated stops the unit, because it might apply.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.history.recorded_units import CurrentDirectory
from nyl.engine.prepare.units.checkouts import UnitCheckouts, plan_checkouts
from nyl.project.units import UnitAddress
from nyl.state.model.documents import DesiredUnit
from nyl.units.driver import ExecutionContext
from nyl.units.inputs import Exclusion
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.terraform.analysis.terragrunt.exclusions import ALLOW_TEARDOWN
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform.terragrunt.binary import find_terragrunt
from nyl.units.terraform.terragrunt.session import evaluate_exclusion

OpenContext = Callable[[str, Mapping[str, Any], UnitCheckouts], AbstractContextManager[ExecutionContext]]
"""Checks out a unit's files, and admits the variables of its spec."""


def excluded_teardown(
    open_context: OpenContext, document: DesiredUnit, directories: Iterable[CurrentDirectory]
) -> Failed | None:
    """Return the failure of a teardown that `run --all destroy` would skip in a current commit."""
    for directory in directories:
        if directory.undecided is None:  # it has no block that only Terragrunt can evaluate
            continue
        spec = {**document.resolved_spec, "source": {"path": directory.path}}
        found = _evaluate(open_context, document.unit.name, spec, directory.undecided, "destroy")
        if isinstance(found, Failed):
            return found
        if found is not None:
            return _failure(f"an `exclude` block skips `destroy`; {ALLOW_TEARDOWN}")
    return None


def excluded_dependency(open_context: OpenContext, prepared: PreparedEnvironment, unit: str) -> Failed | None:
    """Return the failure of a unit that `run --all apply` would skip, because a consumer excludes its dependencies."""
    for name, consumer in prepared.units.items():
        inputs = prepared.inputs[name]
        exclusion = inputs.exclusion
        if exclusion is None or exclusion.is_certain:
            # A block that nyl could evaluate itself has already held its units.
            continue
        if not exclusion.includes_dependencies or UnitAddress(unit) not in consumer.required:
            continue
        place = plan_checkouts(prepared.contents[name], inputs)
        found = _evaluate(open_context, name, consumer.rendered.spec, place, "apply")
        if isinstance(found, Failed):
            return replace(found, message=f"its consumer {name} may exclude it, but {found.message}")
        if found is not None and found.includes_dependencies:
            return _failure(f"{exclusion.setting} skips the dependencies of {name}; change the block or its condition")
    return None


def _evaluate(
    open_context: OpenContext, unit: str, spec: Mapping[str, Any], place: UnitCheckouts, command: str
) -> Exclusion | Failed | None:
    """Return the block that makes Terragrunt skip `command` for a unit, or None if the command would run."""
    try:
        with open_context(unit, spec, place) as context:
            directory = context.located(spec["source"]["path"], SOURCE).resolve()
            terragrunt = find_terragrunt(context, directory)
            return evaluate_exclusion(terragrunt, context, directory, command)
    except TerraformError as error:
        return error.as_failure
    except (NylError, OSError) as error:
        return _failure(f"the `exclude` block of {unit} could not be evaluated: {error}")


def _failure(message: str) -> Failed:
    return Failed(FailureCategory.EXECUTION, True, message, started=False)
