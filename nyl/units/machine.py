"""Select the runner's variables that describe the machine. They need no request, and are in no execution key."""

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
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
_CLI_CONFIG_FILES = ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG")
"""Both select the CLI configuration of Terraform and OpenTofu. The first takes precedence."""
_TERRAFORM_SETTINGS = (
    *("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_DATA_DIRS"),  # These locate `tofurc` and the implied provider mirrors.
    *("TF_REGISTRY_CLIENT_TIMEOUT", "TF_REGISTRY_DISCOVERY_RETRY", "TF_PROVIDER_DOWNLOAD_RETRY"),
    *("OPENTOFU_ENFORCE_GPG_VALIDATION", "OPENTOFU_ENFORCE_GPG_EXPIRATION"),
    *("TF_STATE_PERSIST_INTERVAL", "TF_APPEND_USER_AGENT", "OPENTOFU_USER_AGENT", "TG_NO_CAS", "TG_CAS_CLONE_DEPTH"),
)
"""TF_LOG is omitted, because debug logs contain secrets. So are the caches' locations, which nyl chooses itself."""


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


def terraform_settings(spec: Mapping[str, Any]) -> list[str]:
    """Return the names of the variables that configure the machine's Terraform, OpenTofu and Terragrunt."""
    own = _own_names(spec)
    files = _CLI_CONFIG_FILES if own.isdisjoint(_CLI_CONFIG_FILES) else ()
    return [name for name in (*files, *_TERRAFORM_SETTINGS) if name not in own]


def with_absolute_cli_config(environ: Mapping[str, str], cwd: Path) -> Mapping[str, str]:
    """Resolve a relative `TF_CLI_CONFIG_FILE` in the directory in which nyl was started, because units run elsewhere.

    If the file is not there, the path is kept, because it may be meant for the module's directory.
    """
    paths = {name: cwd.absolute() / environ[name] for name in _CLI_CONFIG_FILES if environ.get(name)}
    found = {name: str(path) for name, path in paths.items() if path.is_file()}
    return {**environ, **found} if found else environ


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
