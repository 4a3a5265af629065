"""Trees of manifests: written into directories, compared, and published."""

from pathlib import Path

import pytest

from tests.support.kubernetes.project import CLUSTER, GROUP, REPOSITORY
from tests.support.worlds.trees import SETTINGS, WEB, TreeWorld


@pytest.fixture
def world(tmp_path: Path) -> TreeWorld:
    world = TreeWorld(tmp_path)
    world.commit()
    return world


# render-tree


def test_a_tree_is_written_and_stays(world: TreeWorld) -> None:
    first = world.report("render-tree", "--output-dir", world.out).json["details"]
    assert (first["target"], first["place"], first["source"]) == (
        "prod",
        str(world.out / "prod"),
        world.git("rev-parse", "HEAD"),
    )
    assert SETTINGS in first["added"]
    assert "region: one" in (world.out / "prod" / SETTINGS).read_text()
    again = world.report("render-tree", "--output-dir", world.out).json["details"]
    assert (again["added"], again["changed"], again["removed"], again["unchanged"]) == ([], [], [], first["files"])


def test_a_check_reports_whether_something_would_change_and_writes_nothing(world: TreeWorld) -> None:
    assert not world.out.exists()
    world.nyl("render-tree", "--output-dir", world.out, "--check", exits=2)
    assert not world.out.exists()
    world.nyl("render-tree", "--output-dir", world.out)
    world.nyl("render-tree", "--output-dir", world.out, "--check")
    world.data("two")
    stale = world.report("render-tree", "--output-dir", world.out, "--check", exits=2)
    assert stale.codes == {"NYL-TREE-STALE"}
    assert "region: one" in (world.out / "prod" / SETTINGS).read_text()


@pytest.mark.parametrize("options", [(), ("--check",)])
def test_edited_files_are_rejected_by_name_unless_forced(world: TreeWorld, options: tuple[str, ...]) -> None:
    world.nyl("render-tree", "--output-dir", world.out)
    (world.out / "prod" / SETTINGS).write_text("edited: true\n")
    rejected = world.report("render-tree", "--output-dir", world.out, *options, exits=1)
    assert rejected.codes == {"NYL-TREE-EDITED"}
    assert SETTINGS in rejected.diagnostics[0]["message"]
    forced = world.report("render-tree", "--output-dir", world.out, "--force")
    assert forced.json["details"]["edited"] == [SETTINGS]
    assert "region: one" in (world.out / "prod" / SETTINGS).read_text()


def test_a_tree_of_uncommitted_changes_names_no_source_commit(world: TreeWorld) -> None:
    world.data("two")
    assert world.report("render-tree", "--output-dir", world.out).json["details"]["source"] is None


@pytest.mark.parametrize("folder", ["..", "../work", ".git/x"])
def test_a_tree_is_written_neither_over_the_project_nor_into_gits_directory(world: TreeWorld, folder: str) -> None:
    world.write("target.yaml", (world.root / "target.yaml").read_text().replace("deploy}", "deploy, pathPrefix: ''}"))
    rejected = world.report("render-tree", "--output-dir", folder, exits=1)
    assert rejected.codes == {"NYL-PATH-REFUSED"}


def test_a_tree_is_not_written_among_its_own_sources(world: TreeWorld) -> None:
    world.write(
        "target.yaml", (world.root / "target.yaml").read_text().replace("deploy}", "deploy, pathPrefix: platform}")
    )
    rejected = world.report("render-tree", "--output-dir", "applications", exits=1)
    assert rejected.codes == {"NYL-PATH-REFUSED"}
    assert WEB in rejected.diagnostics[0]["message"]
    assert [each.name for each in (world.root / "applications/platform").iterdir()] == ["web.yaml"]


def test_a_tree_inside_the_project_is_not_a_source_of_the_next(world: TreeWorld) -> None:
    world.nyl("render-tree", "--output-dir", "rendered")
    world.commit()
    again = world.report("render-tree", "--output-dir", "rendered").json["details"]
    assert (again["added"], again["changed"], again["removed"]) == ([], [], [])


