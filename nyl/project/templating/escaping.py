"""Insert a template's values into its rendered YAML, and escape them so that YAML reads them correctly.

The input is a *draft*: the rendered YAML, with a placeholder for each value that YAML could misread. `Insertion` finds
the YAML scalar around each placeholder. The kind of that scalar decides how the value is escaped:

| Scalar | Template | Value of `x` | Result |
| --- | --- | --- | --- |
| Plain | `a: {{ x }}` | `build #42` | `a: "build #42"` |
| Plain | `a: {{ x }}` | The string `[b, c]` | `a: [b, c]` and a warning, because it may be intended as YAML |
| Quoted | `a: '{{ x }}'` | `it's` | `a: "it's"` |
| Quoted | `a: '{{ x | native }}'` | The list `[1, 2]` | `a: [1, 2]` |
| Quoted | `a: 'v{{ x }}'` | None | The error "null is inserted into a string" |
| Block | `{{ x }}` in a block after `|` or `>` | Several lines | The lines, indented like the block |

Each placeholder refers to a `Printed`, which has the value, its text, and an *origin* that depends on the expression:

    DATA        `{{ x }}`                 YAML syntax is probably accidental, so it is quoted or gets a warning.
    COMPUTED    `{{ x | join(', ') }}`    YAML syntax may be intended, so it is quoted only if YAML would alter it.
    YAML        `{{ x | tojson }}`        The template has already escaped the text, so it stays as it is.
"""

import re
from collections.abc import Sequence
from functools import partial
from itertools import islice

import yaml

from nyl.core.yaml.scalars import ScalarRules, StrictRules, changes_type, loses_spelling
from nyl.core.yaml.spans import PLACEHOLDER, Span, flow_text, line_prefix, scan_spans
from nyl.project.templating.drafts import PLACEHOLDER_PATTERN, Printed, TextOrigin
from nyl.project.templating.problems import ValueProblem
from nyl.project.templating.suspect_values import QUOTE_FIX, suspect_problem
from nyl.project.templating.yaml_filters import NativeText, YamlText


