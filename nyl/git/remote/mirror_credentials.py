"""Choose the credentials with which a mirror fetches a repository other than the project's.

Suppose that a GitHub job of `acme/app` fetches `acme/charts`. actions/checkout has stored a token in an HTTP header for
the whole server. That header overrides all other credentials, although the job's own token cannot read another private
repository. `transport_settings` decides what the mirror sends:

    NYL_GIT_TOKEN   the header has                                 the mirror sends
    set             any token                                      NYL_GIT_TOKEN, through a credential helper
    not set         the job's own token                            no header, so Git's other credentials apply
    not set         a token that the user gave actions/checkout    the header

If the repository is not accessible, `token_fix` returns advice. Outside GitHub Actions, and for another server, the
mirror uses the settings of the project's clone unchanged.
"""

import base64
import hashlib
import re
from collections.abc import Mapping

from nyl.git.config import comparable_url
from nyl.git.project_remote import project_url
from nyl.git.repository import Repository

TOKEN_SECRET = "NYL_ACTION_GIT_TOKEN_SECRET"
"""The variable that has the name of the token's GitHub secret. The Action sets it from `github.git_token`."""

_BASIC_HEADER = re.compile(r"(?ai)authorization: basic ((?:[a-z\d+/]{4})*(?:[a-z\d+/]{2}[a-z\d+/=]=)?)")
"""Matches `AUTHORIZATION: basic <base64 of user:token>`."""
_TOKEN_VAR = "NYL_GIT_TOKEN"
_TOKEN_HELPER = f'!f() {{ [ "$1" != get ] || printf "username=x-access-token\\npassword=%s\\n" "${_TOKEN_VAR}"; }}; f'
"""A credential helper that reads the token from the environment, which keeps it out of arguments and files."""


def transport_settings(project: Repository, url: str) -> list[tuple[str, str]]:
    """Return the HTTP, SSH, credential and URL rewrite settings that a mirror inherits from the project's clone."""
    settings = list(project.settings.transport())
    server = _other_repository_server(project, url)
    if server is None:
        return settings
    environ = project.gateway.variables
    header = f"http.{server}/.extraheader"
    if not environ.get(_TOKEN_VAR):
        job_token_digest = environ.get("NYL_ACTION_JOB_TOKEN_SHA256", "")  # set by nyl's Action

        def has_job_token(name: str, value: str) -> bool:
            return name == header and _token_digest(value) == job_token_digest

        return [setting for setting in settings if not has_job_token(*setting)]

    def has_any_token(name: str, value: str) -> bool:
        return name == header and _token_digest(value) is not None

    without_tokens = [setting for setting in settings if not has_any_token(*setting)]
    return [*without_tokens, *_token_helper_settings(project, server)]


def token_fix(project: Repository, url: str) -> str | None:
    """Return advice for a GitHub job that cannot access another repository over HTTP, or None in any other case."""
    if _other_repository_server(project, url) is None or not project.settings.rewrite(url).startswith("http"):
        return None
    environ = project.gateway.variables
    if is_dependabot_run(environ):
        secret = environ.get(TOKEN_SECRET)
        how = f"run `gh secret set {secret} --app dependabot`" if secret else "pass it with `github.git_token`"
        return f"store a valid read-only token as a Dependabot secret, because this run receives no others; {how}"
    if environ.get(_TOKEN_VAR):
        return f"check the URL, and that the token in `github.git_token` or {_TOKEN_VAR} has access and has not expired"
    return (
        "check the URL; for a private repository, store a token as a repository secret, set `github.git_token` in "
        "nyl.toml to its name, and run `nyl update github`"
    )


def is_dependabot_run(environ: Mapping[str, str]) -> bool:
    """Return whether Dependabot started this GitHub job, which then receives only Dependabot secrets."""
    return environ.get("GITHUB_ACTOR") == "dependabot[bot]"


def _token_helper_settings(project: Repository, server: str) -> list[tuple[str, str]]:
    """Return the settings with which Git uses NYL_GIT_TOKEN for a server."""
    helper = f"credential.{server}.helper"
    path_helper = re.compile(rf"credential\.{re.escape(server)}/.+\.helper")
    kept = [
        (setting.name, setting.value) for setting in project.settings.settings if path_helper.fullmatch(setting.name)
    ]
    # The empty value disables all helpers so far, which would store the token on the runner. Those that are specific to
    # one owner or repository are added again, and take precedence over nyl's.
    return [(helper, ""), *kept, (helper, _TOKEN_HELPER)]


def _other_repository_server(project: Repository, url: str) -> str | None:
    """In GitHub Actions, return the server's URL if `url` is on it and is not the project's or the job's repository."""
    environ = project.gateway.variables
    server = environ.get("GITHUB_SERVER_URL", "").rstrip("/")
    if not server:
        return None

    def normalized(address: str) -> str:
        return comparable_url(project.settings.rewrite(address)).lower()  # GitHub ignores case

    own_urls = (project_url(project) or "", f"{server}/{environ.get('GITHUB_REPOSITORY', '')}")
    is_on_server = normalized(url).startswith(comparable_url(server))
    return server if is_on_server and normalized(url) not in map(normalized, own_urls) else None


def _token_digest(header: str) -> str | None:
    """Return the SHA-256 of the password in a basic authorization header, or None for any other header."""
    found = _BASIC_HEADER.fullmatch(header)
    return hashlib.sha256(base64.b64decode(found[1]).partition(b":")[2]).hexdigest() if found else None
