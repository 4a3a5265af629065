"""One real repository that a test module shares, and states that live in memory."""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from nyl.core.diagnostics import Location, NylError
from nyl.core.structs import replace
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import ReadState
from nyl.project.loading.environments import build_preview
from nyl.project.resources import Environment, StateLocation
from nyl.state.model.documents import Data, DesiredUnit, InputRecord, ObservedUnit, SourceRecord, UnitIdentity
from nyl.state.model.snapshot import StateSnapshot
from tests.engine.builders import API, S, desired, observed, receipt, snapshot
from tests.engine.projects import workspace
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

Declared = Mapping[str, Data]
"""Specs by `unit` for dev, or by `environment/unit`. A spec with a `source` is that of an OpenTofu unit."""
Recorded = tuple[DesiredUnit, ObservedUnit | None]


def script(**spec: Any) -> Data:
    """Return the spec of a Command with a teardown."""
    return {"command": ["./up.sh"], "teardown": ["./down.sh"], **spec}


def tofu(key: str, module: str = "", **spec: Any) -> Data:
    """Return the spec of an OpenTofu unit whose state is at `key` of an S3 bucket."""
    return {"source": {"path": module or key}, "backendType": "s3", "backend": {"bucket": "b", "key": key}, **spec}


def applied(address: str, spec: Data, outputs: Data | None = None, **fields: Any) -> Recorded:
    """Return the documents of a unit that succeeded. `fields` replace those of its desired document."""
    environment, name = _split(address)
    unit = UnitIdentity(environment, name, f"uid-{environment}-{name}", API, _kind(spec))
    document = desired(name, unit=unit, spec=spec, resolved_spec=spec, **fields)
    if "source" in spec:
        source = SourceRecord(document.source_commit, spec["source"]["path"])
        document = replace(document, inputs=InputRecord(sources={"/source": source}))
    return document, replace(observed(name, receipt(outputs=outputs or {})), unit=unit)


def at_commit(commit: str, units: Iterable[Recorded]) -> list[Recorded]:
    """Give a real source commit to the units that have the builders' placeholder."""
    return [(replace(each, source_commit=commit) if each.source_commit == S else each, known) for each, known in units]


def state_of(environment: str, *units: Recorded, **fields: Any) -> StateSnapshot:
    """Return the state of any environment."""
    state = snapshot(*units, **fields)
    return replace(state, environment=environment, record=replace(state.record, environment=environment))


class Commits:
    """Commits each distinct set of declarations once."""

    def __init__(self, directory: Path) -> None:
        self._world = World(directory, remote=False)
        self._world.commit()
        self._workspace = workspace(self._world)
        self._commits: dict[str, str] = {}

    def of(self, units: Declared, environments: Iterable[str] = ("dev", "prod"), **files: str) -> str:
        """Return a commit with exactly these units and environments. `files` are Terragrunt files by directory."""
        key = json.dumps([units, list(environments), files])
        if key not in self._commits:
            self._commits[key] = self._commit(units, environments, files)
        return self._commits[key]

    def checkout(self, commit: str, *, in_preview: bool = False) -> Workspace:
        """Return the workspace with `commit` as its HEAD. With `in_preview`, dev is a preview."""
        preview = build_preview("dev", {}, _selecting("dev"), Location("state.yaml"))
        self._workspace.head = commit
        self._workspace.declared_claims = {}
        self._workspace.worktree = self._workspace.project_at(commit)
        self._workspace.use_previews({"dev": preview} if in_preview else {})
        return self._workspace

    def _commit(self, units: Declared, environments: Iterable[str], files: Mapping[str, str]) -> str:
        resources = [resource("gitops.nyl/v1", "Environment", name, _selecting(name)) for name in environments]
        for address, spec in units.items():
            environment, name = _split(address)
            resources.append(resource(API, _kind(spec), name, spec, {"in": environment}))
            if "source" in spec:
                self._world.write(f"{spec['source']['path']}/main.tf", f"# {spec['source']['path']}\n")
        for directory, text in files.items():
            self._world.write(f"{directory}/terragrunt.hcl", text)
        return self._world.write("project.yaml", "---\n".join(resources)).commit()


class MemoryStates:
    """Stands in for `States`. A change to `remote` becomes visible with the next fetch."""

    def __init__(self, where: Workspace, **remote: StateSnapshot | NylError) -> None:
        self.workspace = where
        self.remote = remote
        self.preview_states: list[StateSnapshot] = []
        self.fetches = 0
        self._fetched: dict[str, StateSnapshot | NylError] | None = None

    def invalidate(self) -> None:
        self._fetched = None

    def batch_all(self) -> None:
        pass

    def read_all(self, environments: Iterable[Environment]) -> dict[str, ReadState | NylError]:
        return {each.name: self._read(each.name) for each in environments if each.name in self._fetch()}

    def store(self, environment: Environment) -> Any:
        return self._store(state_of(environment.name))

    def readable_previews(self) -> list[StateSnapshot]:
        return self.preview_states

    def previews(self) -> dict[str, ReadState | NylError]:
        return {state.environment: (self._store(state), state) for state in self.preview_states}

    def default_locations(self) -> dict[str, StateLocation]:
        return {name: StateLocation.usual(name) for name in self._fetch()}

    def open_unchecked_at(self, name: str, location: StateLocation) -> Any:
        state = self._fetch()[name]
        if isinstance(state, NylError):
            raise state
        return self._store(state)

    def _fetch(self) -> Mapping[str, StateSnapshot | NylError]:
        if self._fetched is None:
            self.fetches += 1
            self._fetched = dict(self.remote)
        return self._fetched

    def _read(self, name: str) -> ReadState | NylError:
        state = self._fetch()[name]
        return state if isinstance(state, NylError) else (self._store(state), state)

    def _store(self, state: StateSnapshot) -> Any:
        return SimpleNamespace(access=SimpleNamespace(repository=self.workspace.repository), read=lambda cached: state)


def _split(address: str) -> tuple[str, str]:
    environment, _, name = address.rpartition("/")
    return environment or "dev", name


def _kind(spec: Data) -> str:
    return "OpenTofu" if "source" in spec else "Command"


def _selecting(environment: str) -> Data:
    return {"unitSelector": {"matchLabels": {"in": environment}}}
