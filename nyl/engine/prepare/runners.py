"""Identify the *runner*: the CI job that runs nyl, by its URL, or else the user, as in `user@host`."""

import os
from collections.abc import Iterable, Mapping

_CI_MARKERS = (
    "TF_BUILD",
    "BUILD_URL",
    "JENKINS_NODE_COOKIE",
    "TEAMCITY_VERSION",
    "CODEBUILD_BUILD_ID",
    "GO_PIPELINE_NAME",
    "bamboo_buildKey",
    "GITLAB_CI",
    "CIRCLECI",
    "BUILDKITE",
    "BITBUCKET_BUILD_NUMBER",
)
_CI_URLS = ("CI_JOB_URL", "BUILD_URL", "CIRCLE_BUILD_URL", "BUILDKITE_BUILD_URL", "CODEBUILD_BUILD_URL")


def ci_run(environ: Mapping[str, str]) -> str | None:
    """Return the CI run's URL, `ci` if the URL is unknown, or None on a workstation."""
    if environ.get("GITHUB_ACTIONS") == "true" and environ.get("GITHUB_RUN_ID"):
        return runner_name(environ)
    marker = _first_value(environ, ("CI", *_CI_MARKERS))
    if marker is None or marker.lower() in ("0", "false"):
        return None
    server, project, build = map(environ.get, ("SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID"))
    if server and project and build:  # Azure Pipelines has no variable for the URL.
        return f"{server.rstrip('/')}/{project}/_build/results?buildId={build}"
    return _first_value(environ, _CI_URLS) or "ci"


def runner_name(environ: Mapping[str, str]) -> str:
    """Return the CI attempt's URL or `user@host`, with unprintable characters replaced."""
    return "".join(character if character.isprintable() else "?" for character in _url_or_user(environ))


def _url_or_user(environ: Mapping[str, str]) -> str:
    if environ.get("GITHUB_ACTIONS") == "true" and environ.get("GITHUB_RUN_ID"):
        server = environ.get("GITHUB_SERVER_URL", "")
        repository = environ.get("GITHUB_REPOSITORY", "")
        run = environ["GITHUB_RUN_ID"]
        attempt = environ.get("GITHUB_RUN_ATTEMPT", "1")
        return f"{server}/{repository}/actions/runs/{run}/attempts/{attempt}"
    user = environ.get("USER") or environ.get("LOGNAME") or "unknown"
    return f"{user}@{os.uname().nodename or 'localhost'}"


def _first_value(environ: Mapping[str, str], names: Iterable[str]) -> str | None:
    return next((environ[name] for name in names if environ.get(name)), None)
