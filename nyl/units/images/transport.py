"""Send authenticated HTTP requests to a container registry.

The builder (buildah or Docker) pushes an image, but nyl reads manifests and sets tags itself.
A request passes through these methods:

    request               on HTTP 401, authenticates and sends the request again
    _send                 follows redirects
    _send_with_retries    retries after HTTP 408, 429 and 5xx
    _send_once            selects the proxy and TLS options; urllib3 retries failed connections (`_RECONNECTS`)

A registry is *insecure* if it is on loopback, or if the builder's configuration marks it so. nyl first tries HTTPS
without verifying its certificate. If that connection fails, this and all later requests use plain HTTP.
"""

import json
import select
import warnings
from collections.abc import Mapping
from typing import Any
from urllib.parse import urljoin, urlsplit
from urllib.request import parse_http_list, parse_keqv_list

import requests
from msgspec import Struct
from requests.auth import AuthBase, HTTPBasicAuth
from requests.utils import select_proxy
from urllib3.exceptions import InsecureRequestWarning, InvalidHeader
from urllib3.util.retry import Retry
lazy from requests import PreparedRequest, Response

from nyl.core.clock import NO_JITTER, Backoff, attempts
from nyl.core.http import certificate_fix, why_unanswered
from nyl.core.tls import SystemTrustAdapter
from nyl.core.tracing import TracedError
from nyl.units.images.credentials import Credentials
from nyl.units.images.spec import ImageRepository, is_loopback
from nyl.units.images.tls_configuration import TlsSettings
from nyl.units.stopping import StopRequest

_TIMEOUT_SECONDS = 30
_MAX_RESPONSE_BYTES = 16 * 1024 * 1024
_MAX_REDIRECTS = 10
_MAX_WAIT_SECONDS = 60
_ATTEMPTS = 3
_BACKOFF = Backoff(first=0.2, jitter=NO_JITTER)
_RECONNECTS = Retry(
    total=2, backoff_factor=0.2, allowed_methods=("GET", "PUT"), respect_retry_after_header=False, redirect=False
)


class ConnectionOptions(Struct, frozen=True):
    """Optional settings of a registry client. `stop` interrupts the pauses between retries."""

    read_only: bool = False
    tls: TlsSettings = TlsSettings()
    stop: StopRequest | None = None
    connect_seconds: float | None = None
    """A shorter limit for opening a connection, for a client that may have no route. It is tried only once."""


class RegistryError(TracedError):
    """A registry request failed. The message is a clause for use inside another message."""


class RegistryUnreachable(RegistryError):
    """The connection to a registry failed."""


class RegistryDenied(RegistryError):
    """Credentials are missing or were rejected."""


