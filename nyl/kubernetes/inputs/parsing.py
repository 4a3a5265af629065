"""Parse the JSON or YAML that supplies values for a Release's inputs, such as `images.json` or `--input size=2`."""

import json
from collections.abc import Iterable
from typing import Any

from nyl.core.canonical import finite, no_constant, unique_keys
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import text_problem
from nyl.core.yaml.io import load_document
from nyl.git.lfs import is_lfs_pointer

_MAX_DIGITS = 1_000
_MAX_DEPTH = 200
_TOO_DEEP = f"it is nested more than {_MAX_DEPTH} levels deep"


def read_document(data: bytes, file: str, kept_as: str | None = None) -> Any:
    """Parse a file as JSON if its name ends in `.json`, otherwise as YAML 1.2.

    If the file will be published under another path, pass that as `kept_as`, and it selects the format instead.
    Raises NYL-YAML-INVALID for syntax errors, duplicate keys, non-finite numbers and multiple documents.
    """
    if is_lfs_pointer(data):
        message = f"{file} is a Git LFS pointer, and its content is not in Git."
        raise NylError(Code.YAML_INVALID, message, "commit the file without Git LFS", location=Location(file))
    if (kept_as or file).endswith(".json"):
        return read_json(data, file)
    return load_document(data, file)


class JsonError(NylError):
    """NYL-YAML-INVALID for a JSON text. `reason` excludes the location."""

    def __init__(self, file: str, line: int, reason: str) -> None:
        location = Location(file, line)
        fix = 'write JSON such as `{"key": "value"}`, with double quotes and without comments or trailing commas'
        super().__init__(Code.YAML_INVALID, f"{location} is not valid JSON: {reason}.", fix, location=location)
        self.reason = reason


def read_json(data: bytes, file: str) -> Any:
    """Parse JSON. Raises NYL-YAML-INVALID as `read_document` does."""
    problem = text_problem(data)
    if problem is not None:
        raise JsonError(file, problem.line, problem.reason)
    try:
        value = json.loads(
            data.decode("utf-8-sig"),
            object_pairs_hook=unique_keys,
            parse_constant=no_constant,
            parse_float=finite,
            parse_int=_parse_int,
        )
        _check_depth(value)
        json.dumps(value, ensure_ascii=False).encode()  # Fails for an unpaired surrogate.
    except json.JSONDecodeError as error:
        raise JsonError(file, error.lineno, error.msg) from None
    except UnicodeEncodeError:
        raise JsonError(file, 0, "a string contains an unpaired surrogate") from None
    except ValueError as error:
        raise JsonError(file, 0, str(error)) from None
    except RecursionError:
        raise JsonError(file, 0, _TOO_DEEP) from None
    return value


def _parse_int(text: str) -> int:
    if len(text) > _MAX_DIGITS:
        raise ValueError(f"a number of {len(text)} digits is too long")
    return int(text)


def _check_depth(value: Any) -> None:
    level = [value]
    for _ in range(_MAX_DEPTH + 1):
        level = [item for parent in level for item in _children(parent)]
        if not level:
            return
    raise ValueError(_TOO_DEEP)


def _children(value: Any) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()
