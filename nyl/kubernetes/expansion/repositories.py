"""Pull charts from chart repositories and OCI registries with Helm.

    OCI registry                  helm pull oci://registry.example.com/charts/web
    Repository with a login       helm repo update, then helm pull nyl/web
    Repository without a login    helm pull web --repo https://charts.example.com

Helm fails unless it has a cached index for every repository in its list, so each pull has a private list. Credentials
reach Helm only through files in the pull's temporary directory.
"""

import base64
import json
import re
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.refs import without_credentials
from nyl.kubernetes.expansion.chart_references import ChartOrigin, ChartReference
from nyl.kubernetes.expansion.helm import Helm
from nyl.kubernetes.model.yaml_reading import read_values
from nyl.project.config import HelmRepository
from nyl.project.secrets import SecretsProvider, how_to_set

_ALIAS = "nyl"  # the repository's name in the private list
_DENIED = re.compile(r"\b40[13]\b(?![\d./])|unauthorized|credential not found|no basic auth", re.IGNORECASE)


class ChartRepositories:
    """Pulls charts with the `settings` of nyl.toml, which are keyed by URL. Thread-safe."""

    def __init__(
        self,
        helm: Helm,
        scratch: Path,
        settings: Mapping[str, HelmRepository] | None = None,
        secrets: SecretsProvider | None = None,
    ) -> None:
        self._helm = helm
        self._scratch = scratch
        self._settings = settings or {}
        self._secrets = secrets

    def check(self, reference: ChartReference) -> None:
        """Raise NYL-CHART-REFERENCE for an http:// repository that nyl.toml does not allow."""
        if reference.origin is not ChartOrigin.REPOSITORY or not reference.base.startswith("http://"):
            return
        if not self._settings_of(reference).plain_http:
            message = f"the chart repository {reference.base} uses plain HTTP, so anyone on the network can alter it."
            raise NylError(Code.CHART_REFERENCE, message, f"use https://, or {_allow_http(reference)}")

    def pull(self, reference: ChartReference, title: str) -> bytes:
        """Download a chart archive. Raises NYL-DOWNLOAD-FAILED, NYL-HELM-UNAVAILABLE and NYL-SECRET-UNAVAILABLE."""
        login = self._secret_login(reference)
        with tempfile.TemporaryDirectory(dir=self._scratch) as temporary:
            folder = Path(temporary)
            variables = {
                "HELM_REPOSITORY_CONFIG": str(folder / "repositories.yaml"),
                "HELM_REPOSITORY_CACHE": str(folder / "cache"),
            }
            if reference.origin is ChartOrigin.OCI:
                commands = [self._registry_pull(reference)]
                if login:
                    variables["HELM_REGISTRY_CONFIG"] = _write_registry_login(folder, reference, login)
            elif login := self._stored_logins.get(reference.base, {}) | login:  # the secrets take precedence
                _write_repository_list(folder, reference, login)
                commands = [["repo", "update"], ["pull", f"{_ALIAS}/{reference.name}", "--version", reference.tag]]
            else:
                commands = [["pull", reference.name, "--repo", reference.base, "--version", reference.tag]]
            commands[-1] += ["--destination", temporary]
            for arguments in commands:
                result = self._helm.online(arguments, variables)
                if reason := _update_failure(result.stdout) or result.failure:
                    reason = reason.replace(login["password"], "***") if login.get("password") else reason
                    raise download_error(title, reason, self._fix(reference, reason))
            archives = sorted(folder.glob("*.tgz"))
            if len(archives) != 1:
                reason = "`helm pull` did not produce a chart archive"
                raise download_error(title, reason, "check that the repository has this chart version")
            return archives[0].read_bytes()

    def _registry_pull(self, reference: ChartReference) -> list[str]:
        address = _address(reference)
        pinned = [f"{address}@{reference.digest}"] if reference.digest else [address, "--version", reference.tag]
        return ["pull", *pinned, *(["--plain-http"] if self._settings_of(reference).plain_http else [])]

    def _settings_of(self, reference: ChartReference) -> HelmRepository:
        """Return the settings of the longest URL that is a prefix of the chart's address, without any `@` suffix."""
        address = f"{_address(reference).partition('@')[0]}/"
        urls = [url for url in self._settings if address.startswith(f"{url}/")]
        return self._settings[max(urls, key=len)] if urls else HelmRepository()

    def _secret_login(self, reference: ChartReference) -> dict[str, Any]:
        """Return the user name and password from the secrets provider, or nothing unless both are set."""
        settings = self._settings_of(reference)
        if self._secrets is None or settings.username_secret is None or settings.password_secret is None:
            return {}
        keys = {"username": settings.username_secret, "password": settings.password_secret}
        values = self._secrets.get(keys.values())
        has_both = all(map(values.get, keys.values()))
        return {field: values[key] for field, key in keys.items()} if has_both else {}

    @cached_property
    def _stored_logins(self) -> dict[str, dict[str, Any]]:
        """The credentials and TLS settings from `helm repo add`, by URL."""
        path = self._helm.online(["env", "HELM_REPOSITORY_CONFIG"]).stdout.decode(errors="surrogateescape").strip()
        logins: dict[str, dict[str, Any]] = {}
        # Parse errors could quote a password. Without the list, a private repository reports the missing login.
        with suppress(OSError, NylError, LookupError, TypeError, ValueError):
            for entry in read_values(Path(path).read_bytes(), path)[0]["repositories"]:
                parts = urlsplit(entry["url"])
                login_in_url = {"username": unquote(parts.username or ""), "password": unquote(parts.password or "")}
                fields = (*login_in_url.items(), *entry.items())
                login = {name: value for name, value in fields if value and name not in ("name", "url")}
                url = without_credentials(entry["url"]).rstrip("/")
                logins.setdefault(url, {}).update(login)
        return logins

    def _fix(self, reference: ChartReference, reason: str) -> str:
        if "HTTP response to HTTPS client" in reason and reference.origin is ChartOrigin.OCI:
            return f"if you trust the network, {_allow_http(reference)}"
        if not _DENIED.search(reason):
            return "check the network, and the chart's name and version"
        settings = self._settings_of(reference)
        if self._secrets is not None and settings.username_secret and settings.password_secret:
            keys = (settings.username_secret, settings.password_secret)
            if self._secret_login(reference):
                return f"correct the secrets `{keys[0]}` and `{keys[1]}`"
            return "; ".join(f"for the secret `{key}`, {how_to_set(self._secrets, key)}" for key in keys)
        login = f"helm repo add NAME {reference.base} --username USER"
        if reference.origin is ChartOrigin.OCI:
            login = f"helm registry login {urlsplit(reference.base).netloc}"
        return f"run `{login}`, or set `username_secret` and `password_secret` {_section(reference)}"


