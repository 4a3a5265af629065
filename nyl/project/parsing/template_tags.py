"""Find Jinja tags in YAML that has not been rendered yet, and tell them from those in YAML comments.

    text                            has_template_tags   has_active_tags
    size: {{ values.size }}         true                true
    size: 1  # {{ values.size }}    true                false
    size: 1  # {% if large %}       true                true, because a statement can affect other lines

An *expression* is `{{ ... }}`, and a *statement* is `{% ... %}`. A `#` in a string starts no comment, so
`replace_spans` uses a YAML scanner to find the comments.
"""

import re
from collections.abc import Callable

from nyl.core.yaml.spans import scan_spans

_TAG_START = re.compile(r"\{\{|\{%|\{#(?<!\$\{#)")
"""Matches the start of a Jinja tag, but not the shell's `${#name}`."""

_BLOCK_SET = r"set(?=\s+\w+\s*[-|%])"  # `set a %}`, `set a -%}` or `set a | trim`, but not `set a = 1`
_WHOLE_BLOCK = rf"\{{%[-+]?\s*(raw|macro|call|filter|{_BLOCK_SET})\b.*?\{{%[-+]?\s*end\1\b.*?%\}}"
"""Matches `{% macro %}...{% endmacro %}` and the like. A `#` in such a block need not start a YAML comment."""
_STATEMENT = re.compile(rf"{_WHOLE_BLOCK}|\{{%.*?%\}}|(?<!\$)\{{#.*?#\}}", re.DOTALL)
"""Matches a `_WHOLE_BLOCK` block, any other `{% ... %}`, or a Jinja comment."""
_EXPRESSION = re.compile(r"\{\{.*?(?:\}\}|$)", re.MULTILINE)
"""Matches `{{ ... }}`, or an unclosed `{{` up to the end of its line."""
_ANY_TAG = re.compile(f"{_STATEMENT.pattern}|{_EXPRESSION.pattern}")
"""Searches a one-line comment, so it needs no flags. A `{{ ... }}` inside a statement is not matched on its own."""


def has_template_tags(text: str) -> bool:
    """Return whether the text contains a Jinja tag."""
    return _TAG_START.search(text) is not None


def has_active_tags(text: str) -> bool:
    """Like `has_template_tags`, but ignore the expressions in YAML comments."""
    return has_template_tags(text) and has_template_tags(without_commented_expressions(text))


def without_commented_expressions(text: str) -> str:
    """Remove each `{{ ... }}` from the YAML comments. Any `{% ... %}` and the line numbers are preserved."""
    return replace_spans(text, "comment", lambda comment: _ANY_TAG.sub(_drop_expression, comment))


def replace_spans(text: str, kind: str, replace: Callable[[str], str]) -> str:
    """Apply `replace` to each YAML "comment" or "alias" in a template, as `kind` selects.

    The YAML scanner does not know Jinja, so it reads a copy in which each tag is masked by as many other characters.
    The offsets that it reports are therefore valid in `text`.
    """
    masked = _EXPRESSION.sub(_mask_expression, _STATEMENT.sub(_mask_statement, text))
    parts = []
    position = 0
    for span in scan_spans(masked):
        # Comments and aliases have one line. Of a block scalar, only the first can have a comment: `script: |  # text`.
        is_block_scalar = span.kind == "block"
        if span.kind == kind or (kind == "comment" and is_block_scalar):
            first_line = text[span.start : span.end].partition("\n")[0]
            parts += [text[position : span.start], replace(first_line)]
            position = span.start + len(first_line)
    return "".join(parts) + text[position:]


def _mask_expression(tag: re.Match[str]) -> str:
    """Replace `{{ a }}` with `xxxxxxx`, a plain scalar."""
    width = len(tag[0])
    starts_line = tag.string.endswith("\n", 0, tag.start())
    if starts_line:  # The expression may supply its own indentation, so the mask is indented too.
        return "x".rjust(width)
    return "x" * width


def _mask_statement(tag: re.Match[str]) -> str:
    """Replace `{% ... %}` with spaces. Before a `#`, use `x` instead, because ` #` would start a YAML comment."""
    filler = "x" if tag.string.startswith("#", tag.end()) else " "
    return re.sub(".", filler, tag[0])


def _drop_expression(tag: re.Match[str]) -> str:
    return "" if tag[0].startswith("{{") else tag[0]
