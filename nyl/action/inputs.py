"""Define a step's inputs, and the key of its comment. `input_parsing.py` reads and checks their values.

The inputs `command` and `operation` of nyl's GitHub Action are stored in `ActionInputs` like this:

    command: plan      command=Command.PLAN
    operation: hold    operation_name="hold", as chosen in the form that starts the `nyl-operate` workflow
"""

from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum

from nyl.action.github_run import DEPLOY_OPERATION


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


class OnPause(StrEnum):
    """What a reconcile does if a rollback has paused its environment."""

    WARN = "warn"
    STOP = "stop"
    RESUME = "resume"


@dataclass(frozen=True)
class ActionInputs:
    """A step's parsed inputs. `action.yml` describes them, and the commands to which each one applies.

    Most fields have their input's name, such as `plan_file` for `plan-file`. `action_inputs` shows the exceptions.
    """

    command: Command
    environments: tuple[str, ...] = ()
    selectors: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    working_directory: str = "."
    comment: CommentMode = CommentMode.AUTO
    comment_key: str = ""
    approve: tuple[str, ...] = ()
    allow_teardown: bool = False
    summary: bool = True
    fail_on_waiting: bool | None = None
    token: str = field(default="", repr=False)
    allow_teardown_of: tuple[str, ...] = ()
    preview: bool = True
    """Whether a plan includes provisional plans, as with `nyl plan --preview`."""
    compare: bool = False
    """Whether to compare a plan with that of the merged pull request."""
    plan_file: str = ""
    approve_plan: bool = False
    stages: tuple[str, ...] = ()
    """The deployment order for `validate`. Each line selects the environments of one stage."""
    fail_on_unplanned: bool = False
    path: str = ""
    """The PromotionPath for `promote`."""
    revision: str = ""
    reason: str = ""
    require_review: bool = False
    approve_workflow: str = ""
    skip_superseded: bool = False
    wait_for_runs: timedelta | None = None
    cache_providers: bool = False
    issue: bool = False
    """Whether `verify` keeps its findings in a GitHub issue."""
    release_branches: tuple[str, ...] = ()
    skip_environments: tuple[str, ...] = ()
    require_environment: str = ""
    require_stages_for: str = ""
    """A unit, or `*`. If it has changed, `wait` fails unless the earlier stages have deployed this commit."""
    plan_stages: tuple[tuple[str, ...], ...] | None = None
    """The environments, by stage, that one `plan` step plans before the first stage starts."""
    is_reviewed: bool = False
    """Not an input. It is set later, if `require-review` finds that a reviewer approved the run."""
    objections: tuple[tuple[str, int, str], ...] = ()
    """Not an input. Rows of (unit, pull request, why `require-review` does not accept its plan comment as a review)."""
    subcommand: tuple[str, ...] = ()
    """Not an input. The command `preview` sets it later, to the subcommand and arguments that it chose."""
    operation_name: str = ""
    """The input `operation`, such as `hold`. It arrives in NYL_ACTION_OPERATION_NAME."""
    unit: str = ""
    id: str = ""
    """The lock ID, run ID or digests that the operation needs."""
    on_pause: OnPause = OnPause.WARN
    preview_label: str = ""
    plan_only: bool = False
    wait_if_newest: timedelta | None = None
    """A longer `wait_for_runs`, which applies while the run's commit is the newest on its branch."""
    run_stages: tuple[tuple[str, ...], ...] = ()
    """The environments, by stage, that this workflow run deploys."""
    pipelines: tuple[str, ...] = ()
    omitted_pipelines: str = ""
    from_environment: str = ""
    compare_values: CompareValues = CompareValues.ALWAYS

    @property
    def is_deploy(self) -> bool:
        """Whether the step plans or applies a chosen version, with the operation `deploy` or `rollback`."""
        return self.operation_name == DEPLOY_OPERATION or self.is_rollback

    @property
    def is_rollback(self) -> bool:
        """Whether the step plans or applies the operation `rollback`."""
        return self.operation_name == "rollback"


WRITING = (
    Command.RECONCILE,
    Command.TEARDOWN,
    Command.VERIFY,
    Command.ATTEST,
    Command.PROMOTE,
    Command.PREVIEW,
)
"""Commands that may commit and therefore need an author."""
OPERATING = (Command.OPERATE, Command.CHECK_OPERATION)
"""Commands whose inputs are the fields of the `nyl-operate` form."""
