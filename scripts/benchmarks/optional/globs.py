"""Compare a glob that starts with a wildcard with one that starts with a directory."""

from collections.abc import Iterator

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, unit_document

_WILDCARD = "**/*.proto"
_ANCHORED = "api/*.proto"


def globs(bench: Bench) -> Iterator[Row]:
    """Plan 200 new units in a repository of 10,000 files, with an empty cache. Both globs match the same ten files."""
    units = bench.units // 5
    files = bench.units * 10
    sources = {f"src/{number // 100}/{number}.py": f"{number}\n" for number in range(files - 10)}
    sources |= {f"api/{number}.proto": f"// {number}\n" for number in range(10)}
    worlds = {
        glob: NylWorld.with_files(bench.folder / f"globs-{number}", bench.nyl, sources | _units(units, glob))
        for number, glob in enumerate((_WILDCARD, _ANCHORED))
    }
    samples: dict[str, list[Sample]] = {glob: [] for glob in worlds}
    for _ in range(bench.rounds):
        for glob, world in worlds.items():
            world.forget_cache()
            samples[glob].append(world.checked_plan("execute", units))
    job = f"plan of {units} units with {_WILDCARD}, {files:,} files"
    yield bench.cpu_ratio(job, middle(samples[_WILDCARD]), _ANCHORED, middle(samples[_ANCHORED]))


def _units(count: int, glob: str) -> dict[str, str]:
    return {
        f"units/u{number}.yaml": unit_document("Command", f"u{number}", {"files": [glob], "command": ["/bin/true"]})
        for number in range(count)
    }
