"""Fail a unit before it deploys an image that its registry has deleted.

Suppose that `prod` is rolled back to a promoted digest, which a cleanup rule has removed since. The unit would succeed,
but no server could pull the image. If the registry cannot be asked, the unit runs. A rollback then warns, because its
images are the old ones that cleanup rules delete.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from nyl.core import pointers
from nyl.core.text import enumerated
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.plans.permissions import LossGuard
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.kubernetes.model.yaml_reading import strings_in
from nyl.state.model.documents import DesiredUnit
from nyl.units.context import UnitContext
from nyl.units.driver import ReceiptFacts
from nyl.units.images.spec import PinnedImage
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.remedies import IMAGE_DELETED
lazy from nyl.units.images.presence import Deleted, Presence, Unchecked, look_up


def deleted_image_failure(
    unit: CheckedUnit, start_record: DesiredUnit, receipt: ReceiptFacts, context: UnitContext, *, is_rollback: bool
) -> Failed | None:
    """Return a failure if one of the unit's promoted values or artifacts names a deleted image."""
    # Outputs are not checked, because one may name an image that this unit has yet to push.
    places = [each.pointer for each in unit.references if each.artifact]
    places += [each.pointer for each in unit.promotions]
    received = []
    for place in places:
        with suppress(KeyError):  # A driver that completes its spec may leave a value out.
            received.append(pointers.get(start_record.resolved_spec, place))
    last_success = start_record.attempts.succeeded if start_record.attempts else None
    images = images_to_check(received, last_success.resolved_spec if last_success else {}, receipt.outputs)
    if not images:
        return None
    answers = look_up(images, context)
    for image, answer in answers.items():
        if is_rollback and isinstance(answer, Unchecked):
            context.warn(
                f"nyl could not check whether the image {image} still exists: {answer.reason}.",
                "check that the servers can pull it, or give the job a login and a route to the registry",
            )
    return deletion_failure(answers)


def deletion_failure(answers: Mapping[PinnedImage, Presence]) -> Failed | None:
    """Return a failure that names the deleted images and platforms, if there are any."""
    deleted = []
    for image, answer in answers.items():
        if isinstance(answer, Deleted):
            deleted.append(f"{image} for {enumerated(answer.platforms)}" if answer.platforms else str(image))
    if not deleted:
        return None
    message = f"{IMAGE_DELETED} {enumerated(deleted)}"
    return Failed(FailureCategory.START, retryable=True, message=message, started=False)


def may_roll_back(source: Source, guard: LossGuard | None) -> bool:
    """Return whether a run may restore an earlier version, as with --source or a promoted rollback."""
    # A rollback of promoted values keeps the source commit. Only rollbacks guard volumes with --no-destroy.
    has_rollback_guard = guard is not None and guard.is_no_destroy and guard.volumes is not VolumeGuard.NONE
    return has_rollback_guard or bool(source.override) or source.is_promoted_rollback


def images_to_check(
    received: list[Any], last_spec: Mapping[str, Any], last_outputs: Mapping[str, Any]
) -> set[PinnedImage]:
    """Return the images in `received` that a unit would newly deploy. The other arguments describe its last success."""
    deployed = _images_in(last_spec)
    # A unit that has output an image under another name copies images, and may still have the copy of a deleted one.
    copies = _images_in(last_outputs) - deployed
    copied_digests = {copy.digest for copy in copies}
    copied_repositories = {image.repository for image in deployed if image.digest in copied_digests}
    return {image for image in _images_in(received) - deployed if image.repository not in copied_repositories}


def _images_in(value: object) -> set[PinnedImage]:
    return set(filter(None, map(PinnedImage.parse, strings_in(value))))
