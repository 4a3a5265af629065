"""Split files into documents, and a unit's document into its envelope and its spec, before Jinja renders the spec.

    apiVersion: units.gitops.nyl/v1     the *envelope* is everything except `spec`, and has no template tags
    kind: Command
    metadata: {name: web}
    spec:                               the spec is a template, and need not be valid YAML until it is rendered
      command: {{ values.command }}

Call `decode`, `split_documents` and `split_unit` in that order. As in YAML, a line that starts with `---` or `...` ends
a document, even inside a template. A document is split at its unindented keys. A flow mapping, such as JSON, has no
such keys, so the YAML parser locates its `spec`, and it must be valid YAML before rendering.
"""

import re
from collections.abc import Iterator
lazy from textwrap import dedent

from msgspec import Struct
lazy import yaml

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import text_problem
from nyl.core.yaml.spans import flow_text
from nyl.project.parsing.template_tags import has_active_tags, has_template_tags, replace_spans
from nyl.project.parsing.values import parse_text
lazy from nyl.core.yaml.spans import join_surrogates

_KEY = re.compile(
    r"""
    (?: "((?:[^"\\]|\\.)*)"                             # "key"
      | '((?:[^']|'')*)'                                # 'key'
      | ([^\s#\-?:,\[\]{}&*!|>'"%@`] [^#:\n]*?)         # key, which cannot start with a YAML indicator
    ) [ \t]* : (?=\s|$) (.*)                            # the colon, and the rest of the line
    """,
    re.VERBOSE,
)
_SCALAR = re.compile(
    r"""
    \s+ (?:[&!]\S*\s+)*                                 # an &anchor or a !tag
    (?: "([^"\\]*)" | '([^']*)'                         # a quoted value
      | ([^\s#&*!|>'"%@`{\[] [^\s]*)                    # or one word, such as Command
    ) [ \t]* (?:\#.*)? $                                # a comment
    """,
    re.VERBOSE,
)
_FLOW_START = re.compile(r"\{(?![%#{])")
"""Matches a `{` that does not open a Jinja tag."""
_SEPARATOR = re.compile(r"^(?:---|\.\.\.)(?=\s|$).*$", re.MULTILINE)
_FLOW_VALUE = r"""["']?%s["']?\s*:\s*["']?([^\s"',}]+)"""
"""With `kind` for `%s`, captures `Command` in `{"kind": "Command"}`."""


class UnitText(Struct, frozen=True):
    """A unit document split into envelope and spec."""

    envelope: str
    """The document with `spec` blanked, preserving line numbers."""
    spec: str | None
    """The spec text including the `spec:` key, or None if it is missing."""
    spec_line: int


def decode(data: bytes, file: str) -> str:
    """Decode UTF-8, dropping the byte-order mark and normalizing newlines. Raises NYL-YAML-INVALID."""
    problem = text_problem(data)
    if problem is not None:
        location = Location(file, problem.line)
        raise NylError(
            Code.YAML_INVALID,
            f"{location}: cannot read the resources in this file: {problem.reason}.",
            f"save {file} as UTF-8",
            location=location,
        )
    return data.decode("utf-8-sig").replace("\r\n", "\n").replace("\r", "\n")


class RawDocument(Struct, frozen=True):
    """One document's unparsed text. `line` is its first line in the file, counted from 1."""

    text: str
    line: int
    index: int
    """The position among the file's non-empty documents, counted from 0."""

    @property
    def is_flow(self) -> bool:
        """Whether the document's root is a flow mapping, such as JSON."""
        return _FLOW_START.match(self._first_content_line()) is not None

    def api_version(self) -> str | None:
        """Return the `apiVersion` without parsing, or None if it is missing."""
        return self._top_level_value("apiVersion")

    def kind(self) -> str | None:
        """Return the `kind` without parsing, or None if it is missing or templated."""
        kind = self._top_level_value("kind")
        return None if kind is None or has_template_tags(kind) else kind

    def first_line(self) -> int:
        """Return the number of the first line that is not blank, a comment or a directive."""
        for offset, line in enumerate(_lines(self.text)):
            if line.strip() and not line.lstrip().startswith(("#", "%")):
                return self.line + offset
        return self.line

    def _top_level_value(self, key: str) -> str | None:
        if self.is_flow:
            match = re.search(_FLOW_VALUE % key, self.text)
            return match.group(1).replace("\\/", "/") if match else None
        return next((_scalar(rest) for name, rest, _ in _unindented_keys(self.text) if name == key), None)

    def _first_content_line(self) -> str:
        """Return the first line that is not blank, a comment or a directive, without its indentation, or ""."""
        for line in _lines(self.text):
            stripped = line.lstrip()
            if stripped and not stripped.startswith(("#", "%")):
                return stripped
        return ""