def test_without_a_target_the_only_one_is_taken_else_they_are_listed(world: TreeWorld) -> None:
    world.write("other.yaml", (world.root / "target.yaml").read_text().replace("{name: prod}", "{name: dev}\n"))
    text = (world.root / "other.yaml").read_text().replace("spec:\n", "spec:\n  clusterRef: {name: prod}\n")
    world.write("other.yaml", text)
    rejected = world.report("render-tree", "--output-dir", world.out, exits=1)
    assert "dev, prod" in rejected.diagnostics[0]["message"]
    world.nyl("render-tree", "--output-dir", world.out, "--target", "dev")
    assert (world.out / "dev/_nyl/index.json").exists()


# publish-tree


def test_a_tree_is_published_once(world: TreeWorld) -> None:
    first = world.report("publish-tree").json["details"]
    assert first["commit"] == world.head()
    assert "region: one" in world.published()
    again = world.report("publish-tree").json["details"]
    assert (again["commit"], world.head()) == (None, first["commit"])
    world.data("two").commit()
    world.nyl("publish-tree")
    assert "region: two" in world.published()


def test_an_unrelated_source_commit_makes_no_publication_commit(world: TreeWorld) -> None:
    world.nyl("publish-tree")
    head = world.head()
    world.write("README.md", "hello\n").commit()
    world.nyl("publish-tree")
    assert world.head() == head


@pytest.mark.parametrize("path", [WEB, "new.txt"])
def test_a_tree_is_published_only_from_a_clean_worktree(world: TreeWorld, path: str) -> None:
    world.write(path, "changed\n")
    rejected = world.report("publish-tree", exits=1)
    assert rejected.codes == {"NYL-WORKTREE-DIRTY"}
    assert path in rejected.diagnostics[0]["message"]
    assert not world.head()


def test_staged_changes_make_the_worktree_dirty(world: TreeWorld) -> None:
    world.data("two")
    world.git("add", "-A")
    assert world.report("publish-tree", exits=1).codes == {"NYL-WORKTREE-DIRTY"}


def test_an_author_may_be_named(world: TreeWorld) -> None:
    world.nyl("publish-tree", "--author", "Robot <robot@example.com>")
    assert world.git("log", "-1", "--format=%an <%ae>", "deploy", cwd=world.origin) == "Robot <robot@example.com>"


def test_hand_edits_on_the_branch_are_rejected_and_restored_with_force(world: TreeWorld) -> None:
    world.nyl("publish-tree")
    edited = world.by_hand({f"prod/{SETTINGS}": "edited: true\n", "README.md": "mine\n"})
    rejected = world.report("publish-tree", exits=1)
    assert (rejected.codes, world.head()) == ({"NYL-TREE-EDITED"}, edited)
    world.nyl("publish-tree", "--force")
    assert "region: one" in world.published()
    assert world.git("show", "deploy:README.md", cwd=world.origin) == "mine"


@pytest.mark.parametrize("command", [("render-tree", "--output-dir", "out"), ("diff-tree",), ("publish-tree",)])
def test_tree_commands_take_no_inputs_but_render_and_fetch_again_when_asked(
    world: TreeWorld, command: tuple[str, ...]
) -> None:
    assert "NYL-USAGE" in world.nyl(*command, "--input", "image=1", exits=1).stderr
    world.nyl(*command)
    world.nyl(*command, "--refresh", "--no-cache")


# diff-tree


def test_a_comparison_shows_what_a_publication_would_change(world: TreeWorld) -> None:
    world.nyl("publish-tree")
    same = world.nyl("diff-tree", "--detailed-exitcode").stdout
    assert same == f"# prod: 4 unchanged, compared with prod on deploy of {world.origin} at {world.head()}\n"
    world.data("two")
    shown = world.nyl("diff-tree").stdout
    assert f"+++ b/{SETTINGS}" in shown
    assert "-  region: one\n+  region: two\n" in shown
    assert world.nyl("diff-tree", "--stats").stdout.splitlines()[1] == f"{SETTINGS} | +1 -1"
    assert "region: one" in world.published()
    world.data('"one"')
    reported = world.nyl("diff-tree", "--detailed-exitcode", exits=2).stdout
    assert reported.startswith("# prod: only the index changed, 4 unchanged, ")


