"""Collect the inputs of an execution key, and run the fingerprint programs among them.

A *fingerprint* is a program whose output is part of the key, such as `fingerprint: git describe --tags`. The unit then
runs again when something other than its files changes.

nyl calls a `KeyInputs` object when it computes a unit's key, and that object has `Fingerprints` run the program. The
result is cached for each *resolved spec*: the spec in which references, such as `fromUnit`, are replaced by values.

A spec without references is known from the start, so its program can run earlier, in parallel with others.
A plan of several environments calls `evaluate_in_job`, so that the others continue meanwhile. Otherwise,
`evaluate_ahead` blocks until the programs end. Both only fill the cache. They ignore errors, because a failed program
runs again when nyl computes the key, and its error is reported then.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any
lazy from concurrent.futures import ThreadPoolExecutor

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.workers import Job, WorkerPool
from nyl.core.structs import replace
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.units.checkouts import UnitCheckouts
from nyl.engine.prepare.units.inputs import UnitCommits, UnitInputs
from nyl.engine.prepare.units.slot_pool import SlotPool
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.state.model.documents import InputRecord
from nyl.units.admission import admit_unit
from nyl.units.machine import machine_variables, proxy_warning
from nyl.units.targets import TargetVariables
from nyl.units.withheld import Advisor
lazy from nyl.core.masking import tool_masker
lazy from nyl.git.worktree.dot_git import metadata_outside
lazy from nyl.units.commands.steps import fingerprint
lazy from nyl.units.context import UnitContext, private_folder


class Fingerprints(Struct):
    """Runs fingerprint programs and caches their results. A program does not receive its unit's `env.secrets`."""

    environment: str
    slots: SlotPool
    """The directories for checkouts, each used by one unit at a time."""
    workplace: Callable[[str], UnitCheckouts]
    """Returns the checkouts that a unit needs, by its name."""
    environ: Mapping[str, str]
    cancellation: CancellationToken
    cache: dict[tuple[str, str], str]
    """The results, by unit and digest of the resolved spec."""
    secret_values: Callable[[], Iterable[str]]
    """Returns the values to mask in the program's messages."""
    runner_variables: tuple[str, ...]
    """The names in `runner.variables`."""
    targets_of: Callable[[Mapping[str, Any]], TargetVariables]
    """Returns the variables that select a unit's cloud account or cluster, given its spec."""

    def __call__(self, unit: CheckedUnit, argv: tuple[str, ...], spec: Mapping[str, Any]) -> str:
        """Return the digest of the fingerprint's output. Raises NYL-FINGERPRINT-FAILED."""
        key = (unit.name, digest(spec))
        if key not in self.cache:
            self.cache[key] = self._evaluate(unit, argv, spec)
        return self.cache[key]

    def _evaluate(self, unit: CheckedUnit, argv: tuple[str, ...], spec: Mapping[str, Any]) -> str:
        """Check out the unit's files, and run the program there with the variables that the spec requests."""
        # The locale is not passed, because another runner's sort order or date format would change the execution key.
        machine = machine_variables(spec, self.runner_variables, with_locale=False)
        targets = self.targets_of(spec)
        # Select the runner's variables that the program receives. Without a `provider`, `env.secrets` is skipped.
        admitted = admit_unit(spec, self.environ, provider=None, always_passed=(*machine, *targets.passed))
        with self.slots.slot() as slot, private_folder() as temporary:
            checkouts = self.workplace(unit.name)
            # Fingerprints also run when no unit changed, so they do not fetch unrelated submodules.
            # An unavailable Git filter fails the unit when it starts. An error here would stop the whole environment.
            directories = slot.prepare(checkouts, all_submodules=False, check_filters=False)
            roots = checkouts.roots(directories)
            # `MAIN` is the source commit's checkout. The others belong to spec fields such as `source`.
            project_directory = directories.pop(MAIN)
            masker = tool_masker(admitted.secret_values, admitted.variables, self.secret_values(), [unit.name])
            context = UnitContext(
                checkout=project_directory,
                temporary=temporary,
                variables={**targets.stand_ins, **admitted.variables},
                checkouts=directories,
                masker=masker,
                cancellation=self.cancellation,
                revision=checkouts.contents[MAIN].commit,
                roots=roots,
            )
            try:
                # Move `.git` up one level. Git still finds it there, but a program that hashes all files does not.
                with metadata_outside(context.roots[MAIN]):
                    return fingerprint(argv, unit.resolved(self.environment, spec), context)
            except NylError as error:
                if error.diagnostic.code is Code.FINGERPRINT_FAILED:
                    hints = [f"{each.variable} was withheld: {Advisor().fix(each)}" for each in targets.replaced]
                    if proxy := proxy_warning(spec, self.environ, admitted.variables):
                        hints.append(proxy.fix)
                    for hint in hints:
                        error.diagnostic = replace(error.diagnostic, fix=f"{error.diagnostic.fix}; {hint}")
                raise


class KeyInputs(Struct, frozen=True):
    """Provides the execution key's inputs other than the spec: a unit's files and its fingerprint."""

    contents: Mapping[str, UnitCommits]
    """Each unit's commits, and the inputs that it declares."""
    inputs: Mapping[str, UnitInputs]
    """Each unit's input files, with their digests."""
    fingerprints: Fingerprints | None
    """None to skip the fingerprint programs."""
    _attempted: list[str] = []
    """The units whose programs `evaluate_in_job` has run, successfully or not."""

    def __call__(self, unit: CheckedUnit, resolved_spec: Mapping[str, Any]) -> InputRecord | None:
        """Return a unit's input record, or None if its fingerprint is skipped."""
        record = self.inputs[unit.name].record
        argv = self._fingerprint_program(unit)
        if argv is None:
            return record
        if self.fingerprints is None:
            return None
        return replace(record, fingerprint=self.fingerprints(unit, argv, resolved_spec))

    def evaluate_in_job(self, units: Iterable[CheckedUnit], workers: WorkerPool) -> Job[None]:
        """Run the fingerprints of the units without references on `workers`, which other environments share.

        This is a generator, which does nothing until the caller runs it with `yield from`.
        """

        def evaluate(unit: CheckedUnit) -> None:
            with suppress(NylError):
                self(unit, unit.rendered.spec)

        by_name = {unit.name: unit for unit in self._evaluable_early(units)}
        self._attempted.extend(by_name)
        yield from workers.map(lambda name: partial(evaluate, by_name[name]), by_name)

    def evaluate_ahead(self, units: Iterable[CheckedUnit], concurrency: int) -> None:
        """Run the fingerprints of the units without references on new threads, and wait for them."""
        if self._attempted:
            # `evaluate_in_job` has done this. Repeating it would only run the failed programs once more.
            return
        ahead = self._evaluable_early(units)
        if len(ahead) <= 1:
            return  # There is nothing to run in parallel.
        with ThreadPoolExecutor(concurrency) as pool:
            futures = [pool.submit(self, unit, unit.rendered.spec) for unit in ahead]
            for future in futures:
                future.exception()  # waits without raising

    def _evaluable_early(self, units: Iterable[CheckedUnit]) -> list[CheckedUnit]:
        """Return the units with a fingerprint whose spec needs no value from another unit or from a promotion."""
        independent = []
        for unit in units:
            if not self._fingerprint_program(unit):
                continue
            if not unit.references and not unit.promotions:
                independent.append(unit)
        return independent

    def _fingerprint_program(self, unit: CheckedUnit) -> tuple[str, ...] | None:
        return self.contents[unit.name].inputs.fingerprint
