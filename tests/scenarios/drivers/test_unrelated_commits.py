"""Ten roots whose tools open many files for themselves stay current through ten unrelated commits."""

import pytest

from tests.support import tools
from tests.support.worlds import seeds, terragrunt
from tests.support.worlds.declarations import shell
from tests.support.worlds.seeds import BACKEND, INCLUDE, declare, hook, provisioner

pytestmark = [pytest.mark.linux, pytest.mark.long]

EXTERNAL = 'data "external" "a" { program = ["../scripts/settings.sh"] }\noutput "a" { value = data.external.a.result }'
ARCHIVE = 'data "archive_file" "a" {\ntype = "zip"\nsource_dir = "../function"\noutput_path = "../function.zip"\n}\n'
GENERATOR = 'resource "local_file" "a" {\nfilename = "../out/a"\ncontent = templatefile("../templates/a", {})\n}\n'
RANDOM = 'resource "random_id" "a" { byte_length = 1 }\n'
UNRELATED_COMMITS = (
    ("README.md", "docs/guide.md"),
    ("src/main.py", "src/new.py", "package.json"),
    ("modules/other/main.tf", "modules/README.md", "modules/new/main.tf"),
    (".tool-versions", "mise.toml"),
    (".gitignore", ".gitattributes", ".mailmap", ".terragrunt-excludes"),
    (".github/workflows/test.yml", "nyl.toml", "environments/dev.yaml"),
    ("live/legacy/terragrunt.hcl", "live/legacy/README.md", "live/new/terragrunt.hcl"),
    ("sized/prod.tfvars", "sized/nested/main.tf"),
    ("data/other.sql", "scripts/other.sh", "templates/b"),
    ("catalog/other/terragrunt.hcl", "out/b"),
)


def ten_roots(world):
    tools.terraform()
    tools.providers()
    seeds.project(world).write("data/settings.json", "{}").write("function/main.py", "").write("templates/a", "a")
    world.write("scripts/settings.sh", shell("git log -1 >/dev/null; cat ../data/settings.json"))
    world.write("modules/app/main.tf", terragrunt.MODULE).write("modules/random/main.tf", RANDOM)
    plain = {"seed": provisioner("../scripts/seed.sh"), "external": EXTERNAL, "archive": ARCHIVE, "local": GENERATOR}
    for name, text in plain.items():
        declare(world, name, name).write(f"{name}/main.tf", BACKEND + text)
    declare(world, "built", "built", prepare="cp -R function built/dist", files=["built/**"])
    world.write("built/main.tf", BACKEND + 'module "app" { source = "../modules/app" }')
    declare(world, "sized", "sized", "Terraform", varFiles=["sized/dev.tfvars"]).write("sized/dev.tfvars", "size = 1")
    world.write("sized/main.tf", BACKEND + 'variable "size" {}').write("sized/nested/main.tf", BACKEND)

    seeds.stack(world, "${get_repo_root()}/modules//${values.module}", "app")
    # The lock file and the hook's file change the directory that Terragrunt copies, which is the whole repository.
    copies_all = hook("${get_repo_root()}//modules/random", "date > ${get_terragrunt_dir()}/stamp", "init")
    reads_network = terragrunt.dependency("../network", 'mock_outputs = { value = "" }')
    only_parses_legacy = terragrunt.dependency("../legacy", "skip_outputs = true")
    source = 'terraform { source = "../../modules//app" }\n'
    wrapped = {
        "everything": copies_all,
        "network": INCLUDE + source,
        "consumer": INCLUDE + source + reads_network + only_parses_legacy,
    }
    for name, text in wrapped.items():
        declare(world, name, f"live/{name}", terragrunt=True).write(f"live/{name}/terragrunt.hcl", text)
    return world.write("live/legacy/terragrunt.hcl", INCLUDE + source)


def add_comment(world, paths):
    for path in paths:
        file = world.root / path
        world.write(path, f"{file.read_text() if file.exists() else ''}\n# edited\n")
    return world


def test_unrelated_commits_neither_run_nor_stop_a_unit(world):
    existing = [path for paths in UNRELATED_COMMITS for path in paths if "new" not in path]
    first = add_comment(ten_roots(world), existing).initialise().job(timeout=300)
    assert list(first.verdicts().values()) == ["executed"] * 10

    for paths in UNRELATED_COMMITS:
        add_comment(world, paths).commit()
        assert world.job().verdicts() == dict.fromkeys(first.verdicts(), "current"), paths

    add_comment(world, ["data/seed.sql", "function/main.py"]).write("data/settings.json", '{"a": "b"}').commit()
    verdicts = world.reconcile().verdicts()
    assert {name for name in verdicts if verdicts[name] == "executed"} == {"seed", "external", "archive", "built"}
