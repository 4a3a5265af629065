"""Previews are opened, updated, closed and expired while nyl dies, loses its remote or sees a unit fail.

Three invariants are checked. The declared environment is untouched after every call. A `down` that exits 0 leaves no
resource of its preview. Once the faults stop, one `prune` leaves no resource and no ref of an expired preview.

CI runs a seeded sample. `scripts/soak exhaustive` crashes at every point and runs 20 histories.
"""

import json
import random
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.scenarios.faults.crash_matrix import LONG, Kill
from tests.support.environment import IS_EXHAUSTIVE
from tests.support.faults.effects import BROKEN_AFTER, EffectsWorld, Template, UnitPlan, changed
from tests.support.process.forks import KILLED, Faults, Outage
from tests.support.process.warm import warm_forks
from tests.support.servers.image_registry import buildah_environment, image_registry
from tests.support.tools import tofu
from tests.support.worlds.declarations import command, resource
from tests.support.worlds.previews import NAME

DAY = 86_400.0
FLEET = (
    UnitPlan("database", teardown="manual", retain=True, has_claims=True),
    UnitPlan("worker", "inspect", "converge", "database", has_claims=True),
)
"""`dev` and the previews run the same units."""
UP, DOWN, PRUNE = ("preview", "up", "pr-1"), ("preview", "down", "pr-1"), ("preview", "prune")
EFFECTS = [
    Kill(effect=(when, work, unit.name))
    for when in ("before", "after")
    for work in ("execution", "teardown")
    for unit in FLEET
]


@dataclass
class Simulation:
    """A world in which `dev` is deployed. `steps` describes the calls so far, for a failure's message."""

    world: EffectsWorld
    elsewhere: Callable[[], Mapping[str, str | None]] = dict
    """Returns the resources that are not files in the world's directory."""
    steps: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._declared = {name: value for name, value in self._contents().items() if "pr-" not in name}
        self._logged = len(self.world.log.read_text())

    def push(self, *units: UnitPlan) -> None:
        """Replace the pull request's commit, as a force push does. No branch of the remote contains it."""
        self.propose()
        self.world.declare(*units)
        self.commit()

    def commit(self) -> None:
        """Commit the working tree without pushing it."""
        self.world.git("add", "-A")
        self.world.git("commit", "-qm", "Propose", "--allow-empty")

    def propose(self) -> None:
        """Start a new commit for the pull request, without any unit."""
        self.world.git("checkout", "-q", "--detach", "main")
        self.world.git("rm", "-rq", "units")

    def call(self, operation: Sequence[str], kill: Kill | None = None, trace: Path | None = None) -> int:
        """Run a command with a fault, check the first two invariants, and return the exit code."""
        world, kill = self.world, kill or Kill()
        if kill.effect:
            world.die(*kill.effect)
        outage = Outage(world.origin, kill.outage, kill.loses_response) if kill.outage else None
        faults = Faults(kill.label, kill.index, signal.SIGTERM if kill.cancels else signal.SIGKILL, trace, None, outage)
        result = world.call(*operation, faults=faults)
        world.spare()
        self.steps.append(f"{' '.join(operation)} with {kill}: exit {result.code}\n{result.stderr}")
        assert result.code in (KILLED, -signal.SIGTERM, 0, 1, 2, 3, 4), self
        assert "NYL-INTERNAL" not in result.stderr, self
        assert self._declared.items() <= self._contents().items(), self
        effects = [line.split() for line in world.log.read_text()[self._logged :].splitlines()]
        assert not any(words[0] == "begin" and words[2] == "dev" for words in effects), self
        if operation[1] == "down" and result.code == 0:
            assert not [name for name in self._contents() if name.startswith(operation[2])], self
        return result.code

    def finish(self) -> None:
        """Let every preview and lease expire, and check the third invariant."""
        self.world.later += DAY + BROKEN_AFTER
        assert self.call(PRUNE) == 0, self
        assert self._contents() == self._declared, self

    def _contents(self) -> dict[str, str | None]:
        resources = {file.name: file.read_text() for file in (self.world.tmp / "world").iterdir()}
        return {**resources, **self.elsewhere(), **self.world.refs()}

    def __repr__(self) -> str:
        return "\n".join(self.steps)