class Insertion:
    """Turns a draft into the final `text`, and collects `problems` with the draft's line numbers.

    `rules` determine how the text will be parsed. `raw_hint` is the advice for keeping `{{` as literal text.
    The methods compare three forms of a scalar. For `'it''s {{ x }}'` with the value `ok`, `scalar` is the draft's text
    with the placeholder, `pasted` is `'it''s ok'`, and `intended` is `it's ok`, the string that YAML should read.
    """

    def __init__(self, draft: str, printed: Sequence[Printed], rules: ScalarRules, raw_hint: str) -> None:
        self.problems: list[ValueProblem] = []
        self._draft = draft
        self._printed = printed
        self._rules = rules
        self._raw_hint = raw_hint
        self._line = 1
        self._added_lines: list[tuple[int, int]] = []
        """For each scalar whose number of lines changed: its first line in the draft, and the difference."""
        self.text = self._insert() if PLACEHOLDER in draft else draft

    def draft_line(self, line: int) -> int:
        """Convert a line of the final text to a line of the draft."""
        # If the scalar in line 3 grew by 2 lines, lines 3 to 5 become 3, and 6 becomes 4. Undo each growth in turn.
        for start, added in self._added_lines:
            if line > start:
                line = max(start, line - added)
        return line

    def _insert(self) -> str:
        draft = self._draft
        pieces = []
        position = 0
        last_placeholder = draft.rfind(PLACEHOLDER)
        for span in scan_spans(draft):  # each scalar, alias and comment
            if span.start > last_placeholder:
                break
            scalar = draft[span.start : span.end]
            if PLACEHOLDER in scalar:
                self._line += draft.count("\n", position, span.start)
                escaped = self._replace(span, scalar)
                pieces += [self._fill(draft[position : span.start]), escaped]
                if added := escaped.count("\n") - scalar.count("\n"):
                    self._added_lines.append((self._line, added))
                self._line += scalar.count("\n")
                position = span.end
        return "".join(pieces) + self._fill(draft[position:])

    def _replace(self, span: Span, scalar: str) -> str:
        if span.kind == "comment":
            return " ".join(self._fill(scalar).splitlines())
        values = [self._printed[int(number)] for number in PLACEHOLDER_PATTERN.findall(scalar)]
        if any(isinstance(printed.value, NativeText) for printed in values):  # the result of the filter `native`
            return self._native(span, scalar, values[0])
        if span.kind == "plain":
            return self._plain(span, scalar, values)
        self._report_suspects(scalar, may_be_yaml=span.kind == "block")
        return self._block(span, scalar, values) if span.kind == "block" else self._quoted(scalar, values)

    def _native(self, span: Span, scalar: str, printed: Printed) -> str:
        content = scalar if span.kind in ("plain", "block") else scalar[1:-1]
        if not PLACEHOLDER_PATTERN.fullmatch(content):
            fix = "remove the text around the expression, or remove `| native` to insert the value as text"
            self.problems.append(ValueProblem(self._line, "`native` is used inside a string", fix, is_error=True))
            return flow_text(self._fill(content))
        return printed.text

    def _quoted(self, scalar: str, values: list[Printed]) -> str:
        pasted = self._fill(scalar)
        unquoted = _parse_scalar(f"- {scalar}")
        if unquoted is not None and all(printed.origin is not TextOrigin.YAML for printed in values):
            intended = self._fill(unquoted)
            # Keep the author's quotes if YAML reads the intended string. Otherwise, `flow_text` writes a JSON string.
            return pasted if _parse_scalar(f"- {pasted}") == intended else flow_text(intended)
        # The template has done its own escaping, or the scalar is invalid. Leave the text as it is.
        if any("\n" in printed.text for printed in values):
            self._warn("newlines inside quotes become spaces")
        elif scalar.startswith('"') and any(_has_escape_sequence(printed.text) for printed in values):
            self._warn("backslashes inside double quotes are read as escape sequences")
        return pasted

    def _block(self, span: Span, scalar: str, values: list[Printed]) -> str:
        # A line with less indentation than the block would end it, so inserted lines are indented to match.
        margin = min(re.findall(r"\n( *)[^ \n]", scalar), default="")  # of the least indented line that has text

        def indented(match: re.Match[str]) -> str:
            printed = self._printed[int(match[1])]
            if printed.origin is TextOrigin.YAML:
                return printed.text
            if isinstance(printed.value, YamlText):
                # The filter `to_yaml` does not indent its result. If the result starts a line, align all its lines.
                prefix = line_prefix(scalar, match.start())
                return printed.text.replace("\n", "\n" + (prefix if prefix.isspace() else margin))
            # With a margin of two spaces, "a\nb" is indented, but "a\n  b" is already indented and stays as it is.
            lacks_indentation = re.search(rf"\n(?!{margin}| *$)", printed.text, re.MULTILINE)
            return printed.text.replace("\n", "\n" + margin) if lacks_indentation else printed.text

        pasted = PLACEHOLDER_PATTERN.sub(indented, scalar)
        if all(printed.origin is TextOrigin.DATA for printed in values):
            # Warn if YAML would not read the intended string. To find out, parse the block as a list item.
            dash = " " * span.parent + "- "  # `parent` is the column of the block's key
            actual = _parse_scalar(f"{dash}{pasted}\n") or ""
            intended = self._fill(_parse_scalar(f"{dash}{scalar}\n") or "")
            # Compare trailing newlines only if the block's header strips them, as `|-` does.
            strips_newlines = "-" in scalar[:3]
            ignored = "" if strips_newlines else "\n"
            if actual.rstrip(ignored) != intended.rstrip(ignored) and any(printed.text for printed in values):
                self._warn("the block scalar changes the whitespace of an inserted string")
        return pasted

    def _plain(self, span: Span, scalar: str, values: list[Printed]) -> str:
        pasted = self._fill(scalar)
        prefix = "" if span.in_flow else line_prefix(self._draft, span.start)  # `in_flow` means inside `[]` or `{}`
        if PLACEHOLDER_PATTERN.fullmatch(scalar):
            value = values[0].value
            if isinstance(value, YamlText):  # `to_yaml` writes block YAML, which must start a line. Else, write JSON.
                return pasted.replace("\n", "\n" + prefix) if _starts_line(span, prefix) else flow_text(value.value)
            if not isinstance(value, str):
                return pasted if isinstance(value, bool) else flow_text(value)
        return self._plain_string(span, scalar, values, pasted, prefix)

    def _plain_string(self, span: Span, scalar: str, values: list[Printed], pasted: str, prefix: str) -> str:
        """Return the text for a plain scalar that contains a string. `prefix` is the text before it on its line."""
        has_data_value = any(printed.origin is TextOrigin.DATA for printed in values)
        events = _parse_in_position(pasted, span, prefix)  # empty if the text is invalid YAML
        parsed_string = _plain_scalar_value(events)  # None unless YAML reads one plain scalar
        self._report_suspects(scalar, may_be_yaml=parsed_string is None)
        if any(printed.origin is TextOrigin.YAML for printed in values):
            return pasted
        intended = self._fill(_parse_scalar(f"- {scalar}") or scalar)

        # Case 1: YAML reads the intended characters, as in `web` or `1.10`. Only DATA needs further checks.
        if parsed_string in (intended, intended.strip()):
            if not has_data_value:
                return pasted
            if parsed_string == intended:
                return self._check_type(pasted, span)
            if any(printed.text != printed.text.strip() for printed in values):
                self._warn("YAML removes the whitespace around an inserted string")
            return pasted

        # Case 2: YAML reads a different string (`build #42`), or rejects DATA (`*.example`). Quote the text.
        reads_as_string = parsed_string is not None
        is_invalid_data = has_data_value and not events
        if (reads_as_string or is_invalid_data) and not _may_be_structure(pasted, span, prefix, has_data_value):
            return flow_text(intended)
        # Case 3: The text may be intended as YAML syntax, such as the list `[a, b]`. Leave it unquoted.
        if has_data_value:
            self._warn("an inserted string is parsed as YAML")
        return pasted

    def _check_type(self, text: str, span: Span) -> str:
        """Quote a string such as `1.10`, or warn about one such as `true`, which YAML would read as another type."""
        # Kubernetes manifests are not parsed with the strict rules. There, `0644` is an ordinary number.
        is_strict = isinstance(self._rules, StrictRules)
        is_merge_key = text == "<<"
        if is_merge_key or (is_strict and loses_spelling(text)):
            return flow_text(text)
        is_string_key = span.is_key and is_strict  # the strict rules read every key as a string
        if changes_type(text, self._rules) and not is_string_key:
            self._warn(f"the string {text!r} changes its type because it is not quoted")
        return text

    def _report_suspects(self, scalar: str, *, may_be_yaml: bool) -> None:
        """Report each suspect in `Printed.parts`: a value that is probably a mistake, such as the None in `vNone`."""
        # `may_be_yaml` reduces the error for a list such as `['a']` to a warning. `fills_quotes` selects the fix.
        fills_quotes = scalar[0] in "'\"" and bool(PLACEHOLDER_PATTERN.fullmatch(scalar[1:-1]))
        check = partial(suspect_problem, raw_hint=self._raw_hint, fills_quotes=fills_quotes, may_be_yaml=may_be_yaml)
        for line, content in enumerate(scalar.split("\n"), self._line):
            for number in PLACEHOLDER_PATTERN.findall(content):
                problems = (check(suspect, line) for suspect in self._printed[int(number)].parts)
                self.problems += filter(None, problems)

    def _fill(self, scalar: str) -> str:
        """Replace the placeholders with their values' text, without any escaping."""
        return PLACEHOLDER_PATTERN.sub(lambda match: self._printed[int(match[1])].text, scalar)

    def _warn(self, reason: str) -> None:
        self.problems.append(ValueProblem(self._line, reason, QUOTE_FIX))


