"""Find the declared Commands, or *scripts*, that may have taken over the resources of a leaving script.

Suppose that a commit replaces `db` with `database`, and both have `teardown: dropdb shop`. Tearing down `db` would drop
the database of both, so `database` is its *twin*. Unrelated scripts can have equal teardowns too. Unless the two share
a claim, `database` therefore counts only if it was added, or got that teardown, since the last run.
"""

import posixpath
from collections.abc import Iterator, Mapping
from functools import cache

from nyl.core.diagnostics import Problems
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.attempts import for_teardown
from nyl.engine.rules.ledger import Ledger, LookAlike
from nyl.engine.rules.twins import has_same_teardown, have_claims
from nyl.project.units import SCRIPT_KIND, RenderedUnit, UnitAddress
from nyl.state.model.documents import Data, DesiredUnit


class DeclaredTwins:
    """Searches one commit for the twins of the ledger's scripts. Environments are rendered when first needed."""

    def __init__(self, workspace: Workspace, ledger: Ledger, commit: str) -> None:
        self._workspace = workspace
        self._ledger = ledger
        self._commit = commit
        self._environment = ledger.snapshot.environment
        self._recorded = ledger.recorded
        self._declared_units = cache(self._render)
        self._has_commit = cache(SourceRemote(workspace).has_commit)
        self.scripts_in = cache(self._scripts)

    def find(self, leaving: DesiredUnit) -> Iterator[LookAlike]:
        """Yield a leaving script's twins, first those in its own environment. A twin is a kind of `LookAlike`."""
        for environment in (self._environment, *self._other_environments()):
            other_environment = None if environment == self._environment else environment
            for unit in self.scripts_in(environment).values():
                if not self._shares_claim_or_teardown(leaving, UnitAddress(unit.name, environment), unit.spec):
                    continue
                shares_claim = have_claims(leaving.spec, unit.spec)  # If both have claims, only a shared one matches.
                if (
                    shares_claim
                    or self._is_new(unit, environment, leaving)
                    or self._has_copied_teardown(unit, environment, leaving)
                ):
                    yield LookAlike(unit, shares_resources=True, environment=other_environment)

    def _other_environments(self) -> list[str]:
        """Return the other environments to which a script may have been added since the last run."""
        # Nothing has been added since a run of this same commit, so the environments need not be rendered.
        if self._last_run_commits() == [self._commit]:
            return []
        project = self._workspace.partial_project_at(self._commit)
        return sorted(project.environments.keys() - {self._environment})

    def _shares_claim_or_teardown(self, leaving: DesiredUnit, address: UnitAddress, spec: Data) -> bool:
        """Return whether two scripts share a claim or, unless both have claims, have the same teardown."""
        # Teardowns can refer to outputs. If that of `db` reads one from `net`, and that of `database` from `lan`, they
        # still count as the same if `net` is no longer declared, because the commit may have renamed it too.
        still_declared = self._declared_units(self._commit, self._environment).keys()
        return has_same_teardown(leaving, address, spec, still_declared)

    def _is_new(self, unit: RenderedUnit, environment: str, leaving: DesiredUnit) -> bool:
        """Return whether a unit is missing from one of the commits that the leaving unit's environment last ran."""
        names = {unit.name, *unit.former_names}
        last_run = self._ledger.snapshot.environment_record
        commits = self._last_run_commits()
        if last_run is not None and environment == self._environment:
            # The state lists the units that the last run selected (`ownership`), so its commit need not be rendered.
            if names.isdisjoint(last_run.ownership):
                return True
            commits = [commit for commit in commits if commit != last_run.source_commit]
            # If the last run no longer selected `db`, but recorded no deletion, a hold or --unit made it skip `db`.
            # That run may already have had `database`, which older nyl releases did not record as a twin. So also
            # compare with the commit that `db` was deployed from.
            if leaving.unit.name not in last_run.ownership and leaving.deletion is None:
                commits.append(leaving.source_commit)
        # If a force push has dropped a commit, nothing shows that it had the unit.
        return any(
            not self._has_commit(commit) or names.isdisjoint(self._declared_units(commit, environment))
            for commit in commits
        )

    def _has_copied_teardown(self, unit: RenderedUnit, environment: str, leaving: DesiredUnit) -> bool:
        """Return whether an existing unit has changed its teardown to that of `leaving`."""
        # Unrelated scripts often have the same teardown, such as `./down.sh`, in different directories.
        if _directory(unit.spec) != _directory(leaving.spec):
            return False
        address = UnitAddress(unit.name, environment)
        earlier_specs = self._earlier_specs(unit, environment)
        return any(not self._shares_claim_or_teardown(leaving, address, spec) for spec in earlier_specs)

    def _earlier_specs(self, unit: RenderedUnit, environment: str) -> Iterator[Data]:
        """Yield a unit's specs from before this commit: from this environment's state, or else from Git."""
        if environment == self._environment:
            recorded = self._recorded.get(unit.name)
            if recorded is not None and recorded.unit.uid is not None:
                yield for_teardown(recorded, self._ledger.observed_of(unit.name)).spec
                return
        for commit in filter(self._has_commit, self._last_run_commits()):
            units = self._declared_units(commit, environment)
            for name in (unit.name, *unit.former_names):
                if name in units:
                    yield units[name].spec

    def _last_run_commits(self) -> list[str]:
        """Return the source commits of the last recorded run and of the dead runs since."""
        commits = []
        record = self._ledger.snapshot.environment_record
        if record is not None:
            commits.append(record.source_commit)
        commits.extend(dead_run.record.source_commit for dead_run in self._ledger.takeover.runs.values())
        return list(dict.fromkeys(commits))

    def _scripts(self, environment: str) -> dict[str, RenderedUnit]:
        units = self._declared_units(self._commit, environment)
        return {name: unit for name, unit in units.items() if unit.kind == SCRIPT_KIND}

    def _render(self, commit: str, name: str) -> Mapping[str, RenderedUnit]:
        project = self._workspace.partial_project_at(commit)
        environment = project.environments.get(name)
        if environment is None:
            return {}
        return project.render_adding(environment, Problems()).units


def _directory(spec: Data) -> str:
    return posixpath.normpath(str(spec.get("workingDir", ".")))
