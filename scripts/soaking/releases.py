"""Export a release or another commit of nyl, and install it with the dependencies that it pinned."""

import shutil
import subprocess
import sys
import venv
from pathlib import Path

from tests.support.versions import RELEASE_CONSTRAINT, RELEASES, revision_of

_ROOT = Path(__file__).resolve().parents[2]


class ReleaseError(Exception):
    """The commit is unknown or cannot be installed."""


def installed(revision: str) -> Path:
    """The directory with the commit's files and its own `.venv`. Later runs reuse it."""
    commit = resolve(revision)
    directory = _ROOT / ".venv/releases" / commit
    stamp = directory / ".ready"
    if not stamp.exists():
        print(f"installing {revision} into {directory.relative_to(_ROOT)} (once) ...", file=sys.stderr, flush=True)
        shutil.rmtree(directory, ignore_errors=True)
        _export(commit, directory)
        _install(revision, directory)
        stamp.touch()
    return directory


def resolve(revision: str, repository: Path = _ROOT) -> str:
    """The ID of the commit that a version or a Git revision names. It must contain nyl."""
    name = revision_of(revision)
    found = _git(repository, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}")
    if found.returncode != 0:
        raise ReleaseError(
            f"{revision!r} is not a commit in this repository. "
            f"The releases are {', '.join(RELEASES)}. In a shallow clone, run `git fetch --unshallow` first."
        )
    commit = found.stdout.decode().strip()
    if _git(repository, "cat-file", "-e", f"{commit}:nyl/cli/main.py").returncode != 0:
        raise ReleaseError(f"commit {revision} does not contain nyl's command line. Pass the version of a release.")
    return commit


def _export(commit: str, directory: Path) -> None:
    # The release's `tests` package would hide the working tree's.
    archive = _git(_ROOT, "archive", commit, ":!tests")
    if archive.returncode != 0:
        raise ReleaseError(f"cannot export {commit}: {archive.stderr.decode().strip()}")
    directory.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)


def _install(revision: str, directory: Path) -> None:
    venv.create(directory / ".venv", symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", str(directory / ".venv/bin/python"), "--disable-pip-version-check"]
    # The first release has no lock file. pip cannot check hashes and install a directory in one call.
    # Without --no-deps, pip 23.0 rejects a dependency with an extra, such as `pyjwt[crypto]`, as unpinned.
    has_lock = (directory / "requirements.lock").exists()
    dependencies = ["--no-deps", "-r", "requirements.lock"] if has_lock else [RELEASE_CONSTRAINT]
    for arguments in (dependencies, ["-e", "."]):
        done = subprocess.run([*pip, "install", *arguments], cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ReleaseError(f"pip cannot install {revision}:\n{done.stderr.strip()}")


def _git(repository: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", *arguments], cwd=repository, capture_output=True, check=False)
