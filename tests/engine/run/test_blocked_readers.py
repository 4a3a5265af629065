"""A changed reader of a remote state gets the command that deploys it without its failed producer."""

from types import SimpleNamespace

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.run.blocked_readers import blocked_reader_warnings
from nyl.report.markdown.run_details import MarkdownContext
from nyl.report.markdown.workflow_hints import with_commands_as_workflows
from nyl.state.model.documents import InputRecord
from tests.engine.builders import BREAKS, Estate, unit


def reader(name, **spec):
    declared = unit(name, "net", **spec)
    return replace(declared, followed=declared.depends_on, inferred=declared.depends_on)


def warnings(*units, deployed):
    """Deploy some units, and then `units` together with a change of `net` that fails."""
    estate = Estate(*deployed)
    estate.run()
    run = estate.declare(unit("net", command=["./broken.sh"]), *units).run({"net": BREAKS})
    inputs = {name: SimpleNamespace(record=InputRecord()) for name in estate.units}
    return tuple(blocked_reader_warnings(replace(run.prepared, inputs=inputs), run.resolutions, run.ledger, run.shown))


def test_the_fix_selects_the_reader_and_a_workflow_reapplies_it():
    found = warnings(reader("new"), deployed=[unit("net")])
    assert found[0].fix.endswith("run `nyl reconcile -e dev --unit new`")

    context = MarkdownContext(full_report="https://a/run", workflows={"nyl-operate": "https://a/nyl-operate.yml"})
    context = replace(context, operations=frozenset({"reapply"}))
    report = with_commands_as_workflows(Report(ReportKind.RECONCILE, (), diagnostics=found), context)
    assert "`operation: reapply`" in report.diagnostics[0].fix


@pytest.mark.parametrize(
    ("declared", "deployed"),
    [(unit("app", "net"), [unit("net")]), (reader("app"), [])],
    ids=["a written dependency", "a first deployment"],
)
def test_no_command_is_offered_if_it_cannot_help(declared, deployed):
    assert warnings(declared, deployed=deployed) == ()
