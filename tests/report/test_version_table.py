"""The layouts of `nyl get versions`."""

import io

from nyl.engine.model.versions import Mark, RunningVersion, VersionRow, VersionTable
from nyl.report.terminal import formatting_for
from nyl.report.versions import versions_text

NEW = RunningVersion(
    None, 1, "1.2", "b" * 40, "Add search", releases={"shop/web": ("shop/web:1.2",), "shop/db": ("db:17",)}
)
OLD = RunningVersion(
    Mark.FAILED, 2, "1.1", "a" * 40, "Add paging", releases={"shop/web": ("web:1.1",), "shop/db": ("db:17",)}
)
TREE = VersionRow("tree", True, {"staging": NEW, "prod": OLD})
SAME = RunningVersion(None, 1, "cccccccc", "c" * 40, "Start")


class Terminal(io.StringIO):
    def isatty(self):
        return True


def quiet(name):
    return VersionRow(name, False, {"staging": SAME, "prod": SAME})


def lines(*rows, columns=80, stream=None, lists_all=False):
    with formatting_for(stream or Terminal(), {"COLUMNS": str(columns), "NO_COLOR": "1"}):
        return versions_text(VersionTable(("staging", "prod"), rows, True), lists_all=lists_all).splitlines()


def test_a_terminal_lists_the_differences_first_with_their_commits():
    assert lines(quiet("dns"), TREE) == [
        "UNIT        staging   prod",
        "tree        1.2       1.1 (update failed)",
        "  shop/db   db:17     db:17",
        "  shop/web  web:1.2   web:1.1",
        "  1.2 in staging: bbbbbbbb Add search",
        "  1.1 in prod: aaaaaaaa Add paging",
        "dns         cccccccc  cccccccc",
        "",
        "1 of 2 units differs.",
    ]


def test_an_equal_version_with_a_commit_of_its_own_names_the_column_that_it_equals():
    row = VersionRow(
        "dns", False, {"staging": SAME, "prod": RunningVersion(Mark.HELD, 1, "dddddddd", "d" * 40, "Scale")}
    )
    assert lines(row)[1:4] == [
        "dns   cccccccc  dddddddd (same code as staging, held)",
        "  cccccccc Start",
        "  dddddddd Scale",
    ]
    assert lines(row, columns=30)[3:6] == ["  dddddddd Scale", "    (same code as staging)", "    held: prod"]


def test_a_narrow_terminal_groups_the_environments_by_version():
    assert lines(TREE, columns=36)[:-2] == [
        "tree",
        "  1.2: bbbbbbbb Add search",
        "    staging",
        "  1.1: aaaaaaaa Add paging",
        "    update failed: prod",
        "  shop/db",
        "    db:17: all 2 environments",
        "  shop/web",
        "    web:1.2: staging",
        "    web:1.1: prod",
    ]


def test_only_a_terminal_counts_many_lines_without_a_difference():
    rows = [TREE, *(quiet(f"unit-{index}") for index in range(30))]
    counted = lines(*rows, columns=100)
    assert [line.split()[0] for line in counted[:3]] == ["UNIT", "tree", "shop/web"]
    assert counted[-1] == "1 of 31 units differs. Not listed: 31 without a difference; see `nyl get versions '*'`."
    assert len(lines(*rows, lists_all=True)) == 38
    assert len(lines(*rows, stream=io.StringIO(), columns=20)) == 34


def test_one_environment_is_listed_whole():
    rows = tuple(VersionRow(f"unit-{index}", False, {"prod": SAME}) for index in range(40))
    with formatting_for(Terminal(), {"COLUMNS": "80"}):
        assert versions_text(VersionTable(("prod",), rows, True), lists_all=False).count("cccccccc") == 40


def test_unreadable_manifests_are_not_shown_as_a_missing_release():
    unread = RunningVersion(None, 1, "1.2", "b" * 40, releases=None)
    assert "  shop/web  web:1.2  unknown" in lines(VersionRow("tree", False, {"staging": NEW, "prod": unread}))


def test_control_characters_in_a_label_or_title_are_escaped():
    version = RunningVersion(None, 1, "1\x1b[2J", "a" * 40, "Fix\x1b[2J")
    assert "\x1b" not in "".join(lines(VersionRow("api", True, {"prod": version})))
