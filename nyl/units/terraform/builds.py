"""Run a unit's `prepare` command, and identify its plans without the values that the command builds."""

from collections.abc import Mapping
from typing import Any

from nyl.core.canonical import digest
from nyl.core.structs import replace
from nyl.units.commands.steps import arguments, interruption_failure, warn_about_killed_processes, with_script_file
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.outcomes import Planned
from nyl.units.terraform.error import TerraformError
from nyl.units.terraform.initialization import file_errors, uninitialized_workdir
from nyl.units.terraform.inputs import SOURCE
from nyl.units.terraform.sensitive import mask_variables
from nyl.units.terraform.workdir import as_setup

_NAME = "`prepare`"


def build(program: str, unit: ResolvedUnit, context: ExecutionContext) -> None:
    """Like `run_prepare`, but first mask the module's sensitive variables, which the command could print."""
    if "prepare" in unit.spec:
        with file_errors():
            mask_variables(uninitialized_workdir(program, unit, context))
        run_prepare(unit, context)


def run_prepare(unit: ResolvedUnit, context: ExecutionContext) -> None:
    """Run any `spec.prepare` in the directory to which `source.path` is relative. Raises TerraformError.

    An interruption is an ordinary failure, because the command changes only the checkout.
    """
    if "prepare" not in unit.spec:
        return
    variables = {
        "NYL_ENVIRONMENT": unit.environment,
        "NYL_UNIT": unit.name,
        "NYL_SOURCE_COMMIT": context.revision,
        "PYTHONUNBUFFERED": "1",  # Python would lose its buffered output in a timeout
        **context.variables,
    }
    with file_errors(), as_setup(context):
        argv = with_script_file(arguments(unit.spec["prepare"]), context.temporary)
        result = context.run(argv, variables=variables, cwd=context.located(".", SOURCE))
    warn_about_killed_processes(context, _NAME, result)
    if failed := interruption_failure(_NAME, result, unit.timeout):
        raise TerraformError(failed.message, failed.category, detail=result.last_output)
    if result.exit_code != 0:
        raise TerraformError(
            f"{_NAME} exited with code {result.exit_code}", detail=result.last_output, exit_code=result.exit_code
        )


def without_built_values(planned: Planned, document: Any, unit: ResolvedUnit, key: str) -> Planned:
    """Identify a plan by its inputs and actions, because two builds rarely produce the same bytes.

    `document` is the JSON plan. A teardown has no execution `key`.
    """
    resources = planned.resources or ()
    # `--plan` accepts a producer's new output if the planned values stay the same, so the variables replace them.
    variables = {"/variables": digest(unit.spec.get("variables", {}))}
    return replace(
        planned,
        digest=digest([key, variables, *map(str, resources)]),
        values={change.address: variables for change in resources},
        outputs=_unchanged(planned.outputs or {}, document),
        outline="",
    )


def _unchanged(outputs: Mapping[str, Any], document: Any) -> dict[str, Any]:
    """Drop the outputs that change. The next build may give consumers other values than they were planned with."""
    return {name: value for name, value in outputs.items() if document["output_changes"][name]["actions"] == ["no-op"]}
