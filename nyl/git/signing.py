"""Decide whether nyl signs its commits, and recognize a remote that rejects unsigned ones."""

import re
from collections.abc import Callable
from pathlib import Path

from msgspec import Struct

from nyl.git.config import GitConfig

_WORD_WITH_SLASH = re.compile(r"\S*/\S*")
"""A ref or URL in a rejection, such as `nyl/signing/desired`. `demands_signature` ignores the words in it."""
_MENTIONS_SIGNING = re.compile(
    r"\b((un)?sign(ed|ing|atures?)?(?![- ]off)|gpg(sig)?|unverified commits?)\b", re.IGNORECASE
)
"""Matches "commits must be signed", but not "Signed-off-by"."""


class Signing(Struct):
    """Decides whether nyl signs its commits: if nyl.toml requests it, or after the remote has rejected an unsigned one.

    Git's `commit.gpgSign` alone is not enough, because a signer may wait for a passphrase or a hardware key.
    """

    config: Callable[[], GitConfig]
    """Returns the project's Git configuration, even when signing in a mirror."""
    directory: Path
    """The signer's working directory, for relative key paths."""
    is_requested: Callable[[], bool] = lambda: False
    """Returns `git.sign` from nyl.toml."""
    is_required: bool = False
    """Whether the remote rejected an unsigned commit and a signer is configured."""

    def record_rejection(self, rejection: str) -> None:
        """Sign all later commits if the remote demands it and Git is configured to sign."""
        if demands_signature(rejection):
            config = self.config()
            is_enabled = (config.get("commit.gpgSign") or "").lower() in ("true", "yes", "on", "1")
            self.is_required = is_enabled or bool(config.get("user.signingKey")) or self.is_requested()

    def settings(self) -> list[tuple[str, str]]:
        """Return the Git settings that select the signer and its key."""
        names = ("gpg.", "user.signingkey")
        return [(setting.name, setting.value) for setting in self.config().settings if setting.name.startswith(names)]


def demands_signature(rejection: str) -> bool:
    """Return whether a remote's rejection is about signatures. Git has no status code for this."""
    return _MENTIONS_SIGNING.search(_WORD_WITH_SLASH.sub("", rejection)) is not None
