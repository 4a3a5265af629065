"""Parse Git's effective configuration, and normalise repository URLs so that they can be compared."""

import posixpath
import re
from collections.abc import Iterator
from urllib.parse import quote, unquote, urlsplit

from msgspec import Struct

from nyl.git.refs import without_credentials

_TRANSPORT_SETTING = re.compile(r"(?:http|credential|url|ssh|protocol)\.|core\.(?:sshcommand|askpass|gitproxy)$")
_LOCAL_SCOPES = ("local", "worktree")
_INVALID_IN_IDENTITY = re.compile(r"[<>\n\x00]")
_IDENTITY = re.compile(r"\s*([^<>\n\x00]*[^<>\s\x00])\s*<([^<>\s\x00]+)>\s*")

# Git's scp-like syntax, such as `git@example.com:org/repo.git`. The groups are the host and the path.
_SCP = re.compile(r"(?:[^@/]+@)?(\[[^]]+\]|[^:/\[]+):(?!//)(.*)", re.DOTALL)
# The `:secret` in `ssh://user:secret@example.com/repo`.
_PASSWORD = re.compile(r"(?<=[^/@]):[^/@]*(?=@)")
_DEFAULT_PORTS = {"https": 443, "http": 80, "ssh": 22, "git": 9418}
_UNQUOTED = "/~@:!$&'()*+,;="


class Identity(Struct, frozen=True):
    """A commit author or committer."""

    name: str
    email: str

    def __str__(self) -> str:
        return f"{self.name} <{self.email}>"

    @classmethod
    def parse(cls, text: str) -> Identity:
        """Parse `Name <email>`. Raises ValueError."""
        match = _IDENTITY.fullmatch(text)
        if match is None:
            raise ValueError(f"{text!r} is not of the form 'Name <email>'")
        return cls(match[1], match[2])


class Setting(Struct, frozen=True):
    """One entry: its scope (`system`, `global`, `local`, `worktree` or `command`), its name and its value."""

    scope: str
    name: str
    value: str


class GitConfig(Struct, frozen=True):
    """All configuration entries. Later entries take precedence."""

    settings: tuple[Setting, ...]

    def get(self, name: str) -> str | None:
        """Return the effective value, or None. Section and variable names are case-insensitive."""
        wanted = _canonical_name(name)
        return next((setting.value for setting in reversed(self.settings) if setting.name == wanted), None)

    def by_subsection(self, section: str, variable: str) -> dict[str, str]:
        """Return the values of `section.*.variable` by subsection, such as the URL of each remote."""
        pattern = re.compile(rf"{section}\.(.+)\.{variable}")
        return {found[1]: setting.value for setting in self.settings if (found := pattern.fullmatch(setting.name))}

    def identity(self) -> Identity | None:
        """Return the configured author, or None when name or e-mail is unset or empty."""
        name = self.get("author.name") or self.get("user.name")
        email = self.get("author.email") or self.get("user.email")
        cleaned = [_INVALID_IN_IDENTITY.sub("", _readable(part)).strip() for part in (name or "", email or "")]
        return Identity(cleaned[0], cleaned[1]) if all(cleaned) else None

    def rewrite(self, url: str) -> str:
        """Return the URL that Git fetches from, after the longest matching `url.*.insteadOf`."""
        rules = [
            (setting.value, found[1])
            for setting in self.settings
            if (found := re.fullmatch(r"url\.(.+)\.insteadof", setting.name)) and url.startswith(setting.value)
        ]
        prefix, base = max(rules, key=lambda rule: len(rule[0]), default=("", ""))
        return base + url.removeprefix(prefix)

    def transport(self) -> Iterator[tuple[str, str]]:
        """Yield the repository-level settings for transports and credentials."""
        for setting in self.settings:
            if setting.scope in _LOCAL_SCOPES and _TRANSPORT_SETTING.match(setting.name):
                yield setting.name, setting.value


