"""`nyl vendor`: copy the remote files that rendering needs, such as Helm charts, into the project.

A *snapshot* is the content of the vendor directory, with one *entry* per remote file. To find the files that are in
use, the command renders every *target*, a DeploymentTarget, and reads all remote files through a *collector*:

* `_update_snapshot` uses a `Recorder`, which keeps each file's content, and then writes the snapshot.
* `_check_snapshot`, for --check, uses an `Inspection`, which only notes the entries that are used or missing.
"""

from collections.abc import Iterable, Sequence
from functools import partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems
from nyl.core.structs import replace
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import open_carry_files, open_publication, worktree_session
from nyl.kubernetes.declared.session import RenderOptions, RenderSession, open_download_cache
from nyl.kubernetes.model.resources import Publication
from nyl.kubernetes.publication.branch import PublishedFolder
from nyl.kubernetes.rendering.compiler import compile_target
from nyl.kubernetes.sources.download_readers import Inspection, Recorder
from nyl.kubernetes.sources.downloads import DownloadCache, DownloadReader, title_of
from nyl.kubernetes.sources.vendor import (
    INDEX,
    Snapshot,
    VendorChanges,
    planned_entries,
    vendor_changes,
    write_snapshot,
)
from nyl.project.config import VendorMode

OPERATION = "vendor"


class VendorRequest(Struct, frozen=True):
    """`nyl vendor`."""

    check_only: bool = False
    """Check that the vendor directory is complete, without downloading its files or writing."""
    prune: bool = False
    """Delete entries that no target uses."""
    refresh: bool = False
    """Download all entries again."""


def vendor(workspace: Workspace, request: VendorRequest) -> Report:
    """Vendor or check the remote dependencies of all targets.

    No files are written if a target fails to render. Raises rendering errors, NYL-VENDOR-DISABLED, NYL-VENDOR-IGNORED
    and NYL-VENDOR-CORRUPT.
    """
    if workspace.config.vendor.mode is VendorMode.DISABLED:
        message = "Vendoring is disabled in nyl.toml."
        fix = 'set `mode = "preferred"` or `mode = "required"` in the [vendor] table of nyl.toml'
        raise NylError(Code.VENDOR_DISABLED, message, fix)
    # `no_cache` renders every Release again instead of reusing an earlier result.
    options = RenderOptions(offline=request.check_only, refresh=request.refresh, no_cache=True)
    untracked_inputs = open_carry_files(workspace)  # the files that targets name in `carryFileFromWorktree`
    session = worktree_session(workspace, options, untracked_inputs)
    if request.check_only:
        return _check_snapshot(workspace, session, prune=request.prune)
    return _update_snapshot(workspace, session, request)


def _update_snapshot(workspace: Workspace, session: RenderSession, request: VendorRequest) -> Report:
    folder = session.vendor_folder
    _check_not_ignored(workspace, folder)
    previous = _read_snapshot(session, ignores_errors=request.refresh)
    downloads = open_download_cache(session.cache_folder, session.options)
    recorder = Recorder(previous, elsewhere=downloads, is_refreshing=request.refresh)
    _render_all(workspace, session, recorder).raise_any()  # fills `recorder.digests` and `recorder.found`
    entries = planned_entries(previous.entries, recorder.digests, prune=request.prune)
    if workspace.cancelled():
        raise NylError(
            Code.RUN_CANCELLED, "`nyl vendor` was cancelled before it wrote anything.", "run the command again"
        )
    files = write_snapshot(workspace.root, folder, entries, recorder.found)
    changes = vendor_changes(previous.entries, entries)
    return _report(folder, len(entries), changes, files)


