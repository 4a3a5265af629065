"""Offer the form that continues a run without the pipeline that stopped it.

Suppose that a merge changes `payments` and `search`, and `payments-staging` fails. The pipelines of a run share its
stages, so `search-production` does not start. The alert therefore offers `nyl-reconcile` with `pipelines: search`.
"""

from collections.abc import Iterable

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs
from nyl.action.pipelines.pipeline_rules import bypass_of, pipeline_reads
from nyl.action.report_context import markdown_context
from nyl.action.stages.stage_facts import other_later_pipelines
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.core.text import enumerated
from nyl.engine.prepare.environments.validation import environment_producers
from nyl.engine.rules.promotions.stages import environment_pipelines
from nyl.github.context import ActionsContext
from nyl.report.markdown.escape import code
from nyl.report.markdown.workflow_approvals import from_branch


def bypass_advice(inputs: ActionInputs, process: Surroundings) -> str:
    """Return the Markdown with the form for the later stages of a failed step, or '' if none can continue."""
    try:
        return _advice(inputs, process)
    except NylError:
        return ""  # The step's own command has reported an invalid project or event.


def _advice(inputs: ActionInputs, process: Surroundings) -> str:
    run = ActionsContext.from_environ(process.environ)
    if run is None:
        return ""
    workspace = open_workspace(process)
    pipelines = environment_pipelines(workspace.worktree)
    stopped = pipelines.get(inputs.environments[0])
    if stopped is None:
        return ""
    reads = pipeline_reads(workspace.worktree, environment_producers(workspace))
    bypass = bypass_of(stopped, set(other_later_pipelines(inputs, process)), reads)
    if not bypass.continuing:
        return ""

    form = _field("pipelines", bypass.continuing)
    # The form repeats this run's `skip`. Otherwise, the forms for two failed teams would each retry the other team.
    skipped = [name for name, each in pipelines.items() if each in bypass.skipped or name in run.skipped_environments]
    if skipped:
        form += f" and {_field('skip', skipped)}"
    origin = from_branch(markdown_context(process.environ), "nyl-reconcile.yml", run.branch)
    sentences = [f"To continue without {code(stopped)}, run the `nyl-reconcile` workflow{origin} with {form}."]
    if len(bypass.continuing) > 1:
        sentences.append("If another team has failed too, add all of its environments to `skip`.")
    if bypass.producers:
        names = enumerated(map(code, sorted(bypass.producers)))
        sentences.append(
            f"**First check that a change to {names} did not stop {code(stopped)},** "
            "because that run deploys the change to the later stages."
        )
    return " ".join(sentences)


def _field(name: str, values: Iterable[str]) -> str:
    return code(f"{name}: {' '.join(sorted(values))}")