def _has_escape_sequence(text: str) -> bool:
    r"""Return True for `C:\new`, but not for `C:\\new`."""
    return re.search(r"\\\w", text.replace("\\\\", "")) is not None


def _may_be_structure(text: str, span: Span, prefix: str, has_data_value: bool) -> bool:
    """Return whether the text may be intended as YAML syntax, such as a tag or several items. Quotes would break it."""
    if not text.strip() or text.startswith("!!"):
        return True
    if span.in_flow and re.search(r"[,\[\]{}]", text):
        return True
    # Text that starts a line may be whole entries of a mapping or list. A variable as a key, `{{ x }}: 1`, is not.
    return _starts_line(span, prefix) and not (span.is_key and has_data_value)


def _starts_line(span: Span, prefix: str) -> bool:
    return not span.in_flow and not prefix.strip()


def _parse_in_position(text: str, span: Span, prefix: str) -> list[yaml.Event]:
    """Parse the text in the same kind of position as `span`, because the end of a plain scalar depends on that."""
    if span.in_flow:
        return _value_events(f"[{text}]")
    is_like_list_item = prefix.rstrip().endswith("-") or not prefix.strip()
    return _value_events(" " * span.parent + ("- " if is_like_list_item else "key: ") + text)


def _plain_scalar_value(events: list[yaml.Event]) -> str | None:
    if len(events) == 1 and isinstance(events[0], yaml.ScalarEvent) and not events[0].style:
        return events[0].value
    return None


def _parse_scalar(text: str) -> str | None:
    """Return the string in `- SCALAR`, or None for other text. Callers add `- ` to parse a scalar as a list item."""
    events = _value_events(text)
    return events[0].value if len(events) == 1 and isinstance(events[0], yaml.ScalarEvent) else None


def _value_events(text: str) -> list[yaml.Event]:
    """Return the first parser events for VALUE in `key: VALUE`, `- VALUE` or `[VALUE]`, or [] for invalid YAML."""
    try:
        # A single scalar has at most 8 events. The list for a structure may be cut off, but still has several left.
        events = list(islice(yaml.parse(text, Loader=yaml.CBaseLoader), 12))
    except yaml.YAMLError, UnicodeError:
        return []
    # Three events open the stream, the document and the collection, and three close them. A mapping adds its key.
    is_mapping = isinstance(events[2], yaml.MappingStartEvent)
    start = 4 if is_mapping else 3
    return events[start:-3]