@pytest.fixture(scope="module")
def deployed(tmp_path_factory: pytest.TempPathFactory) -> Template:
    directory = tmp_path_factory.mktemp("previews")
    world = EffectsWorld.build(directory / "case", warm_forks(), FLEET)
    return Template.of(_deploy(world), directory / "kept")


def _deploy(world: EffectsWorld) -> EffectsWorld:
    spec = {"unitSelector": {"matchLabels": {}}, "ttl": "1d"}
    world.write("review.yaml", resource("gitops.nyl/v1", "EnvironmentTemplate", "review", spec)).commit()
    world.nyl("reconcile", "-e", "dev")
    return world


@pytest.mark.parametrize("step", ["open", "update", "close", "expire"])
def test_a_step_that_dies_after_a_push_or_effect_is_cleaned_up(step: str, deployed: Template, tmp_path: Path) -> None:
    first = Simulation(deployed.copy())
    first.push(*FLEET)
    if step != "open":
        assert first.call(UP) == 0, first
    if step == "update":
        first.push(changed(FLEET[0], "two"))
    if step == "expire":
        first.world.later += DAY + 60
    prepared = Template.of(first.world, tmp_path / "prepared")
    operation, trace = {"close": DOWN, "expire": PRUNE}.get(step, UP), tmp_path / "trace"

    clean = Simulation(prepared.copy())
    assert clean.call(operation, trace=trace) == 0, clean
    kills = list(_kills(trace.read_text().splitlines()))
    for kill in kills if IS_EXHAUSTIVE else random.Random(step).sample(kills, 1):
        simulation = Simulation(prepared.copy())
        assert simulation.call(operation, kill) == KILLED, simulation
        simulation.finish()


def _kills(points: Sequence[str]) -> Iterator[Kill]:
    """A crash before a push leaves the same refs as one after the previous push."""
    return (Kill(point) for point in points if point.startswith(("after push", "after work")))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(20 if IS_EXHAUSTIVE else 1))
def test_a_random_history_of_two_previews_is_cleaned_up(seed: int, deployed: Template) -> None:
    choice, simulation = random.Random(seed), Simulation(deployed.copy())
    world = simulation.world
    for _ in range(8):
        name = choice.choice(("pr-1", "pr-2"))
        operation = choice.choice([("preview", "up", name)] * 3 + [("preview", "down", name), PRUNE])
        simulation.push(*(changed(unit, choice.choice("ab")) for unit in FLEET[: choice.choice((1, 2, 2))]))
        failing = (choice.choice(("execution", "teardown")), choice.choice(FLEET).name)
        world.fail(*failing, fails=choice.random() < 0.25)
        simulation.call(operation, _random_kill(choice))
        world.fail(*failing, fails=False)
        world.later += choice.choice((0, BROKEN_AFTER, BROKEN_AFTER, DAY))
    world.git("checkout", "-q", "main")
    assert simulation.call(("reconcile", "-e", "dev")) == 0, simulation
    simulation.finish()


def _random_kill(choice: random.Random) -> Kill | None:
    index = choice.randrange(16)
    outage = Kill(index=index, outage=LONG, loses_response=choice.random() < 0.5)
    return choice.choice((None, Kill(index=index), Kill(index=index, cancels=True), outage, choice.choice(EFFECTS)))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(20 if IS_EXHAUSTIVE else 1))
def test_commands_that_rename_swap_and_misdirect_their_claims_are_cleaned_up(seed: int, tmp_path: Path) -> None:
    choice, world = random.Random(seed), EffectsWorld.build(tmp_path, warm_forks(), ())
    simulation = Simulation(_deploy(_claiming(world, "db", [f"{NAME}.a"])))
    for _ in range(6):
        simulation.propose()
        files = choice.sample([f"{NAME}.{suffix}" for suffix in "abcd"], 4)
        if choice.random() < 0.15:
            files[0] = "dev.a"
        for unit in choice.sample(("db", "queue", "cache"), choice.choice((1, 2))):
            owned = [files.pop(0) for _ in range(choice.choice((1, 2)))]
            _claiming(world, unit, owned, fails=choice.random() < 0.25)
        _push(simulation, choice)
    assert simulation.call(DOWN) == 0, simulation
    simulation.finish()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(5 if IS_EXHAUSTIVE else 1))
