"""Describe the workflow run for which a Markdown report is written, so that it can link to runs and workflows."""

from collections.abc import Mapping

from msgspec import Struct


class MarkdownContext(Struct, frozen=True):
    """The pull request and the workflow run. Unknown values are ''."""

    head: str = ""
    """The pull request's head commit."""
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
    """The inputs of each generated workflow. A workflow from an earlier nyl release has fewer inputs."""
    branch: str = ""
    """The run's branch, or the one that its pull request targets."""
    release_branches: Mapping[str, frozenset[str]] = {}
    """The branches that each generated workflow runs from, in addition to the default branch."""
    is_preview_job: bool = False
    """Whether the Action's `preview` command is running."""
    chosen_revisions: Mapping[str, str] = {}
    """In the operations `deploy` and `rollback` of `nyl-operate`, the revision to deploy, by environment."""
    repository_url: str = ""
    ignores_pauses: bool = False
    """Whether the workflows are from an earlier nyl release that deploys every merge, even after a rollback."""
    pipelines: Mapping[str, str] = {}
    """The pipeline of each environment, if `nyl-reconcile` can be limited to one."""
    rollback_range: str = ""
    """In the operation `rollback`, the restored and the broken commit as `GOOD..BAD`, for a run that continues it."""

    @property
    def is_rollback(self) -> bool:
        """Whether the chosen revision is deployed with the operation `rollback`."""
        return bool(self.rollback_range)

    @property
    def in_workflow(self) -> bool:
        """Whether the report belongs to a workflow run."""
        return bool(self.full_report or self.approve_workflow)
