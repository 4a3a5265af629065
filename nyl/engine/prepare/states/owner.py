"""Record which project a state belongs to, and reject a state that another project owns.

Suppose that `shop/nyl.toml` and `blog/nyl.toml` both declare `dev`, so that both would use `nyl/dev/desired`. `shop`
writes first, and `project_field` puts its path into state.yaml. When `blog` then opens that state, `check` rejects it.
Early versions of nyl did not write that `project` field, so `check` infers the owner of a state that lacks it.
"""

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.repository.project_identity import ProjectOwnership, RecordedOwner, project_identity
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.loading.discovery import Project
from nyl.project.resources import ProjectIdentity, StateLocation
from nyl.state.model.coordination import is_foreign, stored_location
from nyl.state.model.documents import Data, DesiredUnit, StateRecord
from nyl.state.model.snapshot import StateSnapshot


class WorkspaceOwner:
    """Compares the workspace's project with the owner of the state at `location`."""

    def __init__(self, workspace: Workspace, location: StateLocation) -> None:
        self._workspace = workspace
        self._location = location
        self._projects = ProjectOwnership(workspace)

    def project_field(self) -> Data:
        """Return the `project` field of state.yaml."""
        identity = project_identity(self._workspace)
        fields = {"path": f"/{identity.path}", "repository": identity.repository, "commit": self._workspace.head}
        return {name: value for name, value in fields.items() if value}

    def is_up_to_date(self, record: StateRecord) -> bool:
        """Return whether state.yaml (`record`) can keep its `project` field, which a move or rename outdates."""
        is_preview = self._location.is_disposable  # Only `nyl preview up` updates the field in a preview's state.
        return is_preview or _recorded_project(record) == project_identity(self._workspace)

    def check(self, snapshot: StateSnapshot) -> None:
        """Raise NYL-STATE-FOREIGN if the state belongs to another project. A moved or renamed project is accepted."""
        name = snapshot.environment
        commits = self._source_commits(snapshot)
        # If neither project keeps the state in a separate repository, both have their sources in this one.
        has_separate_repository = self._location.repository is not None or "repository" in snapshot.record.location
        has_units_or_runs = bool(snapshot.desired or snapshot.runs)
        recorded_owner = RecordedOwner(
            project=_recorded_project(snapshot.record) or ProjectIdentity(self._inferred_path(snapshot, commits)),
            commits=commits,
            in_own_repository=not has_separate_repository,
            is_declared_by=lambda project: self._is_declared_by(project, name),
            is_empty=not has_units_or_runs,
        )
        conflict = self._projects.conflict(recorded_owner)
        if conflict is not None:
            declared = self._workspace.worktree.environments.get(name)
            raise NylError(
                Code.STATE_FOREIGN,
                f"The state of {name} on {self._location.desired_ref} belongs to {conflict.owner}, not to "
                f"{conflict.own}.",
                "give this Environment another name, or separate refs and a coordinationRefPrefix under `spec.state`; "
                + conflict.transfer,
                environment=name,
                location=declared.location if declared else None,
            )

    def _source_commits(self, snapshot: StateSnapshot) -> tuple[str, ...]:
        """Return the distinct source commits that a state records, starting with that of the whole environment."""
        state_yaml = snapshot.record
        commits: list[str | None] = []
        if state_yaml.preview:
            commits.append(state_yaml.preview.source_commit)
        if snapshot.environment_record:
            commits.append(snapshot.environment_record.source_commit)
        commits += (document.source_commit for document in snapshot.desired.values())
        runs = (run.record for run in snapshot.runs.values())  # Another state may share these run refs.
        commits += (run.source_commit for run in runs if not is_foreign(run, self._location, state_yaml))
        commits.append((state_yaml.project or {}).get("commit"))
        # A command that has no source commit records an ID of only zeros.
        return tuple(dict.fromkeys(commit for commit in commits if commit and commit.strip("0")))

    def _inferred_path(self, snapshot: StateSnapshot, commits: tuple[str, ...]) -> str:
        """Infer the project's directory for a state without a `project` field.

        The first of `commits` that has a project decides. Of several projects, the one that best matches the state
        wins, and the workspace's project wins a tie.
        """
        workspace_path = self._workspace.project_folder
        for commit in commits:
            paths = self._projects.project_paths(commit)
            if len(paths) == 1:
                return paths[0]
            if paths:
                scores = {path: self._match_count(self._projects.project_in(commit, path), snapshot) for path in paths}
                best = max(paths, key=lambda path: (scores[path], path == workspace_path))
                return best if scores[best] else workspace_path
        return workspace_path

    def _match_count(self, project: Project | None, snapshot: StateSnapshot) -> int:
        """Return the number of recorded facts that a project's declarations reproduce."""
        if project is None or snapshot.environment not in project.environments:
            return 0
        environment = project.environments[snapshot.environment]
        deployed = snapshot.environment_record
        units = project.render_adding(environment, Problems()).units
        recorded = {**units_in_runs(snapshot), **snapshot.desired}
        matches = [self._is_declared_by(project, environment.name), *(name in units for name in recorded)]
        matches += (units[name].spec == document.spec for name, document in recorded.items() if name in units)
        if deployed is not None:
            has_same_unit_names = set(deployed.ownership) == units.keys()
            matches += (deployed.document == environment.document, has_same_unit_names)
        return sum(matches)

    def _is_declared_by(self, project: Project, name: str) -> bool:
        if name not in project.environments:
            return False
        return stored_location(project.environments[name].state) == stored_location(self._location)


def units_in_runs(snapshot: StateSnapshot) -> dict[str, DesiredUnit]:
    """Return the units that are recorded on run refs."""
    return {name: document for run in snapshot.runs.values() for name, document in run.desired.items()}


def _recorded_project(record: StateRecord) -> ProjectIdentity | None:
    project = record.project
    return ProjectIdentity(project["path"].lstrip("/"), project.get("repository")) if project else None
