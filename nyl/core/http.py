"""Describe HTTP connection failures without exposing library internals."""

from collections.abc import Iterator
from urllib.parse import urlsplit
lazy from ssl import SSLCertVerificationError

lazy from requests import ConnectionError as NoConnection
lazy from requests import RequestException, Timeout
lazy from requests.exceptions import ChunkedEncodingError, ProxyError

lazy from nyl.core.tls import UnreadableBundle

# The positive codes are OpenSSL's, and the negative ones are those of macOS.
_OUTSIDE_VALIDITY_PERIOD = (9, 10, -67818, -67819)
_WRONG_HOST = (62, 64, -67602)


def why_unanswered(error: RequestException) -> str:
    """Describe a failed request in a clause suitable for an error message."""
    if isinstance(error, UnreadableBundle):
        return str(error)
    if isinstance(error, Timeout):
        return "the request timed out"
    if untrusted := _certificate_error(error):
        server = "the proxy" if isinstance(error, ProxyError) else _host(error)
        return f"the certificate of {server} is not trusted ({untrusted.verify_message.rstrip('.')})"
    reason = next((cause.strerror for cause in _causes(error) if isinstance(cause, OSError) and cause.strerror), None)
    detail = f" ({reason.partition(' (_ssl')[0]})" if reason else ""
    if isinstance(error, ProxyError):
        return f"the proxy connection failed{detail}"
    if isinstance(error, NoConnection):
        return f"the connection failed{detail}" if reason else "the connection failed or was dropped"
    if isinstance(error, ChunkedEncodingError):
        return "the connection was dropped"
    return f"the request failed ({type(error).__name__})"


def certificate_fix(error: RequestException, variable: str = "REQUESTS_CA_BUNDLE") -> str | None:
    """Return the fix if a certificate caused the failure. `variable` selects the client's certificate authorities."""
    if isinstance(error, UnreadableBundle):
        return f"set `{variable}` to the absolute path of a PEM file, or unset it"
    untrusted = _certificate_error(error)
    if untrusted is None:
        return None
    if untrusted.verify_code in _OUTSIDE_VALIDITY_PERIOD:
        return "renew the certificate, or correct this machine's clock"
    if untrusted.verify_code in _WRONG_HOST:
        return "use a host name that the certificate lists, or replace the certificate"
    return f"if your company issued it, set `{variable}` to a PEM file with its authority and any others that you need"


def _certificate_error(error: BaseException) -> SSLCertVerificationError | None:
    return next((cause for cause in _causes(error) if isinstance(cause, SSLCertVerificationError)), None)


def _host(error: RequestException) -> str:
    url = error.request.url if error.request else None
    return urlsplit(url or "").hostname or "the server"


def _causes(error: BaseException) -> Iterator[BaseException]:
    cause: BaseException | None = error
    while cause is not None:
        yield cause
        # Behind a proxy, urllib3 keeps the cause only as an argument.
        wrapped = next((each for each in cause.args if isinstance(each, BaseException)), None)
        cause = cause.__cause__ or cause.__context__ or wrapped
