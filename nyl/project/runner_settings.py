"""Decide which variables `runner.variables` in nyl.toml may pass to every unit."""

import re

PROXIES = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy")
CREDENTIAL_NAME = re.compile(
    r"(^|_)(TOKEN|SECRET|PASSWORD|PASSWD|PASSPHRASE|KEY)$|SECRET|^TF_TOKEN_|^GOOGLE_(BACKEND_)?CREDENTIALS$",
    re.IGNORECASE,
)
_TERRAFORM_INPUT = re.compile(
    r"TF_(VAR_|CLI_ARGS|WORKSPACE$|CLOUD_|HTTP_)|KUBE_NAMESPACE$|PG(_CONN_STR|_\w+_NAME|HOST|DATABASE|USER)$"
)
"""nyl finds a module's files and state from the unit's spec, so the spec must list these variables."""


def variable_problem(name: str) -> tuple[str, str] | None:
    """Return why a variable cannot be listed, and the fix."""
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
        return (
            "an entry is not a variable's name",
            'list full names without values or patterns, such as `"HTTPS_PROXY"`',
        )
    if name == "TMPDIR" or name.startswith("NYL_"):
        return f"{name} is reserved for nyl", "remove it"
    move = "move it to `spec.env.optional` in the units that need it"
    if CREDENTIAL_NAME.search(name) or name.endswith("PASSWORD"):  # it would bypass every environment's `admission`
        return f"{name} is a credential", move
    if _TERRAFORM_INPUT.match(name):
        return f"{name} selects a Terraform module's values or state", move
    return None
