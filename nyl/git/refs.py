"""Validate ref names and repository URLs for Git, and parse the refs that Git passes to a pre-push hook."""

import os
import re
from urllib.parse import urlsplit

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError

_BAD_IN_REF = re.compile(r"[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|//|/\.|\.lock(?:/|$)|^[./]|[./]$")
_CREDENTIALS = re.compile(r"\b([a-z][a-z0-9+.-]*://)[^/@\s]+@", re.IGNORECASE)
# The start of an scp-style URL, such as `git@example.com:` in `git@example.com:team/app.git`.
_SCP_HOST = re.compile(r"(?:[A-Za-z0-9._-]+@)?\[?[A-Za-z0-9.:_-]+\]?:(?!:)")
_SCHEMES = frozenset({"https", "http", "ssh", "git", "file"})

_OID = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class PushedRef(Struct, frozen=True):
    """A remote ref that a push would update."""

    ref: str
    """The full name on the remote."""
    new: str | None
    """The new object ID, or None for a deletion."""
    old: str | None
    """The current object ID, which may be missing locally, or None for a new ref."""


def full_ref(name: str) -> str:
    """Expand a branch name to a full ref, unless it starts with `refs/`. Raises NYL-URL-REFUSED."""
    return check_ref_name(name if name.startswith("refs/") else f"refs/heads/{name}")


def check_ref_name(name: str) -> str:
    """Return the name if it is a valid ref and a safe argument. Raises NYL-URL-REFUSED."""
    if not name or name.startswith("-") or name == "@" or _BAD_IN_REF.search(name):
        raise NylError(
            Code.URL_REFUSED,
            f"{name!r} is not a valid ref name.",
            "use a branch such as `main`, or a full ref such as `refs/tags/v1`",
        )
    return name


def check_url(url: str) -> str:
    """Return the URL if it uses https, http, ssh, git or file, or is `host:path` or a local path.

    Raises NYL-URL-REFUSED for credentials, options, remote helpers and control characters.
    """
    reason = _url_problem(url)
    if reason:
        raise NylError(
            Code.URL_REFUSED,
            f"The repository URL {without_credentials(url)!r} is not allowed: {reason}.",
            "use a plain URL and provide credentials through a Git credential helper, SSH or http.extraHeader",
        )
    return url


def without_credentials(text: str) -> str:
    """Remove user names and passwords from every URL in the text."""
    return _CREDENTIALS.sub(r"\1", text)


def is_local(url: str) -> bool:
    """Check whether a URL refers to a local directory."""
    if "://" in url:
        return url.startswith("file://")
    return url.startswith(("/", ".")) or not _SCP_HOST.match(url)


def parse_push(lines: bytes) -> tuple[PushedRef, ...]:
    """Parse lines of `<local ref> <local id> <remote ref> <remote id>`. Raises NYL-PUSH-INPUT.

    The local ref may contain spaces, as in `HEAD@{2 days ago}`.
    """
    return tuple(_parse(line) for line in os.fsdecode(lines).split("\n") if line.strip())


def _url_problem(url: str) -> str | None:
    if not url or url.startswith("-"):
        return "it is empty or looks like an option"
    if any(ord(character) < 32 or ord(character) == 127 for character in url):
        return "it contains control characters"
    if "://" not in url:
        helper = re.match(r"[A-Za-z0-9+.-]+::", url)
        return "it uses a remote helper" if helper else None
    scheme = url.partition("://")[0].lower()
    if scheme not in _SCHEMES:
        return f"{scheme} is not a supported scheme"
    try:
        parts = urlsplit(url)
    except ValueError as error:
        return str(error)
    if parts.password is not None or (parts.username is not None and scheme in ("http", "https")):
        return "it contains credentials"
    if (parts.hostname or "").startswith("-"):
        return "its host looks like an option"
    return None


def _parse(line: str) -> PushedRef:
    fields = line.rsplit(" ", 3)
    if len(fields) != 4 or not fields[2].startswith("refs/") or not all(map(_OID.fullmatch, fields[1::2])):
        raise NylError(
            Code.PUSH_INPUT,
            f"Cannot check the push: the pre-push hook received the invalid input line {line!r}.",
            'call `nyl hooks pre-push "$@"` with Git\'s standard input; `git push --no-verify` skips the check',
        )
    return PushedRef(fields[2], _object(fields[1]), _object(fields[3]))


def _object(oid: str) -> str | None:
    return oid if oid.strip("0") else None
