"""Choose the files and the workspace that a generated unit uses in an environment that is added later."""

import re
from collections.abc import Mapping
from typing import Any

from nyl.adoption.terraform.units import ENVIRONMENT_NAME
from nyl.units.terraform.environment_names import clear_environments, is_production, words

_FILE_LISTS = ("varFiles", "backendFiles")
_MISSING_PATH = f"set-this-path-for-{ENVIRONMENT_NAME}"
"""Does not exist, so `nyl validate` fails once the unit is enabled in the new environment."""


def fallback(field: str, values: Mapping[str, Any]) -> Any:
    """Return a template that selects no other environment's file or workspace, or None if the field needs none.

    `field` is a path in the spec, such as `source.path`, and `values` has its value in each environment.
    """
    templates = [as_template(value, name) for name, value in values.items()]
    default: str | list[str]
    if field in _FILE_LISTS:
        shared = _shared_files(values)
        if all(shared.issuperset(files) for files in values.values()):
            return None
        usable = [each for each in templates if _has_only_own_files(each, shared)]
        default = [_MISSING_PATH]
    elif field in ("source.path", "workspace") and len(set(values.values())) > 1:
        # A constant needs no fallback, because two environments cannot claim one state.
        usable = [each for each in templates if ENVIRONMENT_NAME in each]
        default = ENVIRONMENT_NAME if field == "workspace" else _MISSING_PATH
    else:
        return None
    return min(usable, key=lambda each: len(exceptions(each, values)), default=default)


def as_template(value: Any, environment: str) -> Any:
    """Replace an environment's name with the placeholder."""
    return _substitute(value, rf"(?<![A-Za-z0-9]){environment}(?![A-Za-z0-9])", ENVIRONMENT_NAME)


def exceptions(template: Any, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that a template does not produce, by environment."""
    placeholder = re.escape(ENVIRONMENT_NAME)
    return {
        name: value
        for name, value in values.items()
        if value not in (template, _substitute(template, placeholder, name))
    }


def _shared_files(values: Mapping[str, list[str]]) -> set[str]:
    """Return the files for any environment. `prod.tfvars` is not one, even if `prod-eu` and `prod-us` share it."""
    common = set.intersection(*map(set, values.values()))
    if set(map(is_production, values)) == {True, False}:
        return common
    own_words = {word for name in values for word in words(name)}
    return {path for path in common if not clear_environments(path) and own_words.isdisjoint(words(path))}


def _has_only_own_files(template: list[str], shared: set[str]) -> bool:
    others = set(template) - shared
    return bool(others) and all(ENVIRONMENT_NAME in path for path in others)


def _substitute(value: Any, pattern: str, replacement: str) -> Any:
    if isinstance(value, Mapping):
        return {key: _substitute(item, pattern, replacement) for key, item in value.items()}
    if isinstance(value, list):
        return [_substitute(item, pattern, replacement) for item in value]
    return re.sub(pattern, replacement, value) if isinstance(value, str) else value
