"""Reject a manually started workflow run that would deploy from the wrong branch or overtake an earlier stage.

Suppose that a merge deploys `dev` and then `prod`, and fails in `dev`. An operation on `prod` must not deploy the
change anyway. A `branch` is None for the default branch, or else one of the `release_branches`, which also deploy.
"""

from collections.abc import Collection, Mapping

from nyl.action.stages.stage_rules import release_branch
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, NylErrors
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated, suggest
from nyl.engine.model.results import Report
from nyl.engine.model.unit_graph import UnitGraph
from nyl.project.resources import Environment

ALL_UNITS = "*"
_SKIP_ADVICE = "to bypass the earlier stages, set its input `skip`, which also deploys any change that failed there"


def check_selection(
    environments: Mapping[str, Environment],
    skipped: Collection[str],
    required: str,
    branch: str | None,
    release_branches: Collection[str],
) -> None:
    """Raise NYL-ACTION-INPUT unless the named environments exist, and `branch` deploys `required`, if it is set."""
    for name in filter(None, (*skipped, required)):
        if name not in environments:
            fix = suggest(name, environments, "environment")
            raise NylError(Code.ACTION_INPUT, f"Unknown environment {name}.", fix)
    if not required:
        return
    if required in skipped:
        raise NylError(Code.ACTION_INPUT, f"Cannot both approve and skip {required}.", "remove it from `skip`")
    deploying_branch = release_branch(environments[required].source, release_branches)
    if deploying_branch != branch:
        where = f"the branch {deploying_branch}" if deploying_branch else "the default branch"
        fix = f"start the workflow again, and choose {where} under `Use workflow from`"
        raise NylError(Code.ACTION_INPUT, f"Only {where} deploys {required}.", fix)


def check_changes_passed(environment: str, unit: str, status: Report, branch: str | None) -> None:
    """Raise NYL-ACTION-INPUT if a unit or its dependencies have changes that have not passed the earlier stages.

    `unit` is a name, or `*` for all. `status` is the `nyl status` of exactly `environment` and its earlier stages.
    """
    sections = {section.environment: section for section in status.environments}
    target = sections.pop(environment)
    behind = [name for name, section in sections.items() if section.exit is not Exit.OK]
    if not behind:
        return
    # Without a dependency graph, the environment's status could not be read. Its changes are unknown, so fail.
    if target.graph is None:
        raise NylErrors(
            NylError(each.code, each.message, each.fix, environment=environment) for each in target.diagnostics
        )
    changed = [row.unit for row in target.units if row.receipt != "current"]
    if unit != ALL_UNITS:
        unit_and_dependencies = _with_dependencies(unit, target.graph)
        changed = [name for name in changed if name in unit_and_dependencies]
    if changed:
        deploy = replace(command("reconcile", behind[0]), branch=branch or "")
        raise NylError(
            Code.ACTION_INPUT,
            f"This would deploy changes to {enumerated(changed)} in {environment}, although {enumerated(behind)} "
            "has not deployed this commit successfully.",
            Sentence("run ", deploy, f" first; {_SKIP_ADVICE}"),
            environment=environment,
        )


def _with_dependencies(unit: str, graph: UnitGraph) -> set[str]:
    needed = {unit}
    for node in reversed(graph.nodes):  # consumers first
        if node in needed:
            needed.update(edge.producer for edge in graph.edges if edge.consumer == node)
    return needed


def not_reached_error(environment: str, commit: str, *, is_promoted: bool, pipeline: str | None) -> NylError:
    """Return the error for a `deploy` operation that would overtake the earlier stages or a promotion.

    `pipeline` is the key of the environment's team in `github.pipelines`, if it has one.
    """
    message = f"Commit {commit[:12]} has not reached {environment} yet, so this would bypass the earlier environments."
    pipeline_input = f" with `pipelines: {pipeline}`" if pipeline else ""
    # Name the workflow. A report would turn `command("reconcile")` into the `deploy` operation that was just rejected.
    fix = f"run the `nyl-reconcile` workflow{pipeline_input}; {_SKIP_ADVICE}"
    if is_promoted:
        fix = "promote the commit with the `nyl-promote` workflow"
    return NylError(Code.ACTION_INPUT, message, fix, environment=environment)
