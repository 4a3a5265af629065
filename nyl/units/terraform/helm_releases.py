"""Hide the `metadata` of each `helm_release` in a plan's text.

The provider repeats the installed values and notes there, without their sensitive marks. Masking cannot find them,
because the state marks a whole YAML document, while the plan prints its members in another format.
"""

import re
from collections.abc import Iterable, Iterator

_RELEASE = re.compile(rb'^.{0,4}resource "helm_release" .*\n(?:(?!\S| {1,2}# ).*\n?)*', re.MULTILINE)
"""A release's block, up to the next heading or unindented line. A truncated plan has no closing brace."""
_ATTRIBUTE = re.compile(rb"[ ~+-]*(\w+) +[={]")
_NOTICE = b"    # (hidden by nyl, because it can contain sensitive values)"


def without_release_metadata(plan: bytes) -> bytes:
    """Replace the contents of each release's `metadata` with a notice."""
    if b'"helm_release"' not in plan:
        return plan
    return _RELEASE.sub(lambda block: b"\n".join(_public_lines(block[0].split(b"\n"))), plan)


def _public_lines(lines: Iterable[bytes]) -> Iterator[bytes]:
    # The indentation depends on the tool and the action, so the first attribute determines it.
    column = 0
    is_metadata = False
    has_notice = False
    for line in lines:
        if attribute := _ATTRIBUTE.match(line):
            column = column or attribute.start(1)
            if attribute.start(1) == column:
                is_metadata = attribute[1] == b"metadata"
        is_nested = line[: column + 1].isspace()
        if not (is_metadata and is_nested):
            yield line
        elif not has_notice:
            yield b" " * column + _NOTICE
            has_notice = True
