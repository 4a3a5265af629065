"""Build an image and push it, with buildah or `docker buildx build`.

A caller takes two steps:

1. `stage` copies the build contexts and the Dockerfile to a temporary directory. The copy has exactly the files in the
   execution key and the directories that are not ignored, with modes that do not depend on the umask.
2. `Buildah.push` or `Buildx.push` builds the `ImageBuildJob` for that copy, and pushes the image.

buildah needs no daemon, and its own configuration selects storage and isolation. buildx uses the builder instance that
the user selected. A build or push is safe to repeat, so every failure is retryable.

`job.context` and parameters named `context` are the unit's `ExecutionContext`. `spec.context` and `staged.context` are
the Docker build context.
"""

import json
import os
import posixpath
import re
import secrets
import shutil
import stat
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from nyl.core.canonical import is_digest
from nyl.core.structs import replace
from nyl.core.tool_result import NOT_ON_PATH, ToolResult
from nyl.project.files.paths import ancestor_directories
from nyl.units.commands.steps import interruption_reason, timeout_advice
from nyl.units.context import UnitContext
from nyl.units.driver import ExecutionContext, ResolvedUnit
from nyl.units.ignoring import IgnoreRules, ignore_rules
from nyl.units.images.credentials import docker_directory
from nyl.units.images.dates import EPOCH_VARIABLE
from nyl.units.images.registry import Registry
from nyl.units.images.spec import IGNORE_FILES, ImageSpec
from nyl.units.inputs import SourceField
from nyl.units.outcomes import Failed, FailureCategory, Uncertain

_BUILDAH = "buildah"
_COMMIT_ARGUMENT = "NYL_BUILD_COMMIT"
_DOCKER_ONLY = re.compile(rb"^[ \t]*(HEALTHCHECK|ONBUILD|SHELL)\s", re.IGNORECASE | re.MULTILINE)
"""Instructions that the default OCI image format cannot store."""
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


class StagingFailed(Exception):
    """A build context or the Dockerfile is missing."""


class Staged(Struct, frozen=True):
    """The paths passed to a builder, with ignore rules already applied."""

    context: Path
    contexts: dict[str, Path]
    dockerfile: Path
    """Stored separately with empty ignore files, so that the builder excludes no further files."""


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
        # NYL_BUILD_COMMIT is the commit of the build context, which can be in another repository. Only
        # `UnitContext`, nyl's implementation of `ExecutionContext`, records the commit of each source field.
        commits = self.context.commits if isinstance(self.context, UnitContext) else {}
        commit = commits.get(self.spec.context.pointer, self.context.revision)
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


class _BuildError(Exception):
    """Ends a buildah build with `outcome`."""

    def __init__(self, outcome: Failed | Uncertain) -> None:
        super().__init__()
        self.outcome = outcome


def stage(spec: ImageSpec, context: ExecutionContext) -> Staged:
    """Copy the build inputs to the unit's temporary directory. Raises StagingFailed or OSError."""
    directory = context.temporary / "image"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    copies = []
    for number, (source, ignore_files) in enumerate(spec.sources()):
        original = _locate(source, source.path, context)
        if not original.is_dir():
            raise StagingFailed(f"directory {source.path} does not exist")
        rules = _read_rules(_locate(source, path, context) for path in ignore_files)
        copies.append(directory / str(number))
        _copy_tree(original, copies[-1], rules.ignores, _committed_directories(source, context, rules))
    dockerfile = _stage_dockerfile(_locate(spec.context, spec.dockerfile_path, context), spec, directory)
    main_context, *named_contexts = copies
    return Staged(main_context, dict(zip(spec.contexts, named_contexts, strict=True)), dockerfile)


def missing_ignore_file(spec: ImageSpec, context: ExecutionContext) -> str | None:
    """Suggest an ignore file for a Dockerfile in a subdirectory of its build context, unless it already has one.

    Without `services/api/Dockerfile.dockerignore`, an edit to another service would also rebuild the API's image.
    """
    dockerfile = _locate(spec.context, spec.dockerfile_path, context)
    build_context = _locate(spec.context, spec.context.path, context)
    if build_context not in dockerfile.parent.parents:
        return None
    if any(Path(f"{dockerfile}{suffix}").is_file() for suffix in IGNORE_FILES):
        return None
    return f"{posixpath.normpath(spec.dockerfile_path)}.dockerignore"


