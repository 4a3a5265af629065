"""`nyl render`, and the parts of `nyl apply` that need no cluster."""

import json
from pathlib import Path

import pytest

from tests.support.kubernetes.project import RELEASE
from tests.support.worlds.trees import SETTINGS, WEB, TreeWorld


@pytest.fixture
def world(tmp_path: Path) -> TreeWorld:
    world = TreeWorld(tmp_path)
    world.with_image().bind("{platform/web: {image: {value: bound}}}")
    world.commit()
    return world


@pytest.mark.parametrize("own", ["", "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: web}\n"])
def test_render_prints_the_files_of_the_tree(world: TreeWorld, own: str) -> None:
    world.write(WEB, (world.root / WEB).read_text() + own)
    world.nyl("render-tree", "--output-dir", world.out)
    files = [world.out / "prod" / path for path in ("platform/web/namespace/web.yaml", SETTINGS)]
    printed = world.nyl("render", "--target", "prod", WEB).stdout
    assert printed == "---\n".join(each.read_text() for each in files)


def test_render_without_a_target_takes_none_though_there_is_one(world: TreeWorld) -> None:
    assert "region: none\n" in world.nyl("render", WEB).stdout
    assert "region: bound\n" in world.nyl("render", "--target", "prod", WEB).stdout


def test_a_flag_wins_over_the_file_of_inputs_and_that_over_the_binding(world: TreeWorld) -> None:
    world.write("local.yaml", "image: from-file\n").write("local.json", '{"image": "from-json"}')
    target = ("render", "--target", "prod", WEB)
    assert "region: from-file\n" in world.nyl(*target, "--inputs", "local.yaml").stdout
    assert "region: from-json\n" in world.nyl(*target, "--inputs", "local.json").stdout
    both = world.nyl(*target, "--inputs", "local.yaml", "--input", 'image="registry.example.com/api@sha256:4f0c"')
    assert "region: registry.example.com/api@sha256:4f0c\n" in both.stdout


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("--input", "image=unquoted"), "NYL-INPUT-BINDING"),
        (("--input", "image"), "NYL-INPUT-BINDING"),
        (("--input", "image=3"), "NYL-INPUT-INVALID"),
        (("--input", 'imag="x"'), "NYL-INPUT-BINDING"),
        (("--inputs", "missing.yaml"), "NYL-FILE-INACCESSIBLE"),
        (("--inputs", "list.yaml"), "NYL-INPUT-BINDING"),
        (("--inputs", "broken.yaml"), "NYL-YAML-INVALID"),
        (("--target", "prud"), "NYL-TARGET-UNKNOWN"),
        (("--target", "prod", "--application-group", "x"), "NYL-INPUT-BINDING"),
        (("--only-kind", "Deploymnt"), "NYL-OBJECT-MISSING"),
    ],
)
def test_meaningless_arguments_are_rejected(world: TreeWorld, arguments: tuple[str, ...], code: str) -> None:
    world.write("list.yaml", "- image\n").write("broken.yaml", "a: [\n")
    rejected = world.report("render", WEB, *arguments, exits=1)
    assert rejected.codes == {code}


@pytest.mark.parametrize("file", ["missing.yaml", "cluster.yaml", "."])
def test_a_file_without_a_release_is_rejected(world: TreeWorld, file: str) -> None:
    assert world.report("render", file, exits=1).codes == {"NYL-RELEASE-MISSING"}


@pytest.mark.parametrize(
    "arguments",
    [("--application-group", "platform"), ("--target", "prod", "--application-group", "platform", "--defaults-only")],
)
def test_incompatible_options_are_rejected(world: TreeWorld, arguments: tuple[str, ...]) -> None:
    assert "--application-group" in world.nyl("render", WEB, *arguments, exits=1).stderr


@pytest.mark.parametrize("command", [("render-tree", "--output-dir", "x"), ("diff-tree",), ("publish-tree",)])
@pytest.mark.parametrize("override", [("--input", "image=1"), ("--inputs", "x.yaml"), ("--defaults-only",)])
def test_commands_on_trees_take_no_overrides(
    world: TreeWorld, command: tuple[str, ...], override: tuple[str, ...]
) -> None:
    assert "No such option" in world.nyl(*command, *override, exits=1).stderr


@pytest.mark.parametrize("kind", ["ConfigMap", "configmap", "Namespace"])
def test_only_some_kinds_are_printed(world: TreeWorld, kind: str) -> None:
    shown = json.loads(world.report("render", "--target", "prod", WEB, "--only-kind", kind).stdout)
    assert [each.split()[0].lower() for each in shown["details"]["objects"]] == [kind.lower()]


def test_a_kind_may_name_its_group(world: TreeWorld) -> None:
    job = "---\napiVersion: batch/v1\nkind: Job\nmetadata: {name: once}\n"
    world.write(WEB, (world.root / WEB).read_text() + job)
    found = world.report("render", WEB, "--only-kind", "job.batch").json["details"]["objects"]
    assert found == ["Job.batch web/once"]


def test_the_file_may_be_named_from_any_directory(world: TreeWorld) -> None:
    here = world.root / "applications/platform"
    assert "region: bound\n" in world.nyl("render", "--target", "prod", "web.yaml", cwd=here).stdout


@pytest.mark.parametrize("directory", ["../other", "nested", "ignored/other"])
def test_a_release_of_another_checkout_needs_a_group_or_defaults(world: TreeWorld, directory: str) -> None:
    other = world.write("ignored/.gitignore", "*\n").root / directory
    world.git("init", "-q", other, cwd=world.tmp)
    (other / "web.yaml").write_text((world.root / WEB).read_text().replace("k8s.nyl", "k8s.gitops.nyl"))
    world.git("add", ".", cwd=other)
    world.git("commit", "-qm", "Add", cwd=other)
    rejected = world.report("render", "--target", "prod", other / "web.yaml", exits=1)
    assert rejected.codes == {"NYL-INPUT-BINDING"}
    assert "platform" in rejected.diagnostics[0]["message"]
    chosen = world.nyl("render", "--target", "prod", "--application-group", "platform", other / "web.yaml")
    assert "region: bound\n" in chosen.stdout
    assert "region: none\n" in world.nyl("render", "--target", "prod", "--defaults-only", other / "web.yaml").stdout


def test_manifests_are_utf8_whatever_the_locale(world: TreeWorld) -> None:
    world.data("grün")
    printed = world.nyl("render", WEB, environ={"PYTHONIOENCODING": "latin-1"}).stdout
    assert "region: 'grün'\n" in printed


def test_a_missing_kubectl_is_reported(world: TreeWorld) -> None:
    (world.tmp / "bin").mkdir()
    (world.tmp / "bin/git").symlink_to("/usr/bin/git")
    rejected = world.nyl("apply", WEB, exits=1, environ={"PATH": str(world.tmp / "bin")})
    assert "NYL-KUBECTL-UNAVAILABLE" in rejected.stderr


def test_a_file_without_a_release_is_rendered_but_not_applied(world: TreeWorld) -> None:
    world.write("plain.yaml", RELEASE.split("---")[1])
    assert "region: eu\n" in world.nyl("render", "--target", "prod", "plain.yaml").stdout
    assert world.report("apply", "plain.yaml", exits=1).codes == {"NYL-RELEASE-MISSING"}
