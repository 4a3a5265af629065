"""Execute and verify an OciImage unit.

`publish_image` builds an image only if the registry has none to reuse. For a unit in `prod`, it looks under two tags:

* The *key tag* is derived from the unit's execution key. It finds an image that `prod` built before.
* The *shared key tag* ignores the environment's name in `spec.tags`. It finds an image that `dev` built.

A reused image must have the right platform, and must be *complete*: the registry must still have the image of each of
its platforms. With `--reapply`, nyl reuses no image, and builds without the build cache.

Finally, nyl sets `spec.tags` and a *digest tag*, `nyl-sha256-<digest>`, which prevents the image's garbage collection.
"""

import platform
import secrets
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.units.context import show_progress
from nyl.units.driver import ExecutionContext, ReceiptFacts, ResolvedUnit
from nyl.units.ignoring import IgnoreFileInvalid
from nyl.units.images.artifacts import API_VERSION, ARTIFACT, KIND, with_earlier_tags
from nyl.units.images.buildah_builder import Buildah
from nyl.units.images.builders import Builder, ImageBuildJob, PushedImage
from nyl.units.images.buildx_builder import Buildx
from nyl.units.images.credentials import (
    CredentialsUnfit,
    docker_directory,
    login_file,
    named_credentials,
    own_credentials,
)
from nyl.units.images.dates import InvalidEpoch, build_epoch
from nyl.units.images.registry import ImageManifest, Registry
from nyl.units.images.spec import BUILDAH, BUILDX, ImageRepository, ImageSpec, image_spec
from nyl.units.images.staged_inputs import StagingFailed, missing_ignore_file, stage
from nyl.units.images.tagging import (
    StoredImages,
    TagConflict,
    TaggingInterrupted,
    digest_tag,
    is_complete,
    key_tag,
    receipt_digests,
    set_nyl_tags,
    set_spec_tags,
    skipped_tags,
    stored_images,
)
from nyl.units.images.tls_configuration import tls_settings
from nyl.units.images.transport import ConnectionOptions, RegistryDenied, RegistryError
from nyl.units.outcomes import Failed, FailureCategory, Outcome, Succeeded, Uncertain, Verified, VerifyOutcome

_BUILDERS: Mapping[str, type[Builder]] = {BUILDAH: Buildah, BUILDX: Buildx}
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


class _Access(Struct, frozen=True):
    registry: Registry
    login_file: Path | None
    """The builder's auth file, if the unit sets `spec.registryAuth`."""


