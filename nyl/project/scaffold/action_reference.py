"""Find the `uses` value with which workflows run the installed release of nyl's Action from GitHub.

| nyl was installed from | `installed_action` |
| --- | --- |
| `git+https://github.com/acme/nyl@v0.12.0` | `acme/nyl@COMMIT` |
| `https://github.com/acme/nyl/archive/refs/tags/v0.12.0.zip` | `acme/nyl@v0.12.0` |
| Anywhere else | None |
"""

import json
import re
from collections.abc import Mapping
from importlib.metadata import PackageNotFoundError, distribution

from nyl.git.config import comparable_url
from nyl.project.scaffold.generated_files import WORKFLOWS, pins

_ACTION_REFERENCE = re.compile(r"\w[\w-]*(/(?!\.+[/@])[\w.-]+)+@\w[\w./+-]*", re.ASCII)
"""Matches `acme/nyl@v1` and `acme/tools/nyl@main`, but not a path segment such as `..`."""
_REPOSITORY = r"(?:www\.)?github\.com/(?P<repository>[^/]+/[^/]+)"
_CLONE = re.compile(_REPOSITORY + r"@(?P<ref>[0-9a-f]+)")  # github.com/acme/nyl@1a2b3c
_ARCHIVE = re.compile(_REPOSITORY + r"/archive/(?:refs/(?:tags|heads)/)?(?P<ref>.+)\.(?:zip|tar\.gz)")
_RELEASE_TAG = re.compile(r"(?:refs/tags/)?(v\d+\.\d+\.\d+)", re.ASCII)


def installed_action() -> str | None:
    """Return the action in the github.com repository that nyl was installed from; None for any other origin."""
    return action_from_direct_url(_direct_url())


def action_from_direct_url(text: str) -> str | None:
    """Derive the action from a `direct_url.json` (PEP 610). A Git installation is pinned to its commit."""
    try:
        origin = json.loads(text)
        url = comparable_url(origin["url"])
        vcs = origin.get("vcs_info")
        match = _CLONE.fullmatch(f"{url}@{vcs['commit_id']}") if vcs else _ARCHIVE.fullmatch(url)
    except ValueError, KeyError, TypeError:
        return None
    if match is None:
        return None
    path = f"{match['repository']}/{origin.get('subdirectory') or ''}".rstrip("/")
    reference = f"{path}@{match['ref']}"
    return reference if is_action_reference(reference) else None


def is_action_reference(text: str) -> bool:
    """Return whether a string has the form `OWNER/REPO[/PATH]@REF`."""
    return _ACTION_REFERENCE.fullmatch(text) is not None


def is_installed_tag(action: str | None) -> bool:
    """Return whether `action` is `OWNER/nyl@TAG` with the release tag that nyl was installed from.

    `gh actions-lock` rewrites `nyl@COMMIT` to `nyl@TAG`, and lists that text in the file `actions.lock`. Callers keep
    such a value when they regenerate a workflow, because GitHub would not find `nyl@COMMIT` in that file.
    """
    installed, tag = installed_action(), _installed_tag()
    if installed is None or tag is None:
        return False
    name, _, _commit = installed.partition("@")
    return action == f"{name}@{tag}"


def with_version_comment(action: str, existing: Mapping[str, bytes]) -> str:
    """Return a `uses` value such as `OWNER/nyl@COMMIT # v0.12.0`. Renovate skips a commit without that comment.

    The comment is the one that the `existing` workflows have for this commit, or else the tag that nyl was installed
    from. nyl's `__version__` is not used, because a fork or an unreleased commit has the same one.
    """
    name, _, reference = action.encode().partition(b"@")
    for path in WORKFLOWS:
        pins_by_action = pins(existing.get(path, b""))
        pin = pins_by_action.get(name, b"")  # the text after `@`, such as `COMMIT # v0.12.0`
        if re.fullmatch(re.escape(reference) + rb"\s+#.*", pin):
            return (name + b"@" + pin).decode(errors="replace")
    if action == installed_action() and (tag := _installed_tag()):
        return f"{action} # {tag}"
    return action


def _installed_tag() -> str | None:
    try:
        match = _RELEASE_TAG.fullmatch(json.loads(_direct_url())["vcs_info"]["requested_revision"])
    except ValueError, KeyError, TypeError:
        return None
    return match[1] if match else None


def _direct_url() -> str:
    try:
        return distribution("nyl").read_text("direct_url.json") or ""
    except PackageNotFoundError:
        return ""
