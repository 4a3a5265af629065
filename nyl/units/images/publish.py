"""Build, push, tag and verify a unit's image."""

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
    """The action to take for a tag."""

    SET = "set"
    KEEP = "keep"
    REFUSE = "refuse"


class _Access(Struct, frozen=True):
    registry: Registry
    login_file: Path | None


class _StoredImages(Struct, frozen=True):
    """The unit's images in the registry before an execution."""

    by_key_tag: ImageManifest | None
    by_shared_key_tag: ImageManifest | None
    """Another environment may have built this image."""
    from_receipt: ImageManifest | None
    intact: tuple[ImageManifest, ...]
    """Those of the three that have all their platforms."""


class _TagConflict(Exception):
    """A tag points to another image and may not be moved."""


class _Interrupted(Exception):
    """The unit timed out or was cancelled before all tags were set."""


def publish_image(unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
    """Reuse or build an image, and tag it. Fail before building if the registry is unavailable."""
    spec = image_spec(unit.spec)
    started = False  # whether the registry may have been changed
    try:
        with _open_registry(spec, context) as access:
            stored = _stored_images(unit, context, access.registry)
            started = True
            return _publish(unit, spec, context, access, stored)
    except _TagConflict as error:
        return Failed(FailureCategory.EXECUTION, retryable=True, message=str(error))
    except _Interrupted as error:
        return Uncertain(str(error))
    except (CredentialsUnfit, RegistryError) as error:
        return replace(_registry_failure(error), started=started)
    except InvalidEpoch as error:
        return Failed(FailureCategory.START, retryable=True, message=str(error), started=False)
    except (StagingFailed, IgnoreFileInvalid, NylError, OSError) as error:
        started = started and isinstance(error, OSError)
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
    """Return the key tag for all environments whose inputs differ only by their name in `spec.tags`, if it has one."""
    if not isinstance(context, UnitContext) or context.key_with is None:
        return None
    spec = image_spec(unit.spec)
    # A cleanup of previews' images must not delete a deployed one, and secrets can differ between environments.
    if context.is_preview or spec.build_secrets:
        return None
    # `latest` does not contain the name `test`. The placeholder cannot occur in a real tag.
    name = re.compile(rf"(?<![a-z]){re.escape(unit.environment)}(?![a-z])", re.IGNORECASE)
    tags = [name.sub("{environment}", tag) for tag in spec.tags]
    if tags == list(spec.tags):
        return None
    return key_tag(context.key_with({"tags": tags}))


def digest_tag(digest: str) -> str:
    """Return the permanent tag that protects a digest from the registry's garbage collection."""
    return f"nyl-{digest.replace(':', '-')}"


def tag_action(digest: str, named: str | None, own: Collection[str], *, move: bool) -> TagAction:
    """Decide whether to point a tag at `digest`. `named` is its current digest; `own` are the unit's digests.

    Dependent units read digests, so leaving a foreign tag in place cannot give them the wrong image.
    """
    if named == digest:
        return TagAction.KEEP
    if named is None or named in own or move:
        return TagAction.SET
    return TagAction.REFUSE


def shared_tags(spec: ImageSpec, other: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return a preview's tags that the `other` preview's spec has too. Without that spec, any tag may be shared."""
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
    is_forced = _is_rebuild_forced(context.receipt, tag, has_image=stored.from_receipt in stored.intact)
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
    """Build and push. A rebuild gets a unique tag, because the key tag may be immutable or its image's only tag."""
    tag = key_tag(context.execution_key)
    earlier_digest = None
    if by_key_tag:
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


def _is_rebuild_forced(receipt: ReceiptFacts, tag: str, *, has_image: bool) -> bool:
    """Return whether an operator requested a new build with `--reapply`.

    `tag` is the key tag, and `has_image` is whether the receipt's image is intact. nyl sets `receipt.drifted` both for
    `--reapply` and for the repair of drift, which for this kind of unit is a deleted image.
    """
    if not _receipt_digests(receipt):
        return receipt.drifted  # there is no image to repair
    if not has_image:
        return False  # a repair may reuse an image
    return receipt.drifted or tag in receipt.artifacts[ARTIFACT].get("tags", ())


def _is_intact(manifest: ImageManifest, registry: Registry) -> bool:
    return all(registry.manifest(digest) for _, digest in manifest.platforms or ())


def _matches_platform(manifest: ImageManifest, spec: ImageSpec, registry: Registry) -> bool:
    """Without `spec.platforms`, machines with different architectures share an execution key."""
    architecture = _ARCHITECTURES.get(platform.machine(), platform.machine())
    if spec.platforms:
        return True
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
    """Set the tags by which later executions find the image. A first build was already pushed with the unit's own."""
    own_tag = key_tag(context.execution_key)
    if stored.by_key_tag and stored.by_key_tag != manifest:
        _move_key_tag(own_tag, manifest, registry, context)
    elif is_reused and not stored.by_key_tag:
        _create_nyl_tag(own_tag, manifest, registry)
    shared_tag = shared_key_tag(unit, context)
    if shared_tag is None or stored.by_shared_key_tag == manifest:
        return
    # Another environment may have set the tag during the build.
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
    # Check all tags first. A failure records no tags, so one that it had set would conflict in the next commit.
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
    match tag_action(manifest.digest, target, own_digests, move=spec.move_tags):
        case TagAction.KEEP:
            return False
        case TagAction.REFUSE if target and not _was_moved_by_nyl(tag, target, receipt, registry):
            raise _TagConflict(
                f"tag {tag} of {spec.repository} was not moved to {manifest.digest} because it points to {target}, "
                "which is not this unit's image; change `spec.tags`, delete the tag, or set `spec.moveTags: true`"
            )
    return True


def _was_moved_by_nyl(tag: str, target: str, receipt: ReceiptFacts, registry: Registry) -> bool:
    """Return whether a tag that the unit set points to an image that nyl built, as after another environment's run."""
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
    """Return the receipt's top-level digest, followed by those of its platforms."""
    artifact = receipt.artifacts.get(ARTIFACT)
    if not isinstance(artifact, Mapping) or "digest" not in artifact:
        return ()
    return tuple(dict.fromkeys([artifact["digest"], *artifact.get("platformDigests", {}).values()]))
