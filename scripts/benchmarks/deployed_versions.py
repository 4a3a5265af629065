"""Compare `nyl get versions` with `nyl get units`, for many units in twelve environments.

Each unit is released once, at even distances in the history: half by a change to an input file, and half by a new tag
in the declaration. All other commits edit the README. Later stages deploy less often and lag further behind, so most
units are deployed from a commit that did not change them.

Reconciling all that would take an hour. The states are therefore copies of one unit's recorded deployment.
"""

import hashlib
import json
import re
import sys
import uuid
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from scripts.benchmarks.measure import Program, in_turns
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import ENVIRONMENT, NylWorld, environment_names, unit_document

_ENVIRONMENTS = environment_names(12)
_SAMPLE = "sample-unit"
_UUID = re.compile(r"(?<=uid: )'?[0-9a-f-]{36}'?")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_GOAL = 2


def deployed_versions(bench: Bench) -> Iterator[Row]:
    """`nyl get versions` against `nyl get units`, in a full and a shallow clone, and with a tenth of the history."""
    short = lay(bench.folder / "versions-short", bench.nyl, bench.units, commits=bench.units)
    long = lay(bench.folder / "versions-long", bench.nyl, bench.units, commits=10 * bench.units)
    for clone, option in (("full", "--no-local"), ("shallow", "--depth=1")):
        job = f"`nyl get versions`, {clone} clone"
        versions = _in_clone(long, clone, option, "versions")
        units = _in_clone(long, f"{clone}-units", option, "units")
        first, output = versions.capture()
        _check(output, bench.units)
        yield bench.cpu_ratio(f"{job}, first call", first, "`nyl get units`", units.once())
        repeated, baseline = in_turns(versions, units, bench.rounds)
        yield bench.cpu_ratio(job, repeated, "`nyl get units`", baseline, _GOAL)
        younger = _in_clone(short, clone, option, "versions")
        yield bench.cpu_ratio(f"{job}, first call", first, "a tenth of the history", younger.once(), _GOAL).off_page()
        repeated, baseline = in_turns(versions, younger, bench.rounds)
        yield bench.cpu_ratio(job, repeated, "a tenth of the history", baseline, _GOAL)