def download_error(title: str, reason: str, fix: str) -> NylError:
    """Return the error for a chart or file that cannot be downloaded."""
    return NylError(Code.DOWNLOAD_FAILED, f"{title} cannot be fetched: {reason.rstrip('.')}.", fix)


def _address(reference: ChartReference) -> str:
    return f"{reference.base}/{reference.name}".rstrip("/")


def _update_failure(stdout: bytes) -> str:
    """Return why `helm repo update` failed, or "". It prints that on standard output, and Helm 3 then exits with 0."""
    lines = stdout.decode(errors="replace").partition("Unable to get an update")[2].splitlines()
    return lines[1].strip() if len(lines) > 1 else ""  # the line after that heading


def _write_repository_list(folder: Path, reference: ChartReference, login: Mapping[str, Any]) -> None:
    entry = {**login, "name": _ALIAS, "url": reference.base}
    (folder / "repositories.yaml").write_text(json.dumps({"repositories": [entry]}, ensure_ascii=False), "utf-8")


def _write_registry_login(folder: Path, reference: ChartReference, login: Mapping[str, str]) -> str:
    host = urlsplit(reference.base).netloc
    # Docker Hub's credentials are stored under its former address.
    hosts = [host, "https://index.docker.io/v1/"] if host in ("docker.io", "registry-1.docker.io") else [host]
    token = base64.b64encode(f"{login['username']}:{login['password']}".encode()).decode()
    path = folder / "registry.json"
    path.write_text(json.dumps({"auths": {name: {"auth": token} for name in hosts}}), "utf-8")
    return str(path)


def _allow_http(reference: ChartReference) -> str:
    return f"set `plain_http = true` {_section(reference)}"


def _section(reference: ChartReference) -> str:
    return f'under `[helm.repositories."{reference.base.partition("@")[0]}"]` in nyl.toml'
