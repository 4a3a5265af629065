"""Find the SOPS files from which a unit would get an earlier secret, or keeps one during a rollback's hold.

`sops_changes.py` reads the files, and `engine/rules/executions/older_secrets.py` has the rules.
"""

from nyl.core.diagnostics import Diagnostic
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.executions.older_secrets import OlderFile, held_secret_warning, older_file
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.source_commit.forks import Forks
from nyl.engine.source_commit.sops_changes import SopsChanges, UnitFile
from nyl.project.sops_files import EncryptedValues
from nyl.state.model.documents import DesiredUnit


class OlderSecrets:
    """Compares the SOPS files of a run's units with their deployed versions."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment, forks: Forks) -> None:
        self._prepared = prepared
        self._forks = forks
        self._changes = SopsChanges(workspace, prepared)

    def of(self, unit: CheckedUnit, ledger: Ledger) -> tuple[OlderFile, ...]:
        """Return the files whose earlier secrets need a person's approval before a unit runs."""
        # This is the document of the last execution that had effects. Even one that failed may have set a password.
        deployed = ledger.desired_of(unit.name)
        if deployed is None or not deployed.execution_key or not self._may_go_back(unit, deployed, ledger):
            return ()
        found = []
        for each in self._changes.of(unit, deployed, ledger):
            base = self._at_merge_base(unit, each.file, deployed)
            found.append(older_file(each.file.name, each.source, each.deployed, base=base, supplied=each.supplied))
        return tuple(dict.fromkeys(filter(None, found)))

    def held_warnings(self, unit: CheckedUnit, ledger: Ledger) -> tuple[Diagnostic, ...]:
        """Warn if a rollback's hold keeps a rotation in the source from reaching a unit."""
        deployed = ledger.desired_of(unit.name)
        if deployed is None or not is_rolled_back_unit(deployed):
            return ()
        # Here the roles are swapped: the deployed file is the one that may have the earlier values.
        found = (
            older_file(each.file.name, each.deployed, each.source, base=EncryptedValues(), supplied=each.supplied)
            for each in self._changes.of(unit, deployed, ledger)
            if each.deployed is not None
        )
        files = tuple(dict.fromkeys(filter(None, found)))
        return (held_secret_warning(self._prepared.name, unit.name, files),) if files else ()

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

    def _at_merge_base(self, unit: CheckedUnit, file: UnitFile, deployed: DesiredUnit) -> EncryptedValues:
        """Return the file from which a hotfix has started. It is empty for a rollback, and for a pinned `source`."""
        content = self._prepared.contents[unit.name].contents[file.source]
        is_in_source_commit = content.commit == self._prepared.source.commit
        base = self._forks.merge_base(deployed.source_commit) if is_in_source_commit else None
        values = self._changes.read(None, base, file.name) if base else None
        return values or EncryptedValues()
