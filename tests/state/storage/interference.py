"""Lose a remote's responses, reject pushes, and send a hold to a run."""

from collections.abc import Callable, Sequence

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.updates import PushResult, RefStatus, RefUpdate
from nyl.state.store import StateStore
from tests.state.worlds import Runner, World


class Wire:
    """A remote whose responses a test can drop: the push lands, but the client gets no confirmation."""

    def __init__(self, runner: Runner) -> None:
        self.repository = runner.repository
        self._remote = runner.parts.remote
        self.lose_responses = False
        self.before_push: Callable[[], object] = lambda: None
        self.around_push: list[tuple[Callable[[], object], Callable[[], object]]] = []
        self.seen_instead: list[dict[str, str] | NylError] = []
        self.pushes = 0
        self.fetches = 0
        runner.store = StateStore(replace(runner.parts, remote=self), runner.environment, runner.location)

    @property
    def description(self) -> str:
        return self._remote.description

    def push(self, updates: Sequence[RefUpdate]) -> PushResult:
        self.pushes += 1
        then, self.before_push = self.before_push, lambda: None
        then()
        arrive, leave = self.around_push.pop() if self.around_push else (then, then)
        arrive()
        result = self._remote.push(updates)
        leave()
        if self.lose_responses:
            return PushResult({update.ref: RefStatus.UNKNOWN for update in updates}, answered=False, tries=3)
        return result

    def fetch(self, *patterns: str) -> dict[str, str]:
        self.fetches += 1
        instead = self.seen_instead.pop() if self.seen_instead else self._remote.fetch(*patterns)
        if isinstance(instead, NylError):
            raise instead
        return instead

    def list(self, *patterns: str) -> dict[str, str]:
        return self._remote.list(*patterns)


REFUSE = 'case "$1" in {ref}) echo "rule 7 says no" >&2; exit 1;; esac'
HOLD = """\
apiVersion: gitops.nyl/v1
kind: Signal
environment: dev
unit: database
hold: {by: bob, at: '2026-10-25T13:05:12Z', reason: incident}
"""


def hold(world: World, run: str) -> None:
    world.edit(f"refs/nyl/dev/signals/{run}", "holds/database.yaml", HOLD)
