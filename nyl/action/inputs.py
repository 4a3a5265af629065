"""Define the inputs of a step of nyl's GitHub Action. `action.yml` describes each input in full.

Every step has a *command*, such as `command: plan`, which is available as `inputs.command`. In the `nyl-operate`
workflow, a person also chooses an *operation*, such as `hold` or `rollback`, which is `inputs.operation_name`.
"""

from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from typing import NamedTuple

from nyl.engine.model.requests import Restoration
from nyl.report.approved_stops import ApprovedStops

DEPLOY_OPERATION = "deploy"
"""The operation that deploys a chosen commit instead of the environment's source."""


class Command(StrEnum):
    """The values of the input `command`."""

    PLAN = "plan"
    RECONCILE = "reconcile"
    VERIFY = "verify"
    STATUS = "status"
    VALIDATE = "validate"
    TEARDOWN = "teardown"
    ATTEST = "attest"
    PROMOTE = "promote"
    PREVIEW = "preview"
    WAIT = "wait"
    OPERATE = "operate"
    CHECK_OPERATION = "check-operation"
    SELECT_PIPELINES = "select-pipelines"


class CommentMode(StrEnum):
    """When to post the report as a comment."""

    AUTO = "auto"
    """On the event's pull request, if the token has write permission."""
    ALWAYS = "always"
    """Also on a pushed commit's pull request. A failure to post is annotated as an error."""
    NEVER = "never"
    CHANGES = "changes"
    """Like AUTO, but a plan without changes or warnings only updates an existing comment."""


class CompareValues(StrEnum):
    """When a Terraform unit's planned values must equal those in the plan file."""

    ALWAYS = "always"
    IF_REVIEWED = "if-reviewed"
    """Only if a person has approved a job of the workflow run. Otherwise, only the outlines must be equal."""


class OnPause(StrEnum):
    """What a reconcile does if a rollback has paused its environment."""

    WARN = "warn"
    STOP = "stop"
    RESUME = "resume"
    """Like STOP, resumes deployments only if a person names the pause."""


class CommentObjection(NamedTuple):
    """The reason why a merged pull request's plan comment does not count as a review of a unit."""

    unit: str
    pull_request: int
    reason: str


@dataclass(frozen=True)
class ActionInputs:
    """A step's parsed inputs, such as `plan_file` for the input `plan-file`."""

    command: Command
    environments: tuple[str, ...] = ()
    selectors: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    working_directory: str = "."
    comment: CommentMode = CommentMode.AUTO
    comment_key: str = ""
    summary: bool = True
    fail_on_waiting: bool | None = None
    """Whether waiting units fail the step. With None, they fail every command except `plan`."""
    token: str = field(default="", repr=False)

    # For `validate` and `select-pipelines`, which choose the environments that a workflow run deploys.
    stages: tuple[str, ...] = ()
    """The deployment order, such as `("staging", "prod-*")`. `validate` expands it to lists of environment names."""
    release_branches: tuple[str, ...] = ()
    skip_environments: tuple[str, ...] = ()
    require_environment: str = ""
    """An environment that must be among those that the run deploys."""
    pipelines: tuple[str, ...] = ()
    """The entries of `github.pipelines` in nyl.toml to deploy. Each is a group of environments, such as one team's."""

    # For `wait`, `plan` and `reconcile`, which deploy the chosen environments.
    preview: bool = True
    """Whether a plan includes provisional plans, as with `nyl plan --preview`. Unrelated to preview environments."""
    compare: bool = False
    """Whether to compare a plan with the plan in the merged pull request's comment."""
    fail_on_unplanned: bool = False
    plan_file: str = ""
    approve: tuple[str, ...] = ()
    """The entries of the input `approve` that approve units. `approved_stops` has the others."""
    approved_stops: ApprovedStops = ApprovedStops()
    approve_plan: bool = False
    allow_teardown: bool = False
    allow_teardown_of: tuple[str, ...] = ()
    run_stages: tuple[tuple[str, ...], ...] = ()
    """The expanded stages that this workflow run deploys, such as `[["staging"], ["prod-eu", "prod-us"]]`."""
    plan_stages: tuple[tuple[str, ...], ...] | None = None
    """The expanded stages that a single `plan` step plans in advance, before the first stage starts."""
    require_stages_for: str = ""
    """A unit, or `*` for all. `wait` fails if the unit has changed and an earlier stage has not deployed the commit."""
    wait_for_runs: timedelta | None = None
    """How long to wait for another run to release the environment's lease, such as `30m`."""
    wait_if_newest: timedelta | None = None
    """A longer limit, such as `2h`, which applies while the job's commit is the newest on its branch."""
    skip_superseded: bool = False
    """Whether to end with a notice instead of an error if a newer commit supersedes the run."""
    plan_only: bool = False
    require_review: bool | None = None
    """Whether a reconcile may destroy only what a person has reviewed. With None, that applies to losses of data."""
    compare_values: CompareValues = CompareValues.ALWAYS
    on_pause: OnPause = OnPause.STOP
    approve_workflow: str = ""
    """The workflow that reports link to for approvals, such as `nyl-approve.yml`."""
    omitted_pipelines: str = ""
    """A note in Markdown about the pipelines that `select-pipelines` left out. `reconcile` adds it to its comment."""

    # For an operation.
    operation_name: str = ""
    unit: str = ""
    id: str = ""
    """The lock ID, run ID or digests that the operation needs."""
    until: str = ""
    from_environment: str = ""

    # For other purposes.
    path: str = ""
    """The PromotionPath for `promote`."""
    revision: str = ""
    reason: str = ""
    cache_providers: bool = False
    preview_label: str = ""
    """The label that a pull request needs to keep its preview environment."""
    issue: bool = False
    """Whether `verify` reports drift in a GitHub issue."""

    # The step computes the remaining fields from its inputs, before it runs its command.
    is_reviewed: bool = False
    """Whether `require-review` has found that a reviewer approved the run."""
    objections: tuple[CommentObjection, ...] = ()
    subcommand: tuple[str, ...] = ()
    """The subcommand of `nyl preview` to run, with its arguments."""
    restoration: Restoration | None = None
    """The units that the operation `rollback` restores, if it has the input `unit`."""

    @property
    def deploys_chosen_version(self) -> bool:
        """Whether the step plans or applies a chosen version, with the operation `deploy` or `rollback`."""
        return self.operation_name == DEPLOY_OPERATION or self.is_rollback

    @property
    def lists_approvals(self) -> bool:
        """Whether a person has named a unit, a pause or a hotfix to approve."""
        return bool(self.approve or self.approved_stops.entries)

    @property
    def has_single_environment(self) -> bool:
        """Whether the step selects exactly one environment, by its name."""
        return len(self.environments) == 1 and not (self.selectors or self.groups)

    @property
    def is_rollback(self) -> bool:
        """Whether the step plans or applies the operation `rollback`."""
        return self.operation_name == "rollback"


WRITING = (Command.RECONCILE, Command.TEARDOWN, Command.VERIFY, Command.ATTEST, Command.PROMOTE, Command.PREVIEW)
"""The commands that may write a commit, and therefore need an author."""
OPERATION_COMMANDS = (Command.OPERATE, Command.CHECK_OPERATION)
"""Commands that run or check an operation."""
