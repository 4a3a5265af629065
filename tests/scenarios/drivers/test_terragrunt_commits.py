"""After each ordinary commit to a Terragrunt repository, nyl leaves the states that `terragrunt run --all` leaves."""

import json
import re
import subprocess
from contextlib import contextmanager

import pytest

from tests.support import tools
from tests.support.worlds.terragrunt import MODULE, declare, dependency, environments, local_root, stack

pytestmark = pytest.mark.slow

OLD, NEW, APP, CACHE = (f"live/dev/{name}/terragrunt.hcl" for name in ("old", "new", "app", "cache"))
SETTINGS = 'inputs = { owner = read_terragrunt_config(find_in_parent_folders("env.hcl")).locals.owner }\n'
FROZEN = 'exclude {\nif = true\nactions = ["apply"]\n}'
COMMON = 'include "common" { path = find_in_parent_folders("common.hcl") }'


def flagged(default):
    flag = f'feature "linked" {{ default = {default} }}\n' + dependency("../old", "enabled = feature.linked.value")
    return stack('${feature.linked.value ? dependency.old.outputs.value : "off"}', blocks=flag)


def common(path):
    return dependency(path, name="shared") + "inputs = { owner = dependency.shared.outputs.value }\n"


class Comparison:
    """Deploys each commit with both tools. They use the same path for their states, so they take turns."""

    def __init__(self, world):
        self.world = world
        self.states = world.tmp / "states"
        self.commits = 0
        world.commit()
        self.clone = world.clone("manual")

    def check(self, files, executed, exits=0):
        """Commit files, and assert that nyl executes only these units and leaves the same states."""
        for path, text in files.items():
            self.world.write(path, text)
        self.world.commit()
        self.commits += 1
        self.world.git("pull", "-q", cwd=self.clone)
        command = [tools.tool("terragrunt"), "run", "--all", "--non-interactive", "--", "apply"]
        with self._states_of("terragrunt"):
            environ = {"GOGC": "800", **self.world.environ}
            manual = subprocess.run(command, cwd=self.clone / "live", env=environ, capture_output=True, text=True)
            assert manual.returncode == 0, manual.stderr
            expected = self._contents()
        with self._states_of("nyl"):
            report = self.world.reconcile(exits=exits)
            assert self._contents() == expected
        assert {name for name, verdict in report.verdicts().items() if verdict == "executed"} == set(executed.split())
        return report

    @contextmanager
    def _states_of(self, tool):
        own = self.world.tmp / f"{tool}-states"
        own.mkdir(exist_ok=True)
        own.rename(self.states)
        yield
        self.states.rename(own)

    def _contents(self):
        contents = {}
        for file in self.states.rglob("*.tfstate"):
            state = json.loads(file.read_text())
            inputs = {each["name"]: each["instances"][0]["attributes"]["input"] for each in state["resources"]}
            contents[file.stem] = (inputs, state["outputs"])
        assert contents
        return contents


