"""Keep a unit's tools from falling back to another cluster or account than the runner has selected.

    $ export AWS_PROFILE=sandbox       # every unit receives it
    $ export AWS_ACCESS_KEY_ID=...     # a unit that does not request it receives an invalid value

A *target* is where a tool deploys. The variables that select one are passed to every unit. A credential is not, but a
tool that lacks it would use the machine's default login. It therefore gets a *stand-in*, with which only that tool
fails. None of these variables is in an execution key.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain
from typing import Any

from msgspec import Struct

from nyl.units.allow_lists import covers
from nyl.units.withheld import Withheld, runner_variables

STAND_IN = "withheld-by-nyl"


class _Target(Struct, frozen=True):
    description: str
    selectors: tuple[str, ...]
    credentials: tuple[str, ...] = ()
    destinations: tuple[str, ...] = ()
    """Selectors such as a project. A unit that sets one still needs a login."""
    settings: tuple[str, ...] = ()
    """Variables such as a region, which select no account."""


_KUBECONFIGS = ("KUBECONFIG", "KUBE_CONFIG_PATH", "KUBE_CONFIG_PATHS")
_AWS_KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_AWS_LOGINS = (
    *("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ACCESS_KEY_ID"),
    *("AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE"),
)
_AWS = _Target(
    "an AWS account",
    selectors=("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_CONFIG_FILE"),
    credentials=("AWS_ACCESS_KEY_ID", "AWS_ROLE_ARN", "AWS_SHARED_CREDENTIALS_FILE"),
    destinations=("AWS_ENDPOINT_URL",),
    settings=("AWS_REGION", "AWS_DEFAULT_REGION"),
)
_TARGETS = (
    _Target(
        "a Kubernetes cluster",
        (*_KUBECONFIGS, "KUBE_CTX", "KUBE_CTX_CLUSTER", "KUBE_HOST", "HELM_KUBECONTEXT", "HELM_KUBEAPISERVER"),
    ),
    _AWS,
    _Target(
        "a Google Cloud project or account",
        selectors=("CLOUDSDK_CONFIG", "CLOUDSDK_ACTIVE_CONFIG_NAME", "CLOUDSDK_CORE_ACCOUNT"),
        credentials=(
            *("CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE", "CLOUDSDK_AUTH_IMPERSONATE_SERVICE_ACCOUNT"),
            *("GOOGLE_CREDENTIALS", "GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT"),
            *("GOOGLE_OAUTH_ACCESS_TOKEN", "CLOUDSDK_AUTH_ACCESS_TOKEN_FILE"),
        ),
        destinations=("CLOUDSDK_CORE_PROJECT", "GOOGLE_PROJECT", "GOOGLE_CLOUD_PROJECT"),
        settings=("GOOGLE_REGION", "GOOGLE_ZONE", "CLOUDSDK_COMPUTE_REGION", "CLOUDSDK_COMPUTE_ZONE"),
    ),
    _Target("an Azure subscription", ("ARM_SUBSCRIPTION_ID", "AZURE_SUBSCRIPTION_ID", "AZURE_CONFIG_DIR")),
    _Target(
        "a container engine",
        selectors=("DOCKER_HOST", "DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION"),
        settings=("DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"),
    ),
)
_TOOL_DEFAULTS = {
    "AWS_PROFILE": "default",
    "AWS_DEFAULT_PROFILE": "default",
    "AWS_CONFIG_FILE": "{home}/.aws/config",
    "AWS_SHARED_CREDENTIALS_FILE": "{home}/.aws/credentials",
    "AZURE_CONFIG_DIR": "{home}/.azure",
    "CLOUDSDK_CONFIG": "{home}/.config/gcloud",
    "DOCKER_HOST": "unix:///var/run/docker.sock",
    "KUBECONFIG": "{home}/.kube/config",
}
"""Withholding a variable that is set to its default has no effect."""
_FROM_LOGIN_ACTIONS = (
    *("AWS_ACCESS_KEY_ID", "CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE", "CLOUDSDK_CORE_PROJECT"),
    *("GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_CLOUD_PROJECT"),
)
"""The variables that actions such as `configure-aws-credentials` export to a whole job.

