"""Find the *readers* of a unit: the consumers whose files refer to its directory or its resources.

Suppose that `app` has a Terragrunt `dependency` on `infra/db`, the directory of `db`. While `db` is declared, nyl turns
that into an ordinary dependency. Once a commit removes `db`, the directory belongs to no declared unit, so nyl adds
`dependsOnDirectories: [infra/db]` to the spec of `app` instead. A resource, such as the state that a
`terraform_remote_state` block reads, goes to `dependsOnResources` in the same way.

Either is a *location* of `db`, and `db` is not torn down while `app` reads it. `declared_readers` finds `app` in
`prepared`, the environment as the source commit declares it. In nyl's state, `app` is a reader if `locations_read_by`
it overlap with the `locations_provided_by` `db`.
"""

from collections.abc import Iterable, Iterator

from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.resources.attempts import last_success, may_exist
from nyl.git.project_remote import is_own_url
from nyl.project.units import DEPENDENCY_DIRECTORIES, DEPENDENCY_RESOURCES, qualified_directory
from nyl.state.model.documents import DesiredUnit, ObservedUnit

_SOURCE_POINTER = "/source"
"""The JSON pointer of `spec.source`, under which a Terraform unit records its directory."""

DirectoryOrResource = tuple[str, str]
"""A spec field and one of its items, such as `(DEPENDENCY_DIRECTORIES, "infra/db")`."""


def declared_readers(
    workspace: Workspace, prepared: PreparedEnvironment, desired: DesiredUnit, observed: ObservedUnit | None
) -> list[Consumer]:
    """Return the declared units that name a resource or the directory of a leaving unit of their own environment."""
    resources = _claimed_resources(desired, observed)
    return [*_resource_readers(prepared, resources), *_directory_readers(workspace, prepared, desired)]


def _resource_readers(prepared: PreparedEnvironment, resources: set[str]) -> Iterator[Consumer]:
    for name, unit in prepared.units.items():
        if read := resources.intersection(unit.rendered.spec.get(DEPENDENCY_RESOURCES, ())):
            yield Consumer(name, resource=min(read))


def _directory_readers(workspace: Workspace, prepared: PreparedEnvironment, desired: DesiredUnit) -> list[Consumer]:
    by_reader = {name: unit.rendered.spec.get(DEPENDENCY_DIRECTORIES, ()) for name, unit in prepared.units.items()}
    if not any(by_reader.values()):
        return []
    directory = resolved_directory(desired, workspace, prepared.source.commit)
    return [Consumer(name, directory=directory) for name, directories in by_reader.items() if directory in directories]


def with_readers(recorded: Iterable[Consumer], declared: Iterable[Consumer]) -> tuple[Consumer, ...]:
    """Merge the consumers in the state with the readers in the source commit.

    If `app` is in both, keep the reader, which also says what `app` reads.
    """
    by_address = {str(each): each for each in (*recorded, *declared)}
    return tuple(by_address.values())


def locations_read_by(desired: DesiredUnit, observed: ObservedUnit | None) -> set[DirectoryOrResource]:
    """Return the directories and resources that a recorded unit reads, if it may be deployed."""
    if not may_exist(desired, observed):
        return set()
    fields = (DEPENDENCY_DIRECTORIES, DEPENDENCY_RESOURCES)
    specs = [version.spec for version in deployed_versions(desired, observed)]
    return {(field, item) for spec in specs for field in fields for item in spec.get(field, ())}


def locations_provided_by(desired: DesiredUnit, observed: ObservedUnit | None) -> set[DirectoryOrResource]:
    """Return a recorded unit's own directory and resources."""
    entries = {(DEPENDENCY_RESOURCES, resource) for resource in _claimed_resources(desired, observed)}
    if (directory := directory_of(desired)) is not None:
        entries.add((DEPENDENCY_DIRECTORIES, directory))
    return entries


def deployed_versions(desired: DesiredUnit, observed: ObservedUnit | None) -> tuple[DesiredUnit, ...]:
    """Return a unit's newest document and its last successful one. After a failure, resources of both may exist."""
    return desired, last_success(desired, observed) or desired


def _claimed_resources(desired: DesiredUnit, observed: ObservedUnit | None) -> set[str]:
    """Return the resources that a unit claims in its desired document or in its observed one."""
    confirmed = observed.claims if observed else None
    return {*(desired.claims or ()), *(confirmed or ())}


def directory_of(desired: DesiredUnit) -> str | None:
    """Return the directory by which Terragrunt files would name a recorded unit."""
    source = desired.inputs.sources.get(_SOURCE_POINTER)
    if source is None or not traits_of(desired.unit).has_terraform_state:
        return None
    return qualified_directory(source.repository, source.path)


def resolved_directory(desired: DesiredUnit, workspace: Workspace, commit: str) -> str | None:
    """Return `directory_of` with its symlinks resolved in a commit, as they are in a `config_path`."""
    directory = directory_of(desired)
    if directory is None:
        return None
    source = desired.inputs.sources[_SOURCE_POINTER]
    # The same path in another repository is another directory.
    if source.repository is not None and not is_own_url(workspace.repository, source.repository):
        return directory
    tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
    return tree.resolve(source.path).path
