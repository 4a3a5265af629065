"""Verify HTTPS servers as pip does. This module loads requests, so import it only where a request is made."""

import ssl
from pathlib import Path
from typing import Any
from weakref import WeakSet

from requests.adapters import HTTPAdapter
from requests.exceptions import SSLError
from requests.utils import DEFAULT_CA_BUNDLE_PATH
from urllib3.util import Retry
lazy import truststore


class UnreadableBundle(SSLError):
    """A bundle of certificate authorities is missing or invalid. The message is a clause for another message."""


class SystemTrustAdapter(HTTPAdapter):
    """Trusts the system's certificate authorities and certifi's.

    If a request names a bundle, only that is trusted. With `always_trusts_system`, it replaces only certifi's.
    """

    def __init__(self, retries: Retry | int = 0, *, always_trusts_system: bool = False) -> None:
        super().__init__(max_retries=retries)
        self._always_trusts_system = always_trusts_system
        self._configured_pools = WeakSet[Any]()

    def cert_verify(self, conn: Any, url: str, verify: bool | str, cert: Any) -> None:
        """Give a connection pool its TLS context before its first request. Raises UnreadableBundle."""
        if verify and conn.scheme == "https" and conn not in self._configured_pools:
            conn.conn_kw["ssl_context"] = self._context(verify)
            if conn.proxy is not None and conn.proxy.scheme == "https":
                # The server's context receives the client certificate, so the proxy needs a separate one.
                conn.conn_kw["proxy_config"] = conn.proxy_config._replace(ssl_context=self._context(verify))
            self._configured_pools.add(conn)
        super().cert_verify(conn, url, verify, cert)  # type: ignore[no-untyped-call]
        conn.ca_certs = None  # Otherwise, each connection would parse the bundle again.

    def _context(self, verify: bool | str) -> ssl.SSLContext:
        trusts_system = verify is True or self._always_trusts_system
        context_class = _system_context_class() if trusts_system else ssl.SSLContext
        # Since Python 3.13, the default contexts reject authorities that Git accepts, such as one without a key usage.
        context = context_class(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.post_handshake_auth = True  # With TLS 1.3, a server can request a client certificate later.
        _load_bundle(context, verify if isinstance(verify, str) else DEFAULT_CA_BUNDLE_PATH)
        return context


def _system_context_class() -> type[ssl.SSLContext]:
    # pip-system-certs replaces the class with pip's copy of truststore. Wrapping that again recurses endlessly.
    if ssl.SSLContext.__module__ != "ssl":
        return ssl.SSLContext
    return truststore.SSLContext


def _load_bundle(context: ssl.SSLContext, bundle: str) -> None:
    try:
        if Path(bundle).is_dir():
            context.load_verify_locations(capath=bundle)
        else:
            context.load_verify_locations(cafile=bundle)
    except OSError as error:
        reason = "not in PEM format" if isinstance(error, ssl.SSLError) else error.strerror
        raise UnreadableBundle(f"the certificate authorities in {bundle} cannot be read ({reason})") from None