def test_an_import_block_and_a_fixed_image_tag_change_no_declared_resource(seed: int, tmp_path: Path) -> None:
    tofu()
    choice, world, registry = random.Random(seed), EffectsWorld.build(tmp_path, warm_forks(), ()), image_registry()
    world.environ |= buildah_environment()
    repository = f"simulation-{seed}/web"

    def declare(version: str, *, imports: bool) -> EffectsWorld:
        _image(world, f"{registry.address}/{repository}", version)
        return _stack(world, version, imports=imports)

    def elsewhere() -> dict[str, str | None]:
        tags = {f"tag {tag}": registry.digest(repository, tag) for tag in ("latest", "dev", "v1", "v2")}
        return tags | dict.fromkeys(_stack_resources(world))

    simulation = Simulation(_deploy(declare("v1", imports=True)), elsewhere)
    for imports in choice.sample((True, False, True), 3):
        simulation.propose()
        declare(choice.choice(("v1", "v2")), imports=imports)
        _push(simulation, choice)
        assert "pr-1 legacy-bucket" not in _stack_resources(world), simulation
    assert simulation.call(DOWN) == 0, simulation
    simulation.finish()


def _push(simulation: Simulation, choice: random.Random) -> None:
    """Deploy the working tree, perhaps with a crash, and sometimes close the pull request."""
    simulation.commit()
    for operation in (UP, DOWN) if choice.random() < 0.2 else (UP,):
        simulation.call(operation, Kill(index=choice.randrange(24)) if choice.random() < 0.4 else None)
        simulation.world.later += BROKEN_AFTER


def _claiming(world: EffectsWorld, name: str, files: Sequence[str], *, fails: bool = False) -> EffectsWorld:
    """Declare a Command that creates and claims files, and may fail afterwards."""

    def step(script: str) -> list[str]:
        return ["sh", "-ec", f"cd {world.tmp}/world; {script}", "sh", *files]

    create = step(f'echo "$NYL_ENVIRONMENT" | tee "$@"; exit {int(fails)}')
    return world.write(f"units/{name}.yaml", command(name, create, teardown=step('rm -f "$@"'), claims=files))


def _image(world: EffectsWorld, repository: str, version: str) -> None:
    spec = {
        "context": {"path": "web"},
        "repository": repository,
        "tags": ["latest", version, NAME],
        "moveTags": True,
        "platforms": ["linux/amd64"],
        "builder": {"tool": "buildah"},
        "env": {"passthrough": sorted(buildah_environment())},
    }
    world.write("web/Dockerfile", "FROM scratch\nCOPY . /\n").write("web/main", version)
    world.write("units/image.yaml", resource("units.gitops.nyl/v1", "OciImage", "image", spec))


def _stack(world: EffectsWorld, version: str, *, imports: bool) -> EffectsWorld:
    text = f'terraform {{\n  backend "local" {{}}\n}}\nresource "terraform_data" "app" {{ input = "{version}" }}\n'
    if imports:
        text += 'resource "terraform_data" "old" {}\nimport {\n  to = terraform_data.old\n  id = "legacy-bucket"\n}\n'
    spec = {"source": {"path": "stack"}, "backend": {"path": f"{world.tmp}/{NAME}.tfstate"}}
    world.write("stack/main.tf", text)
    return world.write("units/stack.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "stack", spec))


def _stack_resources(world: EffectsWorld) -> list[str]:
    """Return each environment's name with the IDs in its OpenTofu state."""
    return [
        f"{file.stem} {instance['attributes']['id']}"
        for file in world.tmp.glob("*.tfstate")
        for found in json.loads(file.read_text() or "{}").get("resources", ())
        for instance in found["instances"]
    ]
