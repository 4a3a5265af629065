"""Hide the values of a `helm_release` where they are repeated: in its `metadata`, and in the objects of an error.

Neither has sensitive marks. Masking cannot find the values, because the state marks a whole YAML document, while plans
and errors print its members in another format.
"""

import re
from collections.abc import Iterable, Iterator

_RELEASE = re.compile(rb'^.{0,4}resource "helm_release" .*\n(?:(?!\S| {1,2}# ).*\n?)*', re.MULTILINE)
"""A release's block, up to the next heading or unindented line. A truncated log has no closing brace."""
_ATTRIBUTE = re.compile(rb"[ ~+-]*(\w+) +[={]")
_HIDDEN = "(hidden by nyl, because it can contain sensitive values)"
_NOTICE = f"    # {_HIDDEN}".encode()

# The tool wraps a plan's errors, so any space can be a line break.
_INVALID_OBJECT = re.compile(r""":\s+Invalid\s+value:\s+(?="\{(?!\{)|"map\[|[\w.&*]*[{\[])""")
"""Precedes an object in JSON, in a string, or in Go's syntax, which servers before Kubernetes 1.34 use."""
_TOKEN = re.compile(r'"(?:\\.|[^"\\])*"?|[{}\[\]:]', re.DOTALL)
_END_OF_WORD = re.compile(r"[.,;]?\s")
_UNQUOTED_VALUES = (
    re.compile(r"(\bmap:\s+)map\[.*?\](?=\s+does\s+not\s+contain\s+declared\s+merge\s+key)", re.DOTALL),
    re.compile(r"(order\s+in\s+patch\s+list:\s+)\[.*?\](?=\s+doesn't\s+match\s+\$setElementOrder)", re.DOTALL),
    re.compile(r"(pod\s+updates\s+may\s+not\s+change\s[^)]*\)[^)]*\)\n).*?(?=\n && |\n\n|\n?\Z)", re.DOTALL),
)
"""A list item without a name, a list with a duplicate, and a Pod's diff. Only the text after them marks their end."""


def without_quoted_objects(error: str) -> str:
    """Replace the Kubernetes objects that an error quotes with a notice. Its fields and reasons remain.

    A pod template has the containers' environment variables, and a rejected patch has a whole Secret.
    """
    shown = []
    done = 0
    while label := _INVALID_OBJECT.search(error, done):
        shown += [error[done : label.end()], _HIDDEN]
        done = _end_of_object(error, label.end())
    error = "".join([*shown, error[done:]])
    for pattern in _UNQUOTED_VALUES:
        error = pattern.sub(rf"\1{_HIDDEN}", error)
    return error


def _end_of_object(error: str, start: int) -> int:
    """Return the position after an object. A truncated object ends with the text.

    The API server puts a colon before its reason. Other errors, such as a variable's validation, may not.
    """
    depth = 0
    for token in _TOKEN.finditer(error, start):
        if token[0] in ("{", "["):
            depth += 1
        elif token[0] in ("}", "]"):
            depth -= 1
        elif token[0] == ":" and depth <= 0:
            return token.start()
        # In Go's syntax, the object continues after its type's brackets, as in `map[string]string{"a":"b"}`.
        if depth == 0 and _END_OF_WORD.match(error, token.end()):
            return token.end()
    return max(start, len(error.rstrip("\n")))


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
