"""Build and push an image with `docker buildx build`, on the builder instance that the user has selected.

One command builds and pushes all platforms, and writes the image's digest to a metadata file. With `--reapply`, it also
pulls the base images and bypasses the cache.
"""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from nyl.core.canonical import is_digest
from nyl.core.structs import replace
from nyl.core.tool_result import NOT_ON_PATH, ToolResult
from nyl.units.images.builders import ImageBuildJob, PushedImage, failure_of
from nyl.units.images.credentials import docker_directory
from nyl.units.images.dates import EPOCH_VARIABLE
from nyl.units.outcomes import Failed, FailureCategory, Uncertain

_BUILDX = ("docker", "buildx")
_BUILDX_DIGEST_FIELD = "containerimage.digest"
_BUILDX_FIXES = {
    r"not supported for (the )?docker driver": "create a builder with `docker buildx create --use --driver "
    "docker-container`, or in GitHub Actions with docker/setup-buildx-action",
    r"unsupported frontend capability \S+\.contexts": "for `spec.contexts`, upgrade to Docker 23 or start the "
    "Dockerfile with `# syntax=docker/dockerfile:1`",
}
"""Patterns of buildx errors, and the advice to append to each."""
_PULL_FAILED = re.compile(r"> \[[^]]*internal\] load metadata for (\S+):$")
"""Matches the heading of a failed base image lookup, such as `> [internal] load metadata for example.com/base:1:`."""


class Buildx:
    """The `Builder` for `spec.builder.tool: buildx`."""

    def push(self, job: ImageBuildJob) -> PushedImage | Failed | Uncertain:
        """Build an image and push it under the job's tag."""
        version = job.context.run([*_BUILDX, "version"], capture_stdout=True)
        failure = failure_of("docker buildx version", version, job.unit, started=False)
        if isinstance(failure, Uncertain):  # It timed out or was stopped. Other failures get advice below.
            return failure
        if version.exit_code != 0:
            problem = NOT_ON_PATH if version.missing else "has no buildx plugin"
            message = f"docker {problem}; install Docker with the buildx plugin, or set `spec.builder.tool: buildah`"
            return Failed(FailureCategory.START, retryable=True, message=message, started=False)
        versions = {"buildx": _parse_buildx_version(version.stdout)}
        _warn_if_cache_is_ignored(job)
        failure = _build_with_buildx(job)
        if failure is not None:
            return failure
        digest = _read_buildx_digest(_metadata_file(job))
        if digest is None:
            return Failed(FailureCategory.OUTPUTS, retryable=True, message="docker buildx build wrote no digest")
        return PushedImage(digest, versions)


def buildx_options(job: ImageBuildJob, *, push: bool) -> list[str]:
    """Return the options of `docker buildx build`."""
    spec = job.spec
    staged = job.staged
    output = f"type=image,name={job.reference},push={str(push).lower()},unpack=false"
    if job.wants_epoch:  # The unit or its Dockerfile asks for fixed timestamps, with SOURCE_DATE_EPOCH.
        # BuildKit cannot unpack an image with rewritten timestamps. Before Docker 29.1.3, the containerd image store
        # unpacks every image that it stores, despite `unpack=false`.
        output += ",store=false,rewrite-timestamp=true"
    cache_to = spec.cache_to if push else ()
    return [
        *("--progress", "plain", "--provenance=false", "--sbom=false"),
        *("--file", str(staged.dockerfile), "--metadata-file", str(_metadata_file(job))),
        *(("--platform", ",".join(spec.platforms)) if spec.platforms else ()),
        *(("--target", spec.target) if spec.target else ()),
        *(("--build-arg", f"{EPOCH_VARIABLE}={job.epoch}") if job.wants_epoch else ()),
        *job.argument_options,
        *(word for name, path in staged.contexts.items() for word in ("--build-context", f"{name}={path}")),
        *(word for cache in spec.cache_from for word in ("--cache-from", cache)),
        *(word for cache in cache_to for word in ("--cache-to", cache)),
        *(("--no-cache",) if job.is_forced else ()),
        *job.mount_options,
        *("--output", output),
    ]


