"""The deletion policy that a Git history gives a recorded unit, and the unreadable files that stop its removal."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.environments.environment import PreparedEnvironment, RenderedEnvironment
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.removal.evidence.removal_checks import CheckedRemovals, check_removals
from nyl.engine.removal.evidence.removal_evidence import deletion_policies
from nyl.engine.removal.evidence.requested_checks import commits_for_exclusions, find_protected_units
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.forks import Forks
from nyl.project.resources import EnvironmentSource
from nyl.project.templating.units import Rendering
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import Attempts, DesiredUnit, EnvironmentRecord, LifecycleState, ObservedUnit
from tests.engine import builders
from tests.engine.builders import COMMAND, HOLD, Estate, desired, environment, observed, receipt, snapshot
from tests.engine.projects import refusal, workspace
from tests.engine.rules.tables import OMISSION, REQUESTED, table, with_spec
from tests.support.worlds import declarations
from tests.support.worlds.world import World

RETAIN = DeletionPolicy.RETAIN
TEARDOWN = DeletionPolicy.TEARDOWN
FILE = "units/db.yaml"
OLD = "units/old.yaml"
DRIVERS = RecordedDrivers(lambda _: COMMAND)
MISSING = "f" * 40
ENCRYPTED = b"\0GITCRYPT\0" + b"\xff" * 100
DEV = environment(labels={"zone": "eu"}, match_labels={"tier": "a"})


class Link(NamedTuple):
    target: str


class Submodule(NamedTuple):
    """A checked-out submodule with one file."""

    text: str


Change = Mapping[str, str | bytes | Link | Submodule | None]
"""The paths that a commit changes. None deletes one."""


def unit(name: str = "db", tier: str = "a", **spec: Any) -> str:
    return declarations.command(name, ["true"], {"tier": tier}, teardown=["true"], **spec)


def group(name: str = "eu", zone: str = "eu") -> str:
    spec = {"environmentSelector": {"matchLabels": {"zone": zone}}}
    return declarations.resource("gitops.nyl/v1", "EnvironmentGroup", name, spec)


def mistyped(text: str) -> str:
    return text.replace("apiVersion", "apiversion")


DB = {FILE: unit()}
KEPT = {FILE: unit(deletionPolicy="Retain")}
DISABLED = {FILE: unit(enabled=False)}
INVALID = {FILE: unit(deletionPolicy="{{ values.missing }}")}
REMOVED = {FILE: None}
GROUP = {"eu.yaml": group()}
SECRET = {"secret.yaml": ENCRYPTED}


def commit(world: World, *changes: Change) -> list[str]:
    """Make one commit for each change, and return their IDs."""
    commits = []
    for change in changes:
        for path, content in change.items():
            change_path(world, path, content)
        commits.append(world.commit(push=False))
    return commits


def change_path(world: World, path: str, content: str | bytes | Link | Submodule | None) -> None:
    if content is None:
        world.remove(path)
    elif isinstance(content, Link):
        (world.root / path).symlink_to(content.target)
    elif isinstance(content, Submodule):
        world.write(f"{path}/unit.yaml", content.text)
        for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-qm", "Change"]):
            world.git(*arguments, cwd=world.root / path)
    else:
        world.write(path, content)


@pytest.fixture
def offline(world: World) -> World:
    """A project whose remote is unreachable."""
    world.git("remote", "set-url", "origin", str(world.tmp / "gone.git"))
    return world


def recorded(source_commit: str, **fields: Any) -> DesiredUnit:
    return with_spec(desired(source_commit=source_commit, **fields), teardown=["true"])


def policy(
    world: World, document: DesiredUnit, deployed: str | None, source: str = "", clone: Path | None = None
) -> str:
    """Return the unit's policy at HEAD, or the file that makes it unknown."""
    where = workspace(world, clone)
    try:
        return deletion_policies(where, DEV, source or where.head or "", [document], deployed)["db"]
    except NylError as error:
        location = error.diagnostic.location
        return location.file if location else error.diagnostic.code


