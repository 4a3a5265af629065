"""Equal versions, their labels and marks, and renames. A commit is a letter, and `a` is the oldest."""

from types import SimpleNamespace

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.versions import BuildOrigin, Mark
from nyl.engine.rules.versions.cells import UnitCell
from nyl.engine.rules.versions.equality import Build, DeployedCell
from nyl.engine.rules.versions.rows import compare, matches, removals, shown_row, unit_rows
from nyl.state.model.documents import EnvironmentRecord, InputFile, InputRecord, Pause, SourceOverride
from tests.engine.builders import NOW, RUN, desired, observed, receipt, snapshot
from tests.engine.rules.tables import table

HISTORY = SimpleNamespace(contains=lambda tip, commit: commit <= tip)
ONE, TWO = (f"web@sha256:{digit * 64}" for digit in "12")
PAUSED = SourceOverride("a", pause=Pause(RUN, "alice", NOW, "b", "a", current_commit="a"))


def ran(origin, image=None, **facts):
    """Describe a deployment, which `row` then puts into a stage."""
    return {"origin": origin, "values": {"/image": image} if image else {}} | facts


def deployed(stage, origin, values, *, current_at=None, spec=None, files=(), built_in=None, **facts):
    name, override = f"stage{stage}", facts.get("override")
    inputs = InputRecord(tuple(InputFile(*file.split("=")) for file in files))
    build = BuildOrigin(built_in, frozenset(facts.get("built_from", origin)))
    document = desired(source_commit=origin, spec={"of": spec or name}, inputs=inputs)
    record = override and EnvironmentRecord(name, override.source_commit, ("db",), {}, override=override)
    result = observed("db", receipt(finished_at=facts.get("at", NOW), reads=facts.get("reads", {})))
    state = replace(snapshot((document, result), environment_record=record), environment=name)
    cell = UnitCell(state, "db", frozenset(facts.get("marks", ())), document, current_at)
    return DeployedCell(
        cell,
        document,
        stage,
        origin,
        "Title",
        (ord(origin), 0),
        values,
        facts.get("releases", {}),
        facts.get("sources", {}),
        {"/image": build} if built_in else {},
        facts.get("unchanged_at", ""),
        {"/image": Build("image", facts["build"])} if "build" in facts else {},
    )


def row(*stages, mask=str, removed_from=()):
    deployments = [deployed(stage, **facts) for stage, facts in enumerate(stages)]
    return compare(
        {each.environment: each.cell for each in deployments}, deployments, HISTORY, mask, dict(removed_from)
    )


def texts(*stages):
    return [f"{each.label} ({each.mark})" if each.mark else each.label for each in row(*stages).values()]


