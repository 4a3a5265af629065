"""Read the claims that the units of all environments declare in a commit, and cache them for one run.

Suppose that a run of `dev` deploys the commit `a1`, while HEAD is the newer `b2`. `dev/db` must not destroy a Terraform
state that another unit declares in either commit, so `at_source_or_head` returns the declarations of both.
"""

from collections.abc import Mapping
from functools import cache, partial

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.declared_claims import declared_claimants
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules import claims as rules
from nyl.engine.rules.claims import Claimant, ClaimIndex, Declarations
from nyl.project.units import SCRIPT_KIND, RenderedUnit
from nyl.state.model.documents import Work
from nyl.units.claims import ABSENT


class DeclaredClaims:
    """The declarations as a run of `environment` sees them. Each is a `Claimant`: a unit with its claims."""

    def __init__(self, workspace: Workspace, environment: str) -> None:
        self._workspace = workspace
        self._environment = environment
        self.at = cache(self._read_or_empty)
        """Returns the units with claims that a commit declares, by environment, name and kind."""
        self.at_source_or_head = cache(self._index_source_and_head)
        """Returns the declarations at the source commit and at HEAD, indexed by resource."""
        self.rendered_units = cache(self._render_units)
        """Returns all of this environment's units at a commit, even those without claims or of a preview."""

    def dropped_claims(self, script: Claimant, commit: str) -> list[str]:
        """Return the claims of a recorded script that no unit declares any longer."""
        recorded_names = script.claims or {}
        still_claimed: dict[str, str | None] = {}
        for other in self.at_source_or_head(commit, Work.EXECUTION).candidates(recorded_names):
            still_claimed |= dict.fromkeys(other.claims or (), ABSENT)
        for unit in self.rendered_units(commit).values():
            if unit.kind == SCRIPT_KIND:
                still_claimed |= rules.named_claims(unit.spec)
        return [name for name in recorded_names if not rules.shared_resource({name: ABSENT}, still_claimed)]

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
                # `nyl teardown` must work from state alone, even if the source is invalid or unavailable.
                return {}
        return workspace.declared_claims[commit]

    def _index_source_and_head(self, source_commit: str, work: Work) -> ClaimIndex:
        head = self._workspace.head or source_commit
        units = list(self.at(source_commit).values())
        if head != source_commit:
            for unit in self.at(head).values():
                # An execution ignores its own environment at HEAD, where the same unit may have another name or kind.
                if work is Work.TEARDOWN or unit.environment != self._environment:
                    units.append(unit)
        return ClaimIndex(units)

    def _render_units(self, commit: str) -> Mapping[str, RenderedUnit]:
        project = self._workspace.partial_project_at(commit)
        environment = project.environments.get(self._environment)
        if environment is None:
            return {}
        return project.render_adding(environment, Problems()).units
