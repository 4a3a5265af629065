"""A file is recognized as another environment's own by its name."""

import pytest

from nyl.engine.rules.executions.counterparts import is_counterpart


@pytest.mark.parametrize(
    ("path", "other", "environment", "own", "expected"),
    [
        ("values-prod.yaml", "prod", "dev", "values-dev.yaml", True),
        ("prod/values.yaml", "prod", "dev", "dev/values.yaml", True),
        ("values-prod-eu.yaml", "prod-eu", "prod", "values-prod.yaml", True),
        ("values-prod.yaml", "prod", "prod-eu", "values-prod-eu.yaml", False),
        ("values-prod.yaml", "prod", "dev", "values.yaml", False),
        ("values-dev.yaml", "dev", "dev", "values-dev.yaml", False),
        ("products.yaml", "prod", "dev", "devucts.yaml", False),
    ],
)
def test_a_counterpart_differs_only_in_the_environments_name(
    path: str, other: str, environment: str, own: str, expected: bool
) -> None:
    assert is_counterpart(path, other, environment, {path, own}) is expected
