"""Image builds on a current Docker engine, compared with `docker buildx build --push`, and the cost of plans.

Both sides push to a registry on loopback. The Dockerfile's dependency step sleeps for ten seconds and writes 5 MB.
A first build starts with an empty engine. nyl's time is that of a whole reconcile, which also hashes, checks out and
records each context file.
"""

import os
import secrets
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from scripts.benchmarks.measure import Program, Sample, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.tables import DOCKER
from scripts.benchmarks.workloads import SERVICES, NylWorld, environment_names, monorepo_files, unit_document
from tests.support.servers.base_image import push_shell_image
from tests.support.servers.docker_engine import DockerEngine, docker_engine
from tests.support.servers.image_registry import ImageRegistry, started

_NYL = "nyl"
_SIDES = (_NYL, DOCKER)
_KINDS = ("OciImage", "Command")
_STORE = "containerd"
"""The classic image store cannot write a registry cache."""
_DOCKERFILE = """\
FROM {registry}/shell
WORKDIR /app
COPY requirements.txt .
RUN sleep 10 && head -c 5000000 /dev/urandom > dependencies
COPY src src
"""
_COPY_ONLY = "FROM scratch\nCOPY . /\n"


@dataclass(frozen=True)
class _Application:
    """A project with one image, which either nyl or Docker builds and pushes as `latest`."""

    world: NylWorld
    registry: ImageRegistry
    name: str
    program: Program

    def build(self, engine: DockerEngine) -> Sample:
        return replace(self.program, environ={**self.program.environ, **engine.environ}).once()

    def change(self, engine: DockerEngine) -> tuple[int, int]:
        """Build an edit to one source file. Return the steps that ran and the bytes of the new layers."""
        old_steps = self.registry.config(self.name, "latest")["history"]
        old_layers = {layer["digest"] for layer in self.registry.manifest(self.name, "latest")["layers"]}
        self.world.write({"web/src/main.py": f"print('{secrets.token_hex(4)}')\n"})
        self.world.push("Change one file")
        self.build(engine)
        # A cached step keeps its date in the image's history.
        steps = sum(step not in old_steps for step in self.registry.config(self.name, "latest")["history"])
        layers = self.registry.manifest(self.name, "latest")["layers"]
        return steps, sum(layer["size"] for layer in layers if layer["digest"] not in old_layers)


def images(bench: Bench) -> Iterator[Row]:
    """Image builds against `docker buildx build --push`. Needs root on Debian."""
    if os.geteuid() != 0:
        sys.exit("images: the Docker engine needs root; run `scripts/bench --only images` as root")
    registry = started(bench.folder / "registry")
    with docker_engine(_STORE) as engine:
        push_shell_image(engine, f"{registry.address}/shell")
        yield from _three_environments(bench, registry, engine)
        yield from _ten_images(bench, registry, engine)
    yield from _source_change(bench, registry, "warm engine", uses_cache=False)
    yield from _source_change(bench, registry, "empty engine with a registry cache", uses_cache=True)
    yield _first_build(bench, registry, "first build", files=0, goal=1.15)
    yield _first_build(bench, registry, "first build with 10,000 context files", files=10_000, goal=1.3)


def image_plans(bench: Bench) -> Iterator[Row]:
    """A plan of ten images whose context is a large repository, against ten Commands with the same inputs."""
    environments = environment_names(3)
    worlds = {kind: _large_repository(bench, kind, environments) for kind in _KINDS}
    samples: dict[str, list[Sample]] = {kind: [] for kind in _KINDS}
    for round_number in range(bench.rounds + 1):
        for kind in rotated(_KINDS, round_number):
            samples[kind].append(worlds[kind].checked_plan("execute", 10, environments))
    # The first round fills the cache.
    taken, baseline = (middle(samples[kind][1:]) for kind in _KINDS)
    yield bench.cpu_ratio("`plan` of 10 images in 3 environments, 27,000 files", taken, "10 Commands", baseline, 1.5)


def _large_repository(bench: Bench, kind: str, environments: Sequence[str]) -> NylWorld:
    """Create a monorepo with ten units that each read a service and a shared library."""
    files = monorepo_files()
    for service in SERVICES[:10]:
        name = service.removeprefix("services/")
        dockerfile = f"{service}/Dockerfile"
        specs: dict[str, dict[str, object]] = {
            "OciImage": {"context": {"path": "."}, "dockerfile": dockerfile, "repository": f"localhost/{name}"},
            "Command": {"files": [service, "libs/shared"], "command": ["true"]},
        }
        files[f"{name}.yaml"] = unit_document(kind, name, specs[kind])
        files[dockerfile] = _COPY_ONLY
        files[f"{dockerfile}.dockerignore"] = f"*\n!{service}\n!libs/shared\n**/*.env\n**/*.md\n**/node_modules\n"
    world = NylWorld.with_files(bench.folder / f"large-{kind}", bench.nyl, files, environments)
    world.git("repack", "-adq", "--window=0")  # packed as in a clone
    return world


