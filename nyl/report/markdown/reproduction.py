"""End a Markdown report with a collapsed block of its commits, and the commands that reproduce it.

For the plan of a pull request, the commands merge it into `main` again, and then run `nyl plan -e dev --base main`.
A `section` is one environment's part of the report, and `section.source` is its source commit.
"""

import shlex
from collections.abc import Mapping, Sequence
from itertools import chain

from nyl.core.codes import Code
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.report.markdown.budget import Block, Part, Rank, joined
from nyl.report.markdown.details import source_arguments
from nyl.report.markdown.escape import code, fence, table
from nyl.report.markdown.listings import folded
from nyl.report.markdown.run_details import MarkdownContext

_COMMANDS = {ReportKind.PLAN: "plan", ReportKind.VERIFY: "verify", ReportKind.VALIDATE: "validate"}
"""Other report kinds suggest `nyl status`."""


def reproduction_block(report: Report, context: MarkdownContext) -> Block | None:
    """Return the source commits and trees, the pull request's head and base, and the commands to reproduce."""
    sections = list(filter(_has_source_to_show, report.environments))
    if not sections:
        return None
    summary = "Source and steps to reproduce" if report.kind in _COMMANDS else "Source and current status"
    body = joined([_ids_text(sections, context), _reproduce_commands(report, sections, context)])
    # If the comment is too long for this block, its notice says that it omits "the source of 2 environments".
    return Block.of_text(Rank.ORIGIN, folded(summary, body), if_omitted=(len(sections), Part.ORIGIN))


def _has_source_to_show(section: EnvironmentReport) -> bool:
    # `nyl status` would not find a removed preview.
    is_removed = section.preview is not None and section.preview.removed
    return bool(section.source) and not is_removed


def _ids_text(sections: Sequence[EnvironmentReport], context: MarkdownContext) -> str:
    pull_request = _without_empty({"Head": context.head, "Base": context.base})
    section_ids = [_labelled_ids(section) for section in sections]
    if len(sections) == 1:
        return _bullet_list(section_ids[0] | pull_request)
    columns = list(dict.fromkeys(chain.from_iterable(section_ids)))
    rows = []
    for section, ids_by_label in zip(sections, section_ids, strict=True):
        cells = [code(ids_by_label.get(column, "")) for column in columns]
        rows.append([code(section.environment), *cells])
    return joined([table(["Environment", *columns], rows), _bullet_list(pull_request)])


def _bullet_list(ids: Mapping[str, str]) -> str:
    return "\n".join(f"- {label}: {code(value)}" for label, value in ids.items())


def _labelled_ids(section: EnvironmentReport) -> dict[str, str]:
    ids = {"Source commit": section.source, "Tree": section.tree, "Run": section.run}
    # `written` names the parts of nyl's state to which the run has committed.
    if "desired" in section.written:
        ids["Desired"] = section.desired
    if "observed" in section.written:
        ids["Observed"] = section.observed
    return _without_empty(ids)


def _without_empty(ids: Mapping[str, str | None]) -> dict[str, str]:
    return {label: value for label, value in ids.items() if value}


def _reproduce_commands(report: Report, sections: Sequence[EnvironmentReport], context: MarkdownContext) -> str:
    """Return a shell block that ends with a command such as `nyl plan -e dev`, after any checkout that it needs."""
    options = [f"-e {shlex.quote(section.environment)}" for section in report.environments]
    if _needs_preview_option(report):
        options.append("--preview")
    # The snapshot of a working tree cannot be fetched.
    sources = {section.source for section in sections if section.worktree_source is None}

    checkout = []
    if report.kind is ReportKind.PLAN and context.head and context.base_branch:
        # Merge again, because the job's merge commit may not exist on the remote.
        head = shlex.quote(context.head)
        base = shlex.quote(context.base_branch)
        checkout = [f"git fetch origin {base} {head}", "git switch --detach FETCH_HEAD", f"git merge --no-edit {head}"]
    elif arguments := source_arguments(sections):  # --promote or --source selects the commit without a checkout
        options.append(shlex.join(arguments))
    elif report.kind in (ReportKind.PLAN, ReportKind.VALIDATE) and len(sources) == 1:
        commit = shlex.quote(str(sources.pop()))
        checkout = [f"git fetch origin {commit}", f"git switch --detach {commit}"]
    if branch := planned_base(report, context):
        options.append(f"--base {shlex.quote(branch)}")
    command = " ".join(["nyl", _COMMANDS.get(report.kind, "status"), *options])
    return fence("\n".join([*checkout, command]), "sh")


def planned_base(report: Report, context: MarkdownContext) -> str:
    """Return the branch that a plan's commit would be merged into, or ''.

    A suggested `nyl plan` passes it as --base. Otherwise nyl rejects the unmerged commit with NYL-SOURCE-UNREACHABLE.
    """
    if report.kind is ReportKind.PLAN and context.head and context.base_branch:
        return context.base_branch
    return report.base_option


def _needs_preview_option(report: Report) -> bool:
    """Return whether `nyl plan` needs --preview to show the same changes, or to run without state."""
    if report.kind is not ReportKind.PLAN:
        return False
    has_provisional_plans = any(unit.forecast for section in report.environments for unit in section.units)
    lacks_state = any(diagnostic.code is Code.STATE_MISSING for diagnostic in report.all_diagnostics)
    is_never_deployed = report.is_plan_only  # the project has no state, and uses nyl only for its plans
    return is_never_deployed or has_provisional_plans or lacks_state
