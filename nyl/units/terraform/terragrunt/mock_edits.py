"""Rewrite `dependency` blocks, so that Terragrunt uses their `mock_outputs` only while they are disabled.

If nyl cannot evaluate `enabled`, the edit leaves the decision to Terragrunt:

    The dependency is                         Edit                 The block gets
    certainly enabled                         (none listed)        mock_outputs = {}
    certainly disabled                        `KEEP`               no change
    optional, and one block has its settings  `CONDITIONAL`        mock_outputs = [MOCKS, {}][ENABLED == false ? 0 : 1]
    optional, and merged from several blocks  `FORBID`             mock_outputs_allowed_terraform_commands = ["none"]

Terragrunt ignores the list of allowed commands only for a disabled dependency.

From Terragrunt 1.2.3 on, a producer can also declare mocks, in `outputs { output "id" { mock_value = ... } }`.
`without_mock_values` deletes those. A disabled dependency never reads them.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from enum import Enum, auto
from pathlib import Path
from typing import Any

from nyl.units.terraform.analysis.parser import BlockRanges, attribute_ranges, block_ranges
from nyl.units.terraform.analysis.terragrunt.command_tracing import is_marked
from nyl.units.terraform.analysis.terragrunt.config import Dependency

MOCKS = "mock_outputs"
_MOCK_VALUE = "mock_value"
_ALLOWED = "mock_outputs_allowed_terraform_commands"
_NO_COMMAND = ["none"]
"""An empty list would allow every command."""
_NO_COMMAND_TEXT = json.dumps(_NO_COMMAND).encode()
_ASSIGNMENT = rb"(?<![\w.-])%s\s*=(?![=>])"


class MockEdit(Enum):
    """How an optional dependency keeps its mocks."""

    KEEP = auto()
    CONDITIONAL = auto()
    FORBID = auto()


def optional_labels(dependencies: Collection[Dependency]) -> set[str]:
    """Return the dependencies that may be disabled. One that only a plan disables would put mocks into the plan."""
    may_be_disabled = {each.name for each in dependencies if each.enabled not in (None, True)}
    return may_be_disabled - {each.name for each in dependencies if is_marked(each.enabled)}


def choose_edits(texts: Mapping[Path, bytes], optional: Collection[str]) -> dict[str, MockEdit]:
    """Return the edit for each dependency that may be disabled, by label. `texts` are all files that Terragrunt merges.

    `optional` has the labels from HCL files. A JSON file is not evaluated, so only `"enabled": false` counts there.
    """
    json_texts = (text for file, text in texts.items() if file.suffix == ".json")
    json_blocks = [pair for text in json_texts for pair in _json_blocks(_json_document(text), "dependency")]
    edits = {
        label: MockEdit.FORBID for label, block in json_blocks if label in optional or block.get("enabled") is False
    }
    if not optional:
        return edits
    try:
        hcl_texts = (text for file, text in texts.items() if file.suffix != ".json" and b"dependency" in text)
        blocks = [block for text in hcl_texts for block in block_ranges(text, "dependency")]
    except SyntaxError:  # that file may override `enabled`
        return dict.fromkeys(optional, MockEdit.FORBID) | edits
    for label in optional:
        settings = (block.values.keys() & {"enabled", MOCKS} for block in blocks if block.label == label)
        is_in_one_block = list(filter(None, settings)) == [{"enabled", MOCKS}]
        edits.setdefault(label, MockEdit.CONDITIONAL if is_in_one_block else MockEdit.FORBID)
    return edits


def without_mocks(content: bytes, edits: Mapping[str, MockEdit], *, is_json: bool = False) -> bytes:
    """Apply `edits` to a file, and replace the `mock_outputs` of all other `dependency` blocks with `{}`."""
    if is_json:
        return _json_without_mocks(content, edits)
    try:
        blocks = block_ranges(content, "dependency")
    except SyntaxError:
        # Terragrunt may accept the file. These discard a value without knowing where it ends.
        content = re.sub(_ASSIGNMENT % MOCKS.encode(), rb"\g<0> true ? null :", content)
        return re.sub(_ASSIGNMENT % _ALLOWED.encode(), rb"\g<0> true ? %s :" % _NO_COMMAND_TEXT, content)
    for block in reversed(blocks):
        if replacement := _replacement(content, block, edits.get(block.label)):
            span, text = replacement
            content = content[: span.start] + text + content[span.stop :]
    return content


def _replacement(content: bytes, block: BlockRanges, edit: MockEdit | None) -> tuple[slice, bytes] | None:
    """Return the range to replace in a block, and its new text."""
    if edit is MockEdit.FORBID and _ALLOWED in block.values:  # A deep merge joins the lists, so each one must change.
        span = block.values[_ALLOWED]
        return span, _with_line_count(_NO_COMMAND_TEXT, content[span])
    if edit is MockEdit.KEEP or MOCKS not in block.values:
        return None
    span = block.values[MOCKS]
    if edit is MockEdit.CONDITIONAL:
        # Unlike `?:`, an index does not need a common type for the two objects.
        return span, b"[%s, {}][tobool(%s) == false ? 0 : 1]" % (content[span], content[block.values["enabled"]])
    if edit is MockEdit.FORBID:
        # The attribute needs a line of its own, even in a block that is written on one line.
        return block.body, b"\n%s = %s\n%s\n" % (_ALLOWED.encode(), _NO_COMMAND_TEXT, content[block.body].strip())
    return span, _with_line_count(b"{}", content[span])


def _with_line_count(collection: bytes, original: bytes) -> bytes:
    """Pad a list or an object, so that errors in the rest of the file keep their line numbers."""
    return collection[:-1] + b"\n" * original.count(b"\n") + collection[-1:]


def _json_without_mocks(content: bytes, edits: Mapping[str, MockEdit]) -> bytes:
    document = _json_document(content)
    blocks = [
        (label, block) for label, block in _json_blocks(document, "dependency") if block.keys() & {MOCKS, _ALLOWED}
    ]
    for label, block in blocks:
        if edits.get(label) is MockEdit.FORBID:
            block[_ALLOWED] = _NO_COMMAND
        elif label not in edits and MOCKS in block:
            block[MOCKS] = {}
    return json.dumps(document, indent=2).encode() if blocks else content


def without_mock_values(content: bytes, *, is_json: bool = False) -> bytes:
    """Delete each `mock_value` in a file's `outputs` block. Terragrunt would use `null` as a mock too."""
    if _MOCK_VALUE.encode() not in content:
        return content
    if is_json:
        return _json_without_mock_values(content)
    try:
        spans = attribute_ranges(content, ("outputs", "output"), _MOCK_VALUE)
    except SyntaxError:
        # Terragrunt may accept the file. It is not known where a value ends, so make Terragrunt reject its name.
        if not re.search(rb"(?m)^\s*outputs\s*\{", content):
            return content
        return re.sub(_ASSIGNMENT % _MOCK_VALUE.encode(), rb"nyl_never_applies_\g<0>", content)
    for span in reversed(spans):
        content = content[: span.start] + b"\n" * content[span].count(b"\n") + content[span.stop :]
    return content


def _json_without_mock_values(content: bytes) -> bytes:
    document = _json_document(content)
    declarations = [outputs for body in _objects(document) for outputs in _objects(body.get("outputs"))]
    blocks = [block for _, block in _json_blocks(declarations, "output") if _MOCK_VALUE in block]
    for block in blocks:
        del block[_MOCK_VALUE]
    return json.dumps(document, indent=2).encode() if blocks else content


def _json_document(content: bytes) -> Any:
    try:
        return json.loads(content)
    except ValueError:  # Terragrunt cannot read it either
        return None


def _json_blocks(document: Any, kind: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the label and attributes of each block of a type."""
    groups = (group for body in _objects(document) for group in _objects(body.get(kind)))
    return ((label, block) for group in groups for label, labeled in group.items() for block in _objects(labeled))


def _objects(value: Any) -> list[dict[str, Any]]:
    """HCL's JSON syntax accepts a list of objects wherever it accepts one."""
    return [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, dict)]
