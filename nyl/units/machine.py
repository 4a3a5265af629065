"""Select the runner's variables that describe the machine. They reach every unit, and are in no execution key."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any
from urllib.parse import unquote

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.text import enumerated
from nyl.project.runner_settings import PROXIES
lazy from nyl.core.secret_forms import url_passwords

_CERTIFICATES = (
    *("SSL_CERT_FILE", "SSL_CERT_DIR", "NIX_SSL_CERT_FILE", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "PIP_CERT"),
    *("NODE_EXTRA_CA_CERTS", "GIT_SSL_CAINFO", "GIT_SSL_CAPATH", "AWS_CA_BUNDLE", "CLOUDSDK_CORE_CUSTOM_CA_CERTS_FILE"),
)
_LOCALE = ("LC_ALL", "LC_COLLATE", "LC_CTYPE", "LC_MESSAGES", "LC_MONETARY", "LC_NUMERIC", "LC_TIME", "LANGUAGE")


def machine_variables(spec: Mapping[str, Any], listed: Collection[str], *, with_locale: bool = True) -> list[str]:
    """Return the names of the certificate and locale variables, and those `listed` in `runner.variables`.

    A variable that would override the unit's own setting is left out, as `LC_ALL` would override `LANG`, and
    `https_proxy` would override `HTTPS_PROXY`.
    """
    own = _own_names(spec)
    names = [*_CERTIFICATES, *listed]
    if with_locale and own.isdisjoint(("LANG", *_LOCALE)):
        names += _LOCALE
    return [name for name in names if name.upper() not in own]


def proxy_credentials(variables: Mapping[str, str]) -> Iterator[str]:
    """Yield the texts that reveal a proxy's password. Tools also accept a proxy's address without a scheme."""
    for name in PROXIES:
        login = variables.get(name, "").split("://", 1)[-1].rpartition("@")[0]
        if login.partition(":")[2]:
            yield from (login, unquote(login), *url_passwords(f"http://{login}@"))


def proxy_warning(spec: Mapping[str, Any], environ: Mapping[str, str], received: Collection[str]) -> Diagnostic | None:
    """Return the warning for a failed unit that did not receive the runner's proxy."""
    own = _own_names(spec)
    exported = (name for name in (*PROXIES, "NO_PROXY", "no_proxy") if environ.get(name))
    withheld = [name for name in exported if name not in received and name.upper() not in own]
    if set(withheld).isdisjoint(PROXIES):
        return None
    names = ", ".join(f'"{name}"' for name in withheld)
    return Diagnostic(
        Code.VARIABLE_WITHHELD,
        f"The runner has a proxy, but the unit did not receive {enumerated(withheld, len(withheld))}.",
        f"if the unit needs the proxy, add `variables = [{names}]` to `[runner]` in nyl.toml, or extend that list",
        Severity.WARNING,
        variables=tuple(withheld),
    )


def _own_names(spec: Mapping[str, Any]) -> set[str]:
    """Return the variables that a unit sets or unsets, in upper case."""
    env = spec.get("env", {})
    return {name.upper() for name in (*env.get("values", ()), *env.get("secrets", ()))}
