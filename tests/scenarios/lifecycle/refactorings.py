"""Apply random refactorings to OpenTofu stacks and reconcile each with `--allow-teardown`.

No resource that is still declared may be destroyed, and every `current` unit must have an empty `tofu plan`.
"""

import random
import shutil
import subprocess
from dataclasses import dataclass

from tests.support.tools import tofu
from tests.support.worlds.stacks import environments, module, resource_ids, stack, tfstate
from tests.support.worlds.world import World

STEPS = ("rename", "rename_with_moved_from", "move", "copy_backend", "change_backend", "mistype", "old_clone")
_TYPOS = (("apiVersion", "apiversion"), ("gitops.nyl", "gitops.nyl.io"), ("OpenTofu", "Opentofu"), ("kind:", "knd:"))


@dataclass
class Stack:
    directory: str
    unit: str
    environment: str
    count: int = 1


class Refactorings:
    def __init__(self, directory, seed):
        self.random = random.Random(seed)
        self.world = environments(World(directory))
        self.stacks = [Stack("a", "a", "dev"), Stack("b", "b", "prod")]
        self.created = {"a": set(), "b": set()}
        self.history = []
        self.empty_plans = set()

    def run(self, rounds=1):
        """Applies every kind of step once per round, in random order. Raises AssertionError."""
        module(self.world, "intruder")
        for target in self.stacks:
            self.declare(target)
        self.world.initialise("dev", "prod")
        self.settle()
        for step in self.random.sample(STEPS * rounds, len(STEPS) * rounds):
            target = self.random.choice(self.stacks)
            self.history.append(f"{step} {target.environment}/{target.unit}")
            getattr(self, step)(target)
            self.reconcile()
            if self.random.random() < 0.4:
                self.settle()
        self.settle()

    def rename(self, target, **spec):
        self.world.remove(f"units/{target.unit}.yaml")
        target.unit = f"{target.directory}{len(self.history)}"
        self.declare(target, **spec)

    def rename_with_moved_from(self, target):
        self.rename(target, movedFrom=target.unit)

    def move(self, target):
        target.environment = "prod" if target.environment == "dev" else "dev"
        self.declare(target)

    def copy_backend(self, target):
        stack(self.world, f"copy{len(self.history)}", "intruder", target.directory, self.random.choice(("dev", "prod")))

    def change_backend(self, target):
        self.settle()
        stack(self.world, target.unit, target.directory, "elsewhere", target.environment)
        self.reconcile()
        assert not resource_ids(self.world, "elsewhere"), self.history
        self.declare(target)

    def mistype(self, target):
        file = self.world.project / f"units/{target.unit}.yaml"
        file.write_text(file.read_text().replace(*self.random.choice(_TYPOS)))

    def old_clone(self, target):
        clone = self.world.clone(f"old{len(self.history)}")
        target.count += 1
        self.settle()
        self.reconcile(clone)

    def declare(self, target, **spec):
        module(self.world, target.directory, target.count)
        stack(self.world, target.unit, target.directory, target.directory, target.environment, **spec)

    def settle(self):
        """Corrects the declarations and follows nyl's advice, after which every stack must be deployed."""
        self.history.append("settle")
        self.world.remove("units")
        for target in self.stacks:
            self.declare(target)
        results = self.reconcile()
        for (environment, unit), result in results.items():
            if result == "pending-teardown":
                self.world.nyl("state", "forget", "-e", environment, "--unit", unit)
        if "pending-teardown" in results.values():
            results = self.reconcile()
        for target in self.stacks:
            assert results[target.environment, target.unit] in ("current", "executed"), (self.history, results)
            assert len(self.created[target.directory]) == target.count, self.history

    def reconcile(self, cwd=None):
        if self.world.git("status", "--porcelain"):
            self.world.commit()
        results = {}
        for environment in self.random.sample(("dev", "prod"), 2):
            report = self.world.reconcile("-e", environment, "--allow-teardown", exits=(0, 1, 2, 3), cwd=cwd)
            assert "NYL-INTERNAL" not in report.codes, report.stderr
            if report.json.get("environments"):
                results |= {(environment, unit): result for unit, result in report.verdicts(environment).items()}
        for target in self.stacks:
            existing = resource_ids(self.world, target.directory)
            assert self.created[target.directory] <= existing, f"{target} was destroyed by {self.history}"
            self.created[target.directory] = existing
            if results.get((target.environment, target.unit)) == "current":
                assert self.plan_is_empty(target), f"{target} is current but has changes after {self.history}"
        return results

    def plan_is_empty(self, target):
        source = self.world.project / "stacks" / target.directory
        inputs = tuple(file.read_bytes() for file in (tfstate(self.world, target.directory), *source.glob("*.tf")))
        if inputs not in self.empty_plans and self.manual_plan_is_empty(target, source):
            self.empty_plans.add(inputs)
        return inputs in self.empty_plans

    def manual_plan_is_empty(self, target, source):
        copy = self.world.tmp / f"manual-{target.directory}"
        shutil.copytree(source, copy, dirs_exist_ok=True)
        options = {"cwd": copy, "env": self.world.environ, "capture_output": True}
        if not (copy / ".terraform").exists():
            backend = f"-backend-config=path={tfstate(self.world, target.directory)}"
            subprocess.run([tofu(), "init", backend], check=True, **options)
        return subprocess.run([tofu(), "plan", "-detailed-exitcode"], **options).returncode == 0
