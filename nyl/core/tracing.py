"""Write the trace of `nyl --verbose`: the command lines of Git and tools, and all errors, even handled ones.

    helm pull --password '***' 'https://***@example.com/chart'

The CLI calls `enable_trace`. After that, `trace_command` and `trace_error` each write one entry. They mask the secrets
that nyl knows, and values that look like credentials. The trace never lists environment variables or stdin.

Every command imports this module, so masking is imported on demand.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
lazy import shlex

lazy from nyl.core.masking import MASK, Masker, combined_masker
lazy from nyl.core.secret_forms import secret_texts

_SENSITIVE_WORD = (
    r"(?:passw(?:or)?d|passphrase|secret|token|creds|credentials?|authorization|extraheader"
    r"|(?:api|access|private)[-_]?key)"
)
_SENSITIVE_ASSIGNMENT = rf"""{_SENSITIVE_WORD}[\w-]*["']?\s*[=:]"""  # `password=` or `token_id":`
_SENSITIVE_OPTION = rf"-[\w-]*{_SENSITIVE_WORD}"  # `--client-secret`
# A quoted string or one word, with any HTTP authentication scheme before it: `"a b"` or `Bearer abc`.
_VALUE = r"""(?:authorization: *)?(?:(?:basic|bearer|token) +)?(?:"(?:[^"\\]|\\.)*"|'[^']*'|\S+)"""

_write: Callable[[str], None] | None = None
_secrets: set[str] = set()
_traces_errors = ContextVar("traces_errors", default=True)


class TracedError(Exception):
    """An error that adds itself to the trace when it is created, so it appears there even if nyl catches it.

    With a `label`, such as an error code, the error's text is `label: message`.
    """

    def __init__(self, message: str = "", label: str = "") -> None:
        super().__init__(f"{label}: {message}" if label else message)
        trace_error(message, label)


def enable_trace(write: Callable[[str], None]) -> None:
    """Pass each entry to `write`, without a final newline. It may be called from any thread."""
    global _write
    _write = write


def disable_trace() -> None:
    """Stop tracing."""
    global _write
    _write = None
    _secrets.clear()


def is_tracing() -> bool:
    """Return whether the trace is enabled."""
    return _write is not None


def hide_values(values: Iterable[str]) -> None:
    """Mask these secrets in the rest of the trace."""
    if is_tracing():
        _secrets.update(secret_texts(values))


def hide_credentials(variables: Mapping[str, str]) -> None:
    """Mask the values of the variables with credential-like names in the rest of the trace."""
    _secrets.update([value for name, value in variables.items() if re.search(f"(?i){_SENSITIVE_WORD}$", name)])


@contextmanager
def untraced_errors() -> Iterator[None]:
    """Omit this thread's errors from the trace within the block."""
    token = _traces_errors.set(False)
    try:
        yield
    finally:
        _traces_errors.reset(token)


def trace_command(argv: Sequence[str], variables: Mapping[str, str]) -> None:
    """Trace a command, masking known secrets, URL credentials and values with credential-like names."""
    write = _write
    if write is None:
        return

    # Keep these credentials masked in later entries too, because an error from the command may quote them.
    hide_credentials(variables)
    masker = _masker()
    words = []
    # Mask before quoting, which would change how a secret is spelt.
    for previous, argument in zip(("", *argv), map(str, argv), strict=False):
        follows_sensitive_option = re.fullmatch(f"(?i){_SENSITIVE_OPTION}", str(previous))
        word = MASK if follows_sensitive_option else _masked(argument, masker)
        # In `password=a b`, the whole rest of the argument is the value.
        word = re.sub(f"(?is)({_SENSITIVE_ASSIGNMENT}).+", rf"\1{MASK}", word)
        words.append(shlex.quote(word) if word.isprintable() else repr(word))
    write(" ".join(words))


def trace_error(message: str, label: str = "") -> None:
    """Trace an error, masking its message like a command."""
    write = _write
    if write is None or not _traces_errors.get():
        return
    text = _masked(message, _masker())
    # Mask only the value after `password=` or `--password `, because the message continues after it. "secrets: " is
    # exempt, since it is prose in messages such as "Cannot read secrets: a.yaml".
    before_value = rf"(?!secrets: )({_SENSITIVE_ASSIGNMENT} *|(?<![\w-]){_SENSITIVE_OPTION} +)"
    text = re.sub(f"(?i){before_value}{_VALUE}", rf"\1{MASK}", text)
    write(f"error {label}: {text}" if label else f"error: {text}")


def _masker() -> Masker:
    masker = combined_masker()
    masker.add(*_secrets)
    return masker


def _masked(text: str, masker: Masker) -> str:
    """Mask the known secrets, and each URL's user and query, as in `https://***@example.com/chart?***`."""
    text = re.sub(r"(?<=://)[^/\s]+@", f"{MASK}@", masker.mask(text))
    return re.sub(r"(://[^\s?]+\?)\S+", rf"\1{MASK}", text)
