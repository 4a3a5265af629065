"""Describe the workflow run for which a Markdown report is written, so that it can link to runs and workflows."""

from collections.abc import Mapping

from msgspec import Struct


class MarkdownContext(Struct, frozen=True):
    """The pull request and the workflow run. Unknown values are ''."""

    head: str = ""
    """The pull request's head commit. `base` is its base commit, on the branch `base_branch`."""
    base: str = ""
    full_report: str = ""
    """The URL of the run, which has the log and the untruncated report."""
    base_branch: str = ""
    approve_workflow: str = ""
    """The URL of the workflow that approves waiting units."""
    workflows: Mapping[str, str] = {}
    """The URL of each workflow that nyl generated for the repository, by a name such as `nyl-operate`."""
    operations: frozenset[str] = frozenset()
    """The operations that `nyl-operate` offers."""
    workflow_inputs: Mapping[str, frozenset[str]] = {}
    """The inputs of each generated workflow. They depend on the settings, and on any edits."""
    branch: str = ""
    """The run's branch. Unlike `base_branch`, which it equals in a pull request, it is also set for other runs."""
    release_branches: Mapping[str, frozenset[str]] = {}
    """The branches that each generated workflow runs from, in addition to the default branch."""
    is_preview_job: bool = False
    """Whether the Action's `preview` command is running."""
    chosen_revisions: Mapping[str, str] = {}
    """In the operations `deploy` and `rollback` of `nyl-operate`, the revision to deploy, by environment."""
    repository_url: str = ""
    pipelines: Mapping[str, str] = {}
    """Each environment's group in `github.pipelines`, as in `{"prod": "shop"}`, if `nyl-reconcile` can deploy one."""
    rollback_units: tuple[str, ...] = ()
    """The input `unit` of the operation `rollback`. Without it, a suggested run would roll back every unit."""
    rollback_range: str = ""
    """`a1..b2` if the operation `rollback` restores `a1` in place of `b2`. The report suggests it for the next run."""
    shared_pauses: Mapping[str, Mapping[str, str]] = {}
    """For a rollback's run ID, those of the same release's rollbacks elsewhere, as in `{"7": {"prod-us": "8"}}`."""

    @property
    def is_rollback(self) -> bool:
        """Whether the chosen revision is deployed with the operation `rollback`."""
        return bool(self.rollback_range)

    @property
    def in_workflow(self) -> bool:
        """Whether the report belongs to a workflow run."""
        return bool(self.full_report or self.approve_workflow)
