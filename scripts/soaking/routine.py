"""Count the everyday pull requests that deploy with no step but the merge. See tests/scenarios/routine/README.md."""

import argparse
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from scripts.soaking import releases
from scripts.soaking.options import positive
from scripts.soaking.workers import play_all
from tests.scenarios.routine.cases import select
from tests.scenarios.routine.merges import play
from tests.scenarios.routine.verdicts import Verdict, asks_for_review


def main(arguments: Sequence[str]) -> int:
    """Run the command line, and return 1 if a case fails."""
    parser = _parser()
    options = parser.parse_intermixed_args(arguments)
    try:
        cases = select(options.names)
        release = releases.installed(options.release) if options.release else None
    except (ValueError, releases.ReleaseError) as error:
        parser.error(str(error))
    results = []
    for result in play_all(partial(play, release=release), cases, options.workers):
        results.append(result)
        print(result.describe(), flush=True)
        if options.texts:
            options.texts.mkdir(parents=True, exist_ok=True)
            (options.texts / f"{result.case.name}.md").write_text("\n".join(result.transcript))
    _print_totals([verdict for result in results for verdict in result.verdicts])
    holding = sum(result.holds for result in results)
    print(f"\n{holding} of {len(results)} cases hold")
    return 0 if holding == len(results) else 1


def _print_totals(verdicts: Sequence[Verdict]) -> None:
    rows = {
        "merged": verdicts,
        "deployed": [each for each in verdicts if each.is_deployed],
        "needed a review": [each for each in verdicts if asks_for_review(each.plan)],
        "announced stop": [each for each in verdicts if not each.is_deployed and each.is_announced],
        "unannounced stop": [each for each in verdicts if not each.is_deployed and not each.is_announced],
        "false destruction": [each for each in verdicts if each.false_destructions],
    }
    print(f"\n{'PULL REQUESTS':<18} SAMPLED  ADDED  TOTAL")
    for label, matching in rows.items():
        sampled = sum(bool(each.change.commit) for each in matching)
        print(f"{label:<18} {sampled:>7} {len(matching) - sampled:>6} {len(matching):>6}")


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="scripts/soak routine", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help="a project or a pull request (default: all)")
    add("--release", metavar="VERSION", help="test this release or commit instead of the working tree")
    add("--workers", type=positive, default=1, metavar="N", help="cases to play in parallel (default: 1)")
    add("--texts", type=Path, metavar="DIR", help="write each case's logs and comments to this directory")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
