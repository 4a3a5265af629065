"""Check that a driver does not leak secrets where nyl cannot mask or reject them.

For example, all local users can read the arguments of `curl -u me:secret`. Each problem is a phrase about the driver,
such as "passes a secret to curl as an argument". `masker.reveals(value)` returns whether a value contains a secret.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, is_dataclass
from pathlib import Path
from typing import Any

from nyl.core.masking import Masker
from nyl.core.structs import replace
from nyl.units.conformance.trials import Trial, TrialContext, TrialStep, trial_steps
from nyl.units.context import private_folder
from nyl.units.driver import Driver, ReceiptFacts, ResolvedUnit
from nyl.units.execution import execute
from nyl.units.outcomes import Succeeded


def find_secret_leaks(driver: Driver, unit: ResolvedUnit, trial: Trial) -> list[str]:
    """Report leaks of a unit's secrets and sensitive outputs."""
    # In a temporary copy of the test setup `trial`, execute the unit once for a receipt, and then run each operation.
    with trial.copied() as sandbox, private_folder() as cache:
        outcome, _ = sandbox.run(lambda context: execute(driver, unit, context))
        if not isinstance(outcome, Succeeded):
            return [f"returns {outcome!r} instead of Succeeded"]
        sandbox = replace(sandbox, shared=cache)  # All operations share this directory as `context.cache`.
        problems: list[str] = []
        for step in trial_steps(driver, unit, ReceiptFacts(outcome.outputs, outcome.artifacts)):
            problems += _step_leaks(unit, sandbox, step)
        secrets = Masker(trial.secrets.values())
        problems += [f"leaves a secret in context.cache: {path}" for path in _files_with_secrets(secrets, cache)]
    return problems


def _step_leaks(unit: ResolvedUnit, sandbox: Trial, step: TrialStep) -> list[str]:
    """Run one operation, such as `verify`, and look for secrets in its tools' arguments, its output and its outcome."""

    def call_driver(context: TrialContext) -> tuple[object, TrialContext]:
        return step.ask(context), context

    (outcome, context), problems = sandbox.run(call_driver)
    if isinstance(outcome, Succeeded):
        # An output that is declared as sensitive is not a leak, but its value must not appear anywhere else.
        sensitive = {name: value for name, value in outcome.outputs.items() if _is_sensitive(unit, name)}
        context.masker.add_value(list(sensitive.values()))
        outcome = replace(outcome, outputs={name: outcome.outputs[name] for name in outcome.outputs.keys() - sensitive})
    masker = context.masker
    programs = [argv[0] for argv in context.started if masker.reveals(list(argv))]
    problems += [f"passes a secret to {program} as an argument" for program in dict.fromkeys(programs)]
    if any(masker.reveals(printed_line) for printed_line in context.shown):
        problems.append("prints a secret before it is masked")
    problems += [f"returns a secret in {name}" for name in _fields_with_secrets(masker, outcome)]
    return [f"{problem} (during {step.name})" for problem in problems]


def _is_sensitive(unit: ResolvedUnit, name: str) -> bool:
    return name in unit.outputs and unit.outputs[name].sensitive


def _fields_with_secrets(masker: Masker, outcome: object) -> Iterator[str]:
    if is_dataclass(outcome) and not isinstance(outcome, type):
        fields: dict[str, Any] = asdict(outcome)
        yield from (name for name, value in fields.items() if masker.reveals(value))


def _files_with_secrets(masker: Masker, directory: Path) -> Iterator[Path]:
    for path in sorted(entry for entry in directory.rglob("*") if entry.is_file()):
        with suppress(OSError):
            if masker.reveals(path.read_bytes().decode("utf-8", "replace")):
                yield path.relative_to(directory)
