"""The command line of `scripts/soak mutate`.

mutmut and cosmic-ray swap operators instead of replacing operands, and select no tests by what a forked nyl executes.
"""

import argparse
import pickle
import random
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from fnmatch import fnmatchcase

from scripts.soaking.mutation.conditions import Mutant, mutants_of
from scripts.soaking.mutation.guards import GUARDS
from scripts.soaking.mutation.probes import ROOT, SOURCES
from scripts.soaking.mutation.results import Results

_TARGET = 0.9
_OUTCOMES = ("caught", "survived", "unreached", "unfinished")


def main() -> int:
    """Returns 1 if the tests catch too few of the selected mutants."""
    parser = _parser()
    options = parser.parse_args()
    patterns = options.only or ["*"]
    mutants = _matching(patterns)
    for pattern in patterns:
        if not any(fnmatchcase(mutant.name, pattern) for mutant in mutants):
            parser.error(
                f"{pattern!r} matches no mutant. A name is MODULE:FUNCTION:LINE, as in 'rules/removal/teardown:*'"
            )
    if options.sample:
        chosen = set(random.Random(options.seed).sample(mutants, min(options.sample, len(mutants))))
        mutants = [mutant for mutant in mutants if mutant in chosen]
    if not options.report:
        _run_quick_suite("recording", *options.paths)
        _run_trials(mutants, options.paths, options.seconds)
    return 0 if _report(mutants) >= _TARGET * len(mutants) else 1


def _matching(patterns: list[str]) -> list[Mutant]:
    return [
        mutant
        for module, messages in GUARDS.items()
        for mutant in mutants_of(module, SOURCES[module].read_text())
        if mutant.function not in messages.split() and any(fnmatchcase(mutant.name, each) for each in patterns)
    ]


def _run_trials(mutants: list[Mutant], paths: list[str], seconds: float) -> None:
    results = Results()
    uncaught = [mutant for mutant in mutants if not results.is_caught(mutant)]
    files = {record.test.partition("::")[0] for mutant in uncaught for record in results.untried(mutant)}
    if not files:
        return
    with tempfile.NamedTemporaryFile() as file:
        pickle.dump(uncaught, file)
        file.flush()
        options = ["-n0", "--tb=no", "--no-summary", f"--mutants={file.name}", f"--seconds={seconds}"]
        _run_quick_suite("trials", *options, *(paths or sorted(files)))


def _run_quick_suite(plugin: str, *arguments: str) -> None:
    command = [ROOT / "scripts/test", "-p", f"scripts.soaking.mutation.{plugin}", *arguments]
    code = subprocess.run(command, check=False).returncode
    # pytest has explained a wrong path or option.
    if code == 4:
        sys.exit(2)
    # pytest exits 5 if every test already has a record.
    if code not in (0, 5):
        sys.exit("error: the quick suite fails without a mutant. Fix the tests above, then run this command again")


def _report(mutants: list[Mutant]) -> int:
    """Print the mutants that no test has caught and a table of counts. Return how many were caught."""
    results = Results()
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for mutant in mutants:
        outcome = _outcome(results, mutant)
        counts[mutant.module][outcome] += 1
        if outcome != "caught":
            print(f"{outcome:<10} {mutant.name}")
    counts["total"] = sum(counts.values(), Counter())
    print(f"\n{'':<24}", *(f"{heading:>10}" for heading in ("mutants", *_OUTCOMES)))
    for module, count in counts.items():
        print(f"{module:<24}", *(f"{number:>10}" for number in (count.total(), *(count[each] for each in _OUTCOMES))))
    recorded = {module for record in results.records.values() for module in record.reached}
    if missing := sorted({mutant.module for mutant in mutants} - recorded):
        print(f"\nNo current test result covers these modules, so they count as unreached: {', '.join(missing)}")
    return counts["total"]["caught"]


def _outcome(results: Results, mutant: Mutant) -> str:
    if results.is_caught(mutant):
        return "caught"
    if results.untried(mutant):
        return "unfinished"
    return "survived" if results.trials(mutant) else "unreached"


def _parser() -> argparse.ArgumentParser:
    description = "Check that the quick suite fails if an operand in a guard is replaced with True or False."
    parser = argparse.ArgumentParser(prog="scripts/soak mutate", description=description)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help="run only these tests (default: the quick suite)")
    add(
        "--only",
        action="append",
        metavar="PATTERN",
        help="only the mutants that match, such as 'rules/removal/teardown:*'",
    )
    add("--sample", type=int, metavar="N", help="only N of the mutants, chosen by the seed")
    add("--seed", type=int, default=1, help="what decides the sample (default: 1)")
    add("--seconds", type=float, default=2.0, help="how long to test each mutant in this run (default: 2)")
    add("--report", action="store_true", help="print the stored results without running tests")
    return parser


if __name__ == "__main__":
    sys.exit(main())
