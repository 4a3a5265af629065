"""A job's checkout of real commits, with a state in memory. Commits are given by their names."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

from nyl.core.structs import replace
from nyl.engine.prepare.environments.environment import PreparedEnvironment, RenderedEnvironment
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source, watch_sources
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.inputs import UnitInputs
from nyl.engine.source_commit.branch_tips import newer_tip
from nyl.engine.source_commit.source_checks import check_source
from nyl.git.commits import CommitSpec, CommitWriter
from nyl.git.worktree.snapshots import WorktreeSnapshot
from nyl.project.resources import Environment, EnvironmentSource
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import EnvironmentRecord, InputRecord
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.units.driver import Driver
from tests.engine.builders import COMMAND, EARLIER, StillClock, check, desired, environment, run_ref, snapshot, unit
from tests.git.building import ME
from tests.git.named_commits import NamedCommits

OVERRIDE = "sourceOverride: {}"
"""The part of a transition's message that shows a run with --source."""


def prepared(
    source: Source, *units: RenderedUnit, declared: Environment | None = None, driver: Driver = COMMAND
) -> PreparedEnvironment:
    """Return dev with units that read no files."""
    project = SimpleNamespace(paths_from=lambda _: ())
    rendered = RenderedEnvironment(declared or environment(), source, project, Rendering({}))
    checked = check(*units, driver=driver)
    inputs = dict.fromkeys(checked, UnitInputs(InputRecord(), {}))
    return PreparedEnvironment(rendered, checked, tuple(checked), {}, inputs)


def deployed_state(commit: str) -> StateSnapshot:
    """Return dev's state after a commit has deployed the unit `db`."""
    record = EnvironmentRecord("dev", commit, ("db",), environment().document)
    return snapshot((desired(source_commit=commit), None), environment_record=record)


def dead_run(commit: str, operation: str = "reconcile") -> dict[str, RunRef]:
    """Return the run refs after a run of a commit was killed."""
    run = run_ref()
    return {EARLIER: replace(run, record=replace(run.record, source_commit=commit, operation=operation))}


def worktree_source(commit: str, base: str | None) -> Source:
    return Source(commit, snapshot=WorktreeSnapshot(commit, base, True, 1, 0.0))


@dataclass
class Job:
    """A run of dev from the checkout `head`, after the commit `deployed`."""

    head: str
    deployed: str | None = None
    refs: Mapping[str, str] = field(default_factory=dict)
    """The remote's refs. By default, `main` is at `v3`."""
    branch: str | None = None
    """The checked-out branch."""
    clone: tuple[str, ...] | None = None
    """The options of `git clone`. Without them, the project has no remote."""
    is_local: bool = False
    variables: Mapping[str, str] = field(default_factory=dict)
    is_unprotected: bool = False
    revision: str | None = None
    pin: str | None = None
    promotion_path: str | None = None
    transition: str | None = ""
    """The message of the state commit that records `deployed`; None if the state's history lacks that commit."""
    changes_unit: bool = True

    def start(self, commits: NamedCommits, directory: Path) -> Checkout:
        root = commits.repository(directory / "origin", {"main": "v3", **self.refs})
        if self.clone is not None:
            root = commits.clone(root, *self.clone)
        commits.switch(root, self.head, self.branch)
        return Checkout(self, commits, root)


class Checkout:
    """A started job. A test may use Git in `root`, and replace `source` or `state`, before it calls a check."""

    def __init__(self, job: Job, commits: NamedCommits, root: Path) -> None:
        self.root = root
        environ = {**commits.environ, **job.variables}
        self.workspace = Workspace.open(root, environ, StillClock(), lambda _: None, is_local=job.is_local)
        declared = EnvironmentSource(job.revision, commits.get(job.pin), job.promotion_path)
        self.environment = environment(source=declared, allow_unprotected_source=job.is_unprotected)
        self.source = Source(commits[job.pin or job.head])
        self.state = deployed_state(commits[job.deployed]) if job.deployed else snapshot()
        self._job = job

    def check_source(self):
        declared, state = self._read_state()
        return check_source(
            self.workspace, declared, States(self.workspace).open_unchecked(self.environment), state
        ).warnings

    def newer_tip(self) -> str | None:
        return newer_tip(self.workspace, *self._read_state())

    def _read_state(self) -> tuple[PreparedEnvironment, StateSnapshot]:
        """Write the state's last transition, and fetch the watched refs, as a read of the state does."""
        message = self._job.transition
        files = {} if message is None else {"desired/environment.yaml": b""}
        writer = CommitWriter(self.workspace.repository)
        (transition,) = writer.write([CommitSpec(f"Run\n\n{message}\n".encode(), ME, 1, changes=files)])
        self.workspace.watched_refs.states.add(transition)
        watch_sources(self.workspace, [self.environment])
        SourceRemote(self.workspace).tips()
        db = unit("db", command=["./other.sh"]) if self._job.changes_unit else unit("db")
        return prepared(self.source, db, declared=self.environment), replace(self.state, desired_commit=transition)