@table(
    "history, expected",
    {
        "deleted": ([DB, REMOVED], TEARDOWN),
        "retained before it is deleted": ([DB, KEPT, REMOVED], RETAIN),
        "invalid before it is deleted": ([DB, INVALID, REMOVED], FILE),
        "encrypted": ([DB, {FILE: ENCRYPTED}], FILE),
        "no longer parses": ([DB, {FILE: "a: [\n"}], FILE),
        "mistyped in another file": ([DB, {**REMOVED, OLD: mistyped(unit())}], OLD),
        "mistyped for another environment": ([DB, {**REMOVED, OLD: mistyped(unit(tier="b"))}], TEARDOWN),
        "another unit is mistyped": ([DB, {**REMOVED, OLD: mistyped(unit("web"))}], TEARDOWN),
        "disabled beside a mistyped copy": ([DB, {**DISABLED, OLD: mistyped(unit())}], TEARDOWN),
        "disabled beside a mistyped group": ([DB, {**DISABLED, "eu.yaml": mistyped(group())}], "eu.yaml"),
        "deselected beside a mistyped group": ([DB, {FILE: unit(tier="b"), "eu.yaml": mistyped(group())}], TEARDOWN),
        "deselected beside a broken document": ([DB, {FILE: unit(tier="b") + "---\na: [\n"}], TEARDOWN),
        "deselected in another file": ([DB, {**REMOVED, OLD: unit(tier="b")}], TEARDOWN),
        "encrypted beside a deselected namesake": ([DB, {FILE: ENCRYPTED, OLD: unit(tier="b")}], FILE),
        "disabled beside an encrypted file": ([DB, {FILE: ENCRYPTED, OLD: unit(enabled=False)}], TEARDOWN),
        "moved into an encrypted file": ([DB, {**REMOVED, **SECRET}], "secret.yaml"),
        "an encrypted file follows the removal": ([DB, REMOVED, SECRET], TEARDOWN),
        "an encrypted namesake follows the removal": ([DB, REMOVED, {"db.yaml": ENCRYPTED}], "db.yaml"),
        "an encrypted namesake was deployed": ([{**DB, "db.yaml": ENCRYPTED}, REMOVED, SECRET], TEARDOWN),
    },
)
def test_a_unit_leaves_only_if_its_declaration_is_readable_or_gone(
    alone: World, history: Sequence[Change], expected: str
) -> None:
    first = commit(alone, *history)[0]
    assert policy(alone, recorded(first), first) == expected


WEB = {"units/web.yaml": unit("web")}


@table(
    "before, after, expected",
    {
        "a new link to an unavailable file": (WEB, {"all.yaml": Link("/nowhere")}, "all.yaml"),
        "an old link to an unavailable file": ({"all.yaml": Link("/nowhere")}, {}, TEARDOWN),
        "a new link while the directory remains": (WEB, {"vendor": Link("/nowhere")}, TEARDOWN),
        "a new link instead of the directory": ({}, {"vendor": Link("/nowhere")}, "vendor"),
        "an old link to the declaration": (
            {"all.txt": "", "all.yaml": Link("all.txt")},
            {"all.txt": unit()},
            "all.yaml",
        ),
        "a link to another unit": ({}, {"all.txt": unit("web"), "all.yaml": Link("all.txt")}, TEARDOWN),
        "a new submodule with the declaration": (WEB, {"vendor": Submodule(unit())}, "vendor"),
        "an unchanged submodule with a namesake": ({"vendor": Submodule(unit())}, {}, TEARDOWN),
    },
)
def test_a_link_stops_the_removal_if_the_declaration_may_have_moved_behind_it(
    alone: World, before: Change, after: Change, expected: str
) -> None:
    first, _ = commit(alone, {**DB, **before}, {**REMOVED, **after})
    assert policy(alone, recorded(first), first) == expected


