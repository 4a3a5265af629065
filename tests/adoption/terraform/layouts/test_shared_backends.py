"""Backend files that several root modules share do not show where each module is deployed."""

import pytest

from nyl.adoption.terraform.layouts.deployments import ArgumentFile, RootFacts
from nyl.adoption.terraform.layouts.inference import Layout, infer_deployments


def files(pattern, *names, module=None):
    return [ArgumentFile(pattern.format(stage), frozenset(names), module) for stage in ("dev", "prod")]


SHARED = files("backends/{}.s3.tfbackend", "bucket")


@pytest.mark.parametrize(
    ("directories", "arguments", "needs_review"),
    [
        (["app", "dns"], SHARED, True),
        (["app", "dns"], [*SHARED, ArgumentFile("common.tfvars", frozenset({"size"}))], True),
        (["app"], SHARED, False),
        (["app", "dns"], SHARED[:1], False),
        (["dev/app", "prod/app", "prod/dns"], SHARED, False),
        (["app", "dns"], SHARED + files("app/{}.tfvars", "size", module="app"), False),
        (["app", "dns"], files("app/{}.tfbackend", "bucket", module="app"), False),
        (["app", "dns"], files("backends/app/{}.tfbackend", "bucket"), False),
        (["app", "dns"], files("backends/{}.tfbackend", "bucket", "key"), False),
    ],
)
def test_environments_that_only_shared_backend_files_name_need_a_review(directories, arguments, needs_review):
    variables = frozenset({"size"})
    roots = [RootFacts(directory, variables, variables, is_backend_complete=False) for directory in directories]
    first = infer_deployments(Layout(roots, arguments))[0]
    assert first.environment == "dev"
    assert any("shared backend files" in each.problem for each in first.problems) == needs_review


def test_alternative_backend_files_need_their_own_environments():
    arguments = files("app/{}.tfbackend", "bucket", module="app") + files(
        "app/app-{}.tfbackend", "bucket", module="app"
    )
    first = infer_deployments(Layout([RootFacts("app", is_backend_complete=False)], arguments))[0]
    assert any(each.disables and "each needs its own environment" in each.fix for each in first.problems)
