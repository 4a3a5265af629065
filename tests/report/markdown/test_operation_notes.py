"""The summary of an operation that stops or restarts deployments names the next workflow."""

import pytest

from nyl.project.resources import EnvironmentSource
from nyl.report.markdown.operation_notes import freeze_note, hold_note, resume_note, unfreeze_note
from nyl.report.markdown.run_details import MarkdownContext

CONTEXT = MarkdownContext(
    workflows={name: f"https://example.com/{name}.yml" for name in ("nyl-operate", "nyl-promote", "nyl-reconcile")},
    operations=frozenset({"resume", "unfreeze"}),
    branch="main",
    release_branches={"nyl-reconcile": frozenset({"stable"})},
)


@pytest.mark.parametrize(
    ("source", "ending"),
    [
        (EnvironmentSource(), "nyl-reconcile.yml>) workflow."),
        (EnvironmentSource(revision="stable"), "nyl-reconcile.yml>) workflow from the branch `stable`."),
        (EnvironmentSource(promotion_path="release"), "nyl-promote.yml>) workflow with `path: release`."),
    ],
)
def test_the_end_of_a_stop_names_the_workflow_that_deploys_the_environment(source, ending):
    assert resume_note("prod", "web", source, CONTEXT).endswith(ending)
    assert unfreeze_note("prod", source, CONTEXT).endswith(ending)


def test_a_stop_names_the_operation_that_ends_it():
    assert "`operation: resume`, `environment: prod`, `unit: web`" in hold_note("prod", "web", CONTEXT)
    assert "`operation: unfreeze`, `environment: prod`" in freeze_note("prod", "", CONTEXT)
    assert freeze_note("prod", "3d", CONTEXT).startswith("**`prod` is frozen (`until: 3d`).**")