@table(
    "history, expected",
    {
        "encrypted": ([GROUP, {"eu.yaml": ENCRYPTED}], "eu.yaml"),
        "no longer parses": ([GROUP, {"eu.yaml": "a: [\n"}], "eu.yaml"),
        "deleted": ([GROUP, {"eu.yaml": None}], TEARDOWN),
        "mistyped": ([GROUP, {"eu.yaml": None, "all.yaml": mistyped(group())}], "all.yaml"),
        "another group is mistyped": ([GROUP, {"eu.yaml": mistyped(group("us"))}], TEARDOWN),
        "a unit with its name is mistyped": ([GROUP, {"eu.yaml": mistyped(unit("eu"))}], TEARDOWN),
        "moved into an encrypted file": ([GROUP, {"eu.yaml": None, **SECRET}], "secret.yaml"),
        "unchanged beside an encrypted file": ([GROUP, SECRET], TEARDOWN),
        "of other environments": ([{"eu.yaml": group(zone="us")}, {"eu.yaml": ENCRYPTED}], TEARDOWN),
    },
)
def test_an_unreadable_group_stops_the_removal_of_a_unit_that_it_may_select(
    alone: World, history: Sequence[Change], expected: str
) -> None:
    first, _ = commit(alone, {**DB, **history[0]}, {FILE: unit(tier="b"), **history[1]})
    assert policy(alone, recorded(first), first) == expected


@table("change", {"deleted": REMOVED, "deselected in another file": {**REMOVED, OLD: unit(tier="b")}})
def test_an_encrypted_group_stops_the_removal_although_the_units_own_file_is_gone(alone: World, change: Change) -> None:
    first, *_ = commit(alone, {**DB, **GROUP}, change, {"eu.yaml": ENCRYPTED})
    assert policy(alone, recorded(first), first) == "eu.yaml"


def test_a_deselected_unit_leaves_although_its_commit_is_lost(alone: World) -> None:
    commit(alone, DB, {FILE: unit(tier="b")})
    assert policy(alone, recorded(MISSING), None) == TEARDOWN


@pytest.mark.parametrize(("enabled", "expected"), [(False, TEARDOWN), ("{{ 1 == 2 }}", "eu.yaml")])
def test_an_unreadable_group_may_only_enable_a_templated_unit(alone: World, enabled: object, expected: str) -> None:
    first, _ = commit(alone, {**DB, **GROUP}, {FILE: unit(enabled=enabled), "eu.yaml": ENCRYPTED})
    assert policy(alone, recorded(first), first) == expected


@pytest.mark.parametrize("deployed", [None, MISSING])
def test_files_that_follow_the_removal_are_only_compared_with_a_deployed_commit(alone: World, deployed: Any) -> None:
    first, *_ = commit(alone, {**DB, **GROUP}, REMOVED, {"db.yaml": ENCRYPTED, "eu.yaml": None})
    assert policy(alone, recorded(first), deployed) == TEARDOWN


def test_a_removal_fetches_nothing_if_no_commit_was_deployed(offline: World) -> None:
    first, *_ = commit(offline, DB, REMOVED, {"db.yaml": ENCRYPTED})
    assert policy(offline, recorded(first), None) == TEARDOWN


@table(
    "change, expected",
    {
        "an encrypted file": (SECRET, "secret.yaml"),
        "a link to an unavailable directory": ({"vendor": Link("/nowhere")}, "vendor"),
        "a link to another unit": ({"all.txt": unit("web"), "all.yaml": Link("all.txt")}, TEARDOWN),
    },
)
def test_any_unreadable_file_may_declare_a_unit_whose_commit_is_lost(
    alone: World, change: Change, expected: str
) -> None:
    commit(alone, change)
    assert policy(alone, recorded(MISSING), None) == expected


def test_an_encrypted_file_may_declare_the_unit_after_a_force_push_but_not_in_a_rollback(alone: World) -> None:
    base, added = commit(alone, SECRET, {**DB, "secret.yaml": None})
    alone.git("reset", "-q", "--hard", base)
    assert policy(alone, recorded(added), added) == TEARDOWN
    commit(alone, WEB)
    assert policy(alone, recorded(added), added) == "secret.yaml"


