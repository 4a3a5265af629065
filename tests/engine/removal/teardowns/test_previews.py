"""A preview tears down each version of a Command, except those that may delete another environment's resources."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import preview_command
from nyl.core.structs import replace
from nyl.engine.removal.teardowns.previews import PreviewTeardowns
from nyl.state.model.documents import Attempts
from nyl.units.outcomes import Failed, FailureCategory, Removed
from tests.engine.builders import VANISHES, desired, observed, receipt, snapshot
from tests.engine.rules.tables import table, with_identity, with_spec
from tests.support.source_trees import tree_of

DOWN = preview_command("down", "pr-7")
MISSING = NylError(Code.SOURCE_MISSING, "The commit was not found.", "")
UNREADABLE = NylError(Code.REMOTE_UNAVAILABLE, "No access.", "")


@pytest.fixture(autouse=True)
def _no_default_branch(monkeypatch):
    monkeypatch.setattr("nyl.engine.prepare.states.previews.hidden_states", lambda _states: {})
    monkeypatch.setattr("nyl.engine.removal.teardowns.previews.default_branch_projects", lambda _workspace: [])


def version(commit, teardown="dropdb pr-7", *failed, **spec):
    """Return the document of `db` in `pr-7`, with the executions that have failed since."""
    document = with_spec(desired(source_commit=commit), teardown=teardown.split(), **spec)
    return replace(with_identity(document, environment="pr-7"), attempts=Attempts(True, versions=failed))


def in_dev(teardown="dropdb shop", *, exists=True, kind="Command", name="db"):
    document = with_identity(with_spec(desired(name, attempts=Attempts()), teardown=teardown.split()), kind=kind)
    return None, snapshot((document, observed(name, receipt()) if exists else None))


class Executor:
    """Records the commits whose teardowns run. `files` has the files of each commit, and `lost` is a missing one."""

    def __init__(self, dev=None, outcomes=None, files=None, selected=()):
        self.ran, self.warnings, self.fetches = [], [], 0
        self._dev, self._outcomes, self._files = dev or (None, snapshot()), outcomes or {}, files or {}
        self.invocation = self.states = self.recorded = self
        units = [SimpleNamespace(name=name) for name in selected]
        project = SimpleNamespace(declared={"dev": SimpleNamespace(name="dev")}, selected=lambda _: units)
        self.workspace = SimpleNamespace(worktree=project, partial_project_at=lambda _: project)

    def read_all(self, _environments):
        self.fetches += 1
        return {"dev": self._dev}

    def read(self, documents):
        (document,) = documents
        return {"db": MISSING if document.source_commit == "lost" else SimpleNamespace(document=document)}

    def project_directory(self, document):
        if document.source_commit == "lost":
            raise MISSING
        return tree_of(self._files.get(document.source_commit, {})), ""

    def tear_down(self, _unit, document, *_rest):
        self.ran.append(document.source_commit)
        return self._outcomes.get(document.source_commit, Removed())


def remove(executor, document, corrected=None, removal=DOWN):
    """Return the outcome of a unit's teardowns, `released`, or the code of the error that prevents them."""
    teardowns = PreviewTeardowns(executor, lambda _: None, {"db": corrected} if corrected else {}, removal)
    if warning := teardowns.check_sharing(document).release_warning:
        teardowns.warn(warning)
        return "released"
    unit = teardowns.read([document])["db"]
    if isinstance(unit, NylError):
        return unit.diagnostic.code
    return teardowns.tear_down(unit, document, None, None, None)


CLAIMS = {"claims": ["x"]}
SHARED = version("a", "dropdb shop")
STACK = with_identity(version("a", "dropdb shop", version("b", "dropdb pr-7-b")), kind="OpenTofu")
NO_TEARDOWN = with_identity(desired(), environment="pr-7")
KEPT = Code.TEARDOWN_INCOMPLETE


def after_failure(document, failed):
    return replace(document, attempts=Attempts(True, versions=(failed,)))


@table(
    "document, dev, outcome, ran, warnings",
    {
        "dev runs it": (SHARED, in_dev(), KEPT, "", 0),
        "dev runs it with another teardown": (version("a"), in_dev(), KEPT, "", 0),
        "dev runs a copy": (SHARED, in_dev(name="copy"), KEPT, "", 0),
        "dev runs another Command": (version("a"), in_dev(name="other"), Removed(), "a", 0),
        "dev never ran it": (SHARED, in_dev(exists=False), Removed(), "a", 0),
        "dev has another kind": (SHARED, in_dev(kind="OpenTofu"), Removed(), "a", 0),
        "another kind": (STACK, in_dev(), Removed(), "a", 0),
        "another kind with the teardown of dev": (with_identity(SHARED, kind="OpenTofu"), in_dev(), Removed(), "a", 0),
        "a failed push changes the teardown": (after_failure(SHARED, version("b")), None, Removed(), "a", 1),
        "a failed push has claims": (after_failure(SHARED, version("b", **CLAIMS)), None, Removed(), "a b", 0),
        "a failed push adds a teardown": (after_failure(NO_TEARDOWN, version("b")), in_dev(), Removed(), "", 1),
        "it adds claims too": (after_failure(NO_TEARDOWN, version("b", **CLAIMS)), in_dev(), Removed(), "b", 0),
        "claims": (version("a", "dropdb shop", **CLAIMS), in_dev(), Removed(), "a", 0),
        "its commit is lost": (version("lost"), None, Code.SOURCE_MISSING, "", 0),
        "its commit is lost, and dev is unreadable": (version("lost"), UNREADABLE, Code.SOURCE_MISSING, "", 0),
        "the commit of another kind is lost": (replace(STACK, source_commit="lost"), None, Code.SOURCE_MISSING, "", 0),
    },
)
def test_only_the_teardowns_of_the_previews_own_resources_run(document, dev, outcome, ran, warnings):
    executor = Executor(dev)
    assert (remove(executor, document), " ".join(executor.ran), len(executor.warnings)) == (outcome, ran, warnings)


