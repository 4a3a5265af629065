"""Deploy eight public Terraform modules through the generated workflows. See scripts/soaking/modules/README.md."""

import argparse
import os
import socket
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from scripts.soaking import releases
from scripts.soaking.modules.catalog import MODULES
from scripts.soaking.modules.merges import play
from scripts.soaking.modules.project import Case
from scripts.soaking.modules.tables import approvals_table
from scripts.soaking.workers import play_all

_PARTS = ("unattended", "reviewed")


def main(arguments: Sequence[str]) -> int:
    """Run the command line, and return 1 if a merge needs too many approvals."""
    parser = _parser()
    options = parser.parse_args(arguments)
    modules = [module for module in MODULES if options.root in (None, module.root)]
    for module in MODULES:
        if not (options.modules / module.repository).is_dir():
            parser.error(f"clone github.com/terraform-aws-modules/{module.repository} into {options.modules}")
    try:
        release = releases.installed(options.release) if options.release else None
    except releases.ReleaseError as error:
        parser.error(str(error))
    _leave_network(arguments)

    cases = [Case(options.modules, modules, release, has_reviewer) for has_reviewer in (False, True)]
    violations = _merge([case for case in cases if case.name in options.parts], options.texts)
    for violation in violations:
        print(violation)
    return 1 if violations else 0


def _leave_network(arguments: Sequence[str]) -> None:
    """Restart with only loopback, so that no request can reach AWS. Installing a release needs the network first."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        script = str(Path(__file__).parents[2] / "with-loopback")
        os.execv(script, [script, sys.executable, "-m", "scripts.soaking.modules", *arguments])


def _merge(cases: Sequence[Case], texts: Path | None) -> list[str]:
    """Print each case's table, and return the violations."""
    if texts:
        texts.mkdir(parents=True, exist_ok=True)
    violations = []
    # One case can use the processor while the other's provider waits.
    for result in play_all(partial(play, texts=texts), cases, workers=2):
        print(*approvals_table(result), sep="\n", flush=True)
        case = result.case
        for merge in result.merges:
            violations += [f"{case.name} {each}" for each in merge.violations(has_reviewer=case.has_reviewer)]
    return violations


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="scripts/soak modules", description=__doc__)
    add = parser.add_argument
    add("--modules", type=Path, required=True, metavar="DIR", help="the directory with the modules' repositories")
    add("--parts", nargs="+", choices=_PARTS, default=_PARTS, help="the parts to run (default: all)")
    add("--root", choices=sorted({module.root for module in MODULES}), help="merge only this root's modules")
    add("--release", metavar="VERSION", help="test this release or commit instead of the working tree")
    add("--texts", type=Path, metavar="DIR", help="write the jobs' logs and comments to this directory")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
