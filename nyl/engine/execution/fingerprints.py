"""Collect the inputs of an execution key, and run the fingerprint programs among them.

A fingerprint is a program whose output is part of the key, so that a unit runs again when something outside Git
changes. It runs during resolution, once per resolved spec.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.masking import tool_masker
from nyl.core.process.cancellation import CancellationToken, Job, WorkerPool
from nyl.core.structs import replace
from nyl.engine.prepare.checkouts import SlotPool, UnitCheckouts
from nyl.engine.prepare.content import MAIN
from nyl.engine.prepare.inputs import UnitContents, UnitInputs
from nyl.engine.prepare.units import CheckedUnit
from nyl.state.model.documents import InputRecord
from nyl.units.admission import admit_unit
from nyl.units.context import UnitContext
from nyl.units.machine import machine_variables, proxy_warning


class Fingerprints(Struct):
    """Evaluates fingerprints in the slots of a run, without secrets."""

    environment: str
    slots: SlotPool
    workplace: Callable[[str], UnitCheckouts]
    environ: Mapping[str, str]
    cancellation: CancellationToken
    _known: dict[tuple[str, str], str] = {}
    """The results, by unit and digest of the resolved spec."""
    secret_values: Callable[[], Iterable[str]] = lambda: ()
    runner_variables: tuple[str, ...] = ()
    """The names in `runner.variables`."""

    def __call__(self, unit: CheckedUnit, argv: tuple[str, ...], spec: Mapping[str, Any]) -> str:
        """Return the digest of the fingerprint's output. Raises NYL-FINGERPRINT-FAILED."""
        key = (unit.name, digest(spec))
        if key not in self._known:
            self._known[key] = self._evaluate(unit, argv, spec)
        return self._known[key]

    def _evaluate(self, unit: CheckedUnit, argv: tuple[str, ...], spec: Mapping[str, Any]) -> str:
        from nyl.git.worktree.scans import metadata_outside
        from nyl.units.commands.steps import fingerprint
        from nyl.units.context import private_folder

        # The output is in the execution key, so a runner's sort order or date format would run the unit again.
        machine = machine_variables(spec, self.runner_variables, with_locale=False)
        admitted = admit_unit(spec, self.environ, provider=None, machine=machine)
        with self.slots.slot() as slot, private_folder() as temporary:
            layout = self.workplace(unit.name)
            # Fingerprints also run when no unit changed, so they do not fetch unrelated submodules. An unavailable
            # filter fails the unit when it starts; an error here would stop the whole environment.
            directories = slot.prepare(layout, all_submodules=False, check_filters=False)
            roots = layout.roots(directories)
            project_directory = directories.pop(MAIN)
            masker = tool_masker(admitted.secret_values, admitted.variables, self.secret_values(), [unit.name])
            context = UnitContext(
                checkout=project_directory,
                temporary=temporary,
                variables=admitted.variables,
                checkouts=directories,
                masker=masker,
                cancellation=self.cancellation,
                revision=layout.contents[MAIN].commit,
                roots=roots,
            )
            try:
                with metadata_outside(context.roots[MAIN]):
                    return fingerprint(argv, unit.resolved(self.environment, spec), context)
            except NylError as error:
                hint = proxy_warning(spec, self.environ, admitted.variables)
                if hint and error.diagnostic.code is Code.FINGERPRINT_FAILED:
                    error.diagnostic = replace(error.diagnostic, fix=f"{error.diagnostic.fix}; {hint.fix}")
                raise


class KeyInputs(Struct, frozen=True):
    """The execution key's inputs other than the spec. Fingerprints are skipped if `fingerprints` is None."""

    contents: Mapping[str, UnitContents]
    inputs: Mapping[str, UnitInputs]
    fingerprints: Fingerprints | None
    _attempted: list[str] = []
    """The units that `evaluate_in_job` has evaluated, successfully or not."""

    def __call__(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> InputRecord | None:
        """Return a unit's input record, or None if its fingerprint is skipped."""
        record = self.inputs[unit.name].record
        declared = self.contents[unit.name].inputs
        argv = declared.fingerprint
        if argv is None:
            return record
        if self.fingerprints is None:
            return None
        return replace(record, fingerprint=self.fingerprints(unit, argv, resolved_spec))

    def evaluate_in_job(self, units: Iterable[CheckedUnit], workers: WorkerPool) -> Job[None]:
        """Like `evaluate_ahead`, but let the jobs of other environments run meanwhile."""

        def evaluate(unit: CheckedUnit) -> None:
            with suppress(NylError):  # resolution meets the error again, and reports it for this unit
                self(unit, unit.rendered.spec)

        ahead = {unit.name: unit for unit in self._independent(units)}
        self._attempted.extend(ahead)
        yield from workers.map(lambda name: partial(evaluate, ahead[name]), ahead)

    def evaluate_ahead(self, units: Iterable[CheckedUnit], concurrency: int) -> None:
        """Evaluate in parallel the fingerprints that need no reference. Failures recur during resolution."""
        if self._attempted:
            # `evaluate_in_job` has done this. Repeating it would only run the failed programs once more.
            return
        ahead = self._independent(units)
        if len(ahead) <= 1:
            return
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(concurrency) as pool:
            futures = [pool.submit(self, unit, unit.rendered.spec) for unit in ahead]
            for future in futures:
                future.exception()  # waits without raising

    def _independent(self, units: Iterable[CheckedUnit]) -> list[CheckedUnit]:
        """Return the units with a fingerprint whose rendered spec is already their resolved one."""
        independent = []
        for unit in units:
            if not self.contents[unit.name].inputs.fingerprint:
                continue
            if not unit.references and not unit.promotions:
                independent.append(unit)
        return independent
