"""A preview tears down each version of a Command, except those that may delete another environment's resources."""

from types import SimpleNamespace

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import preview_command
from nyl.core.structs import replace
from nyl.engine.removal.teardowns.previews import PreviewTeardowns
from nyl.state.model.documents import Attempts, InputFile, InputRecord
from nyl.units.outcomes import Failed, FailureCategory, Removed
from tests.engine.builders import VANISHES, desired, observed, receipt, snapshot
from tests.engine.rules.tables import table, with_identity, with_spec
from tests.units.commands.test_named_files import tree

DOWN = preview_command("down", "pr-7")
MISSING = NylError(Code.SOURCE_MISSING, "The commit was not found.", "")
UNREADABLE = NylError(Code.REMOTE_UNAVAILABLE, "No access.", "")


@pytest.fixture(autouse=True)
def _no_hidden_states(monkeypatch):
    monkeypatch.setattr("nyl.engine.removal.teardowns.previews.hidden_states", lambda _states: {})


def version(commit, teardown="dropdb pr-7", *failed, **spec):
    """Return the document of `db` in `pr-7`, with the executions that have failed since."""
    document = with_spec(desired(source_commit=commit), teardown=teardown.split(), **spec)
    return replace(with_identity(document, environment="pr-7"), attempts=Attempts(True, versions=failed))


def in_dev(teardown="dropdb shop", *, exists=True, kind="Command"):
    document = with_identity(with_spec(desired(attempts=Attempts()), teardown=teardown.split()), kind=kind)
    return None, snapshot((document, observed("db", receipt()) if exists else None))


class Executor:
    """Records the commits whose teardowns run. `files` has the files of each commit, and `lost` is a missing one."""

    def __init__(self, dev=None, outcomes=None, files=None):
        self.ran, self.warnings, self.fetches = [], [], 0
        self._dev, self._outcomes, self._files = dev or (None, snapshot()), outcomes or {}, files or {}
        self.invocation = self.states = self.recorded = self
        self.workspace = SimpleNamespace(worktree=SimpleNamespace(declared={}))

    def read_all(self, _environments):
        self.fetches += 1
        return {"dev": self._dev}

    def read(self, documents):
        (document,) = documents
        return {"db": MISSING if document.source_commit == "lost" else SimpleNamespace(document=document)}

    def project_directory(self, document):
        if document.source_commit == "lost":
            raise MISSING
        return tree(self._files.get(document.source_commit, {})), ""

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


SHARED = version("a", "dropdb shop")
STACK = with_identity(version("a", "dropdb shop", version("b", "dropdb pr-7-b")), kind="OpenTofu")


@table(
    "document, dev, outcome, ran, warnings",
    {
        "its own name": (version("a"), in_dev(), Removed(), "a", 0),
        "the teardown of dev": (SHARED, in_dev(), "released", "", 1),
        "dev has another teardown": (SHARED, in_dev("dropdb other"), Code.TEARDOWN_INCOMPLETE, "", 0),
        "dev never ran it": (SHARED, in_dev(exists=False), Removed(), "a", 0),
        "dev has another kind": (SHARED, in_dev(kind="OpenTofu"), Removed(), "a", 0),
        "another kind": (STACK, in_dev(), Removed(), "a", 0),
        "another kind with the teardown of dev": (with_identity(SHARED, kind="OpenTofu"), in_dev(), Removed(), "a", 0),
        "only a failed push has its name": (version("a", "dropdb shop", version("b")), in_dev(), Removed(), "b", 1),
        "a failed push lacks its name": (
            version("a", "dropdb pr-7", version("b", "rm x")),
            in_dev(),
            Removed(),
            "a",
            1,
        ),
        "dev is unreadable": (SHARED, UNREADABLE, Code.RESOURCE_CLAIMED, "", 0),
        "dev is unreadable, but it has its name": (version("a"), UNREADABLE, Removed(), "a", 0),
        "another kind while dev is unreadable": (STACK, UNREADABLE, Removed(), "a", 0),
        "claims": (version("a", "dropdb shop", claims=["x"]), in_dev(), Removed(), "a", 0),
        "claims need no other state": (version("a", "dropdb shop", claims=["x"]), UNREADABLE, Removed(), "a", 0),
        "a failed push has claims": (
            version("a", "dropdb pr-7", version("b", "rm x", claims=["x"])),
            in_dev(),
            Removed(),
            "a b",
            0,
        ),
        "its commit is lost": (version("lost"), in_dev(), Code.SOURCE_MISSING, "", 0),
        "the commit of another kind is lost": (
            replace(STACK, source_commit="lost"),
            in_dev(),
            Code.SOURCE_MISSING,
            "",
            0,
        ),
    },
)
def test_only_the_teardowns_of_the_previews_own_resources_run(document, dev, outcome, ran, warnings):
    executor = Executor(dev)
    assert (remove(executor, document), " ".join(executor.ran), len(executor.warnings)) == (outcome, ran, warnings)


def test_a_teardown_with_the_previews_name_reads_no_other_state():
    executor = Executor()
    remove(executor, version("a"))
    assert executor.fetches == 0


@table(
    "corrected, removal, outcome, ran",
    {
        "a removal": (None, DOWN, Code.TEARDOWN_INCOMPLETE, []),
        "resources may remain": (None, None, "released", []),
        "a correction without claims": (version("fix"), DOWN, Code.TEARDOWN_INCOMPLETE, []),
        "a correction with claims": (version("fix", claims=["x"]), DOWN, Removed(), ["fix"]),
    },
)
def test_a_variable_in_an_import_keeps_the_preview_and_only_claims_permit_a_teardown(corrected, removal, outcome, ran):
    files = {"db.js": 'require("./config")', "config.js": "process.env.NYL_ENVIRONMENT"}
    executor = Executor(in_dev("node db.js down"), files={"a": files})
    assert (remove(executor, version("a", "node db.js down"), corrected, removal), executor.ran) == (outcome, ran)


def broken(message):
    return Failed(FailureCategory.EXECUTION, False, message)


REMAINS = broken("the teardown of commit a failed, so its resources may remain: no")
FIRST_TEARDOWN = replace(
    with_identity(desired(), environment="pr-7"), attempts=Attempts(True, versions=(version("c"),))
)
INCOMPLETE = Removed("the teardown of commit c failed: no")
THREE = version("a", "dropdb pr-7", version("b", "dropdb pr-7-b"), version("c", "dropdb pr-7-c"))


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


@pytest.mark.parametrize(("unused", "outcome"), [(False, Removed()), (True, "released")])
def test_a_declared_file_can_tie_a_teardown_to_the_preview(unused, outcome):
    executor = Executor(in_dev("compose down"), files={"a": {"compose.yaml": "name: $NYL_ENVIRONMENT"}})
    inputs = InputRecord((InputFile("compose.yaml", "", unused=unused),))
    assert remove(executor, replace(version("a", "compose down"), inputs=inputs)) == outcome
