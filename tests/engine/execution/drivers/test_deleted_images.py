"""Which images nyl looks up before a unit starts."""

from nyl.engine.execution.drivers.deleted_images import images_to_check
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
