"""Which values of a spec tell versions apart, and how they are shortened."""

from nyl.core.structs import replace
from nyl.engine.rules.versions.release_values import comparable, release_fields, short_image, short_value, values_at
from nyl.project.resources import UNITS
from tests.engine.builders import artifact, desired, output
from tests.engine.rules.tables import table, with_identity, with_spec

DIGEST = "3f9a1c2b7d10" + "0" * 52


@table(
    "name, written, is_release_value",
    {
        "a promoted value": ("app", {"fromPromotion": {"value": "app"}}, True),
        "an artifact": ("app", artifact("image", "build"), True),
        "an output with such a name": ("app", output("image_tag", "build"), True),
        "any other output": ("app", output("host", "db"), False),
        "an upper-case name": ("APP_VERSION", "1.2", True),
        "a camel-case name": ("chartVersion", 3, True),
        "a word that ends alike": ("conversion", "1.2", False),
        "a switch": ("requireDigest", True, False),
    },
)
def test_a_release_value_is_found_by_its_source_or_its_name(name, written, is_release_value):
    assert release_fields([with_spec(desired(), values={name: written})]) == [f"/values/{name}"] * is_release_value


def test_neither_a_secret_nor_the_version_of_terraform_is_a_release_value():
    document = with_spec(desired(), version="1.9.0", env={"secrets": {"KEY_VERSION": "key"}})
    assert release_fields([with_identity(document, api_version=UNITS, kind="Terraform")]) == []


def test_a_value_that_one_stage_promotes_is_read_in_every_stage():
    pinned = with_spec(desired(), values={"app": {"tag": "1.2"}})
    promoted = replace(pinned, spec={"values": {"app": {"fromPromotion": {"value": "app"}}}})
    assert values_at(pinned, release_fields([pinned, promoted])) == {"/values/app": '{"tag": "1.2"}'}


@table(
    "value, label, image",
    {
        "a tag": ("registry.example.com:5000/shop/web:1.2", "1.2", "web:1.2"),
        "a digest": (f"shop/web@sha256:{DIGEST}", DIGEST[:12], f"web@{DIGEST[:12]}"),
        "both": (f"web:1.2@sha256:{DIGEST}", "1.2", f"web:1.2@{DIGEST[:12]}"),
        "a masked registry": ("***.dkr.example.com/web:1.2", "1.2", "web:1.2"),
        "no tag": ("shop/web", "shop/web", "shop/web"),
        "an address": ("db.example.com:5432", "db.example.com:5432", "db.example.com:5432"),
    },
)
def test_an_image_is_shortened(value, label, image):
    assert (short_value(value), short_image(value)) == (label, image)


def test_a_registry_is_ignored_but_an_image_name_is_not():
    assert comparable("eu.example.com/web:1.2") == comparable("us.example.com/shop/web:1.2")
    assert comparable("example.com/mysql:8") != comparable("example.com/percona:8")
