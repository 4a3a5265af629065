"""Where charts are found, and what they are made of."""

import subprocess
from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.git.objects import ObjectReader
from nyl.git.repository import Repository
from nyl.git.worktree.status import worktree_changes
from nyl.project.files.trees import CommitTree, WorktreeTree
from tests.kubernetes.expansion.building import committed, component, expand, helm_chart
from tests.support.environment import clean_environment
from tests.support.kubernetes.charts import MemoryTree, below, chart_files, packed
from tests.support.kubernetes.tools import HELM_VERSIONS
from tests.support.servers.chart_server import chart_server

pytestmark = pytest.mark.tools


def reported(path: Path, files: dict[str, str | bytes], *arguments: object, **options: object) -> tuple[str, str]:
    """Code and message of the error that an expansion ends with."""
    with pytest.raises(NylError) as caught:
        expand(path, files, *arguments, **options)  # type: ignore[arg-type]
    return caught.value.diagnostic.code.value, caught.value.diagnostic.message


@pytest.mark.parametrize(
    ("chart", "folder"),
    [
        ("./charts/web", "deploy/charts/web"),
        ("../shared/web", "shared/web"),
        ("/shared/web", "shared/web"),
        ("web", "deploy/charts/web"),
        ("group/web", "deploy/charts/group/web"),
        ("./", "deploy"),
    ],
)
def test_a_local_chart_is_relative_to_the_project_and_a_bare_name_is_searched(
    tmp_path: Path, chart: str, folder: str
) -> None:
    found = expand(tmp_path, below(folder, chart_files("web")), helm_chart(chart), within="deploy")
    assert found.manifests[0].helm_source == "web/templates/config.yaml"
    assert set(found.sources) == {f"{folder}/{each}" for each in chart_files("web")}


def test_the_first_search_path_that_has_a_chart_wins(tmp_path: Path) -> None:
    files = {**below("two/web", chart_files("second")), **below("three/web", chart_files("third"))}
    found = expand(tmp_path, files, helm_chart("web"), helm_chart_search_paths=("one", "two", "three"))
    assert found.manifests[0].helm_source == "second/templates/config.yaml"
    assert found.folders == {"one/web", "two/web"}


def test_a_chart_that_is_nowhere_names_where_it_was_looked_for(tmp_path: Path) -> None:
    code, message = reported(tmp_path, {}, helm_chart("web"), helm_chart_search_paths=("one", "two"))
    assert code == "NYL-CHART-MISSING"
    assert "apps/web.yaml:5" in message
    assert "one/web/Chart.yaml and two/web/Chart.yaml" in message


def test_a_component_is_not_looked_for_among_charts(tmp_path: Path) -> None:
    files = below("charts/example.com/v1/Web", chart_files("web"))
    assert reported(tmp_path, files, component("example.com/v1/Web"))[0] == "NYL-CHART-MISSING"


def test_a_path_out_of_the_repository_is_rejected(tmp_path: Path) -> None:
    assert reported(tmp_path, {}, helm_chart("../../web"), within="deploy")[0] == "NYL-PATH-REFUSED"


@pytest.mark.parametrize(
    ("target", "problem"),
    [
        ("../../../../x", "outside the repository"),
        ("/etc/hosts", "absolute"),
        ("x", "loop"),
        ("..", "loop"),
        ("y", "missing"),
    ],
)
def test_a_symlink_must_lead_to_files_of_the_repository(tmp_path: Path, target: str, problem: str) -> None:
    tree = MemoryTree(below("charts/web", chart_files("web")), links={"charts/web/templates/x": target})
    code, message = reported(tmp_path, {}, helm_chart("web"), tree=tree)
    assert code == "NYL-PATH-REFUSED"
    assert "the symlink charts/web/templates/x" in message
    assert problem in message


def test_a_chart_behind_a_symlink_does_not_hide_a_later_search_path(tmp_path: Path) -> None:
    files = {**below("linked", chart_files("web", values_yaml="text: linked")), **below("two/web", chart_files("web"))}
    tree = MemoryTree(files, links={"one/web": "../linked"})
    for paths, text in ((("one", "two"), "none"), (("one",), "linked")):
        [found] = expand(tmp_path, {}, helm_chart("web"), tree=tree, helm_chart_search_paths=paths).manifests
        assert found.value["data"] == {"text": text}


def test_a_pointer_of_git_lfs_in_a_chart_is_rejected(tmp_path: Path) -> None:
    pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 3\n"
    files = below("charts/web", {**chart_files("web"), "charts/part-1.0.0.tgz": pointer})
    code, message = reported(tmp_path, files, helm_chart("web"))
    assert code == "NYL-SOURCE-INPUT"
    assert "charts/web/charts/part-1.0.0.tgz" in message


def test_dependencies_of_a_chart_are_taken_from_its_directory(tmp_path: Path) -> None:
    declared = "dependencies: [{name: part, version: 1.2.3, repository: https://charts.example.com}]\n"
    chart = chart_files("web", {})
    chart["Chart.yaml"] += declared
    files = {**below("charts/web", chart), "charts/web/charts/part-1.2.3.tgz": packed("part", chart_files("part"))}
    found = expand(tmp_path, files, helm_chart("web"))
    assert found.manifests[0].helm_source == "web/charts/part/templates/config.yaml"


