"""Tell the templates that a unit of a Terragrunt stack uses from those that `prepare` copies for other units.

`terragrunt stack generate` copies `catalog/app` to `.terragrunt-stack/app`, and `catalog/db` to `.terragrunt-stack/db`.
An edit of `catalog/db/terragrunt.hcl` must not run `app`, so a file of another template counts only if `prepare` has
also read it for something else, or if the unit reads its copy.

Terragrunt does not record where a copy came from, so a template is recognized by its contents. One that `prepare` has
edited after copying it is not recognized, and its files count.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence, Set
from contextlib import closing, contextmanager
from pathlib import Path

from nyl.git.worktree.inotify import Recording, watch_reads
from nyl.units.terraform.terragrunt.copied_files import dependencies_of, files_of
from nyl.units.terraform.terragrunt.session import TerragruntSession

_CONFIGURATIONS = ("terragrunt.hcl", "terragrunt.stack.hcl")
_MANIFEST = ".terragrunt-stack-manifest"
"""`stack generate` writes this file into each directory that it copies."""


def copies_for_other_units(root: Path, directory: Path, read: Set[str]) -> dict[str, str]:
    """Return the original of each file that `prepare` has copied from a template that `directory` does not come from.

    `read` has the paths that `prepare` has read. Like the result's, they are relative to the checkout's `root`.
    """
    templates = {posixpath.dirname(path) for path in read if posixpath.basename(path) in _CONFIGURATIONS}
    templates = {template for template in templates if f"{template}/" in read}  # A copy lists the directory.
    generated = [manifest.parent for manifest in root.rglob(_MANIFEST)] if templates else []
    originals: dict[str, str] = {}
    has_own_template = False
    for template in templates:
        files = (path for path in read if path.startswith(f"{template}/") and not path.endswith("/"))
        names = [path.removeprefix(f"{template}/") for path in files]
        copies = [copy for copy in generated if _has_same_files(root / template, copy, names)]
        # The template of a nested stack is copied to a parent of the unit's directory.
        if any(directory.is_relative_to(copy) for copy in copies):
            has_own_template = True
            continue
        for copy in copies:
            originals |= {f"{copy.relative_to(root)}/{name}": f"{template}/{name}" for name in names}
    # If `prepare` has edited the unit's copy, any of the templates may be its own.
    return originals if has_own_template else {}


def _has_same_files(template: Path, copy: Path, names: Sequence[str]) -> bool:
    try:
        return all((copy / name).read_bytes() == (template / name).read_bytes() for name in names)
    except OSError:
        return False


@contextmanager
def following_templates(
    session: TerragruntSession, root: Path, originals: Mapping[str, str], recording: Recording
) -> Iterator[None]:
    """Add to `recording` the `originals` of the copies that the block reads, except those of dependencies."""
    with recording.paused():
        # The engine's watch lacks the directories that `prepare` has created.
        watch = watch_reads(root) if originals else None
    if watch is None:  # At inotify's limits, every copy may be in use.
        yield
        recording.update(originals.values())
        return
    with closing(watch), watch.recording() as in_copies:
        yield
    copies = in_copies.paths.keys() & originals.keys()
    with recording.paused():
        copies -= files_of(dependencies_of(session.config), copies, session.config)
    recording.update(originals[copy] for copy in copies)
