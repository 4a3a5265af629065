"""`nyl vendor` on the command line."""

import shutil

import pytest

from tests.support.kubernetes.charts import chart_files
from tests.support.kubernetes.project import PROJECT
from tests.support.kubernetes.tools import helm
from tests.support.servers.chart_server import chart_server
from tests.support.worlds.world import World

REMOTE = """
---
apiVersion: k8s.nyl/v1
kind: RemoteManifest
metadata: {name: more}
spec: {url: '%s/more.yaml', digest: 'sha256:0e4c1e8a0b6f52e3ad6b8ac3fa8e31b0a3ec5f1b5a5d3b8c1f7b0b6a5c3d2e1f'}
"""


@pytest.fixture
def project(world: World) -> World:
    for path, text in PROJECT.items():
        world.write(path, text)
    return world.write("nyl.toml", '[vendor]\nmode = "preferred"\n')


@pytest.mark.slow
def test_a_project_that_needs_nothing_from_elsewhere_reports_it(project: World) -> None:
    assert project.nyl("vendor").stdout == "no remote sources to vendor\n"
    assert project.nyl("vendor", "--check").stdout == "no remote sources to vendor\n"


def test_missing_files_exit_2_with_the_command_that_captures_them(project: World) -> None:
    path = "applications/platform/web.yaml"
    project.write(path, f"{PROJECT[path]!s}{REMOTE % 'https://127.0.0.1:9'}")
    found = project.nyl("vendor", "--check", exits=2)
    assert found.stdout.startswith("added   the file https://127.0.0.1:9/more.yaml@sha256:0e4c")
    assert "NYL-VENDOR-STALE" in found.stderr
    assert "run `nyl vendor` and commit the result" in found.stderr
    assert project.report("vendor", "--check", exits=2).json["details"]["captured"] == 0


def test_a_file_that_is_not_the_one_of_the_digest_ends_with_exit_1(project: World) -> None:
    with chart_server(project.tmp) as server:
        server.files["/more.yaml"] = b"other"
        path = "applications/platform/web.yaml"
        project.write(path, f"{PROJECT[path]!s}{REMOTE % server.url}")
        found = project.nyl("vendor", exits=1, environ=server.environ)
    assert "NYL-DOWNLOAD-CHANGED (applications/platform/web.yaml:11)" in found.stderr
    assert not (project.project / "vendor").exists()


@pytest.mark.tools
def test_a_vendored_chart_renders_offline_with_its_values_files(project: World) -> None:
    helm()
    path = "applications/platform/web.yaml"
    with chart_server(project.tmp) as server:
        server.add_chart("web", "1.2.3", chart_files("web", large_yaml="text: large\n"))
        chart = f"{{repository: '{server.url}', name: web, version: 1.2.3}}"
        for name, file in (("a", "$chart/large.yaml"), ("b", "values.yaml")):
            document = f"apiVersion: k8s.nyl/v1\nkind: HelmChart\nmetadata: {{name: {name}}}\n"
            document += f"spec: {{chart: {chart}, valueFiles: [{file}]}}\n"
            project.write(path, f"{(project.project / path).read_text()}---\n{document}")
        project.write("values.yaml", "text: mine\n").nyl("vendor", environ=server.environ)
    shutil.rmtree(project.project / ".nyl")
    rendered = project.nyl("render", "--offline", "--target", "prod", path).stdout
    assert "text: large" in rendered
    assert "text: mine" in rendered


def test_a_check_cannot_refresh(project: World) -> None:
    assert "--check cannot be combined with --refresh" in project.nyl("vendor", "--check", "--refresh", exits=1).stderr


def test_disabled_vendoring_is_reported_with_the_setting(project: World) -> None:
    project.write("nyl.toml", "")
    assert "NYL-VENDOR-DISABLED" in project.nyl("vendor", exits=1).stderr
