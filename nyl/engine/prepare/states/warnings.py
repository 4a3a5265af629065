"""Warn that a command with --local works on a copy of the state, which may be outdated."""

from collections.abc import Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.manual import OUTAGE
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore


def offline_warnings(store: StateStore, snapshot: StateSnapshot) -> Iterator[Diagnostic]:
    """With --local, warn that another clone may have deployed a later commit, which this run could undo."""
    record = snapshot.environment_record
    if not store.access.is_local or record is None:
        return
    name = snapshot.environment
    yield Diagnostic(
        Code.STATE_OFFLINE,
        f"Before this command, the clone last saw {name} at commit {record.source_commit[:12]}. If a later commit was "
        "deployed, units that appear up to date may have its changes, and units that run may lose them.",
        "use the clone that has fetched most recently; to roll back a unit that appears up to date, reconcile with "
        f"`--source <commit> --unit <unit> --reapply --reason <text>`; see {OUTAGE}",
        Severity.WARNING,
        name,
    )
