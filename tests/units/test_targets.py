"""Which of the runner's clusters, accounts and credentials reach a unit that does not request them."""

from nyl.units.targets import STAND_IN, target_variables
from nyl.units.withheld import Advisor
from tests.engine.rules.tables import table

KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "key"}
PROFILE = {"AWS_PROFILE": "sandbox"}
REGIONS = {"AWS_REGION": "a", "AWS_DEFAULT_REGION": "a"}
ROLE = {"AWS_ROLE_ARN": "role", "AWS_WEB_IDENTITY_TOKEN_FILE": "/token"}
CLUSTER = {"KUBECONFIG": "/staging", "KUBE_CTX": "a"}
TOKEN = {"GOOGLE_OAUTH_ACCESS_TOKEN": "token"}
FILE = "AWS_SHARED_CREDENTIALS_FILE"


def decide(environ, env, admitted=("*",)):
    return target_variables({"env": env}, environ, (), admitted)


@table(
    ("environ", "env", "expected"),
    {
        "selectors and settings": (PROFILE | REGIONS | CLUSTER, {}, {*PROFILE, *REGIONS, *CLUSTER}),
        "a credential": (KEYS | ROLE | {"GOOGLE_CREDENTIALS": "{}"}, {}, set()),
        "an empty value": ({"AWS_PROFILE": ""}, {}, set()),
        "null": (CLUSTER, {"values": {"KUBE_CTX": None}}, {"KUBECONFIG"}),
        "its own keys": (PROFILE | REGIONS, {"secrets": {"AWS_ACCESS_KEY_ID": "key"}}, set()),
        "its own region": (PROFILE | REGIONS, {"values": {"AWS_REGION": "b"}}, {"AWS_PROFILE"}),
        "its own endpoint": (PROFILE | REGIONS, {"values": {"AWS_ENDPOINT_URL": "b"}}, {*PROFILE, *REGIONS}),
        "its own project": ({"GOOGLE_PROJECT": "a"}, {"values": {"GOOGLE_CLOUD_PROJECT": "b"}}, set()),
        "its own context": (CLUSTER, {"values": {"HELM_KUBECONTEXT": "b"}}, {"KUBECONFIG"}),
        "its own kubeconfig": (CLUSTER, {"values": {"KUBE_CONFIG_PATH": "/b"}}, set()),
    },
)
def test_a_unit_receives_the_runners_selection_unless_it_has_its_own(environ, env, expected) -> None:
    assert set(decide(environ, env).passed) == expected


@table(
    ("environ", "env", "expected"),
    {
        "keys": (KEYS, {}, {*KEYS}),
        "keys that override the runner's profile": (KEYS | PROFILE, {}, {*KEYS}),
        "a role": (ROLE, {}, {"AWS_ROLE_ARN", *KEYS}),
        "a file": ({FILE: "/sandbox"}, {}, {FILE, *KEYS}),
        "a file with the requested profile": ({FILE: "/sandbox"} | PROFILE, {"optional": ["AWS_PROFILE"]}, {FILE}),
        "a request for a login that the runner lacks": (KEYS, {"optional": ["AWS_PROFILE"]}, {*KEYS}),
        "Google's": ({"GOOGLE_CREDENTIALS": "{}"}, {}, {"GOOGLE_CREDENTIALS"}),
        "keys beside its own endpoint": (KEYS, {"values": {"AWS_ENDPOINT_URL": "b"}}, {*KEYS}),
        "a token beside its own project": (TOKEN, {"values": {"GOOGLE_PROJECT": "b"}}, {*TOKEN}),
        "requested": (KEYS | ROLE, {"optional": ["AWS_*"]}, set()),
        "a requested profile": (KEYS | PROFILE, {"passthrough": ["AWS_PROFILE"]}, set()),
        "its own profile": (KEYS, {"values": {"AWS_PROFILE": "prod"}}, set()),
        "null": (KEYS, {"values": {"AWS_ACCESS_KEY_ID": None}}, set()),
        "null beside a role": (ROLE, {"values": {"AWS_ACCESS_KEY_ID": None}}, {"AWS_ROLE_ARN"}),
        "a role without a token": ({"AWS_ROLE_ARN": "role"}, {}, set()),
        "the default file": ({FILE: "/me/.aws/credentials", "HOME": "/me"}, {}, set()),
        "a GitHub-hosted runner": (KEYS | {"RUNNER_ENVIRONMENT": "github-hosted"}, {}, set()),
    },
)
def test_a_withheld_credential_is_invalid_if_a_tool_would_use_another_account(environ, env, expected) -> None:
    decided = decide(environ, env)
    assert decided.stand_ins == dict.fromkeys(expected, STAND_IN)
    assert bool(decided.replaced) == bool(expected)


def test_a_selector_that_the_environment_does_not_allow_gets_a_warning_unless_it_is_the_default() -> None:
    decided = decide(CLUSTER | REGIONS | {"AWS_PROFILE": "default"}, {}, admitted=["KUBE_CTX"])
    assert decided.passed == ("KUBE_CTX",)
    assert [each.variable for each in decided.denied] == ["KUBECONFIG"]


def test_the_fix_for_an_aws_key_requests_the_whole_login() -> None:
    [replaced] = decide(KEYS, {}).replaced
    assert "add `AWS_*` to `spec.env.optional`" in Advisor().fix(replaced)
    assert "exports its own AWS_PROFILE must run without it" in replaced.problem
