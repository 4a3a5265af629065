"""Execute and verify an OciImage unit: reuse or build its image, and set its tags.

A unit with `tags: [1.0-dev]` in the environment `dev` gives its image four kinds of tags:

    key tag           nyl-<16 hex digits>    From the execution key. A later run finds the image and skips the build.
    shared key tag    nyl-<16 hex digits>    The same, but with `dev` left out of the tags. `prod` finds the image by
                                             it, although its `tags: [1.0-prod]` give it another execution key.
    digest tag        nyl-sha256-<digest>    Never moves, so garbage collection keeps an image that loses other tags.
    spec tag          1.0-dev                From `spec.tags`.

`publish_image` looks up the unit's earlier images, reuses one of them or builds, and then sets the digest tags, the key
tags and the spec tags, in that order. `verify_image` checks later that the image still exists.

An `ImageManifest` stands for an image in the registry. For several platforms, it is an *index* of their images.
"""

import platform
import re
import secrets
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.clock import format_duration
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.units.context import UnitContext, show_progress
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.ignoring import IgnoreFileInvalid
from nyl.units.images.artifacts import API_VERSION, KIND, recorded_tags, with_earlier_tags
from nyl.units.images.builders import (
    Buildah,
    Builder,
    Buildx,
    ImageBuildJob,
    PushedImage,
    StagingFailed,
    missing_ignore_file,
    stage,
)
from nyl.units.images.credentials import (
    CredentialsUnfit,
    docker_directory,
    login_file,
    named_credentials,
    own_credentials,
)
from nyl.units.images.dates import InvalidEpoch, build_epoch
from nyl.units.images.registry import ImageManifest, Registry, TagRefused
from nyl.units.images.spec import BUILDAH, BUILDX, ImageRepository, ImageSpec, image_spec
from nyl.units.images.transport import ConnectionOptions, RegistryDenied, RegistryError, tls_settings
from nyl.units.outcomes import Failed, FailureCategory, Outcome, Succeeded, Uncertain, Verified, VerifyOutcome
from nyl.units.stopping import StopRequest

ARTIFACT = "image"
_BUILDERS: Mapping[str, type[Builder]] = {BUILDAH: Buildah, BUILDX: Buildx}
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


class TagAction(StrEnum):
    """Whether to set a spec tag, keep it because it is already right, or fail because it belongs to another image."""

    SET = "set"
    KEEP = "keep"
    REFUSE = "refuse"


class _Access(Struct, frozen=True):
    registry: Registry
    login_file: Path | None
    """The builder's auth file, if the unit sets `spec.registryAuth`."""


class _StoredImages(Struct, frozen=True):
    """The unit's images in the registry before an execution."""

    by_key_tag: ImageManifest | None
    by_shared_key_tag: ImageManifest | None
    """Another environment may have built this image."""
    from_receipt: ImageManifest | None
    intact: tuple[ImageManifest, ...]
    """The images above, except for an index that lists a deleted image."""


class _TagConflict(Exception):
    """A spec tag cannot be set, because it belongs to another image or the registry rejects the change."""


class _Interrupted(Exception):
    """The unit timed out or was cancelled before all tags were set."""


