"""Parse manifests with kubectl's YAML rules.

The rules come from `sigs.k8s.io/yaml` and mix YAML 1.1 and 1.2: `yes` and `on` are booleans, `0644` is octal, there are
no timestamps or sexagesimal numbers, and keys are converted to strings.
"""

import base64
import binascii
import re
import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NoReturn

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.yaml.reader import Reader
from nyl.core.yaml.scalars import ScalarRefused, WrittenFloat, float_text
from nyl.kubernetes.model.sops import SopsEncrypted, is_sops_document

_NULLS_AND_BOOLEANS: dict[str, Any] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
}
_NUMBER_STARTS = frozenset("0123456789+-.")
# A sign, then one group for each of `_BASES`: `0b11`, `0644` or `0o644`, `0xFF`, and `42`.
_INTEGER = re.compile(r"([-+]?)(?:0[bB]([01]+)|0[oO]?([0-7]+)|0[xX]([0-9a-fA-F]+)|(0|[1-9][0-9]*))", re.ASCII)
_BASES = (2, 8, 16, 10)
# The groups of `-1.5e+3` are the sign, the whole part, the fraction, the exponent's sign and the exponent.
_FLOAT = re.compile(r"([-+]?)([0-9]*)(?:\.([0-9]*))?(?:[eE]([-+]?)([0-9]+))?", re.ASCII)
_NOT_FINITE = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
# Floats that YAML 1.1 and 1.2 both accept, such as `1.0e+3` but not `1e3`.
_PORTABLE_FLOAT = re.compile(r"(?:-?[0-9]+\.[0-9]*|\.[0-9]+)(?:[eE][-+][0-9]+)?", re.ASCII)
_MAX_DIGITS = 1_000
_TAG_PREFIX = "tag:yaml.org,2002:"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "bool": (bool,),
    "int": (int,),
    "float": (float, int),
    "null": (type(None),),
    "timestamp": (str,),
}
ALIAS_LIMIT = 1_000_000
"""Extra nodes that aliases may add. Without aliases, a file has at most one node per two characters."""
_SOURCE_COMMENT = "# Source: "
_DOCUMENT_MARKER = re.compile(r"---(?:\s+#.*|\s*)")
_API_VERSION = re.compile(r"[^/\s]+(?:/[^/\s]+)?")


class ParsedManifest(Struct, frozen=True):
    """A parsed object, with a string apiVersion and kind, and an optional metadata mapping."""

    value: dict[str, Any]
    line: int
    """The document's first line in the file."""
    helm_source: str | None
    """The value of Helm's `# Source:` comment."""
    index: int
    """Zero-based document position, counting empty documents."""


def read_manifests(
    text: str,
    file: str,
    on_duplicate: Callable[[str, int], None] | None = None,
    *,
    reject_sops: bool = False,
    on_unknown_tag: Callable[[str, int], None] | None = None,
) -> list[ParsedManifest]:
    """Parse the text of `file`, flattening lists and skipping empty documents.

    A duplicate key is an error unless `on_duplicate` is set: it receives the key and line, and the last value wins.
    Likewise, `on_unknown_tag` receives a tag that kubectl ignores, which is otherwise an error.
    Raises NYL-YAML-INVALID, and NYL-MANIFEST-INVALID for an invalid object or, with `reject_sops`, an encrypted one.
    """
    lines = text.splitlines() if _SOURCE_COMMENT in text else None  # valid YAML has the same line breaks as Python
    limit = ALIAS_LIMIT + len(text) // 2
    reader = Reader(file, limit, KubectlRules(), on_duplicate, on_unknown_tag=on_unknown_tag)
    manifests = []
    for index, (value, line) in enumerate(reader.documents(text.encode("utf-8", "surrogatepass"))):
        if value is None:
            continue
        location = Location(file, line)
        if reject_sops and is_sops_document(value):
            raise SopsEncrypted("the document", location)
        source = _helm_source(lines, line) if lines else None
        manifests += [ParsedManifest(item, location.line, source, index) for item in _objects(value, location)]
    return manifests