def _locate(source: SourceField, path: str, context: ExecutionContext) -> Path:
    """Return a path in the checkout. `a/../b` becomes `b`, because the checkout has only inputs and may lack `a`."""
    return Path(os.path.normpath(context.located(path, source.pointer)))


def _read_rules(files: Iterable[Path]) -> IgnoreRules:
    for file in files:
        if file.is_file():
            return ignore_rules(file.read_bytes())
    return IgnoreRules()


def _committed_directories(source: SourceField, context: ExecutionContext, rules: IgnoreRules) -> set[str]:
    """List a build context's directories from its commit, as the checkout lacks those whose files are all ignored."""
    # For each source field, `listings` has all files in its commit, and `roots` has the root of its checkout.
    if not isinstance(context, UnitContext) or source.pointer not in context.listings:
        return set()
    parts = _locate(source, source.path, context).relative_to(context.roots[source.pointer]).parts
    committed_files = context.listings[source.pointer].walk("/".join(parts), rules.prunes)
    return _parent_directories(committed_files)


def _parent_directories(paths: Iterable[str]) -> set[str]:
    """Return all directories that lead to these relative paths."""
    return {parent for path in paths for parent in ancestor_directories(path)}


def _copy_tree(source: Path, target: Path, ignores: Callable[[str], bool], committed_directories: set[str]) -> None:
    checked_out = list(_list_files(source))
    files = [path for path in checked_out if not ignores(path)]
    directories = {path for path in committed_directories | _parent_directories(checked_out) if not ignores(path)}
    # An ignored directory is needed too if a `!` pattern includes something in it.
    directories |= _parent_directories([*files, *directories])
    for path in ("", *sorted(directories)):
        # On a case-insensitive file system, two committed names can be one directory.
        (target / path).mkdir(exist_ok=True)
        (target / path).chmod(0o755)
    # BuildKit reuses a file from an earlier build if its path, size and modification time are equal. Set a precise
    # time, because the file system's clock could give the same time to different files of units that run in parallel.
    now = time.time_ns()
    for path in files:
        _stage_file(f"{source}/{path}", f"{target}/{path}", now)


def _list_files(directory: Path, prefix: str = "") -> Iterator[str]:
    """Yield the relative paths of files and symlinks."""
    for entry in list(os.scandir(directory)):
        if entry.is_dir(follow_symlinks=False):
            yield from _list_files(directory / entry.name, f"{prefix}{entry.name}/")
        else:
            yield prefix + entry.name


def _stage_file(file: str, target: str, time_ns: int) -> None:
    """Hard-link a file if it has the right mode, or else copy it. Paths are strings because `Path` is slow here."""
    current = os.lstat(file).st_mode
    if stat.S_ISLNK(current):
        Path(target).symlink_to(Path(file).readlink())
        return
    mode = 0o755 if current & stat.S_IXUSR else 0o644
    if stat.S_IMODE(current) != mode or not _try_link(file, target):
        shutil.copyfile(file, target)
        Path(target).chmod(mode)
    os.utime(target, ns=(time_ns, time_ns))


def _try_link(file: str, target: str) -> bool:
    try:
        os.link(file, target)
    except OSError:
        return False
    return True


def _stage_dockerfile(file: Path, spec: ImageSpec, directory: Path) -> Path:
    if not file.is_file():
        raise StagingFailed(
            f"Dockerfile {spec.dockerfile} is not a regular file in context {spec.context.path}; check "
            "`spec.dockerfile`"
        )
    staged = directory / "build" / "Dockerfile"
    staged.parent.mkdir()
    shutil.copyfile(file, staged)
    for suffix in IGNORE_FILES:
        staged.with_name(staged.name + suffix).touch()
    return staged


class Buildah:
    """Builds each platform separately, combines them in an index if there are several, and pushes the result."""

    def push(self, job: ImageBuildJob) -> PushedImage | Failed | Uncertain:
        """Build an image and push it under the job's tag, unless the registry already has it."""
        version = job.context.run([_BUILDAH, "--version"], capture_stdout=True)
        if version.missing:
            return Failed(
                FailureCategory.START,
                retryable=True,
                message=f"buildah {NOT_ON_PATH}; install it, or set `spec.builder.tool: buildx`",
                started=False,
            )
        failure = _builder_failure("buildah --version", version, job.unit, started=False)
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
            raise _BuildError(
                Failed(
                    FailureCategory.OUTPUTS, retryable=True, message="buildah build wrote no image id", started=False
                )
            )
        return image

    def _existing_digest(self, job: ImageBuildJob, image_ids: list[str]) -> str | None:
        """Return the digest `job.known` if this build reproduced that image, so that no push is needed."""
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
    except (OSError, ValueError):
        return None