def publish_image(unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
    """Reuse or build an image, and tag it. Fail before building if the registry is unavailable."""
    spec = image_spec(unit.spec)
    may_have_pushed = False
    try:
        with _open_registry(spec, context) as access:
            stored = _stored_images(unit, context, access.registry)
            may_have_pushed = True
            return _publish(unit, spec, context, access, stored)
    except _TagConflict as error:
        return Failed(FailureCategory.EXECUTION, retryable=True, message=str(error))
    except _Interrupted as error:
        return Uncertain(str(error))
    except (CredentialsUnfit, RegistryError) as error:
        return replace(_registry_failure(error), started=may_have_pushed)
    except InvalidEpoch as error:
        return Failed(FailureCategory.START, retryable=True, message=str(error), started=False)
    except (StagingFailed, IgnoreFileInvalid, NylError, OSError) as error:
        # Only an OSError can also occur after the build has started.
        started = may_have_pushed and isinstance(error, OSError)
        message = f"the build context could not be prepared: {error}"
        return Failed(FailureCategory.START, retryable=True, message=message, started=started)


def verify_image(unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
    """Check that the registry still has the receipt's image for every platform."""
    spec = image_spec(unit.spec)
    digests = _receipt_digests(receipt)
    if not digests:
        return Failed(FailureCategory.EXECUTION, retryable=False, message="the unit's receipt has no image artifact")
    try:
        with _open_registry(spec, context, read_only=True) as access:
            missing = [digest for digest in digests if access.registry.manifest(digest) is None]
            if not missing:
                _warn_if_untagged(unit, context, receipt, access.registry)
    except (CredentialsUnfit, RegistryError) as error:
        return _registry_failure(error)
    except OSError as error:
        return Failed(FailureCategory.EXECUTION, retryable=True, message=str(error))
    if missing:
        return Verified(True, f"the registry does not hold {spec.repository}@{missing[0]} any more")
    return Verified(drifted=False)


def key_tag(execution_key: str) -> str:
    """Return the tag that identifies an image's inputs: `nyl-` and 16 hex digits of the execution key."""
    return f"nyl-{execution_key.removeprefix('sha256:')[:16]}"


def shared_key_tag(unit: ResolvedUnit, context: ExecutionContext) -> str | None:
    """Return the key tag that the unit would have if `spec.tags` had a placeholder for the environment's name.

    Return None if no tag contains that name, or if the image must not be shared with other environments.
    """
    if not isinstance(context, UnitContext) or context.key_with is None:
        return None
    spec = image_spec(unit.spec)
    # A preview does not share its image, because a cleanup of preview images could then delete a deployed image.
    # Build secrets can differ between environments, although they are not part of the execution key.
    if context.is_preview or spec.build_secrets:
        return None
    # Match whole words: the environment `test` occurs in `1.0-test`, but not in `latest`. A real tag cannot contain
    # braces, so it never equals a tag with the placeholder.
    name = re.compile(rf"(?<![a-z]){re.escape(unit.environment)}(?![a-z])", re.IGNORECASE)
    tags = [name.sub("{environment}", tag) for tag in spec.tags]
    if tags == list(spec.tags):
        return None
    return key_tag(context.key_with({"tags": tags}))  # from the execution key that the unit would have with these tags


def digest_tag(digest: str) -> str:
    """Return the permanent tag that protects a digest from the registry's garbage collection."""
    return f"nyl-{digest.replace(':', '-')}"


def tag_action(digest: str, named: str | None, own: Collection[str], *, move: bool) -> TagAction:
    """Decide whether to point a spec tag at the image `digest`.

    `named` is the digest that the tag points to now, or None for a new tag. A tag may be moved from one of the unit's
    `own` earlier images, or from any image if `move` (`spec.moveTags`) is set. Not moving a tag cannot give a consumer
    the wrong image, because consumers read the digest.
    """
    if named == digest:
        return TagAction.KEEP
    if named is None or named in own or move:
        return TagAction.SET
    return TagAction.REFUSE


def shared_tags(spec: ImageSpec, other: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the spec tags that every preview would set, such as `latest`. They are unrelated to the shared key tag.

    `other` is the unit's spec, rendered for a preview with another name. If it is None, assume that all tags collide.
    """
    if other is None:
        return tuple(spec.tags)
    if other.get("repository") != spec.repository:
        return ()
    return tuple(tag for tag in spec.tags if tag in other.get("tags", ()))


def _stored_images(unit: ResolvedUnit, context: ExecutionContext, registry: Registry) -> _StoredImages:
    by_key_tag = registry.manifest(key_tag(context.execution_key))
    shared_tag = shared_key_tag(unit, context)
    by_shared_key_tag = registry.manifest(shared_tag) if shared_tag else None
    receipt_digests = _receipt_digests(context.receipt)
    from_receipt = registry.manifest(receipt_digests[0]) if receipt_digests else None
    images = (by_key_tag, by_shared_key_tag, from_receipt)
    intact = tuple(image for image in images if image and _is_intact(image, registry))
    return _StoredImages(by_key_tag, by_shared_key_tag, from_receipt, intact)


def _publish(
    unit: ResolvedUnit, spec: ImageSpec, context: ExecutionContext, access: _Access, stored: _StoredImages
) -> Outcome:
    registry = access.registry
    tag = key_tag(context.execution_key)
    is_forced = _is_rebuild_forced(context.receipt, tag, is_intact=stored.from_receipt in stored.intact)
    reused = None if is_forced else _reusable_image(stored, spec, registry)
    if reused:
        pushed: PushedImage | Failed | Uncertain = PushedImage(reused.digest, versions={})
    else:
        pushed = _build(unit, spec, context, access, stored.by_key_tag, is_forced=is_forced)
    if not isinstance(pushed, PushedImage):
        return _explain_push_failure(pushed, registry)
    manifest = registry.manifest(pushed.digest)
    if manifest is None:
        raise RegistryError(f"image {pushed.digest} was pushed, but was not found in {registry.repository.host}")
    skipped = _skipped_tags(spec, context)
    artifact = _artifact(spec, manifest, registry, tag, skipped)

    _set_digest_tags(manifest, registry)
    for image in stored.intact:
        if image != manifest:
            _protect_replaced_image(image, registry, context)
    _set_key_tags(unit, manifest, stored, registry, context, is_reused=reused is not None)
    _set_spec_tags(unit, spec, manifest, stored, registry, context, skipped)

    previous_artifact = context.receipt.artifacts.get(ARTIFACT, {})
    return Succeeded(artifacts={ARTIFACT: with_earlier_tags(artifact, previous_artifact)}, versions=pushed.versions)


def _reusable_image(stored: _StoredImages, spec: ImageSpec, registry: Registry) -> ImageManifest | None:
    """Prefer the environment's own image, so that a rollback deploys the digest that it ran before."""
    for image in (stored.by_key_tag, stored.by_shared_key_tag):
        if image and image in stored.intact and _matches_platform(image, spec, registry):
            return image
    return None


def _skipped_tags(spec: ImageSpec, context: ExecutionContext) -> tuple[str, ...]:
    """Return the spec tags that a preview must not set."""
    if spec.tags and isinstance(context, UnitContext) and context.is_preview:
        return shared_tags(spec, context.other_preview_spec())
    return ()


def _build(
    unit: ResolvedUnit,
    spec: ImageSpec,
    context: ExecutionContext,
    access: _Access,
    by_key_tag: ImageManifest | None,
    *,
    is_forced: bool,
) -> PushedImage | Failed | Uncertain:
    """Build the image and push it under the key tag or, if that tag exists, under a unique one."""
    tag = key_tag(context.execution_key)
    earlier_digest = None
    if by_key_tag:
        # A push to the key tag would fail if tags are immutable, and could take the earlier image's only tag.
        tag += f"-{secrets.token_hex(4)}"
        if _is_intact(by_key_tag, access.registry):
            earlier_digest = by_key_tag.digest
    epoch = build_epoch(spec, context)
    staged = stage(spec, context)
    with _private_directory(context.temporary / "build-secrets") as directory:
        files = {name: directory / str(number) for number, name in enumerate(spec.build_secrets)}
        for name, file in files.items():
            file.touch(mode=0o600)
            file.write_bytes(context.secrets[spec.build_secrets[name]].encode(errors="surrogateescape"))
        job = ImageBuildJob(
            unit,
            spec,
            staged,
            context,
            access.registry,
            tag,
            access.login_file,
            known=earlier_digest,
            secret_files=files,
            epoch=epoch,
            is_forced=is_forced,
        )
        pushed = _BUILDERS[spec.tool]().push(job)
    if isinstance(pushed, PushedImage) and (ignore_file := missing_ignore_file(spec, context)):
        show_progress(context, f"To rebuild this image only when its own files change, create {ignore_file}.")
    return pushed


def _is_rebuild_forced(receipt: ReceiptFacts, own_key_tag: str, *, is_intact: bool) -> bool:
    """Return whether an operator requested a new build with `--reapply`.

    nyl sets `receipt.drifted` both for `--reapply` and to repair drift, which here is a deleted image. `is_intact`
    tells them apart: if the registry still has the receipt's image, there is nothing to repair.
    """
    if not _receipt_digests(receipt):
        return receipt.drifted  # The receipt has no image, so this cannot be a repair.
    if not is_intact:
        return False  # A repair may reuse another stored image.
    # The retry of a failed --reapply does not set `drifted`. The receipt then already has this key tag.
    return receipt.drifted or own_key_tag in receipt.artifacts[ARTIFACT].get("tags", ())


def _is_intact(manifest: ImageManifest, registry: Registry) -> bool:
    return all(registry.manifest(digest) for _, digest in manifest.platforms or ())


def _matches_platform(manifest: ImageManifest, spec: ImageSpec, registry: Registry) -> bool:
    """Return whether a stored image was built for the platform that the unit would build for now.

    Without `spec.platforms`, an amd64 and an arm64 machine compute the same execution key, but build different images.
    """
    architecture = _ARCHITECTURES.get(platform.machine(), platform.machine())
    if spec.platforms:
        return True
    # A platform has the form `linux/arm64` or `linux/arm64/v8`.
    return any(image.platform.split("/")[1] == architecture for image in registry.images(manifest))


def _set_digest_tags(manifest: ImageManifest, registry: Registry) -> None:
    """Tag an image and each of its platforms, because some registries delete untagged images that an index lists."""
    platform_digests = [digest for _, digest in manifest.platforms or ()]
    for digest in (*platform_digests, manifest.digest):
        tag = digest_tag(digest)
        if registry.manifest(tag) is None and (image := registry.manifest(digest)):
            _create_nyl_tag(tag, image, registry)


def _create_nyl_tag(tag: str, manifest: ImageManifest, registry: Registry) -> None:
    try:
        registry.set_tag(tag, manifest)
    except TagRefused as error:
        raise TagRefused(f"the registry rejected tag {tag}: {error}; allow pushing `nyl-*` tags") from None


def _protect_replaced_image(manifest: ImageManifest, registry: Registry, context: ExecutionContext) -> None:
    """Set the digest tags of an earlier image, which may still be deployed."""
    try:
        _set_digest_tags(manifest, registry)
    except TagRefused as error:
        # The earlier image may be corrupt. Failing here would prevent the unit from replacing it.
        context.warn(
            f"The previous image {registry.repository.name}@{manifest.digest} has no permanent tag: {error}.",
            "if the image is still deployed, tag it before the registry's next garbage collection",
        )


def _set_key_tags(
    unit: ResolvedUnit,
    manifest: ImageManifest,
    stored: _StoredImages,
    registry: Registry,
    context: ExecutionContext,
    *,
    is_reused: bool,
) -> None:
    """Point the key tag and the shared key tag at the image. A first build already got its key tag from the push."""
    own_tag = key_tag(context.execution_key)
    if stored.by_key_tag and stored.by_key_tag != manifest:  # another image replaces the unit's earlier one
        _move_key_tag(own_tag, manifest, registry, context)
    elif is_reused and not stored.by_key_tag:  # the image was found by the shared key tag
        _create_nyl_tag(own_tag, manifest, registry)
    shared_tag = shared_key_tag(unit, context)
    if shared_tag is None or stored.by_shared_key_tag == manifest:
        return
    # Read the tag again, because another environment may have created it during the build. In that case, keep it.
    if registry.manifest(shared_tag) is None:
        _create_nyl_tag(shared_tag, manifest, registry)
    elif stored.by_shared_key_tag and not is_reused:  # this build replaces the shared image
        _move_key_tag(shared_tag, manifest, registry, context)


def _move_key_tag(tag: str, manifest: ImageManifest, registry: Registry, context: ExecutionContext) -> None:
    try:
        registry.set_tag(tag, manifest)
    except TagRefused as error:
        context.warn(
            f"Tag {tag} of {registry.repository.name} still points to the previous build: {error}.",
            "to use a new build in another environment, run `nyl reconcile` there with --reapply",
        )


def _set_spec_tags(
    unit: ResolvedUnit,
    spec: ImageSpec,
    manifest: ImageManifest,
    stored: _StoredImages,
    registry: Registry,
    context: ExecutionContext,
    skipped: tuple[str, ...],
) -> None:
    own_digests = {image.digest for image in (stored.by_key_tag, stored.by_shared_key_tag) if image}
    own_digests.update(_receipt_digests(context.receipt)[:1])  # the receipt's image, without its platforms
    # Check every tag for a conflict before setting any. A failed execution writes no receipt, so the next commit's
    # execution would treat a tag that was already set as another image's.
    outdated = [
        tag
        for tag in spec.tags
        if tag not in skipped and _needs_update(tag, manifest, own_digests, spec, context.receipt, registry)
    ]
    with context.stopping() as stop:
        for tag in outdated:
            _set_spec_tag(tag, manifest, unit, registry, stop)
    if skipped:
        context.warn(
            f"The preview skipped the tags of {spec.repository} that are the same in every preview: "
            f"{', '.join(skipped)}.",
            "no action is needed; to tag a preview's image, use `{{ environment.metadata.name }}` in `spec.tags`",
        )


def _needs_update(
    tag: str, manifest: ImageManifest, own_digests: set[str], spec: ImageSpec, receipt: ReceiptFacts, registry: Registry
) -> bool:
    """Return whether a tag does not point to the image yet. Raises _TagConflict if it may not be moved."""
    current = registry.manifest(tag)
    target = current.digest if current else None
    action = tag_action(manifest.digest, target, own_digests, move=spec.move_tags)
    if action is TagAction.REFUSE and target and not _was_moved_by_nyl(tag, target, receipt, registry):
        raise _TagConflict(
            f"tag {tag} of {spec.repository} was not moved to {manifest.digest} because it points to {target}, "
            "which is not this unit's image; change `spec.tags`, delete the tag, or set `spec.moveTags: true`"
        )
    return action is not TagAction.KEEP


def _was_moved_by_nyl(tag: str, target: str, receipt: ReceiptFacts, registry: Registry) -> bool:
    """Return whether the unit has set `tag` before, and nyl built the image `target` that the tag points to now.

    For example, `dev` sets `latest`, and `prod` then moves it to its own image. `dev` may move it again.
    """
    if tag not in recorded_tags(receipt.artifacts.get(ARTIFACT, {}), registry.repository.name):
        return False
    return registry.manifest(digest_tag(target)) is not None


def _set_spec_tag(tag: str, manifest: ImageManifest, unit: ResolvedUnit, registry: Registry, stop: StopRequest) -> None:
    if stop.requested:
        reason = (
            f"the unit timed out after {format_duration(unit.timeout)}" if stop.timed_out else "the run was cancelled"
        )
        raise _Interrupted(f"{reason}; image {manifest.digest} was pushed, but tag {tag} was not set")
    try:
        registry.set_tag(tag, manifest)
    except TagRefused as error:
        raise _TagConflict(
            f"the registry rejected setting tag {tag} of {registry.repository.name} to {manifest.digest}: {error}; "
            "use unique tags in `spec.tags`, or allow mutable tags in the registry"
        ) from None


def _warn_if_untagged(unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, registry: Registry) -> None:
    """Warn if neither the digest tag nor any tag in the receipt still points to the receipt's image."""
    artifact = receipt.artifacts[ARTIFACT]
    digest = artifact["digest"]
    images = (registry.manifest(tag) for tag in (digest_tag(digest), *artifact.get("tags", ())))
    if not any(image and image.digest == digest for image in images):
        context.warn(
            f"Image {registry.repository.name}@{digest} has lost its tags, so garbage collection may delete it.",
            Sentence(
                f"tag it as {digest_tag(digest)}, or run ",
                command("reconcile", unit.environment, unit=unit.name, reapply=True, reason="TEXT"),
                ", which tags it and builds a new image",
            ),
        )


@contextmanager
def _open_registry(spec: ImageSpec, context: ExecutionContext, *, read_only: bool = False) -> Iterator[_Access]:
    """Yield a registry client, and a temporary auth file if the unit declares credentials."""
    repository = ImageRepository(spec.repository)
    with context.stopping() as stop, _private_directory(context.temporary / "logins") as directory:
        if spec.logins is None:
            credentials = own_credentials(repository.host, context, repository.path, spec.tool)
            file = None
        else:
            logins = named_credentials(spec.logins, context)
            credentials = logins.get(repository.host)
            file = login_file(directory, logins, docker_directory(context.variables) / "config.json")
        options = ConnectionOptions(read_only, tls_settings(repository, spec.tool, context), stop)
        yield _Access(Registry(repository, credentials, context.variables, options), file)


@contextmanager
def _private_directory(directory: Path) -> Iterator[Path]:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _registry_failure(error: CredentialsUnfit | RegistryError) -> Failed:
    if isinstance(error, CredentialsUnfit):
        return Failed(FailureCategory.CREDENTIALS, retryable=True, message=str(error))
    if isinstance(error, RegistryDenied):
        fix = "set the credentials in `spec.registryAuth`, or run `docker login`"
        return Failed(
            FailureCategory.CREDENTIALS, retryable=True, message=f"the registry denied access: {error}; {fix}"
        )
    return Failed(FailureCategory.EXECUTION, retryable=True, message=str(error))


def _explain_push_failure(failure: Failed | Uncertain, registry: Registry) -> Failed | Uncertain:
    """Add the registry's error to a builder failure if the registry rejects pushes."""
    if isinstance(failure, Uncertain) or failure.category is not FailureCategory.EXECUTION:
        return failure
    try:
        registry.check_push()
    except RegistryDenied as error:
        message = f"{failure.message}; the registry denied push access: {error}"
        return replace(failure, category=FailureCategory.CREDENTIALS, message=message)
    except RegistryError as error:
        return replace(failure, message=f"{failure.message}; {error}")
    return failure


def _artifact(
    spec: ImageSpec, manifest: ImageManifest, registry: Registry, tag: str, skipped: Collection[str]
) -> dict[str, object]:
    images = registry.images(manifest)
    # Consumers select a tag by its index in this list, so the digest tag takes the position of each skipped tag.
    spec_tags = [digest_tag(manifest.digest) if name in skipped else name for name in spec.tags]
    return {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "repository": spec.repository,
        "digest": manifest.digest,
        "reference": f"{spec.repository}@{manifest.digest}",
        "platforms": [image.platform for image in images],
        "platformDigests": {image.platform: image.digest for image in images},
        "tags": [tag, *spec_tags],
    }


def _receipt_digests(receipt: ReceiptFacts) -> tuple[str, ...]:
    """Return the digest of the receipt's image, followed by those of its platforms. Empty if it has no image."""
    artifact = receipt.artifacts.get(ARTIFACT)
    if not isinstance(artifact, Mapping) or "digest" not in artifact:
        return ()
    return tuple(dict.fromkeys([artifact["digest"], *artifact.get("platformDigests", {}).values()]))
