"""Report the leftovers of previews that a removal cannot tear down."""

import posixpath
from collections.abc import Iterator, Mapping, Set
from contextlib import suppress

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, preview_command
from nyl.core.text import enumerated, is_name
from nyl.engine.prepare.states.states import States
from nyl.project.config import FILE_NAME
from nyl.project.resources import PREVIEW_REFS, StateLocation
from nyl.state.model.refs import RunRefKind
from nyl.state.storage.coordination import RefTips


def leftover_warnings(states: States, own: Set[str]) -> Iterator[Diagnostic]:
    """Warn about the previews that `prune` cannot remove. `own` are those of this project."""
    refs = states.preview_refs()
    prefix = f"{StateLocation.usual('*').coordination_prefix}/"
    for name in sorted(
        filter(is_name, {ref.removeprefix(prefix).partition("/")[0] for ref in refs if ref.startswith(prefix)})
    ):
        if PREVIEW_REFS + name not in refs:
            yield from late_run_warnings(states, name, refs)
    for name in sorted(filter(is_name, {ref.removeprefix(PREVIEW_REFS) for ref in refs} - own)):
        yield from _orphan_warnings(states, name)


def _orphan_warnings(states: States, name: str) -> Iterator[Diagnostic]:
    """Warn about another project's expired preview if that project is not in the checkout, and so never prunes it."""
    with suppress(NylError):
        workspace = states.workspace
        record = states.open_remote_at(name, StateLocation.of_preview(name)).read(cached=True).record
        file = posixpath.join((record.project or {}).get("path", "/"), FILE_NAME).lstrip("/")
        is_expired = record.preview is not None and record.preview.expires_at <= workspace.clock.now()
        if is_expired and not (workspace.root / file).is_file():
            message = f"Preview {name} has expired, but belongs to the project {file}, which is not in this checkout."
            fix = Sentence("run ", preview_command("down", name), " in that project, on the preview's branch")
            yield Diagnostic(Code.PREVIEW_SKIPPED, message, fix, Severity.WARNING, name)


def late_run_warnings(states: States, name: str, refs: Mapping[str, str]) -> Iterator[Diagnostic]:
    """Warn about the runs that pushed results after their preview was removed. Their refs are the only record."""
    access = states.open_remote_at(name, StateLocation.of_preview(name)).access
    for run, commit in RefTips(access.refs, refs).of_runs(RunRefKind.RUNS).items():
        with suppress(NylError):  # an unreadable run may be a declared environment's, whose commands report it
            ref = access.coordination.run(run, commit)
            if ref.record.location.get("desiredRef") == access.refs.desired and ref.desired:
                message = (
                    f"Run {run} finished after preview {name} was removed, so resources of "
                    f"{enumerated(sorted(ref.desired))} may remain."
                )
                up = preview_command("up", name)
                down = preview_command("down", name)
                fix = Sentence("to tear them down, run ", up, " and then ", down)
                yield Diagnostic(Code.PREVIEW_SKIPPED, message, fix, Severity.WARNING, name)
