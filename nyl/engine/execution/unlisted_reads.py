"""Warn about the tracked files that a Command reads, and that its `spec.files` neither lists nor excludes.

Suppose that `deploy.sh` copies `config/app.conf`, and the unit has `files: [deploy.sh]`. An edit of `config/app.conf`
then runs nothing, so nyl can notice the omission only while the script runs. That needs inotify. Nothing is stored, and
the execution key does not depend on the result.
"""

import os
import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.text import enumerated
from nyl.engine.prepare.checkouts import Slot, UnitCheckouts
from nyl.engine.prepare.content import MAIN, Content
from nyl.engine.prepare.units import CheckedUnit

_SHOWN = 5


@contextmanager
def warn_about_reads(unit: CheckedUnit, place: UnitCheckouts, slot: Slot, warnings: list[Diagnostic]) -> Iterator[None]:
    """Watch the unit's checkout during the block, and add to `warnings` if it reads an unlisted file."""
    spec = unit.rendered.spec
    request = place.layout.requests[place.layout.places[MAIN]]
    is_whole_commit = request.paths is None
    watch = slot.watch_reads(place) if is_whole_commit and _relies_on_files(spec) else None
    yield
    if watch is None:
        return
    content = place.contents[MAIN]
    unlisted = _unlisted(watch.read_files(), content, request.inputs, spec.get("files", ()))
    if not unlisted:
        return
    names = _names(unlisted, content.folder)
    message = (
        f"The command read {enumerated(names, _SHOWN)}, which `spec.files` does not cover. "
        "Changes there do not run the unit again."
    )
    fix = _fix(spec, names[0])
    warnings.append(Diagnostic(Code.INPUT_UNLISTED, message, fix, Severity.WARNING, location=unit.rendered.location))


def _relies_on_files(spec: Mapping[str, Any]) -> bool:
    """Return False if a fingerprint may stand in for any file, or `files: []` declares that no file matters."""
    if "fingerprint" in spec:
        return False
    return "files" not in spec or bool(spec["files"])


def _unlisted(read: Collection[str], content: Content, listed: Iterable[str], globs: Sequence[str]) -> set[str]:
    """Return the tracked files and submodules that were read, and are neither listed nor excluded."""
    # `git status` and similar commands compare the index with files that the script does not use.
    if any(f"/{path}".endswith("/.git/index") for path in read):
        return set()
    unlisted = {path for path in read if path in content.entries}
    for submodule in content.entries.submodules:
        if any(path.startswith(f"{submodule}/") and "/.git/" not in path for path in read):
            unlisted.add(submodule)
    unlisted.difference_update(listed)
    if not unlisted:
        return unlisted
    return unlisted.difference(*(content.excluded_by(glob) or () for glob in globs))


def _names(paths: Iterable[str], project: str) -> list[str]:
    """Return the paths as `spec.files` would list them, with `dir/*` for several files of one directory."""
    directories = {path: posixpath.dirname(path) for path in paths}
    counts = Counter(directories.values())
    names = set()
    for path, directory in directories.items():
        # `*` also matches subdirectories, so here it would select the whole project.
        contains_project = not directory or f"{project}/".startswith(f"{directory}/")
        name = f"{directory}/*" if counts[directory] > 1 and not contains_project else path
        names.add(_printable(posixpath.relpath(f"/{name}", f"/{project}")))
    return sorted(names)


def _printable(path: str) -> str:
    """Escape control characters and bytes that are not UTF-8, both of which Git allows in a name."""
    text = os.fsencode(path).decode(errors="backslashreplace")
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


def _fix(spec: Mapping[str, Any], example: str) -> str:
    # A `!` glob is an error without an earlier glob.
    otherwise = "exclude the others with a leading `!`" if "files" in spec else "set `files: []` if there are none"
    return (
        f"in `spec.files`, list the files whose changes should run the unit, as in `'{example}'`, and {otherwise}; "
        "any edit of `spec.files` runs the unit again, so leave a one-off script as it is"
    )
