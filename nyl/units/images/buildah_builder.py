"""Build and push an image with buildah, which needs no daemon. Its own configuration selects storage and isolation.

For two platforms, `Buildah.push` runs `buildah build` twice. Unless the registry already has the resulting images, it
combines them in an index and pushes that. Finally, it removes the local images with `buildah rmi`.
"""

import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nyl.core.canonical import is_digest
from nyl.core.tool_result import NOT_ON_PATH
from nyl.units.images.builders import ImageBuildJob, PushedImage, failure_of
from nyl.units.images.dates import EPOCH_VARIABLE
from nyl.units.outcomes import Failed, FailureCategory, Uncertain

_BUILDAH = "buildah"
_DOCKER_ONLY = re.compile(rb"^[ \t]*(HEALTHCHECK|ONBUILD|SHELL)\s", re.IGNORECASE | re.MULTILINE)
"""Instructions that the default OCI image format cannot store."""


class _BuildError(Exception):
    """Ends a buildah build with `outcome`."""

    def __init__(self, outcome: Failed | Uncertain) -> None:
        super().__init__()
        self.outcome = outcome


class Buildah:
    """The `Builder` for `spec.builder.tool: buildah`. A failure is `started` if the registry may have changed."""

    def push(self, job: ImageBuildJob) -> PushedImage | Failed | Uncertain:
        """Build an image and push it under the job's tag, unless the registry already has it."""
        version = job.context.run([_BUILDAH, "--version"], capture_stdout=True)
        if version.missing:
            message = f"buildah {NOT_ON_PATH}; install it, or set `spec.builder.tool: buildx`"
            return Failed(FailureCategory.START, retryable=True, message=message, started=False)
        failure = failure_of("buildah --version", version, job.unit, started=False)
        if failure is not None:
            return failure
        try:
            with _temporary_names(job) as names:
                image_ids = [self._build_platform(job, name, platform) for name, platform in names.items()]
                digest = self._existing_digest(job, image_ids) or self._push_images(job, image_ids)
        except _BuildError as error:
            return error.outcome
        return PushedImage(digest, {_BUILDAH: _parse_buildah_version(version.stdout)})

    def _build_platform(self, job: ImageBuildJob, name: str, platform: str | None) -> str:
        """Build a local image named `name`, and return its ID. None selects the builder's platform."""
        file = job.context.temporary / "image-id"
        file.unlink(missing_ok=True)
        _run_buildah(job, "build", *buildah_options(job, platform, file), "--tag", name, str(job.staged.context))
        image = read_digest(file)
        if image is None or not is_digest(image):
            message = "buildah build wrote no image id"
            raise _BuildError(Failed(FailureCategory.OUTPUTS, retryable=True, message=message, started=False))
        return image

    def _existing_digest(self, job: ImageBuildJob, image_ids: list[str]) -> str | None:
        """Return the digest of the image pushed earlier (`job.known`) if this build reproduced it, to skip the push."""
        existing = job.registry.manifest(job.known) if job.known else None
        if existing is None:
            return None
        has_index = existing.platforms is not None
        needs_index = len(image_ids) != 1
        if has_index != needs_index:
            return None
        # An image's ID is the digest of its configuration.
        existing_ids = sorted(image.config for image in job.registry.images(existing))
        return existing.digest if existing_ids == sorted(image_ids) else None

    def _push_images(self, job: ImageBuildJob, image_ids: list[str]) -> str:
        file = job.context.temporary / "digest"
        options = ["--digestfile", str(file), *_buildah_push_options(job)]
        if len(image_ids) == 1:
            _run_buildah(job, "push", *options, image_ids[0], f"docker://{job.reference}")
        else:
            with _temporary_index(job, image_ids) as name:
                _run_buildah(job, "manifest", "push", "--all", *options, name, f"docker://{job.reference}")
        digest = read_digest(file)
        if digest is None or not is_digest(digest):
            raise _BuildError(Failed(FailureCategory.OUTPUTS, retryable=True, message="buildah push wrote no digest"))
        return digest


