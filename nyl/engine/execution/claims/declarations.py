"""Read the claims that the units of all environments declare in a commit, and cache them for one run.

The unit `dev/db` declares `{"db.tfstate": ABSENT}`: its claims map each resource to an id. Only a running driver can
read that id, so a declaration has the placeholder `ABSENT`.

Suppose that a run of `dev` deploys the source commit `a1`, while the newer `b2` is checked out as HEAD. `dev/db` must
not destroy a Terraform state that another unit declares in either commit, so `at_source_or_head` reads both.
"""

from collections.abc import Iterable, Mapping
from functools import partial

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.resources.claims import Claimant, ClaimIndex, Declarations
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import Work
lazy from nyl.engine.prepare.units.declared_claims import declared_claimants
lazy from nyl.units.claims import ABSENT


class DeclaredClaims:
    """The declarations as a run of `environment` sees them. Each is a `Claimant`: a unit with its claims."""

    def __init__(self, workspace: Workspace, environment: str) -> None:
        self._workspace = workspace
        self._environment = environment
        self._units_by_commit: dict[str, Declarations] = {}
        self._indexes: dict[tuple[str, Work], ClaimIndex] = {}
        self._rendered: dict[str, Mapping[str, RenderedUnit]] = {}

    def units_at(self, commit: str) -> Declarations:
        """Return the units with claims that a commit declares, by environment, name and kind."""
        if commit not in self._units_by_commit:
            self._units_by_commit[commit] = self._read_or_empty(commit)
        return self._units_by_commit[commit]

    def is_declared(self, unit: Claimant, commit: str) -> bool:
        """Return whether a commit declares a unit with claims and the same environment, name and kind."""
        return unit.declaration in self.units_at(commit)

    def at_source_or_head(self, source_commit: str, work: Work) -> ClaimIndex:
        """Return the declarations that an execution or a teardown must respect, indexed by resource."""
        if (source_commit, work) not in self._indexes:
            head = self._workspace.head or source_commit
            units = list(self.units_at(source_commit).values())
            at_head = self.units_at(head) if head != source_commit else {}
            for unit in at_head.values():
                # An execution ignores its own environment at HEAD, where the same unit may have another name or kind.
                if work is Work.TEARDOWN or unit.environment != self._environment:
                    units.append(unit)
            self._indexes[source_commit, work] = ClaimIndex(units)
        return self._indexes[source_commit, work]

    def rendered_units(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Return all of this environment's units at a commit, even those without claims or of a preview."""
        if commit not in self._rendered:
            project = self._workspace.partial_project_at(commit)
            environment = project.environments.get(self._environment)
            self._rendered[commit] = {} if environment is None else project.render_adding(environment, Problems()).units
        return self._rendered[commit]

    def dropped_claims(self, script: Claimant, commit: str) -> list[str]:
        """Return the resources that nyl's state records for a script, and that no unit declares any longer."""
        recorded = script.claims or {}
        declared: dict[str, str | None] = {}
        for other in self.at_source_or_head(commit, Work.EXECUTION).candidates(recorded):  # those that may have one
            declared |= dict.fromkeys(other.claims or (), ABSENT)
        missing = _undeclared(recorded, declared)
        if not missing:
            return []
        # The declarations leave out previews, so add this environment's scripts in case it is one.
        for unit in self.rendered_units(commit).values():
            if traits_of(unit).declares_claims:
                declared |= rules.named_claims(unit.spec)
        return _undeclared(missing, declared)

    def _read_or_empty(self, commit: str) -> Declarations:
        workspace = self._workspace
        if commit not in workspace.declared_claims:  # a cache that the runs of all environments share
            try:
                project = workspace.project_at(commit)
                content = workspace.content(commit)
                tree = partial(content.source_tree, workspace.objects, workspace.cache)
                units = declared_claimants(project, content.folder, tree, workspace.driver_of)
                workspace.declared_claims[commit] = {unit.declaration: unit for unit in units}
            except NylError:
                return {}  # `nyl teardown` must work from state alone, even if the source is invalid or unavailable.
        return workspace.declared_claims[commit]


def _undeclared(resources: Iterable[str], declared: Mapping[str, str | None]) -> list[str]:
    return [resource for resource in resources if not rules.shared_resource({resource: ABSENT}, declared)]
