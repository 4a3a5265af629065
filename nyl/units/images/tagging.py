"""Name an image's tags, look up a unit's earlier images by them, and set them in the registry.

A unit with `tags: [1.0-dev]` in the environment `dev` gives its image four kinds of tags:

    key tag           nyl-<16 hex digits>    From the execution key. A later run finds the image and skips the build.
    shared key tag    nyl-<16 hex digits>    The same, but with `dev` left out of the tags. `prod` finds the image by
                                             it, although its `tags: [1.0-prod]` give it another execution key.
    digest tag        nyl-sha256-<digest>    Never moves, so garbage collection keeps an image that loses other tags.
    spec tag          1.0-dev                From `spec.tags`.

Call `stored_images` before a build, and `set_nyl_tags` and `set_spec_tags` after it. An image for several platforms is
an *index*, which lists one image for each.
"""

import re
from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Any

from msgspec import Struct

from nyl.core.clock import format_duration
from nyl.units.context import UnitContext
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.images.artifacts import ARTIFACT, recorded_tags
from nyl.units.images.registry import ImageManifest, Registry, TagRefused
from nyl.units.images.spec import ImageSpec, image_spec
from nyl.units.stopping import StopRequest


class TagAction(StrEnum):
    """Whether to set a spec tag, keep it because it is already right, or fail because it belongs to another image."""

    SET = "set"
    KEEP = "keep"
    REFUSE = "refuse"


class StoredImages(Struct, frozen=True):
    """The unit's images in the registry before an execution."""

    by_key_tag: ImageManifest | None
    by_shared_key_tag: ImageManifest | None
    """Another environment may have built this image."""
    from_receipt: ImageManifest | None
    complete: tuple[ImageManifest, ...]
    """The images above, except for an index that lists a deleted image."""


class TagConflict(Exception):
    """A spec tag cannot be set, because it belongs to another image or the registry rejects the change."""


class TaggingInterrupted(Exception):
    """The unit timed out or was cancelled before all tags were set."""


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


def stored_images(unit: ResolvedUnit, context: ExecutionContext, registry: Registry) -> StoredImages:
    """Look up the unit's earlier images."""
    by_key_tag = registry.manifest(key_tag(context.execution_key))
    shared_tag = shared_key_tag(unit, context)
    by_shared_key_tag = registry.manifest(shared_tag) if shared_tag else None
    recorded = receipt_digests(context.receipt)
    from_receipt = registry.manifest(recorded[0]) if recorded else None
    images = (by_key_tag, by_shared_key_tag, from_receipt)
    complete = tuple(image for image in images if image and is_complete(image, registry))
    return StoredImages(by_key_tag, by_shared_key_tag, from_receipt, complete)


def colliding_preview_tags(spec: ImageSpec, other: Mapping[str, Any] | None) -> tuple[str, ...]:
    """Return the spec tags that every preview would set, such as `latest`.

    `other` is the unit's spec, rendered for a preview with another name. If it is None, assume that all tags collide.
    """
    if other is None:
        return tuple(spec.tags)
    if other.get("repository") != spec.repository:
        return ()
    return tuple(tag for tag in spec.tags if tag in other.get("tags", ()))


def skipped_tags(spec: ImageSpec, context: ExecutionContext) -> tuple[str, ...]:
    """Return the spec tags that a preview must not set."""
    if spec.tags and isinstance(context, UnitContext) and context.is_preview:
        return colliding_preview_tags(spec, context.other_preview_spec())
    return ()


def receipt_digests(receipt: ReceiptFacts) -> tuple[str, ...]:
    """Return the digest of the receipt's image, followed by those of its platforms. Empty if it has no image."""
    artifact = receipt.artifacts.get(ARTIFACT)
    if not isinstance(artifact, Mapping) or "digest" not in artifact:
        return ()
    return tuple(dict.fromkeys([artifact["digest"], *artifact.get("platformDigests", {}).values()]))


def is_complete(manifest: ImageManifest, registry: Registry) -> bool:
    """Return whether the registry still has every image that an index lists."""
    return all(registry.manifest(digest) for _, digest in manifest.platforms or ())