def _build_with_buildx(job: ImageBuildJob) -> Failed | Uncertain | None:
    result = _build_with_newest_bases(job) if job.is_forced else _run_buildx(job)
    # buildx prints hints and links after its error.
    reason = next((line for line in reversed(result.last_lines) if line.startswith("ERROR: ")), result.last_line)
    for pattern, fix in _BUILDX_FIXES.items():
        if re.search(pattern, reason):
            reason = f"{reason.rstrip('.')}; {fix}"
    # One command builds and pushes, and its exit code does not show which of the two failed.
    return failure_of("docker buildx build", replace(result, last_line=reason), job.unit, started=True)


def _build_with_newest_bases(job: ImageBuildJob) -> ToolResult:
    """Build with `--pull`. If a base image cannot be pulled, it may exist only locally, so retry without `--pull`."""
    pulled = _run_buildx(job, "--pull")
    unpulled = [match[1] for line in pulled.last_lines if (match := _PULL_FAILED.search(line))]
    if not unpulled or pulled.exit_code == 0 or pulled.cancelled or pulled.timed_out:
        return pulled
    result = _run_buildx(job)
    if result.exit_code == 0:
        job.context.warn(
            f"{job.unit.name} was built from Docker's local base images, because {unpulled[0]} could not be pulled.",
            "to update a base image, run `docker pull` for it and reapply the unit",
        )
    return result


def _run_buildx(job: ImageBuildJob, *options: str) -> ToolResult:
    _metadata_file(job).unlink(missing_ok=True)
    argv = [*_BUILDX, "build", *options, *buildx_options(job, push=True), str(job.staged.context)]
    variables = dict(_login_variables(job))
    if job.wants_epoch:
        variables[EPOCH_VARIABLE] = str(job.epoch)
    return job.context.run(argv, variables=variables, cwd=job.context.temporary)


def _parse_buildx_version(output: bytes) -> str:
    """Parse `github.com/docker/buildx v0.19.0 …`."""
    words = output.decode(errors="replace").split()
    return words[1] if len(words) > 1 else "unknown"


def _warn_if_cache_is_ignored(job: ImageBuildJob) -> None:
    """buildx silently skips a GitHub Actions cache for which it has no token or URL."""
    variables = job.context.variables
    for cache in (*job.spec.cache_from, *job.spec.cache_to):
        # For example, `type=gha,scope=web`.
        options = {name.lower(): value for name, _, value in (part.partition("=") for part in cache.split(","))}
        has_token = options.get("token") or variables.get("ACTIONS_RUNTIME_TOKEN")
        url_option = options.get("url") or options.get("url_v2")
        has_url = url_option or variables.get("ACTIONS_RESULTS_URL") or variables.get("ACTIONS_CACHE_URL")
        if options.get("type") == "gha" and not (has_token and has_url):
            job.context.warn(
                f"buildx ignores the `type=gha` cache of {job.unit.name}, because the unit does not receive "
                "ACTIONS_RUNTIME_TOKEN and ACTIONS_RESULTS_URL.",
                "add `ACTIONS_*` to `spec.env.optional`, and export these variables in an earlier workflow step, "
                "for example with crazy-max/ghaction-github-runtime",
            )
            return


def _metadata_file(job: ImageBuildJob) -> Path:
    return job.context.temporary / "metadata.json"


def _login_variables(job: ImageBuildJob) -> Mapping[str, str]:
    """Make the login file's directory Docker's configuration, and link the user's plugins and builders into it."""
    if job.login_file is None:
        return {}
    variables = job.context.variables
    directory = job.login_file.parent
    user_config = docker_directory(variables)
    with suppress(OSError):
        for entry in user_config.iterdir():
            if entry.name != job.login_file.name and not (directory / entry.name).is_symlink():
                (directory / entry.name).symlink_to(entry)
    return {
        "DOCKER_CONFIG": str(directory),
        "BUILDX_CONFIG": variables.get("BUILDX_CONFIG") or str(user_config / "buildx"),
    }


def _read_buildx_digest(path: Path) -> str | None:
    try:
        digest = json.loads(path.read_bytes())[_BUILDX_DIGEST_FIELD]
    except OSError, ValueError, KeyError, TypeError:
        return None
    return str(digest) if is_digest(digest) else None
