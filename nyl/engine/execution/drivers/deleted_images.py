"""Fail a unit before it deploys an image that its registry has deleted.

Suppose that `prod` is rolled back to a promoted digest, which a cleanup rule has removed since. The unit would succeed,
but no server could pull the image.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from nyl.core import pointers
from nyl.core.text import enumerated
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.kubernetes.model.yaml_reading import strings_in
from nyl.state.model.documents import DesiredUnit
from nyl.units.context import UnitContext
from nyl.units.driver import ReceiptFacts
from nyl.units.images.spec import PinnedImage
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.remedies import IMAGE_DELETED
lazy from nyl.units.images.presence import deleted_images


def deleted_image_failure(
    unit: CheckedUnit, start_record: DesiredUnit, receipt: ReceiptFacts, context: UnitContext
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
    deleted = deleted_images(images, context)
    if not deleted:
        return None
    message = f"{IMAGE_DELETED} {enumerated(map(str, deleted))}"
    return Failed(FailureCategory.START, retryable=True, message=message, started=False)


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