def test_a_shallow_clone_cannot_decide_a_teardown_but_can_release(world: World) -> None:
    first, _ = commit(world, DB, REMOVED)
    world.commit()
    clone = world.clone("ci", "--depth=1")
    world.git("remote", "remove", "origin", cwd=clone)
    assert policy(world, recorded(first), first, clone=clone) == Code.SOURCE_MISSING
    assert policy(world, desired(source_commit=first), first, clone=clone) == TEARDOWN


def test_every_unit_with_an_unknown_policy_is_reported(alone: World) -> None:
    first, last = commit(alone, {**DB, **WEB}, {FILE: ENCRYPTED, "units/web.yaml": ENCRYPTED})
    documents = [recorded(first), recorded(first, name="web")]
    text = refusal(lambda: deletion_policies(workspace(alone), DEV, last, documents), Code.DECLARATION_UNREADABLE)
    assert len(text.splitlines()) == 2


def test_a_unit_without_a_teardown_needs_no_valid_declaration(alone: World) -> None:
    first, *_ = commit(alone, DB, INVALID, REMOVED)
    assert policy(alone, desired(source_commit=first), first) == TEARDOWN


OLD_KEPT = {OLD: unit("old", deletionPolicy="Retain")}


@table(
    "before, rename, after, expected",
    {
        "restored with Retain": ({}, {}, [{**REMOVED, **OLD_KEPT}, {OLD: None}], RETAIN),
        "restored without Retain": ({}, {}, [{**REMOVED, OLD: unit("old")}, {OLD: None}], TEARDOWN),
        "restored, then encrypted": ({}, {}, [{**REMOVED, OLD: unit("old")}, {OLD: ENCRYPTED}], OLD),
        "restored with Retain, then renamed again": (
            {},
            {},
            [{**REMOVED, **OLD_KEPT}, {OLD: unit("store", movedFrom="old", deletionPolicy="Retain")}, {OLD: None}],
            RETAIN,
        ),
        "retained only before the rename": (OLD_KEPT, {OLD: None}, [REMOVED], TEARDOWN),
        "reused by another unit": ({}, OLD_KEPT, [REMOVED], TEARDOWN),
        "reused later, and renamed beside the unit": (
            {},
            {},
            [OLD_KEPT, {OLD: unit("store", movedFrom="old", deletionPolicy="Retain")}, {**REMOVED, OLD: None}],
            TEARDOWN,
        ),
        "reused by a unit that was renamed since": (
            OLD_KEPT,
            {OLD: unit("store", movedFrom="old", deletionPolicy="Retain")},
            [REMOVED],
            TEARDOWN,
        ),
    },
)
def test_the_declaration_that_a_reverted_rename_restores_counts(
    alone: World, before: Change, rename: Change, after: Sequence[Change], expected: str
) -> None:
    renamed = commit(alone, before, {**DB, **rename}, *after)[1]
    assert policy(alone, recorded(renamed, former_names=("old",)), renamed) == expected


def test_a_filtered_file_may_declare_a_former_name(alone: World) -> None:
    for direction in ("clean", "smudge"):
        alone.git("config", f"filter.rot13.{direction}", "tr a-zA-Z n-za-mN-ZA-M")
    renamed, *_ = commit(alone, DB, REMOVED, {".gitattributes": f"{OLD} filter=rot13\n", **OLD_KEPT})
    assert policy(alone, recorded(renamed, former_names=("old",)), renamed) == OLD


# The commits that `nyl teardown` reads


def ledger_of(document: DesiredUnit, deployed: str | None, known: ObservedUnit | None = None, **fields: Any) -> Ledger:
    record = EnvironmentRecord("dev", deployed, ("db",), {}) if deployed else None
    state = snapshot((document, known or observed("db", receipt())), environment_record=record, **fields)
    return Estate(state=state).ledger()


