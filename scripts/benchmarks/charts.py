"""Count Helm's calls in the generated workflows, and time a plan with real charts.

A project can need more calls than these: `validate` also renders the local charts of previews, and of targets that
share a cluster.
"""

import hashlib
import shlex
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import deepcopy
from pathlib import Path

import yaml

from nyl.kubernetes.expansion.chart_archives import unpacked
from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Program, Sample, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ACTION
from tests.support.kubernetes.chart_projects import LoggedHelm, declare_publication, declare_release, declare_target
from tests.support.kubernetes.charts import below, chart_files
from tests.support.kubernetes.tools import helm
from tests.support.servers.chart_server import ChartServer, chart_server
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

_STAGES = ("dev", "staging", "prod")
_RELEASES = 20
_ACTION_NAME = "OWNER/nyl"
_CHART = {"name": "./chart"}
_VERSIONS_PER_CHART = 40
"""Helm downloads and parses the whole index for each chart. With 25 charts, it has 1,000 entries and about 1 MB."""


def chart_counts(bench: Bench) -> Iterator[Row]:
    """The calls of `helm template` in the generated workflows, for 20 chart Releases in three stages."""
    world = World(bench.folder / "chart-counts")
    logged = LoggedHelm(world, helm())
    with serve_git_host(world) as host:
        github = Hosting(host, actions={_ACTION_NAME: ACTION})
        _deploy_stages(world)
        logged.take_renders()

        def count(event: str, *, pull_request: int, merge: int) -> Iterator[Row]:
            for name, run, limit in (("pull request", github.propose, pull_request), ("merge", github.merge, merge)):
                if not run():
                    sys.exit(f"the run of the {name} failed\n{github.log}")
                job = f"{_RELEASES} charts in {len(_STAGES)} stages, {event}: {name}"
                yield bench.count(job, logged.take_renders(), limit, " renders")

        world.write("README.md", "# Platform\n")
        yield from count("a README changes", pull_request=0, merge=0)
        declare_release(world, "app1", chart=_CHART, values={"text": "new-value-{{ values.stage }}"})
        yield from count("one Release's values change", pull_request=3, merge=6)
        _require_published(world, "new-value")
        world.unit("image", writes={"reference": "new-image"})
        yield from count("an image changes", pull_request=0, merge=3)
        _require_published(world, "new-image")


def real_charts(bench: Bench) -> Iterator[Row]:
    """A plan of one edit with the charts in --charts, against `helm template` and --release."""
    archives = sorted(bench.charts.resolve().glob("*.tgz")) if bench.charts else []
    if not archives:
        sys.exit("pass --charts with a directory that has NAME.tgz and the values NAME.yaml for each chart")
    released = install_release(bench.folder / "charts-release", bench.release)
    world = World(bench.folder / "real-charts")
    # Each version plans against its own tree, so that both find only the edit.
    old_world = World(bench.folder / "real-charts-release")
    with chart_server(world.tmp) as server:
        charts = _serve(server, archives)
        for project, nyl in ((world, bench.nyl), (old_world, released)):
            project.environ.update(server.environ)
            _declare_charts(project, charts)
            Program((str(nyl), "reconcile", "-e", "dev"), project.root, project.environ).once()
        _require_same_manifests(world, old_world)

        def plan(nyl: Path, clone: Path, *options: str) -> Sample:
            return Program((str(nyl), "plan", "-e", "dev", *options), clone, world.environ, (0, 2)).once()

        def new_clone(project: World) -> Path:
            shutil.rmtree(project.tmp / "runner", ignore_errors=True)
            return project.clone("runner", "--depth=1")

        remote = {
            archive: (chart["name"], "--repo", chart["repository"], "--version", chart["version"])
            for archive, chart in charts.items()
        }
        sides: dict[str, Callable[[], Sample]] = {
            "helm": _template_all(world, remote).once,
            "local": _template_all(world, {archive: [str(archive)] for archive in archives}).once,
            "new": lambda: plan(bench.nyl, new_clone(world)),
            "released new": lambda: plan(released, new_clone(old_world)),
            "forced": lambda: plan(bench.nyl, new_clone(world), "--unit", "kubernetes", "--reapply"),
            "warm": lambda: plan(bench.nyl, world.root),
            "released": lambda: plan(released, old_world.root),
        }
        samples: dict[str, list[Sample]] = {name: [] for name in sides}
        for number in range(bench.rounds):
            for project in (world, old_world):
                project.write("edit.yaml", f"podAnnotations: {{edit: round-{number}}}\n").commit()
            for name in rotated(list(sides), number):
                samples[name].append(sides[name]())
    taken = {name: middle(each) for name, each in samples.items()}
    job = f"plan of one edit in {len(archives)} charts"
    yield bench.cpu_ratio(f"{job}, new runner", taken["new"], "helm template", taken["helm"], 0.5)
    yield bench.cpu_ratio(f"{job}, new runner", taken["new"], bench.release, taken["released new"])
    yield bench.cpu_ratio(f"{job}, new runner", taken["new"], "helm template without downloads", taken["local"])
    yield bench.cpu_ratio(f"{job}, all rendered", taken["forced"], "helm template", taken["helm"])
    yield bench.cpu_ratio(f"{job}, warm cache", taken["warm"], bench.release, taken["released"], 1.2)


