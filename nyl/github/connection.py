"""Let a PyGithub client trust the system's certificate authorities. It accepts neither a session nor a TLS context."""

from typing import Any

from github import Github
from github.Requester import HTTPSRequestsConnectionClass

from nyl.core.tls import SystemTrustAdapter


class _Connection(HTTPSRequestsConnectionClass):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.session.mount("https://", SystemTrustAdapter())


def use_system_trust(client: Github) -> None:
    """Replace the client's connection class, before its first request."""
    if client.requester.scheme == "https":
        # The public `injectConnectionClasses` would change every client, and reconnect for each request.
        vars(client.requester)["_Requester__connectionClass"] = _Connection
