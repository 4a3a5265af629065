"""Setting fields of a YAML document in place."""

import pytest

from nyl.core.diagnostics import Location, NylError
from nyl.project.editing.fields import set_fields

FIELDS: dict[tuple[str, ...], str | list[str]] = {("s", "k", "v"): "v2", ("s", "k", "l"): ["a", "c"]}


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("s:\n  x: é  # 1\n# 2\n", "s:\n  x: é  # 1\n  k:\n    v: v2\n    l:\n    - a\n    - c\n# 2\n"),
        ("s:\n  x: |\n    t\n\n", "s:\n  x: |\n    t\n  k:\n    v: v2\n    l:\n    - a\n    - c\n\n"),
        ("s: {}  # 1\n", "s: {k: {v: v2, l: [\n  a,\n  c,\n]}}  # 1\n"),
        ("s: {x: 1}  # 1\n", "s: {x: 1, k: {v: v2, l: [\n  a,\n  c,\n]}}  # 1\n"),
        ("s:\n  k: {v: 'v1', l: [b, c, # 1\n   ]}\n", "s:\n  k: {v: 'v2', l: [\n    a,\n    c, # 1\n  ]}\n"),
        (
            "s:\n k:\n  l:  # 1\n   - b  # gone\n   # 2\n   - c  # 3\n  # 4\n  v: v1  # 5\n",
            "s:\n k:\n  l:  # 1\n   - a\n   # 2\n   - c  # 3\n  # 4\n  v: v2  # 5\n",
        ),
        ("s: {k: {v: v2, l: [a, c]}}\n", "s: {k: {v: v2, l: [a, c]}}\n"),
    ],
)
def test_comments_layout_and_other_documents_are_kept(before: str, after: str, newline: str) -> None:
    def file(document: str) -> bytes:
        return f"s: {{% x %}}\n---\n{document}---\ns: 1\n".replace("\n", newline).encode()

    assert set_fields(file(before), Location("f.yaml", 3), FIELDS) == file(after)


def test_a_value_that_an_alias_shares_is_not_edited() -> None:
    with pytest.raises(NylError, match="without changing other values"):
        set_fields(b"x: &k {v: v1}\ns: {k: *k}\n", Location("f.yaml", 1), FIELDS)