def read_values(data: bytes, file: str) -> list[Any]:
    """Parse the non-empty documents of a Helm or Kustomize configuration file. Raises NYL-YAML-INVALID."""
    reader = Reader(file, ALIAS_LIMIT + len(data) // 2, KubectlRules(), on_duplicate=lambda _key, _line: None)
    return [value for value, _ in reader.documents(data) if value is not None]


def strings_in(value: Any) -> Iterator[str]:
    """Yield every string in nested mappings and lists, except keys."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from strings_in(item)


class KubectlRules:
    """kubectl's scalar rules. Numbers keep their exact value, and floats their source text."""

    merges = True  # supports the merge key `<<`

    def plain(self, text: str) -> Any:
        """Parse a plain scalar. Raises ScalarRefused for NaN, infinities and overly long numbers."""
        if text in _NULLS_AND_BOOLEANS:
            return _NULLS_AND_BOOLEANS[text]
        return _number(text) if text[0] in _NUMBER_STARTS else text

    def key(self, text: str) -> str:
        """Convert a plain scalar to a key. Raises ScalarRefused for null, which kubectl also rejects."""
        value = self.plain(text)
        if type(value) is str:
            return value
        if value is None:
            raise ScalarRefused("a key must be a string, not null")
        if isinstance(value, bool):
            return "true" if value else "false"
        return str(value) if isinstance(value, int) else _float_key(value)

    def tagged(self, tag: str, text: str) -> Any:
        """Parse a tagged scalar. Raises ScalarRefused if it does not match the tag's type."""
        name = tag.removeprefix(_TAG_PREFIX)
        if name == "binary":
            return _binary(text)
        if name not in _TYPES_BY_TAG:
            raise ScalarRefused(f"the tag {tag} is not supported")
        value = text if name == "timestamp" else self.plain(text)
        if not isinstance(value, _TYPES_BY_TAG[name]) or (isinstance(value, bool) and name != "bool"):
            raise ScalarRefused(f"{text!r} is not a valid {name}")
        return float(value) if name == "float" and isinstance(value, int) else value


def _number(text: str) -> Any:
    """Parse a scalar that starts like a number. Text such as `1.2.3` stays a string."""
    if text.isdecimal() and text.isascii() and text[0] != "0" and len(text) < _MAX_DIGITS:
        return int(text)
    # Underscores are ignored unless the number starts with a dot.
    digits = text.replace("_", "") if text[0] != "." else text
    integer = _INTEGER.fullmatch(digits)
    decimal = _FLOAT.fullmatch(digits)
    if decimal and len(digits) > _MAX_DIGITS:
        raise ScalarRefused(f"a number of {len(digits)} characters is too long")
    if integer and (value := _integer(integer)) is not None:
        return value
    if _NOT_FINITE.fullmatch(text):
        raise ScalarRefused(f"{text} is not a valid JSON number")
    if not decimal:
        return text
    _sign, whole, fraction, _exponent_sign, _exponent = decimal.groups()
    if (whole or fraction) and float(digits) not in (float("inf"), float("-inf")):
        return _float(digits, decimal)
    return text


def _integer(parsed: re.Match[str]) -> int | None:
    """Return an integer, or None for a binary, octal or hexadecimal one that does not fit in 64 bits.

    kubectl reads such a scalar, for example a hash that starts with `0x`, as a string. If it has only digits, it is a
    decimal float. A long decimal integer keeps its digits, so kubectl reads the output as it would read the input.
    """
    sign, *digits_by_base = parsed.groups()
    digits, base = next((part, base) for part, base in zip(digits_by_base, _BASES, strict=True) if part is not None)
    value = int(sign + digits, base)
    limit = 2**63 if sign else 2**64  # An unsigned integer cannot have a sign, not even `+`.
    return value if base == 10 or -limit <= value < limit else None


def _float(text: str, parsed: re.Match[str]) -> float:
    """Return a float, or a `WrittenFloat` that keeps its spelling if nyl would write the value differently."""
    if not _PORTABLE_FLOAT.fullmatch(text):
        # Use the closest spelling that both YAML 1.1 and 1.2 parse as a number.
        sign, whole, fraction, exponent_sign, exponent = parsed.groups()
        power = f"e{exponent_sign or '+'}{exponent}" if exponent else ""
        text = f"{'-' if sign == '-' else ''}{whole or '0'}.{fraction or '0'}{power}"
    value = float(text)
    return value if text == float_text(value) else WrittenFloat(text)


def _float_key(value: float) -> str:
    """Format a float key like Go's `g` format, with the fewest digits that identify its single-precision value.

    Only exponents from -4 to 5 are written out: `100000.0` becomes `100000`, and `1000000.0` becomes `1e+06`.
    """
    single = _to_float32(value)
    shortest_first = (f"{single:.{digits}e}" for digits in range(17))
    shortest = next(text for text in shortest_first if _to_float32(float(text)) == single)
    mantissa, _, power = shortest.partition("e")
    if not -4 <= int(power) < 6:
        return shortest
    significant_digits = len(mantissa.lstrip("-").replace(".", ""))
    decimal_places = max(significant_digits - 1 - int(power), 0)
    return f"{single:.{decimal_places}f}"


def _to_float32(value: float) -> float:
    try:
        return float(struct.unpack("<f", struct.pack("<f", value))[0])
    except OverflowError:
        raise ScalarRefused(f"the numeric key {value} is too large") from None


def _binary(text: str) -> str:
    try:
        return base64.b64decode(text, validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        raise ScalarRefused("a !!binary value must be Base64-encoded UTF-8") from None


def _objects(value: Any, location: Location) -> Iterator[dict[str, Any]]:
    """Validate a document, and yield its object or, for a list such as `List` or `ConfigMapList`, its items."""
    _check(value, location)
    kind = value["kind"]
    items = value.get("items")
    is_generic_list = kind == "List" and value["apiVersion"] == "v1"
    if kind.endswith("List") and isinstance(items, list):
        for item in items:
            yield from _objects(_infer_type(item, value), location)
    elif not is_generic_list:
        yield value
    elif items is not None:
        _reject("`items` must be a list", location)


def _infer_type(item: Any, parent: dict[str, Any]) -> Any:
    """Fill in apiVersion and kind, which the items of a typed list such as ConfigMapList may omit."""
    kind = parent["kind"].removesuffix("List")
    if kind and isinstance(item, dict) and not item.get("kind"):
        other_fields = {key: value for key, value in item.items() if key not in ("apiVersion", "kind")}
        return {"apiVersion": parent["apiVersion"], "kind": kind, **other_fields}
    return item


def _check(value: Any, location: Location) -> None:
    if not isinstance(value, dict):
        _reject("it is not a mapping", location)
    for field in ("apiVersion", "kind"):
        if not isinstance(value.get(field), str) or not value[field]:
            _reject(f"it has no {field}", location)
    if not _API_VERSION.fullmatch(value["apiVersion"]):
        _reject(f"its apiVersion {value['apiVersion']!r} is neither <version> nor <group>/<version>", location)
    metadata = value.get("metadata", {})
    if metadata is None and value["kind"].endswith("List"):
        return
    if not isinstance(metadata, dict):
        _reject("`metadata` must be a mapping", location)
    for field in ("name", "namespace", "generateName"):
        if not isinstance(metadata.get(field, ""), str | None):
            _reject(f"`metadata.{field}` must be a string, not {metadata[field]!r}", location, "write it in quotes")


def _helm_source(lines: list[str], line: int) -> str | None:
    """Find Helm's source comment by searching upwards from `line`, the document's one-based first line.

    The comment can be in an empty document above it, as when a CRD's file starts with a license and `---`.
    """
    source = None
    is_own_document = True
    for index_above in reversed(range(line - 1)):
        text = lines[index_above]
        if text.startswith(_SOURCE_COMMENT):
            source = text.removeprefix(_SOURCE_COMMENT).strip()
        elif _DOCUMENT_MARKER.fullmatch(text):
            if source is not None:
                return source
            is_own_document = False
        elif text.strip() and not text.lstrip().startswith("#"):
            # A comment at the end of the previous object belongs to that object.
            return source if is_own_document else None
    return source


def _reject(
    reason: str, location: Location, fix: str = "correct the document or the template that it comes from"
) -> NoReturn:
    raise NylError(
        Code.MANIFEST_INVALID,
        f"The document at {location} is not a Kubernetes object: {reason}.",
        fix,
        location=location,
    )
