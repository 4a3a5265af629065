"""Create the directories for a job's reports, and recognize the reports that the job has made.

A reviewer approves a job before it starts, and so cannot have seen its own plans. Each step writes its report to a
directory such as `$RUNNER_TEMP/nyl-report-deploy.k3x9`, in which the later steps of the job `deploy` look for it.
"""

import filecmp
import tempfile
from collections.abc import Mapping
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError


def new_report_directory(environ: Mapping[str, str]) -> Path:
    """Create a directory that lasts until the job ends. Raises NYL-REPORT-UNWRITABLE."""
    parent = _parent(environ)
    try:
        return Path(tempfile.mkdtemp(prefix=_prefix(environ), dir=parent))
    except OSError as error:
        raise NylError(
            Code.REPORT_UNWRITABLE,
            f"Cannot create a report directory in {parent}: {error.strerror}.",
            "set RUNNER_TEMP to a writable directory, and mount it if the job runs in a container",
        ) from error


def is_own_report(file: Path, environ: Mapping[str, str]) -> bool:
    """Return whether a file is a JSON report of one of this job's steps, or a copy of one. Raises OSError."""
    reports = _parent(environ).glob(f"{_prefix(environ)}*/**/*.json")
    return any(filecmp.cmp(file, report, shallow=False) for report in reports)


def _parent(environ: Mapping[str, str]) -> Path:
    return Path(environ.get("RUNNER_TEMP") or tempfile.gettempdir())


def _prefix(environ: Mapping[str, str]) -> str:
    # The runner empties RUNNER_TEMP after each job, but a self-hosted one may be unable to delete a container's files.
    return f"nyl-report-{environ.get('GITHUB_JOB', '')}."
