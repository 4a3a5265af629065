"""Which plan files the job's own steps have made."""

import pytest

from nyl.action.report_directories import is_own_report, new_report_directory


@pytest.mark.parametrize(
    ("job", "text", "is_own"), [("deploy", "plan", True), ("deploy", "other", False), ("deploy-plan", "plan", False)]
)
def test_only_a_copy_of_this_jobs_report_is_its_own(tmp_path, job, text, is_own):
    environ = {"RUNNER_TEMP": str(tmp_path), "GITHUB_JOB": "deploy"}
    (new_report_directory(environ | {"GITHUB_JOB": job}) / "report.json").write_text(text)
    (tmp_path / "copy.json").write_text("plan")

    assert is_own_report(tmp_path / "copy.json", environ) is is_own