Withholding them is harmless on a GitHub-hosted runner, which has no other account that a tool could use by mistake.
"""


class TargetVariables(Struct, frozen=True):
    """What becomes of the runner's variables that select a target, and that a unit does not request."""

    passed: tuple[str, ...] = ()
    denied: tuple[Withheld, ...] = ()
    """The selectors that the environment's `admission` does not allow."""
    stand_ins: Mapping[str, str] = {}
    replaced: tuple[Withheld, ...] = ()
    """The credentials for which the unit receives `stand_ins`. They may explain a tool's failure."""


def target_variables(
    spec: Mapping[str, Any], environ: Mapping[str, str], always_passed: Collection[str], admitted: Sequence[str]
) -> TargetVariables:
    """Decide for one unit. `always_passed` is `runner.variables`, and `admitted` is `admission.passthrough`."""
    env = spec.get("env", {})
    values = env.get("values", {})
    assigned = {*env.get("secrets", ()), *(name for name, value in values.items() if value is not None)}
    requests = (*env.get("passthrough", ()), *env.get("optional", ()), *always_passed)
    runner = runner_variables(spec, environ)
    # The requested keys, role or profile would lose against a stand-in, because AWS tools try the keys first.
    has_aws_login = any(name in runner and covers(requests, name) for name in _AWS_LOGINS)

    passed = list[str]()
    denied = list[Withheld]()
    replaced = list[Withheld]()
    stand_ins = set[str]()
    for target in _TARGETS:
        for name in _left_to_runner(target, assigned):
            if name not in runner or covers(requests, name):
                continue
            if name not in target.credentials and covers(admitted, name):
                passed.append(name)
            elif name in target.settings or _is_harmless(name, runner):
                continue
            elif name not in target.credentials:
                denied.append(Withheld.that(name, f"selects {target.description}"))
            elif invalid := _invalidated_with(name, has_aws_login=has_aws_login):
                stand_ins.update(invalid)
                replaced.append(_replaced(name))
    # `AWS_ACCESS_KEY_ID: null` must also win if the keys stand in for another credential.
    if _AWS_KEYS[0] in values:
        stand_ins.difference_update(_AWS_KEYS)
    return TargetVariables(tuple(passed), tuple(denied), dict.fromkeys(stand_ins, STAND_IN), tuple(replaced))


def _left_to_runner(target: _Target, assigned: set[str]) -> Sequence[str]:
    """Return those of a target's variables that still matter if the unit sets the `assigned` variables itself.

    If it sets AWS_PROFILE, no AWS variable matters. If it sets KUBE_CTX, the runner's KUBECONFIG still does, because
    the tool looks up the context in that file.
    """
    names = (*target.selectors, *target.credentials)
    if not assigned.isdisjoint(names):
        return [name for name in names if name in _KUBECONFIGS] if assigned.isdisjoint(_KUBECONFIGS) else ()
    # Omit the whole group, because the runner's AWS_DEFAULT_REGION could override the unit's AWS_REGION.
    groups = (group for group in (target.destinations, target.settings) if assigned.isdisjoint(group))
    return [*names, *chain.from_iterable(groups)]


def _is_harmless(name: str, runner: Mapping[str, str]) -> bool:
    if name in _FROM_LOGIN_ACTIONS:
        return runner.get("RUNNER_ENVIRONMENT") == "github-hosted"
    if name == "AWS_ROLE_ARN":  # Tools ignore a role without a token.
        return "AWS_WEB_IDENTITY_TOKEN_FILE" not in runner
    return runner[name] == _TOOL_DEFAULTS.get(name, "").format(home=runner.get("HOME"))


def _invalidated_with(credential: str, *, has_aws_login: bool) -> tuple[str, ...]:
    """Return the variables that need a stand-in if a credential is withheld."""
    if credential not in _AWS.credentials:
        return (credential,)
    if has_aws_login:
        return () if credential in _AWS_KEYS else (credential,)
    # AWS tools skip a missing credentials file, or a role without a token, and try the next login.
    return (credential, *_AWS_KEYS)


def _replaced(credential: str) -> Withheld:
    problem = f"The unit does not request {credential}, so its tools received the invalid value `{STAND_IN}`"
    if credential not in _AWS.credentials:
        return Withheld(credential, problem)
    # The AWS CLI prefers the runner's keys to a profile that a script exports, and would use the wrong account.
    problem += ". A script that exports its own AWS_PROFILE must run without it"
    return Withheld(credential, problem, request="`AWS_*`")  # An AWS login consists of several variables.
