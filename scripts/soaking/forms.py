"""The forms of a soak. Each gives its cases one by one, with what was wrong in them."""

import itertools
import random
import tempfile
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from pathlib import Path

from hypothesis import HealthCheck, Phase, Verbosity, seed, settings
from hypothesis.stateful import run_state_machine_as_test

from scripts.soaking.convergence import simulate
from scripts.soaking.histories import run_histories
from tests.scenarios.faults.crash_matrix import STORIES, Matrix
from tests.scenarios.faults.model_machine import EnvironmentMachine
from tests.scenarios.faults.races import Race, Track
from tests.scenarios.histories.enumeration import History
from tests.scenarios.lifecycle.refactorings import Refactorings
from tests.support.faults.effects import EffectsWorld, Template
from tests.support.process.forks import Forks

Cases = Generator[tuple[str, list[str]]]

_EXAMPLES = 4
"""Sequences of the model in one case."""


@dataclass(frozen=True)
class Soak:
    """What all forms need."""

    seed: int
    folder: Path
    forks: Forks
    stories: Sequence[str] | None = None
    processes: int | None = None
    sequences: int | None = None
    workers: int = 1
    histories: Sequence[History] = ()
    trace: bool = False


def crash(soak: Soak) -> Cases:
    """Every death in every story, then every pair of deaths, in an order that the seed decides."""
    choice = random.Random(soak.seed)
    names = list(soak.stories or STORIES)
    matrices = {name: Matrix.of(STORIES[name], soak.folder / f"crash-{name}", soak.forks) for name in names}
    deaths = [(name, kill, breaks) for name in names for kill in matrices[name].kills for breaks in (False, True)]
    choice.shuffle(deaths)
    for name, kill, breaks in deaths:
        yield f"{name}: {kill}, {_how(breaks)}", matrices[name].replay([kill], breaks=breaks)
    for name, kill, breaks in deaths:
        for pair, wrong in matrices[name].pairs(kill, breaks=breaks):
            yield f"{name}: {', then '.join(map(str, pair))}, {_how(breaks)}", wrong


def races(soak: Soak) -> Cases:
    """Races without end; every other one with deaths and broken leases."""
    track = Track.of(soak.folder / "races", soak.forks)
    choice = random.Random(soak.seed)
    number = 0
    while True:
        number += 1
        processes = soak.processes or choice.randint(2, 8)
        race = Race(f"{soak.seed}/{number}", processes, processes * 5, deadly=number % 2 == 0)
        yield f"race {race}", track.run(race)


def refactor(soak: Soak) -> Cases:
    """Random refactorings of OpenTofu stacks."""
    for number in itertools.count(soak.seed):
        problems = []
        with tempfile.TemporaryDirectory(dir=soak.folder) as directory:
            try:
                Refactorings(Path(directory), number).run(rounds=3)
            except AssertionError as problem:
                problems.append(str(problem))
        yield f"refactorings with seed {number}", problems


def model(soak: Soak) -> Cases:
    """Sequences against the reference model, without end."""
    template = Template.of(EffectsWorld.build(soak.folder / "model/case", soak.forks), soak.folder / "model/kept")
    choice = random.Random(soak.seed)
    while True:
        number = choice.randrange(1 << 32)
        yield f"model with seed {number}", _sequences(template, number)


def histories(soak: Soak) -> Cases:
    """Every combination of a change, a fault and a follow-up."""
    for history, result in run_histories(soak.folder / "histories", soak.histories, soak.workers):
        if soak.trace and not result.violation:
            print(f"{history} {result}", flush=True)
        problem = str(result) if soak.trace else result.violation
        yield f"histories --only {history}", [problem] if result.violation else []


def converge(soak: Soak) -> Cases:
    """Random histories, CI jobs and faults. Sequences have consecutive seeds."""
    return _simulated(soak, "converge")


def policies(soak: Soak) -> Cases:
    """Like `converge`, with an OpenTofu unit and policies that are added, changed and removed."""
    return _simulated(soak, "policies")


FORMS: dict[str, Callable[[Soak], Cases]] = {
    "crash": crash,
    "races": races,
    "model": model,
    "refactor": refactor,
    "histories": histories,
    "converge": converge,
    "policies": policies,
}


def _simulated(soak: Soak, form: str) -> Cases:
    seeds = itertools.islice(itertools.count(soak.seed), soak.sequences)
    for number, failure in simulate(soak.folder / form, seeds, soak.workers, policies=form == "policies"):
        yield f"{form} --seed {number} --sequences 1", [str(failure)] if failure else []


def _sequences(template: Template, number: int) -> list[str]:
    machine = seed(number)(type("Machine", (EnvironmentMachine,), {"fresh": staticmethod(template.copy)}))
    try:
        run_state_machine_as_test(
            machine,
            settings=settings(
                max_examples=_EXAMPLES,
                stateful_step_count=25,
                deadline=None,
                database=None,
                phases=(Phase.generate,),
                report_multiple_bugs=False,
                verbosity=Verbosity.normal,
                suppress_health_check=list(HealthCheck),
            ),
        )
    except AssertionError as problem:
        return [str(problem), *getattr(problem, "__notes__", ())]
    return []


def _how(breaks: bool) -> str:
    return "broken" if breaks else "expired"
