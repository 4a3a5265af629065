"""Trees in comments."""

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.report.markdown.comment import COMMENT_LIMIT, markdown_text
from nyl.report.markdown.run_details import MarkdownContext
from tests.report.builders import warning
from tests.report.trees import compared, updated
from tests.support.gfm import without_a_click


def comment(*arguments: object, **details: object) -> str:
    return markdown_text(compared(*arguments, **details), MarkdownContext())  # type: ignore[arg-type]


def test_a_comparison_has_counts_files_and_collapsed_diffs() -> None:
    text = comment({"web/a.yaml": ("a: 1\n", "a: 2\n"), "web/b.yaml": (None, "b: 1\n")})
    assert text.startswith("## Tree of `dev`: 1 added, 1 changed\n\n9 files, 7 of them unchanged, compared with `6666")
    assert "<details><summary>1 file added</summary>\n\n- `web/b.yaml`" in text
    assert "<details><summary>Diffs</summary>" in text
    assert "-a: 1\n+a: 2\n" in text


def test_no_differences_are_reported_in_one_line() -> None:
    assert comment({}).splitlines()[0] == "## Tree of `dev`: no changes"
    assert comment({}, indexChanged=True).splitlines()[0] == "## Tree of `dev`: only the index changed"


def test_files_that_were_edited_outside_nyl_are_loud() -> None:
    text = comment({}, edited=["web/a.yaml", "web/b.yaml"])
    assert "> [!CAUTION]\n> **2 files edited outside nyl**\n>\n> - `web/a.yaml`\n> - `web/b.yaml`" in text


def test_a_written_tree_lists_its_files() -> None:
    text = markdown_text(updated(added=["b"], removed=["c"]), MarkdownContext())
    assert text.startswith("## Tree of `dev`: 1 added, 1 removed")


def test_warnings_and_errors_are_there() -> None:
    found = Diagnostic(Code.TREE_STALE, "stale", "run it")
    report = replace(updated(), diagnostics=(found, replace(found, severity=Severity.WARNING)))
    text = markdown_text(report, MarkdownContext())
    assert text.startswith("## Tree of `dev`: 1 error")
    assert "1 warning" in text


def test_omitted_entries_are_counted() -> None:
    text = comment({f"web/{n}.yaml": (None, "line: 1\n" * 200) for n in range(200)})
    assert len(text.encode()) < COMMENT_LIMIT
    assert "This report is truncated and omits part of the diffs. " in text
    assert text.startswith("## Tree of `dev`: 200 added")


def test_moved_objects_need_no_click_however_long_the_file_list_is() -> None:
    moved = warning(Code.OBJECT_MOVED, "Argo CD may delete the volume " * 60)
    for count in (1, *range(540, 600, 5)):
        report = replace(updated(removed=[f"{number:0100}" for number in range(count)]), diagnostics=(moved,))
        assert "may delete the volume" in without_a_click(markdown_text(report, MarkdownContext()))


def test_moved_objects_precede_routine_warnings() -> None:
    warnings = (warning(Code.TREE_SECRET, "unencrypted"), warning(Code.OBJECT_MOVED, "may delete the volume"))
    text = markdown_text(replace(updated(removed=["a"]), diagnostics=warnings), MarkdownContext())
    assert text.index("may delete the volume") < text.index("unencrypted")


def test_the_command_repeats_a_comparison_of_sources() -> None:
    text = comment({"a": (None, "line: 1\n" * 9_000)}, against="source", base="abc")
    assert "run `nyl diff-tree --target dev --against source --source-ref abc`." in text


def test_contents_cannot_break_out_of_their_block() -> None:
    text = comment({"a`b": (None, "```\n</details> @everyone\n")})
    assert "````diff" in text or "~~~diff" in text