def _run_buildah(job: ImageBuildJob, *words: str) -> None:
    subcommand = words[:2] if words[0] == "manifest" else words[:1]
    # Recent versions of buildah read this variable, and reject it in combination with --timestamp.
    result = job.context.run([_BUILDAH, *words], variables={EPOCH_VARIABLE: ""}, cwd=job.context.temporary)
    failure = _builder_failure(" ".join([_BUILDAH, *subcommand]), result, job.unit, started="push" in subcommand)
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

    A failed removal is only a warning. If another process kills `buildah rmi`, the unit is uncertain, as it is when any
    other builder command is killed.
    """
    names = {f"localhost/nyl/build:{secrets.token_hex(8)}": platform for platform in job.spec.platforms or (None,)}
    try:
        yield names
    except BaseException:
        job.context.run([_BUILDAH, "rmi", *names], capture_stdout=True)
        raise
    removed = job.context.run([_BUILDAH, "rmi", *names], capture_stdout=True)
    was_killed_externally = removed.signal is not None and not (removed.cancelled or removed.timed_out)
    if was_killed_externally:
        failure = _builder_failure("buildah rmi", removed, job.unit, started=True)
        if failure is not None:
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


class Buildx:
    """Builds and pushes all platforms with one command."""

    def push(self, job: ImageBuildJob) -> PushedImage | Failed | Uncertain:
        """Build an image and push it under the job's tag."""
        version = job.context.run([*_BUILDX, "version"], capture_stdout=True)
        failure = _builder_failure("docker buildx version", version, job.unit, started=False)
        if isinstance(failure, Uncertain):
            return failure
        if version.exit_code != 0:
            problem = NOT_ON_PATH if version.missing else "has no buildx plugin"
            return Failed(
                FailureCategory.START,
                retryable=True,
                message=f"docker {problem}; install Docker with the buildx plugin, or set `spec.builder.tool: buildah`",
                started=False,
            )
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
    if job.wants_epoch:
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


def _build_with_buildx(job: ImageBuildJob) -> Failed | Uncertain | None:
    result = _build_with_newest_bases(job) if job.is_forced else _run_buildx(job)
    # buildx prints hints and links after its error.
    reason = next((line for line in reversed(result.last_lines) if line.startswith("ERROR: ")), result.last_line)
    for pattern, fix in _BUILDX_FIXES.items():
        if re.search(pattern, reason):
            reason = f"{reason.rstrip('.')}; {fix}"
    # One command builds and pushes, and its exit code does not show which of the two failed.
    return _builder_failure("docker buildx build", replace(result, last_line=reason), job.unit, started=True)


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
    except (OSError, ValueError, KeyError, TypeError):
        return None
    return str(digest) if is_digest(digest) else None


def _declared_arguments(dockerfile: Path) -> set[str]:
    """Return the names in a Dockerfile's `ARG` instructions."""
    text = dockerfile.read_text(encoding="utf-8-sig", errors="replace")
    without_comments = re.sub(r"(?m)^[ \t]*(#.*)?\n", "", text)
    instructions = re.sub(r"\\[ \t]*\n", "", without_comments)
    declarations = re.findall(r"(?im)^[ \t]*ARG[ \t](.*)", instructions)
    return {word.partition("=")[0] for declaration in declarations for word in declaration.split()}


def _builder_failure(what: str, result: ToolResult, unit: ResolvedUnit, *, started: bool) -> Failed | Uncertain | None:
    """Return the outcome for the builder command `what`, or None if it succeeded.

    The outcome is `Failed` if the command could not start or exited with an error, and `Uncertain` if it timed out, was
    cancelled or was killed. Pass `started=True` if the registry may already have changed when the command fails.
    """
    why_unfinished = interruption_reason(what, result, unit.timeout)
    if why_unfinished is not None:
        if result.start_error is not None:
            return Failed(FailureCategory.START, retryable=True, message=why_unfinished, started=False)
        return Uncertain(why_unfinished + timeout_advice(result))
    if result.exit_code != 0:
        detail = f": {result.last_line}" if result.last_line else ""
        message = f"{what} exited with code {result.exit_code}{detail}"
        return Failed(FailureCategory.EXECUTION, retryable=True, message=message, started=started)
    return None