class Promoted(NamedTuple):
    source_commit: str


class Branches(NamedTuple):
    """`main` adds Retain to `db` and `fix` removes it again. `side` has Retain, and `topic` has none."""

    world: World
    commits: Mapping[str, str]

    def setting(self, head: str, deployed: str | None = None, promoted: str | None = None, **source: Any) -> Any:
        """Check out a commit, and return the workspace, environment and ledger of a teardown."""
        self.world.git("checkout", "-q", "--detach", self.commits[head])
        ids = {**self.commits, "missing": MISSING}
        promotions = {"path": Promoted(ids[promoted])} if promoted else {}
        ledger = ledger_of(recorded(ids["base"]), deployed and ids[deployed], promotions=promotions)
        is_unprotected = source.pop("unprotected", False)
        wanted = EnvironmentSource(
            **{key: ids.get(value, value) if key == "commit" else value for key, value in source.items()}
        )
        return workspace(self.world), replace(DEV, source=wanted, allow_unprotected_source=is_unprotected), ledger


@pytest.fixture(scope="module")
def branches(tmp_path_factory: pytest.TempPathFactory) -> Branches:
    world = World(tmp_path_factory.mktemp("branches"))
    base, main = commit(world, DB, KEPT)
    world.git("push", "-q", "origin", "main")
    world.git("checkout", "-q", "--detach")
    (fix,) = commit(world, DB)
    world.git("checkout", "-q", base)
    topic, side = commit(world, WEB, KEPT)
    return Branches(world, {"base": base, "main": main, "fix": fix, "topic": topic, "side": side})


PROMOTED = {"promotion_path": "path"}


@table(
    "setting, expected",
    {
        "the tip of an outdated checkout": ({"head": "base"}, RETAIN),
        "a pinned commit": ({"head": "base", "commit": "base"}, TEARDOWN),
        "an unprotected source": ({"head": "base", "unprotected": True}, TEARDOWN),
        "a promoted commit": ({"head": "base", "promoted": "main", **PROMOTED}, RETAIN),
        "a commit that was not promoted": ({"head": "base", "promoted": "base", **PROMOTED}, TEARDOWN),
        "no promotion": ({"head": "base", **PROMOTED}, None),
        "a lost promoted commit": ({"head": "base", "promoted": "missing", **PROMOTED}, None),
        "a Retain in the checkout": ({"head": "main", "promoted": "base", **PROMOTED}, RETAIN),
        "a Retain in the checkout without a promotion": ({"head": "main", **PROMOTED}, RETAIN),
        "a Retain that the source removed": ({"head": "main", "commit": "fix", "unprotected": True}, TEARDOWN),
        "a deployed Retain that was removed": ({"head": "fix", "deployed": "main", "unprotected": True}, TEARDOWN),
        "an unmerged removal of a deployed Retain": ({"head": "fix", "deployed": "main"}, RETAIN),
        "a Retain deployed from a branch": ({"head": "base", "deployed": "side", "unprotected": True}, RETAIN),
        "a lost deployed commit": ({"head": "base", "deployed": "missing", "unprotected": True}, TEARDOWN),
        "a deleted branch": ({"head": "base", "revision": "gone"}, TEARDOWN),
    },
)
def test_tearing_down_an_environment_obeys_a_retain_in_any_current_commit(
    branches: Branches, setting: Mapping[str, Any], expected: DeletionPolicy | None
) -> None:
    protected = find_protected_units(*branches.setting(**setting), DRIVERS)
    assert protected.policies.get("uid-db") == expected


@table(
    "source, override, expected",
    {
        "a branch": ({}, "base", TEARDOWN),
        "an unmerged branch": ({}, "side", RETAIN),
        "a promoted environment": (PROMOTED, "main", RETAIN),
    },
)
def test_the_source_option_selects_the_policies_of_one_commit(
    branches: Branches, source: Mapping[str, Any], override: str, expected: DeletionPolicy
) -> None:
    protected = find_protected_units(*branches.setting("base", **source), DRIVERS, branches.commits[override])
    assert protected.policies == {"uid-db": expected}


