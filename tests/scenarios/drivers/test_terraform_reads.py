"""A Terraform unit runs when a file changes that it has read, and deploys what its tool deploys on its own."""

import subprocess

import pytest

from tests.support.worlds import seeds, terragrunt
from tests.support.worlds.seeds import BACKEND, declare, deployed, hook, provisioner
from tests.support.worlds.world import World

pytestmark = pytest.mark.linux

TOFU = "cd app && tofu init && tofu apply -auto-approve"
TERRAGRUNT = "cd app && terragrunt apply -auto-approve"
SEED = "${get_repo_root()}/scripts/seed.sh"


@pytest.fixture
def world(tmp_path):
    return seeds.project(World(tmp_path)).write("modules/app/main.tf", terragrunt.MODULE)


def local_exec(world, **spec):
    declare(world, "app", "app", **spec).write("app/main.tf", BACKEND + provisioner("../scripts/seed.sh"))
    return TOFU


def prepare(world):
    declare(world, "app", "app", prepare="scripts/seed.sh", files=["app/**"]).write("app/main.tf", BACKEND)
    return f"scripts/seed.sh && {TOFU}"


def submodule(world):
    library = World(world.tmp / "library")
    library.write(
        "main.tf", provisioner(f"""printf '${{file("${{path.module}}/../data/seed.sql")}}' > {world.tmp}/deployed""")
    )
    library.commit()
    world.git("submodule", "add", library.origin, "vendor")
    declare(world, "app", "app").write("app/main.tf", BACKEND + 'module "seed" { source = "../vendor" }')
    return TOFU


def with_hook(world, *arguments):
    declare(world, "app", "app", terragrunt=True).write("app/terragrunt.hcl", hook(*arguments))
    return TERRAGRUNT


def after_hook(world):
    return with_hook(world, "../modules//app", SEED)


def init_hook(world):
    return with_hook(world, "../modules//app", SEED, "init")


def hook_in_copy(world):
    return with_hook(world, "..//modules/app", "../../scripts/seed.sh")


def hook_after_second_copy(world):
    """A new file in the repository makes Terragrunt copy all of it again."""
    after_hook(world)
    write = 'before_hook "write" {\ncommands = ["plan"]\nexecute = ["touch", "${get_terragrunt_dir()}/stamp"]\n}\n'
    world.write("app/terragrunt.hcl", hook("..//modules/app", SEED).replace("after_hook", f"{write}after_hook"))
    return TERRAGRUNT


def hook_with_mocks(world):
    disabled = terragrunt.dependency("../db", "enabled = false", "mock_outputs = {}")
    declare(world, "app", "app", terragrunt=True).write("app/terragrunt.hcl", hook("../modules/app", SEED) + disabled)
    return TERRAGRUNT


def apply_directly(world, command):
    """Run the tool in the working tree, and return what it has deployed."""
    subprocess.run(command, shell=True, cwd=world.root, env=world.environ, check=True, capture_output=True)
    return deployed(world)


@pytest.mark.parametrize(
    "root",
    [
        local_exec,
        *(
            pytest.param(root, marks=pytest.mark.long)
            for root in (
                prepare,
                submodule,
                after_hook,
                init_hook,
                hook_in_copy,
                hook_after_second_copy,
                hook_with_mocks,
            )
        ),
    ],
)
def test_an_edit_of_a_file_that_was_read_is_deployed(world, root):
    command = root(world)
    world.initialise().reconcile()
    world.write("data/seed.sql", "2").commit()

    assert world.reconcile().verdicts() == {"app": "executed"}

    assert world.reconcile().verdicts() == {"app": "current"}
    by_nyl = deployed(world)
    (world.tmp / "deployed").unlink()
    assert by_nyl == apply_directly(world, command) == "2"