@table(
    "first, second, is_equal",
    {
        "one origin": (ran("a"), ran("a"), True),
        "two origins": (ran("b"), ran("a"), False),
        "current at one commit": (ran("b", current_at="c"), ran("a", current_at="b"), True),
        "current only before the other's change": (ran("b", current_at="c"), ran("a", current_at="a"), False),
        "unchanged up to the other's commit": (ran("b"), ran("a", unchanged_at="b"), True),
        "a revert": (ran("c", spec="same"), ran("a", spec="same"), True),
        "a changed read": (ran("b", spec="same", reads={"x": "2"}), ran("a", spec="same", reads={"x": "1"}), False),
        "a read that only one has": (ran("c", spec="same"), ran("a", spec="same", reads={"x": "1"}), True),
        "a new match of a pattern": (
            ran("b", spec="same", reads={"*.sql": "", "1.sql": "1", "2.sql": "1"}),
            ran("a", spec="same", reads={"*.sql": "", "1.sql": "1"}),
            False,
        ),
        "each stage's own read": (
            ran("c", spec="same", reads={"sql/**": "", "dev.conf": "1"}),
            ran("a", spec="same", reads={"sql/**": "", "prod.conf": "2"}),
            True,
        ),
        "two pinned tags": (ran("a", "web:2"), ran("a", "web:1"), False),
        "two registries": (ran("a", "eu.example.com/web:1"), ran("a", "us.example.com/web:1"), True),
        "a changed file": (ran("a", files=["main=2"]), ran("a", files=["main=1"]), False),
        "each stage's own file": (ran("a", files=["dev=2"]), ran("a", files=["prod=1"]), True),
        "two builds of one commit": (ran("a", ONE, built_in="dev"), ran("a", TWO, built_in="qa"), True),
        "builds of two commits": (
            ran("b", ONE, built_in="dev", spec="same"),
            ran("a", TWO, built_in="qa", spec="same"),
            False,
        ),
        "builds of two commits with one tag": (
            ran("b", "dev.example.com/web:latest", built_in="dev", spec="same"),
            ran("a", "qa.example.com/web:latest", built_in="qa", spec="same"),
            False,
        ),
        "an edit after builds of two commits": (
            ran("c", ONE, built_in="dev", built_from="b"),
            ran("c", TWO, built_in="qa", built_from="a"),
            False,
        ),
        "builds by different builders": (
            ran("a", ONE, built_in="dev", build=1),
            ran("a", TWO, built_in="qa", build=2),
            False,
        ),
        "builds of two commits by equal builders": (
            ran("b", ONE, built_in="dev", build=1, spec="same"),
            ran("a", TWO, built_in="qa", build=1, spec="same"),
            True,
        ),
        "a build and an earlier promoted one": (ran("a", ONE, built_in="dev"), ran("a", TWO, built_in="dev"), False),
        "a Release's other tag": (ran("a", releases={"r": ("web:2",)}), ran("a", releases={"r": ("web:1",)}), False),
        "trees from equal sources": (ran("b", sources={"web": "1"}), ran("a", sources={"web": "1"}), True),
        "a tree's new template": (ran("b", sources={"web": "1", "job": "1"}), ran("a", sources={"web": "1"}), False),
        "a sidecar": (ran("a", releases={"r": ("web:1",)}), ran("a", releases={"r": ("web:1", "proxy:1")}), True),
        "a Release's own builds": (
            ran("a", ONE, built_in="dev", releases={"r": (ONE,)}),
            ran("a", TWO, built_in="qa", releases={"r": (TWO,)}),
            True,
        ),
    },
)
def test_equal_versions_share_a_number(first, second, is_equal):
    assert [each.number for each in row(first, second).values()] == [1, 1 if is_equal else 2]


def test_a_promoted_build_equals_the_builds_that_its_source_equals():
    versions = row(ran("a", ONE, built_in="dev"), ran("a", TWO, built_in="qa"), ran("a", TWO, built_in="qa"))
    assert [each.number for each in versions.values()] == [1, 1, 1]


def test_a_stage_without_a_tag_does_not_join_two_different_tags():
    assert [each.number for each in row(ran("a"), ran("a", "web:2"), ran("a", "web:1")).values()] == [1, 1, 2]


