"""Find the Releases in an ApplicationGroup's source.

Selectors and source directories that match nothing are reported, because publishing them removes workloads.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase

from msgspec import Struct
lazy from pathspec import PathSpec

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError, Problems, Severity
from nyl.kubernetes.declared.declarations import Declarations
from nyl.kubernetes.declared.targets import selected_groups
from nyl.kubernetes.model.resources import (
    ApplicationGroup,
    DeploymentTarget,
    GroupSource,
    ReleaseAddress,
    ReleaseDocument,
)
from nyl.project.files.trees import WholeTree

_DISABLE = "to remove the group's workloads, set `spec.enabled: false`"


class GroupRelease(Struct, frozen=True):
    """A Release and its group on one target."""

    group: ApplicationGroup
    document: ReleaseDocument

    @property
    def address(self) -> ReleaseAddress:
        """The Release's key in `releaseInputs`."""
        return ReleaseAddress(self.group.name, self.document.name)

    @property
    def destination(self) -> str | None:
        """The default namespace of the Release's objects."""
        return self.group.destination_namespace or self.document.namespace


def group_releases(
    groups: Iterable[ApplicationGroup], releases_of: Callable[[ApplicationGroup], Mapping[str, ReleaseDocument]]
) -> dict[ReleaseAddress, GroupRelease]:
    """Return the groups' Releases, sorted by address. `releases_of` lists all Releases in a group's repository.

    Raises NYL-RELEASE-TAKEN for a duplicate name in a group or a file in two groups, and NYL-NAMESPACE-SCOPE for a
    Release without a namespace.
    """
    problems = Problems()
    releases: dict[ReleaseAddress, GroupRelease] = {}
    owners: dict[tuple[str, str], GroupRelease] = {}
    for group in sorted(groups, key=lambda group: group.name):
        documents = releases_of(group)
        for file in source_files(group.source, documents):
            release = GroupRelease(group, documents[file])
            try:
                _check_and_claim_file(release, releases, owners)
            except NylError as error:
                problems.add(error)
                continue
            releases[release.address] = release
    problems.raise_any()
    return dict(sorted(releases.items()))


def source_files(source: GroupSource, files: Iterable[str]) -> list[str]:
    """Return the sorted files that match a group's source. Patterns use .gitignore syntax, relative to its path."""
    prefix = f"{source.path}/" if source.path else ""
    names = [path.removeprefix(prefix) for path in sorted(files) if path.startswith(prefix)]
    if not source.recursive:
        names = [name for name in names if "/" not in name]
    included = _matcher(source.include)
    excluded = _matcher(source.exclude)
    return [prefix + name for name in names if included(name) and not excluded(name)]


def empty_selector(declarations: Declarations, target: DeploymentTarget) -> Iterator[Diagnostic]:
    """Yield a warning if the target selects no ApplicationGroup."""
    if not selected_groups(declarations, target):
        fix = "declare an ApplicationGroup whose labels match `spec.applicationGroupSelector`"
        yield _warning(target.location, f"DeploymentTarget {target.name} selects no ApplicationGroup", fix)


def empty_groups(
    groups: Iterable[ApplicationGroup],
    releases: Collection[ReleaseAddress],
    tree_of: Callable[[ApplicationGroup], WholeTree],
    on_missing: Callable[[NylError], None],
) -> Iterator[Diagnostic]:
    """Yield a warning for each group without Releases. Pass missing source directories to `on_missing` instead."""
    populated = {address.group for address in releases}
    for group in groups:
        if group.name in populated:
            continue
        path = group.source.path
        tree = tree_of(group)
        if any(file != path for file, _ in tree.under(path)):
            fix = f"add a Release, or check `path`, `include`, `exclude` and `recursive` in `spec.source`; {_DISABLE}"
            yield _warning(group.location, f"ApplicationGroup {group.name} has no Release in {path or '/'}", fix)
        else:
            message = f"{group.location}: source directory {path} of ApplicationGroup {group.name} was not found in "
            message += f"{tree.name}. Symlinks, submodules and ignored files are not read."
            fix = f"correct `spec.source.path`, or commit the directory with at least one file; {_DISABLE}"
            on_missing(NylError(Code.DECLARATION_UNREADABLE, message, fix, location=group.location))


def _check_and_claim_file(
    release: GroupRelease, releases: Mapping[ReleaseAddress, GroupRelease], owners: dict[tuple[str, str], GroupRelease]
) -> None:
    """Raise the errors of `group_releases`, and record the Release in `owners` under `(repository URL, file)`."""
    location = release.document.location
    group = release.group
    duplicate = releases.get(release.address)
    if duplicate is not None:
        message = f"{location}: ApplicationGroup {group.name} already has a Release named {release.document.name} at "
        message += f"{duplicate.document.location}."
        raise NylError(Code.RELEASE_TAKEN, message, "rename one of the two", location=location)
    repository = group.source.repository.url if group.source.repository else ""
    owner = owners.setdefault((repository, location.file), release)
    if owner is not release:
        message = f"{location}: Release {release.document.name} belongs to both ApplicationGroups {owner.group.name} "
        message += f"({owner.group.location}) and {group.name} ({group.location}), so the target would deploy it twice."
        fix = "narrow `path`, `include` or `exclude` in one group's `spec.source`, or select only one of the groups"
        raise NylError(Code.RELEASE_TAKEN, message, fix, location=location)
    if release.destination is None:
        message = f"{location}: Release {release.document.name} has no namespace, and "
        message += f"ApplicationGroup {group.name} ({group.location}) does not set `spec.destinationNamespace`."
        raise NylError(Code.NAMESPACE_SCOPE, message, "add `metadata.namespace` to the Release", location=location)


def _matcher(patterns: tuple[str, ...]) -> Callable[[str], bool]:
    """Build a path predicate. Simple name globs avoid the cost of importing pathspec."""
    if not patterns:
        return lambda path: False
    if all("/" not in pattern and "!" not in pattern and not pattern.startswith("#") for pattern in patterns):
        return lambda path: any(_matches_name(path, pattern) for pattern in patterns)
    return PathSpec.from_lines("gitignore", patterns).match_file


def _matches_name(path: str, pattern: str) -> bool:
    return any(fnmatchcase(part, pattern) for part in path.split("/"))


def _warning(location: Location, problem: str, fix: str) -> Diagnostic:
    return Diagnostic(Code.SELECTION_EMPTY, f"{location}: {problem}.", fix, Severity.WARNING, location=location)
