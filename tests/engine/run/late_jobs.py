"""A job whose commit is behind its branch, with a real history and a state in memory."""

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.executions.run_rules import RunRules
from nyl.engine.rules.plans.limits import RunLimits
from nyl.engine.run.newer_tip import NewerTip, check_tip
from nyl.engine.run.own_inputs import own_inputs
from tests.engine.builders import DESIRED, RUN, Estate, S, mark_leaving
from tests.git.building import PatientClock
from tests.support.worlds.world import World

Edit = Callable[[World], object]


class Branch:
    """The branch `main` of a world, and the state of its environment `dev`."""

    def __init__(self, world: World, cleanup: ExitStack) -> None:
        self.world = world.environment()
        self.estate = Estate()
        self.renames: dict[str, str] = {}
        self.rules = RunRules()
        self._cleanup = cleanup

    def merge(self, *edits: Edit) -> Branch:
        """Make one commit for each edit."""
        for edit in edits:
            edit(self.world)
            self.world.git("add", "-A")
            self.world.git("commit", "-q", "--allow-empty", "-m", "Change")
        self.world.git("update-ref", "refs/remotes/origin/main", "HEAD")
        return self

    def start_job(self, *edits: Edit) -> Branch:
        """Merge the edits, and prepare the job of the last one."""
        self.merge(*edits)
        workspace = Workspace.open(self.world.root, self.world.environ, PatientClock(), lambda _: None, is_local=True)
        self.invocation = open_invocation(workspace, Selection(names=("dev",)), SourceChoice())
        self.slots = self._cleanup.enter_context(self.invocation.open_slots())
        self.own = own_inputs(self.invocation, self.invocation.prepare("dev"), self.slots, Promotions())
        self.estate.declare(*(unit.rendered for unit in self.own.prepared.units.values()))
        self.estate.inputs = self.own.inputs
        return self

    def deploy(self, *edits: Edit, **options: Any) -> Branch:
        """Merge the edits, and run the job of the last one."""
        self.start_job(*edits).estate.run(**options)
        written = (document for document in self.estate.state.desired.values() if document.source_commit == S)
        self.estate.record(*(replace(document, source_commit=self.own.prepared.source.commit) for document in written))
        return self

    def tip(self, only: frozenset[str] | None = None) -> NewerTip | None:
        """Check the job against the branch."""
        estate = self.estate
        facts = RunFacts("dev", RUN, S, S, DESIRED, NO_SECRETS)
        ledger = estate.ledger()
        removals = mark_leaving(estate.removals(facts), ledger)
        ledger.renames.update(self.renames)
        resolver = estate.resolver(ledger, self.rules)
        return check_tip(self.invocation, self.own, resolver, removals, self.slots, RunLimits(only=only))

    def objection(self) -> str:
        """Return what a newer commit does to stop the job, or ""."""
        try:
            assert self.tip() is not None
        except NylError as error:
            if error.diagnostic.code is not Code.SOURCE_SUPERSEDED:
                raise
            return error.diagnostic.message.partition("the newer commit ")[2].partition(" ")[2].rstrip(".")
        return ""
