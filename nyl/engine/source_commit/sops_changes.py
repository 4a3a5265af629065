"""Find the SOPS files that a unit decrypts itself, and that differ between its deployed version and the source.

Suppose that `web` last ran at v2, and the source is v1. Each of its files that differs between the two is read at both
commits, and none is decrypted. A script's files include those that it has read without listing them.
"""

import posixpath
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.content import MAIN, CommitContent
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.secret_providers import secrets_name
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.sops_files import EncryptedValues, encrypted_values
from nyl.state.model.documents import DesiredUnit, InputRecord, SourceRecord


class UnitFile(NamedTuple):
    """An input file. `source` is MAIN or a source field, such as `/source`, and `name` is the path in a spec."""

    source: str
    name: str


class SopsChange(Struct, frozen=True):
    """A SOPS file's values in the source, and in a unit's deployed version."""

    file: UnitFile
    source: EncryptedValues
    deployed: EncryptedValues | None
    """None if the deployed commit is unavailable."""
    supplied: Collection[str]
    """The keys in the unit's `env.secrets`, if this is the file from which nyl reads them."""


class SopsChanges:
    """Reads the SOPS files of an environment's units, each at most once per commit."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment) -> None:
        self._workspace = workspace
        self._prepared = prepared
        self._remote = cache(self._open_remote)
        self._is_available = cache(self._fetch)
        self.read = cache(self._read_file)

    def of(self, unit: CheckedUnit, deployed: DesiredUnit, ledger: Ledger) -> Iterator[SopsChange]:
        """Yield the SOPS files that may differ from those of a unit's `deployed` document."""
        present = _digests(self._prepared.inputs[unit.name].record)
        earlier = _digests(deployed.inputs)
        # A release may have moved the file, so one that the deployed version lacks is compared with each removed one.
        removed = earlier.keys() - present.keys()
        counterparts = {
            file: (file,) if file in earlier else removed for file in present if present[file] != earlier.get(file)
        }
        counterparts |= {file: (file,) for file in self._changed_reads(unit, deployed, ledger)}
        for file in sorted(counterparts):
            yield from self._compare(unit, deployed, file, counterparts[file])

    def in_source(self, unit: str, file: UnitFile) -> EncryptedValues:
        """Return a file's values in the source. They are empty unless it is a SOPS file."""
        commits = self._prepared.contents[unit]
        repository = _repository_of(commits.records.get(file.source))
        values = self.read(repository, commits.contents[file.source].commit, file.name)
        assert values is not None  # The source's commits are fetched.
        return values

    def _changed_reads(self, unit: CheckedUnit, deployed: DesiredUnit, ledger: Ledger) -> Iterator[UnitFile]:
        """Yield the files that a script has read without listing them, unless they are known to be unchanged."""
        receipt = ledger.receipt_of(unit.name)
        if receipt is None:
            return
        content = self._prepared.contents[unit.name].contents[MAIN]
        is_receipt_outdated = has_attempt(deployed, ledger.observed_of(unit.name))
        for path, blob in receipt.reads.items():
            entry = content.entries.find(path)
            if entry is not None and (entry.oid != blob or is_receipt_outdated):
                yield UnitFile(MAIN, content.name_of(path))

    def _compare(
        self, unit: CheckedUnit, deployed: DesiredUnit, file: UnitFile, counterparts: Collection[UnitFile]
    ) -> Iterator[SopsChange]:
        """Pair a file of the source with the `counterparts` that the deployed version has in its place."""
        if not counterparts:
            return
        values = self.in_source(unit.name, file)
        if not values.versions:
            return
        supplied = self._supplied_keys(unit, self._prepared.contents[unit.name].contents[file.source], file)
        for counterpart in sorted(counterparts):
            record = deployed.inputs.sources.get(counterpart.source)
            commit = record.commit if record else deployed.source_commit
            yield SopsChange(file, values, self.read(_repository_of(record), commit, counterpart.name), supplied)

    def _supplied_keys(self, unit: CheckedUnit, content: CommitContent, file: UnitFile) -> Collection[str]:
        config = self._workspace.config.secrets.of(secrets_name(self._workspace, self._prepared.name))
        if not config.uses_sops or config.file is None:
            return ()
        is_same_file = posixpath.normpath(posixpath.join(content.folder, config.file)) == content.rooted(file.name)
        return tuple(unit.rendered.secrets.values()) if is_same_file else ()

    def _open_remote(self, repository: str | None) -> SourceRemote:
        return SourceRemote(self._workspace, repository)

    def _read_file(self, repository: str | None, commit: str, name: str) -> EncryptedValues | None:
        """Return a file's values, which are empty unless it is a SOPS file. None if the commit is unavailable."""
        if not self._is_available(repository, commit):
            return None
        remote = self._remote(repository)
        content = remote.content(commit)
        entry = content.entries.find(content.rooted(name))
        data = remote.objects.read(entry.oid) if entry and entry.is_regular else b""
        return encrypted_values(data, name)

    def _fetch(self, repository: str | None, commit: str) -> bool:
        with suppress(NylError):  # An outage must not fail a rollback, which a person can still approve.
            return self._remote(repository).has_commit(commit)
        return False


def _digests(inputs: InputRecord) -> dict[UnitFile, str]:
    return {UnitFile(file.source, file.path): file.digest for file in inputs.files if not file.unused}


def _repository_of(record: SourceRecord | None) -> str | None:
    """Return the URL of a source field's repository, or None for the project's."""
    return record.repository if record else None