def split_documents(text: str) -> list[RawDocument]:
    """Split a file into documents, skipping those that contain only comments."""
    documents = []
    start = 0
    line = 1
    index = 0
    for separator in [*_SEPARATOR.finditer(text), None]:
        end = separator.start() if separator else len(text)
        body = text[start:end]
        document = RawDocument(_dedent_root(body), line, index)
        if document._first_content_line():
            documents.append(document)
            index += 1
        if separator is None:
            break
        line += body.count("\n")
        # The rest of a `---` line belongs to the next document, but the rest of a `...` line does not.
        start = separator.start() + len("---")
        if text.startswith("...", separator.start()):
            start = separator.end()
    return documents


def split_unit(document: RawDocument, file: str) -> UnitText:
    """Split a unit document into envelope and spec.

    Raises NYL-YAML-INVALID for a duplicate `spec` and NYL-RESOURCE-INVALID for a template tag in the envelope.
    """
    if document.is_flow:
        return _split_flow(document, file)
    lines = document.text.split("\n")
    keys = [(key, number) for key, _, number in _unindented_keys(document.text)]
    spec_offsets = [number for key, number in keys if key == "spec"]
    if len(spec_offsets) > 1:
        first, second = (document.line + number for number in spec_offsets[:2])
        raise NylError(
            Code.YAML_INVALID,
            f"{file}:{second}: duplicate key `spec` on lines {first} and {second}.",
            "remove one of the keys, or separate the resources with `---`",
            location=Location(file, second),
        )
    if not spec_offsets:
        _reject_template_tags(lines, document, file)
        return UnitText(document.text, None, document.line)
    start = spec_offsets[0]
    end = next((number for _, number in keys if number > start), len(lines))
    envelope = [*lines[:start], *[""] * (end - start), *lines[end:]]
    _reject_template_tags(envelope, document, file)
    spec = "\n".join(lines[start:end])
    header = "\n".join(lines[:start])
    if "&" in header and "*" in spec:  # the spec may have an alias to an anchor in the envelope
        spec = _inline_aliases(spec, header)
    return UnitText("\n".join(envelope), spec, document.line + start)


def _lines(text: str) -> Iterator[str]:
    """Yield lines lazily, since most callers stop early."""
    start = 0
    while (end := text.find("\n", start)) >= 0:
        yield text[start:end]
        start = end + 1
    yield text[start:]


def _scalar(rest: str) -> str | None:
    match = _SCALAR.match(rest)
    return next((group for group in match.groups() if group is not None), None) if match else None


def _unindented_keys(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield the name, remaining text and zero-based line number of each unindented key."""
    for number, line in enumerate(_lines(text)):
        if line[:1] in (" ", "", "#", "-", "{", "\t"):
            continue
        match = _KEY.match(line)
        if match:
            double, single, plain, rest = match.groups()
            yield double or single or plain or "", rest, number


def _dedent_root(text: str) -> str:
    """Unindent a document whose top-level keys are indented, so that `_unindented_keys` finds them."""
    first = next((line for line in _lines(text) if line.strip() and not line.lstrip().startswith("#")), "")
    if not first.startswith(" ") or first.lstrip()[:1] in ("{", "-"):
        return text
    return dedent(text)


def _split_flow(document: RawDocument, file: str) -> UnitText:
    """Split a flow mapping at the offsets that the YAML parser reports for `spec`."""
    text = join_surrogates(document.text)
    root = yaml.compose(text, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    for key, value in root.value if isinstance(root, yaml.MappingNode) else ():
        if key.value == "spec":
            begin = value.start_mark.index
            end = value.end_mark.index
            blanked = "null" + "\n" * text.count("\n", begin, end)
            envelope = text[:begin] + blanked + text[end:]
            _reject_template_tags(envelope.split("\n"), document, file)
            return UnitText(envelope, "spec: " + text[begin:end], document.line + text.count("\n", 0, begin))
    _reject_template_tags(document.text.split("\n"), document, file)
    return UnitText(document.text, None, document.line)


def _reject_template_tags(lines: list[str], document: RawDocument, file: str) -> None:
    for offset, line in enumerate(lines):
        if has_active_tags(line) and not line.lstrip().startswith("#"):
            location = Location(file, document.line + offset)
            raise NylError(
                Code.RESOURCE_INVALID,
                f"{location}: template tags are not allowed outside `spec`: {line.strip()}",
                "use a literal value, or move the template into `spec`",
                location=location,
            )


def _inline_aliases(spec: str, header: str) -> str:
    """Replace `app: *n` with `app: "web"` if `header` has `name: &n web`, because a spec is parsed separately."""

    def resolve(alias: str) -> str:
        if re.search(rf"&{alias[1:]}\s", spec):  # the spec defines this anchor itself
            return alias
        try:  # Let YAML resolve the alias, as the value of a field that follows the header.
            return flow_text(parse_text(f"{header}\nspec: {alias}", "", 1)["spec"])
        except NylError:  # reported with its location when the envelope or spec is parsed
            return alias

    return replace_spans(spec, kind="alias", replace=resolve)