def _deploy_stages(world: World) -> None:
    """Deploy charts whose values differ by stage. A Command supplies the image of `app0`."""
    for path, text in below("chart", chart_files("app")).items():
        world.write(path, text)
    for stage in _STAGES:
        world.environment(stage)
        bindings = {"platform/app0": {"image": from_unit("image", "reference")}}
        declare_target(world, stage, values={"stage": stage}, releaseInputs=bindings)
    declare_publication(world)
    world.unit("image", writes={"reference": "old-image"})
    values = {"text": "{{ values.stage }}-{{ inputs.image }}"}
    declare_release(world, "app0", release={"inputs": {"image": {"type": "string"}}}, chart=_CHART, values=values)
    for number in range(1, _RELEASES):
        declare_release(world, f"app{number}", chart=_CHART, values={"text": "{{ values.stage }}"})
    world.nyl("init", "--github", "--action", f"{_ACTION_NAME}@v1")
    world.initialise(*_STAGES)
    world.nyl("reconcile", *(f"--environment={stage}" for stage in _STAGES), timeout=600)


def _require_published(world: World, text: str) -> None:
    for stage in _STAGES:
        if not world.git("grep", text, f"deploy/{stage}", cwd=world.origin, check=False):
            sys.exit(f"the merge did not publish {text} to {stage}")


def _require_same_manifests(*worlds: World) -> None:
    trees = {world.git("rev-parse", "deploy/dev:dev/platform", cwd=world.origin) for world in worlds}
    if len(trees) > 1:
        sys.exit("this version and --release published different manifests")


def _serve(server: ChartServer, archives: Sequence[Path]) -> dict[Path, dict[str, str]]:
    """Serve the charts from one repository, whose index also lists earlier versions. Return each chart's reference."""
    entries = {}
    references = {}
    for archive in archives:
        content = archive.read_bytes()
        metadata = yaml.safe_load(unpacked(content).files["Chart.yaml"])
        entry = metadata | {"digest": hashlib.sha256(content).hexdigest(), "urls": [archive.name]}
        earlier = (deepcopy(entry) | {"version": f"0.0.{number}-old"} for number in range(1, _VERSIONS_PER_CHART))
        entries[entry["name"]] = [entry, *earlier]
        server.files[f"/{archive.name}"] = content
        references[archive] = {"repository": server.url, "name": entry["name"], "version": entry["version"]}
    # `helm repo index` writes YAML, which Helm parses more slowly than JSON.
    server.files["/index.yaml"] = yaml.safe_dump({"apiVersion": "v1", "entries": entries}).encode()
    return references


def _template_all(world: World, charts: Mapping[Path, Sequence[str]]) -> Program:
    """Return a script that renders each archive's chart, given the arguments that select it."""
    options = ("--include-crds", "--kube-version=1.33.0", f"--repository-config={world.tmp}/no-repositories.yaml")
    commands = (
        shlex.join(["helm", "template", *chart, *options, f"--values={archive.with_suffix('.yaml')}"])
        for archive, chart in charts.items()
    )
    return Program(("sh", "-c", " && ".join(commands)), world.tmp, world.environ)


def _declare_charts(world: World, charts: Mapping[Path, Mapping[str, str]]) -> None:
    """Declare a Release for each archive. The first one also reads the values in `edit.yaml`."""
    for number, (archive, chart) in enumerate(charts.items()):
        name = chart["name"]
        world.write(f"values/{name}.yaml", archive.with_suffix(".yaml").read_bytes())
        files = [f"values/{name}.yaml", *(["edit.yaml"] if number == 0 else [])]
        declare_release(world, name, release={"additionalNamespaces": ["kube-system"]}, chart=chart, valueFiles=files)
    declare_target(world, "dev")
    declare_publication(world, sharedNamespaces={"kube-system": {"owner": {"kind": "External"}}})
    world.write("edit.yaml", "{}\n").environment("dev").initialise()