@table("is_spared, expected", {"spared": (True, RETAIN), "active": (False, TEARDOWN)})
def test_only_a_spared_unit_gets_a_retain_from_another_branch(
    branches: Branches, is_spared: bool, expected: DeletionPolicy
) -> None:
    where, dev, _ = branches.setting("base", commit="base")
    base = branches.commits["base"]
    document = recorded(base, lifecycle=LifecycleState.RETAINED, spared_since=base) if is_spared else recorded(base)
    protected = find_protected_units(where, dev, ledger_of(document, None), DRIVERS)
    assert protected.policies == {"uid-db": expected}


def test_a_spared_unit_is_torn_down_with_its_environment_if_no_branch_retains_it(alone: World) -> None:
    (first,) = commit(alone, DB)
    ledger = ledger_of(recorded(first, lifecycle=LifecycleState.RETAINED, spared_since=first), first)
    protected = find_protected_units(workspace(alone), DEV, ledger, DRIVERS)
    assert protected.policies == {"uid-db": TEARDOWN}


def test_an_unreachable_remote_stops_the_teardown_of_an_environment(offline: World) -> None:
    (first,) = commit(offline, DB)
    ledger = ledger_of(recorded(first), first)
    refusal(lambda: find_protected_units(workspace(offline), DEV, ledger, DRIVERS), Code.REMOTE_UNAVAILABLE)


@table(
    "document",
    {
        "it has no teardown": desired(),
        "its teardown was requested": recorded(MISSING, lifecycle=LifecycleState.DELETING, deletion=REQUESTED),
    },
)
def test_the_remote_is_not_needed_if_no_policy_can_keep_a_unit(offline: World, document: DesiredUnit) -> None:
    (first,) = commit(offline, DB)
    protected = find_protected_units(workspace(offline), DEV, ledger_of(document, first), DRIVERS)
    assert protected.policies == {}


@pytest.mark.parametrize("is_promoted", [False, True])
def test_tearing_down_a_target_fetches_nothing_if_no_commit_was_deployed(offline: World, is_promoted: bool) -> None:
    (first,) = commit(offline, KEPT)
    staging = replace(DEV, source=EnvironmentSource(**PROMOTED))
    ledger = ledger_of(recorded(first), None, promotions={"path": Promoted(first)} if is_promoted else {})
    protected = find_protected_units(workspace(offline), staging, ledger, DRIVERS)
    assert protected.policies == {"uid-db": RETAIN}


@pytest.mark.parametrize(("is_unprotected", "expected"), [(False, RETAIN), (True, TEARDOWN)])
def test_only_an_allowed_source_removes_a_recorded_retain(
    branches: Branches, is_unprotected: bool, expected: str
) -> None:
    where, dev, _ = branches.setting("fix", unprotected=is_unprotected)
    document = with_spec(recorded(branches.commits["main"]), deletionPolicy="Retain")
    protected = find_protected_units(where, dev, ledger_of(document, None), DRIVERS)
    assert protected.policies == {"uid-db": expected}


@table(
    "setting, expected",
    {
        "the tip": ({"head": "main", "deployed": "base"}, ["main"]),
        "an outdated checkout": ({"head": "base"}, ["main"]),
        "a pinned commit": ({"head": "topic", "commit": "base"}, ["base"]),
        "an unmerged branch": ({"head": "topic", "deployed": "base"}, ["topic", "base"]),
        "an unmerged branch before the first run": ({"head": "topic"}, ["topic"]),
        "a lost deployed commit": ({"head": "topic", "deployed": "missing"}, ["topic"]),
        "a deleted branch": ({"head": "topic", "deployed": "base", "revision": "gone"}, ["base"]),
        "a promotion": ({"head": "topic", "promoted": "base", **PROMOTED}, ["base", "topic"]),
        "a promotion of the checkout": ({"head": "base", "promoted": "base", **PROMOTED}, ["base"]),
        "no promotion": ({"head": "topic", **PROMOTED}, ["topic"]),
        "a lost promoted commit": ({"head": "topic", "promoted": "missing", **PROMOTED}, ["topic"]),
    },
)
def test_the_commits_that_can_exclude_a_teardown(
    branches: Branches, setting: Mapping[str, Any], expected: Sequence[str]
) -> None:
    assert commits_for_exclusions(*branches.setting(**setting)) == [branches.commits[name] for name in expected]


