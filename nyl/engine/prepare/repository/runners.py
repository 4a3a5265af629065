"""Identify the CI job or the user that runs nyl."""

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
    if url := _github_run_url(environ):
        return _printable(url)
    marker = _first_value(environ, ("CI", *_CI_MARKERS))
    if marker is None or marker.lower() in ("0", "false"):
        return None
    server, project, build = map(environ.get, ("SYSTEM_COLLECTIONURI", "SYSTEM_TEAMPROJECTID", "BUILD_BUILDID"))
    if server and project and build:  # Azure Pipelines has no variable for the URL.
        return f"{server.rstrip('/')}/{project}/_build/results?buildId={build}"
    return _first_value(environ, _CI_URLS) or "ci"


def runner_name(environ: Mapping[str, str]) -> str:
    """Return the name that nyl's state records: a GitHub Actions run's URL, or `user@host`, even on other CI."""
    user = _first_value(environ, ("USER", "LOGNAME")) or "unknown"
    return _printable(_github_run_url(environ) or f"{user}@{os.uname().nodename or 'localhost'}")


def _github_run_url(environ: Mapping[str, str]) -> str | None:
    run = environ.get("GITHUB_RUN_ID")
    if environ.get("GITHUB_ACTIONS") != "true" or not run:
        return None
    server = environ.get("GITHUB_SERVER_URL", "")
    repository = environ.get("GITHUB_REPOSITORY", "")
    attempt = environ.get("GITHUB_RUN_ATTEMPT", "1")
    return f"{server}/{repository}/actions/runs/{run}/attempts/{attempt}"


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else "?" for character in text)


def _first_value(environ: Mapping[str, str], names: Iterable[str]) -> str | None:
    return next((environ[name] for name in names if environ.get(name)), None)
