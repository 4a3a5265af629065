"""Generate the state of a project of Terraform roots, because 20,000 executions would take hours."""

import json
import re
import uuid
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from nyl.core.canonical import digest_bytes
from nyl.engine.rules.keys.execution_key import execution_key
from nyl.state.storage import codec
from nyl.units.terraform.driver import OpenTofuDriver
from scripts.benchmarks.workloads import NylWorld

_UNIQUE_ID = re.compile(r"(?:(?<=uid: ')|(?<=lineage ))[0-9a-f-]{36}")


def record_as_applied(world: NylWorld, environments: Sequence[str]) -> None:
    """Apply one root in the last environment, and copy its records to every root in every environment."""
    roots = sorted(path.name for path in (world.work / "roots").iterdir())
    applied = _AppliedRoot(world, environments[-1], roots[0])
    for environment in environments:
        desired = {"desired/environment.yaml": applied.environment_record(environment)}
        observed = {}
        for root in roots:
            desired[f"desired/units/{root}.yaml"], observed[f"observed/units/{root}.yaml"] = applied.unit_records(
                environment, root
            )
        _commit(world, f"refs/heads/nyl/{environment}/desired", desired)
        _commit(world, f"refs/heads/nyl/{environment}/observed", observed)


class _AppliedRoot:
    """The records of one real execution, as templates."""

    def __init__(self, world: NylWorld, environment: str, root: str) -> None:
        self._world = world
        self._environment = environment
        self._root = root
        world.program("reconcile", "-e", environment, "--unit", root).once()
        self._record = self._read("desired", "environment")
        self._desired = self._read("desired", f"units/{root}")
        self._observed = self._read("observed", f"units/{root}")
        origin = codec.Origin("", root)
        self._unit = codec.decode(codec.DESIRED_UNIT, codec.parse(self._desired.encode(), origin), origin)

    def environment_record(self, environment: str) -> str:
        return self._record.replace(self._environment, environment)

    def unit_records(self, environment: str, root: str) -> tuple[str, str]:
        """Return the desired and observed documents that this root would have in this environment."""

        def rename(text: str) -> str:
            return text.replace(self._environment, environment).replace(self._root, root)

        *modules, main = self._unit.inputs.files
        path = rename(main.path)
        own = replace(main, path=path, digest=digest_bytes((self._world.work / path).read_bytes()))
        spec = json.loads(rename(json.dumps(self._unit.resolved_spec)))
        key = execution_key(OpenTofuDriver(), spec, replace(self._unit.inputs, files=(*modules, own)))

        def copy(text: str) -> str:
            text = rename(text).replace(main.digest, own.digest).replace(self._unit.execution_key, key)
            return _UNIQUE_ID.sub(lambda old: str(uuid.uuid5(uuid.UUID(old[0]), key)), text)

        return copy(self._desired), copy(self._observed)

    def _read(self, ref: str, name: str) -> str:
        return self._world.git_output("-C", "../remote.git", "show", f"nyl/{self._environment}/{ref}:{ref}/{name}.yaml")


def _commit(world: NylWorld, ref: str, files: Mapping[str, str]) -> None:
    stream = [f"commit {ref}\ncommitter Benchmark <bench@example.com> now\ndata 11\nAdd records\nfrom {ref}^0\n"]
    stream += (f"M 644 inline {path}\ndata {len(text.encode())}\n{text}" for path, text in files.items())
    world.fast_import("".join(stream))