def buildah_options(job: ImageBuildJob, platform: str | None, image_id_file: Path) -> list[str]:
    """Return the options of `buildah build` for one platform."""
    spec = job.spec
    staged = job.staged
    has_registry_cache = bool(spec.cache_from or spec.cache_to)
    return [
        # buildah reuses layers only if the spec configures a cache.
        *(("--layers",) if has_registry_cache else ()),
        *(("--no-cache",) if job.is_forced or not has_registry_cache else ()),
        *("--force-rm", "--identity-label=false", "--timestamp", str(job.epoch)),
        *("--ignorefile", f"{staged.dockerfile}.dockerignore", "--file", str(staged.dockerfile)),
        *("--iidfile", str(image_id_file)),
        *(("--format", "docker") if _DOCKER_ONLY.search(staged.dockerfile.read_bytes()) else ()),
        *job.mount_options,
        *(("--platform", platform) if platform else ()),
        *(("--target", spec.target) if spec.target else ()),
        *job.argument_options,
        *(word for name, path in staged.contexts.items() for word in ("--build-context", f"{name}={path}")),
        *(word for cache in spec.cache_from for word in ("--cache-from", cache)),
        *(word for cache in spec.cache_to for word in ("--cache-to", cache)),
        *(("--authfile", str(job.login_file)) if job.login_file else ()),
    ]


def read_digest(path: Path) -> str | None:
    """Read a file that contains only a digest, such as buildah's `--iidfile`. Return None if it is missing or empty."""
    try:
        return path.read_text(encoding="ascii").strip() or None
    except OSError, ValueError:
        return None


def _run_buildah(job: ImageBuildJob, *words: str) -> None:
    subcommand = words[:2] if words[0] == "manifest" else words[:1]
    # Recent versions of buildah read this variable, and reject it in combination with --timestamp.
    result = job.context.run([_BUILDAH, *words], variables={EPOCH_VARIABLE: ""}, cwd=job.context.temporary)
    may_change_registry = "push" in subcommand
    failure = failure_of(" ".join([_BUILDAH, *subcommand]), result, job.unit, started=may_change_registry)
    if failure is not None:
        raise _BuildError(failure)


def _buildah_push_options(job: ImageBuildJob) -> list[str]:
    return [
        *(("--tls-verify=false",) if job.registry.repository.is_loopback else ()),
        *(("--authfile", str(job.login_file)) if job.login_file else ()),
    ]


@contextmanager
def _temporary_names(job: ImageBuildJob) -> Iterator[dict[str, str | None]]:
    """Yield a local image name per platform, and remove the names on exit.

    Identical builds share one image in buildah's storage. Removing a name instead of the ID deletes the image only if
    no other build still has a name for it.

    A failed removal is only a warning. But if another process kills `buildah rmi`, the execution was interrupted, so
    the unit is uncertain even after a successful push.
    """
    names = {f"localhost/nyl/build:{secrets.token_hex(8)}": platform for platform in job.spec.platforms or (None,)}
    try:
        yield names
    except BaseException:
        job.context.run([_BUILDAH, "rmi", *names], capture_stdout=True)
        raise
    removed = job.context.run([_BUILDAH, "rmi", *names], capture_stdout=True)
    was_killed_externally = removed.signal is not None and not (removed.cancelled or removed.timed_out)
    if was_killed_externally and (failure := failure_of("buildah rmi", removed, job.unit, started=True)):
        raise _BuildError(failure)
    if removed.exit_code != 0 and not removed.cancelled:
        job.context.warn(
            f"Temporary images could not be removed from buildah's storage: {', '.join(names)}.",
            f"run `buildah rmi {' '.join(names)}`",
        )


@contextmanager
def _temporary_index(job: ImageBuildJob, images: list[str]) -> Iterator[str]:
    name = f"localhost/nyl/index:{secrets.token_hex(8)}"
    _run_buildah(job, "manifest", "create", name)
    try:
        for image in images:
            _run_buildah(job, "manifest", "add", name, image)
        yield name
    finally:
        job.context.run([_BUILDAH, "manifest", "rm", name], capture_stdout=True)


def _parse_buildah_version(output: bytes) -> str:
    """Parse `buildah version 1.28.2 (image-spec …)`."""
    words = output.decode(errors="replace").split()
    return words[2] if len(words) > 2 else "unknown"