def test_values_that_a_chart_rejects_are_reported_in_its_words(tmp_path: Path) -> None:
    schema = '{"type": "object", "properties": {"text": {"type": "string"}}}'
    files = below("charts/web", {**chart_files("web"), "values.schema.json": schema})
    code, message = reported(tmp_path, files, helm_chart("web", values={"text": 3}))
    assert code == "NYL-CHART-FAILED"
    assert "text" in message
    assert "HelmChart web" in message


@pytest.mark.parametrize("commits", [True, False])
def test_charts_are_read_only_from_git_visible_files(tmp_path: Path, commits: bool) -> None:
    root = tmp_path / "project"
    environ = clean_environment(tmp_path / "home")
    for path, text in below("charts/web", chart_files("web")).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    (root / ".gitignore").write_text("ignored.yaml\n")
    git = ["git", "-C", str(root)]
    for arguments in (["init", "-q"], ["add", "-A"], ["commit", "-q", "-m", "x"]):
        subprocess.run([*git, *arguments], check=True, env=environ)
    (root / "charts/web/templates/ignored.yaml").write_text("this is: {{ no template")
    (root / "charts/web/values.yaml").write_text("text: changed\n")
    repository = Repository.discover(root, environ, SystemClock())
    with ObjectReader(repository) as reader:
        commit = CommitTree(reader, repository.resolve("HEAD") or "", "")
        tree = commit if commits else WorktreeTree(root, commit, worktree_changes(repository, ""), "")
        found = expand(tmp_path, {}, helm_chart("web"), tree=tree)
    assert [each.value["data"] for each in found.manifests] == [{"text": "none" if commits else "changed"}]


# Chart dependencies that are not in the charts/ directory.


NAMED = {"config.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Chart.Name }}-{{ .Chart.Version }}\n"}


def chart(name: str, dependencies: str = "", **extra: str) -> dict[str, str]:
    files = chart_files(name, NAMED, **extra)
    files["Chart.yaml"] += f"dependencies: [{dependencies}]\n"
    return below(f"charts/{name}", files)


NESTED = {
    **chart("web", "{name: db, version: 1.x, repository: 'file://../db', alias: store}"),
    **chart("db", "{name: lib, version: 1.2.3, repository: 'file://../lib'}"),
    **chart("lib", _helmignore="*.bak\n", templates__old_bak="{{ broken"),
}


@pytest.mark.parametrize("version", HELM_VERSIONS)
def test_file_dependencies_are_resolved_recursively(tmp_path: Path, version: str) -> None:
    result = expand(tmp_path, NESTED, helm_chart("web"), helm_version=version)
    assert {item.identity.name for item in result.manifests} == {"web-1.2.3", "store-1.2.3", "lib-1.2.3"}
    assert result.sources.keys() == NESTED.keys()
    assert result.folders == {"charts/web", "charts/db", "charts/lib"}


def test_file_dependencies_of_a_git_chart_come_from_its_commit(tmp_path: Path) -> None:
    other = committed(tmp_path / "other", NESTED)
    reference = {"repository": f"git+file://{other.root}", "name": "charts/web", "version": other.resolve("HEAD")}
    result = expand(tmp_path, {}, helm_chart(reference))
    assert (len(result.manifests), len(result.artifacts)) == (3, 3)


def test_remote_dependencies_use_their_locked_versions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with chart_server(tmp_path) as server:
        monkeypatch.setenv("SSL_CERT_FILE", str(server.ca))
        for version in ("1.0.0", "1.1.0", "2.0.0"):
            server.add_chart("db", version, chart_files("db", NAMED))
        db = f"name: db, repository: '{server.url}'"
        lock = f"dependencies: [{{{db}, version: 1.0.0}}, {{{db}, version: 2.0.0}}]"
        files = chart("web", f"{{{db}, version: 1.x, alias: old}}, {{{db}, version: 2.x, alias: new}}", Chart_lock=lock)
        result = expand(tmp_path, files, helm_chart("web"))
    assert {item.identity.name for item in result.manifests} == {"web-1.2.3", "old-1.0.0", "new-2.0.0"}
    assert list(result.artifacts) == [f"@chart/{server.url}#db@{version}" for version in ("1.0.0", "2.0.0")]


@pytest.mark.parametrize(
    ("dependency", "message"),
    [
        ("name: db, version: 1.x, repository: '@stable'", "not locked in Chart.lock"),
        ("name: db, version: 2.x, repository: 'file://../db'", "db 1.2.3 does not satisfy 2.x"),
        ("name: web, repository: 'file://.'", "form a cycle"),
        ("name: db, repository: 'file://../../../db'", "outside the repository"),
        ("name: db, repository: 'file:///db'", "absolute path"),
        ("name: db, version: 1.2.3", "missing in charts/ directory: db"),
    ],
)
def test_unresolvable_dependencies_are_errors(tmp_path: Path, dependency: str, message: str) -> None:
    with pytest.raises(NylError, match=message):
        expand(tmp_path, chart("web", f"{{{dependency}}}") | chart("db"), helm_chart("web"))
