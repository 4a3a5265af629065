"""Find the versions of Terraform, OpenTofu and Terragrunt that a repository's own workflows install.

For this step, `workflow_tools` returns `{"OpenTofu": ["1.8.8"]}`:

    - uses: opentofu/setup-opentofu@v1
      with:
        tofu_version: ${{ env.VERSION }}   # with `VERSION: 1.8.8` in the `env` of the step, job or workflow

A *pin* is a release, such as `1.8.8`, or a series, such as `1.8`. A step with `latest`, or with a value that only
GitHub knows, such as `${{ vars.VERSION }}`, identifies the tool but has no pin.
"""

import re
from collections.abc import Iterator, Mapping, Sequence

from nyl.project.scaffold.job_ranks import JobRank, job_rank
from nyl.project.scaffold.tool_versions import release_order
from nyl.project.scaffold.workflow_steps import WorkflowStep, steps_by_job

_TOOL_BY_ACTION = {
    "hashicorp/setup-terraform": "Terraform",
    "opentofu/setup-opentofu": "OpenTofu",
    "dflook/terraform-apply": "Terraform",
    "dflook/tofu-apply": "OpenTofu",
}
"""These install their tool even without a version."""
_TOOL_BY_INPUT = {
    "terraform_version": "Terraform",
    "tofu_version": "OpenTofu",
    "terragrunt_version": "Terragrunt",
    "tg_version": "Terragrunt",
}
_TERRAGRUNT_ACTION = "gruntwork-io/terragrunt-action"
"""Its input `tf_version` means Terraform. Elsewhere, that name is used for OpenTofu too."""
_TERRAGRUNT_DOWNLOAD = re.compile(r"gruntwork-io/terragrunt/releases/download/([^/\s]+)/")
_OLDEST_TERRAFORM = "0.15.3"
"""The first release with `apply -json`, which nyl needs."""
_SERIES = r"\d{1,2}\.\d{1,3}"
_PIN = re.compile(
    rf"""
    =?\s*v? (?P<release> {_SERIES}\.\d{{1,3}} (?:-[\w.]{{1,20}})? )                     # 1.9.8 or 1.10.0-rc1
    | (?:~>?\s*)? v? (?P<series> {_SERIES} ) (?:\.(?:\d+|[xX*]))?                       # 1.9, 1.9.x or ~1.9.2
    | (?:>=?\s*[\d.]+\s+)? <\s* (?P<major>\d{{1,2}}) \. (?P<end>[1-9]\d?) (?:\.0)?       # >=1.9.2 <1.10.0
    """,
    re.ASCII | re.VERBOSE,
)
"""The setup steps read npm's range syntax. There, `~> 1.9` is a series too."""


def workflow_tools(files: Mapping[str, bytes]) -> dict[str, list[str]]:
    """Return the pins of each tool that the workflows install, newest first. `files` are those under `.github`.

    Only the jobs with the highest `JobRank` count, because they are the most likely to have written the state. A job
    that only checks the formatting never counts, because it may have any version of either tool.
    """
    jobs = [(job_rank(steps), steps) for steps in steps_by_job(files) if _tools_of(steps)]
    highest = max((rank for rank, _ in jobs if rank > JobRank.FORMATS), default=None)
    pins_by_tool: dict[str, set[str]] = {}
    for steps in (steps for rank, steps in jobs if rank is highest):
        for tool, version in _tools_of(steps):
            pins_by_tool.setdefault(tool, set()).add(_pin(version))
    return {tool: _usable_pins(tool, pins) for tool, pins in pins_by_tool.items()}


def _usable_pins(tool: str, pins: set[str]) -> list[str]:
    oldest = release_order(_OLDEST_TERRAFORM if tool == "Terraform" else "0")
    return sorted((pin for pin in pins if pin and release_order(pin) >= oldest), key=release_order, reverse=True)


def _tools_of(steps: Sequence[WorkflowStep]) -> list[tuple[str, str]]:
    return [each for step in steps for each in _installed_by(step)]


def _installed_by(step: WorkflowStep) -> Iterator[tuple[str, str]]:
    """Yield each tool that a step installs, with the version as it is written."""
    if step.action in _TOOL_BY_ACTION:
        yield _TOOL_BY_ACTION[step.action], ""
    for name, version in step.inputs.items():
        if version and name in _TOOL_BY_INPUT:
            yield _TOOL_BY_INPUT[name], version
    if step.action == _TERRAGRUNT_ACTION and step.inputs.get("tf_version"):
        yield "Terraform", step.inputs["tf_version"]
    for version in _TERRAGRUNT_DOWNLOAD.findall(step.script):
        yield "Terragrunt", version


def _pin(version: str) -> str:
    """Return the release or the series that a version selects, or ''."""
    match = _PIN.fullmatch(version.strip())
    if match is None:
        return ""
    return match["release"] or match["series"] or f"{match['major']}.{int(match['end']) - 1}"
