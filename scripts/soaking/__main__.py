"""The command line of `scripts/soak`."""

import argparse
import math
import os
import sys
import time
from pathlib import Path

from scripts.soaking import releases
from scripts.soaking.against import default_histories, report
from scripts.soaking.findings import Findings
from scripts.soaking.forms import FORMS, Cases, Soak
from scripts.soaking.histories import matching, run_on_both, sample
from scripts.soaking.options import positive, scratch_directory
from tests.scenarios.faults.crash_matrix import STORIES
from tests.scenarios.histories.enumeration import History
from tests.support.process.forks import Forks


def main() -> int:
    """Runs the command line, and returns 1 if something was wrong."""
    parser = _parser()
    options = parser.parse_args()
    histories = _histories(options)
    if not histories:
        parser.error(
            f"--only matches no history{' without a fault' if options.against is not None else ''}. "
            "A name is [pipeline/]STYLE/CHANGE/UNIT/FAULT/FOLLOW-UP, as in 'tofu/*/revert'"
        )
    if options.against is None:
        return _soak(options, histories)
    if options.forms != ["histories"] or options.minutes is not None:
        parser.error("--against works only with `histories`, and without --minutes. To shorten it, pass --sample N")
    try:
        release = releases.installed(options.against)
    except releases.ReleaseError as error:
        parser.error(f"--against: {error}")
    print(f"comparing {len(histories)} histories with {options.against}", flush=True)
    workers = options.workers or os.cpu_count() or 1
    with scratch_directory(options.keep) as folder:
        return report(run_on_both(Path(folder), release, histories, workers), trace=options.trace)


def _histories(options: argparse.Namespace) -> list[History]:
    histories = matching(options.only or ["*"])
    if options.against is not None:
        histories = [history for history in histories if history.fault == "none"]
        if not (options.only or options.sample):
            return default_histories(histories, options.seed)
    return sample(histories, options.sample or len(histories), options.seed)


def _soak(options: argparse.Namespace, histories: list[History]) -> int:
    """Runs the chosen forms by turns until the time is over."""
    forms = options.forms or list(FORMS)
    counted = options.sequences is not None and set(forms) <= {"converge", "policies"}
    enumerated = forms == ["histories"]
    minutes = options.minutes if options.minutes is not None else math.inf if counted or enumerated else 10.0
    findings = Findings(time.monotonic() + minutes * 60)
    count = f"{len(histories)} histories" if enumerated else f"{options.sequences} sequences"
    limit = count if minutes == math.inf else f"{minutes:g} minutes"
    print(f"soaking {', '.join(forms)} with seed {options.seed} for {limit}", flush=True)
    with scratch_directory(options.keep) as folder:
        forks = Forks(Path(folder) / "calls")
        soak = Soak(
            options.seed,
            Path(folder),
            forks,
            options.story,
            options.processes,
            options.sequences,
            options.workers or 1,
            histories,
            options.trace,
        )
        cases = [FORMS[each](soak) for each in forms]
        try:
            _take_turns(list(cases), findings)
        finally:
            for each in cases:
                each.close()
            forks.close()
    print(findings.summary, flush=True)
    return 1 if findings.wrong else 0


def _take_turns(forms: list[Cases], findings: Findings) -> None:
    """One case of each form after the other, until each is through or the time is over."""
    while forms and not findings.over:
        for form in list(forms):
            case = next(form, None)
            if case is None:
                forms.remove(form)
            else:
                findings.add(*case)


def _form(name: str) -> str:
    if name not in FORMS:
        raise argparse.ArgumentTypeError(f"{name} is none of {', '.join(FORMS)}")
    return name


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="scripts/soak", description="Look for what breaks nyl.")
    add = parser.add_argument
    # Not `choices`: where none is named, argparse of some Pythons holds the empty list against them.
    add("forms", nargs="*", type=_form, metavar="FORM", help=f"{', '.join(FORMS)}; all of them by default")
    add("--seed", type=int, default=1, help="what decides everything that is random (default: 1)")
    add("--minutes", type=float, help="when to stop (default: 10, or after --sequences or all histories)")
    add("--story", action="append", choices=list(STORIES), help="only these stories of the crash matrix")
    add("--processes", type=int, choices=range(2, 9), metavar="N", help="how many race (default: 2 to 8)")
    add("--sequences", type=positive, metavar="N", help="sequences of converge or policies (default: no limit)")
    add("--only", action="append", metavar="PATTERN", help="only the histories that match, such as 'tofu/*/revert'")
    add("--sample", type=positive, metavar="N", help="only N of the histories, chosen by the seed")
    add("--against", metavar="VERSION", help="compare the histories without faults with this release or commit")
    add("--trace", action="store_true", help="print the commits and commands of each history")
    add("--workers", type=positive, metavar="N", help="parallel jobs (default: 1, or one per core with --against)")
    add("--keep", metavar="DIR", help="where the worlds are built; default: in memory where possible")
    return parser


if __name__ == "__main__":
    sys.exit(main())
