"""Resource counts, previews, input values and tool errors in plan comments."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.results import (
    Action,
    Explanation,
    ForecastBasis,
    OutputRemoval,
    ProducerWait,
    Report,
    ReportKind,
    UnitReport,
    ValueChange,
)
from nyl.project.units import UnitAddress
from nyl.report.markdown.comment import COMMENT_LIMIT, markdown_text
from nyl.report.markdown.plan_text import plan_fence
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.notes import Medium, row_notes
from nyl.units.outcomes import OutputLoss, ResourceAction, ResourceChange
from tests.report.builders import section, unit


def comment(*units: UnitReport) -> str:
    return markdown_text(Report(ReportKind.PLAN, (section(*units),)), MarkdownContext())


def resources(*actions: str) -> tuple[ResourceChange, ...]:
    return tuple(ResourceChange(f"vm.n{index}", ResourceAction(action)) for index, action in enumerate(actions))


@pytest.mark.parametrize(
    ("fields", "cell"),
    [
        ({"resources": resources("delete", "create", "create", "update")}, "2 to add, 1 to change, **1 to destroy**"),
        ({"resources": resources("replace"), "forecast": ForecastBasis()}, "**1 to replace** (provisional)"),
        ({"resources": (), "changes": ""}, "no changes"),
        ({"resources": (), "changes": "an output changes"}, "no resource changes"),
        ({"changes": "9 to add"}, "see plan"),
    ],
)
def test_counts_come_from_structured_plans(fields: dict[str, object], cell: str) -> None:
    assert f"| **execute** | {cell} |" in comment(unit("a", Action.EXECUTE, **fields))


def test_destructions_of_all_environments_come_first() -> None:
    leaving = unit("old", Action.TEARDOWN, resources=resources("delete"))
    previewed = unit("db", Action.BLOCKED, may_run=True, forecast=ForecastBasis(), resources=resources("replace"))
    report = Report(ReportKind.PLAN, (section(leaving), section(previewed, environment="prod")))
    top = markdown_text(report, MarkdownContext()).partition("###")[0]
    assert "**2 planned destructions** (1 provisional)\n>\n> - `dev/old`: delete `vm.n0`\n" in top
    assert "> - `prod/db` (provisional): replace `vm.n0`" in top


def test_a_large_plan_does_not_hide_other_destructions() -> None:
    large = unit("large", Action.EXECUTE, resources=resources(*["delete"] * 3000))
    text = comment(large, unit("db", Action.EXECUTE, resources=resources("delete")))
    assert len(text) < COMMENT_LIMIT
    assert "**and 2997 more**\n> - `db`: delete" in text
    assert "| **3000 to destroy** |" in text


def test_unplanned_units_are_counted_and_explained() -> None:
    error = "Error: Reference to undeclared input variable\n  on main.tf line 4"
    blocked = unit(
        "b", Action.BLOCKED, may_run=True, forecast=ForecastBasis(unknown=("spec.id",)), plan_error="unknown"
    )
    text = comment(unit("a", Action.EXECUTE, plan_error=error), blocked)
    assert text.startswith("## Plan of `dev`: 1 to execute, 1 may run (2 not planned)\n")
    assert f"<details open><summary><code>a</code>: error</summary>\n\n```text\n{error}\n" in text
    assert "- Unknown until then: `spec.id`" in text


@pytest.mark.parametrize(
    ("fields", "cells"),
    [
        ({"changed": Explanation(files=("~b.sh",))}, "**run later** | `b.sh` changed; runs after `db`"),
        ({"wait": ProducerWait(("db",), has_receipt=False)}, "**run later** | not deployed yet; runs after `db`"),
        (
            {"wait": ProducerWait(("db",))},
            "**may run** | waits for `db`, but `dependsOn` repeats a unit only with `rerun: true`",
        ),
        ({"forecast": ForecastBasis()}, "**run later** | runs after `db`"),
        ({"forecast": ForecastBasis(("spec.id",))}, "**may run** | runs after `db` if its outputs change"),
        ({"forecast": ForecastBasis(if_outputs_change=True)}, "**may run** | runs after `db` if its outputs change"),
        ({"forecast": ForecastBasis(unchanged=True)}, "**not expected to run** | expected to stay current after `db`"),
    ],
)
def test_a_waiting_unit_may_run_only_if_that_depends_on_its_producers(fields: dict[str, object], cells: str) -> None:
    fields = {"wait": ProducerWait(("db",), reads=("db",)), **fields}
    assert f"| {cells} |" in comment(unit("b", Action.BLOCKED, may_run=True, **fields))


SCALE_DOWN = OutputRemoval(UnitAddress("db"), stops_readers=False, loss=OutputLoss("ips", is_whole=False))
REMOVAL = OutputRemoval(UnitAddress("db"), stops_readers=True, loss=OutputLoss("host", is_whole=True))
FALLBACK = "may apply a `try()` or `lookup()` fallback"
WAITS = "with a saved plan, changes to resources not shown here wait for approval"
FOLLOWS = f"updates follow, and {FALLBACK}; with a saved plan, an unseen destruction waits"


@pytest.mark.parametrize(
    ("removals", "provisional", "note"),
    [
        ((SCALE_DOWN,), {}, f"`db` removes a key from output `ips`: {FOLLOWS}"),
        ((REMOVAL, SCALE_DOWN, REMOVAL), {}, f"; `db` removes output `host`: {WAITS}"),
        ((REMOVAL,), {"/image": "digest"}, f"{WAITS}, unless an assumed value changes"),
        ((REMOVAL,), {"/image": None}, FOLLOWS),
        ((OutputRemoval(UnitAddress("db", "shared"), stops_readers=True),), {}, f"the removal, so they {FALLBACK}"),
    ],
)
def test_a_readers_row_names_a_removal_and_says_whether_it_waits(removals, provisional, note) -> None:
    forecast = ForecastBasis(removals=removals, provisional_values=provisional)
    reader = unit("b", Action.BLOCKED, may_run=True, wait=ProducerWait(("db",)), forecast=forecast)
    assert f"{note} |" in comment(reader)
    assert row_notes(reader, Medium.TERMINAL).endswith(note)


def test_a_waiting_readers_own_changes_may_apply_a_fallback() -> None:
    resources = (ResourceChange("a.b", ResourceAction.UPDATE),)
    reader = unit("b", Action.BLOCKED, may_run=True, forecast=ForecastBasis(removals=(REMOVAL,)), resources=resources)
    assert f"{WAITS}; the changes shown {FALLBACK}" in comment(reader)


def test_a_blocked_unit_shows_its_own_changed_values() -> None:
    inputs = Explanation(("~/size",), ("~main.tf",), values=(ValueChange("spec.size", "1", "4"),))
    text = comment(unit("db", Action.BLOCKED, may_run=True, explanation=inputs))
    assert "| **may run** | 2 of its own inputs changed" in text
    assert "- spec.size: 1\n+ spec.size: 4\n! file main.tf\n" in text


def test_input_values_do_not_reveal_redacted_values() -> None:
    values = (ValueChange("spec.key", None, '"hunter2"'), ValueChange("spec.image", None, '"web:2"'))
    inputs = Explanation(("+/key", "+/image"), values=values)
    text = comment(unit("a", Action.EXECUTE, changes="+key: (sensitive value)\n+image: web:2", explanation=inputs))
    assert '+ spec.key: (possibly sensitive)\n+ spec.image: "web:2"\n' in text


def test_a_removed_environment_is_a_caution() -> None:
    removed = Diagnostic(Code.ENVIRONMENT_UNKNOWN, "units remain", "restore it", Severity.WARNING, "prod")
    text = markdown_text(Report(ReportKind.PLAN, diagnostics=(removed,)), MarkdownContext())
    assert "1 environment no longer declared\n\n> [!CAUTION]\n> - **NYL-ENVIRONMENT-UNKNOWN** `prod`" in text


def test_terraform_markers_move_to_the_first_column_but_list_items_do_not() -> None:
    lines = {
        '  ~ resource "a" "b" {': '!   resource "a" "b" {',
        "      ~ input = <<-EOT": "!       input = <<-EOT",
        "            - kept": "            - kept",
        "          + - added": "+           - added",
        "        EOT": "        EOT",
        "              - nested = 1": "-               nested = 1",
    }
    assert plan_fence("\n".join(lines)).splitlines() == ["```diff", *lines.values(), "```"]
