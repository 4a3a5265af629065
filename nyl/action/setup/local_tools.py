"""Ask the tools on this machine for their versions, which a new setup action takes into account."""

import re
import time

from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.scaffold.setup_steps import terraform_tools
from nyl.units.terraform.discovery import PROGRAMS
from nyl.units.terraform.tool_version import NO_EXTRA_ARGUMENTS
lazy from nyl.kubernetes.expansion.helm import program_identity, version_number

_PROGRAMS = {**PROGRAMS, "Terragrunt": "terragrunt"}
_TIMEOUT_SECONDS = 30


def local_versions(workspace: Workspace) -> dict[str, str]:
    """Return the version on PATH, or '', of each tool that the project uses, such as `{"OpenTofu": "1.12.3"}`."""
    versions = {tool: _release(tool, workspace) for tool in terraform_tools(workspace.worktree)}
    return {**versions, "Helm": installed_helm(workspace)}


def installed_helm(workspace: Workspace) -> str:
    """Return the version of the Helm on PATH, or '' if there is none or the project has no Kubernetes resources."""
    if workspace.worktree.kubernetes.is_empty:
        return ""
    return version_number(program_identity(workspace.environ))


def _release(tool: str, workspace: Workspace) -> str:
    call = ToolCall(
        [_PROGRAMS[tool], "--version"],
        workspace.root,
        {**workspace.environ, **NO_EXTRA_ARGUMENTS, "CHECKPOINT_DISABLE": "1"},
        public=lambda output: None,
        cancellation=CancellationToken(),
        deadline=time.monotonic() + _TIMEOUT_SECONDS,
        capture_stdout=True,
    )
    output = run_tool(call).stdout.decode(errors="replace")
    # Match `OpenTofu v1.12.3` or `terragrunt version v1.1.3`. The name matters, because `terraform` may be a link to
    # `tofu`. A prerelease does not match, because jobs may find no release of its series.
    match = re.search(rf"(?im)^{tool}(?: version)? v?(\d+\.\d+\.\d+)$", output)
    return match[1] if match else ""