def test_only_the_deployed_commit_is_current_without_a_promotion_and_a_checked_out_commit(alone: World) -> None:
    (first,) = commit(alone, DB)
    alone.git("checkout", "-q", "--orphan", "unborn")
    staging = replace(DEV, source=EnvironmentSource(**PROMOTED))
    assert commits_for_exclusions(workspace(alone), staging, ledger_of(recorded(first), first)) == [first]


# Units that a source commit merely lacks


class Fork(NamedTuple):
    """`added` declares `db` after `base`, `removed` deletes it again, and `hotfix` starts at `base`."""

    world: World
    base: str
    added: str
    disabled: str
    removed: str
    hotfix: str

    def check(self, ledger: Ledger, source: str, head: str = "", *, spares: bool = True, **units: CheckedUnit) -> int:
        """Apply the checks to the ledger, and return the number of warnings."""
        checked = self.checked(ledger, source, head, spares=spares, **units)
        ledger.apply(checked.edits)
        return len(checked.warnings)

    def checked(self, ledger: Ledger, source: str, head: str, *, spares: bool = True, **units: Any) -> CheckedRemovals:
        """Check the removals of a commit that declares only `units`."""
        self.world.git("checkout", "-q", "--detach", head or source)
        where = workspace(self.world)
        rendered = RenderedEnvironment(DEV, Source(source), where.partial_project_at(source), Rendering({}))
        prepared = PreparedEnvironment(rendered, units, (), {}, {})
        forks = Forks(where, prepared, States(where).store(DEV), ledger) if spares else None
        return check_removals(prepared, ledger, where, forks)


@pytest.fixture(scope="module")
def fork(tmp_path_factory: pytest.TempPathFactory) -> Fork:
    world = World(tmp_path_factory.mktemp("fork"), remote=False)
    main = commit(world, {}, DB, DISABLED, REMOVED)
    world.git("checkout", "-q", main[0])
    return Fork(world, *main, *commit(world, {"README": ""}))


def spared_since(ledger: Ledger) -> str | None:
    return ledger.documents["db"].spared_since


@pytest.mark.parametrize("has_record", [False, True])
def test_a_hotfix_spares_a_unit_and_warns(fork: Fork, has_record: bool) -> None:
    ledger = ledger_of(recorded(fork.added), fork.added if has_record else None)
    assert (fork.check(ledger, fork.hotfix), spared_since(ledger)) == (1, fork.added)


def test_a_unit_without_a_teardown_is_spared_without_a_warning(fork: Fork) -> None:
    ledger = ledger_of(desired(source_commit=fork.added), fork.added)
    assert (fork.check(ledger, fork.hotfix), spared_since(ledger)) == (0, fork.added)


def test_a_hotfix_does_not_spare_a_unit_that_it_declares(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added), fork.added)
    declared = builders.check(builders.unit("db"))
    assert (fork.check(ledger, fork.hotfix, **declared), ledger.changed_documents) == (0, {})


def test_a_unit_that_another_kind_replaces_gets_no_warning_that_it_is_kept(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added), fork.added)
    db = builders.check(builders.unit("db"))["db"]
    assert fork.check(ledger, fork.hotfix, db=replace(db, rendered=replace(db.rendered, kind="OpenTofu"))) == 0


def test_no_unit_is_spared_without_the_branch_history(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added), fork.added)
    assert (fork.check(ledger, fork.hotfix, spares=False), ledger.changed_documents) == (0, {})


