"""Find a leaving script's *twins* in the source commit: the declared scripts that may have taken over its resources.

A *script* is a Command. Suppose that a commit replaces `db` with `database`, and both have `teardown: dropdb shop`.
Tearing down `db` would drop the database that `database` now uses. `database` is a twin of `db` in three cases:

1. They share a claim.
2. They have the same teardown, and `database` is new since the last run.
3. They have the same teardown, and `database` had another one in the last run.

An equal teardown that both have had all along does not count, because it can be a coincidence, such as `./down.sh`.

The *ledger* is the run's working copy of nyl's state. A *dead run* was killed before it could record its results.
"""

import posixpath
from collections.abc import Iterator, Mapping
from functools import cache

from nyl.core.diagnostics import Problems
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.rules.resources.attempts import for_teardown
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.documents import Data, DesiredUnit
lazy from nyl.engine.rules.resources.twins import has_same_teardown, have_claims


class DeclaredTwins:
    """Searches the declarations of one commit for the twins of the scripts in a ledger."""

    def __init__(self, workspace: Workspace, ledger: Ledger, commit: str) -> None:
        self._workspace = workspace
        self._ledger = ledger
        self._commit = commit
        self._environment = ledger.snapshot.environment
        self._recorded = ledger.documents
        self._declared_units = cache(self._render)
        self._has_commit = cache(SourceRemote(workspace).has_commit)
        self.scripts_in = cache(self._scripts)
        """Returns an environment's declared scripts, by name."""

    def find(self, leaving: DesiredUnit) -> Iterator[SimilarUnit]:
        """Yield a leaving script's twins, first those in its own environment."""
        for environment in (self._environment, *self._other_environments()):
            other_environment = None if environment == self._environment else environment
            for unit in self.scripts_in(environment).values():
                if self._is_twin(unit, environment, leaving):
                    yield SimilarUnit(unit, shares_resources=True, environment=other_environment)

    def _is_twin(self, unit: RenderedUnit, environment: str, leaving: DesiredUnit) -> bool:
        if not self._shares_claim_or_teardown(leaving, UnitAddress(unit.name, environment), unit.spec):
            return False
        if have_claims(leaving.spec, unit.spec):  # Both have claims, so the check above found a shared one.
            return True
        return self._is_new(unit, environment, leaving) or self._has_copied_teardown(unit, environment, leaving)

    def _other_environments(self) -> list[str]:
        """Return the other environments to which a script may have been added since the last run."""
        # If the last run used this same commit, no script can be new, so avoid rendering the other environments.
        if self._last_run_commits() == [self._commit]:
            return []
        project = self._workspace.partial_project_at(self._commit)
        return sorted(project.environments.keys() - {self._environment})

    def _shares_claim_or_teardown(self, leaving: DesiredUnit, address: UnitAddress, spec: Data) -> bool:
        """Return whether two scripts share a claim or, unless both have claims, have the same teardown."""
        # Suppose that the teardown of `db` reads an output of `net`, and that of `database` one of `lan`. If `net`
        # is no longer declared, the teardowns count as equal, because `net` may have been renamed to `lan`.
        still_declared = self._declared_units(self._commit, self._environment).keys()
        return has_same_teardown(leaving, address, spec, still_declared)

    def _is_new(self, unit: RenderedUnit, environment: str, leaving: DesiredUnit) -> bool:
        """Return whether a possible twin is missing from a source commit of the last run or of a later dead run."""
        names = {unit.name, *unit.former_names}
        last_run = self._ledger.snapshot.environment_record
        commits = self._last_run_commits()
        if last_run is not None and environment == self._environment:
            # The state lists the units that the last run declared (`ownership`). Use that list in place of its commit.
            if names.isdisjoint(last_run.ownership):
                return True
            commits = [commit for commit in commits if commit != last_run.source_commit]
            # Suppose that the last run already lacked `db`, but did not start deleting it because of a hold or --unit.
            # `database` may have been new in that run, so also compare with the commit that `db` was deployed from.
            if leaving.unit.name not in last_run.ownership and leaving.deletion is None:
                commits.append(leaving.source_commit)
        # If a commit is unavailable, as after a force push, assume that it lacked the unit.
        for commit in commits:
            if not self._has_commit(commit) or names.isdisjoint(self._declared_units(commit, environment)):
                return True
        return False

    def _has_copied_teardown(self, unit: RenderedUnit, environment: str, leaving: DesiredUnit) -> bool:
        """Return whether a unit whose teardown matches that of `leaving` had a different one in the last run."""
        # Unrelated scripts often have the same teardown, such as `./down.sh`, in different directories.
        if _directory(unit.spec) != _directory(leaving.spec):
            return False
        address = UnitAddress(unit.name, environment)
        earlier_specs = self._earlier_specs(unit, environment)
        return any(not self._shares_claim_or_teardown(leaving, address, spec) for spec in earlier_specs)

    def _earlier_specs(self, unit: RenderedUnit, environment: str) -> Iterator[Data]:
        """Yield a unit's spec from the ledger if it is deployed there, or else its specs in the `_last_run_commits`."""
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
        return {name: unit for name, unit in units.items() if traits_of(unit).tears_down_last_success}

    def _render(self, commit: str, name: str) -> Mapping[str, RenderedUnit]:
        """Return the valid units that a commit declares for the environment `name`."""
        project = self._workspace.partial_project_at(commit)
        environment = project.environments.get(name)
        if environment is None:
            return {}
        return project.render_adding(environment, Problems()).units


def _directory(spec: Data) -> str:
    return posixpath.normpath(str(spec.get("workingDir", ".")))
