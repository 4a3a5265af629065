"""Format untrusted text so that Markdown and HTML display it literally.

Outside code, GitHub also interprets @mentions, #1, GH-1, commit ids, URLs, email addresses and :emoji:. That list may
grow, so everything except plain English words is formatted as code. For example, `prose` turns the first line into the
second:

    see @alice and main.tf, then retry
    see `@alice` and `main.tf`, then retry

Use `code` for a name, `prose` for a sentence, and `fence` for a tool's output.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from html import escape
from typing import NamedTuple

from nyl.core.text import without_colours, without_moves
from nyl.report.terminal import one_line

_INVISIBLE = re.compile(
    "[\u00ad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b\u2060-\u206f\u3164\uffa0\ufff0-\ufffb"
    "\U000e0000-\U000e0fff]"
)
"""Characters that display as nothing or as a blank, such as the soft hyphen and the zero-width space."""
_SIMPLE_LINES = re.compile(r"[\n\x20-\x5f\x61-\x7d]*")
"""Lines of printable ASCII without backticks or tildes, which need no escaping in a fenced block."""
_SIMPLE_NAME = re.compile(r"[\w./=:-]+", re.ASCII)
_BACKTICKS = re.compile(r"`+")
_TILDES = re.compile(r"~+")
_ENGLISH = r"\(?[A-Za-z]+(?:'[a-z]+|(?<=s)')?\)?|\(?[a-z]+(?:-[a-z]+)+\)?"
"""An English word, such as `plan`, `(see`, `unit's` or `read-only`."""
_PLAIN_WORD = re.compile(rf"{_ENGLISH}|\d{{1,6}}")
_PLAIN_SENTENCE = re.compile(rf"(?:(?:(?:{_ENGLISH})[,;:.!?]?|\d{{1,6}}[,;:!?]?)(?: |$))*")
"""A whole sentence of English words and short numbers, such as `2 files changed, so it runs.`"""
_COMMIT = re.compile(r"(?<![A-Za-z])[A-Fa-f]{7,}(?![A-Za-z])")
"""A word that could also be a commit ID, such as `defaced`."""
_FINAL_PUNCTUATION = re.compile(r"[,;:.!?]$")
_OPENS_PARENTHESIS = re.compile(r"\([^()]+")
_CLOSES_PARENTHESIS = re.compile(r"[^()]+\)")
# The groups are `(` if it starts the word and otherwise '', the text, and the punctuation after it.
_QUOTED = re.compile(r"((?<!\S)\(|)(?<![`\w])`([^`]+)`(\)?[,;:.!?]?)(?![`\w])")
"""Text in backticks that touches no word or other backtick: "(`db`)," matches, and "my`db`s" does not."""
_URL = re.compile(r"https?://[A-Za-z0-9][A-Za-z0-9._~:/?#\[\]@!$&'*+,;=%-]*")
_TAB_WIDTH = 4


class _Token(NamedTuple):
    """A word or code span with its surrounding punctuation."""

    text: str
    ending: str
    is_plain: bool
    opening: str = ""

    @property
    def markdown(self) -> str:
        """The token as it appears in prose."""
        if self.is_plain:
            return self.text + self.ending
        return self.opening + code(self.text) + self.ending


def code(text: str) -> str:
    """Return a single-line code span, or '' for empty text."""
    if _SIMPLE_NAME.fullmatch(text):
        return f"`{text}`"
    shown = _one_visible_line(text)
    if not shown:
        return ""
    # Backslashes do not escape inside a code span, so the delimiter must be longer than any backticks in the text.
    fence = "`" * (_longest_match(_BACKTICKS, shown) + 1)
    pad = " " if _needs_padding(shown) else ""
    return f"{fence}{pad}{shown}{pad}{fence}"


@lru_cache(maxsize=1024)  # many units share a reason or kind
def prose(text: str) -> str:
    """Format text as one line, with code spans for backticked text and anything other than plain words."""
    if _PLAIN_SENTENCE.fullmatch(text) and not _COMMIT.search(text):
        return text
    tokens = _tokens(" ".join(without_colours(without_moves(text)).split()))
    return " ".join(token.markdown for token in tokens)


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table of single-line Markdown cells."""
    rule = ["---"] * len(headings)
    return "\n".join(map(_table_row, (headings, rule, *rows)))


def linked(markdown: str, url: str) -> str:
    """Link Markdown to an HTTP(S) URL. Return it unchanged for any other URL."""
    if not _URL.fullmatch(url):
        return markdown
    return f"[{markdown}](<{url}>)"


