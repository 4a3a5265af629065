"""Install nyl from a wheel into a new virtual environment, because an editable install starts more slowly."""

import subprocess
import sys
import venv
from collections.abc import Sequence
from pathlib import Path

from tests.support.versions import RELEASE_CONSTRAINT, revision_of

ROOT = Path(__file__).parents[2]


def install_nyl(folder: Path, source: Path = ROOT, constraints: Sequence[str] = ()) -> Path:
    """Install the source tree into `folder/venv`, and return the executable."""
    venv.create(folder / "venv", with_pip=True)
    python = folder / "venv" / "bin" / "python"
    pip = [python, "-m", "pip", "--disable-pip-version-check"]
    subprocess.run([*pip, "install", "-q", source, *constraints], check=True)
    return python.parent / "nyl"


def install_release(folder: Path, release: str) -> Path:
    """Install a version or commit of this repository into `folder/venv`, and return the executable."""
    archive = subprocess.run(["git", "archive", revision_of(release)], cwd=ROOT, stdout=subprocess.PIPE)
    if archive.returncode:
        sys.exit(f"cannot read release {release}; run `git fetch --unshallow`, or select another with --release")
    source = folder / "source"
    source.mkdir(parents=True)
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=source, check=True)
    return install_nyl(folder, source, [RELEASE_CONSTRAINT] if _needs_constraint(release) else [])


def _needs_constraint(release: str) -> bool:
    """The releases after 0.13.0 require a GitPython that `RELEASE_CONSTRAINT` excludes."""
    is_ancestor = ["git", "merge-base", "--is-ancestor", revision_of(release), revision_of("0.13.0")]
    return subprocess.run(is_ancestor, cwd=ROOT).returncode == 0
