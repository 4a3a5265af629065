"""Read the parts of a Release that nyl needs before Jinja renders it.

    apiVersion: k8s.nyl/v1          kept: the *envelope*, which is everything except `spec`
    kind: Release                   kept
    metadata: {name: web}           kept
    spec:                           kept
      inputs:                       kept
        image: {type: string}       kept
    {% if values.monitoring %}      blanked
      include: [alerts.yaml]        blanked
    {% endif %}                     blanked

`literal_part` returns the kept lines, which must have no template tags. It blanks the others to preserve line numbers.
If the spec has no template tags, all of it is kept. `read_release` parses and validates the result.
"""

import re
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.project.file_records import ReleaseRecord
from nyl.project.parsing.envelopes import RawDocument, split_unit
from nyl.project.parsing.kind_schemas import resource_envelope_schema, resource_schema
from nyl.project.parsing.template_tags import has_active_tags, has_template_tags
from nyl.project.parsing.values import DocumentLines, parse_text, value_problems
from nyl.project.resources import RELEASES

_INPUTS_FIX = "remove the template tags from `spec.inputs`; set per-target values in the target's `spec.releaseInputs`"
_INPUTS_KEY = re.compile(r"""[ ]*(?:inputs|"inputs"|'inputs')[ \t]*:(?=\s|$)""")
_BLOCK_TAG = re.compile(r"\{%[-+]?\s*(?P<end>end)?(?:if|for|macro|call|filter|with)\b")
_TAG_STARTS = ("{%", "{{", "{#")
_STATEMENT_STARTS = ("{%", "{#")


def is_release(document: RawDocument) -> bool:
    """Return whether a document is a Release, without parsing it."""
    return document.api_version() in RELEASES and document.kind() == "Release"


def read_release(
    document: RawDocument, file: str, earlier: ReleaseRecord | None
) -> tuple[ReleaseRecord | None, list[NylError]]:
    """Return a Release's record (None if invalid) and its schema errors.

    Raises NYL-RESOURCE-INVALID if the file has an `earlier` Release, NYL-YAML-INVALID, and the errors of
    `literal_part`.
    """
    if earlier is not None:
        raise _second_release_error(document, file, earlier)
    text = literal_part(document, file)
    value = parse_text(text, file, document.line)
    spec = value.get("spec")
    inputs = spec.get("inputs") if isinstance(spec, dict) else None
    envelope = {key: item for key, item in value.items() if key != "spec"}
    has_literal_spec = spec is not None and not has_template_tags(_without_outer_tags(document).text)
    if has_literal_spec:
        # nyl.kubernetes.inputs.declarations validates the inputs.
        checked = {**envelope, "spec": _without_inputs(spec)}
        schema = resource_schema("Release")
    else:
        checked = envelope
        schema = resource_envelope_schema("Release")  # has no `spec`
    problems = value_problems(checked, file, DocumentLines(text, document.line), schema)
    if problems:
        return None, problems
    return ReleaseRecord(envelope, inputs, document.first_line(), document.index), []


def _without_inputs(spec: Any) -> Any:
    return {key: item for key, item in spec.items() if key != "inputs"} if isinstance(spec, dict) else spec


def literal_part(document: RawDocument, file: str) -> str:
    """Return a Release's text with its templated lines blanked. The result may still be invalid YAML.

    Raises NYL-RESOURCE-INVALID for a template tag in the envelope, NYL-RELEASE-INPUTS for a templated or duplicate
    `spec.inputs`, and NYL-YAML-INVALID for an invalid flow mapping.
    """
    document = _without_outer_tags(document)
    if document.is_flow:
        parse_text(document.text, file, document.line)  # Report syntax errors, which `split_unit` does not handle.
    parts = split_unit(document, file)  # A Release has an envelope and a spec, as a unit does.
    if parts.spec is None or not has_template_tags(parts.spec):
        return document.text
    if document.is_flow or _inline_value(parts.spec):
        return _checked_flow_text(document, file, parts.spec, parts.spec_line)
    kept_lines = parts.envelope.split("\n")  # the whole document, with blank lines in place of the spec
    spec_lines = parts.spec.split("\n")
    spec_start = parts.spec_line - document.line
    kept_lines[spec_start] = spec_lines[0]  # the key `spec:`
    for index in _inputs_block(spec_lines, file, parts.spec_line):
        kept_lines[spec_start + index] = spec_lines[index]
    return "\n".join(kept_lines)


