"""Find the environment variables that select the version of a Terragrunt unit's remote module.

With `source = "git::https://ci:${get_env("TOKEN")}@example.com/parts.git//app?ref=${get_env("RELEASE")}"`, a new
`RELEASE` selects other code, whereas a new `TOKEN` does not. To tell them apart, nyl evaluates `source` once for each
variable, with only that one unknown, and checks whether another version appears.
"""

import re
from collections.abc import Mapping
from typing import Any

from nyl.units.terraform.analysis.terragrunt.config import CHECKOUT_NAME, TerragruntConfig
from nyl.units.terraform.analysis.terragrunt.state import passed_variables
from nyl.units.terraform.analysis.values import ANY, Value
from nyl.units.terraform.analysis.variables import RootVariables

_VERSION = re.compile(r"[?&](?:ref|rev|version)=([^&]*)")


def passed_version_variables(config: TerragruntConfig, spec: Mapping[str, Any]) -> list[str]:
    """Return the variables that select the module's version, and that the unit receives from the runner."""
    possible = _versions(config)
    can_vary = len(possible) > 1 or any(ANY in version for version in possible)
    passed = passed_variables(config, spec)
    if not (can_vary and passed):
        return []
    declared_value = RootVariables(spec, var_files=()).environment

    def versions_with(unknown: str) -> set[str]:
        def variable(name: str, default: Value) -> Value:
            if name == unknown:
                return CHECKOUT_NAME  # unlike `ANY`, it differs from other unknown text, such as a file's content
            if name in passed:
                return "value" if default == ANY else default
            return declared_value(name, default)

        return _versions(TerragruntConfig(config.reads.tree, config.directory, variable))

    usual = versions_with(unknown="")
    return [name for name in sorted(passed) if versions_with(unknown=name) - usual]


def _versions(config: TerragruntConfig) -> set[str]:
    """Return the versions that a remote `terraform.source` may have, such as `v1.0.0` for `?ref=v1.0.0`."""
    return {version for source in config.sources for version in _VERSION.findall(source)}
