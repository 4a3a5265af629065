"""Find the SOPS files from which a unit would get an earlier secret than the deployed one.

Suppose that `web` last ran at v2, and the source is v1. Each of its files that differs between the two is read at both
commits, and none is decrypted. A script's files include those that it has read without listing them.
`engine/rules/executions/older_secrets.py` has the rules.
"""

import posixpath
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.content import MAIN, CommitContent
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.secret_providers import secrets_name
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.forks import Forks
from nyl.engine.rules.executions.older_secrets import OlderFile, older_file
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.sops_files import EncryptedValues, encrypted_values
from nyl.state.model.documents import DesiredUnit, InputRecord, SourceRecord


class _File(NamedTuple):
    """An input file. `source` is MAIN or a source field, such as `/source`, and `name` is the path in a spec."""

    source: str
    name: str


class OlderSecrets:
    """Compares the SOPS files of a run's units with their deployed versions."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment, forks: Forks) -> None:
        self._workspace = workspace
        self._prepared = prepared
        self._forks = forks
        self._remote = cache(self._open_remote)
        self._is_available = cache(self._fetch)
        self._read = cache(self._read_file)

    def of(self, unit: CheckedUnit, ledger: Ledger) -> tuple[OlderFile, ...]:
        """Return the files whose earlier secrets need a person's approval before a unit runs."""
        # This is the document of the last execution that had effects. Even one that failed may have set a password.
        deployed = ledger.desired_of(unit.name)
        if deployed is None or not deployed.execution_key or not self._may_go_back(unit, deployed, ledger):
            return ()
        present = _digests(self._prepared.inputs[unit.name].record)
        earlier = _digests(deployed.inputs)
        # A release may have moved the file, so one that the deployed version lacks is compared with each removed one.
        removed = earlier.keys() - present.keys()
        counterparts = {
            file: (file,) if file in earlier else removed for file in present if present[file] != earlier.get(file)
        }
        counterparts |= {file: (file,) for file in self._changed_reads(unit, deployed, ledger)}
        found = (
            each for file in sorted(counterparts) for each in self._compare(unit, deployed, file, counterparts[file])
        )
        return tuple(dict.fromkeys(found))

    def _may_go_back(self, unit: CheckedUnit, deployed: DesiredUnit, ledger: Ledger) -> bool:
        # A preview is disposable, and its branch is routinely rewritten.
        if self._prepared.environment.is_preview:
            return False
        if unit.recorded is not None:
            return unit.name in self._prepared.restoring
        if self._prepared.source.is_chosen(ledger.snapshot.pause):
            return True
        # A pin that moves forward is an ordinary release, even if it reverts a rotation.
        is_pinned = bool(self._prepared.environment.source.commit)
        return is_pinned and not self._forks.contains(deployed.source_commit)

    def _changed_reads(self, unit: CheckedUnit, deployed: DesiredUnit, ledger: Ledger) -> Iterator[_File]:
        """Yield the files that a script has read without listing them, unless they are known to be unchanged."""
        receipt = ledger.receipt_of(unit.name)
        if receipt is None:
            return
        content = self._prepared.contents[unit.name].contents[MAIN]
        is_receipt_outdated = has_attempt(deployed, ledger.observed_of(unit.name))
        for path, blob in receipt.reads.items():
            entry = content.entries.find(path)
            if entry is not None and (entry.oid != blob or is_receipt_outdated):
                yield _File(MAIN, content.name_of(path))

    def _compare(
        self, unit: CheckedUnit, deployed: DesiredUnit, file: _File, counterparts: Collection[_File]
    ) -> Iterator[OlderFile]:
        """Compare a file of the source with the `counterparts` that the deployed version has in its place."""
        if not counterparts:
            return
        commits = self._prepared.contents[unit.name]
        content = commits.contents[file.source]
        repository = _repository_of(commits.records.get(file.source))
        values = self._read(repository, content.commit, file.name)
        assert values is not None  # The source's commits are fetched.
        if not values.versions:
            return
        base = self._at_merge_base(file, content, deployed)
        supplied = self._supplied_keys(unit, content, file)
        for counterpart in sorted(counterparts):
            record = deployed.inputs.sources.get(counterpart.source)
            commit = record.commit if record else deployed.source_commit
            newer = self._read(_repository_of(record), commit, counterpart.name)
            if older := older_file(file.name, values, newer, base=base, supplied=supplied):
                yield older

    def _at_merge_base(self, file: _File, content: CommitContent, deployed: DesiredUnit) -> EncryptedValues:
        """Return the file from which a hotfix has started. It is empty for a rollback, and for a pinned `source`."""
        is_in_source_commit = content.commit == self._prepared.source.commit
        base = self._forks.merge_base(deployed.source_commit) if is_in_source_commit else None
        values = self._read(None, base, file.name) if base else None
        return values or EncryptedValues()

    def _supplied_keys(self, unit: CheckedUnit, content: CommitContent, file: _File) -> Collection[str]:
        """Return the keys in the unit's `env.secrets`, if the file is the one from which nyl reads them."""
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


def _digests(inputs: InputRecord) -> dict[_File, str]:
    return {_File(file.source, file.path): file.digest for file in inputs.files if not file.unused}


def _repository_of(record: SourceRecord | None) -> str | None:
    """Return the URL of a source field's repository, or None for the project's."""
    return record.repository if record else None
