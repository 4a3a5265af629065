"""The warning for a commit whose build only a promotion can deliver. Its advice is followed in `test_hotfixes.py`."""

from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.source_commit.kept_values import kept_value_warnings, with_unpromoted_builds
from tests.engine.projects import workspace
from tests.engine.rules.tables import table
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied


@table("source, warns", {"the promoted commit": ("HEAD^", False), "a commit with another build": ("HEAD", True)})
def test_only_another_build_warns_and_exits_2(tmp_path, source, warns):
    project = workspace(copied(tmp_path, pipeline.pending))
    invocation = open_invocation(project, Selection(("staging",)), SourceChoice(source))
    prepared = invocation.prepare("staging")
    _, snapshot = invocation.states.read(prepared.environment)
    assert bool(kept_value_warnings(project, prepared, snapshot)) is warns
    report = with_unpromoted_builds(EnvironmentReport("staging"), project, prepared, snapshot)
    assert (report.unpromoted_builds, report.exit) == ((("build",), 2) if warns else ((), 0))
