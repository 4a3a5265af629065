"""Check that a step of the Action may start, and complete its inputs.

For example, a `reconcile` step has `plan-file: plan.json` and `approve-plan: true`. `check_and_complete` does this:

1. Fail if the step would deploy from the wrong branch, or before an earlier stage.
2. Add the restrictions that the input `require-review` requests, and any consent to end a pause. This step has neither.
3. Copy the change digests from `plan.json` to `inputs.approve`, so that the reconcile may apply those changes.

The step then runs nyl in this process. That *nested command* reads further settings from `os.environ`.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from nyl.action.github_run import open_workspace
from nyl.action.inputs import ActionInputs, Command
from nyl.action.plan_file import plan_approvals
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from nyl.engine.rules.plans.approvals import COPIED_DIGESTS
from nyl.git.remote.mirror_credentials import is_dependabot_run
from nyl.github.context import ActionsContext, PullRequest
from nyl.project.github_settings import GitHubSettings
lazy from nyl.action.stages.newer_commits import check_branch
lazy from nyl.action.stages.step_checks import check_earlier_stages, check_skipped_and_required
lazy from nyl.cli.action.pauses import reapplied_commit, with_consents
lazy from nyl.cli.action.review import with_review


def check_and_complete(inputs: ActionInputs, directory: Path, process: Surroundings) -> ActionInputs:
    """Check that the step may start, and return its inputs with the defaults, limits and approvals that they imply."""
    _check_stages(inputs, process)
    if inputs.command is Command.VALIDATE and not (inputs.stages or inputs.arguments):
        inputs = replace(inputs, stages=github_settings(process).stages)
    if inputs.command in (Command.PLAN, Command.VERIFY):
        inputs = _tolerate_withheld_variables(inputs, process)
    if inputs.require_review:
        # If a reviewer approved the run, `with_review` sets `is_reviewed`. Unless that review covers everything, the
        # reconcile may destroy only what a person has seen, as in a plan comment. `shown.json` lists those changes.
        inputs = with_review(inputs, directory / "shown.json", process)
    if inputs.command is Command.RECONCILE:
        # The reconcile stops at a rollback's pause or an unmerged hotfix, unless a person has approved that.
        inputs = with_consents(inputs, process)
    # A reviewer's approval also covers the plan file. Copy its digests last, because `with_review` treats the digests
    # in `inputs.approve` as entered by a person.
    if inputs.approve_plan or (inputs.is_reviewed and inputs.plan_file):
        inputs = _approve_plan_file(inputs, process)
    return inputs


def _check_stages(inputs: ActionInputs, process: Surroundings) -> None:
    """Raise NYL-ACTION-INPUT if the step would deploy from the wrong branch or out of order."""
    if unit := inputs.require_stages_for:  # `*` means all units
        # If the unit only runs again from an already deployed rollback or hotfix, there is no new change to check.
        is_new_change = unit == "*" or reapplied_commit(inputs, unit, process) is None
        if is_new_change:
            check_earlier_stages(inputs.environments[0], unit, process)
    if inputs.skip_superseded:
        check_branch(inputs, process)  # Fails if the job's branch no longer deploys the environment.
    if inputs.skip_environments or inputs.require_environment:
        check_skipped_and_required(inputs, process)


def _tolerate_withheld_variables(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    """Keep a unit that cannot be planned from failing the step, if GitHub withholds credentials from this job."""
    withheld = _withheld_variables(inputs, process)
    if not withheld:
        return inputs
    os.environ["NYL_WITHHELD_VARIABLES"] = " ".join(withheld)  # noqa: TID251 -- for the nested command
    return replace(inputs, fail_on_unplanned=False)


def _withheld_variables(inputs: ActionInputs, process: Surroundings) -> list[str]:
    """Return the variables that GitHub does not give to this job, or `*` for a fork's or Dependabot's pull request.

    Only a job that has passed a GitHub environment's protection rules receives its secrets and variables.
    """
    environ = process.environ
    request = event_pull_request(environ)
    if request is not None and (request.is_fork or is_dependabot_run(environ)):
        return ["*"]
    # The workflow lists the secrets and variables that it passes, as in `NYL_ACTION_PASSED="DB_PASSWORD REGION"`.
    passed_by_workflow = environ.get("NYL_ACTION_PASSED", "").split()
    unset = {name for name in passed_by_workflow if not environ.get(name)}
    if not unset:
        return []
    settings = github_settings(process)
    # `unset` includes other environments' variables. Keep those that nyl.toml lists for this step's environments.
    expected = set(settings.passed())  # those that all environments share
    for environment in inputs.environments:
        expected.update(settings.passed(environment))
    return sorted(unset & expected)


def _approve_plan_file(inputs: ActionInputs, process: Surroundings) -> ActionInputs:
    approvals = plan_approvals(inputs)  # such as `dev/db=sha256:...`
    units = [approval.partition("=")[0] for approval in approvals]
    # A digest that a person enters also waives the unit's failed policies, if their enforcement is `approval`. A copied
    # digest must not waive them, so list its unit in `COPIED_DIGESTS`.
    already_listed = process.environ.get(COPIED_DIGESTS, "")
    os.environ[COPIED_DIGESTS] = " ".join([already_listed, *units])  # noqa: TID251 -- for the nested command
    return replace(inputs, approve=inputs.approve + approvals)


def github_settings(process: Surroundings) -> GitHubSettings:
    """Return the [github] section of nyl.toml, or its defaults if the project cannot be opened."""
    with suppress(NylError):  # the nested command reports it
        return open_workspace(process).config.github
    return GitHubSettings()


def event_pull_request(environ: Mapping[str, str]) -> PullRequest | None:
    """Return the pull request that started the workflow, if any."""
    with suppress(NylError):  # the nested command reports it
        context = ActionsContext.from_environ(environ)
        return context.pull_request if context else None
    return None
