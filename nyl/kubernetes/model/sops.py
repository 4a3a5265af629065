"""Detect manifests that are encrypted with SOPS. Generated Applications have no step that decrypts them."""

import base64
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.kubernetes.model.manifests import KEEP_LIVE_SECRET

_CIPHERTEXT = re.compile(r"ENC\[AES256_GCM,data:\S*\]")
_MARKERS = (b"ENC[AES256_GCM,", base64.b64encode(b"ENC[AES256_GCM,"))


class SopsEncrypted(NylError):
    """A manifest is encrypted with SOPS."""

    def __init__(self, subject: str, location: Location) -> None:
        super().__init__(
            Code.MANIFEST_INVALID,
            f"{location}: {subject} is encrypted with SOPS. Neither nyl nor Argo CD decrypts it.",
            "replace it with a SealedSecret, an ExternalSecret, or a SopsSecret for a SOPS operator in the cluster; "
            f"{KEEP_LIVE_SECRET}",
            location=location,
        )


def is_sops_document(value: Any) -> bool:
    """Return whether a document has SOPS metadata and is not meant for an operator that decrypts it."""
    metadata = value.get("sops") if isinstance(value, Mapping) else None
    if not isinstance(metadata, Mapping) or _is_for_operator(value):
        return False
    return "mac" in metadata or any(map(_CIPHERTEXT.fullmatch, _strings(value)))


def has_sops_values(value: Mapping[str, Any], content: bytes) -> bool:
    """Return whether an object has encrypted values, such as those that a chart or generator copied from a SOPS file.

    `content` is the serialized object. A whole SOPS file inside a value is allowed, because a workload can decrypt it.
    """
    if not any(marker in content for marker in _MARKERS):
        return False
    return any(_CIPHERTEXT.fullmatch(text) or _CIPHERTEXT.fullmatch(_decoded(text)) for text in _strings(value))


def _is_for_operator(value: Mapping[str, Any]) -> bool:
    return str(value.get("kind")).endswith("SopsSecret")


def _strings(value: Any) -> Iterator[str]:
    """Yield the nested strings, except in objects for an operator."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, list):
        for item in value:
            yield from _strings(item)
    elif isinstance(value, Mapping) and not _is_for_operator(value):
        yield from _strings(list(value.values()))


def _decoded(text: str) -> str:
    with suppress(ValueError):
        return base64.b64decode(text).decode()
    return ""