def publish_image(unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
    """Reuse or build an image, and tag it. Fail before building if the registry is unavailable."""
    spec = image_spec(unit.spec)
    may_have_pushed = False  # A failure reports this as `started`: whether the unit may have had effects.
    try:
        with _open_registry(spec, context) as access:
            stored = stored_images(unit, context, access.registry)
            may_have_pushed = True
            return _publish(unit, spec, context, access, stored)
    except TagConflict as error:
        return Failed(FailureCategory.EXECUTION, retryable=True, message=str(error))
    except TaggingInterrupted as error:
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
    digests = receipt_digests(receipt)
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
        return Verified(drifted=True, detail=f"the registry does not hold {spec.repository}@{missing[0]} any more")
    return Verified(drifted=False)


def _publish(
    unit: ResolvedUnit, spec: ImageSpec, context: ExecutionContext, access: _Access, stored: StoredImages
) -> Outcome:
    registry = access.registry
    tag = key_tag(context.execution_key)
    is_deployed_image_stored = stored.from_receipt in stored.complete  # `from_receipt` is the deployed image, or None.
    is_forced = _is_rebuild_forced(context.receipt, tag, is_still_stored=is_deployed_image_stored)
    reused = None if is_forced else _reusable_image(stored, spec, registry)
    if reused:
        pushed: PushedImage | Failed | Uncertain = PushedImage(reused.digest, versions={})  # no tool versions
    else:
        pushed = _build(unit, spec, context, access, stored.by_key_tag, is_forced=is_forced)
    if not isinstance(pushed, PushedImage):
        return _explain_push_failure(pushed, registry)
    manifest = registry.manifest(pushed.digest)
    if manifest is None:
        raise RegistryError(f"image {pushed.digest} was pushed, but was not found in {registry.repository.host}")
    skipped = skipped_tags(spec, context)  # A preview skips a tag such as `latest`, which every preview would set.
    artifact = _artifact(spec, manifest, registry, tag, skipped)
    set_nyl_tags(unit, manifest, stored, registry, context, is_reused=reused is not None)
    set_spec_tags(unit, spec, manifest, stored, registry, context, skipped)
    previous_artifact = context.receipt.artifacts.get(ARTIFACT, {})
    return Succeeded(artifacts={ARTIFACT: with_earlier_tags(artifact, previous_artifact)}, versions=pushed.versions)


def _reusable_image(stored: StoredImages, spec: ImageSpec, registry: Registry) -> ImageManifest | None:
    """Prefer the environment's own image, so that a rollback deploys the same digest as before."""
    for image in (stored.by_key_tag, stored.by_shared_key_tag):
        if image and image in stored.complete and _matches_platform(image, spec, registry):
            return image
    return None


def _build(
    unit: ResolvedUnit,
    spec: ImageSpec,
    context: ExecutionContext,
    access: _Access,
    by_key_tag: ImageManifest | None,
    *,
    is_forced: bool,
) -> PushedImage | Failed | Uncertain:
    """Build the image, and push it under the key tag. `by_key_tag` is the image that already has this tag, if any."""
    tag = key_tag(context.execution_key)
    earlier_digest = None
    if by_key_tag:
        # Use a unique tag. Moving the key tag fails if tags are immutable, and could leave the earlier image untagged.
        tag += f"-{secrets.token_hex(4)}"
        if is_complete(by_key_tag, access.registry):
            earlier_digest = by_key_tag.digest  # buildah skips the push if it builds this image again.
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
            earlier_digest,
            secret_files=files,
            epoch=epoch,
            is_forced=is_forced,
        )
        pushed = _BUILDERS[spec.tool]().push(job)
    if isinstance(pushed, PushedImage) and (ignore_file := missing_ignore_file(spec, context)):
        show_progress(context, f"To rebuild this image only when its own files change, create {ignore_file}.")
    return pushed


def _is_rebuild_forced(receipt: ReceiptFacts, own_key_tag: str, *, is_still_stored: bool) -> bool:
    """Return whether an operator requested a new build with `--reapply`.

    A driver does not receive that option. The engine sets `receipt.drifted` for `--reapply`, but also for drift, which
    means that the deployed image was deleted. `is_still_stored` distinguishes the two cases.
    """
    is_reapply_or_drift = receipt.drifted
    if not receipt_digests(receipt):  # No image was deployed, so drift is impossible.
        return is_reapply_or_drift
    if not is_still_stored:  # This is drift, which another stored image can repair without a build.
        return False
    # The retry of a failed --reapply does not set `drifted`. It is the only other run with unchanged inputs.
    has_unchanged_inputs = own_key_tag in receipt.artifacts[ARTIFACT].get("tags", ())
    return is_reapply_or_drift or has_unchanged_inputs


def _matches_platform(manifest: ImageManifest, spec: ImageSpec, registry: Registry) -> bool:
    """Return whether a stored image was built for the platform that the unit would build for now.

    Without `spec.platforms`, an amd64 and an arm64 machine compute the same execution key, but build different images.
    """
    if spec.platforms:
        return True
    architecture = _ARCHITECTURES.get(platform.machine(), platform.machine())
    # A platform has the form `linux/arm64` or `linux/arm64/v8`.
    return any(image.platform.split("/")[1] == architecture for image in registry.images(manifest))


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
        message = f"the registry denied access: {error}; {fix}"
        return Failed(FailureCategory.CREDENTIALS, retryable=True, message=message)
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
