"""The paths that a module reads, but that Git ignores."""

import pytest

from nyl.adoption.terraform.review import review_ignored_files
from nyl.units.terraform.root_module import RootModule
from tests.support.source_trees import tree_of

FILES = {".gitignore": "dist/\n*.zip\n/vendor\n!kept.zip\n", "src/a.js": "", "out/.gitignore": "*\n!.gitignore\n"}
ARCHIVE = 'data "archive_file" "a" {{\n source_dir = "{}"\n output_path = "${{path.module}}/a.zip"\n}}\n'
PROVISIONER = 'resource "terraform_data" "a" {\n provisioner "local-exec" { command = "make" }\n}\n'


def value(expression):
    return f"locals {{ a = {expression} }}\n"


def ignored(worktree, text, **spec):
    return RootModule(tree_of({**FILES, "app/main.tf": text}), "app", "tofu", spec).ignored_paths(worktree)


@pytest.mark.parametrize(
    ("text", "path"),
    [
        (value('fileset("../site/dist", "**")'), "site/dist/**"),
        (value('fileset("../src", "*.zip")'), "src/*.zip"),
        (value('fileset("../out", "**")'), "out/**"),
        (value('filesha256("${path.module}/b.zip")'), "app/b.zip"),
        (value('file("../dist/${x.y.z}.js")'), "dist/*.js"),
        (ARCHIVE.format("../dist"), "dist"),
        ('resource "aws_lambda_function" "a" { filename = "${path.module}/b.zip" }', "app/b.zip"),
        ('module "a" { source = "../vendor/a" }', "vendor/a"),
    ],
)
def test_an_ignored_path_is_found_before_it_is_built(tmp_path, text, path):
    assert ignored(tmp_path, text) == [path]
    assert ignored(tmp_path, text, prepare="make") == []


@pytest.mark.parametrize(
    "text",
    [
        ARCHIVE.format("../src") + value('filesha256("a.zip")'),
        ARCHIVE.format("dist") + 'resource "local_file" "a" { filename = "./dist/${x.y.z}.json" }',
        ARCHIVE.format("../dist") + PROVISIONER,
        value('file(".terraform/modules/a/b.zip")'),
        value('fileexists("b.zip") ? file("b.zip") : ""'),
        value('[file("../src/a.js"), file("kept.zip"), file("typo"), fileset("../src", "**"), fileset(".", "*.md")]'),
        'resource "aws_s3_object" "a" {\n key = "dist/b.zip"\n source = "../src/a.js"\n}',
        'resource "a" "a" {\n count = 0\n b = file("b.zip")\n}',
    ],
)
def test_generated_optional_and_committed_files_are_not_reported(tmp_path, text):
    (tmp_path / "app").mkdir()
    (tmp_path / "app/a.zip").touch()
    assert ignored(tmp_path, text) == []


def test_an_ignored_path_disables_the_unit_and_suggests_prepare(tmp_path):
    [problem] = review_ignored_files(tree_of(FILES), tmp_path, "app", ["dist/**"])
    assert problem.disables
    assert "../dist/**" in problem.problem
    assert "spec.prepare" in problem.fix
