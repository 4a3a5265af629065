"""The interface of the two image builders, buildah and `docker buildx`.

The caller stages the build's files, describes the build in an `ImageBuildJob`, and passes that to `Builder.push`.
A build or push is safe to repeat, so every failure is retryable.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from nyl.core.tool_result import ToolResult
from nyl.units.commands.steps import interruption_reason, timeout_advice
from nyl.units.context import UnitContext
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.images.dates import EPOCH_VARIABLE
from nyl.units.images.registry import Registry
from nyl.units.images.spec import ImageSpec
from nyl.units.images.staged_inputs import Staged
from nyl.units.outcomes import Failed, FailureCategory, Uncertain

_COMMIT_ARGUMENT = "NYL_BUILD_COMMIT"


class ImageBuildJob(Struct, frozen=True):
    """One image to build and to push under `tag`."""

    unit: ResolvedUnit
    spec: ImageSpec
    staged: Staged
    context: ExecutionContext
    registry: Registry
    tag: str
    login_file: Path | None
    """A credentials file named config.json, or None to use the user's credentials."""
    known: str | None
    """The digest of a complete image that was pushed earlier for the same execution key, if any."""
    secret_files: Mapping[str, Path] = {}
    """The file for each ID in `RUN --mount=type=secret,id=ID`."""
    epoch: int = 0
    """The date of the image and its files, in seconds since the epoch. buildx uses it only if `wants_epoch`."""
    is_forced: bool = False
    """Whether an operator requested a new build with `--reapply`. The builder must then bypass its cache."""

    @property
    def wants_epoch(self) -> bool:
        """Whether the unit sets SOURCE_DATE_EPOCH or its Dockerfile declares it.

        buildx gets a date only on request, because each new date makes BuildKit repeat the steps after `WORKDIR`.
        """
        build_args = self.spec.build_args or {}
        is_set = build_args.get(EPOCH_VARIABLE) or self.context.variables.get(EPOCH_VARIABLE)
        return bool(is_set) or EPOCH_VARIABLE in _declared_arguments(self.staged.dockerfile)

    @property
    def argument_options(self) -> list[str]:
        """The options for build arguments, which both builders accept."""
        arguments = dict(self.spec.build_args or {})
        # NYL_BUILD_COMMIT is the commit of the directory to build, which can be in another repository.
        commit_by_field = self.context.commits if isinstance(self.context, UnitContext) else {}
        directory_field = self.spec.context.pointer
        commit = commit_by_field.get(directory_field, self.context.revision)
        # buildah warns about an argument that the Dockerfile does not declare.
        if commit and _COMMIT_ARGUMENT in _declared_arguments(self.staged.dockerfile):
            arguments.setdefault(_COMMIT_ARGUMENT, commit)
        return [word for name, value in arguments.items() for word in ("--build-arg", f"{name}={value}")]

    @property
    def mount_options(self) -> list[str]:
        """The options for secret and SSH mounts, which both builders accept."""
        return [
            *(word for name, file in self.secret_files.items() for word in ("--secret", f"id={name},src={file}")),
            *(("--ssh", "default") if self.spec.ssh else ()),
        ]

    @property
    def reference(self) -> str:
        """The tag with its repository."""
        return f"{self.spec.repository}:{self.tag}"


class PushedImage(Struct, frozen=True):
    """An image or index in the registry."""

    digest: str
    versions: Mapping[str, str]
    """The builder's version, such as `{"buildx": "v0.19.0"}`."""


class Builder(Protocol):
    """A tool that builds images and pushes them."""

    def push(self, job: ImageBuildJob) -> PushedImage | Failed | Uncertain:
        """Build an image and push it under the job's tag. Raises RegistryError, OSError."""


def _declared_arguments(dockerfile: Path) -> set[str]:
    """Return the names in a Dockerfile's `ARG` instructions."""
    text = dockerfile.read_text(encoding="utf-8-sig", errors="replace")
    without_comments = re.sub(r"(?m)^[ \t]*(#.*)?\n", "", text)  # and without blank lines
    instructions = re.sub(r"\\[ \t]*\n", "", without_comments)  # joins the lines that end with a backslash
    declarations = re.findall(r"(?im)^[ \t]*ARG[ \t](.*)", instructions)
    return {word.partition("=")[0] for declaration in declarations for word in declaration.split()}


def failure_of(command: str, result: ToolResult, unit: ResolvedUnit, *, started: bool) -> Failed | Uncertain | None:
    """Return the outcome of a builder's command, such as `buildah push`, or None if it succeeded.

    The outcome is `Failed` if the command could not start or exited with an error, and `Uncertain` if it timed out, was
    cancelled or was killed. Pass `started=True` if the registry may already have changed when the command fails.
    """
    why_unfinished = interruption_reason(command, result, unit.timeout)
    if why_unfinished is not None:
        if result.start_error is not None:
            return Failed(FailureCategory.START, retryable=True, message=why_unfinished, started=False)
        return Uncertain(why_unfinished + timeout_advice(result))
    if result.exit_code != 0:
        detail = f": {result.last_line}" if result.last_line else ""
        message = f"{command} exited with code {result.exit_code}{detail}"
        return Failed(FailureCategory.EXECUTION, retryable=True, message=message, started=started)
    return None
