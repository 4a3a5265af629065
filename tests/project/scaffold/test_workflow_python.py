"""The version of Python that the generated workflows select."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.project.github_settings import GitHubSettings
from nyl.project.scaffold.workflow_templates import PLAN_WORKFLOW, Usage, render_workflows


@pytest.mark.parametrize("version", ["system", "3.15", "3.15.1", "3.20"])
def test_a_supported_python_reaches_the_workflows(version):
    assert version.encode() in render_workflows(GitHubSettings(python=version), Usage(deploys=False))[PLAN_WORKFLOW]


@pytest.mark.parametrize("version", ["3.11", "3.14.8"])
def test_no_workflow_is_generated_for_an_older_python(version):
    with pytest.raises(NylError, match="nyl needs Python"):
        render_workflows(GitHubSettings(python=version), Usage(deploys=False))
