"""Play a team's histories through the generated workflows. See tests/scenarios/team/README.md."""

import argparse
import re
import sys
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from scripts.soaking import releases
from scripts.soaking.options import positive
from scripts.soaking.workers import play_all
from tests.scenarios.team.checks import Check, Undo
from tests.scenarios.team.histories import LENGTH, NAMED, Result, parse, play


def main(arguments: Sequence[str]) -> int:
    """Run the command line, and return 1 if a history fails."""
    parser = _parser()
    options = parser.parse_intermixed_args(arguments)
    try:
        for history in options.histories:
            parse(history)
        release = releases.installed(options.release) if options.release else None
    except (ValueError, releases.ReleaseError) as error:
        parser.error(str(error))
    histories = [*options.histories, *options.seeds] or list(NAMED)
    results = []
    player = partial(play, release=release, length=options.length, pipelines=options.pipelines)
    for result in play_all(player, histories, options.workers):
        results.append(result)
        print(result.describe(trace=options.trace), flush=True)
        if options.texts:
            options.texts.mkdir(parents=True, exist_ok=True)
            name = re.sub(r"\W", "-", str(result.history))[:200]
            (options.texts / f"{name}.md").write_text("\n".join(result.log.transcript))
    _print_totals(results)
    return 0 if all(result.holds for result in results) else 1


def _print_totals(results: Sequence[Result]) -> None:
    checked = sum((result.checked for result in results), Counter())
    print(f"\n{'CHECK':<12} {'MADE':>6}  HISTORIES THAT VIOLATE IT")
    for check in Check:
        violating = sum(any(each.check is check for each in result.violations) for result in results)
        print(f"{check:<12} {checked[check]:>6}  {violating}")
    if exercised := sum((result.exercised for result in results), Counter()):
        print(f"\n{'SITUATION':<36} {'TIMES':>6}  HISTORIES")
        for name, times in sorted(exercised.items()):
            print(f"{name:<36} {times:>6}  {sum(name in result.exercised for result in results)}")
    if started := exercised[Undo.STARTED]:
        ran = f"{exercised[Undo.RAN]} ran, of which {exercised[Undo.CHANGED]} changed a resource without a digest"
        print(f"\nOperation rollback: {started} started; {exercised[Undo.REFUSED]} refused; {ran}")
    holding = sum(result.holds for result in results)
    rollbacks = sum(result.rollbacks > 0 for result in results)
    hotfixes = sum(result.hotfixes > 0 for result in results)
    incidents = f"{rollbacks} with a rollback; {hotfixes} with a hotfix"
    jobs = sum(result.jobs for result in results)
    settling = sum(len(result.settling) for result in results)
    print(f"\n{holding} of {len(results)} hold; {incidents}; {jobs} jobs; {settling} settling steps")


def _seeds(text: str) -> range:
    first, _, last = text.partition(":")
    seeds = range(positive(first), positive(last or first) + 1)
    if not seeds:
        raise argparse.ArgumentTypeError(f"{text} is empty; put the lower seed first")
    return seeds


def _parser() -> argparse.ArgumentParser:
    epilog = f"The named histories are {', '.join(NAMED)}."
    parser = argparse.ArgumentParser(prog="scripts/soak team", description=__doc__, epilog=epilog)
    add = parser.add_argument
    add("histories", nargs="*", metavar="HISTORY", help="a name, or steps in quotes (default: all named histories)")
    add("--seeds", type=_seeds, default=(), metavar="FIRST[:LAST]", help="play random histories, such as 1:40")
    add("--pipelines", action="store_true", help="play the seeds with two teams and a platform")
    add("--length", type=positive, default=LENGTH, metavar="N", help=f"steps in a random history (default: {LENGTH})")
    add("--release", metavar="VERSION", help="test this release or commit instead of the working tree")
    add("--workers", type=positive, default=1, metavar="N", help="histories to play in parallel (default: 1)")
    add("--trace", action="store_true", help="print each run and its effects")
    add("--texts", type=Path, metavar="DIR", help="write each history's logs, summaries and comments to this directory")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