class Transport:
    """An HTTP session that uses the same proxy variables and SSL_CERT_FILE as the unit's tools."""

    def __init__(
        self,
        repository: ImageRepository,
        credentials: Credentials | None,
        variables: Mapping[str, str],
        options: ConnectionOptions | None,
    ) -> None:
        self._options = options or ConnectionOptions()
        self._host = urlsplit(repository.api).netloc
        self._repository = repository
        self._credentials = credentials
        self._variables = {name.lower(): value for name, value in variables.items()}
        self._session = requests.Session()
        # Proxies and certificates come from the unit's variables, not from nyl's own environment.
        self._session.trust_env = False
        # `ca_bundle` has certifi's authorities, those in the builder's `certs.d`, and those in SSL_CERT_FILE.
        # As in the builders, `adapter` also trusts the system's authorities, unless SSL_CERT_FILE is set.
        self._session.verify = self._options.tls.ca_bundle or variables.get("SSL_CERT_FILE") or True
        self._is_insecure = self._options.tls.is_insecure or repository.is_loopback
        # A failed TLS handshake is the normal response of an insecure registry, so it is not retried.
        # urllib3 counts TLS errors as `other`.
        retries = _RECONNECTS.new(other=0) if self._is_insecure else _RECONNECTS
        if self._options.connect_seconds is not None:
            retries = retries.new(connect=0)
        adapter = SystemTrustAdapter(retries, always_trusts_system=not variables.get("SSL_CERT_FILE"))
        for scheme in ("http://", "https://"):
            self._session.mount(scheme, adapter)
        self._auth: AuthBase = _Anonymous()
        self._uses_plain_http = False
        self._insecure_tls_worked = False

    def request(self, method: str, url: str, **options: Any) -> Response:
        """Send a request, authenticating if the registry itself challenges it. Raises RegistryError."""
        response = self._send(method, url, auth=self._auth, **options)
        # After a redirect to another origin, ignore a 401. Its challenge could direct the credentials to any server.
        if response.status_code != 401 or not self._same_origin(url, response.url):
            return response
        auth = self._authenticate(response.headers.get("WWW-Authenticate", ""))
        if auth is None:
            return response
        self._auth = auth
        return self._send(method, url, auth=auth, **options)

    def body(self, response: Response) -> bytes:
        """Read a response body. Raises RegistryUnreachable if it is cut off, or RegistryError if it is too large."""
        data = bytearray()
        try:
            for chunk in response.iter_content(64 * 1024):
                data += chunk
                if len(data) > _MAX_RESPONSE_BYTES:
                    raise RegistryError(f"{self._repository.host} returned a response larger than 16 MiB")
        except requests.RequestException as error:
            raise RegistryUnreachable(
                f"{urlsplit(response.url).netloc} returned an incomplete response: {why_unanswered(error)}"
            ) from None
        return bytes(data)

    def _authenticate(self, challenge: str) -> AuthBase | None:
        scheme, _, rest = challenge.partition(" ")
        if scheme.lower() == "bearer":
            return _Bearer(self._token(_parse_challenge(rest)))
        if scheme.lower() == "basic" and self._credentials is not None and self._credentials.username:
            return _basic(self._credentials)
        return None

    def _token(self, challenge: Mapping[str, str]) -> str:
        """Request a bearer token from the service whose URL is the challenge's `realm`."""
        realm = self._require_tls(challenge.get("realm") or "")
        actions = "pull" if self._options.read_only else "pull,push"
        query = {"scope": f"repository:{self._repository.path}:{actions}"}
        if challenge.get("service"):
            query["service"] = challenge["service"]
        credentials = self._credentials
        if credentials is not None and credentials.identity_token:
            form = {
                **query,
                "grant_type": "refresh_token",
                "refresh_token": credentials.identity_token,
                "client_id": "nyl",
            }
            response = self._send("POST", realm, data=form, auth=_Anonymous())
        else:
            response = self._send("GET", realm, params=query, auth=_basic(credentials) if credentials else _Anonymous())
        if response.status_code in (400, 401, 403):
            raise RegistryDenied(f"{urlsplit(realm).netloc} returned HTTP {response.status_code} for the token request")
        try:
            body = json.loads(self.body(response))
            return str(body.get("token") or body["access_token"])
        except ValueError, KeyError, TypeError, AttributeError, RecursionError:
            raise RegistryError(
                f"{urlsplit(realm).netloc} returned HTTP {response.status_code} without the requested token"
            ) from None

    def _require_tls(self, url: str) -> str:
        """Return a URL that the registry supplied. Reject plain HTTP, except on loopback or an insecure registry."""
        try:
            parts = urlsplit(url)
        except ValueError as error:
            raise RegistryError(f"{self._repository.host} returned an invalid URL: {error}") from None
        allows_http = is_loopback(parts.hostname or "") or self._options.tls.is_insecure
        if parts.scheme == "https" or (parts.scheme == "http" and allows_http):
            return url
        raise RegistryError(f"{self._repository.host} returned a URL without TLS; configure the registry to use HTTPS")

    def _location(self, response: Response) -> str:
        return self._require_tls(urljoin(response.url, response.headers["Location"]))

    def _same_origin(self, url: str, other: str) -> bool:
        return not self._session.should_strip_auth(self.with_scheme(url), other)  # type: ignore[no-untyped-call]

    def with_scheme(self, url: str) -> str:
        """Change a URL of the registry to `http:` if the registry has turned out not to support TLS."""
        parts = urlsplit(url)
        return parts._replace(scheme="http").geturl() if self._uses_plain_http and parts.netloc == self._host else url

    def _send(self, method: str, url: str, **options: Any) -> Response:
        """Send a request and follow its redirects. Credentials are never sent to another origin."""
        for _ in range(_MAX_REDIRECTS + 1):
            response = self._send_with_retries(method, url, **options)
            if not response.is_redirect:
                return response
            response.close()
            url = self._location(response)
            # The new location has its own query.
            options.pop("params", None)
            if not self._same_origin(response.url, url):
                options["auth"] = _Anonymous()
                if method == "POST":
                    options.pop("data", None)  # The body of a token request contains the refresh token.
        raise RegistryError(f"{self._repository.host} redirected a request more than {_MAX_REDIRECTS} times")

    def _send_with_retries(self, method: str, url: str, **options: Any) -> Response:
        stop = self._options.stop
        retry_after = 0.0

        def pause(seconds: float) -> None:
            """Sleep for the backoff or the last response's Retry-After, but wake up if the unit must stop."""
            events = select.poll()
            if stop is not None:
                events.register(stop.token.requested, select.POLLIN)  # a descriptor that becomes readable on a stop
            events.poll(max(seconds, retry_after) * 1000)
            if stop is not None and stop.requested:
                raise RegistryError(f"the unit timed out or was cancelled while waiting for {urlsplit(url).netloc}")

        for _ in attempts(pause, _ATTEMPTS, _BACKOFF):
            response = self._send_once(method, self.with_scheme(url), **options)
            retry_after = _retry_after(response)
            if not is_temporary(response) or retry_after > _MAX_WAIT_SECONDS:
                break
        return response

    def _send_once(self, method: str, url: str, **options: Any) -> Response:
        tls = self._options.tls
        is_registry = urlsplit(url).netloc == self._host
        skips_verification = self._is_insecure and is_registry and url.startswith("https:")
        if skips_verification:
            warnings.simplefilter("ignore", InsecureRequestWarning)
        try:
            response = self._session.request(
                method,
                url,
                timeout=(self._options.connect_seconds or _TIMEOUT_SECONDS, _TIMEOUT_SECONDS),
                # `_send` follows redirects, so that each one is checked for TLS and gets its own proxy.
                allow_redirects=False,
                stream=True,
                proxies=self._proxies(url),
                verify=False if skips_verification else None,  # None keeps the session's setting
                cert=tls.client_certificate,
                **options,
            )
        except requests.RequestException as error:
            # An insecure registry may support only HTTP. Once TLS has worked, a failure must not cause a downgrade.
            if skips_verification and not self._insecure_tls_worked:
                self._uses_plain_http = True
                return self._send_once(method, self.with_scheme(url), **options)
            raise _unreachable(url, error) from None
        except ValueError as error:
            raise RegistryError(f"{self._repository.host} returned an invalid URL: {error}") from None
        if skips_verification:
            self._insecure_tls_worked = True
        return response

    def _proxies(self, url: str) -> dict[str, str]:
        if _bypasses_proxy(urlsplit(url).hostname or "", self._variables.get("no_proxy", "")):
            return {}
        proxies = {scheme: self._variables.get(f"{scheme}_proxy", "") for scheme in ("http", "https", "all")}
        proxy = select_proxy(url, {scheme: value for scheme, value in proxies.items() if value})
        return {urlsplit(url).scheme: proxy} if proxy else {}