def _three_environments(bench: Bench, registry: ImageRegistry, engine: DockerEngine) -> Iterator[Row]:
    environments = environment_names(3)
    unit = _unit(registry, "release", {"tags": ["{{ environment.metadata.name }}"]})
    files = {"web.yaml": unit, "web/Dockerfile": _COPY_ONLY}
    world = NylWorld.with_files(bench.folder / "release-images", bench.nyl, files, environments)
    builds = 0
    for environment in environments:
        engine.docker("system", "prune", "--all", "--force")
        builds += _count_builds(world, engine, environment)
    digests = {registry.digest("release", environment) for environment in environments}
    job = "a release to 3 environments with a tag each"
    yield bench.count(f"{job}: builds", builds, 1, " builds")
    yield bench.count(f"{job}: digests", len(digests), 1, " digests")


def _ten_images(bench: Bench, registry: ImageRegistry, engine: DockerEngine) -> Iterator[Row]:
    files = {"libs/shared/code": ""}
    for name in (f"service{number}" for number in range(10)):
        dockerfile = f"services/{name}/Dockerfile"
        files[f"{name}.yaml"] = _unit(registry, name, {"context": {"path": "."}, "dockerfile": dockerfile})
        files[dockerfile] = _COPY_ONLY
        files[f"{dockerfile}.dockerignore"] = f"*\n!services/{name}\n!libs/shared\n"
    world = NylWorld.with_files(bench.folder / "monorepo", bench.nyl, files)
    if _count_builds(world, engine) != 10:
        sys.exit("images: the first reconcile of 10 images did not log 10 builds")
    for changed, path, goal in (("one service", "services/service0/main.py", 1), ("a README", "README.md", 0)):
        world.write({path: "changed\n"})
        world.push(f"Change {changed}")
        job = f"10 images with ignore files, {changed} changes: builds"
        yield bench.count(job, _count_builds(world, engine), goal, " builds")


def _count_builds(world: NylWorld, engine: DockerEngine, environment: str = "bench") -> int:
    reconcile = world.program("reconcile", "-e", environment, "--progress", "plain")
    logged = Program(("sh", "-c", '"$@" 2>&1', "sh", *reconcile.argv), world.work, {**world.environ, **engine.environ})
    _, log = logged.capture()
    return log.count("#0 building with")


def _source_change(bench: Bench, registry: ImageRegistry, situation: str, *, uses_cache: bool) -> Iterator[Row]:
    steps: dict[str, int] = {}
    sizes: dict[str, int] = {}
    for side in _SIDES:
        application = _application(bench, registry, side, uses_cache=uses_cache)
        with docker_engine(_STORE) as engine:
            application.build(engine)
            if uses_cache:
                with docker_engine(_STORE) as empty:
                    steps[side], sizes[side] = application.change(empty)
            else:
                steps[side], sizes[side] = application.change(engine)
    job = f"one file changes, {situation}"
    yield bench.count_ratio(f"{job}: steps run", steps[_NYL], DOCKER, steps[DOCKER], 1, "")
    yield bench.count_ratio(f"{job}: new layers", sizes[_NYL], DOCKER, sizes[DOCKER], 1.1, " bytes")


def _first_build(bench: Bench, registry: ImageRegistry, job: str, files: int, goal: float) -> Row:
    samples: dict[str, list[Sample]] = {side: [] for side in _SIDES}
    for round_number in range(bench.rounds):
        for side in rotated(_SIDES, round_number):
            application = _application(bench, registry, side, files)
            with docker_engine(_STORE) as engine:
                samples[side].append(application.build(engine))
    return bench.ratio(job, middle(samples[_NYL]), DOCKER, middle(samples[DOCKER]), goal)


def _application(
    bench: Bench, registry: ImageRegistry, side: str, files: int = 0, *, uses_cache: bool = False
) -> _Application:
    name = f"web-{secrets.token_hex(4)}"
    spec: dict[str, object] = {"tags": ["latest"]}
    options = ["--push", "--provenance=false", "--tag", f"{registry.address}/{name}"]
    if uses_cache:
        cache = f"type=registry,ref={registry.address}/{name}:cache"
        spec["cache"] = {"from": [cache], "to": [f"{cache},mode=max"]}
        options += ["--cache-from", cache, "--cache-to", f"{cache},mode=max"]
    project = {
        "web.yaml": _unit(registry, name, spec),
        "web/Dockerfile": _DOCKERFILE.format(registry=registry.address),
        "web/requirements.txt": "flask\n",
        "web/src/main.py": "print()\n",
        **{f"web/src/{number // 20}/{number}.py": f"print({number})\n" * 100 for number in range(files)},
    }
    world = NylWorld.with_files(bench.folder / "application", bench.nyl, project)
    world.git("repack", "-adq", "--window=0")  # packed as in a clone
    world.forget_cache()
    docker = Program(("docker", "buildx", "build", *options, "web"), world.work, world.environ)
    return _Application(world, registry, name, world.reconcile() if side == _NYL else docker)


def _unit(registry: ImageRegistry, name: str, spec: Mapping[str, object]) -> str:
    repository = f"{registry.address}/{name}"
    defaults = {"context": {"path": "web"}, "repository": repository, "env": {"optional": ["DOCKER_*"]}}
    return unit_document("OciImage", name, {**defaults, **spec})
