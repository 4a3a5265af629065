"""Remove values that look like secrets from an Application, unless the repository already contains them."""

import re
from collections.abc import Mapping
from typing import Any

from nyl.core.diagnostics import NylError
from nyl.core.yaml.writer import write
from nyl.kubernetes.model.yaml_reading import read_values

PLACEHOLDER = "REDACTED"
_WORDS = (
    r"pass(word|wd|phrase)?|pwd|secret|token|credentials?|dsn|salt|connection.?string|webhook.?url"
    r"|(api|access|account|app|auth|client|encryption|licen[cs]e|master|private|secret|signing|ssh|tls).?key(.?base)?"
)
_SECRET_KEY = re.compile(rf"({_WORDS})s?$", re.IGNORECASE)
_SECRET_MAPPING = re.compile(r"stringData|secrets?|credentials|secretEnv|secretData", re.IGNORECASE)
_REFERENCE_KEY = re.compile(r"existing|(^|\.)(name|namespace|key|type|kind|path)$|name$|pullsecrets?$", re.IGNORECASE)
_REFERENCE = re.compile(r"\{\{|\$[{(]|<path:|vault:|ref\+|(true|false)$")
_SECRET_TEXT = re.compile(
    r"PRIVATE KEY-----|://[^/\s:@]*:[^/\s@${]+@|hooks\.slack\.com/|\b(gh[pousr]_|github_pat_|glpat-|xox[a-z]-)[\w-]{10}"
    rf"|\bAKIA[A-Z0-9]{{16}}|\beyJ[\w-]{{10,}}\.eyJ|\bBearer \w|(?i:{_WORDS})[\"']?\s*(=|: )\s*[\"']?[^\s\"'${{<]{{4}}"
)
_DISTINCTIVE_LENGTH = 12


def without_secrets(application: Mapping[str, Any], committed: str) -> tuple[dict[str, Any], list[str]]:
    """Return the Application with placeholders, and the replaced fields. `committed` is the repository's text."""
    redaction = _Redaction(committed)
    metadata = application.get("metadata") or {}
    annotations = metadata.get("annotations")
    if isinstance(annotations, Mapping):
        kept = {key: value for key, value in annotations.items() if not key.startswith("kubectl.kubernetes.io/")}
        metadata = {**metadata, "annotations": redaction.apply(kept, ("metadata", "annotations"))}
    spec = redaction.apply(application.get("spec"), ("spec",))
    return {**application, "metadata": metadata, "spec": spec}, redaction.fields


class _Redaction:
    def __init__(self, committed: str) -> None:
        self.fields: list[str] = []
        self._committed = committed

    def apply(self, value: Any, path: tuple[str, ...]) -> Any:
        if isinstance(value, Mapping):
            return {key: self.apply(item, (*path, *_names(value, key))) for key, item in value.items()}
        if isinstance(value, list):
            return [self.apply(item, path) for item in value]
        if isinstance(value, str) and (nested := _nested_document(value)) is not None:
            found = len(self.fields)
            redacted = self.apply(nested, path)
            # Comments can contain secrets too.
            comments = (line for line in value.splitlines() if "#" in line)
            is_clean = not any(self._is_new_secret(line.partition("#")[2].strip(), ("",)) for line in comments)
            return value if len(self.fields) == found and is_clean else write(redacted)
        if type(value) in (str, int) and self._is_new_secret(str(value), path):
            self.fields.append(".".join(path))
            return PLACEHOLDER
        return value

    def _is_new_secret(self, text: str, path: tuple[str, ...]) -> bool:
        key = path[-1]
        is_named = _SECRET_KEY.search(key) or (len(path) > 1 and _SECRET_MAPPING.fullmatch(path[-2]))
        is_literal = text and not _REFERENCE_KEY.search(key) and not _REFERENCE.search(text)
        if not ((is_named and is_literal) or _SECRET_TEXT.search(text)):
            return False
        if len(text) >= _DISTINCTIVE_LENGTH:
            return not all(line.strip() in self._committed for line in text.splitlines())
        # A short word appears in any repository, so it counts only next to its key.
        assignment = rf"{re.escape(key.rpartition('.')[2])}\W+(value\W+)?{re.escape(text)}(?!\w)"
        return re.search(assignment, self._committed) is None


def _names(mapping: Mapping[str, Any], key: str) -> list[str]:
    """Return the path segments of a field. Parameters, variables and JSON patches name their value elsewhere."""
    if key == "value" and isinstance(mapping.get("name"), str):
        return [mapping["name"]]
    if key == "value" and isinstance(mapping.get("path"), str):
        return str(mapping["path"]).strip("/").split("/")
    return ["stringData" if key == "data" and mapping.get("kind") == "Secret" else key]


def _nested_document(text: str) -> dict[str, Any] | list[Any] | None:
    if ": " not in text and ":\n" not in text and '":' not in text:
        return None
    try:
        documents = read_values(text.encode(), "")
    except NylError:
        return None
    return documents[0] if len(documents) == 1 and isinstance(documents[0], dict | list) else None
