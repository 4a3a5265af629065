"""Write every state document kind with every optional field. `record` runs this with the release's Python."""

import sys
from collections.abc import Mapping
from enum import Enum
from pathlib import Path
from types import UnionType
from typing import Any, Union, get_args, get_origin, get_type_hints

from nyl.core.clock import Instant
from nyl.state.model.documents import ConditionState, DesiredUnit
from nyl.state.storage import codec

UNKNOWN = {"futureField": {"list": [1, None]}}
DIGESTS = ("execution_key", "digest", "receipts", "values")
FREE_FORM = {"z": ["no", "010", "", "café", "two\nlines"], "a": [1, 0.5, False, None, {}]}


def sample(kind: Any, name: str = "", parents: tuple[type, ...] = ()) -> Any:
    """Build a non-default value. Strings contain their field's name, so swapped fields show."""
    origin, arguments = get_origin(kind), get_args(kind)
    instant = Instant.parse("2025-01-02T03:04:05Z")
    fixed = {bool: True, int: 2, Any: FREE_FORM, Instant: instant, ConditionState: ConditionState.FAILED}
    named = {"extra": UNKNOWN, "project": {"path": "path", "repository": "repository", "commit": "commit"}}
    if name in named:
        return named[name]
    if kind in fixed:
        return fixed[kind]
    if kind is str:
        return f"sha256:{name.encode().hex():0<64}" if name in DIGESTS else name
    if origin in (Union, UnionType):
        # A desired unit's `attempts` contain another desired unit, whose own `attempts` stay empty.
        is_recursive = name == "attempts" and arguments[0] in parents
        return None if is_recursive else sample(arguments[0], name, parents)
    if origin is tuple:
        return tuple(sample(each, name, parents) for each in arguments if each is not ...)
    if origin is Mapping:
        return {name: sample(arguments[1], name, parents)}
    if issubclass(kind, Enum):
        return list(kind)[-1]
    fields = {field: sample(hint, field, (*parents, kind)) for field, hint in get_type_hints(kind).items()}
    if kind is DesiredUnit:
        fields["extra"] = UNKNOWN | {"lifecycle": UNKNOWN}
    return kind(**fields)


def main(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for name, each in vars(codec).items():
        if not isinstance(each, codec.Codec):
            continue
        document = sample(each.document_type)
        (directory / f"{name.lower()}.yaml").write_bytes(codec.encode(each, document))
        if each in (codec.LEASE, codec.RUN):
            (directory / f"{name.lower()}.json").write_bytes(codec.encode_short(each, document))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