def _check_snapshot(workspace: Workspace, session: RenderSession, *, prune: bool) -> Report:
    snapshot = Snapshot.read(session.tree, session.vendor_folder)
    download_cache = DownloadCache(session.cache_folder / "artifacts", offline=True)
    inspection = Inspection(snapshot, elsewhere=download_cache)
    render_errors = _render_all(workspace, session, inspection).diagnostics  # fills `inspection.used` and `.missing`
    # Each missing file gets its own error below.
    errors = [error for error in render_errors if error.code is not Code.VENDOR_MISSING]
    errors += _corrupt_entries(snapshot)
    missing = sorted(inspection.missing)
    unused: list[str] = []
    knows_all_uses = not render_errors and not errors  # a target that failed to render may use further entries
    if prune and knows_all_uses:
        unused = sorted(snapshot.entries.keys() - inspection.used)
    folder = snapshot.folder
    for key in missing:
        message = f"{title_of(key)} is missing from the vendor directory {folder}."
        errors.append(_stale_error(folder, message, "nyl vendor"))
    for key in unused:
        message = f"No target needs {title_of(key)}, which is in the vendor directory {folder}."
        errors.append(_stale_error(folder, message, "nyl vendor --prune"))
    # The report lists what the command would change without --check.
    changes = VendorChanges(added=tuple(missing), changed=(), removed=tuple(unused))
    return _report(folder, len(snapshot.entries), changes, diagnostics=tuple(errors))


def _report(
    folder: str,
    entry_count: int,
    changes: VendorChanges,
    files: Sequence[str] = (),
    diagnostics: tuple[Diagnostic, ...] = (),
) -> Report:
    details = {
        "folder": folder,
        "captured": entry_count,
        "added": list(changes.added),
        "changed": list(changes.changed),
        "removed": list(changes.removed),
        "files": list(files),
    }
    return Report(ReportKind.OPERATION, diagnostics=diagnostics, operation=OPERATION, details=details)


def _render_all(workspace: Workspace, session: RenderSession, collector: DownloadReader) -> Problems:
    problems = Problems()
    collecting_session = replace(session, collector=collector)
    try:
        for target in collecting_session.declarations.targets.values():
            # A target's inputs can come from its published files, which are read but never vendored.
            open_published = _published_or_cached if session.options.offline else _published
            try:
                compile_target(collecting_session, target, partial(open_published, workspace, target.publication))
            except NylError as error:
                problems.add(error)
    finally:
        collecting_session.close()
    return problems


def _published(workspace: Workspace, publication: Publication) -> PublishedFolder:
    return open_publication(workspace, publication, offline=False)


def _published_or_cached(workspace: Workspace, publication: Publication) -> PublishedFolder:
    """For --check, read the published files as the next rendering would. Use the cache only without the remote."""
    try:
        return _published(workspace, publication)
    except NylError as error:
        if error.diagnostic.code is not Code.REMOTE_UNAVAILABLE:
            raise
        return open_publication(workspace, publication, offline=True)


def _read_snapshot(session: RenderSession, *, ignores_errors: bool) -> Snapshot:
    """With `ignores_errors`, a corrupt snapshot counts as empty, so that --refresh can replace it."""
    try:
        return Snapshot.read(session.tree, session.vendor_folder)
    except NylError:
        if ignores_errors:
            return Snapshot(session.tree, session.vendor_folder)
        raise


def _corrupt_entries(snapshot: Snapshot) -> Iterable[Diagnostic]:
    for key in snapshot.entries:
        try:
            snapshot.get(key)
        except NylError as error:
            yield from error.diagnostics


def _stale_error(folder: str, sentence: str, command: str) -> Diagnostic:
    message = sentence[0].upper() + sentence[1:]  # it can start with an entry's title in lower case
    location = Location(f"{folder}/{INDEX}")
    return Diagnostic(Code.VENDOR_STALE, message, f"run `{command}` and commit the result", location=location)


def _check_not_ignored(workspace: Workspace, folder: str) -> None:
    ignored = workspace.repository.git("check-ignore", "-q", "--", f"{folder}/", cwd=workspace.root).code == 0
    if ignored:
        message = f"The vendor directory {folder} is ignored by Git and cannot be committed."
        raise NylError(
            Code.VENDOR_IGNORED, message, "remove the pattern from .gitignore, or change `vendor.path` in nyl.toml"
        )