@pytest.mark.long
def test_ordinary_commits_leave_the_same_states(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    root = local_root(world.tmp / "states")
    world.write(".gitignore", ".nyl/\n.terragrunt-cache/\n.terraform.lock.hcl\n")
    world.write("root.hcl", root).write("module/main.tf", MODULE).write("live/env.hcl", 'locals { owner = "ops" }')
    world.write(OLD, stack("old")).write(NEW, stack("new")).write(APP, stack("app", "../old")).commit()
    world.write("live/prod/README.md", "").nyl("discover", "--write", "-e", "dev")
    both = Comparison(world.initialise("dev"))
    both.check({}, "old new app")

    # Repoint, add and remove a dependency. Each time, the consumer then follows only its present producers.
    both.check({OLD: stack("old-2")}, "old app")
    both.check({APP: stack("app", "../new")}, "app")
    both.check({NEW: stack("new-2")}, "new app")
    both.check({OLD: stack("old-3")}, "old")
    both.check({APP: stack("app", "../new", "../old"), OLD: stack("old-4")}, "old app")
    both.check({APP: stack("app", "../new")}, "app")
    both.check({"README.md": "Stacks"}, "")

    # Edit shared includes.
    both.check({"root.hcl": root + SETTINGS}, "old new app")
    both.check({"live/env.hcl": 'locals { owner = "platform" }'}, "old new app")
    both.check({"live/common.hcl": common("../old"), APP: stack("app", blocks=COMMON)}, "app")
    both.check({"live/common.hcl": common("../new")}, "app")

    # Freeze a producer with a pending change.
    assert "NYL-UNIT-HELD" in both.check({NEW: stack("new-3", blocks=FROZEN)}, "", exits=2).codes
    both.check({APP: stack("app-2", blocks=COMMON)}, "app", exits=2)
    both.check({NEW: stack("new-3")}, "new app")

    # nyl names a new directory, and deploys it once it has a unit.
    world.write(CACHE, flagged("false")).commit()
    for report in (world.report("validate"), world.plan("--preview")):
        assert ["live/dev/cache" in each["message"] for each in report.diagnostics] == [True]
    world.nyl("discover", "--write")
    both.check({}, "cache")

    # Toggle a feature flag that enables a dependency.
    both.check({OLD: stack("old-5")}, "old")
    both.check({CACHE: flagged("true")}, "cache")
    both.check({OLD: stack("old-6")}, "old cache")
    both.check({CACHE: flagged("false")}, "cache")

    # Neither tool destroys a removed directory's resources, and nyl reports that it keeps them.
    world.remove("live/dev/old").remove("units/old.yaml")
    assert both.check({CACHE: stack("cache")}, "cache").verdicts()["old"] == "retained"
    assert both.commits > 20


@pytest.mark.long
def test_a_reviewed_plan_deploys_a_new_output_to_a_dependent(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    world.write("root.hcl", local_root(world.tmp)).write("module/main.tf", MODULE)
    declare(environments(world, "dev"), "dev/net", stack("old"))
    declare(world, "dev/app", stack("app", "../net")).initialise("dev").reconcile()
    declare(world, "dev/net", stack("new")).commit()
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan("--preview").stdout)

    world.reconcile("--plan", plan)

    assert json.loads((world.tmp / "dev/app.tfstate").read_text())["outputs"]["value"]["value"] == ":app+:new"


@pytest.mark.long
def test_a_reviewed_plan_does_not_cover_the_fallback_for_a_key_that_a_dependency_removes(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    world.write("root.hcl", local_root(world.tmp))
    world.write("module/main.tf", MODULE + 'output "cidrs" { value = { (var.value) = "10.1.0.0/16" } }')
    declare(environments(world, "dev"), "dev/net", stack("office"))
    app = stack('${lookup(dependency.net.outputs.cidrs, "office", "0.0.0.0/0")}', blocks=dependency("../net"))
    declare(world, "dev/app", app).initialise("dev").reconcile()
    declare(world, "dev/net", stack("hq")).commit()
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan("--preview").stdout)

    assert world.reconcile("--plan", plan, exits=2).verdicts() == {"net": "executed", "app": "awaiting-approval"}


@pytest.mark.long
@pytest.mark.parametrize("consumer", ["dev", "prod"])
def test_a_producer_is_torn_down_only_after_its_consumer_has_stopped_reading_it(world, consumer):
    tools.tool("terragrunt"), tools.tool("tofu")
    world.write("root.hcl", local_root(world.tmp)).write("module/main.tf", MODULE)
    declare(environments(world, "dev", "prod"), "dev/net", stack("net"))
    declare(world, f"{consumer}/app", stack("app"))
    world.initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")

    def teardown(*options, exits=2):
        report = world.reconcile("--allow-teardown", *options, exits=exits)
        assert bool(json.loads((world.tmp / "dev/net.tfstate").read_text())["resources"]) == bool(exits)
        return report

    # Only the declaration names the directory, because the consumer has not run with this dependency.
    world.remove("units/dev/net.yaml").write(f"{consumer}/app/terragrunt.hcl", stack("app", "../../dev/net")).commit()
    assert re.search("used by (prod/)?app", world.plan().stdout)
    assert "remove the dependency on dev/net from the Terragrunt files of" in teardown().stdout
    world.reconcile("-e", consumer, exits=(0, 2))

    # Only the state names it, because the consumer has not run without it.
    world.write(f"{consumer}/app/terragrunt.hcl", stack("app")).commit()
    world.nyl("hold", "-e", consumer, "--unit", "app", "--reason", "Test")
    teardown()

    world.nyl("resume", "-e", consumer, "--unit", "app")
    world.reconcile("-e", consumer, exits=(0, 2))
    teardown(exits=0)