def parse_config(listing: bytes) -> GitConfig:
    """Parse the output of `git config --list -z --show-scope`."""
    fields = listing.decode(errors="surrogateescape").split("\0")
    settings = []
    for scope, entry in zip(fields[::2], fields[1::2], strict=False):
        name, separator, value = entry.partition("\n")
        settings.append(Setting(scope, name, value if separator else "true"))  # A name without `=` means true.
    return GitConfig(tuple(settings))


def shared_url(url: str) -> str:
    """Return a credential-free URL that is the same in every clone, for use in published files.

    `git@example.com:org/repo` and `https://user@example.com/org/repo` both become `https://example.com/org/repo.git`.
    URLs with a custom port or no HTTPS equivalent keep their form.
    """
    scheme, separator, rest = url.partition("://")
    if not separator:
        if not url.startswith(("/", ".")) and _SCP.fullmatch(url):
            return _as_https(url)
        return posixpath.normpath(url) if url.startswith("/") else url
    if scheme.lower() == "file":
        return posixpath.normpath(unquote(rest))
    if scheme.lower() in ("https", "ssh") and urlsplit(url).port in (None, _DEFAULT_PORTS[scheme.lower()]):
        return _as_https(url)
    # An SSH URL keeps its user, such as `git@`, and loses only the password.
    return _PASSWORD.sub("", url) if scheme.lower() == "ssh" else without_credentials(url)


def comparable_url(url: str) -> str:
    """Return a comparison key that ignores scheme, user, default port, host case, a trailing slash and `.git`.

    For example, `git@Example.com:org/repo.git` becomes `example.com/org/repo`.
    """
    if "://" in url:
        scheme, _, rest = url.partition("://")
        if scheme.lower() == "file":
            return _comparable_path(unquote(rest))
        return _comparable_remote(url, scheme.lower())
    match = _SCP.fullmatch(url) if not url.startswith(("/", ".")) else None
    if match is None:
        return _comparable_path(url)
    host, path = match.groups()
    return f"{host.lower()}/{_comparable_path(path).lstrip('/')}"


def is_other_repository(url: str, other: str) -> bool:
    """Check whether two URLs certainly differ. A relative path cannot be compared with an absolute URL."""
    return is_relative(url) == is_relative(other) and comparable_url(url) != comparable_url(other)


def is_relative(url: str) -> bool:
    """Check whether a URL is a relative path."""
    if "://" in url or url.startswith("/"):
        return False
    return url.startswith(".") or not _SCP.fullmatch(url)


def _canonical_name(name: str) -> str:
    """Lowercase a name as Git lists it: `Remote.Origin.URL` becomes `remote.Origin.url`."""
    section, _, rest = name.partition(".")
    subsection, dot, variable = rest.rpartition(".")
    return f"{section.lower()}.{subsection}{dot}{variable.lower()}"


def _readable(value: str) -> str:
    """Replace invalid UTF-8 so that the value can be stored in documents and commits."""
    return value.encode(errors="surrogateescape").decode(errors="replace")


def _as_https(url: str) -> str:
    host, _, path = comparable_url(url).partition("/")
    # Azure DevOps serves repositories at `_git/<name>` and treats `.git` as part of the name.
    suffix = "" if "/_git/" in f"/{path}" else ".git"
    return f"https://{host}/{quote(path, safe=_UNQUOTED)}{suffix}"


def _comparable_path(path: str) -> str:
    normal = posixpath.normpath(path) if path else path
    if normal.startswith("//"):
        normal = normal[1:]
    return normal.removesuffix("/.git").removesuffix(".git")


def _comparable_remote(url: str, scheme: str) -> str:
    parts = urlsplit(url)
    port = f":{parts.port}" if parts.port not in (None, _DEFAULT_PORTS.get(scheme)) else ""
    host = (parts.hostname or "").lower()
    if ":" in host:  # an IPv6 address
        host = f"[{host}]"
    path = _comparable_path(unquote(parts.path)).lstrip("/")
    return f"{host}{port}/{path}"