def lay(folder: Path, nyl: Path, units: int, commits: int) -> NylWorld:
    """Create a remote with this many commits after the first ones, and with the states of all environments."""
    world = NylWorld.with_files(folder, nyl, _unit_files(_SAMPLE, is_released=False))
    world.reconcile().once()
    sampled_commit = _remote(world, "rev-parse", "main").strip()
    _remote(world, "config", "uploadpack.allowFilter", "true")
    names = [f"u{number:04}" for number in range(units)]
    released_at = {name: (number + 1) * commits // units for number, name in enumerate(names)}
    world.fast_import("".join(_source_commits(released_at, commits)))
    history = _remote(world, "rev-list", "--reverse", "main").split()[-commits - 1 :]
    for ref in ("desired", "observed"):
        sample = _files_at(world, f"nyl/bench/{ref}")
        message = _remote(world, "log", "-1", "--format=%B", f"nyl/bench/{ref}")
        stream = []
        for stage, environment in enumerate(_ENVIRONMENTS):
            batch = 1 + 4 * stage
            last = max(commits // batch - stage, 0) * batch
            # The position in the history from which each unit was deployed. 0 is the commit that declares it.
            deployed = {name: -(-at // batch) * batch if at <= last else 0 for name, at in released_at.items()}
            files = {}
            for path, text in sample.items():
                text = text.replace("bench", environment)
                if _SAMPLE not in path:
                    files[path] = _for_all_units(text, names, sampled_commit, history[last])
                    continue
                for name, at in deployed.items():
                    copy = _copy(text, name, environment, is_released=at > 0)
                    files[path.replace(_SAMPLE, name)] = copy.replace(sampled_commit, history[at])
            summary = _for_all_units(message.replace("bench", environment), names, sampled_commit, history[last])
            parent = f"from refs/heads/nyl/bench/{ref}^0\ndeleteall\n"
            stream.append(_commit(f"nyl/{environment}/{ref}", summary, files, parent))
        world.fast_import("".join(reversed(stream)))
    return world


def _source_commits(released_at: Mapping[str, int], commits: int) -> Iterator[str]:
    declared = {f"{name}.yaml": ENVIRONMENT.replace("bench", name) for name in _ENVIRONMENTS}
    for name in released_at:
        declared |= _unit_files(name, is_released=False)
    yield _commit("main", "Declare the units", declared, f"from refs/heads/main^0\nD units/{_SAMPLE}.yaml\n")
    releases = {at: name for name, at in released_at.items()}
    for at in range(1, commits + 1):
        if name := releases.get(at):
            yield _commit("main", f"Release {name}", _unit_files(name, is_released=True))
        else:
            yield _commit("main", "Edit the README", {"README.md": f"{at}\n"})


def _unit_files(name: str, *, is_released: bool) -> dict[str, str]:
    tag, content = _version(name, is_released=is_released)
    spec = {
        "files": [f"inputs/{name}.txt"],
        "values": {"image": f"registry.example/app:{tag}", "replicas": "{{ values.replicas }}"},
        "command": ["/bin/true", "{{ environment.metadata.name }}"],
    }
    return {f"units/{name}.yaml": unit_document("Command", name, spec), f"inputs/{name}.txt": content}


def _version(name: str, *, is_released: bool) -> tuple[str, str]:
    """Return a unit's tag and the content of its input file."""
    if not is_released:
        return "1.0", "old\n"
    return ("1.1", "old\n") if int(name[-1]) % 2 else ("1.0", "new\n")


def _copy(text: str, name: str, environment: str, *, is_released: bool) -> str:
    """Turn a document of the sample unit into one of another unit, with an identity and digests of its own."""
    tag, content = _version(name, is_released=is_released)
    text = _UUID.sub(str(uuid.uuid5(uuid.NAMESPACE_DNS, f"{name}.{environment}")), text)
    text = _DIGEST.sub(lambda old: f"sha256:{hashlib.sha256(f'{old[0]}{name}{content}'.encode()).hexdigest()}", text)
    return text.replace(_SAMPLE, name).replace("app:1.0", f"app:{tag}")


def _for_all_units(text: str, names: Sequence[str], old_commit: str, commit: str) -> str:
    """Repeat each line that names the sample unit, and replace the source commit, except as the project's identity."""
    lines = []
    for line in text.splitlines(keepends=True):
        if _SAMPLE in line:
            lines += (line.replace(_SAMPLE, name) for name in names)
        else:
            lines.append(line.replace(old_commit, commit) if "source" in line.lower() else line)
    return "".join(lines)


def _commit(branch: str, message: str, files: Mapping[str, str], start: str = "") -> str:
    edits = "".join(f"M 100644 inline {path}\ndata {len(text)}\n{text}\n" for path, text in files.items())
    header = f"commit refs/heads/{branch}\ncommitter Bench <bench@example.com> now\n"
    return f"{header}data {len(message)}\n{message}\n{start}{edits}"


def _files_at(world: NylWorld, ref: str) -> dict[str, str]:
    paths = _remote(world, "ls-tree", "-r", "--name-only", ref).split()
    return {path: _remote(world, "show", f"{ref}:{path}") for path in paths}


def _remote(world: NylWorld, *arguments: str) -> str:
    return world.git_output("-C", "../remote.git", *arguments)


def _in_clone(world: NylWorld, name: str, option: str, listing: str) -> Program:
    world.git("clone", "-q", option, (world.folder / "remote.git").as_uri(), str(world.folder / name))
    return replace(world.program("get", listing, "-o", "json"), cwd=world.folder / name)


def _check(output: str, units: int) -> None:
    """Exit unless the first environment shows each unit's release, so that a failed search cannot look fast."""
    rows = json.loads(output)["details"]["versions"]
    found = sum(row["environments"]["bench"]["title"] == f"Release {row['unit']}" for row in rows)
    if found != units:
        sys.exit(f"nyl get versions found the origins of {found} of {units} units")
