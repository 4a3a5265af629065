"""Find the *release values* of a unit: the values in its spec that tell its versions apart, such as an image's tag.

These are promoted values, artifacts, and the fields or outputs whose name ends in `image`, `tag`, `version`, `digest`
or `revision`. Without the names, tags that each stage pins by hand would look equal. Other references, such as a
database's host, differ between environments even if they run one version.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cache

from nyl.core import pointers
from nyl.engine.model.references import is_reference
from nyl.engine.model.traits import traits_of
from nyl.state.model.documents import DesiredUnit
from nyl.units.images.artifacts import image_reference

_VERSION_NAME = re.compile(
    r"(?:^|[_./-])(?i:image|tag|version|digest|revision)$|[a-z0-9](?:Image|Tag|Version|Digest|Revision)$"
)
_OTHER_FIELDS = frozenset({"/dependsOn", "/outputs", "/env/secrets", "/secrets"})
_TOOL_VERSION = "/version"
"""In a Terraform unit, the required version of the program."""

_DIGEST = re.compile(r"(?:sha\d+:)?(?P<hex>[0-9a-f]{32,})")
_IMAGE = re.compile(
    r"(?P<registry>(?:[\w.:*-]+/)+)?(?P<name>[\w.*-]+)(?::(?P<tag>[\w*][\w.*-]*))?(?:@sha\d+:(?P<hex>[0-9a-f*]+))?"
)
"""An image's reference, in which a secret may have been replaced with `***`."""
_SHORT_DIGEST_LENGTH = 12


def release_fields(documents: Iterable[DesiredUnit]) -> list[str]:
    """Return the pointers at which any of a unit's documents has a release value."""
    found: set[str] = set()
    for document in documents:
        traits = traits_of(document.unit)
        skipped = _OTHER_FIELDS | {_TOOL_VERSION} if traits.has_terraform_state else _OTHER_FIELDS
        found.update(_fields(document.spec, document.resolved_spec, "", skipped))
    # One stage may promote a whole object, such as `image`, of which another stage pins `image.tag`.
    return sorted(field for field in found if found.isdisjoint(pointers.with_parents(field)[:-1]))


def values_at(document: DesiredUnit, fields: Iterable[str]) -> dict[str, str]:
    """Return a document's value at each of the pointers that it has, as text."""
    values = {}
    for field in fields:
        try:
            value = pointers.get(document.resolved_spec, field)
        except KeyError:
            continue
        values[field] = value if isinstance(value, str) else image_reference(value) or json.dumps(value, sort_keys=True)
    return values


@cache
def comparable(value: str) -> str:
    """Drop an image's registry, because each environment may pull the same image from a registry of its own."""
    if image := _image(value):
        return image["hex"] or f"{image['name']}:{image['tag']}"
    digest = _DIGEST.fullmatch(value)
    return digest["hex"] if digest else value


def image_name(image: str) -> str:
    """Return the last part of an image's repository: `web` for `registry.example.com/shop/web:1.2`."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def short_value(value: str) -> str:
    """Return an image's tag, or abbreviate a digest."""
    if image := _image(value):
        return image["tag"] or image["hex"][:_SHORT_DIGEST_LENGTH]
    digest = _DIGEST.fullmatch(value)
    return digest["hex"][:_SHORT_DIGEST_LENGTH] if digest else value


def short_image(value: str) -> str:
    """Return an image without its registry and with an abbreviated digest, such as `web:1.2` or `web@3f9a1c2b7d10`."""
    image = _image(value)
    if image is None:
        return value
    tag = f":{image['tag']}" if image["tag"] else ""
    digest = f"@{image['hex'][:_SHORT_DIGEST_LENGTH]}" if image["hex"] else ""
    return image["name"] + tag + digest


def is_digest(value: str) -> bool:
    """Return whether a value's short form is a digest, which tells a reader less than a commit does."""
    image = _image(value)
    return not image["tag"] if image else _DIGEST.fullmatch(value) is not None


def _image(value: str) -> re.Match[str] | None:
    """Match a reference with a tag or digest. `db.example.com:5432` and `sha256:4f0c…` only look like one."""
    image = _IMAGE.fullmatch(value)
    if image is None or not (image["tag"] or image["hex"]) or _DIGEST.fullmatch(value):
        return None
    is_address = not image["registry"] and "." in image["name"]
    return None if is_address else image


def _fields(written: object, resolved: object, pointer: str, skipped: Collection[str]) -> Iterator[str]:
    """Search the resolved spec, because a driver can add fields. Only the written one shows the references."""
    written_items = _items(written)
    for key, item in _items(resolved).items():
        child = _child_pointer(pointer, key)
        if child in skipped:
            continue
        original = written_items.get(key)
        if isinstance(original, dict) and is_reference(original):  # The first check is faster, and most values fail it.
            source = original.get("fromUnit", {})
            names = (child, str(source.get("output", "")))
            if "fromPromotion" in original or "artifact" in source or any(map(_is_version_name, names)):
                yield child
        elif isinstance(item, (dict, list)):
            yield from _fields(original, item, child, skipped)
        elif type(item) in (str, int, float) and _is_version_name(child):  # not a switch such as `requireDigest`
            yield child


def _items(value: object) -> Mapping[str | int, object]:
    if isinstance(value, list):
        return dict(enumerate(value))
    return value if isinstance(value, dict) else {}


@cache
def _child_pointer(pointer: str, key: str | int) -> str:
    return pointers.join(pointer, key)


@cache
def _is_version_name(name: str) -> bool:
    return _VERSION_NAME.search(name) is not None
