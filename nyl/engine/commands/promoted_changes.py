"""Find the units that a pull request changes in a promoted environment.

Such an environment is usually some merges behind, so its receipts do not show which work a pull request causes. The
base branch takes their place. With `planPullRequests`, the changed units are planned. Without it, a warning names them.
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from functools import cache
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.commands.affected_units import changed_declarations
from nyl.engine.commands.base_branch import fingerprint_of, prepare_proposal, units_with_changed_secrets
from nyl.engine.model.results import Report
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions, earlier_stages, source_path
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.run.own_inputs import recorded_values
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment, PromotionPath
from nyl.project.units import UnitAddress
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.errors import NotInitialized

_MAX_NAMED = 10


class UnitChanges:
    """Compares the units at a pull request's `commit` with those at its `base`."""

    def __init__(self, invocation: Invocation, base: str, commit: str) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._base = base
        self._commit = commit
        self._versions = cache(self._find_versions)
        self._edited = cache(self._find_edited)
        self._fingerprint_differs = cache(self._compare_fingerprints)

    def reached(self, environment: str, running: Container[UnitAddress]) -> set[str]:
        """Return the changed and removed units, and their consumers. In case of doubt, a unit counts as changed.

        `running` has the units of other environments that the merge may run. Raises NylError.
        """
        old, new = self._versions(environment)
        reached = self._edited(environment) | units_with_changed_secrets(self._workspace, new, self._base)
        reached_in = cache(lambda other: self.reached(other, running))

        def is_reached(producer: UnitAddress) -> bool:
            if producer.environment is None:
                return producer.unit in reached
            return producer in running and producer.unit in reached_in(producer.environment)

        for name in new.order:
            if name in reached:
                continue
            is_consumer = any(map(is_reached, new.units[name].required))
            if is_consumer or self._fingerprint_differs(environment, name) is not False:
                reached.add(name)
        if old is not None:
            # If its rename has not been promoted, the environment still has a unit under an earlier name.
            for name in reached & old.units.keys():
                reached.update(old.units[name].rendered.former_names)
        return reached

    def changed_only_in(self, environment: str, others: Sequence[str]) -> list[str]:
        """Return the units that change in an environment, but in none of the `others`. Raises NylError."""
        _, new = self._versions(environment)
        changed = []
        for name in sorted(self._edited(environment).union(new.units)):
            if self._is_changed(environment, name) and not any(self._is_changed(other, name) for other in others):
                changed.append(name)
        return changed

    def _is_changed(self, environment: str, name: str) -> bool:
        """Compare a unit without its fingerprint command, which may need the environment's credentials."""
        if name in self._edited(environment):
            return True
        _, new = self._versions(environment)
        if name not in new.units or new.contents[name].inputs.fingerprint:
            return False
        return bool(self._fingerprint_differs(environment, name))

    def _find_versions(self, name: str) -> tuple[PreparedEnvironment | None, PreparedEnvironment]:
        """Return an environment at the base, unless it is new, and in the pull request."""
        workspace = self._workspace
        sources = self._invocation.sources
        new = prepare_proposal(workspace, sources, name, self._commit)
        if name not in workspace.project_at(self._base).environments:
            return None, new
        return prepare_proposal(workspace, sources, name, self._base), new

    def _find_edited(self, environment: str) -> set[str]:
        """Return the units that are added or removed, or have other files or another spec."""
        old, new = self._versions(environment)
        if old is None:
            return set(new.units)
        removed = old.units.keys() - new.units.keys()
        return changed_declarations(old, new) | removed

    def _compare_fingerprints(self, environment: str, name: str) -> bool | None:
        """Return whether an unedited unit's fingerprint or rendered manifests differ, or None if that is unknown."""
        old, new = self._versions(environment)
        if old is None or not new.has_fingerprint(name):
            return False
        unit = new.units[name]
        values: Mapping[str, Any] | None = {}
        try:
            if unit.references or unit.promotions:
                snapshot = self._invocation.states.store(new.environment).read(cached=True)
                if name not in snapshot.desired:
                    return False  # Nothing is deployed that could change, and there are no values to plan with.
                values = _deployed_values(unit, snapshot)
            if values is None:
                return None
            before, after = (fingerprint_of(self._invocation, each, name, values) for each in (old, new))
        except NotInitialized:
            return False
        except NylError:
            return None
        return before != after


def with_unplanned_promotions(workspace: Workspace, report: Report, base: str) -> Report:
    """Add a warning for each promoted environment with a unit that changed since commit `base`, but has no plan."""
    commit = workspace.updated_merge or workspace.head
    if commit is None:
        return report
    planned = {section.environment for section in report.environments if section.source == commit}
    invocation = Invocation.unrendered(workspace)
    changes = UnitChanges(invocation, base, commit)
    warnings = []
    with closing(invocation.sources):
        for path, planned_stages in _undecided_paths(workspace.worktree, planned):
            with suppress(NylError):  # `nyl validate` reports an invalid project, and the base may have none.
                has_base = SourceRemote(workspace).has_commit(base)
                if has_base and (units := changes.changed_only_in(path.to_environment, planned_stages)):
                    warnings.append(_unplanned_warning(path, units))
    return replace(report, diagnostics=(*report.diagnostics, *warnings))


def _undecided_paths(project: Project, planned: Container[str]) -> Iterator[tuple[PromotionPath, list[str]]]:
    """Yield each path that omits `planPullRequests`, with the earlier stages that pull requests do plan."""

    def is_planned(stage: Environment) -> bool:
        path = source_path(project, stage)
        return path is None or bool(path.plan_pull_requests)

    for environment in project.environments.values():
        path = source_path(project, environment)
        if path is None or path.plan_pull_requests is not None:
            continue
        stages = earlier_stages(project, environment)
        # With `separate_plans`, only the comment of the first stage gets the warning.
        if stages and stages[0].name in planned:
            yield path, [stage.name for stage in stages if is_planned(stage)]


def _deployed_values(unit: CheckedUnit, snapshot: StateSnapshot) -> dict[str, Any] | None:
    """Return the last values of a unit's references, or None if it has a new one."""
    promotions = Promotions(snapshot.promotions)
    values = recorded_values(unit, snapshot.desired[unit.name])
    if values is None or promotions.missing(unit):
        return None
    return values | promotions.values(unit)


def _unplanned_warning(path: PromotionPath, units: Sequence[str]) -> Diagnostic:
    name = path.to_environment
    listed = enumerated((f"`{unit}`" for unit in units), _MAX_NAMED)
    return Diagnostic(
        Code.PROMOTION_UNPLANNED,
        f"This pull request changes {listed} in {name}, which it does not plan. A later promotion deploys the change.",
        f"to see the plan, set `planPullRequests: true` in PromotionPath {path.name}; `false` turns this warning off",
        Severity.WARNING,
        name,
        location=path.location,
    )
