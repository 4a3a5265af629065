"""The network operations that 200 previews add to a declared environment's reconcile, and those of an idle `prune`."""

import shutil
import sys
from collections.abc import Iterator
from dataclasses import replace

from nyl.project.resources import PREVIEW_REFS
from scripts.benchmarks.measure import Program
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import TEARDOWN, NylWorld
from tests.support.servers.http_git import HttpGit, serve

_PREVIEWS = 200
_OPERATIONS = " network operations"
_TEMPLATE = """\
apiVersion: gitops.nyl/v1
kind: EnvironmentTemplate
metadata: {name: review}
spec: {unitSelector: {matchLabels: {team: t0}}, values: {replicas: 1}, ttl: 3d}
"""


def previews(bench: Bench) -> Iterator[Row]:
    """Count each job's operations in a new depth-1 clone, first without a template and then with the previews."""
    world = NylWorld.lay(bench.folder / "previews", bench.nyl, 2, fields=TEARDOWN)
    previewed = world.work / "units/u0000.yaml"
    previewed.write_text(previewed.read_text() + "  claims: ['u0000/{{ environment.metadata.name }}']\n")
    world.push("Claim the resources of the previewed unit")
    world.reconcile().once()
    with serve(world.folder, world.environ) as server:
        without = dict(_reconciles(world, server))
        (world.work / "review.yaml").write_text(_TEMPLATE)
        world.push("Add a template")
        world.reconcile().once()
        _add_previews(world)
        for job, operations in _reconciles(world, server):
            yield bench.count(f"{job}, no previews", without[job], unit=_OPERATIONS).off_page()
            yield bench.count(f"{job}, {_PREVIEWS} previews", operations, without[job], _OPERATIONS)
        operations = _operations(world, server, world.program("preview", "prune"))
        job = f"`preview prune` without work, {_PREVIEWS} previews"
        yield bench.count(job, operations, 2, " network operation" + "s" * (operations != 1))
        yield bench.count(job, server.bytes_sent() / 1024, unit=" KiB").off_page()


def _reconciles(world: NylWorld, server: HttpGit) -> Iterator[tuple[str, int]]:
    yield "reconcile without changes", _operations(world, server, world.reconcile())
    world.change_one_unit()
    yield "reconcile of one changed unit", _operations(world, server, world.reconcile())


def _add_previews(world: NylWorld) -> None:
    """Deploy one preview, and copy its state under the other names, because 200 deployments would take minutes."""
    world.program("preview", "up", "pr-0").once()
    original = f"{PREVIEW_REFS}pr-0"
    commits = []
    paths = world.git_output("-C", "../remote.git", "ls-tree", "-r", "--name-only", original).splitlines()
    files = {path: world.git_output("-C", "../remote.git", "show", f"{original}:{path}") for path in paths}
    for name in (f"pr-{number}" for number in range(1, _PREVIEWS)):
        commits.append(f"commit {PREVIEW_REFS}{name}\ncommitter Benchmark <bench@example.com> now\ndata 0\n")
        commits.append(f"from {original}^0\n")
        for path, text in files.items():
            commits.append(f"M 100644 inline {path}\ndata <<END\n{text.replace('pr-0', name)}END\n")
    world.fast_import("".join(commits))
    listed = world.program("get", "environments").capture()[1]
    if listed.split().count("review") != _PREVIEWS:
        sys.exit(f"expected {_PREVIEWS} readable previews, but found:\n{listed}")


def _operations(world: NylWorld, server: HttpGit, job: Program) -> int:
    clone = world.folder / "clone"
    shutil.rmtree(clone, ignore_errors=True)
    world.git("clone", "-q", "--depth=1", server.url("remote.git"), str(clone))
    server.reset()
    replace(job, cwd=clone).once()
    return server.round_trips()
