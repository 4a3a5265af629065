"""Refer to workflows instead of commands in the reports of a workflow run.

A command such as `nyl reconcile --approve` would run with the reader's credentials and bypass the required reviewers of
the GitHub environment.
"""

from dataclasses import dataclass
from functools import partial

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, Phrase, Sentence, map_parts
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.results import EnvironmentReport, Report
from nyl.report.markdown.budget import MarkdownContext, linked
from nyl.report.markdown.escape import code
from nyl.report.markdown.workflow_approvals import workflow_name

_DEPLOYING = ("reconcile", "teardown", "promote")
_OPERATIONS = {
    ("hold",): "hold",
    ("resume",): "resume",
    ("recover",): "recover",
    ("recover", "retry"): "recover",
    ("recover", "accept"): "recover-accept",
    ("recover", "unchanged"): "recover-unchanged",
    ("recover", "abandon-teardown"): "abandon-teardown",
    ("reconcile", "reapply"): "reapply",
    ("teardown",): "teardown",
    ("teardown", "confirm-removed"): "confirm-removed",
    ("force-unlock",): "force-unlock",
    ("lease break",): "lease-break",
    ("lease break", "run"): "lease-break",
    ("state forget",): "state-forget",
    ("state forget", "claims"): "state-forget-claims",
    ("state init",): "state-init",
}
"""The operations of `nyl-operate`, by a command's name and its options other than `_OPERATE_INPUTS`."""
_OPERATE_INPUTS = frozenset({"unit", "reason", "approve"})
_APPROVING = frozenset({"approve", "allow-teardown", "allow-teardown-of"})
_SCOPING = frozenset({"unit", "leaving"})
"""The generated workflows need neither, because they limit every unit to what a person has seen."""


@dataclass(frozen=True)
class Workflow:
    """The name of a workflow in a fix, with the URL of its page."""

    url: str

    def __str__(self) -> str:
        return f"the {code(workflow_name(self.url))} workflow"

    @property
    def link(self) -> str:
        """The same words as Markdown."""
        return f"the {linked(code(workflow_name(self.url)), self.url)} workflow"


def for_workflows(report: Report, context: MarkdownContext) -> Report:
    """Format a report's commands as workflows. Outside a workflow run, the report is unchanged."""
    if not context.in_workflow:
        return report
    sections = tuple(_section(section, context) for section in report.environments)
    diagnostics = tuple(_diagnostic(each, context) for each in report.diagnostics)
    return replace(report, environments=sections, diagnostics=diagnostics)


def approve_url(context: MarkdownContext) -> str:
    """Return the URL of the workflow that approves waiting units, or ''."""
    return context.approve_workflow or context.workflows.get("nyl-approve", "")


def _section(section: EnvironmentReport, context: MarkdownContext) -> EnvironmentReport:
    units = tuple(
        replace(unit, reason=_text(unit.reason, context), detail=_text(unit.detail, context)) for unit in section.units
    )
    diagnostics = tuple(_diagnostic(each, context) for each in section.diagnostics)
    return replace(section, units=units, diagnostics=diagnostics)


def _diagnostic(diagnostic: Diagnostic, context: MarkdownContext) -> Diagnostic:
    return replace(diagnostic, message=_text(diagnostic.message, context), fix=_text(diagnostic.fix, context))


def _text(text: str, context: MarkdownContext) -> str:
    return map_parts(text, partial(_part, context))


def _part(context: MarkdownContext, part: object) -> object:
    if isinstance(part, Phrase) and part.in_workflow is not None:
        return _text(part.in_workflow, context)
    return _workflow_for(part, context) if isinstance(part, CommandLine) else part


def _workflow_for(line: CommandLine, context: MarkdownContext) -> object:
    """Name the workflow that does a command's job, with its inputs. A command that deploys nothing may stay."""
    options = {option for option, _ in line.options}
    operation = _OPERATIONS.get((line.name, *sorted(options - _OPERATE_INPUTS)))
    if operation in context.operations and len(line.values("unit")) <= 1:
        return _operate(line, str(operation), context)
    if line.name == "reconcile" and options & _APPROVING and options <= _APPROVING | _SCOPING:
        return _approve(line, context)
    if line.name == "reconcile" and options <= _SCOPING and (url := context.workflows.get("nyl-reconcile")):
        return Sentence(Workflow(url))
    if line.name not in _DEPLOYING:
        return line
    arguments = " ".join(f"--{option}={value}" if value else f"--{option}" for option, value in line.options)
    inputs = {"command": line.name, "environment": line.environment, "args": arguments}
    listed = enumerated(f"`{name}: {value}`" for name, value in inputs.items() if value)
    return f"a workflow that uses the nyl action with {listed}"


def _operate(line: CommandLine, operation: str, context: MarkdownContext) -> str:
    digests = [digest for approval in line.values("approve") if (digest := approval.partition("=")[2])]
    identifiers = [*line.values("accept"), *line.values("run"), *digests, line.argument]
    inputs = {"operation": operation, "environment": line.environment, "unit": "".join(line.values("unit"))}
    return _with_inputs(context.workflows["nyl-operate"], **inputs, id=identifiers[0], reason="<text>")


def _approve(line: CommandLine, context: MarkdownContext) -> str:
    digests = " ".join(line.digests)
    if url := approve_url(context):
        teardown = "true" if not digests and line.has("allow-teardown") else ""
        return _with_inputs(url, environment=line.environment, digests=digests, teardown=teardown)
    inputs = [f"`{option}: {value or 'true'}`" for option, value in line.options if option in _APPROVING]
    return f"the workflow that deploys {code(line.environment)}, with the action's {enumerated(inputs)}"


def _with_inputs(url: str, **inputs: str) -> str:
    listed = ", ".join(code(f"{name}: {value}") for name, value in inputs.items() if value)
    return Sentence(Workflow(url), f" with {listed}")
