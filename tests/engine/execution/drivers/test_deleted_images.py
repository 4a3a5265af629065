"""Which images nyl looks up before a unit starts, and what follows from the answers."""

from types import SimpleNamespace

from nyl.engine.execution.drivers.deleted_images import deletion_failure, images_to_check, may_roll_back
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.permissions import LossGuard
from nyl.engine.rules.plans.volumes import VolumeGuard
from nyl.units.images.presence import Deleted, Present, Unchecked
from nyl.units.images.spec import PinnedImage
from tests.engine.rules.tables import table

OLD, NEW = (f"localhost:5000/web@sha256:{digit * 64}" for digit in "01")
COPY = OLD.replace("5000", "5001")
OTHER = NEW.replace("web", "api")


@table(
    ("received", "last_input", "last_output", "expected"),
    {
        "a first deployment": (NEW, None, None, {NEW}),
        "another digest": (NEW, OLD, None, {NEW}),
        "a whole artifact": ({"reference": NEW, "tags": ["v1"]}, None, None, {NEW}),
        "a tag before the digest": (NEW.replace("@", ":v1@"), None, None, {NEW}),
        "a unit that outputs what it deployed": (NEW, OLD, OLD, {NEW}),
        "an image that a unit does not copy": ([NEW, OTHER], OLD, COPY, {OTHER}),
        "the deployed image": (OLD, OLD, None, set()),
        "a unit that copies images": (NEW, OLD, COPY, set()),
        "no registry": (NEW.replace("localhost:5000", "team"), None, None, set()),
        "other values": (["localhost:5000/web:v1", NEW[:-1], f"oci://{NEW}", 3, None], None, None, set()),
    },
)
def test_only_an_image_that_a_unit_would_newly_deploy_is_checked(received, last_input, last_output, expected) -> None:
    images = images_to_check([received], {"values": {"image": last_input}}, {"image": last_output})
    assert set(map(str, images)) == expected


@table(
    ("answer", "missing"),
    {
        "a deleted image": (Deleted(), OLD),
        "a deleted platform": (Deleted(("linux/arm64",)), f"{OLD} for linux/arm64"),
        "an existing image": (Present(), None),
        "no login": (Unchecked("localhost:5000 returned HTTP 401"), None),
    },
)
def test_only_a_deletion_fails_the_unit(answer, missing) -> None:
    failure = deletion_failure({PinnedImage.parse(OLD): answer, PinnedImage.parse(NEW): Present()})
    assert (failure and failure.message) == (missing and f"the registry does not have the image {missing}")


@table(
    ("override", "is_promoted_rollback", "guard", "expected"),
    {
        "nyl rollback": (None, False, LossGuard(Cause.NO_DESTROY, VolumeGuard.ALL), True),
        "--source": ("v1", False, None, True),
        "a promoted rollback": (None, True, None, True),
        "a release": (None, False, None, False),
        "a release with --no-destroy": (None, False, LossGuard(Cause.NO_DESTROY, VolumeGuard.NONE), False),
        "a release from a terminal": (None, False, LossGuard(Cause.UNCONFIRMED, VolumeGuard.ALL), False),
    },
)
def test_a_run_that_may_restore_an_earlier_version_is_recognized(override, is_promoted_rollback, guard, expected):
    source = SimpleNamespace(override=override, is_promoted_rollback=is_promoted_rollback)
    assert may_roll_back(source, guard) is expected
