"""Recognize another environment's own file by its name, such as `values-prod.yaml` beside `values-dev.yaml`."""

import re
from collections.abc import Set


def is_counterpart(path: str, other: str, environment: str, opened: Set[str]) -> bool:
    """Return whether `path` is named after `other`, and an `opened` file is named alike after `environment`."""
    other_name = re.compile(rf"(?<![a-z0-9]){re.escape(other)}(?![a-z0-9])")
    # `prod-eu` probably uses the values of `prod` as its base.
    if other_name.search(environment) or not other_name.search(path):
        return False
    return other_name.sub(environment, path) in opened