def is_temporary(response: Response) -> bool:
    """Return whether a failed request may succeed later."""
    return response.status_code in (408, 429) or response.status_code >= 500


class _Anonymous(AuthBase):
    """Prevents requests from reading credentials from ~/.netrc."""

    def __call__(self, request: PreparedRequest) -> PreparedRequest:
        return request


class _Bearer(AuthBase):
    def __init__(self, token: str) -> None:
        self._token = token

    def __call__(self, request: PreparedRequest) -> PreparedRequest:
        request.headers["Authorization"] = f"Bearer {self._token}"
        return request


def _unreachable(url: str, error: requests.RequestException) -> RegistryUnreachable:
    message = f"{urlsplit(url).netloc} cannot be reached: {why_unanswered(error)}"
    if fix := certificate_fix(error, "SSL_CERT_FILE"):
        message += f"; {fix}"
    return RegistryUnreachable(message)


def _parse_challenge(challenge: str) -> Mapping[str, str]:
    try:
        return parse_keqv_list(parse_http_list(challenge))
    except ValueError:
        return {}


def _basic(credentials: Credentials) -> HTTPBasicAuth:
    return HTTPBasicAuth(credentials.username.encode(), credentials.password.encode())


def _retry_after(response: Response) -> float:
    try:
        return _RECONNECTS.parse_retry_after(response.headers.get("Retry-After", "0"))
    except InvalidHeader:
        return 0.0


def _bypasses_proxy(host: str, no_proxy: str) -> bool:
    for entry in no_proxy.split(","):
        domain = entry.strip().lstrip(".")
        if domain == "*":
            return True
        if domain and (host == domain or host.endswith(f".{domain}")):
            return True
    return False