@pytest.mark.long
@pytest.mark.parametrize("source", ["/modules/app", "/modules//${values.module}"])
def test_a_stack_deploys_its_unlisted_module_and_ignores_other_modules(world, source):
    def module(text):
        return provisioner(f"printf {text} > {world.tmp}/deployed")

    seeds.stack(world, "${get_repo_root()}" + source, "app").write("modules/app/main.tf", module("1"))
    world.write("modules/db/main.tf", "").initialise().reconcile()
    world.write("modules/db/main.tf", "# edited").write("modules/README.md", "").commit()
    assert world.reconcile().verdicts() == {"app": "current"}

    world.write("modules/app/main.tf", module("2")).commit()
    world.reconcile()

    by_nyl = deployed(world)
    (world.tmp / "deployed").unlink()
    assert by_nyl == apply_directly(world, "cd stack && terragrunt --non-interactive stack run apply") == "2"


@pytest.mark.long
def test_a_rollback_restores_a_file_that_was_read(world):
    local_exec(world, routineReplacements=["terraform_data"])
    world.initialise().job()
    world.write("data/seed.sql", "2").commit()
    world.job()

    world.nyl("rollback", "-e", "dev", "--reason", "bad seed", "--yes")

    assert deployed(world) == "1"


@pytest.mark.long
@pytest.mark.parametrize("root", ["${get_repo_root()}", "$(git rev-parse --show-toplevel)"], ids=["named", "computed"])
def test_a_plan_names_a_file_that_a_hook_scans_and_files_excludes_it(world, root):
    with_hook(world, "../modules/app", f"grep -r --exclude-dir=.* password {root} || true")
    world.write("docs/guide.md", "1").initialise().reconcile()
    world.write("docs/guide.md", "2").commit()
    assert "docs/guide.md" in world.nyl("plan", "-e", "dev", exits=(0, 2)).stdout

    declare(world, "app", "app", terragrunt=True, files=["app/**", "!docs/**", "!units/**"]).commit()

    assert world.reconcile().verdicts() == {"app": "current"}


@pytest.mark.long
def test_a_plan_names_a_file_in_a_provisioners_working_directory_and_files_excludes_it(world):
    declare(world, "app", "infra/app").write("infra/app/main.tf", BACKEND + provisioner("cd ../.. && scripts/seed.sh"))
    world.write("README.md", "1").initialise().reconcile()
    world.write("README.md", "2").commit()
    assert "`README.md` changed" in world.nyl("plan", "-e", "dev", exits=(0, 2)).stdout

    declare(world, "app", "infra/app", files=["infra/app/**", "!README.md", "!units/**"]).commit()

    assert world.reconcile().verdicts() == {"app": "current"}


@pytest.mark.long
def test_a_pinned_module_does_not_run_for_the_source_commits_files(world):
    local_exec(world, source={"path": "app", "revision": "v1"})
    world.initialise().git("tag", "v1")
    world.git("push", "origin", "v1")
    world.reconcile()

    world.write("data/seed.sql", "2").commit()

    assert world.reconcile().verdicts() == {"app": "current"}


@pytest.mark.long
def test_a_stack_unit_runs_for_its_own_template_and_the_copies_that_it_reads(world):
    seeds.stack(world, "${get_repo_root()}/modules/app", "app")
    world.write(
        "catalog/unit/terragrunt.hcl", hook("${get_repo_root()}/modules/app", "cat ${get_terragrunt_dir()}/../db/port")
    )
    world.write("catalog/db/terragrunt.hcl", "").write("catalog/db/port", "1")
    db = 'unit "db" {\nsource = "../catalog/db"\npath = "db"\n}\n'
    world.write("stack/terragrunt.stack.hcl", (world.root / "stack/terragrunt.stack.hcl").read_text() + db)
    world.initialise().reconcile()

    def verdict_after_editing(path):
        world.write(path, (world.root / path).read_text() + "# edited\n").commit()
        return world.reconcile().verdicts()["app"]

    assert verdict_after_editing("catalog/db/terragrunt.hcl") == "current"
    assert verdict_after_editing("catalog/db/port") == "executed"
    assert verdict_after_editing("catalog/unit/terragrunt.hcl") == "executed"