def set_nyl_tags(
    unit: ResolvedUnit,
    manifest: ImageManifest,
    stored: StoredImages,
    registry: Registry,
    context: ExecutionContext,
    *,
    is_reused: bool,
) -> None:
    """Set the digest tags, and then the two key tags.

    `stored` has the tags from before the execution. `is_reused` means that `manifest` was found there, and not built.
    A build has already pushed the key tag, unless that tag existed.
    """
    _set_digest_tags(manifest, registry)
    for image in stored.complete:
        if image != manifest:
            _protect_replaced_image(image, registry, context)
    own_tag = key_tag(context.execution_key)
    if stored.by_key_tag and stored.by_key_tag != manifest:  # the tag still points to an earlier image
        _move_key_tag(own_tag, manifest, registry, context)
    elif is_reused and not stored.by_key_tag:
        _create_nyl_tag(own_tag, manifest, registry)
    shared_tag = shared_key_tag(unit, context)
    if shared_tag is None or stored.by_shared_key_tag == manifest:
        return
    # Read the tag again, because another environment may have created it during the build. In that case, keep it.
    if registry.manifest(shared_tag) is None:
        _create_nyl_tag(shared_tag, manifest, registry)
    elif stored.by_shared_key_tag and not is_reused:  # this build replaces the shared image
        _move_key_tag(shared_tag, manifest, registry, context)


def set_spec_tags(
    unit: ResolvedUnit,
    spec: ImageSpec,
    manifest: ImageManifest,
    stored: StoredImages,
    registry: Registry,
    context: ExecutionContext,
    skipped: tuple[str, ...],
) -> None:
    """Point `spec.tags` at the image, except the `skipped` ones. Raises TagConflict and TaggingInterrupted."""
    own_digests = {image.digest for image in (stored.by_key_tag, stored.by_shared_key_tag) if image}
    own_digests.update(receipt_digests(context.receipt)[:1])  # the receipt's image, without its platforms
    # Check every tag before setting any. Suppose that `a` is set, and `b` then conflicts. The failure writes no
    # receipt, so the next commit's execution would not recognize the image of `a` as its own, and could not move it.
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


def _move_key_tag(tag: str, manifest: ImageManifest, registry: Registry, context: ExecutionContext) -> None:
    try:
        registry.set_tag(tag, manifest)
    except TagRefused as error:
        context.warn(
            f"Tag {tag} of {registry.repository.name} still points to the previous build: {error}.",
            "to use a new build in another environment, run `nyl reconcile` there with --reapply",
        )


def tag_action(digest: str, named: str | None, own: Collection[str], *, move: bool) -> TagAction:
    """Decide whether to point a spec tag at the image `digest`.

    `named` is the digest that the tag points to now, or None for a new tag. A tag may be moved from one of the unit's
    `own` earlier images, or from any image if `move` (`spec.moveTags`) is set. Refusing is safe for consumers, because
    they pull the image by its digest. The caller overrules REFUSE if `_was_moved_by_nyl`.
    """
    if named == digest:
        return TagAction.KEEP
    if named is None or named in own or move:
        return TagAction.SET
    return TagAction.REFUSE


def _needs_update(
    tag: str, manifest: ImageManifest, own_digests: set[str], spec: ImageSpec, receipt: ReceiptFacts, registry: Registry
) -> bool:
    """Return whether a tag does not point to the image yet. Raises TagConflict if it may not be moved."""
    current = registry.manifest(tag)
    current_digest = current.digest if current else None
    action = tag_action(manifest.digest, current_digest, own_digests, move=spec.move_tags)
    if action is TagAction.REFUSE and current_digest and not _was_moved_by_nyl(tag, current_digest, receipt, registry):
        raise TagConflict(
            f"tag {tag} of {spec.repository} was not moved to {manifest.digest} because it points to {current_digest}, "
            "which is not this unit's image; change `spec.tags`, delete the tag, or set `spec.moveTags: true`"
        )
    return action is not TagAction.KEEP


def _was_moved_by_nyl(tag: str, current_digest: str, receipt: ReceiptFacts, registry: Registry) -> bool:
    """Return whether the unit has set `tag` before, and nyl built the image that the tag points to now.

    For example, `dev` sets `latest`, and `prod` then moves it to its own image. `dev` may move it again.
    """
    if tag not in recorded_tags(receipt.artifacts.get(ARTIFACT, {}), registry.repository.name):
        return False
    return registry.manifest(digest_tag(current_digest)) is not None


def _set_spec_tag(tag: str, manifest: ImageManifest, unit: ResolvedUnit, registry: Registry, stop: StopRequest) -> None:
    if stop.requested:
        timeout = format_duration(unit.timeout)
        reason = f"the unit timed out after {timeout}" if stop.timed_out else "the run was cancelled"
        raise TaggingInterrupted(f"{reason}; image {manifest.digest} was pushed, but tag {tag} was not set")
    try:
        registry.set_tag(tag, manifest)
    except TagRefused as error:
        raise TagConflict(
            f"the registry rejected setting tag {tag} of {registry.repository.name} to {manifest.digest}: {error}; "
            "use unique tags in `spec.tags`, or allow mutable tags in the registry"
        ) from None