def html_code(text: str) -> str:
    """Return a `<code>` element, for contexts without Markdown such as `<summary>`."""
    if _SIMPLE_NAME.fullmatch(text):
        return f"<code>{text}</code>"
    return f"<code>{escape(_one_visible_line(text))}</code>"


def fence(text: str, language: str = "text") -> str:
    """Return a fenced code block without colors or overwritten lines."""
    if _SIMPLE_LINES.fullmatch(text):
        return "\n".join([f"```{language}", text.strip("\n"), "```"])
    body = "\n".join(_visible(line) for line in plain_lines(text)).strip("\n")
    backticks = _longest_match(_BACKTICKS, body)
    tildes = _longest_match(_TILDES, body)
    # A line of the body could close a fence that is not longer than it. Use the character that needs the shorter fence.
    character = "`" if backticks <= tildes else "~"
    mark = character * max(min(backticks, tildes) + 1, 3)
    return f"{mark}{language}\n{body}\n{mark}"


def plain_lines(text: str) -> list[str]:
    """Split text into lines, removing colors, cursor movements and text overwritten by carriage returns."""
    bare = without_colours(without_moves(text)).replace("\r\n", "\n")
    return [_after_last_carriage_return(line).expandtabs(_TAB_WIDTH) for line in bare.split("\n")]


def clipped(text: str, most: int) -> str:
    """Truncate text to `most` characters with an ellipsis."""
    if len(text) <= most:
        return text
    return f"{text[: most - 1]}…"


def _table_row(cells: Sequence[str]) -> str:
    # GitHub removes this backslash in tables, even inside code spans.
    escaped = [cell.replace("|", r"\|") for cell in cells]
    return f"| {' | '.join(escaped)} |"


def _one_visible_line(text: str) -> str:
    return _visible(without_colours(without_moves(text)).expandtabs(_TAB_WIDTH))


def _visible(line: str) -> str:
    """Escape control, bidirectional and invisible characters."""
    shown = one_line(line)
    if shown.isascii():
        return shown
    return _INVISIBLE.sub(lambda match: _unicode_escape(match.group()), shown)


def _unicode_escape(char: str) -> str:
    if ord(char) < 0x10000:
        return f"\\u{ord(char):04x}"
    return f"\\U{ord(char):08x}"


def _longest_match(pattern: re.Pattern[str], text: str) -> int:
    return max(map(len, pattern.findall(text)), default=0)


def _needs_padding(text: str) -> bool:
    # A backtick at either end would join the delimiter. Markdown strips one space from each end if both have one.
    if text.startswith("`") or text.endswith("`"):
        return True
    return text.startswith(" ") and text.endswith(" ") and bool(text.strip(" "))


def _tokens(text: str) -> list[_Token]:
    if "`" not in text:
        return _word_tokens(text)
    tokens: list[_Token] = []
    end = 0
    for quoted in _QUOTED.finditer(text):
        tokens += _word_tokens(text[end : quoted.start()])
        opening, content, ending = quoted.groups()
        tokens.append(_Token(content, ending, is_plain=False, opening=opening))
        end = quoted.end()
    return tokens + _word_tokens(text[end:])


def _word_tokens(text: str) -> list[_Token]:
    """Return a token per word. Adjacent words that need a code span, as in `--unit=db -e`, share a token."""
    tokens: list[_Token] = []
    for word in text.split():
        token = _word_token(word)
        if tokens and _share_code_span(tokens[-1], token):
            tokens[-1] = tokens[-1]._replace(text=f"{tokens[-1].text} {token.text}", ending=token.ending)
        else:
            tokens.append(token)
    return tokens


def _share_code_span(first: _Token, second: _Token) -> bool:
    if first.is_plain or second.is_plain:
        return False
    return not first.ending and not second.opening


@lru_cache(maxsize=4096)
def _word_token(word: str) -> _Token:
    text = _FINAL_PUNCTUATION.sub("", word) or word
    ending = word[len(text) :]
    # At the start of a line, `1.` would begin a numbered list.
    begins_list = text.isdigit() and ending == "."
    is_word = bool(_PLAIN_WORD.fullmatch(text)) and not _COMMIT.fullmatch(text)
    if is_word and not begins_list:
        return _Token(text, ending, is_plain=True)
    # The parentheses of `(main.tf line 13)` belong to the sentence.
    if _OPENS_PARENTHESIS.fullmatch(text):
        return _Token(text[1:], ending, is_plain=False, opening="(")
    if _CLOSES_PARENTHESIS.fullmatch(text):
        return _Token(text[:-1], f"){ending}", is_plain=False)
    return _Token(text, ending, is_plain=False)


def _after_last_carriage_return(line: str) -> str:
    if "\r" not in line:
        return line
    return next((segment for segment in reversed(line.split("\r")) if segment), "")