def _without_outer_tags(document: RawDocument) -> RawDocument:
    """Blank the `{% ... %}` and `{# ... #}` lines before the first and after the last line of YAML.

    Such a line may belong to another document of the file, like an `{% if %}` just before the next `---`.
    """
    lines = document.text.split("\n")
    numbers = range(len(lines))
    for order in (numbers, reversed(numbers)):
        for number in order:
            if lines[number].lstrip().startswith(_STATEMENT_STARTS):
                lines[number] = ""
            elif lines[number].strip() and not lines[number].lstrip().startswith("#"):
                break
    return replace(document, text="\n".join(lines))


def _inline_value(spec: str) -> str:
    """Return the text after `spec:` on the same line, without comments."""
    return spec.split("\n", 1)[0].partition(":")[2].partition("#")[0].strip()


def _checked_flow_text(document: RawDocument, file: str, spec: str, line: int) -> str:
    """Return the whole text of a Release with `spec: {...}`, unless its inputs are templated.

    Such a spec cannot be blanked line by line. It is parsed as it is, so its template tags must be in quotes.
    """
    parsed_spec = parse_text(document.text, file, document.line).get("spec")
    inputs = parsed_spec.get("inputs") if isinstance(parsed_spec, dict) else None
    if _contains_tags(inputs):
        raise _templated_inputs_error(file, line, spec.split("\n", 1)[0])
    return document.text


def _contains_tags(value: object) -> bool:
    if isinstance(value, dict):
        return any(_contains_tags(item) for pair in value.items() for item in pair)
    if isinstance(value, list):
        return any(map(_contains_tags, value))
    return isinstance(value, str) and has_template_tags(value)


def _inputs_block(lines: list[str], file: str, first_line: int) -> range:
    """Return the indexes of the `inputs:` block in a spec's `lines`. `first_line` is the file's line of `spec:`."""
    yaml_lines = [index for index in range(1, len(lines)) if _is_yaml(lines[index])]
    if not yaml_lines:
        return range(0)
    indentation = _indentation(lines[yaml_lines[0]])
    fields = [index for index in yaml_lines if _indentation(lines[index]) == indentation]
    starts = [index for index in fields if _INPUTS_KEY.match(lines[index])]
    if len(starts) > 1:
        first, second = (first_line + index for index in starts[:2])
        location = Location(file, second)
        message = f"{location}: duplicate key `spec.inputs` on lines {first} and {second}."
        raise NylError(
            Code.RELEASE_INPUTS, message, "declare `spec.inputs` once, outside any template block", location=location
        )
    if not starts:
        return range(0)
    start = starts[0]
    _check_unconditional(lines[:start], Location(file, first_line + start))
    later_fields = (index for index in yaml_lines if index > start and _indentation(lines[index]) <= indentation)
    next_field = next(later_fields, len(lines))
    # The block ends with its last nested line. An `{% if %}` between that and the next field is not part of it.
    nested = [index for index in range(start + 1, next_field) if _is_nested(lines[index], indentation)]
    last = max(nested, default=start)
    for number in range(start, last + 1):
        if has_active_tags(lines[number]):  # This ignores a `{{ ... }}` in a YAML comment.
            raise _templated_inputs_error(file, first_line + number, lines[number])
    return range(start, last + 1)


def _check_unconditional(before: list[str], location: Location) -> None:
    """Raise NYL-RELEASE-INPUTS if the inputs are inside a template block or comment."""
    depth = sum(-1 if match["end"] else 1 for line in before for match in _BLOCK_TAG.finditer(line))
    text = "\n".join(before).replace("${#", "")  # the shell's `${#name}` starts no comment
    if depth > 0:
        construct = "a template block"
    elif text.rfind("{#") > text.rfind("#}"):
        construct = "a template comment"
    else:
        return
    message = f"{location}: a Release's `spec.inputs` cannot be inside {construct}."
    raise NylError(Code.RELEASE_INPUTS, message, _INPUTS_FIX, location=location)


def _is_yaml(line: str) -> bool:
    stripped = line.strip()
    return bool(stripped) and not stripped.startswith(("#", *_TAG_STARTS))


def _is_nested(line: str, indentation: int) -> bool:
    return bool(line.strip()) and _indentation(line) > indentation


def _indentation(line: str) -> int:
    return len(line) - len(line.lstrip(" "))


def _second_release_error(document: RawDocument, file: str, earlier: ReleaseRecord) -> NylError:
    location = Location(file, document.first_line())
    return NylError(
        Code.RESOURCE_INVALID,
        f"{location}: only one Release is allowed per file, and {earlier.name} is declared on line {earlier.line}.",
        "move one Release to a separate file",
        location=location,
    )


def _templated_inputs_error(file: str, line: int, text: str) -> NylError:
    location = Location(file, line)
    message = f"{location}: template tags are not allowed in a Release's `spec.inputs`: {text.strip()[:160]}"
    return NylError(Code.RELEASE_INPUTS, message, _INPUTS_FIX, location=location)