def test_a_comparison_shows_hand_edits_as_drift(world: TreeWorld) -> None:
    world.nyl("publish-tree")
    world.by_hand({f"prod/{SETTINGS}": "edited: true\n"})
    found = world.report("diff-tree")
    assert found.json["details"]["edited"] == [SETTINGS]
    assert [(each["code"], each["severity"]) for each in found.diagnostics] == [("NYL-TREE-EDITED", "warning")]
    assert "-edited: true" in found.json["details"]["differences"][0]["diff"]


def test_a_comparison_with_another_source_needs_no_publication(world: TreeWorld) -> None:
    world.data("two")
    shown = world.report("diff-tree", "--against", "source").json["details"]
    assert [(each["path"], each["change"]) for each in shown["differences"]] == [(SETTINGS, "changed")]
    world.commit()
    assert "@@" not in world.nyl("diff-tree", "--against", "source").stdout
    assert "+  region: two" in world.nyl("diff-tree", "--against", "source", "--source-ref", "HEAD~1").stdout
    assert world.report("diff-tree", "--against", "source", "--source-ref", "no-such", exits=1).codes == {
        "NYL-SOURCE-MISSING"
    }


def test_a_checkout_of_one_commit_is_compared_with_what_the_remote_has(world: TreeWorld) -> None:
    world.data("two").git("checkout", "-q", "--detach")
    world.git("update-ref", "-d", "refs/remotes/origin/main")
    command = ("diff-tree", "--against", "source", "--source-ref")
    assert "+  region: two" in world.nyl(*command, "origin/main").stdout
    for revision in (("HEAD~9",), ("nowhere", "--offline")):
        rejected = world.nyl(*command, *revision, exits=1).stderr
        assert "NYL-SOURCE-MISSING" in rejected
        assert f"Revision {revision[0]} was not found" in rejected


def test_a_repository_without_a_commit_has_no_source_to_compare_with(tmp_path: Path) -> None:
    rejected = TreeWorld(tmp_path).report("diff-tree", "--against", "source", exits=1)
    assert rejected.codes == {"NYL-SOURCE-MISSING"}
    assert "no commits" in rejected.diagnostics[0]["message"]


def test_a_target_that_another_source_does_not_have_is_all_new(world: TreeWorld) -> None:
    text = (world.root / "target.yaml").read_text()
    world.write(
        "target.yaml", text.replace("{name: prod}", "{name: new}").replace("spec:", "spec:\n  clusterRef: {name: prod}")
    )
    found = world.report("diff-tree", "--against", "source").json["details"]
    assert {each["change"] for each in found["differences"]} == {"added"}


def test_a_comparison_is_written_as_a_comment(world: TreeWorld) -> None:
    world.nyl("diff-tree", "--report", f"markdown:{world.tmp}/report.md")
    assert (world.tmp / "report.md").read_text().startswith("## Tree of `prod`: 4 added")


def test_a_cached_base_keeps_its_contents_when_an_included_file_is_edited(world: TreeWorld) -> None:
    release = (world.project / WEB).read_text()
    world.write(WEB, release.replace("---", "spec: {include: [more/x.yaml]}\n---", 1))
    included = "{apiVersion: v1, kind: ConfigMap, metadata: {name: x}, data: {level: %s}}"
    world.write("applications/platform/more/x.yaml", included % "info").commit()
    world.nyl("diff-tree", "--against", "source")

    world.write("applications/platform/more/x.yaml", included % "warn")

    assert "-  level: info\n+  level: warn\n" in world.nyl("diff-tree", "--against", "source").stdout


def test_a_source_ref_without_a_comparison_of_sources_is_a_usage_error(world: TreeWorld) -> None:
    assert "NYL-USAGE" in world.nyl("diff-tree", "--source-ref", "main", exits=1).stderr