@table(
    "stages, expected",
    {
        "a tag": ([ran("b", "web:2"), ran("a", "web:1")], ["2", "1 (behind)"]),
        "one tag for two versions": ([ran("b", "web:1"), ran("a", "web:1")], ["b", "a (behind)"]),
        "a digest": ([ran("b", ONE), ran("a", TWO)], ["b", "a (behind)"]),
        "two builds with one tag": (
            [ran("a", each.replace("@", ":1@"), built_in=each) for each in (ONE, TWO)],
            ["1", "1"],
        ),
        "two digests of one commit": ([ran("a", ONE), ran("a", TWO)], ["1" * 12, "2" * 12]),
        "nothing that differs": ([ran("a", files=["main=2"]), ran("a", files=["main=1"])], ["a #1", "a #2"]),
        "equal versions with their own origins": ([ran("c", spec="same"), ran("a", spec="same")], ["c", "a"]),
        "a tool's version": ([ran("a") | {"values": {"/NODE_VERSION": "26"}}] * 2, ["a", "a"]),
        "a version that differs": ([ran("a") | {"values": {"/VERSION": each}} for each in "21"], ["2", "1"]),
        "a tag next to a tool's version": ([ran("a") | {"values": {"/NODE_VERSION": "26", "/tag": "1"}}], ["1"]),
        "a tree with several Releases": ([ran("a", "web:1", releases={"web": (), "db": ()})], ["a"]),
        "a lower tag in a later commit": ([ran("a", "web:1.10"), ran("b", "web:1.9")], ["1.10", "1.9 (behind)"]),
        "a higher tag in an earlier commit": ([ran("b", "web:1.1"), ran("a", "web:1.2")], ["1.1", "1.2"]),
        "one commit for the first and the last stage": (
            [ran("b", "web:y"), ran("a", "web:x", current_at="b"), ran("b", "web:x", current_at="b")],
            ["y", "x (behind)", "x (behind)"],
        ),
        "a change to a stage's own file": (
            [ran("a", files=["dev=1"], current_at="b"), ran("b", files=["prod=2"], current_at="b")],
            ["a", "b"],
        ),
        "a newer version in a later stage": ([ran("a"), ran("b")], ["a", "b"]),
        "a more urgent mark": ([ran("b"), ran("a", marks=[Mark.HELD])], ["b", "a (held)"]),
        "a hotfix": ([ran("a"), ran("b", override=SourceOverride("b"))], ["a", "b (hotfix)"]),
        "a hotfix that all have": ([ran("b"), ran("b", override=SourceOverride("b"))], ["b", "b"]),
        "a rollback": ([ran("a", override=PAUSED)], ["a (rolled back)"]),
        "a rollback of other units": ([ran("a", override=PAUSED, at=Instant(0))], ["a"]),
        "a rollback that waits": ([ran("b", override=PAUSED, marks=[Mark.WAITING])], ["b (rollback unfinished)"]),
        "a rollback that blocks an unchanged unit": (
            [ran("a", override=PAUSED, at=Instant(0), marks=[Mark.WAITING])],
            ["a (waiting)"],
        ),
    },
)
def test_a_cell_has_a_label_and_at_most_one_mark(stages, expected):
    assert texts(*stages) == expected


def test_values_are_compared_before_they_are_masked_and_masked_before_they_are_shortened():
    stages = ran("a", "web:s3cret-1"), ran("a", "web:s3cret-2")
    versions = row(*stages, mask=lambda text: "***" if text.startswith("web:s3cret") else text).values()
    assert [(each.label, each.values) for each in versions] == [(f"a #{n}", {"spec.image": "***"}) for n in (1, 2)]


def test_a_row_differs_only_if_its_shown_columns_do():
    versions = row(ran("b"), ran("a"), ran("a"))
    assert shown_row("db", versions, ["stage0", "stage1"], ()).differs
    assert not shown_row("db", versions, ["stage1", "stage2"], ()).differs


def test_a_unit_that_an_earlier_stage_has_removed_is_behind_and_differs():
    assert removals({"prod": None}, {"dev": "c", "qa": "b", "old": "a", "prod": "b"}, HISTORY) == ["dev"]
    versions = row(ran("a"), removed_from={"dev": 0})
    assert versions["stage0"].mark is Mark.BEHIND
    assert shown_row("db", versions, ["dev", "stage0"], ["dev"]).differs
    assert not shown_row("db", versions, ["stage0"], ["dev"]).differs


def named(environment, *documents):
    state = replace(snapshot(*((each, None) for each in documents)), environment=environment)
    return [UnitCell(state, each.unit.name, frozenset(), each, None) for each in documents]


def test_a_renamed_unit_has_one_row_that_any_of_its_names_matches():
    cells = [
        *named("dev", desired("shop", former_names=("web", "store"))),
        *named("staging", desired("store", former_names=("web",))),
        *named("prod", desired("web")),
    ]
    rows = unit_rows(cells, declared={"shop"})
    assert {unit: list(row) for unit, row in rows.items()} == {"shop": ["dev", "staging", "prod"]}
    assert matches(rows["shop"], "we?")


def test_a_unit_that_reuses_a_name_has_its_own_row():
    cells = [*named("dev", desired("shop", former_names=("web",))), *named("prod", desired("web"))]
    assert list(unit_rows(cells, declared={"shop", "web"})) == ["shop", "web"]