@table(
    "document, dev, selected, outcome",
    {
        "dev selects it": (SHARED, UNREADABLE, ["db"], KEPT),
        "only previews select it": (SHARED, UNREADABLE, ["other"], Removed()),
        "another kind": (STACK, UNREADABLE, ["db"], Removed()),
        "a readable state lacks it": (SHARED, None, ["db"], Removed()),
    },
)
def test_an_unreadable_state_keeps_only_a_command_that_an_environment_selects(document, dev, selected, outcome):
    assert remove(Executor(dev, selected=selected), document) == outcome


def test_a_teardown_with_claims_is_not_compared_with_other_states():
    executor = Executor()
    remove(executor, version("a", **CLAIMS))
    assert executor.fetches == 0


CLAIMED_BY_FAILURE = after_failure(SHARED, version("b", **CLAIMS))


@table(
    "document, corrected, removal, outcome, ran",
    {
        "resources may remain": (SHARED, None, None, "released", []),
        "a failed push has claims": (CLAIMED_BY_FAILURE, None, None, Removed(), ["b"]),
        "a correction replaces that push": (CLAIMED_BY_FAILURE, version("fix"), None, "released", []),
        "a correction without claims": (SHARED, version("fix"), DOWN, KEPT, []),
        "a correction adds a teardown": (NO_TEARDOWN, version("fix"), DOWN, KEPT, []),
        "a correction with claims": (SHARED, version("fix", **CLAIMS), DOWN, Removed(), ["fix"]),
    },
)
def test_only_claims_permit_the_teardown_of_a_command_that_dev_runs(document, corrected, removal, outcome, ran):
    executor = Executor(in_dev())
    assert (remove(executor, document, corrected, removal), executor.ran) == (outcome, ran)


def broken(message):
    return Failed(FailureCategory.EXECUTION, False, message)


REMAINS = broken("the teardown of commit a failed, so its resources may remain: no")
FIRST_TEARDOWN = after_failure(NO_TEARDOWN, version("c", **CLAIMS))
INCOMPLETE = Removed("the teardown of commit c failed: no")
THREE = version("a", "dropdb pr-7", version("b", "dropdb pr-7-b", **CLAIMS), version("c", "dropdb pr-7-c", **CLAIMS))


@table(
    "document, outcomes, expected, ran",
    {
        "the only one fails": (version("a"), {"a": broken("no")}, broken("no"), "a"),
        "all succeed": (THREE, {}, Removed(), "a c b"),
        "the recorded one fails": (THREE, {"c": broken("no"), "a": broken("no")}, REMAINS, "a c b"),
        "the last push fails": (THREE, {"c": broken("no")}, INCOMPLETE, "a c b"),
        "the push that added the step fails": (FIRST_TEARDOWN, {"c": broken("no")}, INCOMPLETE, "c"),
        "one is uncertain": (THREE, {"c": VANISHES}, VANISHES, "a c"),
    },
)
def test_the_other_teardowns_run_after_one_has_failed(document, outcomes, expected, ran):
    executor = Executor(outcomes=outcomes)
    assert (remove(executor, document), executor.ran) == (expected, ran.split())


def test_a_correction_replaces_all_teardowns_and_reports_those_that_it_may_not_cover():
    executor = Executor()
    outcome = remove(executor, THREE, corrected=version("fix", "dropdb pr-7-c"))
    assert (outcome, executor.ran) == (Removed("--source replaced the teardown of the failed commit b"), ["fix"])


@table(
    "before, after, ran",
    {
        "changed": ({"down.sh": "rm a"}, {"down.sh": "rm b"}, "a b"),
        "unchanged": ({"down.sh": "rm a"}, {"down.sh": "rm a"}, "a"),
        "deleted": ({"down.sh": "rm a"}, {}, "a"),
        "only the verify step changed": ({"down.sh": "", "check.sh": "a"}, {"down.sh": "", "check.sh": "b"}, "a"),
    },
)
def test_a_failed_push_with_other_teardown_files_is_torn_down_too(before, after, ran):
    executor = Executor(files={"a": before, "b": after})
    verify = {"verify": ["./check.sh"]}
    remove(executor, version("a", "./down.sh pr-7", version("b", "./down.sh pr-7", **verify), **verify))
    assert executor.ran == ran.split()