def test_a_hotfix_does_not_spare_a_unit_that_is_held_retained_or_never_ran(fork: Fork) -> None:
    document = recorded(fork.added)
    held = ledger_of(replace(document, lifecycle=LifecycleState.HELD, hold=HOLD), fork.added)
    retained = ledger_of(with_spec(document, deletionPolicy="Retain"), fork.added)
    never_ran = ledger_of(replace(document, attempts=Attempts()), fork.added, observed())
    for ledger in (held, retained, never_ran):
        assert (fork.check(ledger, fork.hotfix), ledger.changed_documents) == (0, {})


def test_a_hotfix_does_not_spare_a_unit_whose_teardown_was_requested(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added, lifecycle=LifecycleState.DELETING, deletion=REQUESTED), fork.added)
    assert (fork.check(ledger, fork.hotfix), ledger.changed_documents) == (0, {})


def test_an_owned_unit_is_spared_since_the_deployed_commit_and_a_deleting_one_since_its_own(fork: Fork) -> None:
    owned = ledger_of(recorded(fork.added), fork.disabled)
    deleting = ledger_of(recorded(fork.added, lifecycle=LifecycleState.DELETING, deletion=OMISSION), fork.disabled)
    fork.check(owned, fork.hotfix)
    fork.check(deleting, fork.hotfix)
    assert (spared_since(owned), spared_since(deleting)) == (fork.disabled, fork.added)


def test_a_run_at_the_deployed_commit_does_not_reconsider_a_pending_deletion(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added, lifecycle=LifecycleState.DELETING, deletion=OMISSION), fork.hotfix)
    assert (fork.check(ledger, fork.hotfix), ledger.changed_documents) == (0, {})


def test_a_run_at_the_deployed_commit_spares_a_unit_that_its_record_lacks(fork: Fork) -> None:
    ledger = ledger_of(recorded(fork.added), None)
    ledger = replace(
        ledger, snapshot=replace(ledger.snapshot, environment_record=EnvironmentRecord("dev", fork.hotfix, (), {}))
    )
    assert (fork.check(ledger, fork.hotfix), spared_since(ledger)) == (1, fork.added)


@pytest.mark.parametrize("is_forward_only", [False, True])
def test_a_rollback_spares_only_a_forward_only_unit(fork: Fork, is_forward_only: bool) -> None:
    ledger = ledger_of(with_spec(recorded(fork.added), forwardOnly=is_forward_only), fork.added)
    fork.check(ledger, fork.base)
    assert spared_since(ledger) == (fork.added if is_forward_only else None)


@table(
    "source, spares, lifecycle",
    {
        "a removal": ("removed", True, LifecycleState.ACTIVE),
        "another hotfix": ("hotfix", True, LifecycleState.RETAINED),
        "no history": ("removed", False, LifecycleState.RETAINED),
    },
)
def test_a_spared_unit_leaves_once_a_commit_removes_it(fork: Fork, source: str, spares: bool, lifecycle: str) -> None:
    ledger = ledger_of(recorded(fork.added, lifecycle=LifecycleState.RETAINED, spared_since=fork.added), fork.hotfix)
    assert fork.check(ledger, getattr(fork, source), spares=spares) == 0
    assert ledger.documents["db"].lifecycle is lifecycle


@table(
    "source, head, expected",
    {
        "the checkout declares it": ("base", "added", {"db"}),
        "the checkout disables it": ("base", "disabled", set()),
        "the checkout removes it": ("base", "removed", set()),
        "the checkout is outdated": ("removed", "added", set()),
    },
)
def test_a_unit_is_rolled_back_if_a_newer_checkout_enables_it(
    fork: Fork, source: str, head: str, expected: Any
) -> None:
    ledger = ledger_of(recorded(fork.added), fork.added)
    checked = fork.checked(ledger, getattr(fork, source), getattr(fork, head))
    assert checked.rolled_back == expected