# Other repositories


def test_a_tree_is_published_to_another_repository_and_known_offline_from_then_on(world: TreeWorld) -> None:
    other = world.tmp / "other.git"
    world.git("init", "-q", "--bare", other, cwd=world.tmp)
    text = (world.root / "target.yaml").read_text()
    world.write("target.yaml", text.replace("{revision", "{repositoryRef: {name: deploy}, revision"))
    world.write("repository.yaml", REPOSITORY.replace("https://git.example.com/team/deploy.git", f"file://{other}"))
    world.commit()
    assert world.report("diff-tree", "--offline").json["details"]["base"] is None
    commit = world.report("publish-tree").json["details"]["commit"]
    assert world.git("rev-parse", "deploy", cwd=other) == commit
    assert not world.head()
    offline = world.report("diff-tree", "--offline").json["details"]
    assert (offline["base"], offline["differences"]) == (commit, [])


def test_a_remote_that_is_deleted_is_reported_and_nothing_is_written(world: TreeWorld) -> None:
    world.origin.rename(world.tmp / "moved.git")
    assert world.report("publish-tree", exits=1, hurries=True).codes == {"NYL-REMOTE-UNAVAILABLE"}
    assert world.report("diff-tree", exits=1, hurries=True).codes == {"NYL-REMOTE-UNAVAILABLE"}
    world.nyl("render-tree", "--output-dir", world.out)


# Delete hooks


@pytest.mark.parametrize("command", ["publish-tree", "render-tree"])
def test_a_release_with_a_delete_hook_keeps_its_directory_until_it_is_used_again(
    world: TreeWorld, command: str
) -> None:
    def update() -> tuple[list[str], bool]:
        world.commit()
        report = world.report(command, *(("--output-dir", world.out) if command == "render-tree" else ()))
        details = report.json["details"]
        return [Path(path).name for path in details["removed"]], details["indexChanged"]

    hook = "---\n{apiVersion: v1, kind: Pod, metadata: {name: backup, annotations: {helm.sh/hook: pre-delete}}}\n"
    world.write(WEB, (world.project / WEB).read_text() + hook).write("applications/platform/.gitkeep", "")
    update()
    world.remove(WEB)
    assert update() == (["web.yaml"], True)
    assert update() == ([], False)
    if command == "render-tree":
        (world.out / "prod" / SETTINGS).unlink()
    else:
        world.by_hand({f"prod/{SETTINGS}": None})
    world.data("two")
    assert update() == (["backup.yaml"], True)


# Abandoned trees


@pytest.mark.parametrize(
    ("cluster", "keeps_target", "warns"), [("prod", False, True), ("other", False, False), ("other", True, False)]
)
def test_only_an_abandoned_tree_of_the_same_argo_cd_is_reported(
    world: TreeWorld, cluster: str, keeps_target: bool, warns: bool
) -> None:
    world.nyl("publish-tree")
    target = (world.project / "target.yaml").read_text().replace("{name: prod}", "{name: production}")
    world.write("new.yaml" if keeps_target else "target.yaml", f"{target}  clusterRef: {{name: {cluster}}}\n")
    world.write("other.yaml", CLUSTER.replace("{name: prod}", "{name: other}")).commit()
    assert ("NYL-APPLICATION-SHARED" in world.report("diff-tree", "--target", "production").codes) == warns


# Namespaces


def test_a_namespace_that_is_still_used_leaves_the_tree_only_after_it_was_retained(world: TreeWorld) -> None:
    def publish(namespace: str, exits: int = 0) -> set[str]:
        spec = f"{{syncPolicy: {{automated: {{prune: true}}}}, namespace: {{{namespace}}}}}"
        world.write("group.yaml", GROUP.replace("{}", spec)).commit()
        return world.report("publish-tree", "--force", exits=exits).codes

    publish("policy: Automatic")
    assert publish("create: false", exits=1) == {"NYL-NAMESPACE-IN-USE"}
    assert not publish("policy: Retain")
    assert not publish("create: false")
