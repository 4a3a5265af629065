"""Find the parts of a step in which a name can select a resource, as opposed to those that only mention it.

| Statement | Can `$NAME` select a resource? |
| --- | --- |
| `dropdb shop-$NAME`, or `psql -c "DROP DATABASE $NAME"` | yes |
| `echo $NAME > id; dropdb $(cat id)` | yes, because another statement uses the file |
| `echo $NAME`, `log $NAME`, or `print(os.environ["NAME"])` | no, it is a message |
| `[ "$NAME" = prod ]`, or `: "${NAME:?}"` | no, it is a check |
| `curl -d "removed $NAME" "$HOOK"` | no, it is in a sentence |

This is a guess from the text, in any language. In doubt it answers no, because the user can then add `claims`.
"""

import re
from collections.abc import Iterable, Sequence

from nyl.units.commands.script_text import copied_variable

_EXPANSION = r"\$\([^()\n]*\)|\$\{[^{}\n]*\}"
_STRING = re.compile(rf""""(?>(?:\\.|{_EXPANSION}|[^"\n])*)"|'[^'\n]*'""")
_WORD = re.compile(rf"(?:\\.|{_STRING.pattern}|\S)+")
_COMMENT = r"(?<!\S)(?:#|// ).*"
_STATEMENT = re.compile(rf"{_COMMENT}|((?:(?!{_COMMENT}|&&|\|\|)(?:\\[\s\S]|{_STRING.pattern}|[^;\n]))+)")
_STATEMENT_START = r"^(?:[\s@!{(-]|(?:if|elif|then|else|do)\s|[\w*][\w*|-]*(?:\(\)|\)))*"

_MESSAGE = re.compile(
    rf"""
      {_STATEMENT_START} (?:log\w*|debug|info|warn\w*|error|die) \s (?!\s*[:?]?=)  # a shell function
    | (?<!\$\() (?<![`\w-]) (?:echo|printf) \s                                  # but not `$(echo ...)`
    | \b (?:print|echo|puts|log|debug|info|warn|warning|error|std(?:out|err)\.write) \(
    """,
    re.VERBOSE,
)
_PIPE_TO_PROGRAM = re.compile(r"\|(?!\s*(?:tee|logger|grep)\b)")
_FILTER = re.compile(r"\|\s*(grep\b.*)")
_REDIRECTION = re.compile(r">\s*([^\s>&]+)")
_CHECK = re.compile(
    rf"""
      {_STATEMENT_START} (?:\[\[?|test|assert|ifn?eq|ifn?def) \s .*
    | {_STATEMENT_START} : \s [^=]* $      # but not `: "${{DB:=shop-$NAME}}"`, which assigns
    | \b case \s+ \S+ \s+ in \b
    | ^\s* (?:el)?if \s .* :(?=\s|$)       # Python
    | ^\s* if \s* \( .*? \) (?=\s|$)       # JavaScript
    | ^.* \]\] \s* $                       # the rest of `[[ ... || ... ]]`
    """,
    re.VERBOSE,
)
_SENTENCE = re.compile(r"""[\w}][:,]?[ ]+['"]*[\w${%]|\b(?:text|message)[\\"']*[:=]""")
_CODE = re.compile(r"\b(?:create|drop) (?:database|schema|table|user|role)\b|\s--?[a-z]", re.IGNORECASE)
"""SQL, or a command line with an option."""
_RUNS_STRING = re.compile(
    r"""\s-c\s+""|\b(?:ssh|eval|psql|mysql)\s|\|\s*(?:\w*sh|psql|mysql)\b|\b(?:system|run|exec\w*|subprocess\.\w+)\("""
)


def selecting_text(scripts: Iterable[str]) -> str:
    """Return the scripts of one step without their comments, messages, checks and sentences."""
    statements = _statements(scripts)
    actions = [_action_of(statement) for statement in statements if not _is_message(statement)]
    # In `echo "$db" | grep "$NAME"`, the pattern chooses among resources.
    actions += [pattern for each in statements if _is_message(each) for pattern in _FILTER.findall(each)]
    stored = [_without_sentences(each) for each in statements if _is_message(each) and _is_read(each, actions)]
    return "\n".join(action for action in (*actions, *stored) if not _is_logged_copy(action, statements, actions))


def written_files(scripts: Iterable[str]) -> list[str]:
    """Return the files to which the scripts redirect output, such as `db/$NAME` for `echo 1 > db/$NAME`."""
    return [file.strip("\"'") for statement in _statements(scripts) for file in _REDIRECTION.findall(statement)]


def _statements(scripts: Iterable[str]) -> list[str]:
    return [statement for script in scripts for statement in _STATEMENT.findall(script) if statement]


def _is_message(statement: str) -> bool:
    code = _STRING.sub('""', statement)
    return bool(_MESSAGE.search(code)) and not _PIPE_TO_PROGRAM.search(code)


def _action_of(statement: str) -> str:
    return _without_sentences(_CHECK.sub("", statement))


def _is_read(message: str, actions: Sequence[str]) -> bool:
    """Return whether a message goes to a file that an action uses for more than its own output."""
    files = written_files([message])
    return any(_has_word(_REDIRECTION.sub("", action), file) for file in files for action in actions)


def _is_logged_copy(action: str, statements: Sequence[str], actions: Sequence[str]) -> bool:
    """Return whether an action is like `stage=$NYL_ENVIRONMENT`, and only messages and checks use `stage`."""
    variable = copied_variable(action)
    if variable is None:
        return False
    # A copy without any visible use may be imported by another file.
    is_mentioned = sum(_has_word(statement, variable) for statement in statements) > 1
    is_used = any(_has_word(other, variable) for other in actions if copied_variable(other) != variable)
    return is_mentioned and not is_used


def _has_word(text: str, word: str) -> bool:
    return re.search(rf"(?<!\w){re.escape(word)}(?!\w)", text) is not None


def _without_sentences(statement: str) -> str:
    runs_strings = bool(_RUNS_STRING.search(_STRING.sub('""', statement)))
    return _WORD.sub(lambda word: _selecting_part(word[0], runs_strings=runs_strings), statement)


def _selecting_part(word: str, *, runs_strings: bool) -> str:
    """Return what can select a resource in one shell word, such as `"Removing $NAME"` or `"dropdb -f $NAME"`."""
    if not _SENTENCE.search(re.sub(_EXPANSION, "x", word)):
        return word
    if runs_strings or _CODE.search(word):
        return _STRING.sub(lambda string: f" {selecting_text([string[0][1:-1]])} ", word)
    return ""
