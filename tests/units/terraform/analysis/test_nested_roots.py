"""The files of a nested root module that are left out of the outer root's execution key."""

from typing import Any

import pytest

from nyl.units.inputs import DeclaredSource
from nyl.units.terraform.inputs import unit_inputs
from tests.support.source_trees import tree_of
from tests.support.terraform.blocks import output

BACKEND = 'terraform {\n  backend "s3" {}\n}\n'
MAIN, README, VARIABLES = "vpc/eks/main.tf", "vpc/eks/README.md", "vpc/eks/vars/prod.tfvars"
NESTED = {MAIN: BACKEND, README: "", VARIABLES: ""}


def unused(files: dict[str, str], /, root: str = "vpc", **spec: Any) -> frozenset[str]:
    """Return the unused files of a unit that declares all of `files`."""
    tree = tree_of({"vpc/main.tf": BACKEND, **files})
    source = DeclaredSource(tree, "", {"**": tuple(tree.files(""))})
    project = DeclaredSource(tree, "", {path: (path,) for path in spec.get("varFiles", ())})
    discover = unit_inputs({"source": {"path": root}, **spec}).files[0].discover
    assert discover is not None
    return discover(source, project).unused


def test_configuration_variable_backend_and_lock_files_are_unused_but_data_files_count() -> None:
    names = ("x.tofu", "parts/main.tf", "terraform.tfvars.json", "s3.tfbackend", "backend.hcl", ".terraform.lock.hcl")
    terraform_files = NESTED | {f"vpc/eks/{name}": "" for name in names}
    data_files = dict.fromkeys(("vpc/eks/rows.csv", "vpc/eks/policy.hcl", "vpc/eks/notes.md", "vpc/README.md"), "")
    assert unused(terraform_files | data_files) == terraform_files.keys()


def test_only_a_subdirectory_with_a_backend_or_cloud_block_is_a_root() -> None:
    hosted = {"vpc/hosted/main.tf": "terraform {\n  cloud {}\n}\n"}
    others = {"vpc/eks-parts/main.tf": "", "linked/main.tf": BACKEND, "main.tf": BACKEND}
    assert unused(NESTED | hosted | others) == {*NESTED, *hosted}


def test_the_outer_root_can_be_the_repositorys_root() -> None:
    assert unused({"main.tf": BACKEND, "README.md": "", **NESTED}, root=".") == {"vpc/main.tf", *NESTED}


@pytest.mark.parametrize(
    ("main", "counted"),
    [
        (output('file("eks/README.md")'), {README}),
        (output('fileset(path.module, "**/*.tfvars")'), {VARIABLES}),
        (output('fileset(path.module, "**")'), NESTED),
        (output("file(x.y.z)"), NESTED),
        ('module "eks" { source = "./eks" }', NESTED),
        ('module "parts" { source = "${abspath(path.module)}/eks/parts" }', NESTED),
        ('module "vpc" { source = "git::https://example.com/vpc.git?ref=v1.0.0" }', ()),
        ('data "archive_file" "a" { source_dir = path.module }', NESTED),
        ('data "external" "e" { program = ["x"] }', NESTED),
        ('resource "terraform_data" "d" {\n  provisioner "local-exec" { command = "make" }\n}', NESTED),
        ('module "unparsable" {', NESTED),
    ],
)
def test_files_count_if_the_outer_configuration_can_read_them(main: str, counted: set[str]) -> None:
    assert unused({**NESTED, "vpc/main.tf": main}) == NESTED.keys() - counted


@pytest.mark.parametrize(
    ("spec", "counted"),
    [
        ({"varFiles": [VARIABLES]}, {VARIABLES}),
        ({"files": ["vpc/**"]}, NESTED),
        ({"files": ["vpc/**"], "prepare": "make"}, NESTED),
        ({"env": {"optional": ["TF_CLI_ARGS"]}}, NESTED),
    ],
)
def test_files_count_if_the_spec_can_pass_them(spec: dict[str, Any], counted: set[str]) -> None:
    assert unused(NESTED, **spec) == NESTED.keys() - counted


def test_a_file_counts_if_the_outer_root_links_to_it() -> None:
    assert unused({**NESTED, "vpc/terraform.tfvars": "->eks/vars/prod.tfvars"}) == {MAIN, README}
